//! Entries of a newer format are logged once all members can apply them.

use std::collections::BTreeMap;

use tenure_replica::effect::{Answer, Failure};
use tenure_replica::entry::Proposal;
use tenure_replica::input::Input;
use tenure_replica::{Config, formats};
use tenure_state::applied::{EndCause, Granted, Reply};
use tenure_state::command::{AuthChange, Command, LEASES_FORMAT, LeaseTerms, NewLease, Renewal, Write};
use tenure_state::ids::{LeaseId, MemberId, Nanos};

use super::hand::{Cluster, Disk, add, ms};

/// The format before [`LEASES_FORMAT`].
const OLDER: u32 = LEASES_FORMAT - 1;
const NEWEST: u32 = formats::NEWEST;

/// What the leader knows about the formats of the members.
fn known(cluster: &mut Cluster) -> Vec<(u64, u32)> {
    let leader = cluster.leader();
    let formats = cluster.status(leader).entry_formats;
    formats.into_iter().map(|(member, format)| (member.0, format)).collect()
}

/// The formats to which the log of this member switches.
fn switches(cluster: &Cluster, id: MemberId) -> Vec<u32> {
    let appends = cluster.nodes[&id].disk.appends.iter();
    let entries: BTreeMap<u64, _> =
        appends.flat_map(|append| &append.entries).map(|entry| (entry.index, &entry.data)).collect();
    let commands =
        entries.into_values().map(|data| Proposal::decode(data.clone()).map(|entry| entry.command));
    commands
        .filter_map(|command| match command {
            Ok(Command::UseFormat { format, .. }) => Some(format),
            _ => None,
        })
        .collect()
}

fn assert_switched(cluster: &mut Cluster) {
    cluster.until("all use the new format", |cluster| {
        cluster.nodes.values().all(|node| node.replica.state().format() == NEWEST)
    });
    for id in cluster.ids() {
        assert_eq!(switches(cluster, id), [NEWEST], "member {id}");
        assert!(cluster.nodes[&id].replica.state().history_id().is_some(), "member {id}");
    }
}

fn lease(id: i64) -> NewLease {
    NewLease::new(LeaseTerms::new(LeaseId(id), Nanos::from_secs(60)))
}

/// Needs the new format.
fn grant_all(id: i64) -> Write {
    Write::grant_all(vec![lease(id)])
}

/// Makes a member the leader.
fn lead(cluster: &mut Cluster, id: u64) -> MemberId {
    let to = MemberId(id);
    while cluster.leader() != to {
        let leader = cluster.leader();
        cluster.ask(leader, |ticket| Input::MoveLeader { ticket, to });
        cluster.run(ms(100));
    }
    to
}

/// All members can apply the lowest of these formats.
#[test]
fn every_member_knows_which_entry_formats_the_others_can_apply() {
    // Each member is upgraded when it restarts.
    let upgrade = |config: &mut Config| {
        config.entry_format = if config.life == 1 { formats::OLDEST } else { formats::NEWEST };
    };
    let mut cluster = Cluster::with(3, upgrade);
    assert_eq!(known(&mut cluster), [(1, 1), (2, 1), (3, 1)]);
    for id in 1..=3 {
        cluster.kill(MemberId(id));
        let expected: Vec<_> = (1..=3).map(|other| (other, if other < id { NEWEST } else { 1 })).collect();
        assert_eq!(known(&mut cluster), expected, "a stopped member may come back as an older version");
        cluster.restart(MemberId(id));
    }
    assert_eq!(known(&mut cluster), [(1, NEWEST), (2, NEWEST), (3, NEWEST)]);

    let leader = cluster.leader();
    assert!(cluster.write(leader, add(4, true)).is_ok());
    assert_eq!(
        known(&mut cluster),
        [(1, NEWEST), (2, NEWEST), (3, NEWEST), (4, 1)],
        "a learner that never started"
    );
    cluster.run(ms(300));
    let (leader, follower) = (cluster.status(leader), cluster.follower());
    assert_eq!(cluster.status(follower).entry_formats, leader.entry_formats);
}

