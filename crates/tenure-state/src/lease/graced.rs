//! An index of the leases with a grace period, in which the timeline finds the late ones.
//!
//! Unlike the timing wheel, it always has the exact times. So the work to find the next late lease is small, and the same on all members.

use alloc::collections::{BTreeSet, VecDeque};
use core::ops::Bound;

use super::{Lease, LeaseTable};
use crate::applied::LeaseRow;
use crate::ids::{LeaseId, Nanos};

/// When the TTL of a lease runs out, and its ID.
type TtlEnd = (Nanos, LeaseId);

#[derive(Default)]
pub(super) struct Graced {
    ttl_ends: BTreeSet<TtlEnd>,
    /// The late leases that were just renewed, with their old times. The same entry takes them all.
    recovered: VecDeque<TtlEnd>,
}

impl Graced {
    pub fn insert(&mut self, row: &LeaseRow) {
        self.ttl_ends.extend(ttl_end(row));
    }

    pub fn remove(&mut self, row: &LeaseRow) {
        if let Some(end) = ttl_end(row) {
            self.ttl_ends.remove(&end);
        }
    }

    /// `before` is the row before the renewal.
    pub fn renewed(&mut self, before: &LeaseRow, base: Nanos, clock: Nanos) {
        let Some(end) = ttl_end(before) else { return };
        self.ttl_ends.remove(&end);
        self.ttl_ends.insert((base, before.terms.id));
        if (before.base..base).contains(&clock) && before.base < before.deadline {
            self.recovered.push_back(end);
        }
    }
}

fn ttl_end(row: &LeaseRow) -> Option<TtlEnd> {
    let details = row.terms.details.as_ref()?;
    (!details.grace.is_zero() && !details.forget).then_some((row.base, row.terms.id))
}

impl LeaseTable {
    pub(crate) fn next_ttl_end(&self, after: TtlEnd) -> Option<TtlEnd> {
        self.graced.ttl_ends.range((Bound::Excluded(after), Bound::Unbounded)).next().copied()
    }

    pub(crate) fn take_recovered(&mut self) -> Option<TtlEnd> {
        self.graced.recovered.pop_front()
    }

    /// Panics if the index differs from a new one.
    pub(super) fn assert_graced(&self) {
        let new = self.slab.iter().map(Lease::row).filter_map(|row| ttl_end(&row)).collect();
        assert_eq!(
            self.graced.ttl_ends, new,
            "leases with a grace period are found by the ends of their TTLs"
        );
    }
}
