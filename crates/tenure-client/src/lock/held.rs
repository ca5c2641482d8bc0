//! A lock that is held: its token, its loss, its conversions and its release.

use std::{fmt, sync::Arc, time::Duration};

use bytes::Bytes;

use super::{LockError, claim::Claim, failed, queue::Mode, session::Session};
use crate::{clock::Deadline, error::ClientError, kv::Txn, lease_id::LeaseId, renew::loss::Loss};

/// A lock that a session holds. Dropping this value releases it.
///
/// A process can be paused until its session expires, then continue as if it still held the lock. To prevent late writes, use
/// [`Txn::held`], or send the [token](Lock::token) with each write.
#[must_use = "dropping it releases the lock"]
pub struct Lock(pub(super) Arc<Claim>);

impl Lock {
    /// An exclusive lock that the cluster has taken for the session. Dropping it releases nothing.
    pub(crate) fn assigned(session: &Session, name: Bytes, token: i64) -> Lock {
        Lock(Arc::new(Claim::inherited(session.clone(), session.id(), vec![name], Mode::Exclusive, token)))
    }

    /// The fencing token. It increases from holder to holder, even after a restore.
    pub fn token(&self) -> i64 {
        self.0.token
    }

    /// The session that holds this lock.
    pub fn session(&self) -> &Session {
        &self.0.session
    }

    /// The lease of the lock's [key](crate::claim_key()). This is the session, unless another task of the session was in the queue already.
    /// Then it is a child of the session, which ends with the lock.
    pub fn lease(&self) -> LeaseId {
        self.0.lease()
    }

    /// Until when the lock is held without another renewal of the session.
    pub fn deadline(&self) -> Deadline {
        self.0.session.deadline()
    }

    /// How long the lock is held without another renewal of the session.
    pub fn remaining(&self) -> Duration {
        self.deadline().remaining()
    }

    /// Changes the [value](crate::LockRequest::value).
    pub async fn set_value(&self, value: impl Into<Bytes>) -> Result<(), LockError> {
        if !self.0.is_exclusive() {
            return Err(LockError::NotExclusive);
        }
        self.0.set_value(value.into()).await.map_err(|failure| failed(failure, self.session()))
    }

    /// Makes the candidate with this [value](crate::LockRequest::value) the next holder, ahead of those that have waited longer. Then stop the work and
    /// release the lock. This waits until the others have queued again, which clients other than this one never do.
    pub async fn choose_next(&self, candidate: impl Into<Bytes>) -> Result<(), LockError> {
        if !self.0.is_exclusive() {
            return Err(LockError::NotExclusive);
        }
        let chosen = self.0.choose_next(&candidate.into()).await;
        chosen.map_err(|failure| failed(failure, self.session()))
    }

    /// Waits until the lock is lost, because the session ended or the key was deleted.
    pub async fn lost(&self) -> Loss {
        self.0.lost().await
    }

    /// The reason that was given when this lock was [broken](crate::Client::break_lock). It is kept for a minute. Stop the work first,
    /// because this asks the cluster.
    pub async fn break_reason(&self) -> Result<Option<String>, ClientError> {
        for name in &self.0.names {
            if let Some(reason) = self.session().client().break_reason(name, self.token()).await? {
                return Ok(Some(reason));
            }
        }
        Ok(None)
    }

    /// Makes an exclusive lock shared without releasing it in between. It fails while the lock is re-entered, because the other holder
    /// relies on it.
    pub async fn share(&mut self) -> Result<(), LockError> {
        let claim = self.sole_claim()?;
        claim.share().await.map_err(|failure| failed(failure, &claim.session))
    }

    /// Makes a shared lock exclusive without releasing it in between. It keeps its token, and stays ahead of all waiters.
    ///
    /// If others hold the lock too, this fails with [`LockError::Held`], and the lock stays shared. It never waits, because two holders
    /// could wait for each other. It also fails while the lock is re-entered.
    pub async fn upgrade(&mut self) -> Result<(), LockError> {
        match self.0.mode {
            Mode::Exclusive => Ok(()),
            Mode::Permits | Mode::Ephemeral(_) => Err(LockError::NotShared),
            Mode::Shared => {
                let claim = self.sole_claim()?;
                let is_upgraded = claim.upgrade().await.map_err(|failure| failed(failure, &claim.session))?;
                if is_upgraded { Ok(()) } else { Err(LockError::Held) }
            }
        }
    }

    /// The claim, if no other `Lock` relies on it.
    fn sole_claim(&mut self) -> Result<&mut Claim, LockError> {
        Arc::get_mut(&mut self.0).filter(|claim| !claim.is_inherited()).ok_or(LockError::Reentered)
    }

    /// Releases the lock, unless it is still [re-entered](crate::LockRequest::reenter). First stop the work that it protects.
    ///
    /// It fails with [`ClientError::LockLost`] if the lock was broken or its session has ended, unless the program has closed the session.
    /// If the cluster does not answer or refuses the request, the client keeps trying in the background.
    pub async fn release(self) -> Result<(), ClientError> {
        let Some(claim) = Arc::into_inner(self.0) else { return Ok(()) };
        let session = claim.session.clone();
        if claim.release().await? || session.is_closed() {
            Ok(())
        } else {
            Err(ClientError::LockLost { id: session.id() })
        }
    }
}

impl fmt::Debug for Lock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lock").field("token", &self.token()).field("session", self.session()).finish()
    }
}

impl Txn {
    /// The transaction runs only while this lock is held. Otherwise, it fails with [`ClientError::LockLost`]. See also
    /// [`Txn::with_at_least`].
    pub fn held(self, lock: &Lock) -> Txn {
        self.guarded(lock.0.require_claim(Txn::new()), lock.session().id()).until(lock.deadline())
    }
}
