//! L23: A watch of the lease table receives each lease that ended after its position, also if it continues on another member. It also learns
//! which waiting leases now hold their resources.

use std::collections::{BTreeMap, BTreeSet};

use tenure_replica::effect::{Answer, LeaseChanges};
use tenure_replica::input::{LeaseCursor, Read};
use tenure_state::ids::LeaseId;

use super::{Evidence, Report, broken};
use crate::history::{Ask, LeaseLife};

const PROMISE: &str = "L23";
/// A response is about at most this many changes, and as many ended leases. The next one continues.
const CHANGES_MAX: u64 = 1_000;

/// What a watch received since the last time when it knew everything.
struct Watch {
    /// The watch knows all changes up to this revision.
    revision: i64,
    live: BTreeSet<LeaseId>,
}

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    // By connection. After a broken one, only the ended leases are complete.
    let mut watches: BTreeMap<u64, Watch> = BTreeMap::new();
    for op in &evidence.history.ops {
        let Ask::Read(Read::LeaseChanges { cursor, .. }, _) = &op.ask else { continue };
        let Some((header, Answer::LeaseChanges(changes))) = op.ok() else { continue };
        ended(evidence, *cursor, changes, report);
        let revision = header.revision.0;
        let starts = cursor.change.is_none();
        if starts && changes.is_lost {
            broken(report, PROMISE, format!("nothing is missing after {cursor:?}: {changes:?}"));
        }
        // Changes may be lost if the member installs a snapshot.
        if starts || changes.is_lost {
            watches.insert(op.connection, Watch { revision, live: BTreeSet::new() });
            continue;
        }
        let Some(watch) = watches.get_mut(&op.connection) else { continue };
        watch.live.extend(&changes.live);
        let is_complete = changes.ended.len() < CHANGES_MAX as usize
            && changes.cursor.change < cursor.change.map(|change| change + CHANGES_MAX);
        if is_complete {
            for id in new_holders(evidence, watch.revision, revision).difference(&watch.live) {
                let what = format!("lease {id} holds its resource by {revision}, and {op:?} does not say so");
                broken(report, PROMISE, what);
            }
            *watch = Watch { revision, live: BTreeSet::new() };
        }
    }
}

fn ended(evidence: &Evidence<'_>, cursor: LeaseCursor, changes: &LeaseChanges, report: &mut Report) {
    // A watch without a position starts with the current one.
    let from = if cursor.ended == 0 { changes.cursor.ended } else { cursor.ended };
    let after = evidence.history.ended.range(from + 1..);
    let expected = after.take_while(|(number, _)| **number <= changes.cursor.ended);
    // Leases that are not kept have no number.
    let told = changes.ended.iter().filter(|lease| lease.number > 0);
    if !told.eq(expected.map(|(_, (_, lease))| lease)) {
        broken(report, PROMISE, format!("these are not the leases that ended after {cursor:?}: {changes:?}"));
    }
}

/// The leases that waited for their resource, got it after revision `from`, and still exist at revision `to`.
fn new_holders(evidence: &Evidence<'_>, from: i64, to: i64) -> BTreeSet<LeaseId> {
    let leases = &evidence.history.leases;
    let mut holders = BTreeSet::new();
    for (resource, holds) in &evidence.holds {
        for hold in holds.iter().filter(|hold| (from + 1..=to).contains(&hold.revision)) {
            let lease = leases.get(&LeaseLife { id: hold.lease, nth: 1 });
            let exists = lease.is_some_and(|lease| {
                let end = lease.end.and_then(|end| end.revision);
                lease.details.resource == **resource && end.is_none_or(|end| end > to)
            });
            if exists && hold.token < hold.revision {
                holders.insert(hold.lease);
            }
        }
    }
    holders
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tenure_replica::input::Consistency;
    use tenure_state::applied::EndCause;
    use tenure_state::ids::Nanos;

    use super::super::example::Example;
    use super::*;
    use crate::clock::SEC;

    fn cursor(change: Option<u64>, ended: u64) -> LeaseCursor {
        LeaseCursor { change, ended }
    }

    /// One lease waits for another. The watch starts before the first one ends.
    fn watched(live: &[i64], with_ended: bool) -> Example {
        let mut example = Example::new();
        example.grant_on(SEC, 7, "r", false);
        example.grant_on(2 * SEC, 8, "r", false);
        let answer = |example: &mut Example, at, from, to, live: &[i64], ended| {
            let live = live.iter().map(|id| LeaseId(*id)).collect();
            let changes = LeaseChanges {
                cursor: to,
                clock: Nanos(at),
                live,
                passed: [].into(),
                ended,
                hidden: [].into(),
                is_lost: false,
            };
            let read = Read::LeaseChanges { cursor: from, ids: Arc::default(), key_prefix: None };
            let ask = Ask::Read(read, Consistency::Serializable);
            example.op(ask, at, at + SEC, Some(Ok(Answer::LeaseChanges(changes))));
        };
        answer(&mut example, 3 * SEC, cursor(None, 0), cursor(Some(3), 1), &[], Vec::new());
        example.ends(12 * SEC, 7, &["r/7"]);
        example.keeps(7, EndCause::NotRenewed);
        let ended = example.history.ended.values().map(|(_, lease)| Arc::clone(lease));
        let ended = ended.filter(|_| with_ended).collect();
        answer(&mut example, 12 * SEC, cursor(Some(3), 1), cursor(Some(4), 2), live, ended);
        example.ends(13 * SEC, 8, &["r/8"]);
        example.keeps(8, EndCause::NotRenewed);
        example
    }

    #[test]
    fn a_lease_whose_end_is_left_out_is_found() {
        watched(&[8], true).is_good();
        watched(&[8], false).breaks(PROMISE);
    }

    #[test]
    fn a_new_holder_that_is_left_out_is_found() {
        watched(&[], true).breaks(PROMISE);
    }
}
