//! Explains to an operator why a lease has ended or when it will end ([`explain()`]), and what happened to a key ([`explain_key`]).

mod all_members;
mod cause;
mod key;
mod lateness;
mod outlook;
mod renewals;
#[cfg(test)]
mod tests;
mod timeline;

use std::{fmt, time::Duration};

use serde::Serialize;
use tenure_client::{
    Client, ClientError, LeaseId,
    leases::{self, Claim, Connection, Lease, ListRequest},
    oldest_claim,
};
use tenure_text::{escape::shown, show};

use super::ReportError;
use crate::view::{self, Text};
use lateness::Lateness;
use renewals::{last_renewals, was_never_renewed};

pub use cause::Cause;
pub use key::{Fate, Gap, KeyExplanation, Loss, explain_key};
pub use outlook::{CLAIMS_SHOWN_MAX, Outlook, Place, Standing};
pub use timeline::{Event, Holder, Moment};

/// The result of [`explain()`]: the state of a lease, its history, and the cause of its end.
#[derive(Debug, Clone, Serialize)]
pub struct Explanation {
    /// The cause or the outlook as an English sentence.
    pub explanation: String,
    /// Why the lease ended. `None` if it has not ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<Cause>,
    /// What will happen to the lease. `None` if it has ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outlook: Option<Outlook>,
    /// The events of the lease, the oldest first.
    pub timeline: Vec<Moment>,
    /// `unknown_details` in English.
    pub unknown: Vec<String>,
    /// The facts that the cluster could not provide.
    pub unknown_details: Vec<Unknown>,
    pub lease: view::Lease,
    /// Whether its own holder revoked it. The `kind` of the cause is `revoked` either way.
    pub released: bool,
    /// Whether it ended because the lease above it, which the cause names, was released.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub released_above: bool,
}

/// What the cluster cannot tell about a lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Unknown {
    /// The user may not see the details of the lease.
    Hidden,
    /// The client may have been connected to this member, which does not answer.
    SilentMember { member: String, why: String },
    /// No member remembers the connection of the client.
    ForgottenConnection,
    /// The next holder of a resource cannot be read, usually because of a compaction.
    NextHolder { resource: Text, why: String },
    /// The lease may have been late at other times than those in its timeline.
    Lateness,
}

/// A lease with its holder: `lease 694d81b2a1c3f05e of billing@node-5`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Name {
    pub id: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub holder: String,
}

/// Collects what the cluster knows about a lease. If the lease was not renewed, this asks all members.
pub async fn explain(client: &Client, id: LeaseId) -> Result<Explanation, ReportError> {
    let lease = find(client, id).await?.ok_or(ReportError::UnknownLease(id))?;
    Ok(explain_lease(client, lease).await?)
}

async fn explain_lease(client: &Client, mut lease: Lease) -> Result<Explanation, ClientError> {
    let mut above = first_to_end(client, &lease).await?;
    let first = above.as_mut().unwrap_or(&mut lease);
    let mut unknown = Vec::new();
    let mut connection = None;
    if let Some(end) =
        first.end.as_mut().filter(|end| !first.hidden && end.cause() == leases::Cause::NotRenewed)
    {
        let last = last_renewals(client, first.id).await?;
        end.refused = last.refused;
        if end.refused.is_empty() && !was_never_renewed(first.granted_at_unix_ms, end) {
            connection = last.connection;
            unknown = last.unknown;
        }
    }
    unknown.extend(lease.hidden.then_some(Unknown::Hidden));
    let Lateness { mut events, is_incomplete } = lateness::of(client, &lease).await?;
    unknown.extend(is_incomplete.then_some(Unknown::Lateness));
    if let Some(end) = &lease.end {
        for claim in &lease.claims {
            match next_in_queue(client, claim, end.revision).await? {
                Ok(event) => events.push((end.at_unix_ms, event)),
                Err(why) => unknown.push(why),
            }
        }
    }
    Ok(Explanation::new(lease, above.as_ref(), connection.as_ref(), events, unknown))
}

/// A lease, even if it has ended.
pub async fn find(client: &Client, id: LeaseId) -> Result<Option<Lease>, ClientError> {
    for ended in [false, true] {
        let request = ListRequest { ids: vec![id.0], ended, limit: 1, ..ListRequest::default() };
        if let Some(lease) = client.list_leases(request).await?.leases.pop() {
            return Ok(Some(lease));
        }
    }
    Ok(None)
}

