//! L22: Each lease that ended is in the lease table once, unless it was to be forgotten: in the order of the ends, with the right cause, and
//! the same on all members. The oldest ones are dropped when the list exceeds its limit in bytes, and no sooner.

use std::collections::BTreeMap;

use tenure_replica::effect::Answer;
use tenure_state::applied::{EndCause, EndedLease};
use tenure_state::command::Write;
use tenure_state::{FIRST_POSITION, KEPT_BYTES_MAX};

use super::{Evidence, Report, Said, broken};
use crate::history::{Ask, Finding, LeaseLife};

const PROMISE: &str = "L22";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    let history = evidence.history;
    for finding in &history.findings {
        if let Finding::EndedDiffer { number } = finding {
            broken(report, PROMISE, format!("members keep different leases with number {number}"));
        }
    }
    let mut kept: BTreeMap<LeaseLife, &EndedLease> = BTreeMap::new();
    let mut last = None;
    for (expected, (number, (life, lease))) in (FIRST_POSITION + 1..).zip(&history.ended) {
        let order = Some(lease.ended_at);
        if *number != expected || order < last || kept.insert(*life, lease).is_some() {
            broken(report, PROMISE, format!("{life:?} is in the wrong place, {expected}: {lease:?}"));
        }
        last = order;
    }
    for (life, lease) in history.leases.iter().filter(|(_, lease)| !lease.details.forget) {
        let since = history.keeps_ended_since.unwrap_or(u64::MAX);
        if lease.end.is_some_and(|end| end.at > since) && !kept.contains_key(life) {
            broken(report, PROMISE, format!("{life:?} is missing among the ended leases: {lease:?}"));
        }
    }
    for (life, lease) in &kept {
        if !is_right(evidence, *life, lease) {
            broken(report, PROMISE, format!("{life:?} did not end like this: {lease:?}"));
        }
    }
    size(evidence, report);
    pages(evidence, report);
}

fn size(evidence: &Evidence<'_>, report: &mut Report) {
    let history = evidence.history;
    let fits_from = |first: u64| {
        history.ended.range(first..).map(|(_, (_, lease))| lease.bytes()).sum::<u64>() <= KEPT_BYTES_MAX
    };
    if let Some(number) = history.last_dropped.filter(|number| fits_from(*number)) {
        broken(report, PROMISE, format!("ended lease {number} was dropped, although it fits"));
    }
    if !fits_from(history.last_dropped.map_or(0, |number| number + 1)) {
        broken(report, PROMISE, "the ended leases exceed their limit in bytes".to_owned());
    }
}

/// Whether the cause matches the requests of clients, the lease clock and the parent.
fn is_right(evidence: &Evidence<'_>, life: LeaseLife, lease: &EndedLease) -> bool {
    let history = evidence.history;
    let Some(end) = history.leases.get(&life).and_then(|lease| lease.end) else { return false };
    let told = evidence.told.get(&life).into_iter().flatten();
    let is_revoked = told.clone().any(|said| matches!(said.what, Said::Revoked { .. }));
    let is_due = lease.deadline <= lease.ended_at;
    let is_over = lease.terms.lifetime_end(lease.granted_at) <= lease.deadline;
    let with_parent = || {
        let parent = evidence.lineage(life).get(1).and_then(|parent| history.leases.get(parent)?.end);
        parent.is_some_and(|parent| parent.at == end.at)
    };
    match &lease.cause {
        EndCause::NotRenewed => is_due && !is_over && !is_revoked,
        EndCause::LifetimeOver => is_due && is_over && !is_revoked,
        EndCause::ParentExpired => with_parent() && !is_revoked,
        EndCause::ParentRevoked => with_parent() && evidence.is_voluntary(life, end.at),
        EndCause::Revoked { reason } => history.ops.iter().any(|op| {
            let asks = match &op.ask {
                Ask::Write(Write::Revoke { id }) => *id == life.id && reason.is_empty(),
                Ask::Write(Write::RevokeAll { ids, reason: given }) => {
                    ids.contains(&life.id) && **given == **reason
                }
                Ask::Write(Write::AllowCaches { is_allowed: false, .. }) => lease.terms.is_cache(),
                _ => false,
            };
            asks && op.send <= end.at && op.may_have_happened()
        }),
        EndCause::Exited { .. } => history.ops.iter().any(|op| {
            let asks = matches!(&op.ask, Ask::Write(Write::Exit(exit)) if exit.id == life.id);
            asks && op.send <= end.at && op.may_have_happened()
        }),
        EndCause::Released { .. } => history.ops.iter().any(|op| {
            let asks = matches!(&op.ask, Ask::Write(Write::Release { ids, .. }) if ids.contains(&life.id));
            asks && op.send <= end.at && op.may_have_happened()
        }),
    }
}

