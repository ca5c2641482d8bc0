//! Chooses the lease for a *claim*, the key with which a task holds a lock or waits for it.
//!
//! The key contains the lease ID, so a lease can have only one claim for each lock. The first task of a session uses the session's lease.
//! Each further task that wants the same lock gets a child lease. etcd has no child leases, so there the tasks wait for each other locally.

use std::time::Duration;

use bytes::Bytes;
use tokio::time;

use super::{local_queue::QueueGuard, session::Session};
use crate::{
    error::ClientError,
    lease_id::LeaseId,
    leases::{NewLease, abandoned::ReleaseOnDrop},
};

/// The pause before a grant is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The lease of a claim, and how the claim is given up.
pub(crate) enum QueueSlot {
    /// The session's own lease. The guards make its next claim wait until these keys are deleted.
    Session(Vec<QueueGuard>),
    /// A child without a TTL, which is revoked with this value.
    Child { id: LeaseId, _release: Box<ReleaseOnDrop> },
    /// Another process gives the claim up.
    Inherited(LeaseId),
}

/// Held while a task uses the key of the session. Unlike the guards in `QueueSlot::Session`, these are dropped as soon as the task gives
/// up, which can be before the key is deleted.
pub(crate) type UseGuards = Vec<QueueGuard>;

impl QueueSlot {
    /// `None` if another task uses the key of the session, and the server grants no child.
    pub(crate) async fn take(
        session: &Session,
        names: &[Bytes],
    ) -> Result<Option<(QueueSlot, UseGuards)>, ClientError> {
        if let Some(in_use) = session.use_queues().try_acquire(names) {
            return Ok(Some((QueueSlot::Session(session.key_queues().acquire(names).await), in_use)));
        }
        let Some(child) = session.child() else { return Ok(None) };
        loop {
            match QueueSlot::on_child(session, child.clone()).await {
                Ok(slot) => return Ok(Some((slot, UseGuards::new()))),
                Err(error) if !error.is_transient() => return Ok(None),
                Err(error) if session.remaining().is_zero() => return Err(error),
                Err(_) => time::sleep(RETRY_PAUSE).await,
            }
        }
    }

    /// Waits until no other task uses the key of the session.
    pub(crate) async fn wait_for_session(session: &Session, names: &[Bytes]) -> (QueueSlot, UseGuards) {
        let in_use = session.use_queues().acquire(names).await;
        (QueueSlot::Session(session.key_queues().acquire(names).await), in_use)
    }

    async fn on_child(session: &Session, child: NewLease) -> Result<QueueSlot, ClientError> {
        let client = session.client().clone();
        let id = client.grant_lease(child).await?.id;
        let release = ReleaseOnDrop { client, ids: vec![id], reason: String::new(), lifespan: Duration::MAX };
        Ok(QueueSlot::Child { id, _release: Box::new(release) })
    }
}
