//! L19: A lease that was requested only if its resource is free is granted only then, and refused only if another claim is in its queue. No page
//! of the lease table shows two holders of a resource.

use std::collections::BTreeSet;
use std::sync::Arc;

use tenure_replica::effect::Answer;
use tenure_state::applied::Reply;
use tenure_state::claim::{claim_key, queue_of};
use tenure_state::command::Write;
use tenure_state::record::Record;
use tenure_state::refusal::Refusal;

use super::{Evidence, Report, broken};
use crate::history::Ask;

const PROMISE: &str = "L19";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    for op in &evidence.history.ops {
        match (&op.ask, op.ok()) {
            (
                Ask::Write(Write::GrantAll(leases)),
                Some((_, Answer::Applied(Reply::GrantAll { results, revision }))),
            ) => {
                for (lease, result) in leases.iter().zip(results).filter(|(lease, _)| lease.only_if_free) {
                    let resource = &lease.terms.details().resource;
                    let id = lease.terms.id;
                    // A lease that waited holds its resource only after the revision of its token.
                    let holds = evidence.holds.get(resource).into_iter().flatten();
                    let mut at_once = holds.filter(|hold| hold.lease == id && hold.revision == hold.token);
                    let queue = queue_of(resource);
                    // The response does not say after which of the other leases this one was refused.
                    let mut revisions = revision.0 - leases.len() as i64..=revision.0;
                    let counts_claims =
                        evidence.history.counts_claims_after.is_some_and(|after| after < *revisions.start());
                    let blocks = |record: &Arc<Record>| {
                        !counts_claims || record.key == claim_key(resource, record.lease)
                    };
                    let is_wrong = match result {
                        Ok(_) => at_once.next().is_none(),
                        Err(Refusal::ResourceHeld) => {
                            revisions.all(|at| !evidence.versions.range(&queue, at).iter().any(blocks))
                        }
                        Err(_) => false,
                    };
                    if is_wrong {
                        broken(report, PROMISE, format!("{lease:?} at {revision}: {result:?}"));
                    }
                }
            }
            (_, Some((_, Answer::LeaseTable(page)))) => {
                let claims = page.live.iter().flat_map(|lease| &lease.claims);
                let mut held = BTreeSet::new();
                for claim in claims.filter(|claim| claim.ahead == 0) {
                    if !held.insert(&claim.resource) {
                        broken(report, PROMISE, format!("two holders of {:?}: {page:?}", claim.resource));
                    }
                }
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use tenure_replica::effect::{Claim, LeaseInfo, LeasePage};
    use tenure_replica::input::{Consistency, Read};
    use tenure_state::applied::LeaseRow;
    use tenure_state::command::LeaseTerms;
    use tenure_state::ids::{LeaseId, Nanos, Revision};

    use super::super::example::Example;
    use super::*;
    use crate::clock::SEC;

    #[test]
    fn a_second_holder_is_found() {
        let mut example = Example::new();
        example.grant_on(SEC, 7, "r", true);
        example.ends(12 * SEC, 7, &["r/7"]);
        example.is_good();
        example.grant_on(13 * SEC, 8, "r", false);
        example.grant_on(14 * SEC, 9, "r", true);
        example.breaks(PROMISE);
    }

    #[test]
    fn a_refusal_of_a_free_resource_is_found() {
        let mut example = Example::new();
        example.grant_on(SEC, 7, "r", true);
        example.history.commits.clear();
        example.refuse_last(Refusal::ResourceHeld);
        example.breaks(PROMISE);
    }

    #[test]
    fn a_page_with_two_holders_is_found() {
        let mut example = Example::new();
        let lease = |id: i64, ahead| LeaseInfo {
            place: id.into(),
            row: LeaseRow::root(LeaseTerms::new(LeaseId(id), Nanos(SEC)), Nanos(0)),
            usable_until: Nanos(SEC),
            claims: vec![Claim { resource: "r".into(), token: Revision(id), ahead }],
            claims_omitted: false,
            is_waiting: false,
            first_key: "".into(),
            cache_revision: tenure_state::ids::Revision::ZERO,
            key_count: 1,
            keys: Vec::new(),
        };
        let mut answer = |live| {
            let page = LeasePage { live, ..LeasePage::default() };
            let read = Read::LeaseTable(Box::default());
            let ask = Ask::Read(read, Consistency::Serializable);
            example.op(ask, SEC, 2 * SEC, Some(Ok(Answer::LeaseTable(page))));
            example.report()
        };
        assert_eq!(answer(vec![lease(1, 0), lease(2, 1)]), []);
        assert_eq!(answer(vec![lease(1, 0), lease(2, 0)])[0].promise, PROMISE);
    }
}
