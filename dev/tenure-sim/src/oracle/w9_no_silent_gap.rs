//! W9: A slow or reconnected watch receives every event, or learns the compact revision. At the end, a client that reads everything at once
//! has received all events.

use super::{Evidence, Report, broken};
use crate::clock::SEC;
use crate::history::Seen;

const PROMISE: &str = "W9";
/// A client that reads everything at once has received an event after this time.
const SETTLED: u64 = 2 * SEC;

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    for watch in &evidence.history.watches {
        let mut next = watch.create.start;
        let mut ended = false;
        for (at, seen) in &watch.seen {
            match seen {
                Seen::Created { revision } if next == 0 => next = revision + 1,
                Seen::Events { events, .. } => {
                    let Some(first) = events.first() else { continue };
                    let until = first.record.at.main.0 - 1;
                    if let Some(lost) = evidence.events(&watch.create, next, until).first() {
                        broken(report, PROMISE, format!("{lost:?} was left out at {at}: {:?}", watch.create));
                    }
                    next = events.last().map_or(next, |event| event.record.at.main.0 + 1);
                }
                Seen::Compacted { revision } => {
                    ended = true;
                    let asked = evidence.compacted_at_most(*at);
                    if (next > 0 && *revision <= next) || *revision > asked {
                        let what =
                            format!("cancelled at {revision}, needed {next}, compacted {asked} at most");
                        broken(report, PROMISE, what);
                    }
                }
                Seen::Cancelled | Seen::Forbidden | Seen::Refused => ended = true,
                _ => {}
            }
        }
        let settled = evidence.history.end.saturating_sub(SETTLED);
        if watch.keeps_up && watch.over.is_none() && !ended && next > 0 && watch.sent < settled {
            let due = evidence.revision_at(settled);
            if let Some(lost) = evidence.events(&watch.create, next, due).first() {
                broken(report, PROMISE, format!("{lost:?} never came: {:?}", watch.create));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::example::Example;
    use super::*;

    #[test]
    fn a_silent_gap_is_found() {
        let mut example = Example::new();
        for n in 1..5 {
            example.put(n * SEC, "a", &n.to_string(), 0);
        }
        example.compact(6 * SEC, 4);
        let late = example.watch(7 * SEC, 2, vec![Seen::Compacted { revision: 4 }]);
        example.is_good();
        example.history.watches[late].seen = vec![(8 * SEC, example.events([4, 5]))];
        example.breaks(PROMISE);
    }

    #[test]
    fn an_event_that_never_comes_is_found() {
        let mut example = Example::new();
        example.put(SEC, "a", "1", 0);
        example.put(2 * SEC, "a", "2", 0);
        let first = example.events([2]);
        example.watch(SEC, 1, vec![first]);
        example.breaks(PROMISE);
    }
}
