//! The sentences and the JSON of explanations.

use serde_json::json;
use tenure_client::leases::{Cause, End, State};

use super::*;

const AT: i64 = 1_766_493_725_926;

fn sentence(lease: &Lease, above: Option<&Lease>, connection: Option<&Connection>) -> String {
    Explanation::new(lease.clone(), above, connection, Vec::new(), Vec::new()).explanation
}

/// Lived for 60 s with a TTL of 10 s.
fn ended(cause: Cause) -> Lease {
    let end = End { cause: cause.into(), at_unix_ms: AT, renewed_ms_before: 10_000, ..End::default() };
    Lease {
        id: 0x694d_81b2_a1c3_f05e,
        state: State::Expired.into(),
        ttl_ms: 10_000,
        holder: "billing@node-5".to_owned(),
        granted_at_unix_ms: AT - 60_000,
        key_count: 3,
        end: Some(end),
        ..Lease::default()
    }
}

fn with(lease: Lease, change: impl FnOnce(&mut End)) -> Lease {
    let mut end = lease.end.clone().expect("it has ended");
    change(&mut end);
    Lease { end: Some(end), ..lease }
}

#[test]
fn a_lease_that_was_not_renewed_says_what_its_client_did() {
    let closed = |closed_ms_before| Connection { address: "10.0.3.9:4711".to_owned(), closed_ms_before };
    let failover = |lease| with(lease, |end| end.new_leader_ms_before = 8000);
    let lease = || ended(Cause::NotRenewed);
    let unrenewed = Lease { granted_at_unix_ms: AT - 10_000, ..lease() };
    for (lease, connection, why) in [
        (lease(), None, "expired, because its client stopped renewing it."),
        (
            lease(),
            Some(closed(0)),
            "expired, because its client stopped renewing it, although it was still connected.",
        ),
        (lease(), Some(closed(9900)), "expired, because its client disconnected and did not renew it again."),
        (failover(lease()), None, "expired, because its client did not renew it after the leader changed."),
        (
            with(lease(), |end| end.refused = "the client did not log in".to_owned()),
            None,
            "expired, because its renewals were refused: the client did not log in.",
        ),
        (unrenewed.clone(), None, "expired after its TTL of 10s, because it was never renewed."),
        (
            failover(unrenewed),
            None,
            "expired after its TTL of 10s, because it was never renewed; the leader changed in that time.",
        ),
        (
            with(lease(), |end| end.renewed_ms_before = 0),
            None,
            "expired, because it was not renewed in time.",
        ),
    ] {
        let text = sentence(&lease, None, connection.as_ref());
        assert_eq!(text, format!("Lease 694d81b2a1c3f05e of billing@node-5 {why}"));
    }
}

#[test]
fn other_ends_name_their_cause() {
    let revoked = || Lease { holder: String::new(), ..ended(Cause::RevokedByClient) };
    let because = with(revoked(), |end| end.reason = "node-5 is replaced".to_owned());
    let child = Lease { parent: revoked().id, id: 7, ..ended(Cause::ParentEnded) };
    let grandchild = Lease { parent: 7, id: 8, ..child.clone() };
    let limited = Lease { lifetime_ms: 3_600_000, ..ended(Cause::LifetimeOver) };
    for (lease, above, text) in [
        (revoked(), None, "Lease 694d81b2a1c3f05e was revoked by a client, which gave no reason."),
        (
            because.clone(),
            None,
            "Lease 694d81b2a1c3f05e was revoked by a client with the reason \"node-5 is replaced\".",
        ),
        (
            child.clone(),
            Some(&because),
            "Lease 0000000000000007 of billing@node-5 ended with its parent: lease 694d81b2a1c3f05e was revoked by \
             a client with the reason \"node-5 is replaced\".",
        ),
        (
            grandchild,
            Some(&revoked()),
            "Lease 0000000000000008 of billing@node-5 ended with the leases above it: lease 694d81b2a1c3f05e was \
             revoked by a client, which gave no reason.",
        ),
        (
            child,
            None,
            "Lease 0000000000000007 of billing@node-5 ended with its parent, lease 694d81b2a1c3f05e.",
        ),
        (
            limited,
            None,
            "Lease 694d81b2a1c3f05e of billing@node-5 expired, because its lifetime of 1h was over.",
        ),
    ] {
        assert_eq!(sentence(&lease, above, None), text);
    }
}

