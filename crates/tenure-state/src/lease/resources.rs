//! An index of the resources that have claims, for lists of locks. Applying log entries does not depend on it.
//!
//! A *resource* is a name for which leases queue, such as a lock. A *claim* is the key that marks a lease's place in the queue.

use alloc::collections::btree_map::Entry;
use alloc::collections::{BTreeMap, BTreeSet};
use core::cmp::Reverse;

use bytes::Bytes;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Resources {
    /// The number of claims on each resource. Never 0.
    counts: BTreeMap<Bytes, usize>,
    /// The resources with several claims.
    contended: BTreeSet<(Reverse<usize>, Bytes)>,
}

impl Resources {
    /// All resources in ascending order, starting with `first`.
    pub fn by_name(&self, first: Bytes) -> impl Iterator<Item = &Bytes> {
        self.counts.range(first..).map(|(resource, _)| resource)
    }

    pub fn contains(&self, resource: &[u8]) -> bool {
        self.counts.contains_key(resource)
    }

    /// The resources with several claims, each with their number: the most claims first, then by name. Starts at `(count, first)`.
    pub fn contended(&self, count: usize, first: Bytes) -> impl Iterator<Item = (usize, &Bytes)> {
        self.contended.range((Reverse(count), first)..).map(|(count, resource)| (count.0, resource))
    }

    pub(super) fn add(&mut self, resource: Bytes) {
        let count = self.counts.entry(resource.clone()).or_default();
        *count += 1;
        let count = *count;
        self.recount(resource, count - 1, count);
    }

    pub(super) fn remove(&mut self, resource: Bytes) {
        let Entry::Occupied(mut entry) = self.counts.entry(resource.clone()) else {
            panic!("a claim was counted before it is removed")
        };
        *entry.get_mut() -= 1;
        let count = *entry.get();
        if count == 0 {
            entry.remove();
        }
        self.recount(resource, count + 1, count);
    }

    fn recount(&mut self, resource: Bytes, before: usize, count: usize) {
        if before > 1 {
            self.contended.remove(&(Reverse(before), resource.clone()));
        }
        if count > 1 {
            self.contended.insert((Reverse(count), resource));
        }
    }
}
