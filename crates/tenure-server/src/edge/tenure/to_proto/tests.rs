use std::net::SocketAddr;

use tenure_state::applied::LeaseRow;
use tenure_state::command::LeaseDetails;

use super::*;
use crate::driver::published_status::PublishedStatus;
use crate::renewals::renewers::ClientAddress;

fn secs(secs: u64) -> Nanos {
    Nanos::from_secs(secs)
}

/// At 1000 s of the lease clock, when the wall clock shows 5000 s.
fn describer() -> Describer {
    Describer {
        clock: secs(1000),
        unix_ms: 5_000_000,
        renewers: Arc::default(),
        denied: Arc::default(),
        has_ages: true,
    }
}

fn terms() -> LeaseTerms {
    let details = LeaseDetails {
        holder: "billing@node-5".to_owned(),
        resource: "locks/a".into(),
        grace: secs(30),
        lifetime: secs(3600),
        ..LeaseDetails::default()
    };
    LeaseTerms::new(LeaseId(0x2a), secs(10)).with(details)
}

/// A lease that was granted at 900 s, and whose TTL runs out at `usable_until`.
fn live(usable_until: Nanos, ahead: usize) -> LeaseInfo {
    let base = usable_until;
    let deadline = usable_until + secs(30);
    LeaseInfo {
        place: 0x2a.into(),
        row: LeaseRow { terms: terms(), deadline, base, granted_at: secs(900), depth: 0 },
        usable_until,
        claims: vec![Claim { resource: "locks/a".into(), token: Revision(8), ahead }],
        claims_omitted: false,
        is_waiting: false,
        first_key: "".into(),
        cache_revision: Revision::ZERO,
        key_count: 2,
        keys: vec!["k".into()],
    }
}

/// What the tests expect for all leases with [`terms`].
fn expected() -> pb::Lease {
    pb::Lease {
        id: 0x2a,
        ttl_ms: 10_000,
        holder: "billing@node-5".to_owned(),
        claims: vec![pb::Claim { resource: "locks/a".into(), token: 8, ahead: 0 }],
        grace_ms: 30_000,
        key_count: 2,
        keys: vec!["k".into()],
        granted_at_unix_ms: 4_900_000,
        lifetime_ms: 3_600_000,
        ..pb::Lease::default()
    }
}

#[test]
fn a_lease_is_active_pending_or_late() {
    let page = LeasePage {
        live: vec![live(secs(1007), 0), live(secs(1007), 2), live(secs(997), 2)],
        ..LeasePage::default()
    };
    let active = pb::Lease { state: pb::State::Active.into(), remaining_ms: 7_000, ..expected() };
    let waiting = vec![pb::Claim { resource: "locks/a".into(), token: 8, ahead: 2 }];
    let pending = pb::Lease { state: pb::State::Pending.into(), claims: waiting.clone(), ..active.clone() };
    let late = pb::Lease { state: pb::State::Late.into(), late_ms: 3_000, claims: waiting, ..expected() };
    assert_eq!(describer().leases(&page), [active, pending, late]);
}

#[test]
fn a_lease_names_the_connection_that_renews_it_while_it_is_open() {
    let describer = describer();
    let address = ClientAddress(SocketAddr::from(([10, 0, 3, 9], 4711)));
    let mut renewing = describer.renewers.stream(Some(&address));
    renewing.renews(&[LeaseId(0x2a)]);
    assert_eq!(describer.live(&live(secs(1007), 0)).renewed_from, "10.0.3.9:4711");
    drop(renewing);
    assert_eq!(describer.live(&live(secs(1007), 0)).renewed_from, "");
}

/// A lease that ended at 990 s.
fn ended(cause: EndCause) -> EndedLease {
    let row =
        LeaseRow { terms: terms(), deadline: secs(990), base: secs(960), granted_at: secs(900), depth: 0 };
    EndedLease {
        ended_at: secs(990),
        unix_ms: 4_990_123,
        revision: Revision(12),
        key_count: 2,
        keys: vec![
            EndedKey { key: "locks/a/2a".into(), token: Revision(8) },
            EndedKey { key: "k".into(), token: Revision::ZERO },
        ],
        ..EndedLease::describe(row, cause)
    }
}

