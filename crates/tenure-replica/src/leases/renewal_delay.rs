//! Decides how long a renewal waits for others to share its log entry. An entry costs as much as hundreds of renewals, but a client that
//! waits for the response must not be delayed. Decision 0008 explains the rules.

use tenure_state::State;
use tenure_state::bugs::{Bug, Bugs};
use tenure_state::ids::{LeaseId, Nanos};

use crate::input::Pace;

/// The interval between steps for renewals whose client may be waiting.
pub(crate) const BATCH_INTERVAL: Nanos = Nanos::from_millis(2);
/// The interval between steps for clients that continue to send.
const BATCH_INTERVAL_FLOWING: Nanos = Nanos::from_millis(10);
/// The longest that a renewal waits. Clients rely on this limit and on the next two.
const WAIT_MAX: Nanos = Nanos::from_millis(200);
/// A renewal waits for at most its TTL divided by this.
const TTL_PARTS: u64 = 50;
/// A periodic renewal waits for at most the idle time of its stream divided by this. So a client that renews leases one by one is never
/// much slower than its network.
const IDLE_PARTS: u64 = 10;
/// A renewal waits for at most the election timeout divided by this. A longer wait could look like a stalled leader.
const ELECTION_PARTS: u64 = 5;
/// A renewal is periodic only if the time since the last one exceeds the TTL divided by this.
const PERIOD_PARTS: u64 = 10;
/// A follower sends periodic renewals ahead of the next expected step, by their wait divided by this.
const LEAD_PARTS: u64 = 20;
/// A request with more leases is worth an entry of its own, and its leases are not looked up here.
const LOOKUPS_MAX: usize = 256;
/// The same if the client has stated a delay. Then the lookups are likely to save an fsync.
const STATED_LOOKUPS_MAX: usize = 4096;
/// A renewal waits for a turn for at most its stated delay divided by this. Only the turn finds out whether its leases can wait.
const DOZE_PARTS: u64 = 3;
/// The longest that a renewal waits for a turn.
pub(crate) const DOZE_MAX: Nanos = Nanos::from_millis(15);

/// How long one or several renewals may wait. [`Nanos::MAX`] sets no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Delay {
    /// Until this long after the last step. On a follower: after the last message with renewals.
    interval: Nanos,
    /// When the leader must propose them.
    propose_by: Nanos,
    /// When a follower must send them to the leader.
    send_by: Nanos,
}

/// What the decision depends on.
pub(crate) struct View<'a> {
    pub(crate) now: Nanos,
    pub(crate) last_turn: Nanos,
    /// When a step with renewals was last applied.
    pub(crate) last_step: Nanos,
    pub(crate) election_timeout: Nanos,
    pub(crate) lease_clock: Nanos,
    pub(crate) state: &'a State,
    pub(crate) bugs: Bugs,
}

impl Pace {
    /// How long a renewal may wait for a turn while others are waiting, so that it need not wake the main loop.
    pub fn doze_max(self) -> Nanos {
        match self {
            Pace::Stated { delay_max } => Nanos(delay_max.0 / DOZE_PARTS).min(DOZE_MAX),
            Pace::Blocked => Nanos::ZERO,
            Pace::Unknown => BATCH_INTERVAL,
            Pace::Flowing => BATCH_INTERVAL_FLOWING,
            // A stream is idle for less than the TTL, or its leases would have expired.
            Pace::Periodic { idle } => Nanos(idle.0 / TTL_PARTS).min(DOZE_MAX),
        }
    }
}

impl Delay {
    pub(crate) const NONE: Delay = Delay::until(Nanos::ZERO);

    const fn until(at: Nanos) -> Delay {
        Delay { interval: Nanos::MAX, propose_by: at, send_by: at }
    }

    const fn after_step(interval: Nanos) -> Delay {
        Delay { interval, ..Delay::until(Nanos::MAX) }
    }

    /// The delay of a client's request.
    pub(crate) fn of(pace: Pace, ids: &[LeaseId], view: &View<'_>) -> Delay {
        let interval = match pace {
            Pace::Stated { delay_max } => return Delay::stated(delay_max, ids, view),
            Pace::Blocked => return Delay::NONE,
            Pace::Flowing => BATCH_INTERVAL_FLOWING,
            Pace::Unknown | Pace::Periodic { .. } => BATCH_INTERVAL,
        };
        if ids.len() > LOOKUPS_MAX {
            return Delay::after_step(interval);
        }
        let Leases { wait_max, are_due, is_repeated, is_late } = Leases::look_up(ids, view);
        match pace {
            _ if is_late => Delay::NONE,
            // The client opens a stream for each renewal, and waits for each response.
            Pace::Unknown if is_repeated && ids.len() == 1 => Delay::NONE,
            Pace::Periodic { idle } if are_due && wait_max > BATCH_INTERVAL => {
                Delay::periodic(wait_max.min(Nanos(idle.0 / IDLE_PARTS)), pace, view)
            }
            _ => Delay::after_step(interval.min(wait_max)),
        }
    }

