//! The events that entries add to the timeline.

use std::sync::Arc;

use tenure_state::command::{
    Alarm, AlarmAction, Break, Command, DeleteRange, Entry, HISTORY_FORMAT, LeaseDetails, LeaseStep, Put,
    Renewal, TIMELINE_FORMAT, Write,
};
use tenure_state::ids::{HistoryId, LeaseId, MemberId, Nanos};
use tenure_state::key::KeyRange;
use tenure_state::timeline::{GapCause, TimelineEvent};

use crate::store::{Store, below, claiming, ids, lease, plain, put};

const OVERRIDE: &str = "/config-overrides/shop/limit";

fn graced() -> LeaseDetails {
    LeaseDetails { grace: Nanos::from_secs(5), ..LeaseDetails::default() }
}

fn write(store: &mut Store, key: &str, value: &str, lease: i64) {
    store.done(Write::put(Put {
        key: key.to_owned().into(),
        value: Some(value.to_owned().into()),
        ..put("", lease)
    }));
}

/// The kind, lease, duration in milliseconds, name and reason of each event.
fn events(store: &Store) -> Vec<String> {
    let line = |event: &Arc<TimelineEvent>| {
        let lease = event.lease.as_ref().map_or(0, |lease| lease.terms.id.0);
        let line = format!(
            "{} {lease} {} {} {}",
            event.kind.name(),
            event.duration.as_millis(),
            event.name.escape_ascii(),
            event.reason
        );
        line.split_whitespace().collect::<Vec<_>>().join(" ")
    };
    store.state.events_after(0).map(line).collect()
}

#[test]
fn a_lease_is_late_once_until_it_recovers() {
    let mut store = Store::of_format(TIMELINE_FORMAT);
    store.grant(lease(1, graced()));
    store.grant(plain(2));
    store.grant(lease(3, LeaseDetails { forget: true, ..graced() }));
    store.grant(lease(4, LeaseDetails { lifetime: Nanos::from_secs(2), ..graced() }));
    let revision = store.state.revision();
    for (now_ms, renewed, event_count) in
        [(1000, &[1][..], 0), (2999, &[], 0), (3000, &[], 1), (3200, &[], 1), (3500, &[1], 2)]
    {
        store.now_ms = now_ms;
        store.step(renewed);
        store.done(Command::TakeOver { grace: Nanos::from_secs(1) });
        assert_eq!(store.state.last_event(), event_count, "{now_ms}");
    }
    // No step has noticed it this time.
    store.now_ms = 5600;
    store
        .done(Write::Renew(Renewal { ids: ids(&[1]), ttl: None, at_least: Nanos::ZERO }.validate().unwrap()));
    assert_eq!(events(&store), ["late 1 0", "recovered 1 500", "late 1 0", "recovered 1 100"]);
    assert_eq!(store.state.revision(), revision);
}

#[test]
fn a_storm_of_late_leases_takes_several_steps_and_pushes_out_only_its_own_kind() {
    let mut store = Store::of_format(TIMELINE_FORMAT);
    write(&mut store, OVERRIDE, "1", 0);
    store.done(Write::grant_all((1..=10_001).map(|id| lease(id, graced())).collect()));
    store.now_ms = 2000;
    store.step(&[]);
    assert_eq!(store.state.last_event(), 101);
    store.step(&Vec::from_iter(1..=10_001));
    assert_eq!(store.state.last_event(), 20_003);
    assert_eq!(events(&store)[..2], ["override_set 0 0 shop", "late 3 0"]);
    let [gap] = &store.state.timeline_gaps()[..] else { panic!("there is one") };
    assert_eq!((gap.cause, &gap.kinds[..], gap.last_event), (GapCause::Dropped, &["late"][..], 3));
}

#[test]
fn overrides_keep_their_values_whatever_is_evicted() {
    let run = |evicts: bool| {
        let mut store = Store::of_format(TIMELINE_FORMAT);
        store.user = Some("ann");
        store.state.set_memory_budget(if evicts { 0 } else { u64::MAX });
        let set = |store: &mut Store, id, len| {
            store.grant(plain(id));
            write(store, OVERRIDE, &"x".repeat(len), id);
            write(store, "/config-overrides/shop/.new/limit", "", id);
            while store.state.evict(store.state.revision()) {}
        };
        set(&mut store, 1, 4096);
        set(&mut store, 2, 4097);
        store.done(Write::DeleteRange(DeleteRange { range: KeyRange::One(OVERRIDE.into()), prev: false }));
        set(&mut store, 3, 1);
        store.done(Write::Revoke { id: LeaseId(3) });
        set(&mut store, 4, 300);
        store.now_ms = 2000;
        store.step(&[]);
        store
    };
    let store = run(true);
    assert_eq!(store.state.digest(), run(false).state.digest());
    let pair = |(id, reason)| {
        [format!("override_set {id} 2000 shop"), format!("override_ended {id} 0 shop {reason}")]
    };
    assert_eq!(
        events(&store),
        [(1, "replaced"), (2, "ended_early"), (3, "ended_early"), (4, "expired")].map(pair).concat()
    );
    let lens: Vec<_> =
        store.state.events_after(0).map(|event| event.value.as_ref().map(|value| value.len())).collect();
    assert_eq!(lens, [Some(4096), None, Some(1), Some(300)].map(|len| [len; 2]).concat());
    assert_eq!(store.state.events_after(0).next().unwrap().user, "ann");
}

