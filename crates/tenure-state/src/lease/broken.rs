//! Records in a lease that one of its claims was *broken*: a client has taken a lock away from it. The lease itself stays.

use alloc::sync::Arc;

use super::LeaseTable;
use crate::applied::LeaseRow;
use crate::command::{Broken, LeaseDetails};
use crate::fingerprint;
use crate::ids::LeaseId;
use crate::quota::lease_bytes;

impl LeaseTable {
    /// Returns the new row, if the lease exists.
    pub(crate) fn note_broken(&mut self, id: LeaseId, broken: Broken) -> Option<LeaseRow> {
        let slot = self.slot(id)?;
        let lease = self.slab.get_mut(slot);
        self.fingerprint.remove(fingerprint::of_lease(&lease.row()));
        self.bytes -= lease_bytes(&lease.terms);
        let details = LeaseDetails { broken: Some(Arc::new(broken)), ..lease.terms.details().clone() };
        lease.terms = lease.terms.clone().with(details);
        self.bytes += lease_bytes(&lease.terms);
        self.fingerprint.add(fingerprint::of_lease(&lease.row()));
        Some(lease.row())
    }
}
