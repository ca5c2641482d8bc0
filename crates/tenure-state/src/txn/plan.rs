//! The first half of a transaction: chooses its branches, and finds every reason to refuse it. This changes nothing, so no write has to be
//! undone.

use alloc::vec::{self, Vec};

use bytes::Bytes;

use super::compare::Comparing;
use crate::State;
use crate::command::{BOUNDED_FORMAT, DeleteRange, Op, Put, PutLease, Range, Txn};
use crate::effort::Effort;
use crate::fetch::Fetch;
use crate::ids::Revision;
use crate::key::KeyRange;
use crate::mvcc::Mvcc;
use crate::range;
use crate::refusal::Refusal;

/// How many keys a transaction in the log may compare and read. All later writes wait for it, and nested transactions could read all keys
/// thousands of times. Since [`BOUNDED_FORMAT`]. **Another limit, or another way to count, needs a new format.**
pub const KEYS_READ_MAX: usize = 1_000_000;

/// A key that must be sorted counts as this many, because the sort happens in one turn.
const SORTED_COUNTS: usize = 10;

/// The chosen branches, with nested transactions in line.
pub(super) enum Step {
    /// Begins a transaction, whose comparisons have this result.
    Begin(bool),
    Range(Range),
    Put(Put),
    Delete(DeleteRange),
    End,
}

/// A plan that is being made.
pub(super) struct Planning {
    steps: Vec<Step>,
    /// The transaction whose comparisons are being evaluated.
    deciding: Option<(Txn, Comparing)>,
    /// The read whose keys are being counted.
    counting: Option<Counting>,
    /// The remaining operations of each branch that has begun, outermost first.
    open: Vec<vec::IntoIter<Op>>,
    /// Earlier operations delete all keys from this one on.
    gone_from: Option<Bytes>,
    /// How many keys earlier operations put, and their sizes. Later reads may meet them.
    put_count: usize,
    key_bytes: usize,
    value_bytes: usize,
    /// See [`KEYS_READ_MAX`].
    keys_read: usize,
}

impl Planning {
    pub(super) fn new(txn: Txn) -> Planning {
        Planning {
            steps: Vec::new(),
            deciding: Some((txn, Comparing::default())),
            counting: None,
            open: Vec::new(),
            gone_from: None,
            put_count: 0,
            key_bytes: 0,
            value_bytes: 0,
            keys_read: 0,
        }
    }

    /// Returns the plan once it is complete.
    pub(super) fn advance(
        &mut self,
        state: &State,
        effort: &mut Effort,
        fetch: &mut Fetch,
    ) -> Result<Option<Vec<Step>>, Refusal> {
        while !effort.is_spent() && !fetch.is_waiting() {
            if let Some((txn, comparing)) = self.deciding.take() {
                self.decide(state, txn, comparing, effort, fetch)?;
            } else if let Some(mut counting) = self.counting.take() {
                let is_done = counting.advance(&state.mvcc, &mut self.keys_read, effort);
                self.counting = (!is_done).then_some(counting);
            } else if let Some(ops) = self.open.last_mut() {
                match ops.next() {
                    Some(op) => self.add(state, op)?,
                    None => self.end(),
                }
                effort.spend(1);
            } else {
                return Ok(Some(core::mem::take(&mut self.steps)));
            }
            if self.keys_read > KEYS_READ_MAX && state.format >= BOUNDED_FORMAT {
                return Err(Refusal::TxnReadsTooMuch);
            }
        }
        Ok(None)
    }

    fn decide(
        &mut self,
        state: &State,
        txn: Txn,
        mut comparing: Comparing,
        effort: &mut Effort,
        fetch: &mut Fetch,
    ) -> Result<(), Refusal> {
        let before = effort.spent();
        match comparing.advance(state, &txn.compare, state.revision(), effort, fetch)? {
            Some(succeeded) => {
                self.steps.push(Step::Begin(succeeded));
                self.open.push(if succeeded { txn.success } else { txn.failure }.into_iter());
            }
            None => self.deciding = Some((txn, comparing)),
        }
        self.keys_read += effort.spent() - before;
        Ok(())
    }

    fn end(&mut self) {
        self.open.pop();
        self.steps.push(Step::End);
    }

    /// Adds an operation, unless it would fail.
    fn add(&mut self, state: &State, op: Op) -> Result<(), Refusal> {
        match op {
            Op::Range(range) => {
                check_revision(range.revision, state.revision(), state.compacted())?;
                if state.format >= BOUNDED_FORMAT && !matches!(range.range, KeyRange::One(_)) {
                    let own = self.put_count + range::sort_effort(&range, self.key_bytes, self.value_bytes);
                    self.keys_read += if range::is_sorted(&range) { own * SORTED_COUNTS } else { own };
                    self.counting = Some(Counting { range: range.clone(), next: None, seen_count: 0 });
                }
                self.steps.push(Step::Range(range));
            }
            Op::Put(put) => {
                self.check_put(state, &put)?;
                self.put_count += 1;
                self.key_bytes += put.key.len();
                self.value_bytes += put.value.as_ref().map_or(0, Bytes::len);
                self.steps.push(Step::Put(put));
            }
            Op::DeleteRange(delete) => {
                // No other deletion may include a key that the transaction puts. See `written` in `command/valid/txn.rs`.
                if let KeyRange::From(start) = &delete.range {
                    self.gone_from =
                        Some(self.gone_from.as_ref().map_or(start, |gone| gone.min(start)).clone());
                }
                self.steps.push(Step::Delete(delete));
            }
            Op::Txn(nested) => self.deciding = Some((*nested, Comparing::default())),
        }
        Ok(())
    }

    /// Checks a put. As in a plain put, a missing lease is reported before a missing key. If the transaction itself deletes the key first,
    /// there is no value or lease to keep. (etcd notices this too late and crashes.)
    fn check_put(&self, state: &State, put: &Put) -> Result<(), Refusal> {
        if let PutLease::Set(id) = put.lease {
            state.leases.check_attach(id)?;
        }
        let keeps = put.value.is_none() || put.lease == PutLease::Keep;
        let is_gone = self.gone_from.as_ref().is_some_and(|start| *start <= put.key);
        if keeps && (is_gone || state.key(&put.key).is_none()) {
            return Err(Refusal::KeyNotFound);
        }
        Ok(())
    }
}

/// Counts the keys that a read will look at. The result is the same on all members.
struct Counting {
    range: Range,
    next: Option<Bytes>,
    seen_count: usize,
}

impl Counting {
    /// Returns whether all keys are added to `count`.
    fn advance(&mut self, mvcc: &Mvcc, count: &mut usize, effort: &mut Effort) -> bool {
        let range = &self.range;
        // The index knows how many keys a range has now. For an earlier revision, a read looks at each, also beyond its limit.
        let (at, needed) = match range.revision {
            ..=0 => (mvcc.revision(), range::needed(range)),
            asked => (Revision(asked), usize::MAX),
        };
        let from = self.next.take();
        for (key, record) in mvcc.keys_in(&range.range, from.as_ref(), at).take(needed - self.seen_count) {
            if effort.is_spent() {
                self.next = Some(key.clone());
                return false;
            }
            effort.spend(1);
            let units =
                1 + range::sort_effort(range, key.len(), record.map_or(0, |record| record.value.len()));
            let is_sorted = range::is_sorted(range) && self.seen_count < range::kept_max(range);
            *count += if is_sorted { units * SORTED_COUNTS } else { units };
            self.seen_count += 1;
        }
        true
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
