//! Follows what the cluster's leader tells one worker of a pool to do. The library's workers and the agent's both use this.

use std::time::Duration;

use tenure_pool::{Key, Order};

use crate::{cache::CacheFollower, channel::Client, error::ClientError, lease_id::LeaseId};

/// See [`Client::assignments`].
pub struct Assignments(CacheFollower);

/// A slot that the leader has given to the worker.
#[derive(Debug, Clone, Copy)]
pub struct Assignment {
    /// Its number.
    pub slot: u32,
    /// The fencing token.
    pub token: i64,
    /// What to do with it now.
    pub order: Order,
}

/// The changes since the last update.
#[derive(Debug, Default)]
pub struct Update {
    /// `written` has all assignments, so the worker has no others.
    pub is_complete: bool,
    /// The new and the changed assignments.
    pub written: Vec<Assignment>,
    /// The worker has released these slots, or has lost them.
    pub deleted: Vec<u32>,
    /// The lease is no longer a worker of the pool.
    pub has_left: bool,
}

impl Client {
    #[doc(hidden)]
    pub async fn assignments(&self, pool: &str, lease: LeaseId) -> Result<Assignments, ClientError> {
        let cache = self.cache(super::keys(pool)?.worker(lease.0)).max_stale(Duration::MAX).open().await?;
        Ok(Assignments(cache.follow()))
    }
}

impl Assignments {
    /// The first update is complete, and comes at once. Cancel-safe.
    pub async fn next(&mut self) -> Update {
        self.0.changed().await;
        let keys = self.0.take();
        let mut update =
            Update { is_complete: keys.is_complete, has_left: keys.is_complete, ..Update::default() };
        for kv in &keys.written {
            match Key::parse(&kv.key) {
                Some((_, Key::Address { .. })) => update.has_left = false,
                Some((_, Key::Assignment { slot, .. })) => {
                    update.written.push(Assignment {
                        slot,
                        token: kv.create_revision,
                        order: Order::of(&kv.value),
                    });
                }
                _ => {}
            }
        }
        for key in &keys.deleted {
            match Key::parse(key) {
                Some((_, Key::Address { .. })) => update.has_left = true,
                Some((_, Key::Assignment { slot, .. })) => update.deleted.push(slot),
                _ => {}
            }
        }
        update
    }
}
