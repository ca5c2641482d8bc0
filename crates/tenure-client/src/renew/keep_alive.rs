//! Renews a lease in the background, and detects when it is lost.
//!
//! Giving a lease up too early costs availability. Giving it up too late breaks the lock that it protects, so that must never happen.
//! Therefore the deadline counts from the time when the answered renewal was sent, and only an answer extends it. When the deadline passes,
//! the lease is lost, without asking the server.

use std::{
    fmt,
    ops::RangeInclusive,
    panic::{RefUnwindSafe, UnwindSafe},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use tokio::{
    sync::{Notify, watch},
    task::AbortHandle,
    time,
};

use super::{
    CHILD_CHECK_INTERVAL, RENEWALS_PER_TTL,
    api::{Api, RenewalParams},
    claim_watch::{self, ClaimWatch},
    grace,
    loss::Loss,
};
use crate::{
    channel::{Client, renewal_stream::server_delay_max},
    clock::{Deadline, Moment},
    error::ClientError,
    lease_id::LeaseId,
    leases::{Grant, etcd::Renewed},
    panics::{contain, log},
};

/// A lease is at risk when only this fraction of its TTL is left. Holders of locks then stop their work.
pub(crate) const RISK_PARTS: u32 = 3;

/// How long it takes to replace a leader that hangs, with the default election timeout, and to renew a lease at the new one.
const FAILOVER_MIN: Duration = Duration::from_millis(1500);
const FAILOVER_MAX: Duration = Duration::from_millis(2400);
/// Leases are not renewed more often than this to leave time for a failover.
const EARLY_INTERVAL_MIN: Duration = Duration::from_millis(200);

/// Renewals are up to this much earlier, so that clients that started together do not renew together.
const JITTER_PERCENT: u32 = 15;

/// The pause before a retry. It starts with the minimum and doubles up to the maximum, but is never longer than this fraction of the
/// remaining TTL.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(50);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);
const RETRY_PAUSES_PER_TTL: u32 = 20;

/// The shortest pause, and the shortest time to wait for an answer. A lease that is about to end with its parent has no time left, and must
/// not be renewed all the time.
const TICK: Duration = Duration::from_millis(5);

/// tokio's timers stop while the machine is suspended, so the deadline is checked at least this often.
const DEADLINE_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The state of a lease that is being renewed.
#[derive(Debug, Clone)]
pub enum Hold {
    /// The lease is held until the deadline.
    Held {
        /// Until when the holder can rely on the lease without another renewal.
        deadline: Deadline,
        /// The remaining TTL in the last answer.
        ttl: Duration,
        /// Number of answered renewals.
        renewals: u64,
    },
    /// The lease is lost. This is final.
    Lost(Loss),
}

impl Hold {
    /// The time until the lease is at risk. `None` if it is lost.
    pub(crate) fn until_risk(&self) -> Option<Duration> {
        let Hold::Held { deadline, ttl, .. } = self else { return None };
        Some(deadline.remaining().saturating_sub(*ttl / RISK_PARTS))
    }
}

/// Tells whether a process is healthy.
pub(crate) type Check = Arc<dyn Fn() -> bool + Send + Sync>;

/// Why the server refused the last renewal. `None` if it did not.
type Refusal = Arc<Mutex<Option<String>>>;

/// Renews a lease as long as this value exists. Dropping it stops the renewals but does not revoke the lease, which then expires.
///
/// ```compile_fail
/// #![deny(unused_must_use)]
/// # fn demo(client: tenure_client::Client, grant: tenure_client::Grant) {
/// client.hold(&grant, None); // Renews nothing, so the compiler warns.
/// # }
/// ```
#[must_use = "dropping it stops the renewals"]
pub struct KeepAlive {
    params: Box<RenewalParams>,
    check: Option<Check>,
    hold: watch::Receiver<Hold>,
    refusal: Refusal,
    last: Arc<Notify>,
    task: AbortHandle,
    /// An aborted task ends later, so it cannot report this in time.
    is_stopped: AtomicBool,
}

// A panic cannot leave its parts half changed: they are constant, or belong to the background task.
impl UnwindSafe for KeepAlive {}
impl RefUnwindSafe for KeepAlive {}

impl Client {
    /// Renews a lease in the background that was just granted or renewed. A child without a TTL is only checked every 2 s: renew its
    /// parent. A lease on a resource is lost as soon as its claim is deleted.
    ///
    /// With `adapt`, the TTL follows the delays of the renewals within these limits. It is short while they are fast, so that the lease
    /// expires soon after a crash, and longer while they are slow, so that it is not lost. The minimum is
    /// [`TTL_MIN`](crate::limits::TTL_MIN). No one else may change the TTL meanwhile. With etcd's API, the TTL is fixed.
    pub fn hold(&self, granted: &Grant, adapt: Option<RangeInclusive<Duration>>) -> KeepAlive {
        self.hold_while(granted, adapt, None)
    }

    pub(crate) fn hold_while(
        &self,
        granted: &Grant,
        adapt: Option<RangeInclusive<Duration>>,
        check: Option<Check>,
    ) -> KeepAlive {
        let ttl = Duration::from_millis(granted.lease.ttl_ms);
        let Grant { id, header, uses_etcd_api, .. } = *granted;
        let uses_tenure_api = !uses_etcd_api;
        let client = if uses_etcd_api { self.clone() } else { granted.holder(self) };
        let adapt = adapt.filter(|_| uses_tenure_api);
        let params =
            RenewalParams { client, id, ttl, header, uses_tenure_api, adapt, needs_claim: uses_tenure_api };
        let claim = if uses_etcd_api { claim_watch::none() } else { claim_watch::of(self, granted) };
        Renewer::start(Api::new(&params), params, ttl, granted.deadline, check, claim)
    }
}

impl KeepAlive {
    /// The ID of the lease.
    pub fn id(&self) -> LeaseId {
        self.params.id
    }

    /// Whether the lease is held now. This is correct even right after the machine was suspended.
    pub fn is_held(&self) -> bool {
        !self.remaining().is_zero()
    }

    /// Why the server refused the last renewal: for example, because the user has lost a permission. `None` if it did not refuse it.
    pub fn refusal(&self) -> Option<String> {
        self.refusal.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// How long the lease is held without another renewal.
    pub fn remaining(&self) -> Duration {
        self.deadline().remaining()
    }

    /// Until when the lease is held without another renewal.
    pub fn deadline(&self) -> Deadline {
        match &*self.hold.borrow() {
            Hold::Held { deadline, .. } if !self.is_stopped.load(Ordering::Relaxed) => *deadline,
            _ => Deadline::PASSED,
        }
    }

    /// Renews the lease now, and then no more.
    pub(crate) fn renew_last(&self) {
        self.last.notify_one();
    }

    /// Stops the renewals. The lease counts as lost at once.
    pub(crate) fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
        self.task.abort();
    }

    /// The state that the background task reported last. Its deadline may have passed since, so use [`KeepAlive::is_held`] to decide
    /// whether to continue working.
    pub fn hold(&self) -> Hold {
        match &*self.hold.borrow() {
            Hold::Held { .. } if self.is_stopped.load(Ordering::Relaxed) => {
                Hold::Lost(Loss::Stopped { id: self.id() })
            }
            hold => hold.clone(),
        }
    }

    /// All changes from now on: one per answered renewal, and the loss.
    pub fn subscribe(&self) -> watch::Receiver<Hold> {
        self.hold.clone()
    }

    /// Waits until the lease is lost.
    pub async fn lost(&self) -> Loss {
        loss(self.id(), self.hold.clone()).await
    }

    /// Calls a function once when the lease is lost or no longer renewed.
    pub fn on_lost(&self, react: impl FnOnce(Loss) + Send + 'static) {
        let loss = loss(self.id(), self.hold.clone());
        tokio::spawn(async move { react(loss.await) });
    }

    /// Calls a function each time the lease becomes at risk: no renewal has been answered for two thirds of the TTL. It must not block.
    pub fn on_risk(&self, mut react: impl FnMut() + Send + 'static) {
        let mut hold = self.hold.clone();
        tokio::spawn(async move {
            loop {
                let Some(left) = hold.borrow_and_update().until_risk() else { return };
                let is_kept = if left.is_zero() {
                    contain(&mut react);
                    hold.wait_for(|hold| hold.until_risk() != Some(Duration::ZERO)).await.is_ok()
                } else {
                    !matches!(time::timeout(left, hold.changed()).await, Ok(Err(_)))
                };
                if !is_kept {
                    return;
                }
            }
        });
    }

    /// Waits until the lease is lost, and then tries to get it back in its [grace period](crate::leases::NewLease::grace_ms). It keeps
    /// trying until the cluster answers. If the lease has ended, the error is [`ClientError::LeaseNotFound`].
    ///
    /// Its locks stay lost: this deletes its claims, which are its keys of the form `NAME/ID`, and those of its children without a TTL.
    /// Its other keys remain. The result renews the lease from then on.
    pub async fn recover(&self) -> Result<KeepAlive, ClientError> {
        self.lost().await;
        let params = RenewalParams { needs_claim: false, ..(*self.params).clone() };
        let is_healthy = || self.check.as_ref().is_none_or(|check| check());
        let (api, Renewed { sent_at, remaining }) = grace::recover(&params, is_healthy).await?;
        Ok(Renewer::start(
            api,
            params,
            remaining,
            Deadline::new(sent_at, remaining),
            self.check.clone(),
            claim_watch::none(),
        ))
    }
}

impl fmt::Debug for KeepAlive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeepAlive").field("id", &self.id()).field("hold", &self.hold()).finish()
    }
}

