//! A1: Users read, watch and write only keys for which they have permission, and are not refused while they have it.

use std::collections::BTreeMap;

use bytes::Bytes;
use tenure_replica::effect::{Answer, Failure};
use tenure_replica::input::{Consistency, Read};
use tenure_state::key::KeyRange;
use tenure_state::refusal::Refusal;

use super::{Evidence, Report, broken, puts};
use crate::history::{Ask, Op, Right, Seen};

const PROMISE: &str = "A1";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    let history = evidence.history;
    if history.users.is_empty() {
        return;
    }
    // Each value is written only once.
    let commits = history.commits.iter();
    let written: BTreeMap<&Bytes, (i64, u64)> = commits
        .flat_map(|(revision, commit)| {
            commit.records.iter().map(|record| (record.value.inline(), (*revision, commit.at)))
        })
        .collect();
    let rights_of = |client: usize| {
        let user = history.users.get(&client);
        history.rights.iter().filter(move |right| user == Some(&right.user))
    };
    let mut allow = |client: usize, key: &Bytes, revision: i64, at: u64, what: &str| {
        let mut rights = rights_of(client).filter(|right| right.range.contains(key));
        if history.users.contains_key(&client) && !rights.any(|right| may_have_allowed(right, revision, at)) {
            let user = history.users[&client];
            broken(report, PROMISE, format!("{user} {what} {key:?} at {revision} without permission"));
        }
    };
    for op in &history.ops {
        for (key, value) in puts(op) {
            if let Some((revision, at)) = written.get(value) {
                allow(op.client, &key, *revision, *at, "wrote");
            }
        }
        // A member that has just joined knows no users, but no keys either.
        if let (Some(key), Some((_, Answer::Page(page))), Some(recv)) = (read_key(op), op.ok(), op.recv)
            && !page.records.is_empty()
        {
            allow(op.client, key, page.at.0, recv, "read");
        }
    }
    for watch in &history.watches {
        for (at, seen) in &watch.seen {
            let Seen::Events { events, .. } = seen else { continue };
            for event in events {
                allow(watch.client, &event.record.key, event.record.at.main.0, *at, "saw");
            }
        }
    }
    for op in history.ops.iter().filter(|op| is_denied(op)) {
        let written = puts(op).into_iter().map(|(key, _)| key);
        let keys: Vec<Bytes> = written.chain(read_key(op).cloned()).collect();
        let must_allow = |right: &Right| keys.iter().any(|key| right.range.contains(key));
        if rights_of(op.client).any(|right| must_allow(right) && must_have_allowed(right, op)) {
            broken(report, PROMISE, format!("a user was refused with permission: {op:?}"));
        }
    }
}

/// The key that a linearizable read asks for, or a read of a member that may be behind but has answered.
fn read_key(op: &Op) -> Option<&Bytes> {
    let Ask::Read(Read::Range(range), consistency) = &op.ask else { return None };
    let KeyRange::One(key) = &range.range else { return None };
    (*consistency == Consistency::Linearizable || op.ok().is_some()).then_some(key)
}

fn is_denied(op: &Op) -> bool {
    matches!(op.answer, Some((_, Err(Failure::Refused(Refusal::PermissionDenied)))))
}

fn may_have_allowed(right: &Right, revision: i64, at: u64) -> bool {
    right.from.is_some_and(|from| from <= at) && right.until.is_none_or(|until| revision <= until)
}

/// Whether the user had the permission from before the request until after the response.
fn must_have_allowed(right: &Right, op: &Op) -> bool {
    let is_before_end = right.ending.is_none_or(|ending| op.recv.is_some_and(|recv| recv < ending));
    right.given.is_some_and(|given| given < op.send) && is_before_end
}

#[cfg(test)]
mod tests {
    use tenure_state::command::{Put, PutLease, Write};
    use tenure_state::ids::LeaseId;
    use tenure_state::key::KeyRange;

    use super::super::example::Example;
    use super::*;
    use crate::clock::{MS, SEC};
    use crate::history::Ask;

    /// `ann` may write `a` from second 2 on, and until revision 3.
    fn example() -> Example {
        let mut example = Example::new();
        example.history.users.insert(0, "ann");
        example.history.rights.push(Right {
            user: "ann",
            range: KeyRange::One("a".into()),
            from: Some(2 * SEC),
            given: Some(2 * SEC + MS),
            ending: Some(6 * SEC),
            until: Some(3),
        });
        example.put(3 * SEC, "a", "1", 0);
        example.put(4 * SEC, "a", "2", 0);
        example.is_good();
        example
    }

    #[test]
    fn writes_without_permission_are_found() {
        let mut late = example();
        late.put(7 * SEC, "a", "3", 0);
        late.breaks(PROMISE);
        let mut other = example();
        other.history.rights[0].until = None;
        other.put(5 * SEC, "a", "3", 0);
        other.is_good();
        other.put(5 * SEC + 9 * MS, "b", "4", 0);
        other.breaks(PROMISE);
        let mut early = example();
        early.history.rights[0].from = Some(5 * SEC);
        early.breaks(PROMISE);
    }

    #[test]
    fn reads_and_events_without_permission_are_found() {
        let mut example = example();
        example.history.rights[0].until = Some(2);
        example.breaks(PROMISE);
        example.history.rights[0].until = Some(3);
        let events = example.events([3]);
        let watch = example.watch(4 * SEC, 3, vec![Seen::Created { revision: 3 }, events]);
        example.history.watches[watch].over = Some(7 * SEC);
        example.is_good();
        let revision = example.written(8 * SEC, &[("a", Some("6"), 0)]);
        let events = example.events([revision]);
        example.history.watches[watch].seen.push((8 * SEC, events));
        example.breaks(PROMISE);
    }

    #[test]
    fn a_refusal_of_a_user_with_permission_is_found() {
        let refuse = |send| {
            let mut example = example();
            let lease = PutLease::Set(LeaseId::NONE);
            let put = Put { key: "a".into(), value: Some("5".into()), lease, prev: false };
            let refused = Some(Err(Failure::Refused(Refusal::PermissionDenied)));
            example.op(Ask::Write(Write::put(put)), send, send + MS, refused);
            example
        };
        refuse(SEC).is_good();
        refuse(6 * SEC).is_good();
        refuse(5 * SEC).breaks(PROMISE);
    }
}
