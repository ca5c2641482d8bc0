//! Responses that wait for strict caches.

use tenure_replica::effect::{Answer, Failure};
use tenure_replica::ids::Ticket;
use tenure_replica::input::Input;
use tenure_state::command::{LeaseDetails, LeaseTerms, NewLease, Write};
use tenure_state::ids::{LeaseId, Nanos, Revision, WriteDigest, WriteId};
use tenure_state::refusal::Refusal;

use super::member::{Member, delete, put};

const TTL: Nanos = Nanos::from_secs(2);

fn ms(ms: u64) -> Nanos {
    Nanos::from_millis(ms)
}

/// Its renewal ID is the negative of its ID.
fn add_cache(member: &mut Member, id: i64, prefix: &'static str) {
    add_caches(member, id..id + 1, prefix);
}

fn add_caches(member: &mut Member, ids: std::ops::Range<i64>, prefix: &'static str) {
    member.write(Write::AllowCaches { prefix: prefix.into(), is_allowed: true }).expect("it is valid");
    let cache = |id: i64| {
        let cache_prefix = Some(prefix.as_bytes().into());
        let details = LeaseDetails { renewal_id: LeaseId(-id), cache_prefix, ..LeaseDetails::default() };
        NewLease::new(LeaseTerms::new(LeaseId(id), TTL).with(details))
    };
    member.grant_all(ids.map(cache).collect());
}

/// Lease 1 caches `a/`. The write of revision 2 waits for it.
fn waiting_write() -> (Member, Ticket) {
    let mut member = Member::start();
    add_cache(&mut member, 1, "a/");
    let write = member.ask(put("a/k", 0));
    assert!(!is_answered(&mut member, write));
    (member, write)
}

fn is_answered(member: &mut Member, ticket: Ticket) -> bool {
    member.run(ms(5));
    member.answers.iter().any(|(answered, _)| *answered == ticket)
}

fn confirm(member: &mut Member, renewal_id: i64, revision: i64) {
    let ticket = member.ticket();
    member.turn(vec![Input::Confirm {
        ticket,
        renewal_id: LeaseId(renewal_id),
        revision: Revision(revision),
    }]);
    assert!(matches!(member.answer(ticket), Some(Ok(Answer::Confirmed))));
}

/// The caches that were reported as late, for each response that has waited.
fn late(member: &Member) -> Vec<Option<i64>> {
    member.cache_waits.iter().map(|wait| wait.late.as_ref().map(|cache| cache.id.0)).collect()
}

#[test]
fn a_write_waits_until_all_caches_of_all_its_prefixes_have_confirmed_it() {
    let mut member = Member::start();
    for (id, prefix) in [(1, "a/"), (2, "a/"), (3, "a/b/"), (4, "c/")] {
        add_cache(&mut member, id, prefix);
    }
    let write = member.ask(put("a/b/k", 0));
    member.run(ms(5));
    assert_eq!(member.keys(), ["a/b/k"], "only the response waits");
    assert!(member.put("other", 0).is_ok());
    // Neither an older revision nor the ID of the lease counts.
    for (renewal_id, revision) in [(-1, 2), (-1, 1), (-3, 2), (-2, 1), (2, 2), (-9, 2), (-2, i64::MIN)] {
        confirm(&mut member, renewal_id, revision);
        assert!(!is_answered(&mut member, write));
    }
    confirm(&mut member, -2, 2);
    assert!(matches!(member.answer(write), Some(Ok(Answer::Applied(_)))));
    assert_eq!((member.revisions[&write], late(&member)), (Revision(2), vec![None]));
    assert_eq!(member.cache_waits[0].ticket, write);
}

#[test]
fn a_release_ends_the_wait_and_is_not_reported_as_late() {
    let (mut member, write) = waiting_write();
    let release =
        Write::Release { ids: vec![LeaseId(1)], reason: String::new(), renewal_ids: vec![LeaseId(-1)] };
    member.write(release).expect("it does not wait");
    assert!(is_answered(&mut member, write));
    assert_eq!(late(&member), [None]);
}

#[test]
fn a_write_waits_for_the_deadline_of_a_cache_that_does_not_know_its_end() {
    let disallow = Write::AllowCaches { prefix: "a/".into(), is_allowed: false };
    for end in [Write::Revoke { id: LeaseId(1) }, disallow] {
        let (mut member, before) = waiting_write();
        member.write(end).expect("it does not wait");
        let after = member.ask(put("a/k", 0));
        member.run(TTL - ms(50));
        assert_eq!([before, after].map(|write| is_answered(&mut member, write)), [false; 2]);
        member.run(ms(100));
        assert_eq!([before, after].map(|write| is_answered(&mut member, write)), [true; 2]);
        member.run(TTL);
        assert!(member.put("a/k", 0).is_ok() && !member.replica.state().needs_clock());
    }
}

#[test]
fn a_cache_that_hangs_or_only_renews_delays_a_write_for_one_ttl() {
    for renews in [false, true] {
        let (mut member, write) = waiting_write();
        let start = member.now;
        while member.now < start + TTL - ms(30) {
            if renews {
                assert_eq!(member.renew(&[-1]), [Some(TTL)]);
                confirm(&mut member, -1, 1);
            }
            assert!(!is_answered(&mut member, write));
        }
        member.run(ms(30));
        assert!(is_answered(&mut member, write));
        assert_eq!(late(&member), [Some(1)]);
    }
}