async fn loss(id: LeaseId, mut hold: watch::Receiver<Hold>) -> Loss {
    let end = hold.wait_for(|hold| matches!(hold, Hold::Lost(_))).await;
    match end.as_deref() {
        Ok(Hold::Lost(loss)) => loss.clone(),
        Ok(Hold::Held { .. }) => unreachable!("waited for the loss"),
        Err(_) => Loss::Stopped { id },
    }
}

impl Drop for KeepAlive {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The background task.
struct Renewer {
    api: Api,
    id: LeaseId,
    pause_max: Duration,
    deadline: Deadline,
    /// The lease is renewed only while this returns true.
    check: Option<Check>,
    /// The next renewal is the last one.
    last: Arc<Notify>,
    renewals: u64,
    last_error: Option<String>,
    refusal: Refusal,
    hold: watch::Sender<Hold>,
}

impl Drop for Renewer {
    fn drop(&mut self) {
        if thread::panicking() {
            self.hold.send_replace(Hold::Lost(Loss::Stopped { id: self.id }));
        }
    }
}

impl Renewer {
    fn start(
        api: Api,
        params: RenewalParams,
        ttl: Duration,
        deadline: Deadline,
        check: Option<Check>,
        claim: ClaimWatch,
    ) -> KeepAlive {
        let (sender, hold) = watch::channel(Hold::Held { deadline, ttl, renewals: 0 });
        let last = Arc::new(Notify::new());
        let refusal = Refusal::default();
        let renewer = Renewer {
            api,
            id: params.id,
            pause_max: if params.ttl.is_zero() { CHILD_CHECK_INTERVAL } else { Duration::MAX },
            deadline,
            check: check.clone(),
            last: Arc::clone(&last),
            renewals: 0,
            last_error: None,
            refusal: Arc::clone(&refusal),
            hold: sender,
        };
        let task = tokio::spawn(renewer.run(ttl, claim)).abort_handle();
        KeepAlive {
            params: Box::new(params),
            check,
            hold,
            refusal,
            last,
            task,
            is_stopped: AtomicBool::new(false),
        }
    }

