//! Leader changes, lost quorums and dates in the timeline.

use tenure_replica::Input;
use tenure_state::command::{LeaseDetails, LeaseTerms, NewLease, Write};
use tenure_state::ids::{LeaseId, MemberId};
use tenure_state::timeline::{EventKind, TimelineEvent};

use super::hand::{Cluster, ms};

/// A cluster that has been idle for a while, and its leader. Its dates are the times of the test.
fn idle(count: u64) -> (Cluster, MemberId) {
    let mut cluster = Cluster::of(count);
    cluster.ids().into_iter().for_each(|id| tell_date(&mut cluster, id));
    let leader = cluster.leader();
    for _ in 0..20 {
        cluster.run(ms(1000));
        // A server wakes an idle sole voter once a second, but this cluster does not.
        cluster.turn(leader, Vec::new());
    }
    (cluster, leader)
}

fn tell_date(cluster: &mut Cluster, id: MemberId) {
    cluster.turn(id, vec![Input::Date { unix_ms: cluster.now.as_millis() }]);
}

fn restart(cluster: &mut Cluster, ids: &[MemberId], down_ms: u64) {
    ids.iter().for_each(|id| cluster.kill(*id));
    cluster.run(ms(down_ms));
    for id in ids {
        cluster.restart(*id);
        tell_date(cluster, *id);
    }
}

fn events(cluster: &mut Cluster, kind: EventKind) -> Vec<TimelineEvent> {
    cluster.run(ms(4000));
    cluster.assert_equal();
    let leader = cluster.leader();
    let all = cluster.nodes[&leader].replica.state().events_after(0);
    all.filter(|event| event.kind == kind).map(|event| TimelineEvent::clone(event)).collect()
}

/// The outage includes the election.
#[track_caller]
fn assert_outage(cluster: &mut Cluster, down_ms: u64, reason: &str) {
    let outages = events(cluster, EventKind::QuorumLost);
    let [outage] = &outages[..] else { panic!("{outages:?}") };
    assert!((down_ms - 100..down_ms + 2500).contains(&outage.duration.as_millis()), "{outage:?}");
    assert_eq!(outage.reason, reason);
}

#[test]
fn an_ordinary_election_changes_the_leader_and_loses_no_quorum() {
    let (mut cluster, old) = idle(3);
    cluster.isolate(old);
    cluster.run(ms(8000));
    cluster.cut.clear();
    let new = cluster.leader();
    let changes = events(&mut cluster, EventKind::LeaderChanged);
    let names: Vec<_> =
        changes.iter().map(|event| format!("{} {}", event.previous, event.name.escape_ascii())).collect();
    assert_eq!(names, [format!("n{} n{}", old.0, new.0)]);
    assert_eq!(events(&mut cluster, EventKind::QuorumLost), []);
}

#[test]
fn a_member_that_was_away_learns_from_its_voter_that_no_quorum_was_lost() {
    for place in 0..2 {
        let (mut cluster, leader) = idle(3);
        let away = cluster.others(leader)[place];
        restart(&mut cluster, &[away], 8000);
        cluster.kill(leader);
        assert_eq!(events(&mut cluster, EventKind::QuorumLost), []);
    }
}

#[test]
fn a_lost_quorum_is_recorded_once_with_its_length() {
    let (mut cluster, leader) = idle(3);
    let followers = cluster.others(leader);
    restart(&mut cluster, &followers, 8000);
    assert_outage(&mut cluster, 8000, "");
}

#[test]
fn a_pause_of_the_majority_is_an_outage_even_if_the_leader_continues() {
    for (count, pauses_leader) in [(1, true), (3, true), (3, false)] {
        let (mut cluster, leader) = idle(count);
        cluster.nodes.iter_mut().for_each(|(id, node)| node.paused = pauses_leader || *id != leader);
        cluster.run(ms(8000));
        cluster.nodes.values_mut().for_each(|node| node.paused = false);
        cluster.turn(leader, Vec::new());
        assert_outage(&mut cluster, 8000, "");
    }
}

#[test]
fn after_a_restart_of_all_members_the_length_is_exact_only_if_there_are_leases() {
    for count in [1, 3] {
        let (mut cluster, leader) = idle(count);
        let all = cluster.ids();
        cluster.grant(leader, 7, ms(100_000));
        cluster.run(ms(5000));
        restart(&mut cluster, &all, 8000);
        assert_outage(&mut cluster, 8000, "");

        let (mut cluster, _) = idle(count);
        restart(&mut cluster, &all, 8000);
        assert_outage(&mut cluster, 28_000, "at_most");
    }
}

#[test]
fn a_forwarded_put_and_a_late_lease_have_their_own_dates() {
    let (mut cluster, leader) = idle(3);
    let follower = cluster.follower();
    let start_ms = cluster.now.as_millis();
    assert!(cluster.put(follower, "/config-overrides/shop/limit", 0).is_ok());
    let terms = LeaseTerms::new(LeaseId(7), ms(1050))
        .with(LeaseDetails { grace: ms(60_000), ..LeaseDetails::default() });
    assert!(cluster.write(follower, Write::grant_all(vec![NewLease::new(terms)])).is_ok());
    cluster.run(ms(2000));
    cluster.kill(leader);
    for (kind, after_ms) in [(EventKind::OverrideSet, 0), (EventKind::Late, 1050)] {
        let events = events(&mut cluster, kind);
        assert!(
            matches!(&events[..], [event] if event.unix_ms.abs_diff(start_ms + after_ms) < 50),
            "{events:?}"
        );
    }
}
