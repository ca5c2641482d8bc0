//! Members whose states differ (guarantee S5).

use std::collections::BTreeMap;

use tenure_replica::effect::{Failure, Halt};
use tenure_replica::input::Input;
use tenure_replica::message::Message;
use tenure_state::command::{Alarm, AlarmAction, Write};
use tenure_state::ids::{MemberId, Nanos};
use tenure_state::refusal::Refusal;

use super::hand::{Cluster, LINEARIZABLE, ms};

fn values(wrong: &[MemberId]) -> impl Fn(u64) -> Option<&'static str> {
    move |id| Some(if wrong.contains(&MemberId(id)) { "wrong" } else { "right" })
}

/// The first leader of a cluster of this size. It does not depend on the content of the checkpoints.
fn first_leader(count: u64) -> MemberId {
    Cluster::of(count).leader()
}

impl Cluster {
    fn halted(&self) -> BTreeMap<MemberId, Halt> {
        self.nodes.iter().filter_map(|(id, node)| Some((*id, node.halted?))).collect()
    }

    /// Waits until this member has exited because it diverged. Checks that the others continue.
    fn stops_alone(&mut self, wrong: MemberId) {
        self.until("it stops", |cluster| cluster.nodes[&wrong].halted.is_some());
        assert_eq!(self.halted(), BTreeMap::from([(wrong, Halt::Diverged)]));
        self.kill(wrong);
        let next = self.leader();
        assert!(self.put(next, "on", 0).is_ok(), "the others go on");
        self.run(Nanos::from_secs(3));
        for id in self.ids() {
            let status = self.status(id);
            assert_eq!(status.alarms, [(wrong, Alarm::Corrupt)]);
            assert!(!status.is_corrupt, "writes are taken");
        }
        assert_eq!(self.halted(), BTreeMap::new());
        self.assert_equal();
    }
}

#[test]
fn a_diverged_member_exits_and_the_others_continue() {
    for count in [3, 5] {
        let leader = first_leader(count);
        for wrong in (1..=count).map(MemberId) {
            let mut cluster = Cluster::holding(count, values(&[wrong]));
            assert_eq!(cluster.leader(), leader, "the one that leads differs in one of these runs");
            let began = cluster.now;
            cluster.stops_alone(wrong);
            assert!(cluster.now < began + Nanos::from_secs(6), "it took seconds");
            cluster.restart(wrong);
            cluster.until("it stops again", |cluster| cluster.nodes[&wrong].halted.is_some());
            cluster.kill(wrong);
            // The member is removed, and its alarm with it.
            let leader = cluster.leader();
            assert!(cluster.remove(leader, wrong).is_ok());
            assert_eq!(cluster.status(leader).alarms, []);
        }
    }
}

#[test]
fn a_member_that_restarts_with_another_state_is_detected_in_an_idle_cluster() {
    let mut cluster = Cluster::holding(3, values(&[]));
    let victim = cluster.follower();
    cluster.run(Nanos::from_secs(5));
    assert_eq!(cluster.halted(), BTreeMap::new());
    cluster.kill(victim);
    cluster.dead.get_mut(&victim).expect("it was killed").0.value = Some("wrong");
    cluster.restart(victim);
    cluster.stops_alone(victim);
}

#[test]
fn members_stop_comparing_states_once_they_agree() {
    let mut cluster = Cluster::of(3);
    let leader = cluster.leader();
    assert!(cluster.put(leader, "k", 0).is_ok());
    cluster.run(Nanos::from_secs(3));
    let applied = cluster.nodes[&leader].replica.state().applied();
    for id in cluster.ids() {
        assert_eq!(cluster.status(id).agreed, applied);
    }
    for _ in 0..3_000 {
        cluster.run(ms(1));
        let compares =
            |(_, _, _, message): &_| matches!(message, Message::Compare { .. } | Message::Fingerprint { .. });
        assert!(!cluster.wire.iter().any(compares), "nothing happened since");
    }
    // The others do not wait for a member that is stopped.
    let away = cluster.follower();
    cluster.kill(away);
    assert!(cluster.put(leader, "k", 0).is_ok());
    cluster.run(Nanos::from_secs(3));
    let applied = cluster.nodes[&leader].replica.state().applied();
    assert_eq!(cluster.status(leader).agreed, applied, "two of three are a majority");
}