#[test]
fn the_new_format_is_used_once_the_last_member_is_upgraded_and_logged_once() {
    let mut cluster = Cluster::with(3, |config| {
        config.entry_format = if config.life == 1 { OLDER } else { formats::NEWEST };
    });
    cluster.leader();
    for id in 1..=3 {
        cluster.kill(MemberId(id));
        cluster.leader();
        for via in cluster.ids() {
            let refused = cluster.write(via, grant_all(7)).map(|_| ());
            // The first member that is stopped or older.
            assert_eq!(refused, Err(Failure::OldMembers { member: MemberId(id) }));
            assert!(cluster.put(via, "k", 0).is_ok(), "all else goes on");
        }
        cluster.restart(MemberId(id));
    }
    assert_switched(&mut cluster);
    for id in 1..=3 {
        cluster.kill(MemberId(id));
        let via = cluster.leader();
        assert!(
            cluster.write(via, grant_all(id as i64)).is_ok(),
            "a stopped member does not matter any more"
        );
        cluster.restart(MemberId(id));
    }
    cluster.assert_equal();
    assert_switched(&mut cluster);
}

#[test]
fn a_member_that_goes_back_to_an_older_version_delays_the_new_format() {
    let mut cluster = Cluster::with(3, |config| {
        let is_new = match config.member {
            MemberId(1) => true,
            MemberId(2) => config.life > 1,
            // It is upgraded, downgraded and upgraded again.
            _ => config.life % 2 == 0,
        };
        config.entry_format = if is_new { formats::NEWEST } else { OLDER };
    });
    for (id, expected) in [(3, [NEWEST, 2, NEWEST]), (3, [NEWEST, 2, 2]), (2, [NEWEST, NEWEST, 2])] {
        cluster.kill(MemberId(id));
        cluster.restart(MemberId(id));
        cluster.run(ms(100));
        assert!(known(&mut cluster).into_iter().map(|(_, format)| format).eq(expected));
        let via = cluster.leader();
        let member = MemberId(if expected[1] == 2 { 2 } else { 3 });
        assert_eq!(cluster.write(via, grant_all(7)).map(|_| ()), Err(Failure::OldMembers { member }));
        assert_eq!(switches(&cluster, via), [0; 0]);
    }
    cluster.kill(MemberId(3));
    cluster.restart(MemberId(3));
    assert_switched(&mut cluster);
}

/// The new member could be older.
#[test]
fn the_format_does_not_change_while_a_member_is_being_added() {
    let mut cluster = Cluster::with(3, |config| {
        let is_old = config.member == MemberId(3) || (config.member == MemberId(4) && config.life == 1);
        config.entry_format = if is_old { OLDER } else { formats::NEWEST };
    });
    let leader = lead(&mut cluster, 1);
    cluster.run(ms(100));
    cluster.ask(leader, |ticket| Input::Write { ticket, write: add(4, true) });
    // The last older member is upgraded before the change is committed.
    let upgraded =
        Input::PeerConnected { member: MemberId(3), entry_format: formats::NEWEST, holds_formats: false };
    cluster.turn(leader, vec![upgraded]);
    let early = cluster.ask(leader, |ticket| Input::Write { ticket, write: grant_all(7) });
    cluster.until("the member is added", |cluster| cluster.nodes[&leader].members.len() == 4);
    cluster.run(ms(300));
    assert_eq!(known(&mut cluster), [(1, NEWEST), (2, NEWEST), (3, NEWEST), (4, 1)]);
    assert_eq!(switches(&cluster, leader), [0; 0]);
    assert!(!cluster.nodes[&leader].answers.contains_key(&early), "it waits for the format");

    cluster.boot(MemberId(4), Disk::default(), 1);
    cluster.send_snapshot(leader, MemberId(4));
    cluster.run(ms(100));
    assert_eq!(switches(&cluster, leader), [0; 0], "the new member is older");
    cluster.kill(MemberId(4));
    cluster.restart(MemberId(4));
    assert!(cluster.answer(leader, early).is_ok());
    assert_eq!(switches(&cluster, leader), [NEWEST]);
}

