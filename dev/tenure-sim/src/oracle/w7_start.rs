//! W7: A watch receives no event and no progress notification from before its start revision.

use super::{Evidence, Report, broken};
use crate::history::Seen;

const PROMISE: &str = "W7";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    for watch in evidence.history.watches.iter().filter(|watch| watch.create.start > 0) {
        let start = watch.create.start;
        for (at, seen) in &watch.seen {
            let early = match seen {
                Seen::Events { events, .. } => {
                    events.iter().map(|event| event.record.at.main.0).find(|revision| *revision < start)
                }
                Seen::Progress { revision, .. } => Some(*revision).filter(|revision| *revision < start),
                _ => None,
            };
            if let Some(revision) = early {
                broken(
                    report,
                    PROMISE,
                    format!("{revision} reached a watch from {start} on, at {at}: {seen:?}"),
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::example::Example;
    use super::*;
    use crate::clock::SEC;

    #[test]
    fn what_was_before_the_start_is_found() {
        let mut example = Example::new();
        example.put(SEC, "a", "1", 0);
        example.put(2 * SEC, "b", "2", 0);
        let events = example.events([3]);
        example.watch(SEC, 3, vec![events]);
        example.is_good();
        example.watch(SEC, 9, vec![Seen::Progress { revision: 3, whole_stream: true }]);
        example.breaks(PROMISE);
    }
}
