//! Pages of the lease table.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use tenure_replica::effect::{Answer, LeasePage};
use tenure_replica::input::{Consistency, Input, LeaseQuery, Read};
use tenure_state::command::{LeaseDetails, LeaseTerms, NewLease, Op, Put, PutLease, Txn, Write};
use tenure_state::ids::{LeaseId, Nanos, Revision};

use super::member::{Member, delete, lease, waiting};

/// All leases that exist.
pub fn all() -> LeaseQuery {
    LeaseQuery { limit: 10_000, ..LeaseQuery::default() }
}

pub fn live(page: &LeasePage) -> Vec<i64> {
    page.live.iter().map(|lease| lease.row.terms.id.0).collect()
}

pub fn ended(page: &LeasePage) -> Vec<i64> {
    page.ended.iter().map(|lease| lease.terms.id.0).collect()
}

/// How many are ahead of each lease in the queue for this resource.
fn places(page: &LeasePage, resource: &str) -> Vec<(i64, usize)> {
    let claims = page.live.iter().flat_map(|lease| {
        let id = lease.row.terms.id.0;
        lease.claims.iter().filter(|claim| claim.resource == resource).map(move |claim| (id, claim.ahead))
    });
    claims.collect()
}

pub fn below(parent: i64, lease: NewLease) -> NewLease {
    NewLease { terms: LeaseTerms { parent: LeaseId(parent), ..lease.terms }, ..lease }
}

#[test]
fn a_page_has_the_leases_that_fulfil_all_conditions() {
    let mut member = Member::start();
    let held = |id, holder: &str, resource: &'static str, key: &'static str| {
        let details =
            LeaseDetails { holder: holder.into(), resource: resource.into(), ..LeaseDetails::default() };
        NewLease { keys: vec![(key.into(), "v".into())], ..lease(id, details) }
    };
    let untimed = NewLease::new(LeaseTerms::new(LeaseId(4), Nanos::ZERO));
    member.grant_all(vec![
        held(1, "ann", "locks/x", "data/1"),
        held(2, "bob", "locks/x", "other/2"),
        below(1, held(3, "ann", "", "data/3")),
        below(3, untimed),
    ]);
    // As a client of etcd's API does it.
    member.grant(5, Nanos::from_secs(60));
    member.put("locks/y/5", 5).expect("a put on a living lease");

    let ids = |ids: &[i64]| LeaseQuery { ids: ids.iter().copied().map(LeaseId).collect(), ..all() };
    let on = |resource: &'static str| LeaseQuery { resource: resource.into(), ..all() };
    let of = |holder: &str| LeaseQuery { holder: holder.into(), ..all() };
    let with = |key_prefix: &'static str| LeaseQuery { key_prefix: key_prefix.into(), ..all() };
    let tree = |parent| LeaseQuery { parent: LeaseId(parent), ..all() };
    let cases: [(LeaseQuery, &[i64], &[i64]); 17] = [
        (all(), &[1, 2, 3, 4, 5], &[4, 3, 1, 2, 5]),
        (ids(&[5, 9, 2]), &[2, 5], &[2, 5]),
        (ids(&[9]), &[], &[]),
        (on("locks/x"), &[1, 2], &[1, 2]),
        (on("locks/y"), &[5], &[5]),
        (on("locks"), &[], &[]),
        (of("ann"), &[1, 3], &[3, 1]),
        (with("data/"), &[1, 3], &[3, 1]),
        (with("data/3"), &[3], &[3]),
        (with("dat"), &[1, 3], &[3, 1]),
        (LeaseQuery { with_claims: true, ..all() }, &[1, 2, 3, 5], &[3, 1, 2, 5]),
        (tree(1), &[3, 4], &[4, 3]),
        (tree(3), &[4], &[4]),
        (tree(2), &[], &[]),
        (LeaseQuery { resource: "locks/x".into(), ..of("bob") }, &[2], &[2]),
        (LeaseQuery { ids: ids(&[1, 4]).ids, ..tree(1) }, &[4], &[4]),
        (LeaseQuery { key_prefix: "other".into(), ..of("ann") }, &[], &[]),
    ];
    for (query, expected, _) in &cases {
        assert_eq!(live(&member.leases(query.clone())), *expected, "{query:?}");
    }
    for id in [5, 2, 1] {
        member.revoke(&[id]);
    }
    assert_eq!(live(&member.leases(all())), []);
    for (query, _, expected) in cases {
        let query = LeaseQuery { ended: true, ..query };
        assert_eq!(ended(&member.leases(query.clone())), expected, "{query:?}");
    }
}