#[test]
fn a_write_of_a_new_cluster_waits_for_members_that_connect_late() {
    let boot_late = |wait| {
        let mut cluster = Cluster::with(3, |config| {
            let is_old = config.member == MemberId(3) && config.life == 1;
            config.entry_format = if is_old { OLDER } else { NEWEST };
        });
        let leader = lead(&mut cluster, 1);
        assert!(cluster.write(leader, add(4, true)).is_ok());
        cluster.kill(MemberId(3));
        cluster.restart(MemberId(3));
        cluster.run(wait);
        let early = cluster.ask(leader, |ticket| Input::Write { ticket, write: grant_all(7) });
        cluster.run(ms(500));
        let waits = !cluster.nodes[&leader].answers.contains_key(&early);
        cluster.boot(MemberId(4), Disk::default(), 1);
        cluster.send_snapshot(leader, MemberId(4));
        (waits, cluster.answer(leader, early).map(drop))
    };
    assert_eq!(boot_late(ms(0)), (true, Ok(())));
    assert_eq!(boot_late(ms(10_000)), (false, Err(Failure::OldMembers { member: MemberId(4) })));
}

#[test]
fn users_wait_until_the_last_member_knows_them() {
    let mut cluster = Cluster::with(3, |config| {
        let is_older = config.member == MemberId(3) && config.life == 1;
        config.entry_format = if is_older { LEASES_FORMAT } else { NEWEST };
    });
    let add_role = || Write::Auth(AuthChange::AddRole { name: "staff".into() });
    let leader = cluster.leader();
    for via in cluster.ids() {
        let refused = Err(Failure::OldMembers { member: MemberId(3) });
        assert_eq!(cluster.write(via, add_role()).map(|_| ()), refused);
        assert_eq!(cluster.write_as(via, "ann", grant_all(7)).map(|_| ()), refused);
        assert!(cluster.write(via, grant_all(via.0 as i64)).is_ok(), "all else goes on");
    }
    assert_eq!(switches(&cluster, leader), [LEASES_FORMAT]);
    cluster.kill(MemberId(3));
    cluster.restart(MemberId(3));
    cluster.until("the format of users is in use", |cluster| {
        cluster.nodes.values().all(|node| node.replica.state().format() == NEWEST)
    });
    let via = cluster.follower();
    assert!(cluster.write(via, add_role()).is_ok());
    cluster.assert_equal();
    assert_eq!(switches(&cluster, leader), [LEASES_FORMAT, NEWEST]);
}

#[test]
fn a_follower_of_an_older_leader_refuses_what_that_leader_does_not_know() {
    let mut cluster = Cluster::with(3, |config| {
        config.entry_format = if config.member == MemberId(1) { OLDER } else { formats::NEWEST };
    });
    let leader = lead(&mut cluster, 1);
    for via in cluster.others(leader) {
        let refused = cluster.write(via, grant_all(7)).map(|_| ());
        assert_eq!(refused, Err(Failure::OldMembers { member: leader }));
    }
}

#[test]
fn a_member_that_has_not_connected_counts_as_one_of_the_oldest_version_that_can() {
    let mut cluster = Cluster::with(3, |config| {
        config.peer_format_min = formats::PEER_MIN;
        config.forms_with_majority = true;
    });
    cluster.kill(MemberId(3));
    let leader = cluster.leader();
    assert!(cluster.write(leader, grant_all(7)).is_ok());
    assert_eq!(switches(&cluster, leader), [formats::PEER_MIN]);
}

