//! Renewals, which share log entries.

use tenure_replica::effect::Answer;
use tenure_replica::ids::Ticket;
use tenure_replica::input::Input;
use tenure_state::command::Write;
use tenure_state::ids::{LeaseId, Nanos, Revision};

use super::member::{Member, put};

#[test]
fn a_renewal_extends_the_deadline_and_a_late_renewal_fails() {
    let mut member = Member::start();
    member.grant(1, Nanos::from_secs(1));
    for _ in 0..5 {
        member.run(Nanos::from_millis(700));
        let remaining = member.renew(&[1])[0].expect("it was renewed in time");
        assert!(remaining > Nanos::from_millis(990) && remaining <= Nanos::from_secs(1), "{remaining}");
    }
    member.run(Nanos::from_millis(1100));
    assert_eq!(member.renew(&[1, 2]), [None, None]);
}

/// Sends renewals of lease 1, each as its own request.
fn send(member: &mut Member, flowing: &[bool]) -> Vec<Ticket> {
    let renew = |member: &mut Member, flowing| {
        let ticket = member.ticket();
        member.turn(vec![Input::Renew { ticket, ids: vec![LeaseId(1)], flowing, only_exceptions: false }]);
        ticket
    };
    flowing.iter().map(|flowing| renew(member, *flowing)).collect()
}

fn all_answered(member: &mut Member, tickets: &[Ticket]) -> bool {
    let answered = tickets.iter().filter(|ticket| member.answer(**ticket).is_some()).count();
    assert!(answered == 0 || answered == tickets.len(), "they share a step");
    answered > 0
}

#[test]
fn a_response_has_its_own_revision_even_if_the_turn_applies_more_entries() {
    let mut member = Member::start();
    member.grant(1, Nanos::from_secs(60));
    member.put("a", 1).expect("a put on a living lease");
    member.disk_works = false;
    let renewal = send(&mut member, &[false])[0];
    member.run(Nanos::from_millis(5));
    let revocation = member.ask(Write::Revoke { id: LeaseId(1) });
    let put = member.ask(put("b", 0));
    assert!(member.disk.len() >= member.synced + 3, "each of them is in an entry of its own");
    member.sync();
    let revisions = [renewal, revocation, put].map(|ticket| member.revisions.get(&ticket).copied());
    assert_eq!(revisions, [2, 3, 4].map(|revision| Some(Revision(revision))));
}

#[test]
fn renewals_wait_for_others_only_after_a_recent_step() {
    let mut member = Member::start();
    member.grant(1, Nanos::from_secs(60));
    member.run(Nanos::from_secs(5));
    let first = send(&mut member, &[false]);
    member.sync();
    assert!(all_answered(&mut member, &first), "nobody else was there to wait for");
    let others = send(&mut member, &[false, false]);
    member.run(Nanos::from_millis(1));
    assert!(!all_answered(&mut member, &others), "more may come so soon after a step");
    member.run(Nanos::from_millis(2));
    assert!(all_answered(&mut member, &others));
}

#[test]
fn renewals_of_clients_that_do_not_wait_are_delayed_longer() {
    let mut member = Member::start();
    member.grant(1, Nanos::from_secs(60));
    let first = send(&mut member, &[false]);
    member.run(Nanos::from_millis(5));
    assert!(all_answered(&mut member, &first));
    let mut flowing = send(&mut member, &[true, true]);
    member.run(Nanos::from_millis(3));
    assert!(!all_answered(&mut member, &flowing));
    flowing.extend(send(&mut member, &[false]));
    member.run(Nanos::from_millis(1));
    assert!(all_answered(&mut member, &flowing), "they go with one that is waited for");
    let flowing = send(&mut member, &[true, true]);
    member.run(Nanos::from_millis(11));
    assert!(all_answered(&mut member, &flowing), "they do not wait for ever");
}

#[test]
fn a_due_lease_expires_without_waiting_for_renewals() {
    let mut member = Member::start();
    member.grant(1, Nanos::from_secs(60));
    // The deadlines do not match the interval of the steps.
    let dues: Vec<Nanos> = (0..20).map(|n| Nanos::from_millis(2000 + 7 * n)).collect();
    let mut ends = Vec::new();
    for (id, ttl) in (2..).zip(&dues) {
        member.grant(id, *ttl);
        ends.push((LeaseId(id), member.now + *ttl));
    }
    while let Some((id, end)) = ends.first().copied() {
        // There is always a step shortly before, and a renewal that waits for the next one.
        send(&mut member, &[true]);
        member.run(Nanos::from_millis(1));
        if member.now >= end {
            assert_eq!(member.replica.state().lease(id), None, "it waited for company");
            ends.remove(0);
        }
    }
}

#[test]
fn a_due_lease_is_renewed_by_the_last_of_many_renewals() {
    let mut member = Member::start();
    member.grant(1, Nanos::from_secs(1));
    member.put("a", 1).expect("a put on a living lease");
    while member.left(1) > Nanos::from_millis(10) {
        member.run(Nanos::from_millis(1));
    }
    // One turn reads all renewals, when the lease is due. They need more than one entry.
    member.now = member.now + Nanos::from_millis(20);
    let crowd = member.ticket();
    let ids = (2..10_000).map(LeaseId).collect();
    let late = member.ticket();
    member.turn(vec![
        Input::Renew { ticket: crowd, ids, flowing: false, only_exceptions: false },
        Input::Renew { ticket: late, ids: vec![LeaseId(1)], flowing: false, only_exceptions: false },
    ]);
    member.run(Nanos::from_millis(5));
    let Some(Ok(Answer::Renewed(renewed))) = member.answer(late) else { panic!("renewals are answered") };
    assert!(renewed[0].remaining.is_some(), "it ended before it was renewed, in the same step");
    assert_eq!(member.keys(), ["a"]);
}
