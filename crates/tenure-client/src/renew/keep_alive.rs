//! Renews a lease in the background, and detects when it is lost.
//!
//! Giving a lease up too early costs availability. Giving it up too late breaks the lock that it protects, so that must never happen.
//! Therefore the deadline counts from the time when the answered renewal was sent, and only an answer extends it. When the deadline passes,
//! the lease is lost, without asking the server.

use std::{
    fmt,
    ops::RangeInclusive,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tenure_proto::{etcdserverpb as pb, leases::KeepAliveRequest};
use tokio::{
    sync::{Notify, watch},
    task::AbortHandle,
    time,
};

use crate::{
    channel::{
        Client,
        cluster_check::ClusterCheck,
        renewal_stream::{RenewalStream, server_delay_max},
    },
    clock::{Deadline, Moment},
    error::ClientError,
    lease::{Grant, LeaseId, Renewed, answered},
    leases::{Granted, State, check_permitted, ttl_ms},
};

/// A lease is renewed after this fraction of its remaining TTL, so that two successive renewals may fail.
pub(crate) const RENEWALS_PER_TTL: u32 = 3;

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

/// An adapted TTL is this many times as long as the slowest recent renewal took. So an attempt to renew may take twice as long as that.
const DELAYS_PER_TTL: u32 = 6;

/// tokio's timers stop while the machine is suspended, so the deadline is checked at least this often.
const DEADLINE_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The state of a lease that is being renewed.
#[derive(Debug, Clone)]
pub enum Hold {
    /// The lease is held until the deadline.
    Held {
        deadline: Deadline,
        /// The remaining TTL in the last answer.
        ttl: Duration,
        /// Number of answered renewals.
        renewals: u64,
    },
    /// The lease is lost. This is final.
    Lost(Loss),
}

/// Tells whether a process is healthy.
pub(crate) type Check = Arc<dyn Fn() -> bool + Send + Sync>;

/// Why a lease was lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Loss {
    /// The lease no longer exists: it expired or was revoked.
    Gone { id: LeaseId },
    /// The key with which the lease held its resource, or waited for it, was deleted.
    Unclaimed { id: LeaseId },
    /// All endpoints that answer belong to another cluster than the one that granted the lease.
    OtherCluster { id: LeaseId, why: String },
    /// No renewal was answered in time. The lease may still exist, but the holder cannot be sure.
    Unanswered { id: LeaseId, last_error: Option<String> },
    /// The handle was dropped, its runtime shut down, or the renewals were [stopped](crate::Session::stop_renewing).
    Stopped { id: LeaseId },
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Loss::Gone { id } => write!(f, "lease {id} lost: it expired or was revoked"),
            Loss::Unclaimed { id } => {
                write!(f, "lease {id} lost its resource: the key of its claim was deleted")
            }
            Loss::OtherCluster { id, why } => write!(f, "lease {id} lost: {why}"),
            Loss::Unanswered { id, last_error: Some(error) } => {
                write!(f, "lease {id} lost: no renewal was answered in time ({error})")
            }
            Loss::Unanswered { id, last_error: None } => {
                write!(f, "lease {id} lost: no renewal was answered in time")
            }
            Loss::Stopped { id } => write!(f, "lease {id} is no longer renewed"),
        }
    }
}

/// Why the server refused the last renewal. `None` if it did not.
type Refusal = Arc<Mutex<Option<String>>>;

/// Renews a lease as long as this value exists. Dropping it stops the renewals but does not revoke the lease, which then expires.
///
/// ```compile_fail
/// #![deny(unused_must_use)]
/// # fn demo(client: tenure_client::Client, grant: tenure_client::Grant) {
/// client.keep_alive(&grant); // Renews nothing, so the compiler warns.
/// # }
/// ```
#[derive(Debug)]
#[must_use = "dropping it stops the renewals"]
pub struct KeepAlive {
    id: LeaseId,
    hold: watch::Receiver<Hold>,
    refusal: Refusal,
    last: Arc<Notify>,
    task: AbortHandle,
}