    async fn run(mut self, granted: Duration, claim: ClaimWatch) {
        let loss = self.keep(granted, claim).await;
        match loss {
            Loss::Stopped { .. } => log!(debug, %loss),
            _ => log!(warn, "{loss}"),
        }
        self.hold.send_replace(Hold::Lost(loss));
    }

    async fn keep(&mut self, granted: Duration, mut claim: ClaimWatch) -> Loss {
        // A child without a TTL has the time of its parent.
        let mut remaining = if granted.is_zero() { self.deadline.remaining() } else { granted };
        let mut pause = first_pause(granted, self.deadline.remaining());
        let mut retry_pause = RETRY_PAUSE_MIN;
        let mut is_last = false;
        loop {
            let mut is_claim_in_doubt = false;
            tokio::select! {
                is_in_time = self.sleep(pause.min(self.pause_max)) => if !is_in_time {
                    return self.unanswered();
                },
                () = self.last.notified() => is_last = true,
                () = &mut claim => {
                    claim = claim_watch::none();
                    is_claim_in_doubt = true;
                }
            }
            // Limit each attempt, so that a member that hangs leaves time for the next attempt.
            let usual = (remaining / RENEWALS_PER_TTL).max(TICK);
            let timeout = usual.min(self.deadline.remaining());
            if self.check.as_ref().is_some_and(|check| !check()) {
                self.last_error = Some("the process is not healthy".to_owned());
                pause = (remaining / RETRY_PAUSES_PER_TTL).max(TICK);
                continue;
            }
            let is_at_risk = self.deadline.remaining() <= remaining / RISK_PARTS;
            let is_urgent = is_last || is_claim_in_doubt || is_at_risk || self.last_error.is_some();
            let delay = if is_urgent { Duration::ZERO } else { server_delay_max(remaining) };
            match self.api.renew(self.id, delay, timeout).await {
                Ok(Ok(renewed)) => {
                    remaining = renewed.remaining;
                    retry_pause = RETRY_PAUSE_MIN;
                    self.renewals += 1;
                    // The deadline never moves back, because the time that an earlier response promised still holds.
                    self.deadline = self.deadline.max(Deadline::new(renewed.sent_at, remaining));
                    self.last_error = None;
                    self.note_refusal(None);
                    self.hold.send_replace(Hold::Held {
                        deadline: self.deadline,
                        ttl: remaining,
                        renewals: self.renewals,
                    });
                    if is_last {
                        self.sleep(Duration::MAX).await;
                        return Loss::Stopped { id: self.id };
                    }
                    pause = next_pause(&renewed, Moment::now()).max(TICK);
                    continue;
                }
                Ok(Err(loss)) => return loss,
                Err(error @ ClientError::OtherCluster { .. }) if self.api.is_cluster_replaced() => {
                    return Loss::OtherCluster { id: self.id, why: error.to_string() };
                }
                // An attempt that the deadline cut short says less than the one before it.
                Err(ClientError::Timeout { .. }) if timeout < usual && self.last_error.is_some() => (),
                Err(error) => {
                    let is_refusal = matches!(error, ClientError::Server { .. }) && !error.is_transient();
                    self.note_refusal(is_refusal.then(|| error.to_string()));
                    self.last_error = Some(error.to_string());
                }
            }
            log!(debug, lease = %self.id, error = self.last_error, "renewal failed");
            pause = retry_pause.min(remaining / RETRY_PAUSES_PER_TTL).max(TICK);
            retry_pause = (retry_pause * 2).min(RETRY_PAUSE_MAX);
        }
    }

