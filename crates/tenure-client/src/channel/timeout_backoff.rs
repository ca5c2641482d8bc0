//! Lengthens the time limits of a client whose new connections do not help. If members are overloaded, each seems to hang. Thousands of agents
//! that keep moving between them would leave them no time for anything but handshakes.
//!
//! Only established connections count, so a network outage does not slow the recovery from it.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use super::Client;

/// The limits double after so many connections without an answer to a request. That is enough to try each member of a usual cluster.
const CONNECTIONS_PER_STEP: u32 = 3;
const STEPS_MAX: u32 = 2;

#[derive(Debug, Default)]
pub(super) struct TimeoutBackoff {
    is_on: AtomicBool,
    /// The connections that were opened lately. Each answer halves it.
    connection_count: AtomicU32,
}

impl TimeoutBackoff {
    /// By how much to multiply a time limit.
    pub(super) fn factor(&self) -> u32 {
        1 << STEPS_MAX.min(self.connection_count.load(Ordering::Relaxed) / CONNECTIONS_PER_STEP)
    }

    /// The same for the time after which the next endpoint is tried too. It is always long, because after a restart of the members, all
    /// agents connect at once.
    pub(super) fn connect_factor(&self) -> u32 {
        if self.is_on.load(Ordering::Relaxed) { 1 << STEPS_MAX } else { 1 }
    }

    pub(super) fn note_connection(&self) {
        if self.is_on.load(Ordering::Relaxed) {
            let count_max = 2 * STEPS_MAX * CONNECTIONS_PER_STEP;
            self.connection_count
                .update(Ordering::Relaxed, Ordering::Relaxed, |count| count_max.min(count + 1));
        }
    }

    /// The check of a new connection does not count.
    pub(super) fn note_answer(&self) {
        if self.connection_count.load(Ordering::Relaxed) > 0 {
            self.connection_count.update(Ordering::Relaxed, Ordering::Relaxed, |count| count / 2);
        }
    }
}

impl Client {
    /// By how much to multiply the pause before a retry.
    pub(crate) fn backoff_factor(&self) -> u32 {
        self.shared.timeout_backoff.factor()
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
        (0..10).for_each(|_| backoff.note_connection());
        assert_eq!(backoff.factor(), 1, "it is off");
        backoff.is_on.store(true, Ordering::Relaxed);
        let after = |count, note: fn(&TimeoutBackoff)| {
            (0..count).for_each(|_| note(&backoff));
            backoff.factor()
        };
        assert_eq!([2, 1, 3, 100].map(|count| after(count, TimeoutBackoff::note_connection)), [1, 2, 4, 4]);
        assert_eq!([1, 1, 1].map(|count| after(count, TimeoutBackoff::note_answer)), [4, 2, 1]);
    }
}
