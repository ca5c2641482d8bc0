//! W3: No event is omitted between two others. All events match the history.

use super::{Evidence, Report, broken};
use crate::history::Seen;

const PROMISE: &str = "W3";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    for watch in &evidence.history.watches {
        let mut got = Vec::new();
        for (_, seen) in &watch.seen {
            if let Seen::Events { events, .. } = seen {
                got.extend(events.iter().map(|event| &event.record));
            }
        }
        let (Some(first), Some(last)) = (got.first(), got.last()) else { continue };
        let expected = evidence.events(&watch.create, first.at.main.0, last.at.main.0);
        if got != expected {
            let lost = expected.iter().find(|record| !got.contains(record));
            let extra = got.iter().find(|record| !expected.contains(record));
            let what = format!("lost {lost:?}, invented {extra:?}: {:?}", watch.create);
            broken(report, PROMISE, what);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::example::Example;
    use super::*;
    use crate::clock::SEC;

    #[test]
    fn a_gap_is_found() {
        let mut example = Example::new();
        for n in 1..4 {
            example.put(n * SEC, "a", &n.to_string(), 0);
        }
        let all = example.events([2, 3, 4]);
        example.watch(SEC, 1, vec![all]);
        example.is_good();
        let gap = example.events([2, 4]);
        example.watch(SEC, 1, vec![gap]);
        example.breaks(PROMISE);
    }
}
