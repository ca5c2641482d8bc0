//! Measures what a write changes beyond its own size: the keys that it deletes, and the stored values that it writes again.

use tenure_state::State;
use tenure_state::command::{Op, Put, Txn, Write};
use tenure_state::key::KeyRange;

/// Counting must not make a turn long. Beyond these limits, a write counts as deleting all keys.
const COUNTED_RANGES_MAX: usize = 256;
const COUNT_LOOKS_MAX: usize = 500;

/// An upper bound for the keys that a write deletes.
pub(super) fn deleted_keys(state: &State, write: &Write) -> u64 {
    match write {
        Write::DeleteRange(delete) => count_keys(state, &delete.range),
        Write::Txn(txn) | Write::Enqueue(txn) => count_deleted(state, txn, &mut { COUNTED_RANGES_MAX }),
        _ => 0,
    }
}

fn count_deleted(state: &State, txn: &Txn, ranges_left: &mut usize) -> u64 {
    let mut of_op = |op: &Op| match op {
        Op::DeleteRange(delete) if matches!(delete.range, KeyRange::One(_)) => 1,
        Op::DeleteRange(_) if *ranges_left == 0 => state.stats().keys,
        Op::DeleteRange(delete) => {
            *ranges_left -= 1;
            count_keys(state, &delete.range)
        }
        Op::Txn(nested) => count_deleted(state, nested, ranges_left),
        Op::Put(_) | Op::Range(_) => 0,
    };
    u64::max(txn.success.iter().map(&mut of_op).sum(), txn.failure.iter().map(&mut of_op).sum())
}

fn count_keys(state: &State, range: &KeyRange) -> u64 {
    if matches!(range, KeyRange::One(_)) {
        return 1;
    }
    let page = state.count_page(range, None, state.revision(), COUNT_LOOKS_MAX).ok();
    page.filter(|page| page.next.is_none()).map_or(state.stats().keys, |page| page.count)
}

/// An upper bound for the size of the values that puts with `ignore_value` keep.
pub(super) fn kept_bytes(state: &State, write: &Write) -> usize {
    match write {
        Write::Put(put) => kept_by_put(state, put),
        Write::Txn(txn) | Write::Enqueue(txn) => kept_by_txn(state, txn),
        _ => 0,
    }
}

fn kept_by_txn(state: &State, txn: &Txn) -> usize {
    let of_op = |op: &Op| match op {
        Op::Put(put) => kept_by_put(state, put),
        Op::Txn(nested) => kept_by_txn(state, nested),
        Op::DeleteRange(_) | Op::Range(_) => 0,
    };
    usize::max(txn.success.iter().map(of_op).sum(), txn.failure.iter().map(of_op).sum())
}

fn kept_by_put(state: &State, put: &Put) -> usize {
    if put.value.is_some() {
        return 0;
    }
    state.key(&put.key).map_or(0, |record| record.value.len())
}
