//! What happened to a lease, in words. The readers may have been woken up by it.

use std::time::Duration;

use tenure_client::{
    LeaseId,
    leases::{Cause, Claim, Connection, End, Lease, State},
};
use tenure_text::show;

use crate::{
    duration::show,
    print::{date, shown},
    view,
};

/// `lease 694d81b2a1c3f05e of billing@node-5`.
pub fn name(lease: &Lease) -> String {
    let id = LeaseId(lease.id);
    if lease.holder.is_empty() {
        format!("lease {id}")
    } else {
        format!("lease {id} of {}", shown(lease.holder.as_bytes()))
    }
}

/// What happened to a lease and why, in one sentence. `above` is the ended lease that ended it, if that is known.
pub fn sentence(lease: &Lease, above: Option<&Lease>, connection: Option<&Connection>) -> String {
    let text = match (&lease.end, above) {
        (None, _) => format!("{} {}", name(lease), present(lease)),
        (Some(_), None) => format!("{} {}", name(lease), cause(lease, connection)),
        // The parent does not name the user, but its child does.
        (Some(End { revoked_by, .. }), Some(above)) if above.hidden && !revoked_by.is_empty() => {
            format!(
                "{} ended with a lease above it, which was revoked by user {}",
                name(lease),
                shown(revoked_by.as_bytes())
            )
        }
        (Some(_), Some(above)) => {
            let relation = if above.id == lease.parent { "its parent" } else { "the leases above it" };
            format!("{} ended with {relation}: {} {}", name(lease), name(above), cause(above, connection))
        }
    };
    let (first, rest) = text.split_at(1);
    format!("{}{rest}.", first.to_uppercase())
}

/// Why a lease ended, as the end of a sentence about it.
pub fn cause(lease: &Lease, connection: Option<&Connection>) -> String {
    let end = lease.end.clone().unwrap_or_default();
    let revoker = match end.revoked_by.as_bytes() {
        [] => "a client".to_owned(),
        user => format!("user {}", shown(user)),
    };
    match end.cause() {
        Cause::RevokedByClient if lease.hidden => "was revoked".to_owned(),
        Cause::ParentEnded if lease.hidden => "ended with its parent".to_owned(),
        Cause::RevokedByClient if end.reason.is_empty() => {
            let who = if end.revoked_by.is_empty() { "which" } else { "who" };
            format!("was revoked by {revoker}, {who} gave no reason")
        }
        Cause::RevokedByClient => {
            format!("was revoked by {revoker} with the reason \"{}\"", shown(end.reason.as_bytes()))
        }
        Cause::LifetimeOver => {
            format!("expired, because its lifetime of {} was over", time(lease.lifetime_ms))
        }
        Cause::ParentEnded => format!("ended with its parent, lease {}", LeaseId(lease.parent)),
        Cause::NotRenewed | Cause::Unspecified if !end.refused.is_empty() => {
            format!("expired, because its renewals were refused: {}", end.refused)
        }
        Cause::NotRenewed | Cause::Unspecified if was_never_renewed(lease.granted_at_unix_ms, &end) => {
            let leader = if end.new_leader_ms_before > 0 { "; the leader changed in that time" } else { "" };
            let grace = match lease.grace_ms {
                0 => String::new(),
                grace_ms => format!(" and its grace period of {}", time(grace_ms)),
            };
            let ttl = time(lease.ttl_ms);
            format!("expired after its TTL of {ttl}{grace}, because it was never renewed{leader}")
        }
        // The last renewal is unknown. Maybe there was none.
        Cause::NotRenewed | Cause::Unspecified if end.renewed_ms_before == 0 && connection.is_none() => {
            "expired, because it was not renewed in time".to_owned()
        }
        Cause::NotRenewed | Cause::Unspecified => {
            let client = match (connection, end.new_leader_ms_before) {
                (Some(Connection { closed_ms_before: 1.., .. }), 0) => {
                    "its client disconnected and did not renew it again"
                }
                (Some(Connection { closed_ms_before: 1.., .. }), _) => {
                    "its client disconnected and did not renew it after the leader changed"
                }
                (_, 0) => "its client stopped renewing it",
                (_, _) => "its client did not renew it after the leader changed",
            };
            let was_open = connection.is_some_and(|connection| connection.closed_ms_before == 0);
            let although = if was_open { ", although it was still connected" } else { "" };
            format!("expired, because {client}{although}")
        }
    }
}

/// Then, the time of the last renewal is that of the grant.
pub fn was_never_renewed(granted_at_unix_ms: i64, end: &End) -> bool {
    end.renewed_ms_before > 0
        && end.at_unix_ms.saturating_sub_unsigned(end.renewed_ms_before) <= granted_at_unix_ms
}

