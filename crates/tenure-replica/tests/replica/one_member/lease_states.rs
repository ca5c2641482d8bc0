//! Counts of leases, filters by state and by a prefix of the holder, and lists of queues.

use std::cmp::Reverse;

use bytes::Bytes;
use proptest::prelude::*;
use tenure_replica::effect::{Answer, LiveCounts, QueueInfo};
use tenure_replica::input::{Consistency, Input, LeaseQuery, LeaseState, NamePart, QueueQuery, Read};
use tenure_state::State;
use tenure_state::claim::{claim_key, queue_of, resource_of};
use tenure_state::command::{Break, LeaseDetails, LeaseTerms, NewLease, Put, PutLease, Write};
use tenure_state::ids::{LeaseId, Nanos, Revision};
use tenure_state::lease::Group;
use tenure_state::record::Record;

use super::lease_table::{all, ended, live, read_while};
use super::member::{Member, delete, lease, waiting};

const RESOURCES: [&str; 4] = ["", "a", "a/b", "c"];
const HOLDERS: [&str; 4] = ["", "web", "web-1", "db"];
const LIVE: [LeaseState; 3] = [LeaseState::Active, LeaseState::Pending, LeaseState::Late];

#[derive(Clone, Debug)]
enum Step {
    Grant {
        id: i64,
        parent: i64,
        ttl_s: u64,
        grace_s: u64,
        resource: usize,
        holder: usize,
    },
    Renew(i64),
    Revoke(i64),
    /// Writes the key of a claim, on this lease or on none.
    Put {
        resource: usize,
        id: i64,
        is_attached: bool,
    },
    Delete {
        resource: usize,
        id: i64,
    },
    Wait {
        ms: u64,
    },
    Check,
}

fn step() -> impl Strategy<Value = Step> {
    let id = || 1..9_i64;
    let parent = prop_oneof![Just(0), id()];
    prop_oneof![
        6 => (id(), parent, 0..3_u64, 0..3_u64, 0..4_usize, 0..4_usize).prop_map(|(id, parent, ttl_s, grace, resource, holder)| {
            let (ttl_s, grace_s) = (if parent == 0 { ttl_s + 1 } else { ttl_s }, if ttl_s == 0 { 0 } else { 4 * grace });
            Step::Grant { id, parent, ttl_s, grace_s, resource, holder }
        }),
        3 => id().prop_map(Step::Renew),
        1 => id().prop_map(Step::Revoke),
        2 => (1..4_usize, id(), any::<bool>()).prop_map(|(resource, id, is_attached)| Step::Put { resource, id, is_attached }),
        2 => (1..4_usize, id()).prop_map(|(resource, id)| Step::Delete { resource, id }),
        2 => (0..2000_u64).prop_map(|ms| Step::Wait { ms }),
        3 => Just(Step::Check),
    ]
}

/// Many steps are refused, which changes nothing.
fn take(member: &mut Member, step: Step) {
    let key = |resource: usize, id: i64| format!("{}/{id:x}", RESOURCES[resource]);
    match step {
        Step::Grant { id, parent, ttl_s, grace_s, resource, holder } => {
            let details = LeaseDetails {
                holder: HOLDERS[holder].into(),
                resource: RESOURCES[resource].into(),
                grace: Nanos::from_secs(grace_s),
                ..LeaseDetails::default()
            };
            let terms = LeaseTerms::new(LeaseId(id), Nanos::from_secs(ttl_s)).with(details);
            drop(member.write(Write::grant_all(vec![NewLease::new(LeaseTerms {
                parent: LeaseId(parent),
                ..terms
            })])));
        }
        Step::Renew(id) => drop(member.renew(&[id])),
        Step::Revoke(id) => member.revoke(&[id]),
        Step::Put { resource, id, is_attached } => {
            drop(member.put(&key(resource, id), if is_attached { id } else { 0 }))
        }
        Step::Delete { resource, id } => drop(member.write(delete(&key(resource, id)))),
        Step::Wait { ms } => member.run(Nanos::from_millis(ms)),
        Step::Check => {
            check_leases(member);
            check_queues(member);
        }
    }
}

