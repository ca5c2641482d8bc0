//! The clock for the times in the saved copy. It counts milliseconds, continues across restarts, and never goes back.
//!
//! Only the time while the agent is down comes from the wall clock. Machines without a battery can set that back at each boot.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

#[derive(Clone, Copy)]
pub(super) struct Clock {
    started: Instant,
    started_ms: i64,
}

/// One moment on this clock and on the wall clock.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Reading {
    clock_ms: i64,
    unix_ms: i64,
}

impl Clock {
    pub(super) fn resume(last: Option<Reading>) -> Clock {
        let started_ms = last.map_or(0, |last| last.clock_ms + (unix_ms() - last.unix_ms).max(0));
        Clock { started: Instant::now(), started_ms }
    }

    pub(super) fn read(self) -> Reading {
        Reading { clock_ms: self.ms(Instant::now()), unix_ms: unix_ms() }
    }

    pub(super) fn ms(self, at: Instant) -> i64 {
        match at.checked_duration_since(self.started) {
            Some(after) => self.started_ms + after.as_millis() as i64,
            None => self.started_ms - (self.started - at).as_millis() as i64,
        }
    }

    /// On Unix, an instant can be before the boot.
    pub(super) fn instant(self, ms: i64) -> Instant {
        let distance = Duration::from_millis(ms.abs_diff(self.started_ms));
        if ms < self.started_ms { self.started - distance } else { self.started + distance }
    }
}

fn unix_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_age_includes_the_downtime_and_survives_a_clock_that_was_set_back() {
        const DAY_MS: i64 = 86_400_000;
        for (downtime_days, age_days) in [(0, 2), (20_000, 20_002), (-20_000, 2)] {
            let last = Reading { clock_ms: 3 * DAY_MS, unix_ms: unix_ms() - downtime_days * DAY_MS };
            let clock = Clock::resume(Some(last));
            let confirmed_at = clock.instant(DAY_MS);
            assert_eq!(confirmed_at.elapsed().as_millis() as i64 / DAY_MS, age_days);
            assert_eq!(clock.ms(confirmed_at), DAY_MS);
        }
    }
}
