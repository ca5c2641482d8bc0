//! The public API of exclusive locks, shared locks and semaphores. A `Session` creates a `LockRequest`, which waits and returns a `Lock`.
//!
//! Each holder or waiter has a key in the cluster, called its *claim*. The claims of a lock form a queue, ordered by age. `lock/claim.rs`
//! implements the protocol, and `lock/queue.rs` describes the keys.

pub(crate) mod break_lock;
mod claim;
pub(crate) mod election;
mod entry;
mod held;
pub(crate) mod leader_loop;
pub(crate) mod local_queue;
mod orphans;
mod permits;
pub(crate) mod queue;
mod queue_slot;
mod scope;
pub(crate) mod session;
mod work;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use tenure_proto::mvccpb::KeyValue;
use tokio::{sync::Notify, time};

use self::{
    claim::{Claim, Failure, PAUSE},
    queue::{LockQueue, Mode, number},
    queue_slot::QueueSlot,
    session::{Session, SessionState},
};
use crate::{
    channel::Rules,
    claim_key::claim_key,
    error::{ClientError, Reason},
    kv::{Compare, Get, Put, Txn, records},
    lease_id::LeaseId,
    leases::ListRequest,
    renew::loss::Loss,
};

pub use held::Lock;

/// Pause before a request that the server has refused is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// How long a request with a shorter time limit waits to learn whether its lock is free.
const ANSWER_TIME_MIN: Duration = Duration::from_secs(1);

/// Why an operation on a lock or an election failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LockError {
    /// [`LockRequest::try_acquire`] or [`Lock::upgrade`] would have had to wait.
    #[error("the lock is held by someone else")]
    Held,
    /// The lock was not acquired within the time given to [`LockRequest::wait`].
    #[error("waited {0:?} for the lock, which is held by someone else")]
    TimedOut(Duration),
    /// The session was lost, or the key of the lock was deleted.
    #[error("{0}")]
    Lost(Loss),
    /// The semaphore has another number of permits, and never had the requested one. [`Session::resize`] changes the number.
    #[error("the semaphore has {permits} permits, not {asked}")]
    OtherPermits {
        /// The number that the semaphore has.
        permits: usize,
        /// The number in the request.
        asked: usize,
    },
    /// [`Lock::set_value`] or [`Lock::choose_next`] was called on a shared lock or a semaphore.
    #[error("this is possible only with an exclusive lock")]
    NotExclusive,
    /// No waiter has the value given to [`Lock::choose_next`].
    #[error("no candidate with this value is waiting")]
    NoCandidate,
    /// The `RWMutex` of etcd's Go client uses the same name. Its readers would ignore this lock.
    #[error(
        "the name is in use by RWMutex of etcd's Go client, whose readers do not wait for other locks (key {key:?})"
    )]
    RwMutex {
        /// The key of the `RWMutex` that was found in the queue.
        key: Bytes,
    },
    /// A request to the cluster failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The session does not hold the lock given to [`LockRequest::reenter`] or [`LockRequest::inherit`].
    #[error("the lock cannot be re-entered, because this session does not hold it with this token")]
    NotHeld,
    /// A shared lock or a semaphore cannot be re-entered as another kind of lock.
    #[error(
        "the lock is held as {held}, so it cannot be re-entered as {asked}; make the outer lock exclusive"
    )]
    OtherMode {
        /// The kind that is held, such as "a shared lock".
        held: &'static str,
        /// The kind that was requested.
        asked: &'static str,
    },
    /// [`Lock::share`] or [`Lock::upgrade`] was called on a lock that is re-entered or inherited.
    #[error("this is not possible while the lock is re-entered")]
    Reentered,
    /// [`LockRequest::ephemeral`] was called without [`LockRequest::permits`].
    #[error("only a semaphore can be ephemeral; set its number of permits")]
    EphemeralWithoutPermits,
    /// [`Lock::upgrade`] was called on a permit of a semaphore.
    #[error("only a shared lock can be upgraded")]
    NotShared,
    /// The work of [`LockRequest::run`] or of a leader loop asked for a lock that its own lock excludes, without a time limit.
    #[error(
        "the caller runs under this lock, and would wait for itself; use `run` or `reenter` with the same session"
    )]
    Deadlock,
}

