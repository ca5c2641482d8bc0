//! Transactions: comparisons, then one of two branches, all at one revision.
//!
//! All comparisons, also those of nested transactions, see the state before the first write. All checks that can refuse the transaction
//! happen before it too. So no write has to be undone.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::cmp::Ordering;

use bytes::Bytes;
use thiserror::Error;

use crate::State;
use crate::applied::{DeleteReply, OpReply, PutReply, RangeReply, Shown, TxnReply};
use crate::command::{Compare, CompareResult, CompareTarget, DeleteRange, Op, Put, PutLease, Range, Txn};
use crate::ids::Revision;
use crate::key::KeyRange;
use crate::mvcc::Mvcc;
use crate::record::Record;
use crate::refusal::Refusal;
use crate::write::Draft;

/// No response can have this many records. Nested transactions can read all keys thousands of times, which would exhaust the memory of
/// all members, and again after each restart. So further reads of the transaction return nothing, and the server refuses its response.
pub const READ_RECORDS_MAX: usize = 23_000_000;

/// Errors that do not depend on the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum TxnError {
    #[error("key is not provided")]
    EmptyKey,
    #[error("too many operations in txn request")]
    TooManyOps,
    #[error("duplicate key given in txn request")]
    DuplicateKey,
}

/// Checks everything that does not depend on the state. The server calls this before it proposes a transaction.
///
/// A transaction may have `ops_max` comparisons and as many operations in each branch. The length of its longest list reduces `ops_max` for
/// its nested transactions. So `ops_max` limits the depth too.
pub fn check(txn: &Txn, ops_max: usize) -> Result<(), TxnError> {
    check_sizes(txn, ops_max)?;
    written(&txn.success)?;
    written(&txn.failure)?;
    Ok(())
}

fn check_sizes(txn: &Txn, ops_max: usize) -> Result<(), TxnError> {
    let longest = txn.compare.len().max(txn.success.len()).max(txn.failure.len());
    let left = ops_max.checked_sub(longest).ok_or(TxnError::TooManyOps)?;
    let has_key = |key: &Bytes| if key.is_empty() { Err(TxnError::EmptyKey) } else { Ok(()) };
    for compare in &txn.compare {
        has_key(compare.range.start())?;
    }
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            Op::Range(range) => has_key(range.range.start())?,
            Op::Put(put) => has_key(&put.key)?,
            Op::DeleteRange(delete) => has_key(delete.range.start())?,
            Op::Txn(nested) => check_sizes(nested, left)?,
        }
    }
    Ok(())
}

/// The keys that a list of operations may write. Nested transactions can have tens of thousands of operations, so nothing here may compare
/// each put with each deletion.
#[derive(Default)]
struct Written<'a> {
    puts: BTreeSet<&'a Bytes>,
    deletes: Spans<'a>,
}

impl<'a> Written<'a> {
    fn add_put(&mut self, key: &'a Bytes) -> Result<(), TxnError> {
        if self.deletes.contains(key) || !self.puts.insert(key) {
            Err(TxnError::DuplicateKey)
        } else {
            Ok(())
        }
    }

    /// The same as calling `add_put` for each of `puts`.
    fn add_puts(&mut self, mut puts: BTreeSet<&'a Bytes>) -> Result<(), TxnError> {
        if self.deletes.is_empty() && self.puts.len() < puts.len() {
            core::mem::swap(&mut self.puts, &mut puts);
        }
        puts.into_iter().try_for_each(|key| self.add_put(key))
    }
}

/// A set of keys as spans that neither overlap nor touch. Each is stored under its first key.
#[derive(Default)]
struct Spans<'a>(BTreeMap<&'a [u8], End<'a>>);

/// The end of a span: a key, and whether the span includes it. The order of these pairs is the order of the ends.
type End<'a> = (&'a [u8], bool);

impl<'a> Spans<'a> {
    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn contains(&self, key: &[u8]) -> bool {
        self.0.range(..=key).next_back().is_some_and(|(_, end)| *end > (key, false))
    }

    fn add(&mut self, range: &'a KeyRange) {
        match range {
            KeyRange::One(key) => self.add_span(key, (key, true)),
            KeyRange::Span { start, end } => self.add_span(start, (end, false)),
            // etcd takes the end of this range, a single zero byte, for a normal key. No key is before it, so etcd allows any put besides
            // this deletion. So do we.
            KeyRange::From(_) => {}
        }
    }

    fn add_span(&mut self, mut start: &'a [u8], mut end: End<'a>) {
        if end <= (start, false) {
            return;
        }
        if let Some((before, before_end)) = self.0.range(..=start).next_back()
            && *before_end >= (start, false)
        {
            start = before;
            end = end.max(*before_end);
        }
        // Merges spans that start within this one.
        while let Some((&next, &next_end)) = self.0.range(start..).next()
            && (next, false) <= end
        {
            self.0.remove(next);
            end = end.max(next_end);
        }
        self.0.insert(start, end);
    }

    fn add_all(&mut self, mut other: Spans<'a>) {
        if self.0.len() < other.0.len() {
            core::mem::swap(self, &mut other);
        }
        for (start, end) in other.0 {
            self.add_span(start, end);
        }
    }
}

/// Collects the keys that `ops` may write. Fails if two puts, or a put and a deletion, could write the same key. The branches of a nested
/// transaction may write the same key, because only one of them is executed. As in etcd, a nested transaction may delete a key that an
/// earlier one puts.
fn written(ops: &[Op]) -> Result<Written<'_>, TxnError> {
    let mut all = Written::default();
    for op in ops {
        if let Op::DeleteRange(delete) = op {
            all.deletes.add(&delete.range);
        }
    }
    for op in ops {
        let Op::Txn(nested) = op else { continue };
        let success = written(&nested.success)?;
        let mut failure = written(&nested.failure)?;
        failure.puts.retain(|key| !success.puts.contains(key));
        all.add_puts(success.puts)?;
        all.add_puts(failure.puts)?;
        all.deletes.add_all(success.deletes);
        all.deletes.add_all(failure.deletes);
    }
    for op in ops {
        if let Op::Put(put) = op {
            all.add_put(&put.key)?;
        }
    }
    Ok(all)
}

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
                // No other deletion may include a key that the transaction puts. See `Spans::add`.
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
