//! Estimates how fast the store grows. It reads no clock.
//!
//! Only peaks matter for the quota, so growth is the rise of the highest size so far. A store that shrinks with each compaction and then
//! returns to the same size does not grow. The rise must continue for several periods, so a single import is no growth either.
//!
//! So the first estimate after a start takes 30 seconds, or three longer periods if writes are rare. The estimates of members can differ.

use std::collections::VecDeque;
use std::time::Duration;

/// Short periods notice a runaway client. Long ones notice a job that writes once a night.
const PERIODS_S: [u64; 5] = [10, 60, 10 * 60, 60 * 60, 24 * 60 * 60];

/// The number of successive periods that must each have a new peak. A burst can span two.
const RISE_COUNT: usize = 3;

/// Older peaks are forgotten, so that growth after a large compaction counts again. With the shortest period, this covers two rounds of
/// the automatic compaction.
const PEAK_COUNT_MAX: usize = 72;

#[derive(Default)]
pub(super) struct Growth([Peaks; PERIODS_S.len()]);

/// The highest sizes in periods of one length.
#[derive(Default)]
struct Peaks {
    /// With the ends of their periods.
    past: VecDeque<(Duration, u64)>,
    current: u64,
}

impl Growth {
    /// `now` is the time since the first sample.
    pub(super) fn add(&mut self, now: Duration, bytes: u64) {
        for (peaks, period_s) in self.0.iter_mut().zip(PERIODS_S) {
            peaks.add(now, bytes, Duration::from_secs(period_s));
        }
    }

    /// How long the store takes to grow by this much, at the highest steady rate. `None` if there is none.
    pub(super) fn time_for(&self, bytes: u64) -> Option<Duration> {
        Duration::try_from_secs_f64(bytes as f64 / self.per_second()).ok()
    }

    /// The highest steady rate, or 0.
    pub(super) fn per_second(&self) -> f64 {
        self.0.iter().map(Peaks::bytes_per_second).fold(0.0, f64::max)
    }
}

impl Peaks {
    fn add(&mut self, now: Duration, bytes: u64, period: Duration) {
        self.current = self.current.max(bytes);
        if self.past.back().is_none_or(|(end, _)| now >= *end + period) {
            self.past.push_back((now, std::mem::take(&mut self.current)));
        }
        if self.past.len() > PEAK_COUNT_MAX {
            self.past.pop_front();
        }
    }

    /// The lowest rate of the last periods.
    fn bytes_per_second(&self) -> f64 {
        let Some(first) = self.past.len().checked_sub(RISE_COUNT).filter(|first| *first > 0) else {
            return 0.0;
        };
        let mut highest = self.past.range(..first).map(|(_, peak)| *peak).max().unwrap_or(0);
        let rates = (first..self.past.len()).map(|at| {
            let (start, _) = self.past[at - 1];
            let (end, peak) = self.past[at];
            let rise = peak.saturating_sub(highest);
            highest += rise;
            rise as f64 / (end - start).as_secs_f64()
        });
        rates.fold(f64::INFINITY, f64::min)
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    const HOUR: u64 = 3600;
    const DAY: u64 = 24 * HOUR;

    /// The lowest and the highest estimate during these seconds, in bytes per second. `size` is sampled from second 0 on.
    fn rates(during: Range<u64>, size: impl Fn(u64) -> u64) -> (u64, u64) {
        let mut growth = Growth::default();
        let mut lowest = u64::MAX;
        let mut highest = 0;
        for second in (0..during.end).step_by(5) {
            growth.add(Duration::from_secs(second), size(second));
            if during.contains(&second) {
                let rate =
                    growth.time_for(1 << 30).map_or(0.0, |time| f64::from(1 << 30) / time.as_secs_f64());
                let rate = rate.round() as u64;
                lowest = lowest.min(rate);
                highest = highest.max(rate);
            }
        }
        (lowest, highest)
    }

    #[test]
    fn steady_growth_is_known_half_a_minute_after_a_start() {
        let size = |second| 1_500_000_000 + 200 * second;
        assert_eq!(rates(0..30, size), (0, 0));
        assert_eq!(rates(30..4 * HOUR, size), (200, 200));
    }

    #[test]
    fn a_store_that_stays_or_shrinks_has_no_estimate() {
        assert_eq!(rates(0..4 * HOUR, |_| 1000), (0, 0));
        assert_eq!(rates(0..4 * HOUR, |second| 1_000_000 - second), (0, 0));
        assert_eq!(Growth::default().time_for(0), None);
    }

    #[test]
    fn compactions_show_only_the_growth_of_the_peaks() {
        let tooth = |second| 10_000 * (second % 360);
        assert_eq!(rates(4 * HOUR..6 * HOUR, tooth), (0, 0));
        let (lowest, highest) = rates(4 * HOUR..6 * HOUR, |second| tooth(second) + 100 * second);
        assert!(lowest >= 90 && highest <= 120, "{lowest} {highest}");
    }

    #[test]
    fn a_burst_is_no_growth_even_if_it_spans_two_periods() {
        let burst = |second: u64| 50_000_000 * (second.clamp(4 * HOUR - 5, 4 * HOUR + 5) - (4 * HOUR - 5));
        assert_eq!(rates(30..9 * HOUR, |second| 200 * second + burst(second)), (200, 200));
    }

    #[test]
    fn a_runaway_client_counts_while_it_runs() {
        let size = |second: u64| 200 * second + 1_000_000 * (second.clamp(HOUR, HOUR + 100) - HOUR);
        assert_eq!(rates(HOUR + 30..HOUR + 100, size), (1_000_200, 1_000_200));
        assert_eq!(rates(HOUR + 120..2 * HOUR, size), (200, 200));
    }

    #[test]
    fn growth_counts_again_after_a_large_compaction() {
        let size = |second| 200 * second + if second < HOUR { 500_000_000 } else { 0 };
        assert_eq!(rates(HOUR + 15 * 60..3 * HOUR, size), (200, 200));
    }

    #[test]
    fn a_nightly_job_is_growth() {
        assert_eq!(rates(3 * DAY..3 * DAY + HOUR, |second| second / DAY * DAY * 200), (200, 200));
    }
}
