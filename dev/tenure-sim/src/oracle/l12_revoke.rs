//! L12: Once a revoke is acknowledged, the keys are deleted, and no renewal or revoke of the lease succeeds. Leases that are revoked together
//! end in one revision.

use std::collections::BTreeSet;

use tenure_state::command::Write;
use tenure_state::key::KeyRange;

use super::{Evidence, Report, Said, broken};
use crate::history::{Ask, LeaseLife};

const PROMISE: &str = "L12";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    let all = KeyRange::From(bytes::Bytes::from_static(&[0]));
    for (life, told) in &evidence.told {
        let revoked = told.iter().find_map(|said| match said.what {
            Said::Revoked { revision } => Some((said.op, said.recv, revision)),
            _ => None,
        });
        let Some((op, recv, revision)) = revoked else { continue };
        let left = evidence.versions.range(&all, revision);
        if let Some(record) = left.iter().find(|record| record.lease == life.id) {
            broken(report, PROMISE, format!("{life:?} was revoked at {revision}, but {record:?} is left"));
        }
        for said in told.iter().filter(|said| said.op != op && said.send > recv) {
            if matches!(said.what, Said::Acked(_) | Said::Revoked { .. }) {
                broken(report, PROMISE, format!("{life:?} was revoked by {recv}, then {said:?}"));
            }
        }
    }
    together(evidence, report);
}

fn together(evidence: &Evidence<'_>, report: &mut Report) {
    for (index, op) in evidence.history.ops.iter().enumerate() {
        let Ask::Write(Write::RevokeAll { ids, .. }) = &op.ask else { continue };
        let ended_by_it = |life: &LeaseLife| {
            let told = evidence.told.get(life).into_iter().flatten();
            told.clone().any(|said| said.op == index && matches!(said.what, Said::Revoked { .. }))
        };
        let lives = ids.iter().map(|id| LeaseLife { id: *id, nth: op.nth }).filter(ended_by_it);
        // Leases without keys end without a revision.
        let revisions: BTreeSet<i64> =
            lives.filter_map(|life| evidence.history.leases.get(&life)?.end?.revision).collect();
        if revisions.len() > 1 {
            broken(report, PROMISE, format!("{ids:?} were revoked together, and ended at {revisions:?}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use tenure_replica::effect::Answer;
    use tenure_state::applied::Reply;
    use tenure_state::ids::{LeaseId, Revision};

    use super::super::example::Example;
    use super::*;
    use crate::clock::{MS, SEC};

    fn revoked() -> Example {
        let mut example = Example::new();
        example.grant(SEC, 7, 9 * SEC);
        example.put(SEC, "a", "1", 7);
        example.ends(2 * SEC + MS, 7, &["a"]);
        example.revoke(2 * SEC, 7, 3);
        example
    }

    #[test]
    fn a_renewal_after_it_is_found() {
        let mut example = revoked();
        example.is_good();
        example.renew(3 * SEC, 7, Some(SEC));
        example.breaks(PROMISE);
    }

    #[test]
    fn a_key_that_is_left_is_found() {
        let mut example = revoked();
        example.put(2 * SEC, "b", "2", 7);
        example.revoke(3 * SEC, 7, 4);
        example.breaks(PROMISE);
    }

    #[test]
    fn leases_that_are_revoked_together_and_end_apart_are_found() {
        let mut example = Example::new();
        for (id, key) in [(7, "a"), (8, "b")] {
            example.grant(SEC, id, 9 * SEC);
            example.put(SEC, key, key, id);
        }
        example.ends(2 * SEC + MS, 7, &["a"]);
        let revision = example.ends(2 * SEC + MS, 8, &["b"]).expect("it had a key");
        let revoke = |ids: &[i64]| {
            let ids = ids.iter().copied().map(LeaseId).collect();
            Ask::Write(Write::RevokeAll { ids, reason: String::new() })
        };
        let reply = Reply::RevokeAll { not_found: Vec::new(), revision: Revision(revision) };
        example.op(revoke(&[7]), 2 * SEC, 3 * SEC, Some(Ok(Answer::Applied(reply.clone()))));
        example.op(revoke(&[8]), 2 * SEC, 3 * SEC, Some(Ok(Answer::Applied(reply))));
        example.is_good();
        example.history.ops.pop();
        example.history.ops.last_mut().expect("it was just added").ask = revoke(&[7, 8]);
        example.breaks(PROMISE);
    }
}
