//! The options of a read that do not need the store: filters, sorting and the limit.
//!
//! Long ranges are read in pages in the main loop and finished outside it. So this is separate from the store. The rules are those of etcd,
//! quirks included, because clients see them.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;

use crate::applied::Shown;
use crate::command::{Range, Sort, SortOrder, SortTarget};
use crate::key::KeyRange;
use crate::record::Record;

/// How many current records in key order [`finish`] needs at most. All of them if it filters or sorts.
pub fn needed(range: &Range) -> usize {
    // As in etcd, a sort target without an order sorts only the records within the limit.
    let all = range.limit <= 0 || has_bounds(range) || !is_key_order(range.sort);
    if range.count_only {
        0
    } else if all {
        usize::MAX
    } else {
        // One more than the limit shows whether there are more.
        usize::try_from(range.limit).unwrap_or(usize::MAX).saturating_add(1)
    }
}

/// Filters, sorts and limits records. They must be in key order and at least [`needed`] many, or what [`trim`] left of them. Returns the
/// result and whether the limit removed any.
pub fn finish(mut records: Vec<Arc<Record>>, range: &Range) -> (Vec<Arc<Record>>, bool) {
    records.truncate(needed(range));
    if has_bounds(range) {
        records.retain(|record| is_within_bounds(record, range));
    }
    sort(&mut records, range.sort);
    let limit = usize::try_from(range.limit).unwrap_or(0);
    let more = limit > 0 && records.len() > limit;
    if more {
        records.truncate(limit);
    }
    (records, more)
}

/// Which fields of a record the response has. etcd answers `keys_only` from its index, which has no leases, unless it sorts by value.
pub fn shown(range: &Range) -> Shown {
    match (range.keys_only, range.sort.target) {
        (false, _) => Shown::All,
        (true, SortTarget::Value) => Shown::NoValue,
        (true, _) => Shown::KeyOnly,
    }
}

/// Removes records that [`finish`] would remove anyway, if there are enough of them. This may change the order, which does not matter to
/// [`finish`].
pub fn trim(records: &mut Vec<Arc<Record>>, range: &Range) {
    if (records.len() < TRIM_MIN && !sorts_by_value(range)) || !is_cut_after_sort(range) {
        return;
    }
    if records.len() < kept_max(range) {
        return;
    }
    // One more than the limit shows whether there are more.
    let keep = kept_max(range) / 2;
    if has_bounds(range) {
        records.retain(|record| is_within_bounds(record, range));
    }
    if records.len() > keep {
        if !is_sorted_as_stored(range.sort) {
            records.select_nth_unstable_by(keep - 1, |a, b| compare(a, b, range.sort));
        }
        records.truncate(keep);
    }
}

/// Whether [`finish`] and [`trim`] need records with inline values.
pub fn sorts_by_value(range: &Range) -> bool {
    range.sort.target == SortTarget::Value && !matches!(range.range, KeyRange::One(_))
}

/// Whether [`finish`] must reorder the records.
pub(crate) fn is_sorted(range: &Range) -> bool {
    !range.count_only && !is_sorted_as_stored(range.sort)
}

/// How many records [`trim`] leaves at most, if there are many.
pub(crate) fn kept_max(range: &Range) -> usize {
    let limit = usize::try_from(range.limit).ok().filter(|limit| *limit > 0);
    limit.map_or(usize::MAX, |limit| limit.saturating_add(1).saturating_mul(2))
}

/// The additional [effort](crate::effort) of sorting keys and values of these sizes. Each is compared many times.
pub(crate) fn sort_effort(range: &Range, key_bytes: usize, value_bytes: usize) -> usize {
    let value_bytes = if sorts_by_value(range) { value_bytes } else { 0 };
    if is_sorted(range) { key_bytes / 256 + value_bytes / 64 } else { 0 }
}

/// Fewer records than this are not trimmed, unless they hold their values.
const TRIM_MIN: usize = 1024;