impl LockError {
    /// The same request can succeed later: the cluster is unavailable or overloaded, or its store is full.
    pub fn is_transient(&self) -> bool {
        matches!(self, LockError::Client(error) if error.is_transient() || error.reason() == Some(Reason::StoreFull))
    }

    /// Another name for [`LockError::is_transient`].
    pub fn is_passing(&self) -> bool {
        self.is_transient()
    }
}

/// A request for a lock; see [`Session::lock`].
#[derive(Debug, Clone)]
#[must_use = "nothing is locked until `acquire`, `try_acquire` or `run` is called"]
pub struct LockRequest {
    session: Session,
    /// Sorted.
    names: Vec<Bytes>,
    mode: Mode,
    permits: usize,
    is_ephemeral: bool,
    value: Bytes,
    wait: Option<Duration>,
}

impl Session {
    /// Prepares to acquire a lock. Tasks that share the session each get their own place in the queue; see [`Lock::lease`]. With etcd,
    /// they take turns instead, even for shared locks and semaphores.
    ///
    /// The lock is a [resource](crate::leases) that other Tenure and etcd clients can use too. `a` and `a/b` are different locks.
    pub fn lock(&self, name: impl Into<Bytes>) -> LockRequest {
        LockRequest {
            session: self.clone(),
            names: vec![name.into()],
            mode: Mode::Exclusive,
            permits: 1,
            is_ephemeral: false,
            value: Bytes::new(),
            wait: None,
        }
    }
}

impl LockRequest {
    /// Adds names, up to 64 in all. The lock is held only if all of them are. It has one token. Requests for several names cannot cause a
    /// deadlock, whatever the order of the names.
    pub fn and(mut self, names: impl IntoIterator<Item = impl Into<Bytes>>) -> LockRequest {
        self.names.extend(names.into_iter().map(Into::into));
        self.names.sort();
        self.names.dedup();
        self
    }

    /// Shares the lock with other requests that also call this. It is fair: an exclusive request waits only for earlier requests.
    pub fn shared(mut self) -> LockRequest {
        self.mode = Mode::Shared;
        self
    }

    /// Makes the lock a semaphore that up to `permits` requests can hold. The first request sets the number, and others must use the same.
    /// [`Session::resize`] changes it. Requests with an earlier number then still work, and the new number applies to them. The request
    /// also waits for earlier exclusive and shared requests.
    ///
    /// # Panics
    ///
    /// If `permits` is 0.
    pub fn permits(mut self, permits: usize) -> LockRequest {
        assert!(permits > 0, "a semaphore without permits can never be acquired");
        self.mode = Mode::Permits;
        self.permits = permits;
        self
    }

    /// Makes a [semaphore](LockRequest::permits) leave no key when it is idle. Use this for many names, such as one for each customer.
    ///
    /// The number of permits is not stored, so [`Session::resize`] has no effect. The request waits for all earlier ones that have another
    /// number or are not ephemeral.
    pub fn ephemeral(mut self) -> LockRequest {
        self.is_ephemeral = true;
        self
    }

    /// Identifies the holder, for example by its address. [`Client::observe`](crate::Client::observe) reports it. Only for exclusive locks.
    pub fn value(mut self, value: impl Into<Bytes>) -> LockRequest {
        self.value = value.into();
        self
    }

    /// Waits at most this long, also while the store is full. Without a limit, a full store is an error.
    ///
    /// A free lock is acquired even with a very short limit, because the first answer may take a second. With a limit of 0, it may take
    /// the request timeout. If the cluster does not answer, the error is [`LockError::Client`], not [`LockError::TimedOut`].
    pub fn wait(mut self, at_most: Duration) -> LockRequest {
        self.wait = Some(at_most);
        self
    }

