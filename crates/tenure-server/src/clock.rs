//! The monotonic clock and the wall clock. The replica never reads a clock, so the main loop reads these and passes the time to it.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use tenure_state::ids::Nanos;

/// The wall clock in Unix time. Leases do not depend on it.
pub(crate) fn unix_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

/// CLOCK_MONOTONIC, counted from the start of this process, so that nobody mistakes it for a date.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Monotonic {
    epoch: Instant,
}

impl Monotonic {
    pub(crate) fn start() -> Monotonic {
        Monotonic { epoch: Instant::now() }
    }

    pub(crate) fn now(&self) -> Nanos {
        // 64 bits are enough for 584 years.
        Nanos(self.epoch.elapsed().as_nanos() as u64)
    }

    pub(crate) fn instant(&self, at: Nanos) -> Instant {
        self.epoch + Duration::from_nanos(at.0)
    }
}
