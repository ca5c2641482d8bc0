//! Sessions. A session is a lease that a process renews in the background. All its locks and keys can be attached to this lease, so one
//! stream of renewals keeps them.

use std::{
    fmt,
    ops::RangeInclusive,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use tokio::{runtime, time};

use super::{
    local::LocalQueues,
    strays::{Owner, Strays},
};
use crate::{
    channel::{Client, Repeat},
    clock::Deadline,
    error::ClientError,
    fallback::AnyGrant,
    lease::LeaseId,
    leases::{NewLease, ttl_ms},
    renew::keep_alive::{Check, Hold, KeepAlive, Loss, RISK_PARTS},
    used_tokens::UsedTokens,
};

const TTL: Duration = Duration::from_secs(10);

/// A lease that is renewed until the last clone of this value is dropped. Then it is revoked, which also releases its locks.
#[derive(Clone)]
#[must_use = "dropping the last clone revokes the lease"]
pub struct Session(Arc<Inner>);

struct Inner {
    owner: Arc<Owner>,
    alive: KeepAlive,
    is_detached: AtomicBool,
    strays: Strays,
}

/// Options for a session; see [`Client::session`].
#[derive(Clone)]
#[must_use = "there is no session until `open` or `resume` is called"]
pub struct SessionOptions {
    client: Client,
    holder: String,
    ttl: Duration,
    limits: Option<RangeInclusive<Duration>>,
    check: Option<Check>,
    forget: bool,
    reserved: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionState {
    Held {
        until: Deadline,
    },
    /// No renewal has been answered for two thirds of the TTL.
    AtRisk {
        until: Deadline,
    },
    /// The session is lost. This state is final.
    Lost(Loss),
}

impl Client {
    /// Prepares a session. `holder` is a name that is shown in lists of leases.
    ///
    /// With etcd, the TTL is rounded up to whole seconds, and `holder` is ignored.
    pub fn session(&self, holder: impl Into<String>) -> SessionOptions {
        let holder = holder.into();
        SessionOptions {
            client: self.clone(),
            holder,
            ttl: TTL,
            limits: None,
            check: None,
            forget: false,
            reserved: false,
        }
    }
}

impl SessionOptions {
    /// The default is 10 s.
    pub fn ttl(mut self, ttl: Duration) -> SessionOptions {
        self.ttl = ttl;
        self
    }

    /// Adapts the TTL to the delays of renewals, within these limits; see [`Client::hold`]. With etcd, the TTL is fixed.
    ///
    /// A session is lost if renewals suddenly take longer than a third of its TTL. So the lower limit should be at least three times the
    /// longest delay to expect.
    pub fn adapt(mut self, limits: RangeInclusive<Duration>) -> SessionOptions {
        self.limits = Some(limits);
        self
    }

    /// Renews only while `check` returns true, so that a process that hangs loses its session. `check` must not block. For example, it can
    /// return whether the process has recently made progress.
    pub fn while_healthy(mut self, check: impl Fn() -> bool + Send + Sync + 'static) -> SessionOptions {
        self.check = Some(Arc::new(check));
        self
    }

    /// Does not keep the session in the lease table after it ends. Use this for many short sessions, which would push out all others.
    pub fn forget(mut self) -> SessionOptions {
        self.forget = true;
        self
    }

    /// Lets only this user and the role `root` renew or revoke the session. `open` then fails with etcd, with older versions of Tenure, and
    /// while authentication is disabled.
    pub fn reserved(mut self) -> SessionOptions {
        self.reserved = true;
        self
    }

    pub async fn open(self) -> Result<Session, ClientError> {
        let (holder, forget, reserved) = (self.holder.clone(), self.forget, self.reserved);
        let lease = NewLease { ttl_ms: ttl_ms(self.ttl), holder, forget, reserved, ..NewLease::default() };
        let grant = self.client.grant_any(lease).await?;
        Ok(self.hold(&grant))
    }

    /// Continues a session that another process has detached; see [`Session::detach`].
    pub async fn resume(self, id: LeaseId) -> Result<Session, ClientError> {
        let grant = self.client.renew_any(&[id]).await?.pop().ok_or(ClientError::LeaseNotFound { id })?;
        Ok(self.hold(&grant))
    }

    fn hold(self, grant: &AnyGrant) -> Session {
        let alive = self.client.hold_any_while(grant, self.limits, self.check);
        let (locks, used_tokens) = Default::default();
        let owner = Arc::new(Owner { client: self.client, id: alive.id(), locks, used_tokens });
        Session(Arc::new(Inner {
            owner,
            alive,
            is_detached: AtomicBool::new(false),
            strays: Strays::default(),
        }))
    }
}

impl Session {
    /// The ID of the lease. Keys attached to it are deleted when the session ends.
    pub fn id(&self) -> LeaseId {
        self.0.alive.id()
    }

    pub fn state(&self) -> SessionState {
        match self.0.alive.hold() {
            Hold::Held { deadline: until, ttl, .. } => match until.remaining() {
                // The background task may report the loss late.
                left if left.is_zero() => {
                    SessionState::Lost(Loss::Unanswered { id: self.id(), last_error: None })
                }
                left if left <= ttl / RISK_PARTS => SessionState::AtRisk { until },
                _ => SessionState::Held { until },
            },
            Hold::Lost(loss) => SessionState::Lost(loss),
        }
    }

    /// The TTL that the last renewal got. Zero once the session is lost.
    pub fn ttl(&self) -> Duration {
        match self.0.alive.hold() {
            Hold::Held { ttl, .. } => ttl,
            Hold::Lost(_) => Duration::ZERO,
        }
    }

    /// Why the server refused the last renewal. `None` if it did not.
    pub fn refusal(&self) -> Option<String> {
        self.0.alive.refusal()
    }

    /// How long the session lasts without another renewal. This is correct even right after the machine was suspended.
    pub fn remaining(&self) -> Duration {
        self.0.alive.remaining()
    }

    /// Until when the session lasts without another renewal.
    pub fn deadline(&self) -> Deadline {
        self.0.alive.deadline()
    }

    /// Renews the session a last time. It ends after its TTL, whatever happens to this process, and its locks with it. This makes locks of a
    /// fixed duration.
    pub fn stop_renewing(&self) {
        self.0.alive.renew_last();
    }

    /// Waits until the session is at risk or lost.
    pub async fn at_risk(&self) {
        let mut hold = self.0.alive.subscribe();
        loop {
            let Hold::Held { deadline, ttl, .. } = hold.borrow_and_update().clone() else { return };
            let left = deadline.remaining().saturating_sub(ttl / RISK_PARTS);
            if left.is_zero() {
                return;
            }
            // In any case, the state is checked again.
            let _ = time::timeout(left, hold.changed()).await;
        }
    }

    /// Waits until the session is lost.
    pub async fn lost(&self) -> Loss {
        self.0.alive.lost().await
    }

    /// Ends the session for all clones, and releases their locks.
    pub async fn close(self) -> Result<(), ClientError> {
        self.0.is_detached.store(true, Ordering::Relaxed);
        match self.client().send_revoke(self.id(), Repeat::Idempotent).await {
            Err(ClientError::LeaseNotFound { .. }) | Ok(_) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Keeps the lease when this process ends. Another process can [resume](SessionOptions::resume) it within its TTL.
    pub fn detach(self) -> LeaseId {
        self.0.is_detached.store(true, Ordering::Relaxed);
        self.id()
    }

    pub(crate) fn client(&self) -> &Client {
        &self.0.owner.client
    }

    pub(crate) fn locks(&self) -> &LocalQueues {
        &self.0.owner.locks
    }

    pub(crate) fn used_tokens(&self) -> &UsedTokens {
        &self.0.owner.used_tokens
    }

    /// A request for claims on these names has got no answer, so it may still be applied at any time.
    pub(crate) fn expect_strays(&self, names: &[Bytes]) {
        names.iter().for_each(|name| self.0.strays.expect(&self.0.owner, name));
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("id", &self.id()).field("state", &self.state()).finish()
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        // Without a runtime, the lease is left to expire.
        if !*self.is_detached.get_mut()
            && self.alive.is_held()
            && let Ok(runtime) = runtime::Handle::try_current()
        {
            let (client, id) = (self.owner.client.clone(), self.alive.id());
            runtime.spawn(async move { client.send_revoke(id, Repeat::Idempotent).await });
        }
    }
}