/// The lease above this one that ended it. `None` if that was not the cause, or is unknown.
async fn first_to_end(client: &Client, lease: &Lease) -> Result<Option<Lease>, ClientError> {
    let mut above: Option<Lease> = None;
    loop {
        let last = above.as_ref().unwrap_or(lease);
        if last.end.as_ref().is_none_or(|end| end.cause() != leases::Cause::ParentEnded) {
            return Ok(above);
        }
        match find(client, LeaseId(last.parent)).await? {
            Some(parent) if parent.end.is_some() => above = Some(parent),
            _ => return Ok(above),
        }
    }
}

/// Who held a resource after the lease with this claim had ended, or why that is unknown.
async fn next_in_queue(
    client: &Client,
    claim: &Claim,
    revision: i64,
) -> Result<Result<Event, Unknown>, ClientError> {
    let resource = Text(claim.resource.clone());
    let oldest = match client.get(oldest_claim(&claim.resource).revision(revision)).await {
        Ok(range) => range.kvs.into_iter().next(),
        // Compacted.
        Err(ClientError::Server { message, .. }) => {
            return Ok(Err(Unknown::NextHolder { resource, why: message.to_string() }));
        }
        Err(error) => return Err(error),
    };
    let Some(oldest) = oldest else { return Ok(Ok(Event::BecameFree { resource })) };
    let id = LeaseId(oldest.lease);
    let next = match find(client, id).await? {
        Some(lease) => Holder::Lease(Name::of(&lease)),
        None if oldest.lease == 0 => Holder::Key(Text(oldest.key)),
        None => Holder::Lease(Name { id: id.to_string(), holder: String::new() }),
    };
    let was_ahead = oldest.create_revision < claim.token;
    Ok(Ok(if was_ahead {
        Event::StillHeld { resource, by: next }
    } else {
        Event::Passed { resource, to: next }
    }))
}

impl Explanation {
    /// `above` is the ended lease that ended this one, if that is known. `connection` belongs to the lease that ended first.
    fn new(
        lease: Lease,
        above: Option<&Lease>,
        connection: Option<&Connection>,
        other_events: Vec<(i64, Event)>,
        unknown: Vec<Unknown>,
    ) -> Explanation {
        let (predicate, cause, outlook) = if lease.end.is_some() {
            let cause = match above {
                Some(above) => Cause::from_above(&lease, above, connection),
                None => Cause::of(&lease, connection),
            };
            (cause.words(above.unwrap_or(&lease)), Some(cause), None)
        } else {
            let outlook = Outlook::of(&lease);
            (outlook.to_string(), None, Some(outlook))
        };
        let mut explanation = format!("{} {predicate}.", Name::of(&lease));
        explanation[..1].make_ascii_uppercase();
        if let Some(broken) = &lease.broken {
            let before = if lease.end.is_some() { "Before that, its" } else { "Its" };
            explanation += &format!(" {before} lock {}.", Event::of_broken(broken));
        }
        let is_released = |lease: &Lease| lease.end.as_ref().is_some_and(|end| end.released);
        Explanation {
            explanation,
            released: is_released(&lease),
            released_above: above.is_some_and(is_released),
            cause,
            outlook,
            timeline: timeline::of(&lease, connection.filter(|_| above.is_none()), other_events),
            unknown: unknown.iter().map(Unknown::to_string).collect(),
            unknown_details: unknown,
            lease: view::Lease::of(lease, true),
        }
    }
}

impl fmt::Display for Unknown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Unknown::Hidden => {
                f.write_str("its holder and other details, because you may not see this lease")
            }
            Unknown::SilentMember { member, why } => {
                write!(f, "whether the client was connected to {member}, which does not answer ({why})")
            }
            Unknown::ForgottenConnection => {
                f.write_str("whether the client was connected; no member remembers its connection")
            }
            Unknown::NextHolder { resource, why } => write!(f, "who held {resource} afterwards ({why})"),
            Unknown::Lateness => {
                f.write_str("whether it was late at other times; only recent events are shown")
            }
        }
    }
}

impl Name {
    /// Takes the ID and the holder from a lease.
    pub fn of(lease: &Lease) -> Name {
        Name { id: LeaseId(lease.id).to_string(), holder: lease.holder.clone() }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.holder.as_bytes() {
            [] => write!(f, "lease {}", self.id),
            holder => write!(f, "lease {} of {}", self.id, shown(holder)),
        }
    }
}

fn time(ms: u64) -> String {
    show::duration(Duration::from_millis(ms))
}
