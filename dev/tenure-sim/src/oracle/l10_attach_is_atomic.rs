//! L10: A put with a lease fails and writes nothing, or its key is deleted with the lease. A new lease and its keys are written in one
//! revision, or not at all.

use std::collections::{BTreeMap, BTreeSet};

use tenure_replica::effect::Answer;
use tenure_state::applied::Reply;
use tenure_state::command::Write;
use tenure_state::key::KeyRange;

use super::{Evidence, Report, broken, puts_of_lease};
use crate::history::Ask;

const PROMISE: &str = "L10";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    grants(evidence, report);
    let history = evidence.history;
    for (revision, commit) in &history.commits {
        for record in commit.records.iter().filter(|record| !record.lease.is_none()) {
            let mut lives = history.leases.iter().filter(|(life, _)| life.id == record.lease).peekable();
            let known = lives.peek().is_some();
            let alive = lives.any(|(_, lease)| {
                lease.end.is_none_or(|end| match end.revision {
                    Some(end) => *revision < end,
                    None => commit.at <= end.at,
                })
            });
            if known && !alive {
                let what = format!("{record:?} was put at {} on a lease that had ended", commit.at);
                broken(report, PROMISE, what);
            }
        }
    }
    let all = KeyRange::From(bytes::Bytes::from_static(&[0]));
    for (life, lease) in &history.leases {
        let Some(end) = lease.end else { continue };
        let again = history.leases.keys().any(|other| other.id == life.id && other.nth > life.nth);
        if again {
            continue;
        }
        let revision = end.revision.unwrap_or_else(|| evidence.revision_at(end.at));
        let left = evidence.versions.range(&all, revision);
        if let Some(record) = left.iter().find(|record| record.lease == life.id) {
            broken(report, PROMISE, format!("{life:?} ended at revision {revision}, but {record:?} is left"));
        }
    }
}

fn grants(evidence: &Evidence<'_>, report: &mut Report) {
    let mut written: BTreeMap<_, i64> = BTreeMap::new();
    for (revision, commit) in &evidence.history.commits {
        let of_leases = commit.records.iter().filter(|record| !record.lease.is_none());
        written
            .extend(of_leases.map(|record| ((record.lease, &record.key, record.value.inline()), *revision)));
    }
    for op in &evidence.history.ops {
        let (
            Ask::Write(Write::GrantAll(leases)),
            Some((_, Answer::Applied(Reply::GrantAll { results, .. }))),
        ) = (&op.ask, op.ok())
        else {
            continue;
        };
        for (lease, result) in leases.iter().zip(results) {
            let id = lease.terms.id;
            let puts: Vec<_> = puts_of_lease(lease).collect();
            let revisions: BTreeSet<_> =
                puts.iter().map(|(key, value)| written.get(&(id, key, *value))).collect();
            let is_right = match result {
                Ok(_) => puts.is_empty() || (revisions.len() == 1 && !revisions.contains(&None)),
                Err(_) => revisions.iter().all(Option::is_none),
            };
            if !is_right {
                broken(
                    report,
                    PROMISE,
                    format!("{lease:?} was answered {result:?}, written at {revisions:?}"),
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tenure_state::refusal::Refusal;

    use super::super::example::Example;
    use super::*;
    use crate::clock::SEC;

    #[test]
    fn a_put_on_a_dead_lease_is_found() {
        let mut example = Example::new();
        example.grant(SEC, 7, SEC);
        example.put(SEC, "a", "1", 7);
        example.ends(2 * SEC + SEC / 10, 7, &["a"]);
        example.is_good();
        example.put(3 * SEC, "b", "2", 7);
        example.breaks(PROMISE);
    }

    #[test]
    fn a_key_that_stays_behind_is_found() {
        let mut example = Example::new();
        example.grant(SEC, 7, SEC);
        example.put(SEC, "a", "1", 7);
        example.ends(2 * SEC + SEC / 10, 7, &[]);
        example.breaks(PROMISE);
    }

    #[test]
    fn a_refused_lease_whose_claim_was_written_is_found() {
        let mut example = Example::new();
        example.grant_on(SEC, 7, "r", true);
        example.ends(12 * SEC, 7, &["r/7"]);
        example.is_good();
        example.refuse_last(Refusal::ResourceHeld);
        example.breaks(PROMISE);
    }

    #[test]
    fn a_new_lease_without_its_key_is_found() {
        let mut example = Example::new();
        example.grant_on(SEC, 7, "r", true);
        example.history.commits.clear();
        example.breaks(PROMISE);
    }
}
