//! Applies the entries that only extend leases: `Write::Renew`, and the take-over of a new leader.

use alloc::vec::Vec;

use crate::State;
use crate::applied::{Change, Reply};
use crate::command::{LEASES_FORMAT, Renewal};
use crate::ids::{LeaseId, Nanos};
use crate::write::Draft;

impl State {
    pub(crate) fn apply_renewal(
        &mut self,
        renewal: &Renewal,
        protected: &[LeaseId],
        at: Nanos,
        draft: &mut Draft,
    ) -> Reply {
        let mut rows = Vec::new();
        let differing = self.leases.with_other_ttl(renewal);
        let renewed = self.leases.renew_protecting(renewal, protected, at, &mut rows);
        draft.changes.extend(rows.into_iter().map(Change::Lease));
        let ttl_changes = differing.difference(&self.leases.with_other_ttl(renewal)).copied().collect();
        Reply::Renewed { renewed, ttl_changes, revision: draft.revision() }
    }

    pub(crate) fn apply_take_over(&mut self, grace: Nanos, draft: &mut Draft) -> Reply {
        if self.format >= LEASES_FORMAT {
            self.led_since = self.leases.clock();
        }
        self.renew_known_locks(draft);
        let mut rows = Vec::new();
        self.leases.take_over(grace, &mut rows);
        draft.changes.extend(rows.into_iter().map(Change::Lease));
        Reply::TakeOver
    }
}
