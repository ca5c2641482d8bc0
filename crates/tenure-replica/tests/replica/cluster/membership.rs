//! Adds and removes members while others are killed.

use tenure_replica::effect::{Answer, Failure, Halt};
use tenure_replica::input::Input;
use tenure_state::applied::Reply;
use tenure_state::command::{MemberChange, Write};
use tenure_state::ids::{MemberId, Nanos};
use tenure_state::refusal::Refusal;

use super::hand::{Cluster, Disk, ELECTION, LINEARIZABLE, add, ms, promote, put};

#[test]
fn a_new_member_joins_as_a_learner_and_is_promoted() {
    let mut cluster = Cluster::of(3);
    let leader = cluster.leader();
    let via = cluster.follower();
    let new = MemberId(4);
    assert!(cluster.write(via, add(4, true)).is_ok());
    assert!(matches!(cluster.write(via, promote(new)), Err(Failure::LearnerNotReady)));
    cluster.boot(new, Disk::default(), 1);
    cluster.send_snapshot(leader, new);
    cluster.run(ms(300));
    assert!(cluster.status(new).is_learner);
    assert!(cluster.write(via, promote(new)).is_ok());
    let counters = cluster.status(leader).counters;
    assert_eq!(counters.learners_promoted, 1);
    assert_eq!(counters.promotions_refused, [(Failure::LearnerNotReady, 1)]);
    assert_eq!(cluster.status(via).counters.learners_promoted, 0, "only the leader counts them");
    cluster.run(ms(300));
    assert!(!cluster.status(new).is_learner);
    // The quorum of four members is three, so the new member's vote counts.
    cluster.kill(via);
    assert!(cluster.put(leader, "k", 0).is_ok());
    cluster.kill(leader);
    let write = cluster.ask(new, |ticket| Input::Write { ticket, write: put("l", 0) });
    assert!(cluster.answer(new, write).is_err(), "two of four decide nothing");
    cluster.restart(via);
    cluster.leader();
    assert!(cluster.put(via, "m", 0).is_ok());
}

/// If two changes are pending, Raft silently replaces the second one by an empty entry.
#[test]
fn concurrent_membership_changes_are_applied_one_at_a_time() {
    let mut cluster = Cluster::of(3);
    let leader = cluster.leader();
    let via = cluster.follower();
    assert!(cluster.put(via, "k", 0).is_ok());
    let (first, second, third) = (cluster.ticket(), cluster.ticket(), cluster.ticket());
    let write = |ticket, id| Input::Write { ticket, write: add(id, true) };
    cluster.turn(leader, vec![write(first, 4), write(second, 5)]);
    cluster.turn(via, vec![write(third, 6)]);
    for (id, ticket) in [(leader, first), (leader, second), (via, third)] {
        let answer = cluster.answer(id, ticket);
        assert!(matches!(answer, Ok(Answer::Applied(Reply::Members { .. }))), "{answer:?}");
    }
    assert_eq!(cluster.nodes[&leader].members.len(), 6);
}

#[test]
fn members_are_removed_and_the_leader_hands_over_first() {
    let mut cluster = Cluster::of(3);
    let leader = cluster.leader();
    let via = cluster.follower();
    assert!(cluster.put(leader, "k", 0).is_ok());
    let removed = cluster.remove(leader, leader);
    assert!(matches!(removed, Ok(Answer::Applied(Reply::Members { .. }))), "{removed:?}");
    assert_eq!(cluster.nodes[&leader].halted, Some(Halt::Removed));
    cluster.nodes.remove(&leader);
    let next = cluster.leader();
    assert_ne!(next, leader);
    assert_eq!(cluster.nodes[&via].members.len(), 2);
    assert!(cluster.put(via, "l", 0).is_ok());
    let other = cluster.others(next)[0];
    assert!(cluster.remove(other, other).is_ok());
    cluster.nodes.remove(&other);
    assert!(cluster.put(next, "m", 0).is_ok(), "one is left, which decides alone");
    assert_eq!(cluster.remove(next, next).map(|_| ()), Err(Failure::Refused(Refusal::LastVoter)));
}

