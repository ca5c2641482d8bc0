//! What happens when the quota is exceeded, the disk is full, or the checkpoint is far behind.

use bytes::Bytes;
use tenure_replica::effect::Failure;
use tenure_replica::input::Input;
use tenure_replica::{Config, Replica, Start};
use tenure_state::command::{Alarm, AlarmAction, DeleteRange, Write};
use tenure_state::ids::{LeaseId, Nanos};
use tenure_state::key::KeyRange;
use tenure_state::refusal::Refusal;

use super::member::{MEMBER, Member, config, delete, members, put};

#[test]
fn a_write_refused_just_before_the_disk_has_space_again_leaves_no_alarm_behind() {
    let mut member = Member::start();
    member.turn(vec![Input::DiskSpace { full: true }]);
    member.run(Nanos::from_millis(5));
    assert!(member.put("a", 0).is_err(), "the alarm is up");
    // Both are applied in one turn. A write that was refused before the alarm was cleared must not raise it again.
    let refused = member.ticket();
    let write = put("a", 0);
    member.turn(vec![Input::Write { ticket: refused, write }, Input::DiskSpace { full: false }]);
    member.run(Nanos::from_millis(5));
    assert!(matches!(member.answer(refused), Some(Err(_))));
    assert!(member.put("a", 0).is_ok(), "the alarm came back by itself");
}

#[test]
fn the_quota_alarm_is_raised_before_the_error_and_can_be_disarmed() {
    let now = Nanos::from_secs(100);
    let small = Config { quota_bytes: 400, ..config(1) };
    let mut member = Member::with(Replica::new(small, Start::fresh(members()), now), now);
    member.put("a", 0).expect("there is room for one");
    member.put("b", 0).expect("and for another");
    member.disk_works = false;
    let refused = member.ask(put(&"c".repeat(200), 0));
    member.sync();
    assert!(member.answer(refused).is_none(), "told before the alarm is up");
    assert!(!member.replica.state().has_alarm_of(MEMBER, Alarm::Quota));
    member.disk_works = true;
    member.run(Nanos::from_millis(5));
    let no_space = Failure::Refused(Refusal::NoSpace);
    assert!(matches!(member.answer(refused), Some(Err(failure)) if failure == no_space));
    assert!(member.replica.state().has_alarm_of(MEMBER, Alarm::Quota));
    assert_eq!(member.put("c", 0), Err(no_space), "it would fit, but the alarm is up");
    // The alarm of the disk is a different one, and is cleared automatically.
    member.turn(vec![Input::DiskSpace { full: false }]);
    member.run(Nanos::from_millis(5));
    assert_eq!(member.put("c", 0), Err(no_space));
    let (action, alarm) = (AlarmAction::Deactivate, Alarm::NoSpace);
    member.write(Write::Alarm { action, member: MEMBER, alarm }).expect("it is disarmed");
    member.put("a", 0).expect("there is room for one more");
    let refused = member.ask(put("a", 0));
    member.run(Nanos::from_millis(20));
    assert!(matches!(member.answer(refused), Some(Err(failure)) if failure == no_space));
    assert!(member.replica.state().has_alarm_of(MEMBER, Alarm::Quota), "it is raised again");
}

#[test]
fn deleting_everything_and_compacting_frees_the_whole_quota() {
    let now = Nanos::from_secs(100);
    let small = Config { quota_bytes: 1_000, ..config(1) };
    let mut member = Member::with(Replica::new(small, Start::fresh(members()), now), now);
    for round in 0..3 {
        // Seven records of 130 bytes. The tombstones of the last round still exist, but do not count.
        for key in ["a", "b", "c", "d", "e", "f", "g"] {
            member.put(key, 0).unwrap_or_else(|error| panic!("round {round}, {key}: {error:?}"));
        }
        let range = KeyRange::From(Bytes::new());
        member
            .write(Write::DeleteRange(DeleteRange { range, prev: false }))
            .expect("deletes are always taken");
        let revision = member.replica.state().revision();
        member.write(Write::Compact { revision, physical: false }).expect("the present can be compacted");
        member.run(Nanos::from_millis(20));
        let stats = member.replica.state().stats();
        assert_eq!((stats.records, stats.bytes_in_use()), (7, 0));
        member.replica.state().assert_invariants();
    }
}

#[test]
fn a_restart_with_free_space_clears_the_disk_alarm_but_not_that_of_a_client() {
    let mut member = Member::start();
    member.turn(vec![Input::DiskSpace { full: true }]);
    member.run(Nanos::from_millis(5));
    let mut member = member.crash();
    assert!(member.put("a", 0).is_err(), "the disk has said nothing yet");
    member.turn(vec![Input::DiskSpace { full: false }]);
    member.run(Nanos::from_millis(5));
    member.put("a", 0).expect("the disk has space");

    let mut member = Member::start();
    let change = |action, alarm| Write::Alarm { action, member: MEMBER, alarm };
    member.write(change(AlarmAction::Activate, Alarm::NoSpace)).expect("alarms are always taken");
    let mut member = member.crash();
    member.turn(vec![Input::DiskSpace { full: false }]);
    member.run(Nanos::from_millis(5));
    assert!(member.put("b", 0).is_err(), "the client's alarm went by itself");
    member.write(change(AlarmAction::Deactivate, Alarm::NoSpace)).expect("alarms are always taken");
    member.put("b", 0).expect("it was disarmed");

    // If an operator disarms the alarm too early, it is raised again.
    member.turn(vec![Input::DiskSpace { full: true }]);
    member.run(Nanos::from_millis(5));
    member.write(change(AlarmAction::Deactivate, Alarm::NoSpace)).expect("alarms are always taken");
    member.run(Nanos::from_millis(5));
    assert!(member.put("c", 0).is_err(), "the disk is still full");
}

#[test]
fn a_lagging_checkpoint_blocks_new_data_but_not_renewals() {
    let mut member = Member::start();
    member.put("b", 0).expect("the checkpoint keeps up");
    member.grant(1, Nanos::from_secs(2));
    member.grant(2, Nanos::from_secs(2));
    member.turn(vec![Input::CheckpointBehind { behind: true }]);
    assert!(matches!(member.put("a", 0), Err(Failure::TooManyRequests)));
    let grant = Write::grant(LeaseId(3), Nanos::from_secs(2));
    assert!(matches!(member.write(grant), Err(Failure::TooManyRequests)));
    member.write(delete("b")).expect("what frees space goes on");
    member.run(Nanos::from_millis(1500));
    assert!(member.renew(&[1])[0].is_some());
    member.run(Nanos::from_millis(1500));
    assert!(member.replica.state().lease(LeaseId(1)).is_some());
    assert!(member.replica.state().lease(LeaseId(2)).is_none(), "expiry waits for nothing");
    member.turn(vec![Input::CheckpointBehind { behind: false }]);
    assert!(member.put("a", 0).is_ok());
}
