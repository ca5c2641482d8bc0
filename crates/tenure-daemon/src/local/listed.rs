//! The agent's instances as the cluster would list them now, for answers while the cluster does not know.

use std::hash::{BuildHasher, Hash, Hasher};

use tenure_agent::services::{Change, CheckStatus, Instance, Level, Status};

use super::{Local, NODE_MAINTENANCE, OwnInstance, definition::NODE, split_id, table::Entry};

impl OwnInstance {
    pub(crate) fn of(instance: &Instance) -> OwnInstance {
        OwnInstance { service: instance.service.clone(), id: instance.id.clone() }
    }
}

impl Local {
    /// `None` if the instance should not be listed.
    pub(crate) fn as_listed(&self, name: &OwnInstance) -> Option<Change> {
        let key = split_id(&name.id).0;
        self.table().entries.get(key).filter(|entry| is_listed(entry, name))?;
        self.instance(key).map(|(instance, checks)| Change::checked(instance, checks))
    }

    /// Whether the instance exists, and passes its checks and those of the node. `None` if that depends on the first result of a probe.
    pub(crate) fn passes(&self, name: &OwnInstance) -> Option<bool> {
        let table = self.table();
        let own = table.entries.get(split_id(&name.id).0).filter(|entry| is_listed(entry, name));
        if own.is_none() || self.node_checks.borrow().iter().any(|check| *check.id == *NODE_MAINTENANCE) {
            return Some(false);
        }
        let mut passes = Some(true);
        let entries = own.into_iter().chain(table.entries.get(NODE));
        for (check, outcome) in entries.flat_map(|entry| entry.checks.iter().zip(entry.outcomes())) {
            match outcome {
                Some(outcome) if outcome.level != Level::Critical => {}
                None if !check.has_ttl => passes = None,
                _ => return Some(false),
            }
        }
        passes
    }

    /// A number that changes with [`Local::as_listed`], and is much cheaper. `None` if another process has taken over the instance.
    pub(crate) fn fingerprint(&self, name: &OwnInstance) -> Option<u64> {
        let table = self.table();
        let mut hasher = self.hasher.build_hasher();
        if let Some(entry) = table.entries.get(split_id(&name.id).0).filter(|entry| is_listed(entry, name)) {
            if entry.running().is_some_and(|one| one.status_cell.status() == Status::Replaced) {
                return None;
            }
            (entry.source.registration.get(), self.node.address.get()).hash(&mut hasher);
            for (check, outcome) in entry.checks.iter().zip(entry.outcomes()) {
                (&check.id, outcome.map(|outcome| CheckStatus::from(outcome.level).name())).hash(&mut hasher);
            }
            for check in &*self.node_checks.borrow() {
                (&check.id, check.status.name()).hash(&mut hasher);
            }
        }
        Some(hasher.finish())
    }
}

/// A declared instance that was dropped returns when its checks pass.
fn is_listed(entry: &Entry, name: &OwnInstance) -> bool {
    let is_kept = entry
        .running()
        .is_none_or(|one| one.status_cell.status() != Status::Dropped || one.handle.outcomes.are_healthy());
    is_kept && *entry.service == name.service
}