#[test]
fn the_leader_is_removed_through_a_follower_while_members_are_slow() {
    for via in 0..2 {
        for slow_ms in [0, 30, 250] {
            let mut cluster = Cluster::of(3);
            let leader = cluster.leader();
            assert!(cluster.put(leader, "k", 0).is_ok());
            let (via, other) = (cluster.others(leader)[via], cluster.others(leader)[1 - via]);
            cluster.run(Nanos::from_secs(2));
            let pause = |cluster: &mut Cluster, id, paused| {
                cluster.nodes.get_mut(&id).expect("it lives").paused = paused;
            };
            pause(&mut cluster, other, true);
            let write = Write::Member(MemberChange::Remove { id: leader });
            let ticket = cluster.ask(via, |ticket| Input::Write { ticket, write });
            cluster.run(ms(slow_ms));
            pause(&mut cluster, leader, true);
            cluster.run(ms(30));
            pause(&mut cluster, other, false);
            cluster.run(ms(50));
            pause(&mut cluster, leader, false);
            let removed = cluster.answer(via, ticket);
            assert!(removed.is_ok(), "{removed:?} through {via} after {slow_ms} ms");
        }
    }
}

#[test]
fn forwarded_writes_survive_a_transfer_of_the_leadership() {
    for before_ms in 0..4 {
        let mut cluster = Cluster::of(3);
        let leader = cluster.leader();
        let (via, to) = (cluster.others(leader)[0], cluster.others(leader)[1]);
        assert!(cluster.put(via, "k", 0).is_ok());
        let revision = cluster.status(via).revision;
        cluster.ask(leader, |ticket| Input::MoveLeader { ticket, to });
        cluster.run(ms(before_ms));
        let ticket = cluster.ask(via, |ticket| Input::Write { ticket, write: super::hand::put("k", 0) });
        cluster.nodes.get_mut(&leader).expect("it lives").paused = true;
        cluster.run(ms(50));
        cluster.nodes.get_mut(&leader).expect("it lives").paused = false;
        assert!(cluster.answer(via, ticket).is_ok(), "after {before_ms} ms");
        cluster.assert_equal();
        assert_eq!(cluster.status(via).revision.0, revision.0 + 1, "it is written once");
    }
}

#[test]
fn a_leader_without_a_possible_successor_is_not_removed() {
    let mut cluster = Cluster::of(3);
    let leader = cluster.leader();
    assert!(cluster.put(leader, "k", 0).is_ok());
    for other in cluster.ids() {
        if other != leader {
            cluster.isolate(other);
        }
    }
    cluster.run(ELECTION + ms(20));
    assert!(cluster.status(leader).is_leader);
    let removed = cluster.remove(leader, leader);
    assert!(matches!(removed, Err(Failure::Unhealthy)), "{removed:?}");
    cluster.cut.clear();
    cluster.run(Nanos::from_secs(3));
    assert!(cluster.nodes.values().all(|node| node.members.len() == 3 && node.halted.is_none()));
}

#[test]
fn changes_of_membership_that_could_cost_the_quorum_are_refused() {
    let mut cluster = Cluster::of(3);
    let leader = cluster.leader();
    let dead = cluster.follower();
    cluster.kill(dead);
    cluster.run(ELECTION + ms(100));
    assert!(matches!(cluster.write(leader, add(4, false)), Err(Failure::Unhealthy)));
    let other = cluster.others(leader)[0];
    assert!(matches!(cluster.remove(leader, other), Err(Failure::Unhealthy)));
    // The dead member may be removed, and then another one may be added.
    assert!(cluster.remove(other, dead).is_ok());
    assert!(cluster.write(other, add(4, false)).is_ok());
}

/// A cluster of three members grows to five. Two of the first three are killed at once, so they know only what is on their disks.
#[test]
fn members_remember_added_members_after_a_crash() {
    let mut cluster = Cluster::of(3);
    let leader = cluster.leader();
    let old = cluster.others(leader);
    assert!(cluster.put(leader, "k", 0).is_ok());
    let new = [4, 5].map(|id| cluster.add_voter(leader, id));
    old.iter().for_each(|id| cluster.kill(*id));
    assert!(cluster.put(leader, "acknowledged", 0).is_ok(), "three of five are there");
    for id in [leader].into_iter().chain(new) {
        cluster.kill(id);
    }
    for id in &old {
        cluster.restart(*id);
    }
    for _ in 0..50 {
        cluster.run(ms(100));
        assert!(
            old.iter().all(|id| !cluster.nodes[id].replica.is_active_leader()),
            "two of five elect nobody"
        );
    }
    cluster.restart(leader);
    cluster.leader();
    assert!(cluster.keys(old[0], LINEARIZABLE).expect("three are there").contains(&"acknowledged".into()));
}

