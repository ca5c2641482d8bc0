//! Estimates when the store will reach a given size, taking into account that automatic compaction deletes old history. It reads no
//! clock.

use std::time::Duration;

use tenure_replica::effect::Status;

use super::growth::Growth;
use crate::config::AutoCompaction;
use crate::space::compactor::{REVISIONS_EVERY, sample_every};

#[derive(Default)]
pub(super) struct Trend {
    in_use: Growth,
    /// Current keys and leases, which no retention limits.
    living: Growth,
    revisions: Growth,
}

impl Trend {
    /// `now` is the time since the first sample.
    pub(super) fn add(&mut self, now: Duration, status: &Status) {
        self.in_use.add(now, status.stats.bytes_in_use());
        self.living.add(now, status.stats.living_bytes);
        self.revisions.add(now, status.revision.0.unsigned_abs());
    }

    /// The time until the store has grown by `bytes` if no history is deleted. `None` without steady growth.
    pub(super) fn time_for(&self, bytes: u64) -> Option<Duration> {
        self.in_use.time_for(bytes)
    }

    /// The same for current keys and leases alone.
    pub(super) fn time_for_living(&self, bytes: u64) -> Option<Duration> {
        self.living.time_for(bytes)
    }

    /// The same with a retention. `age` is that of the oldest history in the periodic mode.
    pub(super) fn time_with(
        &self,
        rule: AutoCompaction,
        age: Duration,
        status: &Status,
        bytes: u64,
    ) -> Option<Duration> {
        let unlimited = self.time_for(bytes)?;
        // For how many seconds history is kept, and for how many it has piled up.
        let (kept, age) = match rule {
            AutoCompaction::Periodic(span) => {
                let is_deleting = age + sample_every(span) >= span;
                ((span + sample_every(span)).as_secs_f64(), if is_deleting { 0.0 } else { age.as_secs_f64() })
            }
            AutoCompaction::Revisions(keep) => {
                let seconds = |count: i64| count as f64 / self.revisions.per_second();
                let count = status.revision.0 - status.compacted.0.max(0);
                (
                    seconds(keep) + REVISIONS_EVERY.as_secs_f64(),
                    if count >= keep { 0.0 } else { seconds(count) },
                )
            }
        };
        let living_rate = self.living.per_second();
        let history_rate = self.in_use.per_second() - living_rate;
        if history_rate <= 0.0 || !kept.is_finite() {
            return Some(unlimited);
        }
        // History grows until the retention deletes as much as is written. If the rate has risen, that takes up to a whole retention.
        let growing = kept - age.min(status.stats.history_bytes() as f64 / history_rate);
        if unlimited.as_secs_f64() <= growing {
            return Some(unlimited);
        }
        Duration::try_from_secs_f64((bytes as f64 - history_rate * growing) / living_rate).ok()
    }
}

#[cfg(test)]
mod tests {
    use tenure_state::Stats;
    use tenure_state::ids::Revision;

    use super::*;

    /// After 1,000 seconds with one revision and 100 bytes of history in each, and with `living` bytes of new keys.
    fn seconds_for(bytes: u64, living: u64, rule: AutoCompaction, age_s: u64) -> Option<u64> {
        let status = |second: u64| Status {
            stats: Stats {
                logical_bytes: (100 + living) * second,
                living_bytes: living * second,
                ..Stats::default()
            },
            revision: Revision(second.cast_signed()),
            ..Status::default()
        };
        let mut trend = Trend::default();
        (0..=1000).for_each(|second| trend.add(Duration::from_secs(second), &status(second)));
        trend.time_with(rule, Duration::from_secs(age_s), &status(1000), bytes).map(|left| left.as_secs())
    }

    #[test]
    fn history_grows_only_until_the_retention_deletes_it() {
        // Both keep history for 3,960 seconds, which is 296,000 bytes more.
        for rule in [AutoCompaction::Periodic(Duration::from_secs(3600)), AutoCompaction::Revisions(3660)] {
            assert_eq!(seconds_for(295_000, 0, rule, 1000), Some(2950));
            assert_eq!(seconds_for(297_000, 0, rule, 1000), None);
            assert_eq!(seconds_for(396_000, 10, rule, 1000), Some(10_000));
        }
    }

    #[test]
    fn growth_despite_compactions_can_last_for_a_whole_retention() {
        let rule = AutoCompaction::Periodic(Duration::from_secs(3600));
        assert_eq!(seconds_for(395_000, 0, rule, 3500), Some(3950));
        assert_eq!(seconds_for(397_000, 0, rule, 3500), None);
    }
}