#[test]
fn a_cache_that_lies_does_not_end_the_wait_for_others() {
    let (mut member, first) = waiting_write();
    add_cache(&mut member, 2, "a/");
    confirm(&mut member, -2, i64::MAX);
    let second = member.ask(put("a/k", 0));
    assert!(!is_answered(&mut member, first));
    confirm(&mut member, -1, 2);
    assert_eq!([first, second].map(|write| is_answered(&mut member, write)), [true, false]);
}

#[test]
fn a_cache_that_starts_after_a_write_does_not_delay_it() {
    let (mut member, write) = waiting_write();
    add_cache(&mut member, 2, "a/");
    confirm(&mut member, -1, 2);
    assert!(is_answered(&mut member, write));
}

#[test]
fn a_request_that_changes_nothing_waits_for_the_last_change() {
    let (mut member, _) = waiting_write();
    member.put("other", 0).expect("it does not wait");
    let retries = [delete("a/missing"), Write::Revoke { id: LeaseId(9) }].map(|write| member.ask(write));
    assert_eq!(retries.map(|write| is_answered(&mut member, write)), [false; 2]);
    confirm(&mut member, -1, 2);
    assert!(matches!(member.answer(retries[0]), Some(Ok(_))));
    assert_eq!(member.answer(retries[1]).and_then(Result::err), Some(Refusal::LeaseNotFound.into()));
    assert!(member.write(delete("a/missing")).is_ok(), "the cache has the last change");
}

#[test]
fn a_restart_forgets_confirmations_but_not_caches() {
    let (mut member, _) = waiting_write();
    confirm(&mut member, -1, 2);
    let mut member = member.crash();
    let retry = member.ask(delete("a/missing"));
    assert!(!is_answered(&mut member, retry));
    confirm(&mut member, -1, 2);
    assert!(is_answered(&mut member, retry));
}

#[test]
fn too_many_waiting_responses_stop_only_writes_to_cached_prefixes() {
    let (mut member, _) = waiting_write();
    for batch in 0..9 {
        let write = |number: u64| Input::Write {
            ticket: Ticket(1_000_000 + batch * 1111 + number),
            write: put("a/k", 0),
        };
        member.turn((0..1111).map(write).collect());
        member.run(ms(20));
    }
    assert!(member.answers.is_empty());
    assert_eq!(member.put("a/k", 0), Err(Failure::TooManyRequests));
    assert!(member.put("other", 0).is_ok());
    confirm(&mut member, -1, i64::MAX);
    assert_eq!(member.answers.iter().filter(|(_, answer)| answer.is_ok()).count(), 10_000);
    assert!(member.put("a/k", 0).is_ok());
}

#[test]
fn the_repeat_of_a_write_waits_like_its_first_attempt() {
    let mut member = Member::start();
    add_cache(&mut member, 1, "a/");
    let id = WriteId { receipt_count: 0, digest: WriteDigest([1; 16]) };
    let attempts = [member.ticket(), member.ticket()];
    member
        .turn(attempts.map(|ticket| Input::WriteOnce { ticket, id, write: Box::new(put("a/k", 0)) }).into());
    assert_eq!(attempts.map(|write| is_answered(&mut member, write)), [false; 2]);
    confirm(&mut member, -1, 2);
    assert!(attempts.iter().all(|write| matches!(member.answer(*write), Some(Ok(_)))));
}

#[test]
fn a_cache_that_starts_during_a_wait_delays_later_writes() {
    let mut member = Member::start();
    add_cache(&mut member, 2, "a/");
    let first = member.ask(put("a/k", 0));
    member.run(ms(5));
    // Its ID is before the one for which the first write waits.
    add_cache(&mut member, 1, "a/");
    let second = member.ask(put("a/k", 0));
    member.run(ms(5));
    confirm(&mut member, -2, 3);
    assert_eq!([first, second].map(|write| is_answered(&mut member, write)), [true, false]);
}

#[test]
fn many_writes_share_one_scan_of_the_caches_which_takes_several_turns() {
    let mut member = Member::start();
    let prefixes = ["a/", "b/", "c/", "d/", "e/", "f/", "g/", "h/", "i/", "j/"];
    for (first, prefix) in (1..).step_by(1000).zip(prefixes) {
        add_caches(&mut member, first..first + 1000, prefix);
    }
    let write = |number: u64| Input::Write {
        ticket: Ticket(1_000_000 + number),
        write: Write::Revoke { id: LeaseId(-1) },
    };
    member.turn((0..900).map(write).collect());
    member.run(ms(20));
    let confirm = |id: i64| Input::Confirm {
        ticket: Ticket(2_000_000 + id as u64),
        renewal_id: LeaseId(-id),
        revision: Revision(1),
    };
    member.turn((1..=10_000).map(confirm).collect());
    assert_eq!(member.cache_waits.len(), 0);
    (0..4).for_each(|_| member.turn(Vec::new()));
    assert_eq!(member.cache_waits.len(), 900);
}
