//! Records when instances have changed, and when each *follower* has shown that. A follower is one service in one agent. It does no I/O.

use std::{collections::BTreeMap, time::Duration};

use crate::{report::Figures, stats::Histogram};

/// A delivery that takes longer was held up by a fault.
const USUAL_NS_MAX: u64 = 1_000_000_000;

#[derive(Default)]
pub struct Deliveries {
    /// By service: the revision of each change, and when it was sent.
    changes: BTreeMap<u32, Vec<(i64, u64)>>,
    /// When the writes were sent that have failed.
    failures: Vec<u64>,
    followers: Vec<Follower>,
}

struct Follower {
    service: u32,
    /// The newest revision in each answer, and the time of the answer. Both grow.
    answers: Vec<(i64, u64)>,
}

impl Deliveries {
    /// Returns its number.
    pub fn add_follower(&mut self, service: u32) -> usize {
        self.followers.push(Follower { service, answers: Vec::new() });
        self.followers.len() - 1
    }

    pub fn note_change(&mut self, service: u32, revision: i64, sent_ns: u64) {
        self.changes.entry(service).or_default().push((revision, sent_ns));
    }

    pub fn note_failure(&mut self, sent_ns: u64) {
        self.failures.push(sent_ns);
    }

    pub fn forget_changes(&mut self) {
        self.changes.clear();
        self.failures.clear();
    }

    pub fn note_answer(&mut self, follower: usize, revision: i64, at_ns: u64) {
        let answers = &mut self.followers[follower].answers;
        if answers.last().is_none_or(|(last, _)| *last < revision) {
            answers.push((revision, at_ns));
        }
    }

    pub fn are_all_followed(&self) -> bool {
        self.followers.iter().rev().all(|follower| !follower.answers.is_empty())
    }

    /// For each change and each follower of its service: when it was sent, and when it has arrived. `None` if it has not.
    fn times_ns(&self) -> impl Iterator<Item = Option<(u64, u64)>> {
        self.followers.iter().flat_map(|Follower { service, answers }| {
            self.changes.get(service).into_iter().flatten().map(|(revision, sent_ns)| {
                let (_, at_ns) = answers.get(answers.partition_point(|(shown, _)| shown < revision))?;
                Some((*sent_ns, *at_ns))
            })
        })
    }

    fn latencies_ns(&self) -> impl Iterator<Item = Option<u64>> {
        self.times_ns().map(|times| times.map(|(sent_ns, at_ns)| at_ns.saturating_sub(sent_ns)))
    }

    /// From the first change that has failed or was held up, until the last one that was held up has arrived.
    pub fn time_behind(&self) -> Duration {
        let held_up = self.times_ns().flatten().filter(|(sent_ns, at_ns)| *at_ns > sent_ns + USUAL_NS_MAX);
        let spans = held_up.chain(self.failures.iter().map(|sent_ns| (*sent_ns, *sent_ns)));
        let all = spans.reduce(|(first, last), (start, end)| (first.min(start), last.max(end)));
        Duration::from_nanos(all.map_or(0, |(first, last)| last - first))
    }

    pub fn missing_count(&self) -> usize {
        self.latencies_ns().filter(Option::is_none).count()
    }

    pub fn report(&self, figures: &mut Figures) {
        let mut latency = Histogram::new();
        self.latencies_ns().flatten().for_each(|ns| latency.record(ns));
        figures.set("ops", self.changes.values().map(Vec::len).sum::<usize>() as f64);
        figures.set("errors", self.failures.len() as f64);
        figures.set_latency(&latency);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_answer_delivers_all_earlier_changes_of_its_service() {
        let mut deliveries = Deliveries::default();
        let [fast, slow, other] = [1, 1, 2].map(|service| deliveries.add_follower(service));
        deliveries.note_change(1, 5, 100);
        deliveries.note_change(1, 7, 200);
        deliveries.note_answer(fast, 7, 230);
        deliveries.note_answer(slow, 5, 400);
        assert!(!deliveries.are_all_followed());
        deliveries.note_answer(other, 9, 500);
        assert!(deliveries.are_all_followed());
        assert_eq!(Vec::from_iter(deliveries.latencies_ns()), [Some(130), Some(30), Some(300), None]);
    }

    #[test]
    fn agents_are_behind_from_the_first_failure_to_the_last_late_delivery() {
        const SECOND: u64 = 1_000_000_000;
        let mut deliveries = Deliveries::default();
        let follower = deliveries.add_follower(1);
        for (revision, sent, arrived) in [(5, 1, 1), (6, 4, 9), (7, 10, 10)] {
            deliveries.note_change(1, revision, sent * SECOND);
            deliveries.note_answer(follower, revision, arrived * SECOND);
        }
        deliveries.note_failure(3 * SECOND);
        assert_eq!(deliveries.time_behind(), Duration::from_secs(6));
    }
}
