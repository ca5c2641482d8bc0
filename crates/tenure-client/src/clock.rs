//! The clock of lease holders. It must run at least as fast as the server's, so it also counts the time during which the machine was
//! suspended. `std::time::Instant` and tokio's timers do not.

use std::{fmt, time::Duration};

use crate::os;

/// An instant on this machine's boot clock. It has no meaning on other machines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Moment(Duration);

impl Moment {
    pub(crate) const FIRST: Moment = Moment(Duration::ZERO);

    pub(crate) fn now() -> Moment {
        Moment(os::uptime())
    }

    pub(crate) fn from_ms(ms: u64) -> Moment {
        Moment(Duration::from_millis(ms))
    }

    /// Rounded down.
    pub(crate) fn ms(self) -> u64 {
        self.0.as_millis() as u64
    }

    pub(crate) fn plus(self, duration: Duration) -> Moment {
        Moment(self.0.saturating_add(duration))
    }

    pub(crate) fn until(self, later: Moment) -> Duration {
        later.0.saturating_sub(self.0)
    }
}

/// The holder's clock may be slower than the server's by this fraction. One percent is far more than the error of any quartz.
const DRIFT_DIVISOR: u32 = 100;

/// Tolerance for reading the clocks and rounding the numbers.
const MARGIN: Duration = Duration::from_millis(5);

/// Until when a holder can rely on its lease without asking the server.
///
/// It counts from when the answered renewal was *sent*, never from the answer: the server may have started the TTL at any moment in
/// between.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Deadline(Moment);

impl Deadline {
    pub(crate) const PASSED: Deadline = Deadline(Moment::FIRST);

    pub(crate) fn new(sent_at: Moment, answered: Duration) -> Deadline {
        Deadline(sent_at.plus((answered - answered / DRIFT_DIVISOR).saturating_sub(MARGIN)))
    }

    /// The remaining time; zero if the deadline has passed.
    pub fn remaining(&self) -> Duration {
        Moment::now().until(self.0)
    }

    /// Whether no time remains. The holder must then assume that the lease has ended, unless a renewal gave it a later deadline.
    pub fn has_passed(&self) -> bool {
        self.remaining().is_zero()
    }
}

impl fmt::Display for Deadline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.1}s left", self.remaining().as_secs_f64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deadline_counts_from_the_sending_and_keeps_a_margin() {
        let sent = Moment(Duration::from_secs(100));
        let deadline = Deadline::new(sent, Duration::from_secs(10));
        assert_eq!(deadline.0, Moment(Duration::from_millis(109_895)));
        assert_eq!(Deadline::new(sent, Duration::from_millis(1)).0, sent);
    }

    #[test]
    fn the_clock_moves_and_remaining_stops_at_zero() {
        let now = Moment::now();
        assert!(Moment::now() >= now);
        assert!(Deadline::new(now, Duration::ZERO).has_passed());
        assert!(!Deadline::new(now, Duration::from_secs(60)).has_passed());
    }
}