#[test]
fn writes_wait_for_an_operator_if_no_majority_has_the_same_state() {
    let mut cluster = Cluster::holding(2, values(&[MemberId(2)]));
    let leader = cluster.leader();
    cluster
        .until("both know", |cluster| cluster.nodes.values().all(|node| node.replica.state().is_corrupt()));
    assert!(matches!(cluster.put(leader, "k", 0), Err(Failure::Refused(Refusal::Corrupt))));
    assert_eq!(cluster.keys(leader, LINEARIZABLE), Ok(vec!["first".to_owned()]), "it can be read");
    cluster.run(Nanos::from_secs(3));
    assert_eq!(cluster.halted(), BTreeMap::new());
    assert_eq!(cluster.status(leader).alarms, [(MemberId(0), Alarm::Corrupt)]);
    // The operator decides that the other member is wrong.
    let other = cluster.follower();
    assert!(cluster.remove(leader, other).is_ok());
    let disarm = |member| Write::Alarm {
        action: AlarmAction::Deactivate,
        member: MemberId(member),
        alarm: Alarm::Corrupt,
    };
    assert!(cluster.write(leader, disarm(0)).is_ok());
    assert!(cluster.put(leader, "k", 0).is_ok());
    cluster.run(Nanos::from_secs(3));
    assert_eq!(cluster.status(leader).alarms, []);
}

#[test]
fn the_third_member_decides_which_of_two_members_diverged() {
    let leader = first_leader(3);
    let away = MemberId(leader.0 % 3 + 1);
    let wrong = MemberId(away.0 % 3 + 1);
    let mut cluster = Cluster::holding(3, values(&[wrong]));
    cluster.kill(away);
    cluster.until("nothing is written", |cluster| {
        cluster.nodes.values().all(|node| node.replica.state().is_corrupt())
    });
    assert_eq!(cluster.halted(), BTreeMap::new());
    cluster.restart(away);
    cluster.until("it stops", |cluster| cluster.nodes[&wrong].halted.is_some());
    assert_eq!(cluster.halted(), BTreeMap::from([(wrong, Halt::Diverged)]));
}

#[test]
fn a_diverged_learner_exits_and_does_not_count_for_the_majority() {
    let mut cluster = Cluster::holding(3, values(&[]));
    let leader = cluster.leader();
    let new = cluster.add_learner(leader, 4);
    cluster.until("a snapshot is asked for", |cluster| cluster.nodes[&leader].snapshots.contains(&new));
    cluster.nodes.get_mut(&leader).expect("it leads").disk.value = Some("wrong");
    let snapshot = cluster.rebuilt(leader);
    cluster.turn(new, vec![Input::Snapshot(Box::new(snapshot))]);
    cluster.turn(leader, vec![Input::SnapshotSent { to: new, ok: true }]);
    cluster.stops_alone(new);
}

#[test]
fn a_diverged_member_exits_even_if_it_cannot_be_notified() {
    let leader = first_leader(3);
    let wrong = MemberId(leader.0 % 3 + 1);
    let mut cluster = Cluster::holding(3, values(&[wrong]));
    cluster.until("it stops", |cluster| {
        // Its fingerprints are lost.
        cluster.wire.retain(|(_, from, _, message)| {
            *from != wrong || !matches!(message, Message::Fingerprint { .. })
        });
        cluster.nodes[&wrong].halted.is_some()
    });
    assert_eq!(cluster.halted(), BTreeMap::from([(wrong, Halt::Diverged)]));
    assert_eq!(cluster.status(leader).alarms, []);
}

/// Otherwise its watchers would see old revisions again.
#[test]
fn a_member_exits_and_keeps_its_data_if_a_snapshot_would_lower_its_revision() {
    let mut cluster = Cluster::holding(3, |id| (id == 3).then_some("wrong"));
    let leader = cluster.leader();
    let wrong = MemberId(3);
    assert_ne!(leader, wrong);
    cluster.isolate(wrong);
    cluster.grant(leader, 7, Nanos::from_secs(100));
    let snapshot = cluster.snapshot_of(leader);
    cluster.turn(wrong, vec![Input::Snapshot(Box::new(snapshot))]);
    assert_eq!(cluster.halted(), BTreeMap::from([(wrong, Halt::Diverged)]));
    assert_eq!(cluster.nodes[&wrong].installed, []);
}
