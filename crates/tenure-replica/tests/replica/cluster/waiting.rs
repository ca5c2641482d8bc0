//! Requests get a response even if something else happens at the same time.

use tenure_replica::effect::{Answer, Failure};
use tenure_replica::input::{Input, Read};
use tenure_state::command::Write;
use tenure_state::ids::{LeaseId, MemberId, Nanos, Revision};
use tenure_state::refusal::Refusal;

use super::hand::{Cluster, LINEARIZABLE, ms, put};

/// The step that expires the last lease is in flight when the read arrives. No lease is left that would need another step.
#[test]
fn a_read_that_comes_while_the_last_lease_ends_is_answered() {
    for count in [1, 3] {
        let mut cluster = Cluster::of(count);
        let leader = cluster.leader();
        cluster.grant(leader, 7, ms(1150));
        let mut asked = None;
        while cluster.nodes[&leader].replica.state().lease(LeaseId(7)).is_some() {
            // The disks stall shortly before the deadline.
            let ends = cluster.remaining_now(leader, 7) <= ms(1);
            cluster.nodes.values_mut().for_each(|node| node.disk.stalled = ends && asked.is_none());
            cluster.run(if ends && asked.is_none() { ms(20) } else { ms(1) });
            if ends && asked.is_none() {
                let read = Read::Barrier;
                asked = Some((
                    cluster.now,
                    cluster.ask(leader, |ticket| Input::Read { ticket, read, consistency: LINEARIZABLE }),
                ));
            }
        }
        let (at, ticket) = asked.expect("it was asked before the lease ended");
        let answer = cluster.answer(leader, ticket);
        assert!(matches!(answer, Ok(Answer::Barrier)), "{count}: {answer:?} after {:?}", cluster.now - at);
        assert!(cluster.now < at + ms(100), "{count}: {:?}", cluster.now - at);
    }
}

/// In one turn, a member hears that it is the only one left and that nothing listens at the other's address. The end of its log is not
/// durable.
#[test]
fn a_member_that_is_left_alone_with_an_unsynced_log_leads() {
    let (mut cluster, gone, left) = Cluster::whose_leader_removes_itself();
    let appends = cluster.nodes[&gone].disk.appends.iter();
    let last = appends.flat_map(|append| &append.entries).map(|entry| entry.index).max().expect("a log");
    let arrived = |cluster: &Cluster, index| {
        let mut appends = cluster.nodes[&left].disk.appends.iter();
        appends.position(|append| append.entries.iter().any(|entry| entry.index == index))
    };
    cluster.nodes.get_mut(&left).expect("it lives").disk.stalled = true;
    cluster.until("the removal is there", |cluster| arrived(cluster, last).is_some());
    cluster.ask(gone, |ticket| Input::Write { ticket, write: put("l", 0) });
    cluster.until("what follows, too", |cluster| arrived(cluster, last + 1).is_some());
    // Only the removal becomes durable.
    let durable = arrived(&cluster, last).expect("it was just there");
    let disk = &mut cluster.nodes.get_mut(&left).expect("it lives").disk;
    disk.synced = durable + 1;
    let batch = disk.appends[durable].batch;
    cluster.turn(left, vec![Input::Appended { batch }]);
    cluster.latency = ms(10);
    cluster.until("it is removed", |cluster| cluster.nodes[&gone].halted.is_some());
    let wire = std::mem::take(&mut cluster.wire).into_iter().filter(|(_, from, ..)| *from == gone);
    let mut inputs: Vec<Input> = wire.map(|(_, from, _, message)| Input::Peer { from, message }).collect();
    inputs.push(Input::PeerLost { member: gone, refused: true });
    cluster.turn(left, inputs);
    cluster.nodes.remove(&gone);
    cluster.run(ms(50));
    cluster.nodes.get_mut(&left).expect("it lives").disk.stalled = false;
    cluster.until("it leads", |cluster| cluster.nodes[&left].replica.is_active_leader());
    assert!(cluster.put(left, "m", 0).is_ok());
}