    fn note_refusal(&self, refusal: Option<String>) {
        *self.refusal.lock().unwrap_or_else(PoisonError::into_inner) = refusal;
    }

    fn unanswered(&mut self) -> Loss {
        Loss::Unanswered { id: self.id, last_error: self.last_error.take() }
    }

    /// Sleeps until the deadline at the latest; false if the deadline has passed.
    async fn sleep(&self, pause: Duration) -> bool {
        let until = Moment::now().plus(pause);
        loop {
            let left = self.deadline.remaining();
            let pause = Moment::now().until(until);
            if left.is_zero() || pause.is_zero() {
                return !left.is_zero();
            }
            time::sleep(pause.min(left).min(DEADLINE_CHECK_INTERVAL)).await;
        }
    }
}

/// If the answer to the grant was slow, the lease is renewed earlier, because the TTL counts from when the request was sent.
fn first_pause(granted: Duration, left: Duration) -> Duration {
    // After its TTL was shortened, a lease can have much more time left. A child without a TTL is not renewed.
    let left = if granted.is_zero() { left } else { left.min(granted) };
    left.saturating_sub(granted - jittered(interval(granted)))
}

/// The same applies after a slow answer to a renewal.
fn next_pause(renewed: &Renewed, now: Moment) -> Duration {
    jittered(interval(renewed.remaining)).saturating_sub(renewed.sent_at.until(now))
}

/// The time between renewals. It is shorter than usual if a failover then ends before the lease is at risk. That also applies to
/// a single endpoint, which can be a proxy.
fn interval(ttl: Duration) -> Duration {
    let usual = ttl / RENEWALS_PER_TTL;
    let until_risk = ttl - ttl / RISK_PARTS;
    if until_risk < FAILOVER_MIN {
        return usual;
    }
    until_risk.saturating_sub(FAILOVER_MAX).max(EARLY_INTERVAL_MIN).min(usual)
}

pub(crate) fn renew_after(remaining: Duration) -> Duration {
    jittered(remaining / RENEWALS_PER_TTL)
}

fn jittered(interval: Duration) -> Duration {
    // Divide first, because a huge TTL from the server could overflow.
    interval / 100 * (100 - rand::random_range(0..=JITTER_PERCENT))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::channel::{cluster_check::ClusterCheck, renewal_stream::RenewalStream};

    #[test]
    fn renewals_come_after_a_third_of_the_time_or_a_little_earlier() {
        let ttl = Duration::from_secs(30);
        for _ in 0..1000 {
            let after = renew_after(ttl);
            assert!(after <= Duration::from_secs(10) && after >= Duration::from_millis(8500), "{after:?}");
        }
    }

    #[test]
    fn from_a_ttl_of_four_seconds_a_failover_ends_before_the_lease_is_at_risk() {
        for ttl in (4000..20_000).step_by(100).map(Duration::from_millis) {
            assert!(interval(ttl) + FAILOVER_MAX + ttl / RISK_PARTS <= ttl, "{ttl:?}");
        }
        assert_eq!(interval(Duration::from_millis(900)), Duration::from_millis(300));
    }

    #[test]
    fn time_on_the_way_counts_against_the_pause() {
        let ttl = Duration::from_secs(30);
        let second = Duration::from_secs(1);
        let now = Moment::now();
        let renewed = Renewed { sent_at: now, remaining: ttl };
        for took in 0..30 {
            let took = second * took;
            for pause in [first_pause(ttl, ttl - took), next_pause(&renewed, now.plus(took))] {
                let whole = pause + took;
                assert!(
                    pause.is_zero() || whole <= 10 * second && whole >= Duration::from_millis(8500),
                    "{whole:?}"
                );
                assert!(took < 8 * second || pause <= 2 * second, "{took:?}: {pause:?}");
            }
        }
    }

    #[tokio::test]
    async fn nobody_sleeps_past_the_deadline() {
        let id = LeaseId(7);
        let client = Client::new(["127.0.0.1:1"], crate::Options::default()).expect("a well formed endpoint");
        let renewer = Renewer {
            api: Api::Etcd {
                stream: RenewalStream::new(&client, ClusterCheck::default()),
                ttl: Duration::ZERO,
            },
            id,
            pause_max: Duration::MAX,
            deadline: Deadline::new(Moment::now(), Duration::from_millis(50)),
            check: None,
            last: Arc::default(),
            renewals: 0,
            last_error: None,
            refusal: Refusal::default(),
            hold: watch::Sender::new(Hold::Lost(Loss::Stopped { id })),
        };
        let slept = time::timeout(Duration::from_secs(60), renewer.sleep(Duration::from_secs(600))).await;
        assert_eq!(slept, Ok(false));
    }
}