#[test]
fn an_ended_lease_says_why() {
    let page = |ended| LeasePage { ended: vec![Arc::new(ended)], ..LeasePage::default() };
    let describe = |ended| describer().leases(&page(ended)).remove(0);
    let end = pb::End {
        cause: pb::end::Cause::NotRenewed.into(),
        revision: 12,
        at_unix_ms: 4_990_123,
        ago_ms: 10_000,
        renewed_ms_before: 40_000,
        ..pb::End::default()
    };
    let expired = pb::Lease {
        state: pb::State::Expired.into(),
        keys: vec!["locks/a/2a".into(), "k".into()],
        granted_at_unix_ms: 4_900_123,
        end: Some(end.clone()),
        ..expected()
    };
    assert_eq!(describe(ended(EndCause::NotRenewed)), expired);

    // A new leader took over after the last renewal.
    let led = EndedLease { led_since: secs(970), ..ended(EndCause::NotRenewed) };
    let end_after_change = pb::End { new_leader_ms_before: 20_000, ..end.clone() };
    assert_eq!(describe(led.clone()), pb::Lease { end: Some(end_after_change), ..expired.clone() });
    // Its parent decided when it ended, so nobody knows the last renewal.
    let child = EndedLease { terms: LeaseTerms { parent: LeaseId(3), ..terms() }, ..led };
    let end_of_child = pb::End { renewed_ms_before: 0, ..end.clone() };
    assert_eq!(describe(child), pb::Lease { parent: 3, end: Some(end_of_child), ..expired.clone() });

    for (cause, state, told, reason) in [
        (EndCause::LifetimeOver, pb::State::Expired, pb::end::Cause::LifetimeOver, ""),
        (EndCause::ParentExpired, pb::State::Expired, pb::end::Cause::ParentEnded, ""),
        (EndCause::ParentRevoked, pb::State::Revoked, pb::end::Cause::ParentEnded, ""),
        (
            EndCause::Revoked { reason: "deploy".into() },
            pb::State::Revoked,
            pb::end::Cause::RevokedByClient,
            "deploy",
        ),
    ] {
        let end = pb::End { cause: told.into(), reason: reason.to_owned(), ..end.clone() };
        assert_eq!(
            describe(ended(cause)),
            pb::Lease { state: state.into(), end: Some(end), ..expired.clone() }
        );
    }
}

#[test]
fn an_ended_lease_tells_whether_its_connection_was_closed_before() {
    let published_status = Arc::new(PublishedStatus::default());
    let describer =
        Describer { renewers: Arc::new(Renewers::new(Arc::clone(&published_status))), ..describer() };
    let address = ClientAddress(SocketAddr::from(([10, 0, 3, 9], 4711)));
    let mut renewing = describer.renewers.stream(Some(&address));
    renewing.renews(&[LeaseId(0x2a)]);
    let closed_before = |renewed_at, ended_at| {
        let connection = describer.connection(LeaseId(0x2a), secs(renewed_at), secs(ended_at))?;
        assert_eq!(connection.address, "10.0.3.9:4711");
        Some(connection.closed_ms_before)
    };
    assert_eq!(closed_before(900, 1000), Some(0), "it was open");
    published_status.set_lease_clock(secs(950));
    drop(renewing);
    assert_eq!(closed_before(900, 940), Some(0), "it was closed later");
    assert_eq!(closed_before(900, 1000), Some(50_000));
    assert_eq!(closed_before(951, 1000), Some(49_000), "its last renewal comes first in the timeline");
    assert_eq!(closed_before(960, 1000), None, "a connection to another member renewed it later");
    assert_eq!(describer.connection(LeaseId(1), secs(900), secs(1000)), None);
}

