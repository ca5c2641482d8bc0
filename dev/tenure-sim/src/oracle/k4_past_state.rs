//! K4: Serializable reads return the current or a past state, and never go back on a connection. A revision that existed at the time of the
//! request is not refused as a future one.

use std::collections::BTreeMap;

use tenure_replica::effect::{Answer, Failure};
use tenure_replica::input::{Consistency, Read};
use tenure_state::refusal::Refusal;

use super::{Evidence, Report, broken};
use crate::history::Ask;

const PROMISE: &str = "K4";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    let mut reached: BTreeMap<u64, (u64, i64)> = BTreeMap::new();
    for op in &evidence.history.ops {
        let Ask::Read(Read::Range(range), Consistency::Serializable) = &op.ask else { continue };
        if let Some((_, Err(Failure::Refused(Refusal::FutureRevision)))) = op.answer
            && range.revision <= evidence.revision_at(op.send)
        {
            broken(report, PROMISE, format!("revision {} is no future one: {op:?}", range.revision));
        }
        let Some((_, Answer::Page(page))) = op.ok() else { continue };
        if evidence.versions.range(&range.range, page.at.0) != page.records {
            broken(report, PROMISE, format!("{range:?} is no state of revision {}", page.at));
        }
        if range.revision > 0 {
            continue;
        }
        let (recv, before) = reached.entry(op.connection).or_default();
        if op.send > *recv && page.at.0 < *before {
            broken(report, PROMISE, format!("revision {} after {before} on one connection", page.at));
        }
        *recv = op.recv.unwrap_or(*recv);
        *before = page.at.0.max(*before);
    }
}

#[cfg(test)]
mod tests {
    use tenure_state::command::Range;
    use tenure_state::key::KeyRange;

    use super::super::example::Example;
    use super::*;
    use crate::clock::SEC;

    #[test]
    fn the_past_is_allowed_and_going_back_is_found() {
        let mut example = Example::new();
        example.put(SEC, "a", "1", 0);
        example.put(2 * SEC, "b", "2", 0);
        example.read(3 * SEC, 0, 2, Consistency::Serializable, &["a"]);
        example.read(4 * SEC, 0, 3, Consistency::Serializable, &["a", "b"]);
        example.is_good();
        example.read(5 * SEC, 0, 2, Consistency::Serializable, &["a"]);
        example.breaks(PROMISE);
    }

    #[test]
    fn a_refusal_of_what_was_there_is_found() {
        let mut example = Example::new();
        example.put(SEC, "a", "1", 0);
        let refused = |example: &mut Example, revision| {
            let range = Range { revision, ..Range::plain(KeyRange::From("a".into())) };
            let ask = Ask::Read(Read::Range(range), Consistency::Serializable);
            example.op(ask, 2 * SEC, 3 * SEC, Some(Err(Failure::Refused(Refusal::FutureRevision))));
        };
        refused(&mut example, 3);
        example.is_good();
        refused(&mut example, 2);
        example.breaks(PROMISE);
    }

    #[test]
    fn a_state_that_never_was_is_found() {
        let mut example = Example::new();
        example.put(SEC, "a", "1", 0);
        example.put(2 * SEC, "b", "2", 0);
        example.read(3 * SEC, 0, 3, Consistency::Serializable, &["b"]);
        example.breaks(PROMISE);
    }
}