/// All keys below a resource, the oldest first.
fn queue(state: &State, resource: &[u8]) -> Vec<Record> {
    let page = state.range_page(&queue_of(resource), None, state.revision(), 1000).expect("the present");
    let mut keys: Vec<Record> = page.records.iter().map(|record| Record::clone(record)).collect();
    keys.sort_by_key(|record| record.create);
    keys
}

fn oldest_claim(state: &State, resource: &[u8]) -> Option<Record> {
    queue(state, resource)
        .into_iter()
        .find(|key| !key.lease.is_none() && key.key == claim_key(resource, key.lease))
}

/// The naive model. It uses no index. `None` if the lease is due, and about to end.
fn state_of(state: &State, id: LeaseId, clock: Nanos) -> Option<LeaseState> {
    let (timing, resource) = (state.lease_timing(id)?, &state.lease_terms(id)?.details().resource);
    let holds = |first: &Record| first.lease == id && first.key == claim_key(resource, id);
    let is_pending = !resource.is_empty() && !oldest_claim(state, resource).as_ref().is_some_and(holds);
    (timing.deadline > clock).then_some(match (timing.usable_until() <= clock, is_pending) {
        (true, _) => LeaseState::Late,
        (false, true) => LeaseState::Pending,
        (false, false) => LeaseState::Active,
    })
}

/// The leases that have claims, but none that is the oldest of its lock.
fn waiters(state: &State) -> Vec<i64> {
    let holds =
        |id: LeaseId, resource: Bytes| oldest_claim(state, &resource).is_some_and(|first| first.lease == id);
    let waits = |id: &LeaseId| {
        let mut resources =
            state.lease_keys(*id).into_iter().filter_map(|key| resource_of(&key, *id)).peekable();
        resources.peek().is_some() && !resources.any(|resource| holds(*id, resource))
    };
    state.lease_group(Group::All, None).filter(waits).map(|id| id.0).collect()
}

fn check_leases(member: &mut Member) {
    for (wanted, prefix) in
        LIVE.into_iter().flat_map(|state| ["", "web", "web-", "x"].map(|prefix| (state, prefix)))
    {
        let query = LeaseQuery { state: Some(wanted), holder_prefix: prefix.into(), counts: true, ..all() };
        let (page, _) = read_while(member, query, |_| {});
        let state = member.replica.state();
        let states: Option<Vec<_>> = state
            .lease_group(Group::All, None)
            .map(|id| Some((id, state_of(state, id, page.clock)?)))
            .collect();
        let Some(states) = states else { continue };
        let has_prefix =
            |id| state.lease_terms(id).is_some_and(|terms| terms.details().holder.starts_with(prefix));
        let expected = states.iter().filter(|(id, state)| *state == wanted && has_prefix(*id));
        assert_eq!(live(&page), expected.map(|(id, _)| id.0).collect::<Vec<_>>(), "{wanted:?} {prefix}");
        let [active, pending, late] =
            LIVE.map(|live| states.iter().filter(|(_, state)| *state == live).count());
        assert_eq!(page.counts, Some(LiveCounts { active, pending, late, waiting: waiters(state).len() }));
    }
    let (page, _) = read_while(member, LeaseQuery { waiting: true, ..all() }, |_| {});
    let state = member.replica.state();
    if state.leases().into_iter().all(|id| state_of(state, id, page.clock).is_some()) {
        assert_eq!(live(&page), waiters(state));
    }
    for (wanted, prefix) in
        [(LeaseState::Expired, ""), (LeaseState::Revoked, ""), (LeaseState::Expired, "web")]
    {
        let query = LeaseQuery { ended: true, state: Some(wanted), holder_prefix: prefix.into(), ..all() };
        let (page, _) = read_while(member, query, |_| {});
        let expected = member.ended.iter().rev().filter(|lease| {
            lease.cause.is_revoke() == (wanted == LeaseState::Revoked)
                && lease.terms.details().holder.starts_with(prefix)
        });
        assert_eq!(
            ended(&page),
            expected.map(|lease| lease.terms.id.0).collect::<Vec<_>>(),
            "{wanted:?} {prefix}"
        );
    }
}

