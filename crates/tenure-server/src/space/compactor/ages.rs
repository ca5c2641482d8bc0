//! Records when the store reached which revision, so that periodic compaction can find the revisions that are older than the retention.
//! The records survive restarts.
//!
//! The time is how long this member has run, summed over its processes. So no wall clock can make history look older than it is, and
//! clients still find their history after an outage.

use std::collections::VecDeque;
use std::time::Duration;

use tenure_state::ids::Revision;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Ages {
    now: Duration,
    /// Revisions that are not compacted, each with a time at which it existed. Oldest first. There is at most one for each interval
    /// between samples, and compactions remove them.
    samples: VecDeque<(Duration, Revision)>,
}

impl Ages {
    pub(super) fn now(&self) -> Duration {
        self.now
    }

    /// Advances the time. Notes the revision if it is new, and the last sample is at least `every` old.
    pub(super) fn sample(&mut self, now: Duration, every: Duration, revision: Revision, compacted: Revision) {
        self.now = now;
        if self.samples.back().is_none_or(|(at, last)| revision > *last && now >= *at + every) {
            self.samples.push_back((now, revision));
        }
        self.samples.retain(|(_, revision)| *revision > compacted);
    }

    /// The newest revision that is known to be at least this old.
    pub(super) fn older_than(&self, span: Duration) -> Option<Revision> {
        let old = self.samples.iter().take_while(|(at, _)| self.now.saturating_sub(*at) >= span);
        old.last().map(|(_, revision)| *revision)
    }

    /// The age of the oldest sample.
    pub(super) fn oldest(&self) -> Duration {
        self.samples.front().map_or(Duration::ZERO, |(at, _)| self.now.saturating_sub(*at))
    }

    /// A line with the time in milliseconds, and one for each sample.
    pub(super) fn encode(&self) -> String {
        let samples =
            self.samples.iter().map(|(at, revision)| format!("{} {}\n", at.as_millis(), revision.0));
        [format!("{}\n", self.now.as_millis())].into_iter().chain(samples).collect()
    }

    pub(super) fn decode(text: &str) -> Option<Ages> {
        let time = |ms: &str| ms.parse().ok().map(Duration::from_millis);
        let sample = |line: &str| {
            let (at, revision) = line.split_once(' ')?;
            Some((time(at)?, Revision(revision.parse().ok()?)))
        };
        let mut lines = text.lines();
        Some(Ages { now: time(lines.next()?)?, samples: lines.map(sample).collect::<Option<_>>()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restarts_between_samples_delete_history_neither_early_nor_late() {
        let span = Duration::from_secs(100);
        let every = Duration::from_secs(10);
        let mut ages = Ages::default();
        let mut compacted = Revision(-1);
        // One revision and one restart in each second.
        for second in 1..1000 {
            ages = Ages::decode(&ages.encode()).expect("its own text");
            ages.sample(ages.now() + Duration::from_secs(1), every, Revision(second), compacted);
            compacted = ages.older_than(span).unwrap_or(compacted);
            assert!(if second > 100 {
                (100..110).contains(&(second - compacted.0))
            } else {
                compacted.0 < 0
            });
            assert!(ages.samples.len() <= 11);
        }
    }

    #[test]
    fn a_compaction_that_failed_stays_due() {
        let span = Duration::from_secs(10);
        let mut ages = Ages::default();
        for second in [0, 10, 20] {
            ages.sample(Duration::from_secs(second), span, Revision(7), Revision(-1));
        }
        assert_eq!((ages.older_than(span), ages.oldest()), (Some(Revision(7)), 2 * span));
        ages.sample(3 * span, span, Revision(7), Revision(7));
        assert_eq!((ages.older_than(span), ages.oldest()), (None, Duration::ZERO));
    }
}
