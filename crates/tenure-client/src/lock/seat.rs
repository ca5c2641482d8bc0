//! Chooses the lease of a claim. A lease has one key in each queue. So while one task uses the key of a session, each further task gets a
//! child of the session, and with it its own place. etcd has no children, so there the tasks take turns.

use std::time::Duration;

use bytes::Bytes;
use tokio::time;

use super::{local::Turn, session::Session};
use crate::{
    error::ClientError,
    lease::LeaseId,
    leases::{NewLease, abandoned::ReleaseOnDrop},
};

/// The pause before a grant is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The lease of a claim, and how the claim is given up.
pub(crate) enum Seat {
    /// The session. The turns make its next claim wait until these keys are deleted.
    Session(Vec<Turn>),
    /// A child without a TTL, which is revoked with this value.
    Child { id: LeaseId, _release: Box<ReleaseOnDrop> },
    /// Another process gives the claim up.
    Inherited(LeaseId),
}

/// What a task has while it uses the key of the session. Unlike the turns of a seat, it ends as soon as the task gives up.
pub(crate) type Use = Vec<Turn>;

impl Seat {
    /// `None` if another task uses the key of the session, and the server grants no child.
    pub(crate) async fn take(session: &Session, names: &[Bytes]) -> Result<Option<(Seat, Use)>, ClientError> {
        if let Some(in_use) = session.users().try_turns(names) {
            return Ok(Some((Seat::Session(session.locks().turns(names).await), in_use)));
        }
        let Some(child) = session.child() else { return Ok(None) };
        loop {
            match Seat::on_child(session, child.clone()).await {
                Ok(seat) => return Ok(Some((seat, Use::new()))),
                Err(error) if !error.is_transient() => return Ok(None),
                Err(error) if session.remaining().is_zero() => return Err(error),
                Err(_) => time::sleep(RETRY_PAUSE).await,
            }
        }
    }

    /// Waits until no other task uses the key of the session.
    pub(crate) async fn wait_for_session(session: &Session, names: &[Bytes]) -> (Seat, Use) {
        let in_use = session.users().turns(names).await;
        (Seat::Session(session.locks().turns(names).await), in_use)
    }

    async fn on_child(session: &Session, child: NewLease) -> Result<Seat, ClientError> {
        let client = session.client().clone();
        let id = client.grant_lease(child).await?.id();
        let release = ReleaseOnDrop { client, ids: vec![id], reason: String::new(), lifespan: Duration::MAX };
        Ok(Seat::Child { id, _release: Box::new(release) })
    }
}
