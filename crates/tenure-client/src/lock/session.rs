//! Sessions. A session is a lease that a process renews in the background. All its locks and keys can be attached to this lease, so one
//! stream of renewals keeps them.

use std::{
    fmt,
    future::poll_fn,
    ops::RangeInclusive,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    task::Poll,
    time::Duration,
};

use bytes::Bytes;
use tokio::{runtime, sync::watch, time};

use super::{
    entry::Group,
    local_queue::LocalQueues,
    orphans::{Orphans, Owner},
    permits::EarlierPermits,
    work,
};
use crate::{
    channel::Client,
    clock::Deadline,
    error::ClientError,
    lease_id::LeaseId,
    leases::{Grant, NewLease, ttl_ms},
    panics::log,
    renew::{
        keep_alive::{Check, Hold, KeepAlive, RISK_PARTS},
        loss::Loss,
    },
    used_tokens::UsedTokens,
    witness::{Proof, Witnessed},
};

const TTL: Duration = Duration::from_secs(10);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// A lease that is renewed until the last clone of this value is dropped. Then it is revoked, which also releases its locks.
#[derive(Clone)]
#[must_use = "dropping the last clone revokes the lease"]
pub struct Session(Arc<Inner>);

struct Inner {
    owner: Arc<Owner>,
    alive: KeepAlive,
    grant: Grant,
    witnessed: Arc<Witnessed>,
    is_detached: AtomicBool,
    phase: watch::Sender<Phase>,
    /// Each piece of work under one of the session's locks has a receiver, so `close` can wait until there is none.
    work: watch::Sender<()>,
    close_timeout: Duration,
    orphans: Arc<Orphans>,
    lock_wait: Mutex<Option<String>>,
}

/// How far [`Session::close`] has got.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Phase {
    #[default]
    Open,
    /// Work must stop, but its locks still cover it.
    Stopping,
    Closed,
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
    holder_only: bool,
    grace: Duration,
    pub(crate) close_timeout: Duration,
}

/// Whether a process can still rely on its session; see [`Session::state`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionState {
    /// More than a third of the TTL is left.
    Held {
        /// When the session is lost, unless it is renewed before.
        until: Deadline,
    },
    /// No renewal has been answered for two thirds of the TTL.
    AtRisk {
        /// When the session is lost, unless it is renewed before. Work that needs its locks must stop by then.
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
            holder_only: false,
            grace: Duration::ZERO,
            close_timeout: CLOSE_TIMEOUT,
        }
    }
}

impl SessionOptions {
    /// Sets how long the session lasts without a renewal, and so how long its locks stay taken after a crash. The default is 10 s, and the
    /// minimum is [`TTL_MIN`](crate::limits::TTL_MIN).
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
    /// return whether the process has recently made progress. If it panics, the session is lost.
    pub fn while_healthy(mut self, check: impl Fn() -> bool + Send + Sync + 'static) -> SessionOptions {
        self.check = Some(Arc::new(check));
        self
    }

    /// Does not keep the session in the lease table after it ends. Use this for many short sessions, which would push out all others.
    pub fn forget(mut self) -> SessionOptions {
        self.forget = true;
        self
    }

    /// Lets only this user and the role `root` renew or revoke the session. `open` then fails with etcd, and
    /// while authentication is disabled.
    pub fn reserved(mut self) -> SessionOptions {
        self.reserved = true;
        self
    }

    /// Lets only this process renew the session, also without authentication. Another process needs its [secret](Session::secret) to resume
    /// it. `open` fails with etcd.
    pub fn holder_only(mut self) -> SessionOptions {
        self.holder_only = true;
        self
    }

    /// Keeps the lease and its keys for this long after its TTL, so that the session can [recover](Session::recover). Its locks also pass on
    /// later after a crash. etcd has no grace periods.
    pub fn grace(mut self, grace: Duration) -> SessionOptions {
        self.grace = grace;
        self
    }

    /// Sets how long [`SessionOptions::lead_until`] and [`Session::close`] wait for work to stop. The default is 10 s.
    pub fn close_timeout(mut self, timeout: Duration) -> SessionOptions {
        self.close_timeout = timeout;
        self
    }

    /// Grants the lease, and starts renewing it in the background. Fails if the cluster is unavailable or refuses the grant, for example
    /// because the TTL is too short or the store is full.
    pub async fn open(self) -> Result<Session, ClientError> {
        let lease = NewLease {
            ttl_ms: ttl_ms(self.ttl),
            grace_ms: if self.grace.is_zero() { 0 } else { ttl_ms(self.grace) },
            holder: self.holder.clone(),
            forget: self.forget,
            reserved: self.reserved,
            holder_only: self.holder_only,
            ..NewLease::default()
        };
        let proof = self.client.releases_on_exit.then_some(Proof::Exit);
        let (grant, witnessed) = self.client.grant_witnessed(lease, proof).await?;
        Ok(self.hold(grant, witnessed))
    }

