//! Lengthens the time limits of a client whose new connections do not help. If members are overloaded, each seems to hang. Thousands of agents
//! that keep moving between them would leave them no time for anything but handshakes.
//!
//! Only established connections count, so a network outage does not slow the recovery from it. A large fleet is the exception: after an
//! outage, all its agents connect at once. It also has longer limits from the start, except for renewals.

use std::{
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
    time::Duration,
};

use tokio::time::Instant;

use super::Client;

/// The limits double after so many connections without an answer to a request. That is enough to try each member of a usual cluster.
const CONNECTIONS_PER_STEP: u32 = 3;
const STEPS_MAX: u32 = 2;
const COUNT_MAX: u32 = 2 * STEPS_MAX * CONNECTIONS_PER_STEP;

/// In a large fleet, the limits grow by their usual length for each such part of [`Client::stagger_time`].
const STAGGER_TIME_PER_STEP: Duration = Duration::from_secs(2);

/// After an outage, the limits of a large fleet stay long for this time. The first answers do not show that all agents have resumed.
const RECOVERY_TIME: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct TimeoutBackoff {
    is_on: AtomicBool,
    /// The connections that were opened lately. Each answer halves it.
    connection_count: AtomicU32,
    outage_at: Mutex<Option<Instant>>,
}

impl TimeoutBackoff {
    pub(super) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    fn factor(&self) -> u32 {
        1 << STEPS_MAX.min(self.connection_count.load(Ordering::Relaxed) / CONNECTIONS_PER_STEP)
    }

    fn add_connections(&self, added: u32) {
        if self.is_on() {
            self.connection_count
                .update(Ordering::Relaxed, Ordering::Relaxed, |count| COUNT_MAX.min(count + added));
        }
    }

    /// The check of a new connection does not count.
    pub(super) fn note_answer(&self) {
        if self.connection_count.load(Ordering::Relaxed) > 0 && !self.is_recovering() {
            self.connection_count.update(Ordering::Relaxed, Ordering::Relaxed, |count| count / 2);
        }
    }

    pub(super) fn is_recovering(&self) -> bool {
        self.outage_at().is_some_and(|at| at.elapsed() < RECOVERY_TIME)
    }

    fn outage_at(&self) -> MutexGuard<'_, Option<Instant>> {
        self.outage_at.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Client {
    /// By how much to multiply a time limit.
    pub(crate) fn backoff_factor(&self) -> u32 {
        let stagger_time = if self.has_fleet_limits() { self.stagger_time() } else { Duration::ZERO };
        self.shared.timeout_backoff.factor()
            * (1 + stagger_time.div_duration_f32(STAGGER_TIME_PER_STEP) as u32)
    }

    /// The same for the time after which the next endpoint is tried too. It is always long for an agent, because after a restart of the
    /// members, all agents connect at once.
    pub(super) fn connect_factor(&self) -> u32 {
        match self.shared.timeout_backoff.is_on() {
            true if self.is_in_large_fleet() => self.shared.timeout_backoff.factor() << STEPS_MAX,
            true => 1 << STEPS_MAX,
            false => 1,
        }
    }

    /// Resuming all watches costs much more than a connection. So in a large fleet, each connection doubles the limits, and only heartbeats
    /// shorten them again.
    fn has_fleet_limits(&self) -> bool {
        !self.shared.is_for_renewals && self.is_in_large_fleet()
    }

    pub(super) fn note_connection(&self) {
        self.shared.timeout_backoff.add_connections(if self.has_fleet_limits() {
            CONNECTIONS_PER_STEP
        } else {
            1
        });
    }

    pub(super) fn note_answer(&self) {
        if !self.has_fleet_limits() {
            self.shared.timeout_backoff.note_answer();
        }
    }

    /// No member has answered, or the members have restarted.
    pub(super) fn note_outage(&self) {
        let backoff = &self.shared.timeout_backoff;
        if self.is_in_large_fleet() {
            backoff.connection_count.store(COUNT_MAX, Ordering::Relaxed);
        }
        if self.has_fleet_limits() {
            *backoff.outage_at() = Some(Instant::now());
        }
    }

    /// The time limit of a request.
    pub(super) fn request_timeout(&self) -> Duration {
        let factor =
            if self.is_in_background && self.is_in_large_fleet() { self.backoff_factor() } else { 1 };
        self.shared.options.request_timeout.saturating_mul(factor)
    }

    /// The same client, for requests that no caller waits for. In a large fleet, they get more time, because a busy member would only get
    /// them again.
    #[doc(hidden)]
    #[must_use]
    pub fn in_background(&self) -> Client {
        Client { is_in_background: true, ..self.clone() }
    }

    /// Makes this client wait longer for members if new connections do not help. This is for the agent.
    #[doc(hidden)]
    pub fn back_off_timeouts(&self) {
        self.shared.timeout_backoff.is_on.store(true, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_grow_with_useless_connections_and_shrink_with_answers() {
        let backoff = TimeoutBackoff::default();
        (0..10).for_each(|_| backoff.add_connections(1));
        assert_eq!(backoff.factor(), 1, "it is off");
        backoff.is_on.store(true, Ordering::Relaxed);
        let after = |count, note: fn(&TimeoutBackoff)| {
            (0..count).for_each(|_| note(&backoff));
            backoff.factor()
        };
        assert_eq!(
            [2, 1, 3, 100].map(|count| after(count, |backoff| backoff.add_connections(1))),
            [1, 2, 4, 4]
        );
        assert_eq!([1, 1, 1].map(|count| after(count, TimeoutBackoff::note_answer)), [4, 2, 1]);
    }
}