impl Client {
    /// Renews a lease in the background that was just granted or renewed.
    pub fn keep_alive(&self, grant: &Grant) -> KeepAlive {
        self.keep_alive_while(grant, None)
    }

    pub(crate) fn keep_alive_while(&self, grant: &Grant, check: Option<Check>) -> KeepAlive {
        let api = Api::Etcd(RenewalStream::new(self, ClusterCheck::of(&grant.header)));
        Keeper::start(api, grant.id, grant.ttl, grant.deadline, check)
    }

    /// The same through `tenure.v1`, where TTLs are milliseconds. A child without a TTL is not renewed: renew its parent.
    ///
    /// With `adapt`, the TTL follows the delays of the renewals within these limits: it is short while they are fast, so that the lease
    /// expires soon after a crash, and longer while they are slow, so that it is not lost. The minimum is 100 ms. No one else may change the
    /// TTL meanwhile.
    pub fn hold(&self, granted: &Granted, adapt: Option<RangeInclusive<Duration>>) -> KeepAlive {
        self.hold_while(granted, adapt, None)
    }

    pub(crate) fn hold_while(
        &self,
        granted: &Granted,
        adapt: Option<RangeInclusive<Duration>>,
        check: Option<Check>,
    ) -> KeepAlive {
        let ttl = Duration::from_millis(granted.lease.ttl_ms);
        let api = Api::Tenure(Precise {
            stream: RenewalStream::new(self, ClusterCheck::of(&granted.header)),
            ttl,
            is_ttl_sure: true,
            has_stray_ttl: false,
            adaptation: adapt.map(|limits| Adaptation::new(limits, ttl)),
        });
        Keeper::start(api, granted.id(), ttl, granted.deadline, check)
    }
}