/// A new leader applies an entry of the last one that exceeds the quota. It is delayed before it commits the alarm.
#[test]
fn a_write_over_the_quota_is_answered_even_if_the_alarm_is_delayed() {
    let mut cluster = Cluster::with(3, |config| config.quota_bytes = 150);
    let first = cluster.leader();
    assert!(cluster.put(first, "a", 0).is_ok());
    cluster.run(ms(50));
    let others = cluster.others(first);
    cluster.ask(first, |ticket| Input::Write { ticket, write: put("b", 0) });
    // The entry is in all logs, but no member knows that it is committed.
    cluster.cut.extend(others.iter().map(|other| (*other, first)));
    cluster.run(ms(3));
    cluster.kill(first);
    let (mut leader, mut applied) = (MemberId(0), 0);
    cluster.until("there is another leader, which is not active", |cluster| {
        for id in &others {
            let status = cluster.status(*id);
            if status.is_leader {
                (leader, applied) = (*id, status.applied);
            }
        }
        leader != MemberId(0)
    });
    cluster.until("it applies what was left", |cluster| cluster.status(leader).applied > applied);
    assert!(!cluster.status(leader).is_out_of_space);
    let other = *others.iter().find(|id| **id != leader).expect("there is one");
    cluster.nodes.get_mut(&other).expect("it lives").disk.stalled = true;
    cluster.run(ms(1100));
    cluster.nodes.get_mut(&other).expect("it lives").disk.stalled = false;
    cluster.run(ms(1000));
    assert_eq!(cluster.leader(), leader);
    assert!(cluster.nodes[&leader].replica.is_active_leader());
    for _ in 0..3 {
        let answer = cluster.put(leader, "c", 0);
        assert_eq!(answer.map(|_| ()), Err(Failure::Refused(Refusal::NoSpace)));
    }
    assert!(!cluster.status(leader).alarms.is_empty());
}

/// Only the leader knows that there are no old versions left, but the request was sent to a follower.
#[test]
fn a_physical_compaction_that_is_refused_is_answered_at_a_follower() {
    let mut cluster = Cluster::of(3);
    let leader = cluster.leader();
    let via = cluster.follower();
    for key in ["a", "a", "a"] {
        assert!(cluster.put(via, key, 0).is_ok());
    }
    let compact = |physical| Write::Compact { revision: Revision(3), physical };
    assert!(cluster.write(via, compact(false)).is_ok());
    cluster.run(ms(100));
    for id in [leader, via] {
        let ticket = cluster.ask(id, |ticket| Input::Write { ticket, write: compact(true) });
        for _ in 0..200 {
            cluster.run(ms(100));
            for id in cluster.ids() {
                // The checkpoint is always up to date.
                let applied = cluster.nodes[&id].replica.state().applied();
                cluster.turn(id, vec![Input::Checkpointed { applied }]);
            }
        }
        let answer = cluster.nodes.get_mut(&id).and_then(|node| node.answers.remove(&ticket));
        assert!(
            matches!(answer, Some(Err(Failure::Refused(Refusal::Compacted)))),
            "{id} {leader}: {answer:?} in 20 s"
        );
    }
}

#[test]
fn a_change_through_a_learner_that_is_cut_off_before_the_seal_is_answered() {
    let mut cluster = Cluster::of(3);
    let leader = cluster.leader();
    assert!(cluster.put(leader, "k", 0).is_ok());
    let learner = cluster.add_learner(leader, 4);
    cluster.send_snapshot(leader, learner);
    cluster.run(ms(500));
    let ticket = cluster.ask(learner, |ticket| Input::Write { ticket, write: super::hand::add(5, true) });
    while cluster.nodes[&learner].members.len() < 5 {
        cluster.run(Nanos(500_000));
    }
    assert!(!cluster.nodes[&learner].answers.contains_key(&ticket));
    cluster.isolate(learner);
    cluster.wire.clear();
    cluster.run(Nanos::from_secs(30));
    let answer = cluster.nodes[&learner].answers.get(&ticket);
    assert!(answer.is_some(), "in 30 s");
}

#[test]
fn a_physical_compaction_at_a_member_that_is_cut_off_is_answered() {
    let mut cluster = Cluster::of(3);
    cluster.leader();
    let via = cluster.follower();
    for key in ["a", "a", "a"] {
        assert!(cluster.put(via, key, 0).is_ok());
    }
    let write = Write::Compact { revision: Revision(3), physical: true };
    let ticket = cluster.ask(via, |ticket| Input::Write { ticket, write });
    while cluster.nodes[&via].replica.state().compacted() < Revision(3) {
        cluster.run(Nanos(500_000));
    }
    cluster.isolate(via);
    cluster.wire.clear();
    for _ in 0..300 {
        cluster.run(ms(100));
        let applied = cluster.nodes[&via].replica.state().applied();
        cluster.turn(via, vec![Input::Checkpointed { applied }]);
    }
    let answer = cluster.nodes[&via].answers.get(&ticket);
    assert!(answer.is_some(), "in 30 s");
}
