//! M3: After a restore, all new revisions, and so all new fencing tokens, are above those of the earlier cluster, and below 2^53.

use tenure_state::jump::REVISION_LIMIT;

use super::{Evidence, Report, broken};

const PROMISE: &str = "M3";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    let Some(lost) = evidence.history.lost_revision else { return };
    for revision in evidence.history.commits.keys() {
        if !(lost + 1..REVISION_LIMIT.0).contains(revision) {
            broken(
                report,
                PROMISE,
                format!("revision {revision} was written, and {lost} before the restore"),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::example::Example;
    use super::*;
    use crate::clock::SEC;

    #[test]
    fn a_revision_that_the_earlier_cluster_used_is_found() {
        let mut example = Example::new();
        example.put(SEC, "a", "1", 0);
        example.history.lost_revision = Some(1);
        example.is_good();
        example.history.lost_revision = Some(2);
        example.breaks(PROMISE);
    }
}