/// Whether the limit of `range` applies only after all records were read.
pub fn is_cut_after_sort(range: &Range) -> bool {
    range.limit > 0 && needed(range) == usize::MAX
}

pub fn has_bounds(range: &Range) -> bool {
    [range.mod_min, range.mod_max, range.create_min, range.create_max].iter().any(|bound| *bound != 0)
}

pub fn is_within_bounds(record: &Record, range: &Range) -> bool {
    let within =
        |revision: i64, min: i64, max: i64| (min == 0 || revision >= min) && (max == 0 || revision <= max);
    within(record.at.main.0, range.mod_min, range.mod_max)
        && within(record.create.0, range.create_min, range.create_max)
}

/// Whether etcd treats this as the order of its store and does not sort.
fn is_key_order(sort: Sort) -> bool {
    sort.order == SortOrder::None || (sort.target == SortTarget::Key && sort.order == SortOrder::Ascend)
}

fn sort(records: &mut [Arc<Record>], sort: Sort) {
    if !is_sorted_as_stored(sort) {
        records.sort_unstable_by(|a, b| compare(a, b, sort));
    }
}

fn is_sorted_as_stored(sort: Sort) -> bool {
    sort.target == SortTarget::Key && sort.order != SortOrder::Descend
}

/// Equal records stay in key order on every member. etcd does not define their order.
fn compare(a: &Record, b: &Record, sort: Sort) -> Ordering {
    let ascending = match sort.target {
        SortTarget::Key => a.key.cmp(&b.key),
        SortTarget::Version => a.version.cmp(&b.version),
        SortTarget::Create => a.create.cmp(&b.create),
        SortTarget::Mod => a.at.main.cmp(&b.at.main),
        SortTarget::Value => a.value.inline().cmp(b.value.inline()),
    };
    let wanted = if sort.order == SortOrder::Descend { ascending.reverse() } else { ascending };
    wanted.then_with(|| a.key.cmp(&b.key))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{LeaseId, Revision, RevisionAt};
    use crate::key::KeyRange;

    fn record(number: i64) -> Arc<Record> {
        // Several records have the same number.
        let mixed = number * 7919 % 5003;
        Arc::new(Record {
            key: alloc::format!("k{number:08}").into(),
            value: alloc::format!("{}", mixed % 300).into(),
            create: Revision(mixed % 400),
            at: RevisionAt { main: Revision(mixed % 500), sub: 0 },
            version: mixed % 200,
            lease: LeaseId::NONE,
        })
    }

    #[test]
    fn trimming_changes_no_answer() {
        use {SortOrder as Order, SortTarget as Target};
        let all: Vec<_> = (0..5000).map(record).collect();
        for target in [Target::Key, Target::Version, Target::Create, Target::Mod, Target::Value] {
            for order in [Order::None, Order::Ascend, Order::Descend] {
                for (limit, mod_min, longest) in [
                    (0, 0, 5000),
                    (0, 499, 5000),
                    (1, 0, 1024),
                    (5, 490, 1024),
                    (700, 0, 1402),
                    (700, 490, 1402),
                ] {
                    let range = Range {
                        range: KeyRange::From("k".into()),
                        revision: 0,
                        limit,
                        sort: Sort { target, order },
                        keys_only: false,
                        count_only: false,
                        mod_min,
                        mod_max: 0,
                        create_min: 0,
                        create_max: 0,
                    };
                    let mut trimmed = Vec::new();
                    for record in &all[..needed(&range).min(all.len())] {
                        trimmed.push(Arc::clone(record));
                        trim(&mut trimmed, &range);
                        assert!(trimmed.len() <= longest, "{range:?} keeps {}", trimmed.len());
                    }
                    assert_eq!(finish(trimmed, &range), finish(all.clone(), &range), "{range:?}");
                }
            }
        }
    }
}
