//! Copies single leases into a scratch table, where `forecast.rs` renews them without changing the state.

use super::LeaseTable;
use crate::claim::claim_key;
use crate::ids::LeaseId;

impl LeaseTable {
    /// A table with the same clock, but without leases.
    pub(crate) fn empty_copy(&self) -> LeaseTable {
        LeaseTable { index: self.index.empty_copy(), ..LeaseTable::new(self.clock) }
    }

    /// Adds a lease of `other` and those above it, unless this table has them. Of their keys, renewals need only the claims.
    pub(crate) fn copy_from(&mut self, other: &LeaseTable, id: LeaseId) {
        let Some(lease) = other.find(id).filter(|_| !self.contains(id)) else { return };
        self.copy_from(other, lease.terms.parent);
        self.insert(lease.row());
        let resource = &lease.terms.details().resource;
        if !resource.is_empty() && lease.has_claim() {
            self.attach(claim_key(resource, id), LeaseId::NONE, id);
        }
    }
}
