//! The changed leases of several checkpoints. If a million leases are renewed, each of them is here. So they are collected in a list that is
//! sorted now and then, which costs much less for each lease than a map.

use tenure_state::applied::{Change, LeaseRow};
use tenure_state::command::LeaseTerms;
use tenure_state::ids::{LeaseId, Nanos};

use super::{ROW_BYTES, lease_weight};

/// The list is not sorted for fewer new changes than this.
const RECENT_MIN: usize = 4096;
/// Nor for less than one part in this many of the changes that are already sorted.
const RECENT_PART: usize = 4;

type Entry = (LeaseId, MergedLease);

#[derive(Default)]
pub(super) struct MergedLeases {
    /// In ascending order, each lease once.
    sorted: Vec<Entry>,
    /// Later changes in their order.
    recent: Vec<Entry>,
    /// The weight of all entries.
    bytes: u64,
}

/// Nearly all leases are stored in a short form: those that have only an ID and a TTL, and whose deadline is that of their last renewal.
enum MergedLease {
    Gone,
    Plain { ttl_ms: u32, deadline: Nanos, granted_at: Nanos },
    Other(Box<LeaseRow>),
}

const _: () = assert!(size_of::<Entry>() <= 32);

impl MergedLeases {
    pub(super) fn change(&mut self, row: LeaseRow) {
        self.add((row.terms.id, MergedLease::pack(row)));
    }

    pub(super) fn gone(&mut self, id: LeaseId) {
        self.add((id, MergedLease::Gone));
    }

    fn add(&mut self, entry: Entry) {
        self.bytes += entry.1.weight();
        self.recent.push(entry);
        if self.recent.len() >= RECENT_MIN.max(self.sorted.len() / RECENT_PART) {
            self.sort();
        }
    }

    /// Merges the recent changes into the sorted ones.
    fn sort(&mut self) {
        let mut recent = std::mem::take(&mut self.recent);
        // The sort is stable, so the last change of a lease stays the last one. Each log entry is sorted already, which makes this fast.
        recent.sort_by_key(|(id, _)| *id);
        let mut merged = Vec::with_capacity(self.sorted.len() + recent.len());
        let mut sorted = std::mem::take(&mut self.sorted).into_iter().peekable();
        let mut recent = recent.into_iter().peekable();
        while let Some(entry) = recent.next() {
            if recent.peek().is_some_and(|next| next.0 == entry.0) {
                self.bytes -= entry.1.weight();
                continue;
            }
            while let Some(before) = sorted.next_if(|before| before.0 <= entry.0) {
                if before.0 == entry.0 {
                    self.bytes -= before.1.weight();
                } else {
                    merged.push(before);
                }
            }
            merged.push(entry);
        }
        merged.extend(sorted);
        self.sorted = merged;
    }

    /// The number of changed leases. Those that changed several times lately may count more than once.
    pub(super) fn len(&self) -> usize {
        self.sorted.len() + self.recent.len()
    }

    /// See [`MergedLeases::len`].
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The last change of each lease, sorted by ID.
    pub(super) fn changes(&self) -> impl Iterator<Item = Change> {
        let mut recent: Vec<&Entry> = self.recent.iter().collect();
        recent.sort_by_key(|(id, _)| *id);
        let mut recent = recent.into_iter().peekable();
        let mut sorted = self.sorted.iter().peekable();
        std::iter::from_fn(move || {
            while let Some(entry) = recent.peek().copied() {
                if let Some(before) = sorted.next_if(|before| before.0 < entry.0) {
                    return Some(before.unpack());
                }
                sorted.next_if(|before| before.0 == entry.0);
                recent.next();
                if recent.peek().is_none_or(|next| next.0 != entry.0) {
                    return Some(entry.unpack());
                }
            }
            sorted.next().map(Unpack::unpack)
        })
    }
}

trait Unpack {
    fn unpack(&self) -> Change;
}

impl Unpack for Entry {
    fn unpack(&self) -> Change {
        let (id, lease) = self;
        match lease {
            MergedLease::Gone => Change::LeaseGone(*id),
            MergedLease::Plain { ttl_ms, deadline, granted_at } => {
                Change::Lease(plain(*id, *ttl_ms, *deadline, *granted_at))
            }
            MergedLease::Other(row) => Change::Lease(LeaseRow::clone(row)),
        }
    }
}

impl MergedLease {
    fn pack(row: LeaseRow) -> MergedLease {
        let id = row.terms.id;
        let deadline = row.deadline;
        let granted_at = row.granted_at;
        // Longer TTLs and fractions of a millisecond do not give the same row.
        let ttl_ms = (row.terms.ttl.0 / Nanos::from_millis(1).0) as u32;
        if row == plain(id, ttl_ms, deadline, granted_at) {
            MergedLease::Plain { ttl_ms, deadline, granted_at }
        } else {
            MergedLease::Other(Box::new(row))
        }
    }

    fn weight(&self) -> u64 {
        match self {
            MergedLease::Gone | MergedLease::Plain { .. } => ROW_BYTES,
            MergedLease::Other(row) => lease_weight(row),
        }
    }
}

/// A lease that has only an ID and a TTL, and whose deadline is that of its last renewal.
fn plain(id: LeaseId, ttl_ms: u32, deadline: Nanos, granted_at: Nanos) -> LeaseRow {
    let ttl = Nanos::from_millis(ttl_ms.into());
    LeaseRow { deadline, base: deadline, ..LeaseRow::root(LeaseTerms::new(id, ttl), granted_at) }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_last_change_of_each_lease_counts(
            changes in prop::collection::vec((0..30i64, 0..4u32), 0..200), every in 1..50usize,
        ) {
            let mut merged = MergedLeases::default();
            let mut expected = BTreeMap::new();
            for (number, (id, ttl)) in changes.into_iter().enumerate() {
                let id = LeaseId(id);
                let change = match ttl {
                    0 => Change::LeaseGone(id),
                    _ => {
                        let mut row = plain(id, ttl, Nanos(number as u64), Nanos::ZERO);
                        // Some do not fit into the short form.
                        row.terms.ttl.0 += u64::from(ttl == 3) << 50;
                        Change::Lease(row)
                    }
                };
                match change.clone() {
                    Change::Lease(row) => merged.change(row),
                    _ => merged.gone(id),
                }
                expected.insert(id, change);
                if number % every == 0 {
                    merged.sort();
                    prop_assert_eq!(merged.bytes(), expected.len() as u64 * ROW_BYTES);
                    prop_assert_eq!(merged.len(), expected.len());
                }
            }
            prop_assert!(merged.changes().eq(expected.into_values()));
        }
    }
}