#[test]
fn only_refusals_between_the_last_renewal_and_the_end_explain_it() {
    for (refused_at, is_cause) in [(949, false), (950, true), (989, true), (990, false)] {
        let describer = describer();
        describer.denied.note(&[LeaseId(0x2a)], None, secs(refused_at));
        assert_eq!(!describer.refused(&ended(EndCause::NotRenewed)).is_empty(), is_cause, "{refused_at}");
    }
}

#[test]
fn a_break_is_dated_by_the_clock_of_the_other_times() {
    let broken = Broken {
        resource: "locks/a".into(),
        token: Revision(8),
        reason: String::new(),
        by: String::new(),
        at: secs(930),
    };
    let terms = terms().with(LeaseDetails { broken: Some(Arc::new(broken)), ..terms().details().clone() });
    let mut lease = live(secs(1007), 0);
    lease.row.terms = terms.clone();
    let ended = vec![Arc::new(EndedLease { terms, ..ended(EndCause::NotRenewed) })];
    let leases = describer().leases(&LeasePage { live: vec![lease], ended, ..LeasePage::default() });
    let after_grant =
        |lease: pb::Lease| lease.broken.expect("it was broken").at_unix_ms - lease.granted_at_unix_ms;
    assert_eq!(leases.into_iter().map(after_grant).collect::<Vec<_>>(), [30_000; 2]);
}

#[test]
fn each_refusal_has_a_reason_for_programs() {
    for (why, reason) in [
        (Refusal::ResourceHeld, "RESOURCE_HELD"),
        (Refusal::ParentNotFound, "PARENT_NOT_FOUND"),
        (Refusal::TreeTooDeep, "TREE_TOO_DEEP"),
        (Refusal::LeaseDiffers, "LEASE_DIFFERS"),
        (Refusal::ClaimExists, "CLAIM_EXISTS"),
        (Refusal::AuthNotEnabled, "AUTH_NOT_ENABLED"),
        (Refusal::CachesNotAllowed, "CACHES_NOT_ALLOWED"),
        (Refusal::TooManyCaches, "TOO_MANY_CACHES"),
        (Refusal::LeaseExists, "OTHER"),
    ] {
        assert_eq!(refusal(why, &NewLease::new(terms()), None).reason, reason);
    }
    assert_eq!(invalid(String::new()).reason, "INVALID");
}

#[test]
fn each_refusal_names_the_rule_and_the_limit() {
    let lease = NewLease::new(LeaseTerms { parent: LeaseId(3), ..terms() });
    let told = |why, holder: Option<&pb::Lease>| {
        let refusal = refusal(why, &lease, holder);
        assert_eq!(refusal.held_by.as_ref(), holder);
        (Code::from(refusal.code as i32), refusal.message)
    };
    for (why, code, text) in [
        (
            Refusal::ParentNotFound,
            Code::NotFound,
            "parent lease 0000000000000003 does not exist or has ended; a parent must be granted before its children, \
             so there are no cycles",
        ),
        (
            Refusal::TreeTooDeep,
            Code::FailedPrecondition,
            "parent lease 0000000000000003 is 64 levels below its root, which is the maximum",
        ),
        (
            Refusal::LeaseDiffers,
            Code::AlreadyExists,
            "lease 000000000000002a already exists with other fields",
        ),
        (
            Refusal::ClaimExists,
            Code::AlreadyExists,
            "key locks/a/2a already exists, so lease 000000000000002a cannot queue with it",
        ),
        (Refusal::ResourceHeld, Code::FailedPrecondition, "resource locks/a is held"),
    ] {
        assert_eq!(told(why, None), (code, text.to_owned()));
    }
    for (holder, text) in [
        ("", "resource locks/a is held by lease 0000000000000007"),
        ("node-2", "resource locks/a is held by node-2 (lease 0000000000000007)"),
    ] {
        let holder = pb::Lease { id: 7, holder: holder.to_owned(), ..pb::Lease::default() };
        assert_eq!(told(Refusal::ResourceHeld, Some(&holder)), (Code::FailedPrecondition, text.to_owned()));
    }
}
