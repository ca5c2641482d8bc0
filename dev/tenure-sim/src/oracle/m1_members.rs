//! M1: A removed member acknowledges nothing, and only a majority of the current members commits entries.

use super::{Evidence, Report, broken};
use crate::history::Finding;

const PROMISE: &str = "M1";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    for finding in &evidence.history.findings {
        if let Finding::Minority { index, term, count, voters } = finding {
            let what = format!("entry {index} of term {term} was committed by {count} of {voters} voters");
            broken(report, PROMISE, what);
        }
    }
    for (member, at) in &evidence.history.removed {
        let asked = evidence.history.ops.iter().filter(|op| op.member == *member && op.send > *at);
        for op in asked.filter(|op| op.ok().is_some()) {
            // It may still return its old state for serializable reads.
            if !op.ask.is_local() {
                broken(report, PROMISE, format!("member {member:x}, removed at {at}, acknowledged {op:?}"));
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
    fn an_answer_of_a_removed_member_is_found() {
        let mut example = Example::new();
        example.put(SEC, "a", "1", 0);
        example.history.removed.push((0, 2 * SEC));
        example.is_good();
        example.put(3 * SEC, "a", "2", 0);
        example.breaks(PROMISE);
    }

    #[test]
    fn what_a_minority_commits_is_found() {
        let mut example = Example::new();
        example.is_good();
        example.history.findings.push(Finding::Minority { index: 9, term: 3, count: 2, voters: 5 });
        example.breaks(PROMISE);
    }
}
