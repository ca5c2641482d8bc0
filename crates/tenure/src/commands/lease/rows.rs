//! Formats leases as table rows for the `lease` commands.

use std::{io, time::Duration};

use tenure_client::{
    LeaseId,
    leases::{Cause, Claim, Lease, State},
};
use tenure_reports::explain::CLAIMS_SHOWN_MAX;
use tenure_reports::view::{Text, first_key};
use tenure_text::show::{left, ordinal, rough};

use crate::{
    duration::show,
    print::{Out, date, shown},
    view,
};

pub const HEADING: [&str; 8] = ["LEASE", "STATE", "LEFT", "TTL", "HOLDER", "RESOURCE", "KEYS", "WAITING"];

pub const ENDED_HEADING: [&str; 8] =
    ["LEASE", "STATE", "ENDED", "TTL", "HOLDER", "RESOURCE", "KEYS", "REASON"];

/// A table of leases. If a lease is known only by its first key, the table has a last column for these keys.
pub struct Table {
    heading: Vec<&'static str>,
    rows: Vec<Vec<String>>,
}

impl Table {
    /// Takes each row with the first key of its lease. A table with several pages always has the column, because its heading is printed
    /// before all leases are known.
    pub fn new(
        heading: &[&'static str],
        rows: impl IntoIterator<Item = (Vec<String>, Option<Text>)>,
        has_several_pages: bool,
    ) -> Table {
        let (mut rows, keys): (Vec<_>, Vec<_>) = rows.into_iter().unzip();
        let mut heading = heading.to_vec();
        if has_several_pages || keys.iter().any(Option::is_some) {
            heading.push("KEY");
            for (row, key) in rows.iter_mut().zip(keys) {
                row.push(key.map_or("-".to_owned(), |key| key.to_string()));
            }
        }
        Table { heading, rows }
    }

    pub fn of_live(leases: &[Lease]) -> Table {
        Table::new(&HEADING, leases.iter().map(|lease| (row(lease), first_key(lease))), false)
    }

    pub fn print(&self, out: &mut Out) -> io::Result<()> {
        out.table(&self.heading, &self.rows)
    }

    pub fn print_without_heading(&self, out: &mut Out) -> io::Result<()> {
        out.more_rows(&self.heading, &self.rows)
    }
}

pub fn row(lease: &Lease) -> Vec<String> {
    let left = match lease.state() {
        State::Late => format!("-{}/{}", rough(lease.late_ms), rough(lease.grace_ms)),
        _ => left(lease.remaining_ms),
    };
    vec![
        LeaseId(lease.id).to_string(),
        view::lease_state(lease).to_owned(),
        left,
        ttl(lease),
        holder(lease),
        resources(lease),
        lease.key_count.to_string(),
        if lease.waiting { "yes" } else { "-" }.to_owned(),
    ]
}

pub fn ended_row(lease: &Lease) -> Vec<String> {
    let end = lease.end.clone().unwrap_or_default();
    let reason = match end.cause() {
        Cause::Unspecified => "-".to_owned(),
        Cause::NotRenewed => "not renewed".to_owned(),
        Cause::RevokedByClient if end.reason.is_empty() && end.released => "released".to_owned(),
        Cause::RevokedByClient if end.reason.is_empty() => "-".to_owned(),
        Cause::RevokedByClient => shown(end.reason.as_bytes()),
        Cause::ParentEnded if lease.hidden => "its parent ended".to_owned(),
        Cause::ParentEnded => format!("lease {} ended", LeaseId(lease.parent)),
        Cause::LifetimeOver => "lifetime over".to_owned(),
    };
    vec![
        LeaseId(lease.id).to_string(),
        view::lease_state(lease).to_owned(),
        date(end.at_unix_ms),
        ttl(lease),
        holder(lease),
        resources(lease),
        lease.key_count.to_string(),
        reason,
    ]
}

/// A child without a TTL ends with its parent.
pub fn ttl(lease: &Lease) -> String {
    if lease.ttl_ms == 0 { "-".to_owned() } else { show(Duration::from_millis(lease.ttl_ms)) }
}

/// Leases of etcd's clients have no holder. Then the address of their connection helps.
fn holder(lease: &Lease) -> String {
    if lease.hidden {
        return "(hidden)".to_owned();
    }
    let holder = if lease.holder.is_empty() { &lease.renewed_from } else { &lease.holder };
    if holder.is_empty() { "-".to_owned() } else { shown(holder.as_bytes()) }
}

/// The resources that the lease holds or waits for, with its place if it is not the first. Also the prefix of its cache, and the lock that
/// was taken from a lease that has ended.
fn resources(lease: &Lease) -> String {
    let resource = |claim: &Claim| match claim.ahead {
        0 => shown(&claim.resource),
        ahead => format!("{} {}", shown(&claim.resource), ordinal(ahead.saturating_add(1))),
    };
    let mut all: Vec<_> = lease.claims.iter().take(CLAIMS_SHOWN_MAX).map(resource).collect();
    all.extend((lease.claims.len() > all.len()).then(|| format!("{} more", lease.claims.len() - all.len())));
    all.extend(
        lease
            .broken
            .iter()
            .filter(|_| lease.end.is_some())
            .map(|broken| format!("{} (broken)", shown(&broken.resource))),
    );
    all.extend((!lease.cache_prefix.is_empty()).then(|| format!("{} (cache)", shown(&lease.cache_prefix))));
    if all.is_empty() { "-".to_owned() } else { all.join(", ") }
}

/// A place in the queue for a resource, as a sentence without a subject.
pub fn place(claim: &Claim) -> String {
    let Claim { resource, token, ahead } = claim;
    let resource = shown(resource);
    match ahead {
        0 => format!("holds {resource}, fencing token {token}"),
        ahead => format!(
            "waits for {resource}, {} in the queue, fencing token {token}",
            ordinal(ahead.saturating_add(1))
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_the_one_that_the_documentation_shows() {
        let claim = |ahead| vec![Claim { resource: "locks/nightly".into(), token: 7, ahead }];
        let lease = |state: State, remaining_ms, holder: &str| Lease {
            id: 0x694d_81b2_a1c3_f05e,
            state: state.into(),
            ttl_ms: 10_000,
            remaining_ms,
            holder: holder.to_owned(),
            key_count: 2,
            ..Lease::default()
        };
        let active = Lease { claims: claim(0), ..lease(State::Active, 7199, "orders-api@node-3") };
        let pending =
            Lease { claims: claim(1), waiting: true, ..lease(State::Pending, 9000, "orders-api@node-4") };
        let late = Lease { late_ms: 3700, grace_ms: 30_000, ..lease(State::Late, 0, "sensor-17@site-9") };
        for (lease, text) in [
            (active, "694d81b2a1c3f05e|active|7.1s|10s|orders-api@node-3|locks/nightly|2|-"),
            (pending, "694d81b2a1c3f05e|pending|9.0s|10s|orders-api@node-4|locks/nightly 2nd|2|yes"),
            (late, "694d81b2a1c3f05e|late|-3s/30s|10s|sensor-17@site-9|-|2|-"),
        ] {
            assert_eq!(row(&lease).join("|"), text);
        }
    }
}
