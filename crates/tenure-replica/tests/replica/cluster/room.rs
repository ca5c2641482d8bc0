//! The quota and the memory limits: when writes are refused, and when the alarm NOSPACE ends.

use tenure_replica::effect::Failure;
use tenure_replica::room::{budget_bytes, data_bytes};
use tenure_state::command::{Alarm, AlarmAction, DeleteRange, Put, PutLease, RESERVED_FORMAT, Write};
use tenure_state::ids::{LeaseId, MemberId, Nanos};
use tenure_state::key::KeyRange;
use tenure_state::refusal::Refusal;

use super::hand::Cluster;

const LONG: Nanos = Nanos::from_secs(8);

fn put(number: usize, len: usize) -> Write {
    let (key, value) = (format!("{number:04}").into(), Some(vec![0; len].into()));
    Write::put(Put { key, value, lease: PutLease::Set(LeaseId::NONE), prev: false })
}

/// Adds keys with values of this length until one is refused.
fn fill(cluster: &mut Cluster, len: usize) {
    let leader = cluster.leader();
    // Until the newest format is in use.
    cluster.run(Nanos::from_secs(1));
    let refused = (0..1000).find_map(|number| cluster.write(leader, put(number, len)).err());
    assert_eq!(refused, Some(Failure::Refused(Refusal::NoSpace)));
}

/// Deletes the first keys, and compacts.
fn free(cluster: &mut Cluster, count: usize) {
    let leader = cluster.leader();
    let range = KeyRange::Span { start: "0".into(), end: format!("{count:04}").into() };
    cluster.write(leader, Write::DeleteRange(DeleteRange { range, prev: false })).expect("deletes go on");
    let revision = cluster.status(leader).revision;
    cluster.write(leader, Write::compact(revision)).expect("compactions go on");
}

fn is_alarmed_later(cluster: &mut Cluster) -> bool {
    cluster.run(LONG);
    let leader = cluster.leader();
    let alarms = cluster.status(leader).alarms;
    assert!(alarms.iter().all(|(_, alarm)| *alarm == Alarm::NoSpace), "{alarms:?}");
    !alarms.is_empty()
}

#[test]
fn the_alarm_ends_when_there_is_room_even_if_its_member_is_down() {
    let mut cluster = Cluster::with(3, |config| config.quota_bytes = 100_000);
    fill(&mut cluster, 868);
    let raiser = cluster.leader();
    cluster.kill(raiser);
    free(&mut cluster, 4);
    assert!(is_alarmed_later(&mut cluster), "at 96 %, it would return at once");
    free(&mut cluster, 5);
    assert!(!is_alarmed_later(&mut cluster));
    cluster.restart(raiser);
    cluster.until_done(raiser, || put(0, 868));
    cluster.assert_equal();
}

#[test]
fn the_alarm_stays_until_the_refused_write_fits() {
    let mut cluster = Cluster::with(3, |config| config.quota_bytes = 100_000);
    fill(&mut cluster, 30_000);
    assert!(is_alarmed_later(&mut cluster));
    free(&mut cluster, 1);
    assert!(!is_alarmed_later(&mut cluster));
}

#[test]
fn a_write_that_can_never_fit_stops_others_only_briefly() {
    let mut cluster = Cluster::with(3, |config| config.quota_bytes = 100_000);
    fill(&mut cluster, 200_000);
    assert!(!is_alarmed_later(&mut cluster));
}

#[test]
fn the_alarm_of_a_client_stays() {
    let mut cluster = Cluster::with(3, |config| config.quota_bytes = 100_000);
    fill(&mut cluster, 30_000);
    let member = cluster.leader();
    let change = |action| Write::Alarm { action, member, alarm: Alarm::NoSpace };
    cluster.write(member, change(AlarmAction::Activate)).expect("alarms are always taken");
    free(&mut cluster, 3);
    assert!(is_alarmed_later(&mut cluster));
    cluster.write(member, change(AlarmAction::Deactivate)).expect("alarms are always taken");
    assert!(!is_alarmed_later(&mut cluster));
}

#[test]
fn with_older_members_the_alarm_is_one_that_they_know() {
    let mut cluster =
        Cluster::with(3, |config| (config.quota_bytes, config.entry_format) = (100_000, RESERVED_FORMAT));
    fill(&mut cluster, 30_000);
    free(&mut cluster, 3);
    assert!(is_alarmed_later(&mut cluster));
    assert!(cluster.nodes.values().all(|node| node.replica.state().alarmed_member(Alarm::Quota).is_none()));
}

#[test]
fn the_voter_with_the_least_memory_limits_the_data() {
    const SMALL: u64 = 100_000;
    for len in [0, 2000] {
        let mut cluster = Cluster::with(3, |config| {
            config.memory_bytes = if config.member == MemberId(3) { SMALL } else { 100 * SMALL };
        });
        // It is no leader then, and must be able to start again.
        cluster.run(LONG);
        cluster.kill(MemberId(3));
        cluster.run(LONG);
        fill(&mut cluster, len);
        let leader = cluster.leader();
        let percent = 100 * data_bytes(&cluster.status(leader).stats) / budget_bytes(SMALL);
        assert!((75..=101).contains(&percent), "{percent}");
        assert!(is_alarmed_later(&mut cluster));
        free(&mut cluster, 1000);
        assert!(!is_alarmed_later(&mut cluster));
    }
}
