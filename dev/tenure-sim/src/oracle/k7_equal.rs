//! K7: Members that applied the same entries have equal states. Their logs and committed entries are equal too. A checkpoint makes the
//! state from which it was written.

use super::{Evidence, Report, broken};
use crate::history::Finding;

const PROMISE: &str = "K7";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    for finding in &evidence.history.findings {
        let what = match finding {
            Finding::CheckpointDiffers { applied } => {
                format!("the checkpoint at index {applied} makes another state")
            }
            Finding::LogsDiffer { index, term } => format!("entry {index} of term {term} is two things"),
            Finding::CommitsDiffer { index, terms: (one, other) } => {
                format!("entry {index} was committed as one of term {one} and as one of term {other}")
            }
            Finding::StatesDiffer { applied } => format!("members differ at applied index {applied}"),
            Finding::Halted { member, why } => format!("member {member:x} ended itself: {why}"),
            _ => continue,
        };
        broken(report, PROMISE, what);
    }
}

#[cfg(test)]
mod tests {
    use super::super::example::Example;
    use super::*;

    #[test]
    fn another_state_is_found() {
        let mut example = Example::new();
        example.is_good();
        example.history.findings.push(Finding::CheckpointDiffers { applied: 3 });
        example.breaks(PROMISE);
    }
}
