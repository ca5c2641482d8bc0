//! M3: After a restore, all new revisions, and so all new fencing tokens, are above those of the earlier cluster, and below 2^53.
//! The members of a cluster have one history ID, and a restore gives them a new one.

use tenure_state::jump::REVISION_LIMIT;

use super::{Evidence, Report, broken};
use crate::history::LOST_HISTORY_ID;

const PROMISE: &str = "M3";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    let ids = &evidence.history.ids;
    if ids.len() > 1 {
        broken(report, PROMISE, format!("members had different history IDs: {ids:?}"));
    }
    let Some(lost) = evidence.history.lost_revision else { return };
    if ids.contains(&LOST_HISTORY_ID) || (ids.is_empty() && !evidence.history.commits.is_empty()) {
        broken(report, PROMISE, "the restored cluster has no new history ID".to_owned());
    }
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
    use tenure_state::ids::HistoryId;

    use super::super::example::Example;
    use super::*;
    use crate::clock::SEC;

    #[test]
    fn a_missing_an_old_and_a_second_history_id_are_found() {
        for ids in [&[][..], &[LOST_HISTORY_ID], &[HistoryId(7), HistoryId(8)]] {
            let mut example = Example::new();
            example.put(SEC, "a", "1", 0);
            example.history.lost_revision = Some(1);
            example.history.ids.extend(ids);
            example.breaks(PROMISE);
        }
    }

    #[test]
    fn a_revision_that_the_earlier_cluster_used_is_found() {
        let mut example = Example::new();
        example.put(SEC, "a", "1", 0);
        example.history.lost_revision = Some(1);
        example.history.ids.insert(HistoryId(7));
        example.is_good();
        example.history.lost_revision = Some(2);
        example.breaks(PROMISE);
    }
}
