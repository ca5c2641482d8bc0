//! The rules for transactions that do not depend on the state.

use alloc::collections::BTreeSet;

use bytes::Bytes;

use super::Flaw;
use crate::command::{Op, Txn};
use crate::key::KeyRange;
use crate::spans::Spans;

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

/// The keys that a list of operations may write. Each level of nested transactions costs only as much as the smaller of the sets that it
/// combines, because the main loop checks a transaction again when it decodes it.
#[derive(Default)]
struct Written<'a> {
    puts: BTreeSet<&'a Bytes>,
    deletes: Spans,
}

impl<'a> Written<'a> {
    fn add_put(&mut self, key: &'a Bytes) -> Result<(), Flaw> {
        if self.deletes.contains(key) || !self.puts.insert(key) { Err(Flaw::DuplicateKey) } else { Ok(()) }
    }

    /// The same as calling `add_put` for each of `puts`.
    fn add_puts(&mut self, puts: BTreeSet<&'a Bytes>) -> Result<(), Flaw> {
        let is_deleted = if puts.len() < self.deletes.len() {
            puts.iter().any(|key| self.deletes.contains(key))
        } else {
            self.deletes.contains_any(|start| puts.range::<Bytes, _>(start..).next().copied())
        };
        let count = self.puts.len() + puts.len();
        self.puts = union(core::mem::take(&mut self.puts), puts);
        if is_deleted || self.puts.len() < count { Err(Flaw::DuplicateKey) } else { Ok(()) }
    }
}

fn union<T: Ord>(one: BTreeSet<T>, other: BTreeSet<T>) -> BTreeSet<T> {
    let (mut larger, smaller) = if one.len() < other.len() { (other, one) } else { (one, other) };
    larger.extend(smaller);
    larger
}

/// Collects the keys that `ops` may write. Fails if two puts, or a put and a deletion, could write the same key. The branches of a nested
/// transaction may write the same key, because only one of them is executed. As in etcd, a nested transaction may delete a key that an
/// earlier one puts.
fn written(ops: &[Op]) -> Result<Written<'_>, Flaw> {
    let mut all = Written::default();
    for op in ops {
        // etcd takes the end of an open range, a single zero byte, for a normal key. No key is before it, so etcd allows any put besides
        // such a deletion. So do we.
        if let Op::DeleteRange(delete) = op
            && !matches!(delete.range, KeyRange::From(_))
        {
            all.deletes.add(delete.range.clone());
        }
    }
    for op in ops {
        let Op::Txn(nested) = op else { continue };
        let success = written(&nested.success)?;
        let failure = written(&nested.failure)?;
        all.add_puts(union(success.puts, failure.puts))?;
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
