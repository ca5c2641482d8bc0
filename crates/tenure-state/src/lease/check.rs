//! The invariants of the lease table.

use super::wheel::tick;
use super::{DEPTH_MAX, LeaseTable, READY, UNTIMED};
use crate::fingerprint::{self, Sum};
use crate::ids::Nanos;
use crate::quota::lease_bytes;

impl LeaseTable {
    /// Panics if the table contradicts itself. For tests and the simulator.
    pub fn assert_invariants(&self) {
        let mut count = 0;
        for lease in self.slab.iter() {
            let id = lease.terms.id;
            count += 1;
            assert!(!id.is_none(), "a lease has the id that says no lease");
            let slot = self.slot(id).unwrap_or_else(|| panic!("lease {id} cannot be found"));
            assert_eq!(self.slab.get(slot).terms.id, id, "lease {id} is found as another one");
            assert!(lease.base <= lease.deadline, "lease {id} ends before its base");
            assert_eq!(lease.keys.to_vec().len(), lease.keys.len());

            if lease.terms.parent.is_none() {
                assert_eq!(lease.depth, 0, "root {id} is not at depth 0");
            } else {
                let parent =
                    self.find(lease.terms.parent).unwrap_or_else(|| panic!("lease {id} lost its parent"));
                assert_eq!(lease.depth, parent.depth + 1, "lease {id} is at the wrong depth");
                assert!(
                    self.children.get(&lease.terms.parent).is_some_and(|children| children.contains(&id)),
                    "lease {id} is not among its parent's children"
                );
            }
            let is_capped = lease.bucket == UNTIMED || lease.deadline <= self.cap(lease);
            assert!(is_capped, "lease {id} outlives its parent or its lifetime");
            assert!(u32::from(lease.depth) <= DEPTH_MAX, "lease {id} is too deep");
            assert_eq!(lease.has_children, self.children.contains_key(&id), "lease {id} miscounts children");
            if lease.bucket == READY {
                assert_eq!(self.ready.get(&lease.due()), Some(&slot), "lease {id} is not where it is due");
            }
        }
        self.assert_groups();
        self.assert_guards();
        self.assert_graced();
        assert_eq!(count, self.index.len(), "the index and the slab differ in size");
        let mut fingerprint = Sum::default();
        self.slab.iter().for_each(|lease| fingerprint.add(fingerprint::of_lease(&lease.row())));
        let bytes: u64 = self.slab.iter().map(|lease| lease_bytes(&lease.terms)).sum();
        assert_eq!(bytes, self.bytes, "the leases cost what each of them costs");
        assert_eq!(fingerprint, self.fingerprint, "the fingerprint is that of the leases");

        for (parent, children) in &self.children {
            assert!(!children.is_empty(), "lease {parent} has a set of no children");
            for child in children {
                let child = self.find(*child).unwrap_or_else(|| panic!("a child of {parent} is gone"));
                assert_eq!(child.terms.parent, *parent, "lease {} has two parents", child.terms.id);
            }
        }

        let mut queued = 0;
        self.wheel.for_each(|slot, place, start| {
            queued += 1;
            let lease = self.slab.get(slot);
            assert_eq!(lease.place(), place, "lease {} does not know where it is queued", lease.terms.id);
            assert!(self.wheel.reached() < start, "lease {} was passed over", lease.terms.id);
            assert!(start <= tick(lease.deadline), "lease {} is queued too late", lease.terms.id);
        });
        for (due, slot) in &self.ready {
            let lease = self.slab.get(*slot);
            assert_eq!(
                (lease.due(), lease.bucket),
                (*due, READY),
                "lease {} is ready no more",
                lease.terms.id
            );
        }
        let untimed = self.slab.iter().filter(|lease| lease.bucket == UNTIMED);
        let untimed =
            untimed.inspect(|lease| assert!(lease.terms.is_untimed() && lease.deadline == Nanos::MAX));
        assert_eq!(queued + self.ready.len() + untimed.count(), count, "each lease is queued exactly once");
    }
}