/// Reads all pages. Each must take one turn.
fn queues(member: &mut Member, mut query: QueueQuery, page_count_max: usize) -> Vec<QueueInfo> {
    let mut queues = Vec::new();
    for _ in 0..page_count_max {
        let (ticket, read) = (member.ticket(), Read::Queues(Box::new(query.clone())));
        member.turn(vec![Input::Read { ticket, read, consistency: Consistency::Serializable }]);
        let Some(Ok(Answer::Queues(page))) = member.answer(ticket) else { panic!("no answer to {query:?}") };
        assert!(page.queues.len() <= query.limit);
        queues.extend(page.queues);
        let Some(next) = page.next else { break };
        query.from = Some(next);
    }
    queues
}

fn check_queues(member: &mut Member) {
    for (prefix, contended, limit) in
        [("", false, 1), ("a", false, 9), ("a/", false, 1), ("", true, 1), ("a", true, 2)]
    {
        let found = queues(
            member,
            QueueQuery { prefix: prefix.into(), part: NamePart::default(), contended, limit, from: None },
            9,
        );
        let state = member.replica.state();
        let describe = |resource: &'static str| {
            let keys = queue(state, resource.as_bytes());
            let is_claim = |key: &&Record| resource_of(&key.key, key.lease).is_some_and(|of| of == resource);
            let first = keys.iter().find(is_claim)?;
            Some(QueueInfo {
                resource: resource.into(),
                claim_count: keys.iter().filter(is_claim).count(),
                key_count: keys.len(),
                token: first.create,
                lease: first.lease,
                holder: state.lease_terms(first.lease)?.details().holder.clone(),
            })
        };
        let mut expected: Vec<_> =
            RESOURCES.into_iter().filter(|name| name.starts_with(prefix)).filter_map(describe).collect();
        if contended {
            expected.retain(|queue| queue.claim_count > 1);
            expected.sort_by_key(|queue| Reverse(queue.claim_count));
        }
        assert_eq!(found, expected, "{prefix:?} {contended}");
    }
}

proptest! {
    #[test]
    fn filters_counts_and_queues_agree_with_a_naive_model(steps in prop::collection::vec(step(), 1..80)) {
        let mut member = Member::start();
        steps.into_iter().chain([Step::Check]).for_each(|step| take(&mut member, step));
    }
}

/// A turn looks at 8,000 leases or keys.
#[test]
fn only_the_first_count_reads_all_leases_that_can_be_late_or_pending() {
    let mut member = Member::start();
    let held = |id: i64, lock: i64| {
        let (holder, resource) = (format!("web-{id}"), Bytes::from(format!("locks/{lock:05}")));
        lease(id, LeaseDetails { holder, resource, grace: Nanos::from_secs(60), ..LeaseDetails::default() })
    };
    for ids in (1..=20_000).collect::<Vec<_>>().chunks(1000) {
        member.grant_all(ids.iter().map(|id| held(*id, *id)).collect());
    }
    let counted = LeaseQuery { counts: true, limit: 1, ..all() };
    let (page, turns) = read_while(&mut member, counted.clone(), |_| {});
    assert_eq!(
        (page.counts, turns > 10),
        (Some(LiveCounts { active: 20_000, pending: 0, late: 0, waiting: 0 }), true)
    );

    member.grant_all(vec![held(30_000, 19_000)]);
    let cases = [
        (LeaseQuery { state: Some(LeaseState::Pending), ..counted.clone() }, vec![30_000]),
        (LeaseQuery { state: Some(LeaseState::Late), ..counted.clone() }, vec![]),
        (LeaseQuery { state: Some(LeaseState::Active), ..counted.clone() }, vec![1]),
        (LeaseQuery { holder_prefix: "web-1999".into(), ..counted.clone() }, vec![1999]),
        (LeaseQuery { holder_prefix: "web-".into(), ..counted }, vec![1]),
    ];
    for (query, expected) in cases {
        let (page, turns) = read_while(&mut member, query.clone(), |_| {});
        let counts = Some(LiveCounts { active: 20_000, pending: 1, late: 0, waiting: 1 });
        assert_eq!((live(&page), page.counts, turns), (expected, counts, 1), "{query:?}");
    }
    for (prefix, contended, count) in [("", false, 100), ("locks/19", false, 100), ("", true, 1)] {
        let query = QueueQuery {
            prefix: prefix.into(),
            part: NamePart::default(),
            contended,
            limit: 100,
            from: None,
        };
        assert_eq!(queues(&mut member, query, 1).len(), count);
    }
}