    /// Continues a session that another process has detached; see [`Session::detach`]. For a holder-only session, use a client
    /// [with its secret](Client::with_lease_secret).
    pub async fn resume(self, id: LeaseId) -> Result<Session, ClientError> {
        let grant = self.client.renew_any(&[id]).await?.pop().ok_or(ClientError::LeaseNotFound { id })?;
        Ok(self.hold(grant, Witnessed::default()))
    }

    fn hold(self, grant: Grant, witnessed: Witnessed) -> Session {
        let alive = self.client.hold_while(&grant, self.limits, self.check);
        let (entry_queues, use_queues, key_queues, used_tokens) = Default::default();
        let owner = Arc::new(Owner {
            client: self.client,
            id: alive.id(),
            entry_queues,
            use_queues,
            key_queues,
            used_tokens,
            earlier_permits: EarlierPermits::default(),
        });
        Session(Arc::new(Inner {
            owner,
            alive,
            lock_wait: Mutex::default(),
            grant,
            witnessed: Arc::new(witnessed),
            is_detached: AtomicBool::new(false),
            phase: watch::Sender::default(),
            work: watch::Sender::default(),
            close_timeout: self.close_timeout,
            orphans: Arc::default(),
        }))
    }
}

impl Session {
    /// The ID of the lease. Keys attached to it are deleted when the session ends.
    pub fn id(&self) -> LeaseId {
        self.0.alive.id()
    }

    /// The secret of a [holder-only](SessionOptions::holder_only) session.
    pub fn secret(&self) -> Option<&str> {
        Some(self.0.grant.lease.secret.as_str()).filter(|secret| !secret.is_empty())
    }

    /// The current state, according to the last renewal and this machine's clock. This does not contact the cluster.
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

