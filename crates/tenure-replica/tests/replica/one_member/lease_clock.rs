//! The lease clock: it counts neither pauses nor outages of the disk.

use tenure_replica::effect::Answer;
use tenure_replica::input::{Consistency, Input, Read};
use tenure_state::command::Write;
use tenure_state::ids::{LeaseId, Nanos};

use super::member::Member;

#[test]
fn renewed_leases_survive_a_pause_of_the_process() {
    let mut member = Member::start();
    member.grant(1, Nanos::from_secs(1));
    member.put("a", 1).expect("a put on a living lease");
    member.run(Nanos::from_millis(970));
    // There is no turn for three times the TTL. The renewal waits in the socket behind other input, although the lease is long due.
    member.now = member.now + Nanos::from_secs(3);
    member.turn(Vec::new());
    member.run(Nanos::from_millis(20));
    assert!(member.renew(&[1])[0].is_some());
    assert_eq!(member.keys(), ["a"]);
}

#[test]
fn the_lag_of_the_lease_clock_is_reported() {
    let mut member = Member::start();
    let told = |member: &mut Member| {
        let ticket = member.ticket();
        let read = Read::Status;
        member.turn(vec![Input::Read { ticket, read, consistency: Consistency::Serializable }]);
        match member.answer(ticket) {
            Some(Ok(Answer::Status(status))) => status.clock_lag,
            other => panic!("{other:?}"),
        }
    };
    // Without leases, the clock is rarely read. The time that it loses then does not count.
    member.now = member.now + Nanos::from_secs(50);
    member.turn(Vec::new());
    member.grant(1, Nanos::from_secs(60));
    member.run(Nanos::from_secs(2));
    let calm = told(&mut member);
    assert!(calm <= Nanos::from_millis(10), "{calm}");
    member.now = member.now + Nanos::from_secs(3);
    member.turn(Vec::new());
    member.run(Nanos::from_millis(20));
    let paused = told(&mut member) - calm;
    assert!((Nanos::from_millis(2900)..=Nanos::from_secs(3)).contains(&paused), "{paused}");
    member.disk_works = false;
    member.run(Nanos::from_secs(10));
    member.disk_works = true;
    member.run(Nanos::from_millis(50));
    let stalled = told(&mut member) - paused;
    assert!((Nanos::from_secs(8)..=Nanos::from_secs(10)).contains(&stalled), "{stalled}");
}

#[test]
fn a_disk_that_stalls_stops_the_lease_clock() {
    let mut member = Member::start();
    member.grant(1, Nanos::from_secs(3));
    let granted = member.replica.state().clock();
    member.disk_works = false;
    member.run(Nanos::from_secs(10));
    member.disk_works = true;
    // When the disk stopped, the last stamp was at most a second old. After that, at most a quarter of a second counts.
    member.run(Nanos::from_millis(50));
    let stamped = member.write(Write::grant(LeaseId(2), Nanos::from_secs(9)));
    stamped.expect("the disk works again");
    let passed = member.replica.state().clock() - granted;
    assert!(passed <= Nanos::from_millis(1400), "{passed} of the outage counted");
    assert!(member.renew(&[1])[0].is_some());
}

#[test]
fn the_lease_clock_is_in_the_log_every_second_while_leases_live() {
    let mut member = Member::start();
    member.grant(1, Nanos::from_secs(60));
    for _ in 0..5 {
        let before = member.replica.state().clock();
        member.run(Nanos::from_millis(1100));
        let passed = member.replica.state().clock() - before;
        assert!(passed >= Nanos::from_millis(900) && passed <= Nanos::from_millis(1100), "{passed}");
    }
}
