//! `lease explain`: collects what the cluster knows about a lease. `story` puts it into words.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use tenure_client::{
    Client, ClientError, LeaseId,
    leases::{Cause, Claim, Connection, Lease, ListRequest},
    oldest_claim,
};
use tokio::task::JoinSet;

use super::{find, rows, story};
use crate::{
    commands::{around::NO_KNOWN_ENDPOINT, status::why},
    exit::Failure,
    print::{Format, Out, shown},
    view,
};

pub async fn explain(client: &Client, id: LeaseId, out: &mut Out) -> Result<()> {
    let Some(mut lease) = find(client, id.0).await? else {
        let text = format!(
            "lease {id} is unknown: it never existed, was granted with `forget`, or ended before the last 100,000 leases that are kept"
        );
        return Err(Failure::NotFound(text).into());
    };
    let mut above = first_to_end(client, &lease).await?;
    let cause = above.as_mut().unwrap_or(&mut lease);
    let mut unknown = Vec::new();
    let mut connection = None;
    if let Some(end) = cause.end.as_mut().filter(|end| !cause.hidden && end.cause() == Cause::NotRenewed) {
        let last = last_renewals(client, cause.id).await?;
        end.refused = last.refused;
        if end.refused.is_empty() && !story::was_never_renewed(cause.granted_at_unix_ms, end) {
            (connection, unknown) = (last.connection, last.unknown);
        }
    }
    unknown.extend(lease.hidden.then(|| rows::HIDDEN.to_owned()));
    let mut then = Vec::new();
    if let Some(end) = &lease.end {
        for claim in &lease.claims {
            match next_in_queue(client, claim, end.revision).await? {
                Ok(event) => then.push(event),
                Err(why) => unknown.push(why),
            }
        }
    }
    // The connection is that of the lease whose end was the cause.
    let own = connection.as_ref().filter(|_| above.is_none());
    let explanation = view::Explanation {
        explanation: story::sentence(&lease, above.as_ref(), connection.as_ref()),
        timeline: story::timeline(&lease, own, then),
        unknown,
        lease: view::Lease::of(lease, true),
    };
    match out.format() {
        Format::Table => {
            out.line(&explanation.explanation)?;
            out.line("")?;
            let rows = explanation.timeline.into_iter().map(|moment| vec![moment.at, moment.event]);
            out.table(&["TIME", "EVENT"], &rows.collect::<Vec<_>>())?;
            if !explanation.unknown.is_empty() {
                out.line("")?;
            }
            for what in explanation.unknown {
                out.line(&format!("Unknown: {what}"))?;
            }
        }
        Format::Name => out.line(&id.to_string())?,
        Format::Json | Format::Yaml => out.document(&explanation)?,
    }
    Ok(())
}

/// The lease above this one that ended it. `None` if that was not the cause, or is unknown.
async fn first_to_end(client: &Client, lease: &Lease) -> Result<Option<Lease>, ClientError> {
    let mut above: Option<Lease> = None;
    loop {
        let last = above.as_ref().unwrap_or(lease);
        if last.end.as_ref().is_none_or(|end| end.cause() != Cause::ParentEnded) {
            return Ok(above);
        }
        match find(client, last.parent).await? {
            Some(parent) if parent.end.is_some() => above = Some(parent),
            _ => return Ok(above),
        }
    }
}

/// What members remember of the last attempts to renew a lease.
struct LastRenewals {
    /// The last connection that renewed it.
    connection: Option<Connection>,
    /// Why attempts were refused. Empty if there were none.
    refused: String,
    unknown: Vec<String>,
}

/// Only the members that the client was connected to remember its renewals, so all are asked.
async fn last_renewals(client: &Client, id: i64) -> Result<LastRenewals, ClientError> {
    let list = client.member_list(false).await?;
    let cluster_id = list.header.unwrap_or_default().cluster_id;
    let known = list.members.iter().flat_map(|member| &member.client_ur_ls).map(String::as_str);
    let endpoints: BTreeSet<&str> = known.chain(client.endpoints()).collect();
    let mut asked = JoinSet::new();
    for endpoint in endpoints {
        let Ok(member) = client.with_endpoints([endpoint]) else { continue };
        let request = ListRequest { ids: vec![id], ended: true, limit: 1, ..ListRequest::default() };
        let endpoint = endpoint.to_owned();
        asked.spawn(async move { (endpoint, member.list_leases(request).await) });
    }
    let mut connections = Vec::new();
    let mut refused = String::new();
    let mut answered = BTreeSet::new();
    let mut failed = BTreeMap::new();
    while let Some(answer) = asked.join_next().await {
        match answer.expect("the task neither panics nor is aborted") {
            (_, Ok(mut page)) => {
                let header = page.header.unwrap_or_default();
                if header.cluster_id == cluster_id && answered.insert(header.member_id) {
                    let end = page.leases.pop().and_then(|lease| lease.end).unwrap_or_default();
                    connections.extend(end.connection);
                    if refused.is_empty() {
                        refused = end.refused;
                    }
                }
            }
            (endpoint, Err(error)) => drop(failed.insert(endpoint, why(error))),
        }
    }
    let connection = connections.into_iter().min_by_key(|connection| connection.closed_ms_before);
    if connection.as_ref().is_some_and(|connection| connection.closed_ms_before == 0) {
        return Ok(LastRenewals { connection, refused, unknown: Vec::new() });
    }
    let mut unknown = Vec::new();
    for member in list.members.iter().filter(|member| !answered.contains(&member.id)) {
        let why = member.client_ur_ls.iter().find_map(|url| failed.get(url));
        let why = why.map_or(NO_KNOWN_ENDPOINT, String::as_str);
        let name = if member.name.is_empty() { format!("{:016x}", member.id) } else { member.name.clone() };
        unknown.push(format!("whether the client was connected to {name}, which does not answer ({why})"));
    }
    if connection.is_none() && unknown.is_empty() {
        unknown.push("whether the client was connected; no member remembers its connection".to_owned());
    }
    Ok(LastRenewals { connection, refused, unknown })
}

/// Who held a resource after the lease with this claim had ended, or why that is unknown.
async fn next_in_queue(
    client: &Client,
    claim: &Claim,
    revision: i64,
) -> Result<Result<String, String>, ClientError> {
    let resource = shown(&claim.resource);
    let oldest = match client.get(oldest_claim(&claim.resource).revision(revision)).await {
        Ok(range) => range.kvs.into_iter().next(),
        // Compacted.
        Err(ClientError::Server { message, .. }) => {
            return Ok(Err(format!("who held {resource} afterwards ({message})")));
        }
        Err(error) => return Err(error),
    };
    let Some(oldest) = oldest else { return Ok(Ok(format!("{resource} became free"))) };
    let holder = match find(client, oldest.lease).await? {
        Some(lease) => story::name(&lease),
        None if oldest.lease == 0 => format!("key {}", shown(&oldest.key)),
        None => format!("lease {}", LeaseId(oldest.lease)),
    };
    // An older claim was ahead of this one.
    let verb = if oldest.create_revision < claim.token { "was still held by" } else { "passed to" };
    Ok(Ok(format!("{resource} {verb} {holder}")))
}
