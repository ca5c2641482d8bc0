//! W10: Watches never go back, neither in events nor in progress notifications, also if their member installs a snapshot.

use super::{Evidence, Report, broken};
use crate::history::Seen;

const PROMISE: &str = "W10";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    for watch in &evidence.history.watches {
        let mut header = 0;
        let mut event = watch.create.start.max(1) - 1;
        for (at, seen) in &watch.seen {
            let (says, events) = match seen {
                Seen::Created { revision } => (*revision, None),
                Seen::Events { revision, events } => {
                    let ends = (events.first(), events.last());
                    let (Some(first), Some(last)) = ends else { continue };
                    (*revision, Some((first.record.at.main.0, last.record.at.main.0)))
                }
                Seen::Progress { revision, .. } => (*revision, None),
                Seen::Compacted { .. } | Seen::Cancelled | Seen::Forbidden | Seen::Refused => continue,
            };
            if says < header {
                broken(
                    report,
                    PROMISE,
                    format!("revision {says} after {header}, at {at}: {:?}", watch.create),
                );
            }
            header = says;
            if let Some((first, last)) = events {
                if first <= event {
                    broken(
                        report,
                        PROMISE,
                        format!("event {first} after {event}, at {at}: {:?}", watch.create),
                    );
                }
                event = last;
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
    fn a_watch_that_travels_back_is_found() {
        let mut example = Example::new();
        for n in 1..4 {
            example.put(n * SEC, "a", &n.to_string(), 0);
        }
        let first = example.events([2]);
        let rest = example.events([3, 4]);
        let note = Seen::Progress { revision: 4, whole_stream: true };
        example.watch(SEC, 2, vec![first.clone(), rest.clone(), note.clone()]);
        example.is_good();
        example.watch(SEC, 2, vec![rest, first, note]);
        example.breaks(PROMISE);
    }
}