#[test]
fn a_lease_is_shown_with_its_times_its_keys_and_its_place() {
    let mut member = Member::start();
    let details =
        LeaseDetails { grace: Nanos::from_secs(30), ..waiting(1, "locks/x").terms.details().clone() };
    let child = NewLease::new(LeaseTerms::new(LeaseId(2), Nanos::ZERO));
    member.grant_all(vec![lease(1, details), below(1, child), waiting(3, "locks/x")]);
    // Pages of keys are full with a thousand.
    for n in 0..2000 {
        member.put(&format!("k{n:04}"), 1).expect("a put on a living lease");
    }
    member.run(Nanos::from_secs(10));
    let page = member.leases(LeaseQuery { keys: true, ..all() });
    let [first, child, next] = &page.live[..] else { panic!("{page:?}") };
    let left = first.usable_until - page.clock;
    assert!(left < Nanos::from_secs(50) && left > Nanos::from_secs(30), "{left}: without the grace period");
    assert_eq!(child.usable_until, first.usable_until, "it ends with its parent");
    assert_eq!((first.key_count, first.keys.len(), child.key_count), (2001, 2001, 0));
    assert!(first.keys.is_sorted() && first.keys.last().is_some_and(|key| key == "locks/x/1"));
    assert_eq!(places(&page, "locks/x"), [(1, 0), (3, 1)]);
    assert!(!first.is_pending() && !child.is_pending() && next.is_pending());
    let key = member.replica.state().key(b"locks/x/3").expect("it is there").create;
    assert_eq!(next.claims[0].token, key);

    member.write(delete("locks/x/1")).expect("a delete");
    let page = member.leases(all());
    assert!(page.live[0].is_pending() && page.live[0].keys.is_empty(), "it lost its claim");
    assert!(!page.live[2].is_pending());
}

#[test]
fn the_queue_for_a_resource_comes_in_its_order_and_counts_only_its_claims() {
    let mut member = Member::start();
    member.put("locks/x/config", 0).expect("a put");
    member.grant_all(vec![waiting(9, "locks/x/nested"), waiting(7, "locks/x"), waiting(8, "locks/x")]);
    // Two claims of one revision.
    let puts = [6, 5].map(|id| {
        member.grant(id, Nanos::from_secs(60));
        let (key, lease) = (format!("locks/x/{id}").into(), PutLease::Set(LeaseId(id)));
        Op::Put(Put { key, value: Some(Bytes::new()), lease, prev: false })
    });
    member.write(Write::txn(Txn { success: puts.into(), ..Txn::default() })).expect("the leases live");

    let queue = LeaseQuery { resource: "locks/x".into(), ..all() };
    let page = member.leases(queue.clone());
    assert_eq!(places(&page, "locks/x"), [(7, 0), (8, 1), (5, 2), (6, 3)]);
    let first = member.leases(LeaseQuery { limit: 1, ..queue.clone() });
    assert_eq!(live(&first), [7]);
    let rest = member.leases(LeaseQuery { after: first.next, ..queue.clone() });
    assert_eq!(places(&rest, "locks/x"), [(8, 1), (5, 2), (6, 3)]);
    assert_eq!(rest.next, None);

    member.revoke(&[7]);
    assert_eq!(places(&member.leases(queue), "locks/x"), [(8, 0), (5, 1), (6, 2)]);
}

#[test]
fn claims_of_one_revision_are_on_successive_pages_in_the_order_of_their_names() {
    let mut member = Member::start();
    let puts = [0x9, 0x10, 0xa].map(|id| {
        member.grant(id, Nanos::from_secs(60));
        let (key, lease) = (format!("locks/x/{id:x}").into(), PutLease::Set(LeaseId(id)));
        Op::Put(Put { key, value: Some(Bytes::new()), lease, prev: false })
    });
    member.write(Write::txn(Txn { success: puts.into(), ..Txn::default() })).expect("the leases live");
    member.grant_all(vec![waiting(1, "locks/x")]);
    for limit in 1..=4 {
        let (mut query, mut seen) = (LeaseQuery { resource: "locks/x".into(), limit, ..all() }, Vec::new());
        loop {
            let page = member.leases(query.clone());
            seen.extend(places(&page, "locks/x"));
            let Some(next) = page.next else { break };
            query.after = Some(next);
        }
        assert_eq!(seen, [(0x10, 0), (0x9, 1), (0xa, 2), (1, 3)], "{limit} on a page");
    }
}

