//! M3: After a restore, all new revisions, and so all new fencing tokens, are above those of the earlier cluster, and below 2^53.
//! The members of a cluster have one history ID, and a restore gives them a new one. A restored cluster grants no lock at first.

use tenure_state::jump::REVISION_LIMIT;

use super::{Evidence, Report, broken};
use crate::history::{LOCK_WAIT, LOST_HISTORY_ID};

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
    // The lease clock may be 0.05 % fast.
    if let Some(hold) =
        evidence.history.lock_holds.iter().find(|hold| hold.from < LOCK_WAIT - LOCK_WAIT / 1000)
    {
        broken(
            report,
            PROMISE,
            format!("client {} had the lock {} ns after the restore", hold.client, hold.from),
        );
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
    use crate::history::LockHold;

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
    fn a_lock_right_after_a_restore_is_found() {
        let mut example = Example::new();
        example.history.lost_revision = Some(1);
        example.history.lock_holds.push(LockHold { client: 0, token: 2, from: SEC, until: 2 * SEC });
        example.breaks(PROMISE);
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