    /// The server's message, if it refused the last request for a lock because the cluster was just restored. During that wait, each lock counts
    /// as held, because its holder may be missing from the backup.
    pub fn lock_wait(&self) -> Option<String> {
        self.0.lock_wait.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_lock_wait(&self, message: Option<String>) {
        *self.0.lock_wait.lock().unwrap_or_else(PoisonError::into_inner) = message;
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
        self.0.witnessed.cancel();
        self.0.alive.renew_last();
    }

    /// Waits until the session is at risk or lost.
    pub async fn at_risk(&self) {
        let mut hold = self.0.alive.subscribe();
        loop {
            let left = hold.borrow_and_update().until_risk().unwrap_or_default();
            if left.is_zero() {
                return;
            }
            // After a pause, the caller can be polled before the timer has fired.
            let by_clock = poll_fn(|_| if self.is_safe() { Poll::Pending } else { Poll::Ready(()) });
            tokio::select! {
                biased;
                () = by_clock => return,
                changed = time::timeout(left, hold.changed()) => if matches!(changed, Ok(Err(_))) {
                    return;
                },
            }
        }
    }

    /// Waits until the session is lost.
    pub async fn lost(&self) -> Loss {
        self.0.alive.lost().await
    }

    /// Calls a function each time the session becomes [at risk](SessionState::AtRisk). It must not block.
    pub fn on_risk(&self, react: impl FnMut() + Send + 'static) {
        self.0.alive.on_risk(react);
    }

    /// Calls a function once, when the session is lost or its last clone is dropped. It must not block.
    pub fn on_lost(&self, react: impl FnOnce(Loss) + Send + 'static) {
        self.0.alive.on_lost(react);
    }

    /// Waits until the session is lost, and then tries to get its lease back in its [grace period](SessionOptions::grace); see
    /// [`KeepAlive::recover`]. This session and its locks stay lost. The new one has the same lease, and its other keys.
    ///
    /// ```no_run
    /// # async fn demo(client: tenure_client::Client) -> Result<(), tenure_client::ClientError> {
    /// # use std::time::Duration;
    /// let mut session = client.session("web@node-7").grace(Duration::from_secs(30)).open().await?;
    /// loop {
    ///     println!("stop working: {}", session.lost().await);
    ///     session = session.recover().await?;
    ///     println!("the lease and its keys are back");
    /// }
    /// # }
    /// ```
    pub async fn recover(&self) -> Result<Session, ClientError> {
        let Inner { owner, alive, grant, witnessed, orphans, is_detached, .. } = &*self.0;
        let alive = alive.recover().await?;
        let is_detached = AtomicBool::new(is_detached.load(Ordering::Relaxed));
        Ok(Session(Arc::new(Inner {
            owner: Arc::clone(owner),
            alive,
            grant: grant.clone(),
            witnessed: Arc::clone(witnessed),
            is_detached,
            phase: watch::Sender::default(),
            work: watch::Sender::default(),
            close_timeout: self.0.close_timeout,
            orphans: Arc::clone(orphans),
            lock_wait: Mutex::default(),
        })))
    }

    /// Ends the session for all clones, and releases their locks. If the cluster does not answer or denies the permission, the client
    /// keeps trying in the background.
    ///
    /// It first drops the futures that [`run`](crate::LockRequest::run) and the leader loops run under these locks, except for its own
    /// caller. If such work blocks for longer than the [close timeout](SessionOptions::close_timeout), the session is left to expire.
    pub async fn close(self) -> Result<(), ClientError> {
        work::exempt_caller(self.id());
        self.0.phase.send_replace(Phase::Stopping);
        // In a task, because the session must end even if the caller gives up.
        tokio::spawn(self.close_after_work()).await.unwrap_or(Err(ClientError::SHUT_DOWN))
    }

    async fn close_after_work(self) -> Result<(), ClientError> {
        let has_work_ended = time::timeout(self.0.close_timeout, self.0.work.closed()).await.is_ok();
        self.0.phase.send_replace(Phase::Closed);
        if !has_work_ended {
            log!(warn, id = %self.id(), "work under a lock has not ended, so its session will expire");
            self.abandon();
            return Ok(());
        }
        self.release().await
    }

    /// [`Session::close`] waits until the result is dropped.
    pub(super) fn begin_work(&self) -> watch::Receiver<()> {
        self.0.work.subscribe()
    }

    pub(super) fn phase(&self) -> watch::Receiver<Phase> {
        self.0.phase.subscribe()
    }

    pub(super) async fn release(&self) -> Result<(), ClientError> {
        self.client().release_any(&self.0.grant, "").await.inspect(|()| self.0.witnessed.cancel())
    }

    /// Keeps the lease when this process ends. Another process can [resume](SessionOptions::resume) it within its TTL.
    pub fn detach(self) -> LeaseId {
        self.0.witnessed.cancel();
        self.0.is_detached.store(true, Ordering::Relaxed);
        self.id()
    }

    /// Leaves the lease and its locks to another process, which can rely on them until the result. The session is lost from now on.
    #[doc(hidden)]
    pub fn hand_over(&self) -> Deadline {
        let deadline = self.deadline();
        self.abandon();
        deadline
    }

    /// Lets the lease expire with its locks, because their work may still run. The session is lost from now on.
    pub(crate) fn abandon(&self) {
        self.0.witnessed.cancel();
        self.0.orphans.stop_deleting();
        self.0.alive.stop();
    }

    /// The deadline that the last renewal has set, even after [`Session::abandon`].
    pub(super) fn promised_until(&self) -> Deadline {
        match *self.0.alive.subscribe().borrow() {
            Hold::Held { deadline, .. } => deadline,
            Hold::Lost(_) => Deadline::PASSED,
        }
    }

    /// Neither at risk nor lost.
    pub(crate) fn is_safe(&self) -> bool {
        matches!(self.state(), SessionState::Held { .. })
    }

    pub(crate) fn client(&self) -> &Client {
        &self.0.owner.client
    }

    /// Whether the program has called [`Session::close`].
    pub(crate) fn is_closed(&self) -> bool {
        *self.0.phase.borrow() != Phase::Open
    }

    /// The request for a child that ends with this session. `None` with etcd.
    pub(crate) fn child(&self) -> Option<NewLease> {
        if self.0.grant.uses_etcd_api {
            return None;
        }
        let own = &self.0.grant.lease;
        let holder = own.holder.clone();
        let reserved = !own.reserved_for.is_empty();
        Some(NewLease { parent: own.id, holder, reserved, ..NewLease::default() })
    }

    pub(crate) fn entry_queues(&self) -> &LocalQueues<Group> {
        &self.0.owner.entry_queues
    }

    pub(crate) fn use_queues(&self) -> &LocalQueues {
        &self.0.owner.use_queues
    }

    pub(crate) fn key_queues(&self) -> &LocalQueues {
        &self.0.owner.key_queues
    }

    pub(crate) fn earlier_permits(&self) -> &EarlierPermits {
        &self.0.owner.earlier_permits
    }

    pub(crate) fn used_tokens(&self) -> &UsedTokens {
        &self.0.owner.used_tokens
    }

    /// Claims on these names may be left over: a request to enter has got no answer, or a request to leave was refused.
    pub(crate) fn expect_orphans(&self, names: &[Bytes]) {
        names.iter().for_each(|name| self.0.orphans.expect(&self.0.owner, name));
    }

    pub(crate) fn expects_many_orphans(&self) -> bool {
        self.0.orphans.are_many()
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
            && *self.phase.borrow() == Phase::Open
            && self.alive.is_held()
            && let Ok(runtime) = runtime::Handle::try_current()
        {
            let client = self.owner.client.clone();
            let grant = self.grant.clone();
            let witnessed = Arc::clone(&self.witnessed);
            runtime
                .spawn(async move { client.release_any(&grant, "").await.inspect(|()| witnessed.cancel()) });
        }
    }
}