/// The vote of a removed member does not count.
#[test]
fn the_vote_of_a_removed_member_does_not_count_after_a_crash() {
    let mut cluster = Cluster::of(3);
    let removed = cluster.follower();
    cluster.kill(removed);
    let leader = cluster.leader();
    let other = cluster.others(leader)[0];
    assert!(cluster.put(leader, "k", 0).is_ok());
    cluster.run(ELECTION + ms(100));
    assert!(cluster.remove(leader, removed).is_ok());
    let new = cluster.add_voter(leader, 4);
    cluster.kill(other);
    assert!(cluster.put(leader, "acknowledged", 0).is_ok());
    cluster.kill(leader);
    cluster.kill(new);
    cluster.restart(removed);
    cluster.restart(other);
    for _ in 0..50 {
        cluster.run(ms(100));
        assert!(!cluster.nodes[&other].replica.is_active_leader(), "by the vote of one that was removed");
    }
    cluster.restart(leader);
    cluster.until("a leader", |cluster| cluster.nodes.values().any(|node| node.replica.is_active_leader()));
    assert!(cluster.keys(other, LINEARIZABLE).expect("two are there").contains(&"acknowledged".into()));
}

/// One of two members is removed and exits. The other one knows only in memory that this was committed.
#[test]
fn the_last_member_recovers_from_a_crash_right_after_a_removal() {
    let mut cluster = Cluster::of(2);
    let leader = cluster.leader();
    let other = cluster.others(leader)[0];
    assert!(cluster.put(leader, "k", 0).is_ok());
    // This change is in the log but refused, so it adds no third member.
    let again = Write::Member(MemberChange::Add {
        id: MemberId(7),
        peer_urls: super::hand::member(other.0).peer_urls,
        is_learner: false,
        learners_max: 1,
    });
    assert_eq!(cluster.write(leader, again).map(|_| ()), Err(Failure::Refused(Refusal::PeerUrlExists)));
    assert!(cluster.remove(leader, other).is_ok());
    cluster.until("it knows", |cluster| cluster.nodes[&other].halted == Some(Halt::Removed));
    cluster.kill(other);
    cluster.kill(leader);
    cluster.restart(leader);
    cluster.leader();
    assert!(cluster.put(leader, "l", 0).is_ok());
    assert_eq!(cluster.nodes[&leader].members.len(), 1);
}

/// No other member can take over when it is asked to remove itself. It exits when its removal is committed, before the other member hears
/// of that.
#[test]
fn the_last_member_continues_after_the_leader_removes_itself() {
    let (mut cluster, leader, other) = Cluster::whose_leader_removes_itself();
    cluster.until("it stops", |cluster| cluster.nodes[&leader].halted == Some(Halt::Removed));
    assert_eq!(cluster.status(other).applied, cluster.nodes[&leader].replica.state().applied() - 1);
    cluster.kill(leader);
    assert_eq!(cluster.leader(), other);
    assert!(cluster.put(other, "l", 0).is_ok());
    assert_eq!(cluster.nodes[&other].members.len(), 1);
}

/// The member that acknowledges a removal is the first to know that it was committed. If that knowledge was lost, the others would still
/// count the removed member for their quorum.
#[test]
fn an_acknowledged_removal_survives_a_lost_minority_and_a_crash_of_the_rest() {
    for (count, through_leader) in [(4, true), (4, false), (6, true), (6, false)] {
        let mut cluster = Cluster::of(count);
        let leader = cluster.leader();
        let others = cluster.others(leader);
        let (removed, via) = (others[0], if through_leader { leader } else { others[1] });
        cluster.kill(removed);
        assert!(cluster.put(leader, "k", 0).is_ok());
        assert!(cluster.remove(via, removed).is_ok());
        // The largest minority is lost with its disks, starting with the members that knew first.
        let minority = (count as usize - 2) / 2;
        let lost = [leader, others[1], others[2]].into_iter().take(minority).collect::<Vec<_>>();
        let left: Vec<MemberId> = cluster.ids().into_iter().filter(|id| !lost.contains(id)).collect();
        lost.iter().chain(&left).for_each(|id| cluster.kill(*id));
        left.iter().for_each(|id| cluster.restart(*id));
        let next = cluster.leader();
        assert!(cluster.put(next, "l", 0).is_ok());
        cluster.until("all know", |cluster| {
            left.iter().all(|id| cluster.nodes[id].members.len() == count as usize - 1)
        });
    }
}

