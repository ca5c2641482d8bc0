//! W1: Events arrive in the order of revisions.

use super::{Evidence, Report, broken};
use crate::history::Seen;

const PROMISE: &str = "W1";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    for watch in &evidence.history.watches {
        let mut last = None;
        for (at, seen) in &watch.seen {
            let Seen::Events { events, .. } = seen else { continue };
            for event in events {
                let now = event.record.at;
                if last.is_some_and(|last| now < last) {
                    broken(report, PROMISE, format!("{now} came after {last:?} at {at}: {:?}", watch.create));
                }
                last = Some(now);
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
    fn the_wrong_order_is_found() {
        let mut example = Example::new();
        example.put(SEC, "a", "1", 0);
        example.put(2 * SEC, "b", "2", 0);
        let first = example.events([2]);
        let second = example.events([3]);
        example.watch(SEC, 1, vec![first.clone(), second.clone()]);
        example.is_good();
        example.watch(SEC, 1, vec![second, first]);
        example.breaks(PROMISE);
    }
}
