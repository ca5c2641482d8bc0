//! The children without a TTL whose grant had an attempt without an answer. A member that hangs can apply that attempt at any time, even
//! after the child has ended. `leases::strays` then revokes it again.

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use crate::lease_id::LeaseId;

#[derive(Default)]
pub(crate) struct DoubtfulChildren(Mutex<Table>);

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

impl DoubtfulChildren {
    pub(crate) fn table(&self) -> MutexGuard<'_, Table> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Other IDs are ignored.
    pub(crate) fn give_up(&self, ids: impl IntoIterator<Item = LeaseId>) {
        let mut table = self.table();
        for id in ids {
            table.children.entry(id).and_modify(|child| child.is_wanted = false);
        }
    }
}