impl KeepAlive {
    pub fn id(&self) -> LeaseId {
        self.id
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
            Hold::Held { deadline, .. } => *deadline,
            Hold::Lost(_) => Deadline::PASSED,
        }
    }

    /// Renews the lease now, and then no more.
    pub(crate) fn renew_last(&self) {
        self.last.notify_one();
    }

    pub fn hold(&self) -> Hold {
        self.hold.borrow().clone()
    }

    /// All changes from now on: one per answered renewal, and the loss.
    pub fn subscribe(&self) -> watch::Receiver<Hold> {
        self.hold.clone()
    }

    /// Waits until the lease is lost.
    pub async fn lost(&self) -> Loss {
        loss(self.id, self.hold.clone()).await
    }

    /// Calls a function once when the lease is lost or no longer renewed.
    pub fn on_lost(&self, react: impl FnOnce(Loss) + Send + 'static) {
        let loss = loss(self.id, self.hold.clone());
        tokio::spawn(async move { react(loss.await) });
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
struct Keeper {
    api: Api,
    id: LeaseId,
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

/// The API through which a lease is renewed.
enum Api {
    Etcd(RenewalStream<pb::LeaseKeepAliveRequest>),
    Tenure(Precise),
}

impl Api {
    /// Sends a renewal and waits for the answer, which may be that the lease is lost.
    async fn renew(&mut self, id: LeaseId, patience: Duration) -> Result<Result<Renewed, Loss>, ClientError> {
        let stream = match self {
            Api::Etcd(stream) => stream,
            Api::Tenure(precise) => return precise.renew(id, patience).await,
        };
        let request = pb::LeaseKeepAliveRequest { id: id.0 };
        let (sent_at, answer) = stream.ask(request, patience).await?;
        if answer.id != id.0 {
            stream.leave();
            return Err(OTHER_LEASE);
        }
        if let Some(remaining) = answered(answer.ttl) {
            return Ok(Ok(Renewed { sent_at, remaining }));
        }
        // Tenure also answers a refused renewal like this, unless it is the first one of its stream.
        stream.close();
        match stream.ask(request, patience.saturating_sub(sent_at.until(Moment::now()))).await {
            Err(error) if error.is_permission_denied() => Err(error),
            _ => Ok(Err(Loss::Gone { id })),
        }
    }

    fn can_fail_over(&self) -> bool {
        match self {
            Api::Etcd(stream) => stream.can_fail_over(),
            Api::Tenure(precise) => precise.stream.can_fail_over(),
        }
    }

    fn is_nowhere(&self) -> bool {
        match self {
            Api::Etcd(stream) => stream.is_nowhere(),
            Api::Tenure(precise) => precise.stream.is_nowhere(),
        }
    }
}

const OTHER_LEASE: ClientError =
    ClientError::Protocol { what: "the answer to a renewal names another lease" };

/// A lease that is renewed through `tenure.v1`.
struct Precise {
    stream: RenewalStream<KeepAliveRequest>,
    ttl: Duration,
    /// Whether an answer has confirmed this TTL.
    is_ttl_sure: bool,
    /// A member that hung may apply an old change of the TTL at any time. Answers do not show the TTL, so each renewal must then set it.
    has_stray_ttl: bool,
    adaptation: Option<Adaptation>,
}

impl Precise {
    async fn renew(&mut self, id: LeaseId, patience: Duration) -> Result<Result<Renewed, Loss>, ClientError> {
        if let Some(adaptation) = &mut self.adaptation {
            adaptation.since.get_or_insert_with(Moment::now);
        }
        let ttl_ms = if self.is_ttl_sure && !self.has_stray_ttl { 0 } else { ttl_ms(self.ttl) };
        let answered = self.stream.ask(KeepAliveRequest { ids: vec![id.0], ttl_ms }, patience).await;
        self.has_stray_ttl |= ttl_ms != 0 && !self.stream.is_settled();
        let (sent_at, answer) = answered?;
        check_permitted(&answer)?;
        self.is_ttl_sure = true;
        let remaining = match answer.exceptions.first() {
            None => self.ttl,
            Some(lease) if lease.id != id.0 => {
                self.stream.leave();
                return Err(OTHER_LEASE);
            }
            Some(lease) => match lease.state() {
                State::Unspecified => return Ok(Err(Loss::Gone { id })),
                State::Pending if lease.claims.is_empty() && !lease.hidden => {
                    return Ok(Err(Loss::Unclaimed { id }));
                }
                _ => Duration::from_millis(lease.remaining_ms),
            },
        };
        if let Some(adaptation) = &mut self.adaptation {
            let ttl = adaptation.next_ttl(self.ttl, Moment::now());
            self.is_ttl_sure = ttl == self.ttl;
            self.ttl = ttl;
        }
        Ok(Ok(Renewed { sent_at, remaining }))
    }
}

/// Chooses the TTL by the time that renewals take.
struct Adaptation {
    limits: RangeInclusive<Duration>,
    /// When the current renewal was first tried.
    since: Option<Moment>,
    /// How long the slowest recent renewal took, with all attempts. It is forgotten bit by bit.
    slowest: Duration,
}

impl Adaptation {
    fn new(limits: RangeInclusive<Duration>, ttl: Duration) -> Adaptation {
        Adaptation { limits, since: None, slowest: ttl / DELAYS_PER_TTL }
    }

    /// The TTL after a renewal was answered.
    fn next_ttl(&mut self, ttl: Duration, now: Moment) -> Duration {
        let took = self.since.take().map_or(Duration::ZERO, |since| since.until(now));
        self.slowest = took.max(self.slowest - self.slowest / 8);
        let wanted = (self.slowest * DELAYS_PER_TTL).min(*self.limits.end()).max(*self.limits.start());
        // A small change is not worth a log entry. The server's own delay is no reason to raise the TTL.
        let close = ttl - ttl / 4..=ttl + ttl / 4 + server_delay_max(ttl) * DELAYS_PER_TTL;
        let is_close = close.contains(&wanted) && self.limits.contains(&ttl);
        if is_close { ttl } else { wanted }
    }
}

impl Keeper {
    fn start(api: Api, id: LeaseId, ttl: Duration, deadline: Deadline, check: Option<Check>) -> KeepAlive {
        let (sender, hold) = watch::channel(Hold::Held { deadline, ttl, renewals: 0 });
        let (last, refusal) = (Arc::new(Notify::new()), Refusal::default());
        let keeper = Keeper {
            api,
            id,
            deadline,
            check,
            last: Arc::clone(&last),
            renewals: 0,
            last_error: None,
            refusal: Arc::clone(&refusal),
            hold: sender,
        };
        let task = tokio::spawn(keeper.run(ttl)).abort_handle();
        KeepAlive { id, hold, refusal, last, task }
    }

    async fn run(mut self, granted: Duration) {
        let loss = self.keep(granted).await;
        tracing::debug!(%loss);
        self.hold.send_replace(Hold::Lost(loss));
    }

    async fn keep(&mut self, granted: Duration) -> Loss {
        let mut remaining = granted;
        let can_fail_over = self.api.can_fail_over();
        let mut pause = first_pause(granted, self.deadline.remaining(), can_fail_over);
        let mut retry_pause = RETRY_PAUSE_MIN;
        let mut is_last = false;
        loop {
            tokio::select! {
                is_in_time = self.sleep(pause) => if !is_in_time {
                    return self.unanswered();
                },
                () = self.last.notified() => is_last = true,
            }
            // A member that takes a renewal and does not answer is as good as dead: no attempt may eat the time of the next.
            let usual = (remaining / RENEWALS_PER_TTL).max(TICK);
            let patience = usual.min(self.deadline.remaining());
            if self.check.as_ref().is_some_and(|check| !check()) {
                self.last_error = Some("the process is not healthy".to_owned());
                pause = (remaining / RETRY_PAUSES_PER_TTL).max(TICK);
                continue;
            }
            match self.api.renew(self.id, patience).await {
                Ok(Ok(renewed)) => {
                    remaining = renewed.remaining;
                    retry_pause = RETRY_PAUSE_MIN;
                    self.renewals += 1;
                    // An answer that leaves less than an older one did does not take back what that one promised.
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
                    pause = next_pause(&renewed, Moment::now(), can_fail_over).max(TICK);
                    continue;
                }
                Ok(Err(loss)) => return loss,
                Err(error @ ClientError::OtherCluster { .. }) if self.api.is_nowhere() => {
                    return Loss::OtherCluster { id: self.id, why: error.to_string() };
                }
                // An attempt that the deadline cut short says less than the one before it.
                Err(ClientError::Timeout { .. }) if patience < usual && self.last_error.is_some() => (),
                Err(error) => {
                    let is_refusal = matches!(error, ClientError::Server { .. }) && !error.is_transient();
                    self.note_refusal(is_refusal.then(|| error.to_string()));
                    self.last_error = Some(error.to_string());
                }
            }
            tracing::debug!(lease = %self.id, error = self.last_error, "renewal failed");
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
fn first_pause(granted: Duration, left: Duration, can_fail_over: bool) -> Duration {
    left.saturating_sub(granted - jittered(interval(granted, can_fail_over)))
}

/// The same applies after a slow answer to a renewal.
fn next_pause(renewed: &Renewed, now: Moment, can_fail_over: bool) -> Duration {
    jittered(interval(renewed.remaining, can_fail_over)).saturating_sub(renewed.sent_at.until(now))
}

/// The time between renewals. It is shorter than usual if a failover then ends before the lease is at risk.
fn interval(ttl: Duration, can_fail_over: bool) -> Duration {
    let usual = ttl / RENEWALS_PER_TTL;
    let until_risk = ttl - ttl / RISK_PARTS;
    if !can_fail_over || until_risk < FAILOVER_MIN {
        return usual;
    }
    until_risk.saturating_sub(FAILOVER_MAX).max(EARLY_INTERVAL_MIN).min(usual)
}

pub(crate) fn renew_after(remaining: Duration) -> Duration {
    jittered(remaining / RENEWALS_PER_TTL)
}

fn jittered(interval: Duration) -> Duration {
    // Divided first: what a server answers may be as long as fits.
    interval / 100 * (100 - rand::random_range(0..=JITTER_PERCENT))
}

#[cfg(test)]
mod tests {
    use super::*;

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
            assert!(interval(ttl, true) + FAILOVER_MAX + ttl / RISK_PARTS <= ttl, "{ttl:?}");
        }
        assert_eq!(interval(Duration::from_millis(900), true), Duration::from_millis(300));
    }

    #[test]
    fn time_on_the_way_counts_against_the_pause() {
        let (ttl, second) = (Duration::from_secs(30), Duration::from_secs(1));
        let now = Moment::now();
        let renewed = Renewed { sent_at: now, remaining: ttl };
        for took in 0..30 {
            let took = second * took;
            for pause in [first_pause(ttl, ttl - took, true), next_pause(&renewed, now.plus(took), true)] {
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
        let keeper = Keeper {
            api: Api::Etcd(RenewalStream::new(&client, ClusterCheck::default())),
            id,
            deadline: Deadline::new(Moment::now(), Duration::from_millis(50)),
            check: None,
            last: Arc::default(),
            renewals: 0,
            last_error: None,
            refusal: Refusal::default(),
            hold: watch::Sender::new(Hold::Lost(Loss::Stopped { id })),
        };
        let slept = time::timeout(Duration::from_secs(60), keeper.sleep(Duration::from_secs(600))).await;
        assert_eq!(slept, Ok(false));
    }
    #[test]
    fn an_adapted_ttl_grows_at_once_and_shrinks_bit_by_bit_within_its_limits() {
        let ms = Duration::from_millis;
        let mut adaptation = Adaptation::new(ms(200)..=ms(5000), ms(1000));
        let mut ttl = ms(1000);
        let mut after = |took: u64| {
            let now = Moment::now();
            adaptation.since = Some(now);
            let before = ttl;
            ttl = adaptation.next_ttl(before, now.plus(ms(took)));
            (before, ttl)
        };
        assert_eq!(after(500).1, ms(3000));
        assert_eq!(after(499).1, ms(3000), "a small change is not worth it");
        assert_eq!(after(9000).1, ms(5000));
        let mut changes = 0;
        for _ in 0..60 {
            let (before, now) = after(1);
            assert!(now == before || now < before && now >= before / 2, "{before:?} {now:?}");
            changes += usize::from(now != before);
        }
        assert!(after(1).1 <= ms(250), "it is as low as is worth a change");
        assert!(changes < 20, "{changes}");
    }

    #[test]
    fn the_delay_of_the_server_does_not_raise_an_adapted_ttl() {
        let ms = Duration::from_millis;
        let settled = |is_delayed: bool| {
            let mut ttl = ms(3000);
            let mut adaptation = Adaptation::new(ms(100)..=ms(60_000), ttl);
            for _ in 0..100 {
                let now = Moment::now();
                adaptation.since = Some(now);
                let delay = if is_delayed { server_delay_max(ttl) } else { Duration::ZERO };
                ttl = adaptation.next_ttl(ttl, now.plus(ms(600) + delay));
            }
            ttl
        };
        assert_eq!([settled(true), settled(false)], [ms(3000); 2]);
    }

    #[test]
    fn an_adapted_ttl_does_not_stay_outside_its_limits() {
        let second = Duration::from_secs(1);
        let now = Moment::now();
        let mut adaptation = Adaptation::new(second..=9 * second, 10 * second);
        assert!(adaptation.next_ttl(10 * second, now) <= 9 * second);
    }
}
