//! The table of child leases that a delayed grant could create again.
//!
//! If an attempt to grant a lease got no response, a member that hangs can apply it at any time, even after the lease was revoked. A child
//! without a TTL would then last as long as its parent. `leases/orphans.rs` checks the children in this table, and revokes them again.

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use crate::lease_id::LeaseId;

#[derive(Default)]
pub(crate) struct PendingChildren(Mutex<Table>);

#[derive(Default)]
pub(crate) struct Table {
    /// An entry stays until its parent ends.
    pub(crate) children: HashMap<LeaseId, Child>,
    /// Whether a task checks them.
    pub(crate) is_swept: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct Child {
    pub(crate) parent: LeaseId,
    /// The program has got the lease, and it is not known to have ended.
    pub(crate) is_wanted: bool,
}

impl PendingChildren {
    pub(crate) fn table(&self) -> MutexGuard<'_, Table> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that the program no longer wants these leases. IDs that are not in the table are ignored.
    pub(crate) fn give_up(&self, ids: impl IntoIterator<Item = LeaseId>) {
        let mut table = self.table();
        for id in ids {
            table.children.entry(id).and_modify(|child| child.is_wanted = false);
        }
    }
}
