//! Counts the live leases of each client. Connections report which leases their clients grant or start to renew. Only the main loop knows
//! which of them exist and when they end, so it keeps the counts.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustc_hash::FxBuildHasher;
use tenure_state::ids::LeaseId;

use super::Client;

/// Further leases are not counted. The table for these takes 4 MiB, and grows within a few milliseconds.
const LEASES_MAX: usize = 200_000;

/// The reports that wait for the next turn of the main loop. They do not wake it.
#[derive(Default)]
pub(crate) struct NewLeases(Mutex<Vec<(LeaseId, Owner)>>);

/// The client of each lease.
#[derive(Default)]
pub(crate) struct LeaseOwners(HashMap<LeaseId, Owner, FxBuildHasher>);

type Owner = Arc<Client>;

impl NewLeases {
    pub(crate) fn add(&self, client: &Owner, leases: impl IntoIterator<Item = LeaseId>) {
        let mut waiting = self.lock();
        let room = LEASES_MAX - waiting.len();
        waiting.extend(leases.into_iter().take(room).map(|lease| (lease, Arc::clone(client))));
    }

    fn lock(&self) -> MutexGuard<'_, Vec<(LeaseId, Owner)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl LeaseOwners {
    pub(crate) fn take(&mut self, new: &NewLeases, exists: impl Fn(LeaseId) -> bool) {
        let reports = std::mem::take(&mut *new.lock());
        for (lease, owner) in reports {
            self.remove(lease);
            if self.0.len() < LEASES_MAX && exists(lease) {
                owner.leases.add(1);
                self.0.insert(lease, owner);
            }
        }
    }

    pub(crate) fn remove(&mut self, lease: LeaseId) {
        if let Some(owner) = self.0.remove(&lease) {
            owner.leases.subtract(1);
        }
    }

    /// For a snapshot, which does not say which leases have ended.
    pub(crate) fn retain(&mut self, exists: impl Fn(LeaseId) -> bool) {
        self.0.extract_if(|lease, _| !exists(*lease)).for_each(|(_, owner)| owner.leases.subtract(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_counts_for_its_last_client_while_it_exists() {
        let new = NewLeases::default();
        let mut owners = LeaseOwners::default();
        let clients: [Owner; 2] = Default::default();
        let counts = || clients.each_ref().map(|client| client.leases.get());
        new.add(&clients[0], [1, 2, 3, 4, 9].map(LeaseId));
        new.add(&clients[1], [2, 2].map(LeaseId));
        owners.take(&new, |lease| lease.0 != 9);
        assert_eq!(counts(), [3, 1]);
        owners.remove(LeaseId(2));
        owners.retain(|lease| lease.0 == 4);
        assert_eq!(counts(), [1, 0]);

        new.add(&clients[1], (10..1_000_000).map(LeaseId));
        owners.take(&new, |_| true);
        assert_eq!(counts(), [1, LEASES_MAX as u64 - 1]);
    }
}