#[test]
fn a_follower_forwards_writes_of_the_new_format() {
    let mut cluster = Cluster::of(3);
    cluster.leader();
    let via = cluster.follower();
    let unix_ms = 1_700_000_000_000;
    for id in cluster.ids() {
        cluster.turn(id, vec![Input::Date { unix_ms }]);
    }
    // Sent before the leader has logged the format.
    let Ok(Answer::Applied(Reply::GrantAll { results, .. })) = cluster.write(via, grant_all(7)) else {
        panic!("all members know it")
    };
    let ttl = Nanos::from_secs(60);
    assert_eq!(results, [Ok(Granted { id: LeaseId(7), ttl, existed: false })]);
    let ids = || vec![LeaseId(7), LeaseId(8)];
    let renewal = Renewal { ids: ids(), ttl: Some(ms(200)), at_least: Nanos::from_secs(100) };
    let Ok(Answer::Applied(Reply::Renewed { renewed, .. })) = cluster.write(via, Write::renew(renewal))
    else {
        panic!("all members know it")
    };
    assert_eq!(renewed.iter().map(|renewed| renewed.remaining.is_some()).collect::<Vec<_>>(), [true, false]);
    let left = cluster.remaining_now(via, 7);
    assert!(left > Nanos::from_secs(99) && left <= Nanos::from_secs(100), "{left}: stamped by the leader");

    let revocation = Write::RevokeAll { ids: ids(), reason: "done".into() };
    let answer = cluster.write(via, revocation);
    assert!(
        matches!(&answer, Ok(Answer::Applied(Reply::RevokeAll { not_found, .. })) if *not_found == [LeaseId(8)]),
        "{answer:?}"
    );
    cluster.assert_equal();
    for node in cluster.nodes.values() {
        let ended = node.replica.state().ended_after(0).next().expect("it is kept");
        assert_eq!(ended.cause, EndCause::Revoked { reason: "done".into() });
        assert!((unix_ms..unix_ms + 10_000).contains(&ended.unix_ms), "dated by the leader: {ended:?}");
    }
}

fn finish(cluster: &mut Cluster, via: MemberId) -> Result<(), Failure> {
    let ticket = cluster.ask(via, |ticket| Input::FinishUpgrade { ticket });
    cluster.answer(via, ticket).map(drop)
}

#[test]
fn one_member_holds_the_format_until_the_upgrade_is_finished() {
    let mut cluster = Cluster::with(3, |config| {
        config.entry_format = if config.life == 1 { LEASES_FORMAT } else { NEWEST };
        config.holds_formats = config.life > 1 && config.member == MemberId(2);
    });
    let add_role = || Write::Auth(AuthChange::AddRole { name: "staff".into() });
    cluster.leader();
    cluster.run(ms(100));
    for id in 1..=3 {
        cluster.kill(MemberId(id));
        cluster.restart(MemberId(id));
        let leader = cluster.leader();
        cluster.run(ms(1000));
        if id < 3 {
            assert_eq!(finish(&mut cluster, leader), Err(Failure::OldMembers { member: MemberId(id + 1) }));
        }
    }
    let leader = lead(&mut cluster, 1);
    for via in cluster.ids() {
        assert_eq!(cluster.write(via, add_role()).map(drop), Err(Failure::FormatsHeld));
        assert!(cluster.write(via, grant_all(via.0 as i64)).is_ok(), "all else goes on");
        assert!(cluster.status(via).are_formats_held);
    }
    cluster.kill(MemberId(2));
    cluster.run(ms(1000));
    assert_eq!(finish(&mut cluster, leader), Err(Failure::OldMembers { member: MemberId(2) }));
    cluster.restart(MemberId(2));
    cluster.run(ms(1000));
    assert_eq!(finish(&mut cluster, MemberId(3)), Err(Failure::NotLeader));
    assert_eq!(switches(&cluster, leader), [LEASES_FORMAT]);

    assert_eq!([(); 2].map(|()| finish(&mut cluster, leader)), [Ok(()); 2]);
    cluster.run(ms(100));
    cluster.kill(MemberId(2));
    cluster.restart(MemberId(2));
    cluster.run(ms(100));
    assert!(cluster.write(MemberId(2), add_role()).is_ok());
    assert!(!cluster.status(MemberId(2)).are_formats_held);
    assert_eq!(switches(&cluster, leader), [LEASES_FORMAT, NEWEST]);
}
