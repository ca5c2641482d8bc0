//! What members keep in memory, and what they tell others, while an fsync of the log hangs.

use bytes::Bytes;
use tenure_replica::Lag;
use tenure_replica::input::Input;
use tenure_state::command::{Put, PutLease, Write};
use tenure_state::ids::{LeaseId, MemberId, Nanos};

use super::hand::{Cluster, LINEARIZABLE, ms, put};

fn hang(cluster: &mut Cluster, id: MemberId) {
    cluster.nodes.get_mut(&id).expect("it lives").disk.stalled = true;
}

/// Completes the fsync. Returns the number of messages that waited for it.
fn resume(cluster: &mut Cluster, id: MemberId) -> usize {
    let earlier_count = cluster.wire.len();
    cluster.nodes.get_mut(&id).expect("it lives").disk.stalled = false;
    cluster.sync(id);
    cluster.wire.len() - earlier_count
}

fn lose_power(cluster: &mut Cluster, id: MemberId) {
    cluster.kill(id);
    let (disk, _) = cluster.dead.get_mut(&id).expect("it was killed");
    disk.appends.truncate(disk.synced);
    disk.stalled = false;
    cluster.restart(id);
}

/// Returns a sole voter that has elected itself in a term that is not durable, and its learner.
fn voter_and_learner() -> (Cluster, MemberId, MemberId) {
    let mut cluster = Cluster::of(1);
    let voter = cluster.leader();
    let learner = cluster.add_learner(voter, 2);
    cluster.send_snapshot(voter, learner);
    cluster.put(voter, "before", 0).expect("it leads");
    cluster.run(ms(300));
    lose_power(&mut cluster, voter);
    hang(&mut cluster, voter);
    (cluster, voter, learner)
}

#[test]
fn a_follower_keeps_a_limited_amount_of_entries_and_gets_the_rest_later() {
    let mut cluster = Cluster::of(3);
    let leader = cluster.leader();
    let follower = cluster.follower();
    cluster.run(ms(300));
    hang(&mut cluster, follower);
    let value = Bytes::from(vec![b'v'; 1 << 20]);
    for _ in 0..80 {
        let lease = PutLease::Set(LeaseId::NONE);
        let put = Put { key: "k".into(), value: Some(value.clone()), lease, prev: false };
        cluster.write(leader, Write::put(put)).expect("the others are a quorum");
        cluster.run(ms(200));
    }
    let node = &cluster.nodes[&follower];
    let entries = node.disk.appends.iter().flat_map(|append| &append.entries);
    assert_eq!(entries.map(|entry| entry.data.len()).sum::<usize>() >> 20, 64);
    assert_eq!(node.replica.lag(), Lag::Stuck);

    // Its log has not grown for five election timeouts, so it refuses clients until it gets the rest.
    cluster.run(Nanos::from_secs(5));
    cluster.cut.insert((follower, leader));
    resume(&mut cluster, follower);
    cluster.run(ms(500));
    assert_eq!(cluster.nodes[&follower].replica.lag(), Lag::Stuck);

    cluster.cut.clear();
    cluster.assert_equal();
    assert_eq!(cluster.keys(follower, LINEARIZABLE), Ok(vec!["k".to_owned()]));
}

#[test]
fn a_follower_confirms_reads_and_keeps_a_limited_number_of_responses() {
    let mut cluster = Cluster::of(3);
    let leader = cluster.leader();
    let [follower, other] = cluster.others(leader)[..] else { panic!("there are three") };
    cluster.run(ms(300));
    hang(&mut cluster, follower);
    cluster.put(leader, "k", 0).expect("the others are a quorum");
    cluster.kill(other);
    for _ in 0..1000 {
        assert_eq!(cluster.keys(leader, LINEARIZABLE), Ok(vec!["k".to_owned()]));
    }

    // A new entry still goes to the disk, and is acknowledged only when it is durable.
    let write = cluster.ask(leader, |ticket| Input::Write { ticket, write: put("l", 0) });
    cluster.run(ms(300));
    assert!(!cluster.nodes[&leader].answers.contains_key(&write));
    let count = resume(&mut cluster, follower);
    assert!(count < 300, "{count} messages waited");
    cluster.run(ms(2));
    assert!(cluster.nodes[&leader].answers[&write].is_ok());
}

#[test]
fn a_sole_voter_keeps_a_limited_number_of_heartbeats() {
    let (mut cluster, voter, learner) = voter_and_learner();
    let term = cluster.status(learner).term;
    for _ in 0..1000 {
        cluster.run(ms(100));
        assert!(cluster.status(voter).is_leader);
    }
    assert_eq!(cluster.status(learner).term, term);
    let count = resume(&mut cluster, voter);
    assert!(count < 300, "{count} messages waited");
    cluster.put(voter, "after", 0).expect("it leads");
    cluster.assert_equal();
}

#[test]
fn a_learner_keeps_no_entries_of_a_term_that_the_sole_voter_lost() {
    let (mut cluster, voter, learner) = voter_and_learner();
    let earlier_count = cluster.nodes[&learner].disk.appends.len();
    cluster.run(ms(500));
    assert_eq!(cluster.nodes[&learner].disk.appends.len(), earlier_count);

    // The voter uses the same term again, for other entries.
    lose_power(&mut cluster, voter);
    cluster.put(voter, "after", 0).expect("it leads");
    cluster.assert_equal();
}

#[test]
fn a_learner_waits_for_no_entries_of_a_term_that_the_sole_voter_lost() {
    let (mut cluster, voter, learner) = voter_and_learner();
    for _ in 0..50 {
        cluster.ask(voter, |ticket| Input::Write { ticket, write: put("lost", 0) });
        cluster.run(ms(5));
    }
    let entry_format = cluster.nodes[&learner].entry_format;
    cluster.turn(voter, vec![Input::PeerConnected { member: learner, entry_format, holds_formats: false }]);
    cluster.run(ms(5));

    lose_power(&mut cluster, voter);
    cluster.run(Nanos::from_secs(10));
    assert_eq!(cluster.nodes[&learner].replica.lag(), Lag::None);
}