    /// Waits for the lock. Dropping the future gives up the place in the queue.
    ///
    /// It waits through outages as long as the session lasts. If its key is deleted, it queues again.
    pub async fn acquire(mut self) -> Result<Lock, LockError> {
        self.resolve_mode()?;
        let is_blocked = Notify::new();
        match self.wait {
            None if self.waits_for_caller() => Err(LockError::Deadlock),
            None => self.held_or_lost(&is_blocked).await,
            Some(Duration::ZERO) => match Box::pin(self.try_held()).await {
                Err(LockError::Held) => Err(LockError::TimedOut(Duration::ZERO)),
                held => held,
            },
            Some(wait) => tokio::select! {
                biased;
                held = self.held_or_lost(&is_blocked) => held,
                error = self.time_out(wait, &is_blocked) => Err(error),
            },
        }
    }

    async fn time_out(&self, wait: Duration, is_blocked: &Notify) -> LockError {
        time::sleep(wait).await;
        match time::timeout(ANSWER_TIME_MIN.saturating_sub(wait), is_blocked.notified()).await {
            Ok(()) => LockError::TimedOut(wait),
            Err(_) => self.session.client().connect_timeout_error(wait.max(ANSWER_TIME_MIN)).into(),
        }
    }

    /// Acquires the lock if it is available now. Fails with [`LockError::Held`] instead of waiting.
    pub async fn try_acquire(mut self) -> Result<Lock, LockError> {
        self.resolve_mode()?;
        self.try_held().await
    }

    async fn try_held(self) -> Result<Lock, LockError> {
        let entry_guard = self.wait_for_entry().await?;
        if self.mode == Mode::Exclusive && self.session.use_queues().try_acquire(&self.names).is_none() {
            return Err(LockError::Held);
        }
        let slot = QueueSlot::take(&self.session, &self.names).await?.ok_or(LockError::Held)?;
        let claim = Claim::new(self.session.clone(), self.names, self.mode, slot);
        let mut claim = match claim.enter_if_free(self.value, entry_guard.permits).await {
            Err(error) if error.reason() == Some(Reason::LocksWait) => return Err(LockError::Held),
            entered => entered?.ok_or(LockError::Held)?,
        };
        drop(entry_guard);
        match claim.is_first().await {
            Ok(true) => Ok(Lock(Arc::new(claim))),
            Ok(false) => {
                claim.release().await?;
                Err(LockError::Held)
            }
            Err(failure) => Err(failed(failure, &self.session)),
        }
    }

    /// Enters a lock again that the caller holds, without waiting. It is released when `outer` and all re-entered locks are.
    ///
    /// This asks the cluster whether `outer` is still held. The result has its token, names, value and mode. An exclusive lock allows
    /// any request. A shared lock or a permit allows only a request of the same kind; see [`Lock::upgrade`].
    ///
    /// ```no_run
    /// # async fn demo(session: tenure_client::Session) -> Result<(), tenure_client::LockError> {
    /// let outer = session.lock("locks/orders").acquire().await?;
    /// let inner = session.lock("locks/orders").reenter(&outer).await?;
    /// inner.release().await?; // `outer` is still held
    /// # Ok(()) }
    /// ```
    pub async fn reenter(mut self, outer: &Lock) -> Result<Lock, LockError> {
        self.resolve_mode()?;
        let claim = &outer.0;
        if self.session.id() != claim.session.id()
            || !self.names.iter().all(|name| claim.names.contains(name))
        {
            return Err(LockError::NotHeld);
        }
        claim.confirm().await.map_err(|failure| failed(failure, &self.session))?;
        self.check_reentry(claim.mode).await?;
        Ok(Lock(Arc::clone(claim)))
    }