/// Reads a page, and does something in each turn until it is complete. Returns the number of turns, too.
pub fn read_while(
    member: &mut Member,
    query: LeaseQuery,
    mut work: impl FnMut(&mut Member),
) -> (LeasePage, usize) {
    let ticket = member.ticket();
    let read = Read::LeaseTable(Box::new(query));
    member.turn(vec![Input::Read { ticket, read, consistency: Consistency::Serializable }]);
    for turns in 1..1000 {
        if let Some(answer) = member.answer(ticket) {
            let Ok(Answer::LeaseTable(page)) = answer else { panic!("{answer:?}") };
            return (page, turns);
        }
        work(member);
        member.turn(Vec::new());
        member.sync();
    }
    panic!("it never ends");
}

/// Leases come and go between the pages and while they are read. History that a page needs is deleted.
#[test]
fn a_lease_that_stays_is_on_exactly_one_page() {
    let mut member = Member::start();
    let stays = |id: i64| id % 3 == 0;
    for ids in (1..=12_000).collect::<Vec<_>>().chunks(1000) {
        member.grant_all(ids.iter().map(|id| waiting(*id, "locks/x")).collect());
    }
    let mut next_gone = 1;
    let mut change = |member: &mut Member| {
        let gone: Vec<LeaseId> =
            (next_gone..).filter(|id| !stays(*id)).step_by(7).take(20).map(LeaseId).collect();
        let new = gone.iter().map(|id| waiting(20_000 + id.0, "locks/x")).collect();
        next_gone = gone.last().expect("twenty").0 + 1;
        member.ask(Write::RevokeAll { ids: gone, reason: String::new() });
        member.ask(Write::grant_all(new));
        member.ask(Write::compact(member.replica.state().revision()));
    };
    for resource in ["", "locks/x"] {
        let mut seen = Vec::new();
        let mut after = None;
        loop {
            let query = LeaseQuery { resource: resource.into(), limit: 2500, after, ..all() };
            let (page, _) = read_while(&mut member, query, &mut change);
            assert!(page.live.len() <= 2500);
            seen.extend(live(&page));
            after = page.next;
            if after.is_none() {
                break;
            }
            change(&mut member);
        }
        assert!(seen.is_sorted_by(|a, b| a < b), "in the order of their IDs, which is that of the queue");
        let stayed = seen.into_iter().filter(|id| *id <= 12_000 && stays(*id));
        assert!(stayed.eq((1..=12_000).filter(|id| stays(*id))));
    }
}

#[test]
fn a_page_never_shows_two_holders_of_a_resource() {
    const RESOURCES: [&str; 3] = ["locks/a", "locks/b", "locks/c"];
    let mut member = Member::start();
    for ids in (1..=12_000_usize).collect::<Vec<_>>().chunks(1000) {
        let leases = ids.iter().map(|id| waiting(*id as i64, RESOURCES[id % RESOURCES.len()]));
        member.grant_all(leases.collect());
    }
    let mut holders = 1..;
    let (page, turns) = read_while(&mut member, all(), |member| {
        // The holders of all resources end, so each has another one in each turn.
        let ids = holders.by_ref().take(RESOURCES.len()).map(LeaseId).collect();
        member.ask(Write::RevokeAll { ids, reason: String::new() });
    });
    assert!(turns > 2, "{turns} turns for what is too much for that");
    for resource in RESOURCES {
        let places = places(&page, resource);
        let ahead: BTreeSet<usize> = places.iter().map(|(_, ahead)| *ahead).collect();
        assert_eq!(ahead.len(), places.len(), "two leases are at the same place");
    }
    let page = member.leases(all());
    let holders = page.live.iter().filter(|lease| !lease.is_pending()).count();
    assert_eq!(holders, RESOURCES.len(), "each resource has one now");
}