/// A page shows successive leases, newest first.
fn pages(evidence: &Evidence<'_>, report: &mut Report) {
    for op in &evidence.history.ops {
        let Some((_, Answer::LeaseTable(page))) = op.ok() else { continue };
        let Some(first) = page.ended.first() else { continue };
        let known = evidence.history.ended.range(..=first.number).rev().map(|(_, (_, lease))| lease);
        if !known.take(page.ended.len()).eq(&page.ended) {
            broken(report, PROMISE, format!("a page that never was: {page:?}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tenure_replica::effect::LeasePage;
    use tenure_replica::input::{Consistency, Read};

    use super::super::example::Example;
    use super::*;
    use crate::clock::{MS, SEC};

    fn two_ends() -> Example {
        let mut example = Example::new();
        example.history.keeps_ended_since = Some(SEC);
        example.grant(SEC, 7, 2 * SEC);
        example.grant(SEC, 8, 20 * SEC);
        example.ends(3 * SEC + 2 * MS, 7, &[]);
        example.keeps(7, EndCause::NotRenewed);
        example.revoke(5 * SEC, 8, 1);
        example.ends(5 * SEC + MS, 8, &[]);
        example
    }

    #[test]
    fn a_missing_lease_is_found() {
        let mut example = two_ends();
        example.breaks(PROMISE);
        example.keeps(8, EndCause::Revoked { reason: "".into() });
        example.is_good();
    }

    #[test]
    fn a_lease_that_is_dropped_too_early_or_too_late_is_found() {
        let mut example = two_ends();
        let first = FIRST_POSITION + 1;
        example.keeps(8, EndCause::Revoked { reason: "".into() });
        example.history.last_dropped = Some(first);
        example.breaks(PROMISE);
        let (_, lease) = example.history.ended.get_mut(&first).unwrap();
        Arc::make_mut(lease).revoked_by = Some("x".repeat(KEPT_BYTES_MAX as usize).into());
        example.is_good();
        example.history.last_dropped = None;
        example.breaks(PROMISE);
    }

    #[test]
    fn a_wrong_cause_is_found() {
        for cause in [EndCause::NotRenewed, EndCause::ParentExpired, EndCause::Revoked { reason: "x".into() }]
        {
            let mut example = two_ends();
            example.keeps(8, cause);
            example.breaks(PROMISE);
        }
    }

    #[test]
    fn a_page_with_a_gap_is_found() {
        let mut example = two_ends();
        example.keeps(8, EndCause::Revoked { reason: "".into() });
        let ended: Vec<_> = example.history.ended.values().rev().map(|(_, lease)| lease.clone()).collect();
        let mut answer = |ended| {
            let page = LeasePage { ended, ..LeasePage::default() };
            let ask = Ask::Read(Read::LeaseTable(Box::default()), Consistency::Linearizable);
            example.op(ask, 6 * SEC, 7 * SEC, Some(Ok(Answer::LeaseTable(page))));
            example.report()
        };
        assert_eq!(answer(ended.clone()), []);
        assert_eq!(answer(vec![ended[0].clone(), ended[0].clone()])[0].promise, PROMISE);
    }
}