    /// Like [`LockRequest::reenter`], for a lock that another process holds with this token. Only that process releases the lock.
    ///
    /// First [resume](crate::SessionOptions::resume) its session, and [detach](Session::detach) a clone, so that this process does not
    /// revoke the lease.
    pub async fn inherit(mut self, token: i64) -> Result<Lock, LockError> {
        self.resolve_mode()?;
        let mut mode = self.mode;
        let mut lease = self.session.id();
        for name in &self.names {
            let queue = self.session.client().lock_queue(name.clone()).await?;
            let is_own = |own: &&KeyValue| {
                own.create_revision == token && own.key == claim_key(name, LeaseId(own.lease))
            };
            let own = queue.places().iter().find(is_own).ok_or(LockError::NotHeld)?;
            if !queue.holders().contains(own) && !self.may_be_surplus_holder(name, &queue, token).await? {
                return Err(LockError::NotHeld);
            }
            mode = Mode::of(own);
            lease = LeaseId(own.lease);
            if lease != self.session.id() && !self.is_child(lease).await? {
                return Err(LockError::NotHeld);
            }
        }
        self.check_reentry(mode).await?;
        Ok(Lock(Arc::new(Claim::inherited(self.session, lease, self.names, mode, token))))
    }

    /// Combines the options, which the program can set in any order.
    fn resolve_mode(&mut self) -> Result<(), LockError> {
        if self.is_ephemeral {
            if self.mode != Mode::Permits {
                return Err(LockError::EphemeralWithoutPermits);
            }
            self.mode = Mode::Ephemeral(self.permits);
        }
        Ok(())
    }

    /// Holders keep their permits when the number decreases, but then look like waiters. Only a holder passes its token on.
    async fn may_be_surplus_holder(
        &self,
        name: &Bytes,
        queue: &LockQueue,
        token: i64,
    ) -> Result<bool, ClientError> {
        if queue
            .places()
            .iter()
            .any(|claim| claim.create_revision <= token && Mode::of(claim) != Mode::Permits)
        {
            return Ok(false);
        }
        Ok(self
            .session
            .client()
            .stored_permits(name)
            .await?
            .is_some_and(|stored| stored.mod_revision > token))
    }

    /// Whether the lease has the deadline of the session.
    async fn is_child(&self, lease: LeaseId) -> Result<bool, ClientError> {
        if self.session.child().is_none() {
            return Ok(false);
        }
        let request = ListRequest { ids: vec![lease.0], ..ListRequest::default() };
        let found = self.session.client().list_leases(request).await?.leases;
        Ok(found.iter().any(|child| child.parent == self.session.id().0 && child.ttl_ms == 0))
    }

    /// Fails unless a lock that is held in this mode excludes everyone whom this request must exclude.
    async fn check_reentry(&self, held: Mode) -> Result<(), LockError> {
        if held != Mode::Exclusive && held != self.mode {
            return Err(match (held, self.mode) {
                (Mode::Ephemeral(permits), Mode::Ephemeral(asked)) => {
                    LockError::OtherPermits { permits, asked }
                }
                _ => LockError::OtherMode { held: held.name(), asked: self.mode.name() },
            });
        }
        if held == Mode::Permits {
            for name in &self.names {
                let stored = self.session.client().stored_permits(name).await?;
                self.check_permits(queue::permits(stored.as_ref()), stored.as_ref()).await?;
            }
        }
        match self.session.state() {
            SessionState::Lost(loss) => Err(LockError::Lost(loss)),
            _ => Ok(()),
        }
    }

    /// Notifies `is_blocked` when it learns that it must wait.
    async fn held_or_lost(&self, is_blocked: &Notify) -> Result<Lock, LockError> {
        tokio::select! {
            biased;
            loss = self.session.lost() => Err(LockError::Lost(loss)),
            held = self.held(is_blocked) => held,
        }
    }

    async fn held(&self, is_blocked: &Notify) -> Result<Lock, LockError> {
        loop {
            match self.queue(is_blocked).await {
                Err(LockError::Client(error)) if error.is_lease_not_found() => {
                    return Err(LockError::Lost(Loss::Gone { id: self.session.id() }));
                }
                Err(LockError::Client(error)) if error.reason() == Some(Reason::LocksWait) => {
                    is_blocked.notify_one();
                    time::sleep(RETRY_PAUSE).await;
                }
                Err(LockError::Client(error)) if error.is_transient() => time::sleep(PAUSE).await,
                Err(error) if error.is_transient() && self.wait.is_some() => {
                    is_blocked.notify_one();
                    time::sleep(RETRY_PAUSE).await;
                }
                held => return held,
            }
        }
    }