/// A lease that has not ended, as the end of a sentence about it.
fn present(lease: &Lease) -> String {
    let resources: Vec<_> = lease.claims.iter().map(|claim| shown(&claim.resource)).collect();
    let resources = resources.join(" and ");
    let state = match lease.state() {
        State::Late => format!("has not been renewed in time and is {} late", show::rough(lease.late_ms)),
        State::Pending if resources.is_empty() && lease.hidden => "has not ended".to_owned(),
        State::Pending if resources.is_empty() => {
            "has not ended, but lost its place in the queue, because the key of its claim was deleted"
                .to_owned()
        }
        State::Pending => format!("has not ended and waits for {resources}"),
        _ if resources.is_empty() => "has not ended".to_owned(),
        _ => {
            let place = |claim: &Claim| match (claim.ahead, shown(&claim.resource)) {
                (0, resource) => format!("holds {resource}"),
                // A lease of a lock is active even while it waits.
                (ahead, resource) => {
                    format!("is {} in the queue for {resource}", show::ordinal(ahead.saturating_add(1)))
                }
            };
            let places: Vec<_> = lease.claims.iter().map(place).collect();
            format!("has not ended and {}", places.join(" and "))
        }
    };
    if lease.ttl_ms == 0 {
        return format!("{state}; it will end with its parent, lease {}", LeaseId(lease.parent));
    }
    let left = match lease.state() {
        State::Late => lease.grace_ms.saturating_sub(lease.late_ms),
        _ => lease.remaining_ms,
    };
    format!("{state}; it will expire in {} unless it is renewed", show::left(left))
}

/// The events in the life of a lease. `then` is what happened at its end to the resources that it held.
pub fn timeline(lease: &Lease, connection: Option<&Connection>, then: Vec<String>) -> Vec<view::Moment> {
    let mut events = vec![(lease.granted_at_unix_ms, granted(lease))];
    if let Some(end) = &lease.end {
        let mut add = |ms_before: u64, event: String| {
            events.push((end.at_unix_ms.saturating_sub_unsigned(ms_before), event));
        };
        if end.renewed_ms_before > 0 && !was_never_renewed(lease.granted_at_unix_ms, end) {
            add(end.renewed_ms_before, "renewed for the last time".to_owned());
        }
        if end.new_leader_ms_before > 0 {
            add(end.new_leader_ms_before, "a new leader took over".to_owned());
        }
        if let Some(Connection { address, closed_ms_before }) = connection {
            let state = if *closed_ms_before > 0 { "was closed" } else { "was still open" };
            add(*closed_ms_before, format!("the client's connection from {address} {state}"));
        }
        let keys = match lease.key_count {
            0 => String::new(),
            1 => "; its key was deleted".to_owned(),
            count => format!("; its {count} keys were deleted"),
        };
        add(0, format!("{}{keys}", view::lease_state(lease)));
        then.into_iter().for_each(|event| add(0, event));
    }
    // Events at the same time stay in their order.
    events.sort_by_key(|(at, _)| *at);
    events.into_iter().map(|(at, event)| view::Moment { at: date(at), event }).collect()
}

fn granted(lease: &Lease) -> String {
    let mut text = match lease.ttl_ms {
        0 => "granted without a TTL".to_owned(),
        ttl_ms => format!("granted with a TTL of {}", time(ttl_ms)),
    };
    for (name, ms) in [("grace period", lease.grace_ms), ("lifetime", lease.lifetime_ms)] {
        if ms > 0 {
            text.push_str(&format!(", a {name} of {}", time(ms)));
        }
    }
    if lease.parent != 0 {
        text.push_str(&format!(", as a child of lease {}", LeaseId(lease.parent)));
    }
    text
}

fn time(ms: u64) -> String {
    show(Duration::from_millis(ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    const AT: i64 = 1_766_493_725_926;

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
            (
                lease(),
                Some(closed(9900)),
                "expired, because its client disconnected and did not renew it again.",
            ),
            (
                failover(lease()),
                None,
                "expired, because its client did not renew it after the leader changed.",
            ),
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
        let then = vec!["locks/a was free".to_owned()];
        let lines: Vec<_> = timeline(&lease, Some(&connection), then)
            .into_iter()
            .map(|view::Moment { at, event }| format!("{} {event}", &at[11..]))
            .collect();
        let expected = [
            "12:41:05.926Z granted with a TTL of 10s",
            "12:41:55.926Z renewed for the last time",
            "12:41:56.926Z the client's connection from 10.0.3.9:4711 was closed",
            "12:41:57.926Z a new leader took over",
            "12:42:05.926Z expired; its 3 keys were deleted",
            "12:42:05.926Z locks/a was free",
        ];
        assert_eq!(lines, expected);
    }
}
