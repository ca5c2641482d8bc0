//! Strict caches and the other writes of their format, at followers and across changes of the leader.

use tenure_replica::effect::{Answer, Failure};
use tenure_replica::formats;
use tenure_replica::input::Input;
use tenure_state::applied::Reply;
use tenure_state::command::{BOUNDED_FORMAT, Break, Compare, LeaseDetails, LeaseTerms, NewLease, Txn, Write};
use tenure_state::ids::{LeaseId, MemberId, Revision};
use tenure_state::refusal::Refusal;

use super::hand::{Cluster, ms, put};

fn allow() -> Write {
    Write::AllowCaches { prefix: "a/".into(), is_allowed: true }
}

/// Grants a holder-only lease for 4 s. Its renewal ID is the negative of its ID.
fn grant(id: i64, cache_prefix: Option<&str>) -> Write {
    let cache_prefix = cache_prefix.map(|prefix| prefix.as_bytes().into());
    let details = LeaseDetails { renewal_id: LeaseId(-id), cache_prefix, ..LeaseDetails::default() };
    Write::grant_all(vec![NewLease::new(LeaseTerms::new(LeaseId(id), ms(4000)).with(details))])
}

fn has_left(id: i64, ms: i64) -> Write {
    Write::txn(Txn { compare: vec![Compare::of_lease(LeaseId(id), ms)], ..Txn::default() })
}

/// Lease 1 caches `a/`. Returns the leader and the followers.
fn cached() -> (Cluster, MemberId, Vec<MemberId>) {
    let mut cluster = Cluster::of(3);
    let leader = cluster.leader();
    for write in [allow(), grant(1, Some("a/"))] {
        assert!(cluster.write(leader, write).is_ok());
    }
    let followers = cluster.others(leader);
    (cluster, leader, followers)
}

#[test]
fn a_confirmation_at_one_member_ends_the_waits_at_all() {
    let (mut cluster, _, followers) = cached();
    let writes: Vec<_> = cluster
        .ids()
        .into_iter()
        .map(|via| (via, cluster.ask(via, |ticket| Input::Write { ticket, write: put("a/k", 0) })))
        .collect();
    let answered = |cluster: &mut Cluster| {
        cluster.run(ms(100));
        writes.iter().filter(|(via, write)| cluster.nodes[via].answers.contains_key(write)).count()
    };
    assert_eq!(answered(&mut cluster), 0);
    for (revision, count) in [(2, 1), (4, 3)] {
        cluster.ask(followers[0], |ticket| Input::Confirm {
            ticket,
            renewal_id: LeaseId(-1),
            revision: Revision(revision),
        });
        assert_eq!(answered(&mut cluster), count);
    }
}

#[test]
fn a_change_of_the_leader_neither_shortens_nor_prolongs_the_wait() {
    let (mut cluster, leader, followers) = cached();
    let (via, start) = (followers[0], cluster.now);
    let write = cluster.ask(via, |ticket| Input::Write { ticket, write: put("a/k", 0) });
    cluster.run(ms(3000));
    cluster.isolate(leader);
    assert!(cluster.answer(via, write).is_ok());
    let took = cluster.now - start;
    assert!((ms(4000)..ms(4050)).contains(&took), "{took}");
}

#[test]
fn a_follower_renews_a_holder_only_lease_only_by_its_renewal_id() {
    let (mut cluster, _, followers) = cached();
    assert!(cluster.write(followers[0], grant(2, None)).is_ok());
    assert_eq!(cluster.renew(followers[0], 2), Err(Refusal::PermissionDenied.into()));
    assert_eq!(cluster.renew(followers[0], -2), Ok(Some(ms(4000))));
}

/// The clock in the state can be a second old.
#[test]
fn a_comparison_of_a_lease_has_the_time_of_the_leader() {
    let (mut cluster, leader, followers) = cached();
    let deadline = cluster.now + ms(4000);
    for via in [leader, followers[0]] {
        cluster.run(ms(300));
        for (more_ms, expected) in [(50, false), (-50, true)] {
            let left_ms = (deadline - cluster.now).as_millis().cast_signed();
            let answer = cluster.write(via, has_left(1, left_ms + more_ms));
            assert!(
                matches!(&answer, Ok(Answer::Applied(Reply::Txn(txn))) if txn.succeeded == expected),
                "{answer:?}"
            );
        }
    }
    cluster.assert_equal();
}

#[test]
fn the_writes_of_the_format_are_refused_until_all_members_know_it() {
    let mut cluster = Cluster::with(3, |config| {
        let is_older = config.member == MemberId(3) && config.life == 1;
        config.entry_format = if is_older { BOUNDED_FORMAT } else { formats::NEWEST };
    });
    let writes = [
        allow(),
        grant(1, Some("a/")),
        grant(2, None),
        has_left(2, 0),
        Write::Break(Break {
            resource: "r".into(),
            lease: LeaseId(2),
            token: Revision(2),
            reason: String::new(),
            reason_lease: LeaseId::NONE,
        }),
        Write::Release { ids: vec![LeaseId(2)], reason: String::new(), renewal_ids: vec![LeaseId(-2)] },
    ];
    cluster.leader();
    for via in [MemberId(1), MemberId(2)] {
        for write in writes.clone() {
            assert_eq!(cluster.write(via, write).map(drop), Err(Failure::OldMembers { member: MemberId(3) }));
        }
        assert!(cluster.put(via, "k", 0).is_ok(), "all else goes on");
    }
    assert_eq!(cluster.nodes[&MemberId(2)].replica.state().format(), BOUNDED_FORMAT);
    cluster.kill(MemberId(3));
    cluster.restart(MemberId(3));
    cluster.until("all use the new format", |cluster| {
        cluster.nodes.values().all(|node| node.replica.state().format() == formats::NEWEST)
    });
    let via = cluster.follower();
    for write in writes {
        assert!(cluster.write(via, write).is_ok());
    }
    cluster.assert_equal();
}
