//! The quota and the memory limits: when writes are refused, and when the alarm NOSPACE ends.

use tenure_replica::effect::Failure;
use tenure_replica::space_limit::{assumed_capacity, needed_bytes};
use tenure_replica::{Input, Lag};
use tenure_state::command::{
    Alarm, AlarmAction, DeleteRange, Op, Put, PutLease, RESERVED_FORMAT, Txn, Write,
};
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

const SMALL: u64 = 100_000;

fn with_one_small_member() -> Cluster {
    let mut cluster = Cluster::with(3, |config| {
        config.memory_bytes = if config.member == MemberId(3) { SMALL } else { 100 * SMALL };
    });
    cluster.ids().into_iter().for_each(|id| cluster.turn(id, vec![Input::DiskSpace { full: false }]));
    cluster.run(LONG);
    cluster
}

#[test]
fn a_minority_with_too_little_memory_stays_behind_and_is_named() {
    let mut cluster = with_one_small_member();
    for number in 0..100 {
        cluster.until_done(MemberId(1), || put(number, 2000));
        cluster.run(Nanos::from_millis(100));
    }
    cluster.run(LONG);
    let (status, small) = (cluster.status(MemberId(1)), &cluster.nodes[&MemberId(3)].replica);
    assert_eq!((status.alarms, status.is_out_of_space), (vec![(MemberId(3), Alarm::NoSpace)], false));
    assert_eq!(status.short_of_memory.map(|fit| fit.member), Some(MemberId(3)));
    assert!(small.state().memory_bytes() < SMALL);
    assert_eq!(small.lag(), Lag::Stuck);

    let leader = cluster.leader();
    let applied = cluster.status(leader).applied;
    cluster.turn(leader, vec![Input::Checkpointed { applied }]);
    cluster.run(LONG);
    assert_eq!(cluster.nodes[&leader].snapshots, [], "it would not fit");
    free(&mut cluster, 100);
    cluster.run(LONG);
    assert_eq!(cluster.nodes[&leader].snapshots, [MemberId(3)]);
}

#[test]
fn a_small_member_limits_the_data_if_the_quorum_needs_it() {
    for len in [0, 2000] {
        let mut cluster = with_one_small_member();
        cluster.kill(MemberId(1));
        cluster.run(LONG);
        fill(&mut cluster, len);
        let leader = cluster.leader();
        let percent = 100 * needed_bytes(&cluster.status(leader).stats) / assumed_capacity(SMALL);
        assert!((90..=101).contains(&percent), "{percent}");
        assert!(is_alarmed_later(&mut cluster));
        free(&mut cluster, 1000);
        assert!(!is_alarmed_later(&mut cluster));
    }
}

#[test]
fn measured_memory_decides_and_freed_memory_counts_even_if_the_allocator_keeps_it() {
    let mut cluster = Cluster::with(3, |config| config.memory_bytes = SMALL);
    cluster.ids().into_iter().for_each(|id| cluster.turn(id, vec![Input::DiskSpace { full: false }]));
    fill(&mut cluster, 2000);
    let measure = |cluster: &mut Cluster, bytes| {
        cluster.ids().into_iter().for_each(|id| cluster.turn(id, vec![Input::MemoryUsed { bytes }]))
    };
    measure(&mut cluster, SMALL / 2);
    assert!(!is_alarmed_later(&mut cluster), "half of the memory is free");
    measure(&mut cluster, SMALL);
    fill(&mut cluster, 2000);
    assert!(is_alarmed_later(&mut cluster));
    free(&mut cluster, 4);
    measure(&mut cluster, SMALL);
    assert!(!is_alarmed_later(&mut cluster));
}

#[test]
fn a_deletion_that_would_exhaust_the_memory_is_refused_but_its_parts_are_not() {
    let mut cluster = Cluster::with(1, |config| config.memory_bytes = 12 * SMALL);
    let member = cluster.leader();
    for number in 0..1500 {
        cluster.write(member, put(number, 0)).expect("it fits");
    }
    let delete = DeleteRange { range: KeyRange::From("0".into()), prev: false };
    let in_txn = Txn { failure: vec![Op::DeleteRange(delete.clone())], ..Txn::default() };
    for write in [Write::DeleteRange(delete), Write::txn(in_txn)] {
        assert_eq!(cluster.write(member, write).err(), Some(Failure::DeletesTooMuch { key_count_max: 1000 }));
    }
    free(&mut cluster, 1000);
    free(&mut cluster, 2000);
    assert_eq!(cluster.status(member).stats.keys, 0);
}

#[test]
fn values_that_puts_keep_count_against_the_memory() {
    let mut cluster = Cluster::with(1, |config| config.memory_bytes = 40 << 20);
    let member = cluster.leader();
    for number in 0..5 {
        cluster.write(member, put(number, 1 << 20)).expect("it fits");
    }
    let keep = |number| {
        Op::Put(Put { key: format!("{number:04}").into(), value: None, lease: PutLease::Keep, prev: false })
    };
    let keep_first = |count| Write::txn(Txn { success: (0..count).map(keep).collect(), ..Txn::default() });
    assert_eq!(
        cluster.write(member, keep_first(5)).err(),
        Some(Failure::KeepsTooMuch { bytes_max: 4 << 20 })
    );
    cluster.write(member, keep_first(4)).expect("it fits");
}

#[test]
fn long_keys_reserve_the_memory_for_their_deletion() {
    let mut cluster = Cluster::with(1, |_| {});
    let member = cluster.leader();
    let reserved = |cluster: &mut Cluster| {
        let stats = cluster.status(member).stats;
        needed_bytes(&stats) - stats.fixed_memory_bytes()
    };
    let long = Put {
        key: "0".repeat(5000).into(),
        value: Some("".into()),
        lease: PutLease::Set(LeaseId::NONE),
        prev: false,
    };
    for _ in 0..2 {
        cluster.write(member, Write::put(long.clone())).expect("it fits");
    }
    assert_eq!(reserved(&mut cluster), 5000);
    free(&mut cluster, 1);
    assert_eq!(reserved(&mut cluster), 0);
}