    fn stated(delay_max: Nanos, ids: &[LeaseId], view: &View<'_>) -> Delay {
        if delay_max.is_zero() || ids.len() > STATED_LOOKUPS_MAX {
            return Delay::NONE;
        }
        let mut wait =
            if view.bugs.has(Bug::StatedDelayExceeded) { WAIT_MAX } else { delay_max.min(WAIT_MAX) };
        for id in ids {
            match Timing::of(*id, view) {
                // A child without a TTL cannot be renewed too late.
                Some(lease) if lease.ttl.is_zero() => {}
                Some(lease) if !lease.is_late() => wait = wait.min(lease.wait_max()),
                // If the lease is missing, its holder must stop, or this member has not applied its grant yet.
                _ => return Delay::NONE,
            }
        }
        Delay::periodic(wait, Pace::Stated { delay_max }, view)
    }

    /// The delay of a renewal that nobody waits for.
    fn periodic(wait: Nanos, pace: Pace, view: &View<'_>) -> Delay {
        let wait = wait.min(Nanos(view.election_timeout.0 / ELECTION_PARTS));
        // The earliest time at which the renewal may have arrived.
        let arrived = view.last_turn.max(view.now.saturating_sub(pace.doze_max()));
        let others_renew = view.now <= view.last_step + wait.saturating_mul(2);
        if !others_renew {
            return Delay::NONE;
        }
        // All members count from the same step, so their renewals reach the leader before the first of them is due.
        let send_by = view.last_step.min(arrived) + wait - Nanos(wait.0 / LEAD_PARTS);
        Delay { send_by, ..Delay::until(arrived + wait) }
    }

    /// The delay of a batch that a follower sent with this [`Delay::wait`].
    pub(crate) fn forwarded(wait: Option<Nanos>, now: Nanos) -> Delay {
        wait.map_or(Delay::after_step(BATCH_INTERVAL), |wait| Delay::until(now + wait.min(WAIT_MAX)))
    }

    /// How long the leader may still delay the renewals of a follower. `None` for the usual interval between steps.
    pub(crate) fn wait(self, now: Nanos) -> Option<Nanos> {
        let left = self.propose_by.saturating_sub(now);
        (self.interval == Nanos::MAX || left <= BATCH_INTERVAL).then_some(left)
    }

    /// The delay of renewals that go together.
    pub(crate) fn min(self, other: Delay) -> Delay {
        Delay {
            interval: self.interval.min(other.interval),
            propose_by: self.propose_by.min(other.propose_by),
            send_by: self.send_by.min(other.send_by),
        }
    }

    /// When a leader proposes the renewals.
    pub(crate) fn propose_at(self, last_step: Nanos) -> Nanos {
        self.propose_by.min(last_step + self.interval)
    }

    /// When a follower sends the renewals. Those that missed the time for the next step do not each get a message.
    pub(crate) fn send_at(self, last_sent: Nanos) -> Nanos {
        self.send_by.max(last_sent + BATCH_INTERVAL).min(self.propose_at(last_sent))
    }
}

/// What the leases of a request allow.
struct Leases {
    wait_max: Nanos,
    /// All exist, and none was renewed in the last tenth of its TTL.
    are_due: bool,
    /// One was renewed a moment ago.
    is_repeated: bool,
    /// One has at most half of its TTL left.
    is_late: bool,
}

impl Leases {
    fn look_up(ids: &[LeaseId], view: &View<'_>) -> Leases {
        let mut leases = Leases { wait_max: WAIT_MAX, are_due: true, is_repeated: false, is_late: false };
        for id in ids {
            let Some(lease) = Timing::of(*id, view) else {
                leases.are_due = false;
                continue;
            };
            let passed = lease.ttl.saturating_sub(lease.left);
            leases.wait_max = leases.wait_max.min(lease.wait_max());
            leases.are_due &= passed.0 > lease.ttl.0 / PERIOD_PARTS;
            leases.is_repeated |= passed <= BATCH_INTERVAL;
            leases.is_late |= lease.is_late();
        }
        leases
    }
}

/// The TTL of one lease, and how much of it is left.
struct Timing {
    ttl: Nanos,
    left: Nanos,
}

impl Timing {
    fn of(id: LeaseId, view: &View<'_>) -> Option<Timing> {
        let lease = view.state.lease_timing(view.state.resolve_renewal(id))?;
        Some(Timing { ttl: lease.terms.ttl, left: lease.base.saturating_sub(view.lease_clock) })
    }

    fn wait_max(&self) -> Nanos {
        Nanos(self.ttl.0 / TTL_PARTS)
    }

    fn is_late(&self) -> bool {
        self.left.0 <= self.ttl.0 / 2
    }
}