#[test]
fn a_count_finishes_although_a_long_queue_changes_in_each_turn() {
    let mut member = Member::start();
    for ids in (1..=12_000).collect::<Vec<_>>().chunks(1000) {
        member.grant_all(ids.iter().map(|id| waiting(*id, "locks/x")).collect());
    }
    let (mut holders, counted) = (1.., LeaseQuery { counts: true, ids: vec![LeaseId(-1)], ..all() });
    read_while(&mut member, counted.clone(), |member| {
        member.ask(Write::Revoke { id: LeaseId(holders.next().expect("there is no end")) });
    });
    member.run(Nanos::from_millis(50));
    let pending = member.replica.state().lease_count() - 1;
    assert_eq!(
        member.leases(counted).counts,
        Some(LiveCounts { active: 1, pending, late: 0, waiting: pending })
    );
}

fn set(member: &mut Member, key: &str, value: &'static str, lease: i64) {
    let (key, lease) = (Bytes::copy_from_slice(key.as_bytes()), PutLease::Set(LeaseId(lease)));
    member
        .write(Write::put(Put { key, value: Some(value.into()), lease, prev: false }))
        .expect("the lease exists");
}

/// The leases 1, 2, … queue for the lock `x` with these values.
fn queued(values: &[&'static str]) -> Member {
    let mut member = Member::start();
    for (id, value) in (1..).zip(values) {
        member.grant(id, Nanos::from_secs(60));
        set(&mut member, &format!("x/{id}"), value, id);
    }
    member
}

/// The list, the filter and the count must agree.
#[track_caller]
fn assert_waiting(member: &mut Member, expected: &[i64]) {
    let page = member.leases(LeaseQuery { counts: true, ..all() });
    let marked = page.live.iter().filter(|lease| lease.is_waiting).map(|lease| lease.row.terms.id.0);
    assert_eq!(marked.collect::<Vec<_>>(), expected);
    assert_eq!(page.counts.map(|counts| counts.waiting), Some(expected.len()));
    assert_eq!(live(&member.leases(LeaseQuery { waiting: true, ..all() })), expected);
}

#[test]
fn shared_claims_wait_only_behind_an_exclusive_one() {
    let mut member = queued(&["\0shared", "\0shared", "", "\0shared"]);
    assert_waiting(&mut member, &[3, 4]);
    member.revoke(&[1, 2]);
    assert_waiting(&mut member, &[4]);
    set(&mut member, "y/4", "", 4);
    assert_waiting(&mut member, &[]);
}

#[test]
fn a_semaphore_has_as_many_holders_as_permits() {
    let mut member = queued(&["\0permitted"; 3]);
    assert_waiting(&mut member, &[2, 3]);
    for (permits, expected) in [("2", &[3][..]), ("9", &[]), ("0", &[2, 3]), ("many", &[2, 3])] {
        set(&mut member, "x", permits, 0);
        assert_waiting(&mut member, expected);
    }
}

#[test]
fn ephemeral_claims_share_the_permits_in_their_value() {
    let mut member =
        queued(&["\0permitted 2", "\0permitted 2", "\0permitted 2", "\0permitted 3", "\0permitted 2"]);
    set(&mut member, "x", "9", 0);
    assert_waiting(&mut member, &[3, 4, 5]);
    member.revoke(&[1, 2]);
    assert_waiting(&mut member, &[4, 5]);
    for malformed in ["\0permitted 0", "\0permitted 02", "\0permitted +2", "\0permitted "] {
        assert_waiting(&mut queued(&[malformed; 2]), &[2]);
    }
}

#[test]
fn a_claim_waits_for_the_rw_mutex_of_etcd_but_not_for_locks_with_longer_names() {
    let mut member = Member::start();
    let reader = "x/read/1700000000000000000";
    member.grant(9, Nanos::from_secs(60));
    for (key, value) in [(reader, ""), ("x/read/17", ""), ("x/y/9", ""), ("x/y\0next", ""), ("x/y", "3")] {
        set(&mut member, key, value, 9);
    }
    member.grant_all(vec![waiting(1, "x")]);
    assert_waiting(&mut member, &[1]);
    member.write(delete(reader)).expect("it is deleted");
    assert_waiting(&mut member, &[]);
}

#[test]
fn an_ended_lease_is_found_by_the_lock_that_was_taken_from_it() {
    let mut member = queued(&["", ""]);
    let claim = Break {
        resource: "x".into(),
        lease: LeaseId(1),
        token: Revision(2),
        reason: "stuck".into(),
        reason_lease: LeaseId::NONE,
    };
    member.write(Write::Break(claim)).expect("it is allowed");
    assert_waiting(&mut member, &[]);
    member.revoke(&[1]);
    for (resource, expected) in [("x", vec![1]), ("y", vec![])] {
        assert_eq!(
            ended(&member.leases(LeaseQuery { ended: true, resource: resource.into(), ..all() })),
            expected
        );
    }
}

#[test]
fn parts_of_names_are_found_in_any_case_over_several_turns() {
    let mut member = Member::start();
    let held = |id: &i64| {
        let (holder, resource) = (format!("Zoë@node-{id}."), Bytes::from(format!("locks/Order-{id}.")));
        lease(*id, LeaseDetails { holder, resource, ..LeaseDetails::default() })
    };
    for ids in (1..=10_000).collect::<Vec<_>>().chunks(1000) {
        member.grant_all(ids.iter().map(held).collect());
    }
    let with = |text, ended| LeaseQuery { part: NamePart::new(text), ended, ..all() };
    let (page, turns) = read_while(&mut member, with("Ë@NODE-9999.", false), |_| {});
    assert_eq!((live(&page), turns > 1), (vec![9999], true));
    let part = NamePart::new("ORDER-9999.");
    let query = QueueQuery { prefix: Bytes::new(), part, contended: false, limit: 9, from: None };
    let (ticket, read) = (member.ticket(), Read::Queues(Box::new(query)));
    member.turn(vec![Input::Read { ticket, read, consistency: Consistency::Serializable }]);
    member.run(Nanos::from_millis(10));
    let Some(Ok(Answer::Queues(page))) = member.answer(ticket) else { panic!("no answer") };
    assert_eq!(page.queues.iter().map(|queue| queue.lease.0).collect::<Vec<_>>(), [9999]);

    member.put("secret", 7).unwrap();
    member.revoke(&[7, 8]);
    for (text, expected) in [("node-7.", vec![7]), ("order-8", vec![8]), ("secret", vec![])] {
        assert_eq!(ended(&member.leases(with(text, true))), expected, "{text}");
    }
}

#[test]
fn pages_can_be_sorted_by_deadline() {
    let mut member = Member::start();
    for (id, ttl_s) in [(1, 50), (2, 20), (3, 40), (4, 20), (5, 10)] {
        member.grant(id, Nanos::from_secs(ttl_s));
    }
    let mut query = LeaseQuery { by_deadline: true, limit: 2, ..all() };
    for expected in [&[5, 2][..], &[4, 3], &[1]] {
        let page = member.leases(query.clone());
        assert_eq!(live(&page), expected);
        query.after = page.next;
    }
    assert_eq!(query.after, None);
}