#[test]
fn a_living_lease_says_what_will_happen() {
    let lease = Lease { end: None, remaining_ms: 7100, ..ended(Cause::Unspecified) };
    let of = |lease: Lease| sentence(&Lease { holder: String::new(), ..lease }, None, None);
    assert_eq!(
        of(Lease { state: State::Active.into(), ..lease.clone() }),
        "Lease 694d81b2a1c3f05e has not ended; it will expire in 7.1s unless it is renewed."
    );
    let late = Lease { state: State::Late.into(), late_ms: 3000, grace_ms: 30_000, ..lease };
    assert_eq!(
        of(late),
        "Lease 694d81b2a1c3f05e has not been renewed in time and is 3s late; it will expire in 27.0s unless it is \
         renewed."
    );
}

#[test]
fn the_timeline_is_in_the_order_of_time() {
    let lease = with(ended(Cause::NotRenewed), |end| end.new_leader_ms_before = 8000);
    let connection = Connection { address: "10.0.3.9:4711".to_owned(), closed_ms_before: 9000 };
    let then = vec![(AT, Event::BecameFree { resource: Text("locks/a".into()) })];
    let lines: Vec<_> = timeline::of(&lease, Some(&connection), then)
        .into_iter()
        .map(|Moment { at, event, .. }| format!("{} {event}", &at[11..]))
        .collect();
    let expected = [
        "12:41:05.926Z granted with a TTL of 10s",
        "12:41:55.926Z renewed for the last time",
        "12:41:56.926Z the client's connection from 10.0.3.9:4711 was closed",
        "12:41:57.926Z a new leader took over",
        "12:42:05.926Z expired; its 3 keys were deleted",
        "12:42:05.926Z locks/a became free",
    ];
    assert_eq!(lines, expected);
}

#[test]
fn json_has_the_kind_and_the_parameters_of_each_text() {
    let parent = with(ended(Cause::NotRenewed), |end| end.new_leader_ms_before = 8000);
    let child = Lease { parent: parent.id, id: 7, ..ended(Cause::ParentEnded) };
    let to = Holder::Lease(Name::of(&Lease { id: 9, ..Lease::default() }));
    let then = vec![(AT, Event::Passed { resource: Text("a\n".into()), to })];
    let explanation = Explanation::new(child, Some(&parent), None, then, vec![Unknown::ForgottenConnection]);
    let json = serde_json::to_value(explanation).expect("plain data");
    let cause = json!({
        "kind": "ended_above",
        "above": { "id": "694d81b2a1c3f05e", "holder": "billing@node-5" },
        "is_parent": true,
        "cause": { "kind": "renewals_stopped", "connected": null, "leader_changed": true },
    });
    assert_eq!(json["cause"], cause);
    let passed = json!({
        "at": "2025-12-23T12:42:05.926Z",
        "event": "a\\n passed to lease 0000000000000009",
        "kind": "passed",
        "resource": "a\n",
        "to": { "lease": { "id": "0000000000000009" } },
    });
    assert_eq!(json["timeline"][3], passed);
    assert_eq!(
        json["unknown"],
        json!(["whether the client was connected; no member remembers its connection"])
    );
    assert_eq!(json["unknown_details"], json!([{ "kind": "forgotten_connection" }]));

    let late =
        Lease { state: State::Late.into(), ttl_ms: 1, late_ms: 3000, grace_ms: 5000, ..Lease::default() };
    let json =
        serde_json::to_value(Explanation::new(late, None, None, Vec::new(), Vec::new())).expect("plain data");
    assert_eq!(json["outlook"], json!({ "kind": "late", "late_ms": 3000, "expires_in_ms": 2000 }));
    assert!(json.get("cause").is_none());
}