#[test]
fn a_page_has_no_lease_that_ended_while_it_was_read() {
    let mut member = Member::start();
    for ids in (1..=12_000).collect::<Vec<_>>().chunks(1000) {
        member.grant_all(ids.iter().map(|id| waiting(*id, "locks/x")).collect());
    }
    // The lease is described in the first turn. Its place in the queue takes more.
    let ticket = member.ticket();
    let read = Read::LeaseTable(Box::new(LeaseQuery { ids: vec![LeaseId(1), LeaseId(2)], ..all() }));
    member.ask(Write::Revoke { id: LeaseId(1) });
    member.turn(vec![Input::Read { ticket, read, consistency: Consistency::Serializable }]);
    assert!(member.replica.state().lease(LeaseId(1)).is_some());
    member.sync();
    member.run(Nanos::from_millis(50));
    let Some(Ok(Answer::LeaseTable(page))) = member.answer(ticket) else { panic!("reads are answered") };
    assert_eq!((live(&page), page.is_atomic), (vec![2], false));
}

#[test]
fn no_lease_is_shown_while_its_keys_are_being_deleted() {
    let mut member = Member::start();
    let keys = |from: usize| (from..from + 5000).map(|n| (format!("k{n:05}").into(), Bytes::new())).collect();
    let tree = [(1, 0), (2, 5000)].map(|(id, from)| {
        let lease = NewLease { keys: keys(from), ..lease(id, LeaseDetails::default()) };
        below(id - 1, lease)
    });
    member.grant_all(tree.into());
    let revocation = member.ask(Write::Revoke { id: LeaseId(1) });
    member.sync();
    assert!(member.answer(revocation).is_none(), "it takes several turns");
    let query = LeaseQuery { ids: vec![LeaseId(1), LeaseId(2)], key_prefix: "k".into(), ..all() };
    let (page, turns) = read_while(&mut member, query, |_| {});
    assert!(turns > 1);
    assert_eq!(live(&page), []);
}

#[test]
fn ended_leases_come_in_pages_and_outlive_a_restart() {
    let mut member = Member::start();
    member.turn(vec![Input::Date { unix_ms: 1_700_000_000_000 }]);
    for id in 1..=5 {
        member.grant_all(vec![waiting(id, "locks/x")]);
        member.run(Nanos::from_secs(1));
        member.revoke(&[id]);
    }
    let query = |after| LeaseQuery { ended: true, limit: 2, after, ..all() };
    let pages = |member: &mut Member| {
        let first = member.leases(query(None));
        let second = member.leases(query(first.next));
        let last = member.leases(query(second.next));
        assert_eq!(last.next, None);
        [first, second, last].map(|page| page.ended)
    };
    let before = pages(&mut member);
    let ids: Vec<Vec<i64>> =
        before.iter().map(|page| page.iter().map(|lease| lease.terms.id.0).collect()).collect();
    assert_eq!(ids, [vec![5, 4], vec![3, 2], vec![1]]);
    let dates: BTreeMap<i64, u64> =
        before.iter().flatten().map(|lease| (lease.terms.id.0, lease.unix_ms)).collect();
    for (id, date) in dates {
        let after_ms = date - 1_700_000_000_000;
        assert!((1000..1100).contains(&(after_ms / id as u64)), "{after_ms} ms for lease {id}");
    }
    assert!(before.iter().flatten().all(|lease| lease.keys[0].token > Revision::ZERO));
    let mut member = member.crash();
    assert_eq!(pages(&mut member), before);
}

#[test]
fn many_ended_leases_are_read_over_several_turns() {
    let mut member = Member::start();
    for ids in (1..=12_000).collect::<Vec<_>>().chunks(1000) {
        member.grant_all(ids.iter().map(|id| waiting(*id, "locks/x")).collect());
        member.revoke(ids);
    }
    let query = LeaseQuery { ended: true, key_prefix: "locks/x/2ee0".into(), ..all() };
    let (page, turns) = read_while(&mut member, query, |_| {});
    assert_eq!((ended(&page), turns > 1), (vec![0x2ee0], true));
    assert_eq!(page.next, None);
}

/// A lease with a holder and a key, like a web session.
fn session(id: i64, holder: &str, directory: &str) -> NewLease {
    let keys = vec![(format!("{directory}/{id:06}.").into(), Bytes::new())];
    NewLease { keys, ..lease(id, LeaseDetails { holder: holder.into(), ..LeaseDetails::default() }) }
}

