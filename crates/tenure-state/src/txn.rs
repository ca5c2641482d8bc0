//! Transactions: comparisons, then one of two branches, all at one revision.
//!
//! All comparisons, also those of nested transactions, see the state before the first write. All checks that can refuse the transaction
//! happen before it too. So no write has to be undone.

use alloc::vec::Vec;
use core::cmp::Ordering;

use bytes::Bytes;

use crate::State;
use crate::applied::{DeleteReply, OpReply, PutReply, RangeReply, Shown, TxnReply};
use crate::command::{
    Compare, CompareResult, CompareTarget, DeleteRange, Op, Put, PutLease, Range, Txn, Write,
};
use crate::ids::Revision;
use crate::key::KeyRange;
use crate::mvcc::Mvcc;
use crate::record::Record;
use crate::refusal::Refusal;
use crate::write::Draft;

/// No response can have this many records. Nested transactions can read all keys thousands of times, which would exhaust the memory of
/// all members, and again after each restart. So further reads of the transaction return nothing, and the server refuses its response.
pub const READ_RECORDS_MAX: usize = 23_000_000;

impl Txn {
    /// Whether neither branch can write. As in etcd, a nested transaction counts as a write.
    pub fn is_read_only(&self) -> bool {
        self.success.iter().chain(&self.failure).all(|op| matches!(op, Op::Range(_)))
    }

    pub fn branch(&self, succeeded: bool) -> &[Op] {
        if succeeded { &self.success } else { &self.failure }
    }
}

/// The results of the comparisons: first of the transaction itself, then of those nested in its branch, depth first.
type Path = alloc::vec::IntoIter<bool>;

impl State {
    /// Executes a transaction in one turn, even if it deletes many keys. Only deleted ranges can be larger than the request. Splitting them
    /// over several turns would need a second interpreter.
    pub(crate) fn txn(&mut self, txn: &Txn, draft: &mut Draft) -> Result<TxnReply, Refusal> {
        let path = self.decide(txn)?;
        Ok(self.execute(txn, &mut path.into_iter(), draft))
    }

    /// What a [`Command::Invalid`](crate::command::Command::Invalid) does. Older versions logged transactions with empty keys, and applied
    /// them unless they had to put such a key. Those keep their result, because an older member may apply them too.
    pub(crate) fn salvage(&self, txn: Option<&Txn>) -> Result<Write, Refusal> {
        let harmless = txn.filter(|txn| !self.puts_empty_key(txn));
        harmless.and_then(Txn::despite_empty_keys).map(Write::Txn).ok_or(Refusal::Invalid)
    }

    fn puts_empty_key(&self, txn: &Txn) -> bool {
        let succeeded = txn.compare.iter().all(|compare| holds(compare, &self.mvcc));
        txn.branch(succeeded).iter().any(|op| match op {
            Op::Put(put) => put.key.is_empty(),
            Op::Txn(nested) => self.puts_empty_key(nested),
            Op::Range(_) | Op::DeleteRange(_) => false,
        })
    }

    /// Evaluates a read-only transaction on the visible state.
    pub(crate) fn evaluate(&self, txn: &Txn) -> Result<TxnReply, Refusal> {
        assert!(txn.is_read_only(), "a transaction that writes goes through the log");
        let succeeded = self.decide(txn)?.first() == Some(&true);
        let revision = self.mvcc.revision();
        let mut responses = Vec::new();
        for op in txn.branch(succeeded) {
            if let Op::Range(range) = op {
                responses.push(OpReply::Range(self.mvcc.range(range, revision)?));
            }
        }
        Ok(TxnReply { revision, succeeded, responses })
    }

    fn decide(&self, txn: &Txn) -> Result<Vec<bool>, Refusal> {
        let mut path = Vec::new();
        compare_all(txn, &self.mvcc, &mut path);
        self.check_ops(txn, &mut path.clone().into_iter(), &mut None)?;
        Ok(path)
    }

