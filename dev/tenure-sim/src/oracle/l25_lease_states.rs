//! L25: A page of the lease table has only leases with the requested state and holder. Its counts are those of the leases in the table.

use tenure_replica::effect::{Answer, LeaseInfo, LeasePage, LiveCounts};
use tenure_replica::input::{LeaseState, Read};

use super::{Evidence, Report, broken};
use crate::history::Ask;

const PROMISE: &str = "L25";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    for op in &evidence.history.ops {
        let (Ask::Read(Read::LeaseTable(query), _), Some((_, Answer::LeaseTable(page)))) = (&op.ask, op.ok())
        else {
            continue;
        };
        let is_wanted = |lease: &LeaseInfo| {
            query.state.is_none_or(|state| state == lease.state(page.clock))
                && lease.row.terms.details().holder.starts_with(&query.holder_prefix)
                && query.part.is_in(lease.row.terms.details().holder.as_bytes())
        };
        if !page.live.iter().all(is_wanted) {
            broken(report, PROMISE, format!("{query:?} does not match {page:?}"));
        }
        if query.by_deadline && page.is_atomic && !page.live.is_sorted_by_key(|lease| lease.usable_until) {
            broken(report, PROMISE, format!("the page is not sorted by deadline: {page:?}"));
        }
        // Queries with counts have no conditions. The state of a lease that is due is not defined.
        let is_whole = page.is_atomic
            && page.next.is_none()
            && page.live.iter().all(|lease| lease.row.deadline > page.clock);
        if is_whole && page.counts.is_some_and(|counts| counts != count(page)) {
            broken(report, PROMISE, format!("the counts are not {:?}: {page:?}", count(page)));
        }
    }
}

fn count(page: &LeasePage) -> LiveCounts {
    let of = |state| page.live.iter().filter(|lease| lease.state(page.clock) == state).count();
    LiveCounts {
        active: of(LeaseState::Active),
        pending: of(LeaseState::Pending),
        late: of(LeaseState::Late),
        waiting: page.live.iter().filter(|lease| lease.is_waiting).count(),
    }
}

#[cfg(test)]
mod tests {
    use tenure_replica::input::{Consistency, LeaseQuery};
    use tenure_state::applied::LeaseRow;
    use tenure_state::command::LeaseTerms;
    use tenure_state::ids::{LeaseId, Nanos};

    use super::super::example::Example;
    use super::*;
    use crate::clock::SEC;

    /// A history in which the table has one active lease.
    fn answered(query: LeaseQuery, counts: Option<LiveCounts>) -> Example {
        let lease = LeaseInfo {
            place: 1.into(),
            row: LeaseRow::root(LeaseTerms::new(LeaseId(1), Nanos(SEC)), Nanos(0)),
            usable_until: Nanos(SEC),
            claims: Vec::new(),
            claims_omitted: false,
            is_waiting: false,
            first_key: "".into(),
            cache_revision: tenure_state::ids::Revision::ZERO,
            key_count: 0,
            keys: Vec::new(),
        };
        let page = LeasePage { live: vec![lease], counts, is_atomic: true, ..LeasePage::default() };
        let ask = Ask::Read(Read::LeaseTable(Box::new(query)), Consistency::Serializable);
        let mut example = Example::new();
        example.op(ask, SEC, 2 * SEC, Some(Ok(Answer::LeaseTable(page))));
        example
    }

    #[test]
    fn a_lease_that_does_not_match_is_found() {
        let with = |state| LeaseQuery { state: Some(state), ..LeaseQuery::default() };
        answered(with(LeaseState::Active), None).is_good();
        answered(with(LeaseState::Late), None).breaks(PROMISE);
        answered(LeaseQuery { holder_prefix: "c".into(), ..LeaseQuery::default() }, None).breaks(PROMISE);
    }

    #[test]
    fn a_wrong_count_is_found() {
        answered(LeaseQuery::default(), Some(LiveCounts { active: 1, pending: 0, late: 0, waiting: 0 }))
            .is_good();
        answered(LeaseQuery::default(), Some(LiveCounts { active: 0, pending: 1, late: 0, waiting: 0 }))
            .breaks(PROMISE);
    }
}
