//! The rules for transactions that do not depend on the state.

use alloc::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::Flaw;
use crate::command::{Op, Txn};
use crate::key::KeyRange;

/// A deeper transaction could not be decoded from the log: prost decodes 100 levels of messages, and each transaction takes two.
const DEPTH_MAX: usize = 50;

/// `depth` is the number of transactions around this one.
pub(super) fn check_sizes(txn: &Txn, ops_max: usize, depth: usize) -> Result<(), Flaw> {
    let longest = txn.compare.len().max(txn.success.len()).max(txn.failure.len());
    let left = ops_max.checked_sub(longest).ok_or(Flaw::TooManyOps)?;
    if longest > 0 && depth >= DEPTH_MAX {
        return Err(Flaw::TooManyOps);
    }
    let has_key = |key: &Bytes| if key.is_empty() { Err(Flaw::EmptyKey) } else { Ok(()) };
    for compare in &txn.compare {
        has_key(compare.range.start())?;
    }
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            Op::Range(range) => has_key(range.range.start())?,
            Op::Put(put) => has_key(&put.key)?,
            Op::DeleteRange(delete) => has_key(delete.range.start())?,
            Op::Txn(nested) => check_sizes(nested, left, depth + 1)?,
        }
    }
    Ok(())
}

pub(super) fn check_duplicates(txn: &Txn) -> Result<(), Flaw> {
    written(&txn.success)?;
    written(&txn.failure)?;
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
    fn add_put(&mut self, key: &'a Bytes) -> Result<(), Flaw> {
        if self.deletes.contains(key) || !self.puts.insert(key) { Err(Flaw::DuplicateKey) } else { Ok(()) }
    }

    /// The same as calling `add_put` for each of `puts`.
    fn add_puts(&mut self, mut puts: BTreeSet<&'a Bytes>) -> Result<(), Flaw> {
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
fn written(ops: &[Op]) -> Result<Written<'_>, Flaw> {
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