/// A turn looks at 8,000 leases or keys.
#[test]
fn other_leases_do_not_delay_a_list() {
    let mut member = Member::start();
    let ids: Vec<i64> = (1..=30_000).collect();
    for ids in ids.chunks(1000) {
        member.grant_all(ids.iter().map(|id| session(*id, "web", "sessions")).collect());
    }
    member.grant_all(vec![waiting(40_000, "locks/x"), below(40_000, session(40_001, "db", "services/db"))]);
    let cases = [
        (LeaseQuery { ids: vec![LeaseId(40_000)], ..all() }, 40_000),
        (LeaseQuery { with_claims: true, ..all() }, 40_000),
        (LeaseQuery { resource: "locks/x".into(), ..all() }, 40_000),
        (LeaseQuery { holder: "db".into(), ..all() }, 40_001),
        (LeaseQuery { key_prefix: "services/db/".into(), ..all() }, 40_001),
        (LeaseQuery { parent: LeaseId(40_000), ..all() }, 40_001),
    ];
    let first = |query| (LeaseQuery { limit: 1, after: Some(20_000.into()), ..query }, 20_001);
    let common = [all(), LeaseQuery { key_prefix: "sessions/".into(), ..all() }].map(first);
    for (query, id) in cases.iter().chain(&common) {
        let (page, turns) = read_while(&mut member, query.clone(), |_| {});
        assert_eq!((live(&page), turns), (vec![*id], 1), "{query:?}");
    }
    member.revoke(&[40_000]);
    ids.chunks(1000).for_each(|ids| member.revoke(ids));
    for (query, id) in cases {
        let (page, turns) = read_while(&mut member, LeaseQuery { ended: true, ..query.clone() }, |_| {});
        assert_eq!((ended(&page), turns), (vec![id], 1), "{query:?}");
    }
}

/// Which source finishes first depends on the conditions and the size of the pages.
#[test]
fn all_sources_of_a_search_find_the_same_leases() {
    let mut member = Member::start();
    // The order of the IDs is not that of the keys.
    let id = |n: i64| n * 7919 % 9001 + 2;
    let (holder, directory) = (|n| ["a", "b", "b"][n as usize % 3], |n| if n % 4 == 0 { "x" } else { "y" });
    let parent = |n| {
        if n < 1500 {
            1
        } else if n < 3000 {
            id(n - 1500)
        } else {
            0
        }
    };
    member.grant(1, Nanos::from_secs(3600));
    for numbers in (0..9000).collect::<Vec<_>>().chunks(1000) {
        let lease = |&n| NewLease {
            keys: vec![(format!("{}/{n:06}.", directory(n)).into(), Bytes::new())],
            ..below(parent(n), session(id(n), holder(n), ""))
        };
        member.grant_all(numbers.iter().map(lease).collect());
    }
    for (limit, conditions) in
        [100, 1000, 10_000].into_iter().flat_map(|limit| (1..8).map(move |n| (limit, n)))
    {
        let [by_holder, by_key, by_parent] = [1, 2, 4].map(|bit| conditions & bit != 0);
        let mut query = LeaseQuery {
            holder: if by_holder { "a" } else { "" }.into(),
            key_prefix: if by_key { "x/" } else { "" }.into(),
            parent: LeaseId(by_parent.into()),
            limit,
            ..all()
        };
        let mut seen = Vec::new();
        loop {
            let (page, _) = read_while(&mut member, query.clone(), |_| {});
            seen.extend(live(&page));
            let Some(next) = page.next else { break };
            query.after = Some(next);
        }
        let matches = |&n: &i64| {
            (!by_holder || holder(n) == "a") && (!by_key || directory(n) == "x") && (!by_parent || n < 3000)
        };
        let expected: BTreeSet<i64> = (0..9000).filter(matches).map(id).collect();
        assert!(seen.into_iter().eq(expected), "{query:?}");
    }
}

#[test]
fn keys_that_are_not_requested_do_not_delay_a_list() {
    let mut member = Member::start();
    let keys = (0..10_000).map(|n| (format!("k{n:05}").into(), Bytes::new())).collect();
    member.grant_all(vec![NewLease { keys, ..waiting(1, "locks/x") }]);
    let (page, turns) = read_while(&mut member, all(), |_| {});
    assert_eq!((places(&page, "locks/x"), page.live[0].key_count, turns), (vec![(1, 0)], 10_001, 1));
}

#[test]
fn a_page_ends_when_its_names_fill_a_response() {
    let mut member = Member::start();
    for id in 1..=6 {
        let keys = vec![(id.to_string().repeat(1 << 20).into(), Bytes::new())];
        member.grant_all(vec![NewLease { keys, ..lease(id, LeaseDetails::default()) }]);
    }
    let page = member.leases(LeaseQuery { keys: true, ..all() });
    assert_eq!((live(&page), page.next), (vec![1, 2, 3, 4], Some(4.into())));
}
