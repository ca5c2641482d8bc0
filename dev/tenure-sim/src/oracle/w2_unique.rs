//! W2: No event arrives twice, also if a watch continues after a broken connection.

use std::collections::BTreeSet;

use super::{Evidence, Report, broken};
use crate::history::Seen;

const PROMISE: &str = "W2";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    let watches = &evidence.history.watches;
    for (index, watch) in watches.iter().enumerate() {
        let mut known = BTreeSet::new();
        // The watch and all watches that it continues, the oldest one last.
        let mut chain = vec![index];
        while let Some(before) = watches[*chain.last().expect("it starts with one")].resumes {
            chain.push(before);
        }
        for part in chain.into_iter().rev() {
            for (at, seen) in &watches[part].seen {
                let Seen::Events { events, .. } = seen else { continue };
                for event in events {
                    if !known.insert(event.record.at) {
                        let what = format!("{} came twice, at {at}: {:?}", event.record.at, watch.create);
                        broken(report, PROMISE, what);
                    }
                }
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
    fn an_event_that_comes_twice_is_found() {
        let mut example = Example::new();
        example.put(SEC, "a", "1", 0);
        example.put(2 * SEC, "b", "2", 0);
        let first = example.events([2]);
        let second = example.events([3]);
        let before = example.watch(SEC, 1, vec![first]);
        let resumed = example.watch(3 * SEC, 3, vec![second]);
        example.history.watches[before].over = Some(3 * SEC);
        example.history.watches[resumed].resumes = Some(before);
        example.is_good();
        let again = example.events([2, 3]);
        example.history.watches[resumed].seen = vec![(4 * SEC, again)];
        example.breaks(PROMISE);
    }
}
