//! H1: Once a write is acknowledged, no strict cache returns an older value. A request that changes nothing may be a retry, so it
//! acknowledges the last change of the prefix.

use std::collections::BTreeSet;

use tenure_replica::effect::Failure;
use tenure_state::command::Write;
use tenure_state::refusal::Refusal;

use super::{Evidence, Report, broken, revision_of};
use crate::history::{Ask, CACHED, Op};

const PROMISE: &str = "H1";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    let history = evidence.history;
    let changes = history
        .commits
        .iter()
        .filter(|(_, commit)| commit.records.iter().any(|record| record.key.starts_with(CACHED)));
    let changes: BTreeSet<i64> = changes.map(|(revision, _)| *revision).collect();
    for op in &history.ops {
        let (Some(revision), Some(recv)) = (acknowledged(evidence, op), op.recv) else { continue };
        let Some(change) = changes.range(..=revision).next_back() else { continue };
        if let Some(view) =
            history.cache_views.iter().find(|view| view.revision < *change && view.until > recv)
        {
            broken(
                report,
                PROMISE,
                format!("{view:?} lacks revision {change}, which was acknowledged: {op:?}"),
            );
        }
    }
}

/// The revision up to which the response vouches for the cached keys.
fn acknowledged(evidence: &Evidence<'_>, op: &Op) -> Option<i64> {
    match (&op.ask, &op.answer) {
        (Ask::Write(Write::Put(put)), _) if put.key.starts_with(CACHED) => revision_of(op),
        (Ask::Write(Write::DeleteRange(delete)), _) if delete.range.start().starts_with(CACHED) => {
            revision_of(op)
        }
        (Ask::Write(Write::Revoke { .. }), Some((header, Err(Failure::Refused(Refusal::LeaseNotFound))))) => {
            Some(header.revision.0)
        }
        // Unless it has deleted keys, it does not concern the prefix.
        (Ask::Write(Write::Revoke { id }), _) => revision_of(op).filter(|revision| {
            let commit = evidence.history.commits.get(revision);
            commit.is_some_and(|commit| commit.ended.iter().any(|life| life.id == *id))
                && !evidence.deleted_by_client(*revision)
        }),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::super::example::Example;
    use super::*;
    use crate::clock::{MS, SEC};
    use crate::history::CacheView;

    #[test]
    fn a_cache_that_answers_after_a_write_that_it_lacks_is_found() {
        let viewed = |behind, until| {
            let mut example = Example::new();
            let revision = example.put(SEC, "cached/a", "v", 0) - behind;
            example.history.cache_views.push(CacheView { client: 1, revision, from: 0, until });
            example
        };
        viewed(1, SEC + 2 * MS).is_good();
        viewed(0, 2 * SEC).is_good();
        viewed(1, SEC + 3 * MS).breaks(PROMISE);
    }
}
