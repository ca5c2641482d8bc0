//! A breadth-first traversal of a lease and its descendants. It can pause after each lease, so a large tree can take several turns.

use alloc::vec::Vec;

use super::LeaseTable;
use crate::ids::LeaseId;

/// Returns a lease and its descendants, level by level, each level sorted by ID. The tree must not change meanwhile.
pub(crate) struct Descent {
    /// The current level, and how many of its leases were returned.
    level: Vec<LeaseId>,
    position: usize,
    /// Their children.
    below: Vec<LeaseId>,
}

impl Descent {
    /// Is empty if the lease does not exist.
    pub(crate) fn new(table: &LeaseTable, root: LeaseId) -> Descent {
        Descent {
            level: Vec::from_iter(table.contains(root).then_some(root)),
            position: 0,
            below: Vec::new(),
        }
    }

    pub(crate) fn left_in_level(&self) -> usize {
        self.level.len() - self.position
    }

    pub(crate) fn next(&mut self, table: &LeaseTable) -> Option<LeaseId> {
        if self.position == self.level.len() {
            self.level = core::mem::take(&mut self.below);
            self.position = 0;
            self.level.sort_unstable();
        }
        let id = *self.level.get(self.position)?;
        self.position += 1;
        self.below.extend(table.children.get(&id).into_iter().flatten());
        Some(id)
    }
}

impl LeaseTable {
    /// The leases of a [`Descent`].
    pub(super) fn subtree(&self, root: LeaseId) -> impl Iterator<Item = LeaseId> {
        let mut descent = Descent::new(self, root);
        core::iter::from_fn(move || descent.next(self))
    }

    /// How many leases and keys end with this lease: itself, its descendants, and all their keys. Stops counting above `max`.
    pub fn weight(&self, id: LeaseId, max: usize) -> usize {
        let Some(lease) = self.find(id) else { return 0 };
        if !lease.has_children {
            return 1 + lease.keys.len();
        }
        let mut weight = 0;
        for id in self.subtree(id) {
            weight += 1 + self.key_count(id);
            if weight > max {
                break;
            }
        }
        weight
    }
}