#[test]
fn the_events_of_a_large_tree_do_not_depend_on_the_size_of_a_slice() {
    let [small, large] = [1, 500].map(|slice_max| {
        let mut store = Store::of_format(TIMELINE_FORMAT);
        store.state.set_slice_max(slice_max);
        store.grant(plain(1));
        store.grant(below(1, plain(2)));
        write(&mut store, "/config-overrides/b/item", "", 1);
        write(&mut store, "/config-overrides/a/item", "", 2);
        store.now_ms = 2000;
        store.done(Command::LeaseStep(LeaseStep { renew: Vec::new(), limit: 2, may_expire: true }));
        assert_eq!(events(&store)[2..], ["override_ended 2 0 a expired", "override_ended 1 0 b expired"]);
        store.state.digest()
    });
    assert_eq!(small, large);
}

#[test]
fn a_run_fails_once_and_only_by_its_own_fields() {
    let long = format!(r#"{{"host":"{}","exit_code":1}}"#, "h".repeat(300));
    for (value, count) in [
        (r#"{"host":"a\\","exit_code":3}"#, 1),
        (r#" { "exit_code" : -9 } "#, 1),
        (r#"{"exit_code":null,"lost":true}"#, 1),
        (r#"{"a":[{}],"timed_out": true}"#, 1),
        (long.as_str(), 1),
        (r#"{"exit_code":0,"lost":false}"#, 0),
        (r#"{"exit_code":null}"#, 0),
        (r#"{"host":"\",\"lost\":true,"}"#, 0),
        (r#"{"last":{"a":1,"exit_code":1,"b":2}}"#, 0),
        (r#"{]]"\}"#, 0),
        ("", 0),
    ] {
        let mut store = Store::of_format(TIMELINE_FORMAT);
        write(&mut store, "/cron/backup/60", "{}", 0);
        for key in ["/cron/backup/60", "/cron/backup/60", "/cron/backup/", "/cron/backup/x", "/cron/60"] {
            write(&mut store, key, value, 0);
        }
        assert_eq!(events(&store), vec!["job_failed 0 0 backup"; count], "{value}");
    }
}

#[test]
fn a_job_that_always_fails_pushes_out_only_its_own_failures() {
    let mut store = Store::of_format(TIMELINE_FORMAT);
    write(&mut store, "/cron/rare/0", r#"{"lost":true}"#, 0);
    (0..502).for_each(|time| write(&mut store, &format!("/cron/often/{time}"), r#"{"lost":true}"#, 0));
    let keys: Vec<_> = store.state.events_after(0).map(|event| event.key.clone()).collect();
    assert_eq!(keys[..2], ["/cron/rare/0", "/cron/often/2"]);
}

#[test]
fn alarms_and_broken_locks_are_recorded_with_a_full_store() {
    let mut store = Store::of_format(TIMELINE_FORMAT);
    store.grant(claiming(1, "deploy"));
    let alarm = |action, alarm| Write::Alarm { action, member: MemberId(0), alarm };
    let claim = Break {
        resource: "deploy".into(),
        lease: LeaseId(1),
        token: store.state.revision(),
        reason: "hung".into(),
        reason_lease: LeaseId::NONE,
    };
    for write in [
        alarm(AlarmAction::Activate, Alarm::Quota),
        alarm(AlarmAction::Activate, Alarm::NoSpace),
        Write::Break(claim),
        alarm(AlarmAction::Deactivate, Alarm::NoSpace),
    ] {
        store.done(write.clone());
        store.done(write);
    }
    assert_eq!(
        events(&store),
        ["alarm_raised 0 0 NOSPACE", "lock_broken 1 0 deploy hung", "alarm_cleared 0 0 NOSPACE"]
    );
}

#[test]
fn an_older_format_and_a_forced_recovery_leave_gaps() {
    let mut state = tenure_state::State::new();
    let mut gaps_after = |unix_ms, command: Command| {
        state.apply_whole(&Entry { unix_ms, ..Entry::new(unix_ms, 1, command) });
        state.assert_invariants();
        Vec::from_iter(
            state.timeline_gaps().iter().map(|gap| (gap.cause, gap.since_unix_ms, gap.until_unix_ms)),
        )
    };
    let switch = |format| Command::UseFormat { format, history_id: Some(HistoryId(7)) };
    gaps_after(1, switch(HISTORY_FORMAT));
    assert_eq!(gaps_after(2, Write::put(put(OVERRIDE, 0)).into()), [(GapCause::NotRecorded, 0, 0)]);
    assert_eq!(gaps_after(3, switch(TIMELINE_FORMAT)), [(GapCause::NotRecorded, 0, 3)]);
    gaps_after(4, Write::put(put("key", 0)).into());
    gaps_after(8, Command::Jump { forced: true });
    assert_eq!(gaps_after(9, switch(TIMELINE_FORMAT))[1..], [(GapCause::Restored, 4, 9)]);
}
