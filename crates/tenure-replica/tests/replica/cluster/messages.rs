//! The messages that reads and writes can do without, and those that they still need.

use tenure_replica::input::{Consistency, Input};
use tenure_replica::message::{Message, RaftKind};
use tenure_state::ids::MemberId;

use super::hand::{Cluster, LATENCY, add, ms, put};

/// A cluster in which all members have applied the key `a`, and its leader.
fn settled(count: u64) -> (Cluster, MemberId) {
    let mut cluster = Cluster::of(count);
    let leader = cluster.leader();
    assert!(cluster.put(leader, "a", 0).is_ok());
    cluster.run(ms(300));
    (cluster, leader)
}

/// Continues right after a round of heartbeats.
fn pass_heartbeats(cluster: &mut Cluster) {
    cluster.until("a heartbeat", |cluster| !cluster.wire.is_empty());
    cluster.until("silence", |cluster| cluster.wire.is_empty());
}

#[test]
fn a_read_at_one_of_two_followers_takes_one_round_trip() {
    let (mut cluster, _) = settled(3);
    let (follower, begun) = (cluster.follower(), cluster.now);
    cluster.latency = ms(10);
    assert_eq!(cluster.keys(follower, Consistency::Linearizable).unwrap(), ["a"]);
    assert!(cluster.now < begun + ms(30));
}

#[test]
fn a_member_that_is_no_quorum_with_the_leader_does_not_confirm_it() {
    for (count, is_learner) in [(4, false), (5, false), (3, true)] {
        let (mut cluster, leader) = settled(count);
        let mut asker = cluster.follower();
        if is_learner {
            asker = cluster.add_learner(leader, 9);
            cluster.send_snapshot(leader, asker);
            cluster.run(ms(300));
        }
        assert!(cluster.keys(asker, Consistency::Linearizable).is_ok());
        for other in cluster.others(leader).into_iter().filter(|other| *other != asker) {
            cluster.isolate(other);
        }
        assert!(cluster.keys(asker, Consistency::Linearizable).is_err(), "{count} voters");
    }
}

#[test]
fn followers_learn_of_a_commit_at_once_and_do_not_respond() {
    let (mut cluster, leader) = settled(3);
    pass_heartbeats(&mut cluster);
    cluster.ask(leader, |ticket| Input::Write { ticket, write: put("b", 0) });
    let mut responders = Vec::new();
    for _ in 0..10 {
        cluster.run(LATENCY);
        for (_, from, _, message) in &cluster.wire {
            if matches!(message, Message::Raft(raft) if raft.kind() == RaftKind::AppendResponse) {
                responders.push(*from);
            }
        }
    }
    assert_eq!(responders, cluster.others(leader));
    for follower in responders {
        assert_eq!(cluster.keys(follower, Consistency::Serializable).unwrap(), ["a", "b"]);
    }
}

#[test]
fn a_leader_recovers_from_a_lost_append_and_from_a_lost_response() {
    for loses_append in [true, false] {
        let (mut cluster, leader) = settled(3);
        let follower = cluster.follower();
        pass_heartbeats(&mut cluster);
        cluster.cut.insert(if loses_append { (leader, follower) } else { (follower, leader) });
        cluster.ask(leader, |ticket| Input::Write { ticket, write: put("b", 0) });
        cluster.run(ms(2));
        cluster.cut.clear();
        // A follower rejects the notice of a commit that it lacks. A lost response is noticed after the next heartbeat.
        cluster.run(if loses_append { ms(20) } else { ms(200) });
        let status = cluster.status(leader);
        assert!(status.peers.iter().all(|peer| peer.matched == status.committed), "{loses_append}");
    }
}

#[test]
fn a_membership_change_is_sealed_without_waiting_for_another_input() {
    let (mut cluster, leader) = settled(3);
    pass_heartbeats(&mut cluster);
    let begun = cluster.now;
    assert!(cluster.write(leader, add(9, true)).is_ok());
    assert!(cluster.now < begun + ms(10));
}