/// A leader that is cut off does not know whether the others will learn that the change is committed.
#[test]
fn a_membership_change_is_not_acknowledged_while_it_can_be_lost() {
    let mut cluster = Cluster::of(4);
    let leader = cluster.leader();
    let removed = cluster.follower();
    assert!(cluster.put(leader, "k", 0).is_ok());
    let ticket = cluster.ticket();
    let write = Write::Member(MemberChange::Remove { id: removed });
    cluster.turn(leader, vec![Input::Write { ticket, write }]);
    cluster.until("it is applied", |cluster| cluster.nodes[&leader].members.len() == 3);
    assert!(!cluster.nodes[&leader].answers.contains_key(&ticket), "nobody else has it on a disk");
    cluster.isolate(leader);
    cluster.wire.clear();
    let answer = cluster.answer(leader, ticket);
    assert!(matches!(answer, Err(Failure::LeaderChanged)), "{answer:?}");
    assert!(cluster.nodes[&leader].members.len() == 3);
}

/// If a connection is refused, the member counts as unreachable at once, without an election timeout.
#[test]
fn a_voter_that_just_crashed_does_not_count_for_a_membership_change() {
    let mut cluster = Cluster::of(3);
    let leader = cluster.leader();
    let [dead, alive] = cluster.others(leader)[..] else { panic!("three members") };
    assert!(cluster.put(leader, "k", 0).is_ok());
    assert!(cluster.write(leader, add(4, true)).is_ok());
    cluster.boot(MemberId(4), Disk::default(), 1);
    cluster.send_snapshot(leader, MemberId(4));
    cluster.run(ms(300));
    cluster.kill(dead);
    assert_eq!(cluster.write(leader, add(5, false)).map(|_| ()), Err(Failure::Unhealthy));
    assert_eq!(cluster.remove(leader, alive).map(|_| ()), Err(Failure::Unhealthy));
    assert!(cluster.put(leader, "l", 0).is_ok());
    // A member that is not running cannot be promoted.
    cluster.kill(MemberId(4));
    assert_eq!(cluster.write(leader, promote(MemberId(4))).map(|_| ()), Err(Failure::LearnerNotReady));
}

/// As on etcd 3.7.3, the rule is the same for learners and voters.
#[test]
fn a_member_is_added_while_a_minority_is_down_if_the_enlarged_cluster_has_a_quorum() {
    for is_learner in [false, true] {
        for (count, down, may) in [(3, 1, false), (4, 1, true), (5, 1, true), (5, 2, false)] {
            let mut cluster = Cluster::of(count);
            let leader = cluster.leader();
            for dead in cluster.others(leader).into_iter().take(down) {
                cluster.kill(dead);
            }
            let added = cluster.write(leader, add(9, is_learner)).map(|_| ());
            let expected = if may { Ok(()) } else { Err(Failure::Unhealthy) };
            assert_eq!(added, expected, "{down} of {count} are down, learner: {is_learner}");
        }
    }
}

#[test]
fn a_learner_is_promoted_while_a_minority_is_down() {
    let mut cluster = Cluster::of(3);
    let leader = cluster.leader();
    let learner = cluster.add_learner(leader, 4);
    cluster.send_snapshot(leader, learner);
    cluster.run(ms(300));
    let dead = cluster.others(leader).into_iter().find(|other| *other != learner).expect("three voters");
    cluster.kill(dead);
    assert!(cluster.write(leader, promote(learner)).is_ok());
    assert!(cluster.put(leader, "k", 0).is_ok());
}