    async fn queue(&self, is_blocked: &Notify) -> Result<Lock, LockError> {
        let mut claim = self.enter(is_blocked).await?;
        loop {
            match claim.wait(is_blocked).await {
                Ok(()) => return Ok(Lock(Arc::new(claim))),
                // Queue again, behind the chosen candidate.
                Err(Failure::PassedOver) => {}
                // The number of permits may have been deleted with the claim.
                Err(Failure::Gone) => {
                    for name in &self.names {
                        Box::pin(self.ensure_permits(name)).await?;
                    }
                }
                Err(failure) => return Err(failed(failure, &self.session)),
            }
            claim = if claim.lease() == self.session.id() {
                claim.enter(self.value.clone()).await?
            } else {
                // The child may have been revoked.
                drop(claim);
                self.enter(is_blocked).await?
            };
        }
    }

    async fn enter(&self, is_blocked: &Notify) -> Result<Claim, LockError> {
        let LockRequest { session, names, mode, value, .. } = self;
        let mut entry_guard = Some(self.wait_for_entry().await?);
        let slot = match QueueSlot::take(session, names).await? {
            Some(slot) => slot,
            None => {
                drop(entry_guard.take());
                is_blocked.notify_one();
                QueueSlot::wait_for_session(session, names).await
            }
        };
        Ok(Claim::new(session.clone(), names.clone(), *mode, slot).enter(value.clone()).await?)
    }

    /// Returns the number of permits that applies. It stores that of a new semaphore, in a key that outlives the holders.
    async fn ensure_permits(&self, name: &Bytes) -> Result<usize, LockError> {
        if self.mode != Mode::Permits {
            return Ok(self.permits);
        }
        let txn = Txn::new()
            .when(Compare::create_revision(name.clone()).equal(0))
            .then(Put::new(name.clone(), self.permits.to_string()))
            .otherwise(Get::key(name.clone()));
        let response = self.session.client().txn_by(Rules::WRITE_WITH_ID, txn).await?;
        let stored = records(&response, 0).first();
        let permits = stored.map_or(self.permits, |stored| number(stored).unwrap_or_default());
        self.check_permits(permits, stored).await?;
        Ok(permits)
    }

    /// Fails unless this request has the current number of permits, or an earlier value of the key that stores it.
    async fn check_permits(&self, permits: usize, stored: Option<&KeyValue>) -> Result<(), LockError> {
        let asked = self.permits;
        if permits == asked {
            return Ok(());
        }
        if let Some(stored) = stored
            && self.session.earlier_permits().include(self.session.client(), stored, asked).await?
        {
            return Ok(());
        }
        Err(LockError::OtherPermits { permits, asked })
    }
}

fn failed(failure: Failure, session: &Session) -> LockError {
    match failure {
        Failure::Gone | Failure::PassedOver => LockError::Lost(Loss::Unclaimed { id: session.id() }),
        Failure::NoCandidate => LockError::NoCandidate,
        Failure::RwMutex { key } => LockError::RwMutex { key },
        Failure::Client(error) => error.into(),
    }
}

impl Session {
    /// Changes the number of permits of a semaphore. If it decreases, holders keep their permits until they release them. Fails
    /// with [`ClientError::Invalid`] if it is 0, or if the key with this name has other data.
    pub async fn resize(&self, semaphore: impl Into<Bytes>, permits: usize) -> Result<(), ClientError> {
        if permits == 0 {
            return Err(ClientError::Invalid { why: "a semaphore needs at least one permit" });
        }
        let semaphore = semaphore.into();
        if self
            .client()
            .stored_permits(&semaphore)
            .await?
            .is_some_and(|key| number::<usize>(&key).is_none_or(|old| old == 0))
        {
            return Err(ClientError::Invalid {
                why: "the key with the semaphore's name has other data; choose another name",
            });
        }
        self.client().put(Put::new(semaphore, permits.to_string())).await.map(drop)
    }
}