    /// Refuses operations of the chosen branches that would fail, in their order. Earlier operations delete all keys from `gone_from` on.
    fn check_ops<'a>(
        &self,
        txn: &'a Txn,
        path: &mut Path,
        gone_from: &mut Option<&'a Bytes>,
    ) -> Result<(), Refusal> {
        let succeeded = path.next().expect("the path was made from this transaction");
        for op in txn.branch(succeeded) {
            match op {
                Op::Range(range) => {
                    check_revision(range.revision, self.mvcc.revision(), self.mvcc.compacted())?;
                }
                Op::Put(put) => self.check_put(put, *gone_from)?,
                // No other deletion may include a key that the transaction puts. See `Spans::add` in `command/valid/txn.rs`.
                Op::DeleteRange(DeleteRange { range: KeyRange::From(start), .. }) => {
                    *gone_from = Some(gone_from.map_or(start, |gone| gone.min(start)));
                }
                Op::DeleteRange(_) => {}
                Op::Txn(nested) => self.check_ops(nested, path, gone_from)?,
            }
        }
        Ok(())
    }

    /// As in a plain put, a missing lease is reported before a missing key. If the transaction itself deletes the key first, there is no
    /// value or lease to keep. (etcd notices this too late and crashes.)
    fn check_put(&self, put: &Put, gone_from: Option<&Bytes>) -> Result<(), Refusal> {
        if let PutLease::Set(id) = put.lease
            && !id.is_none()
            && !self.leases.contains(id)
        {
            return Err(Refusal::LeaseNotFound);
        }
        let keeps = put.value.is_none() || put.lease == PutLease::Keep;
        let is_gone = gone_from.is_some_and(|start| *start <= put.key);
        if keeps && (is_gone || self.mvcc.get(&put.key, self.mvcc.revision()).is_none()) {
            return Err(Refusal::KeyNotFound);
        }
        Ok(())
    }

    fn execute(&mut self, txn: &Txn, path: &mut Path, draft: &mut Draft) -> TxnReply {
        let succeeded = path.next().expect("the path was made from this transaction");
        let branch = txn.branch(succeeded);
        let mut responses = Vec::with_capacity(branch.len());
        for op in branch {
            let response = match op {
                Op::Range(range) => OpReply::Range(self.read_in_txn(range, draft)),
                Op::Put(put) => {
                    let before = self.put(put, draft).expect("the lease and key of each put were checked");
                    OpReply::Put(PutReply { revision: draft.revision(), prev: before.filter(|_| put.prev) })
                }
                Op::DeleteRange(delete) => {
                    let gone = self.delete_range(&delete.range, draft);
                    let deleted = gone.len() as i64;
                    let prevs = if delete.prev { gone } else { Vec::new() };
                    OpReply::DeleteRange(DeleteReply { revision: draft.revision(), deleted, prevs })
                }
                Op::Txn(nested) => OpReply::Txn(self.execute(nested, path, draft)),
            };
            responses.push(response);
        }
        TxnReply { revision: draft.revision(), succeeded, responses }
    }

    fn read_in_txn(&self, range: &Range, draft: &mut Draft) -> RangeReply {
        let revision = draft.revision();
        if draft.read_count >= READ_RECORDS_MAX {
            return RangeReply { revision, records: Vec::new(), count: 0, more: true, shown: Shown::All };
        }
        let mut reply = self.mvcc.range(range, revision).expect("the revision of each range was checked");
        // Otherwise, records that were filtered out would still take memory.
        reply.records.shrink_to_fit();
        draft.read_count += reply.records.len();
        reply
    }
}

/// Adds the result of `txn`, then those of the transactions nested in the chosen branch.
fn compare_all(txn: &Txn, mvcc: &Mvcc, path: &mut Vec<bool>) {
    let succeeded = txn.compare.iter().all(|compare| holds(compare, mvcc));
    path.push(succeeded);
    for op in txn.branch(succeeded) {
        if let Op::Txn(nested) = op {
            compare_all(nested, mvcc, path);
        }
    }
}

/// Checks the revision of a read in a transaction. `current` and `compacted` are those of the store. As in etcd, negative revisions are
/// refused after the first compaction, while a plain read treats them as the current one.
pub fn check_revision(asked: i64, current: Revision, compacted: Revision) -> Result<(), Refusal> {
    if asked == 0 {
        Ok(())
    } else if Revision(asked) > current {
        Err(Refusal::FutureRevision)
    } else if Revision(asked) < compacted {
        Err(Refusal::Compacted)
    } else {
        Ok(())
    }
}

/// Whether a comparison is true for all current keys of its range.
fn holds(compare: &Compare, mvcc: &Mvcc) -> bool {
    let mut living = mvcc.living_in(&compare.range, mvcc.revision()).peekable();
    if living.peek().is_none() {
        return holds_for(None, compare);
    }
    living.all(|record| holds_for(Some(record), compare))
}

/// Whether a comparison is true for a current key. `None`: no key of the range exists.
pub fn holds_for(record: Option<&Record>, compare: &Compare) -> bool {
    // A missing key has no value, so no comparison with its value is true. Its numbers are 0.
    ordering(&compare.target, record).is_some_and(|order| is_wanted(compare.result, order))
}

/// Compares the record with the target.
fn ordering(target: &CompareTarget, record: Option<&Record>) -> Option<Ordering> {
    let number = |of: fn(&Record) -> i64, wanted: &i64| Some(record.map_or(0, of).cmp(wanted));
    match target {
        CompareTarget::Version(wanted) => number(|record| record.version, wanted),
        CompareTarget::Create(wanted) => number(|record| record.create.0, wanted),
        CompareTarget::Mod(wanted) => number(|record| record.at.main.0, wanted),
        CompareTarget::Lease(wanted) => number(|record| record.lease.0, wanted),
        CompareTarget::Value(wanted) => record.map(|record| record.value.cmp(wanted)),
    }
}

fn is_wanted(result: CompareResult, order: Ordering) -> bool {
    match result {
        CompareResult::Equal => order.is_eq(),
        CompareResult::NotEqual => order.is_ne(),
        CompareResult::Greater => order.is_gt(),
        CompareResult::Less => order.is_lt(),
    }
}
