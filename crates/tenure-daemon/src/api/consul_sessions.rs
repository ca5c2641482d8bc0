//! The HTTP route that lists Consul sessions with their leases. Callers with the read token see neither the IDs of sessions nor the
//! keys that they hold.

use serde::Serialize;
use tenure_client::{
    Client, Get, KeyRange,
    leases::{Lease, ListRequest},
};
use tenure_text::show::date;

use crate::{
    consul_store::{
        Behavior, Session, SessionId, Terms,
        keys::{self, SESSIONS},
    },
    http::{
        access::Need,
        call::{Call, Response},
        live,
        pages::{Page, Paging},
    },
    problem::Result,
};

/// This much of a session's ID is the ID of its lease. Pages start at this part, so that they reveal nothing about the rest.
const PUBLIC_ID_LEN: usize = "00000000-0000-0000".len();

/// A session can hold any number of keys.
const KEYS_MAX: usize = 10;

#[derive(Serialize)]
struct Row {
    name: String,
    node: String,
    lease: String,
    created_at: String,
    /// As it was given. The lease has twice this TTL.
    ttl: String,
    lease_ttl_ms: u64,
    left_ms: u64,
    lock_delay_ms: u64,
    behavior: Behavior,
    checks: Vec<String>,
    #[serde(flatten)]
    secrets: Option<Secrets>,
}

#[derive(Serialize)]
struct Secrets {
    id: SessionId,
    keys: Vec<String>,
    key_count: usize,
}

pub(crate) async fn list(call: Call) -> Result<Response> {
    let paging = Paging::of(&call.query)?;
    let has_secrets = call.caller.may(Need::Admin);
    live::respond(&call, move |agent| page(agent.client.clone(), paging.clone(), has_secrets)).await
}

async fn page(client: Client, paging: Paging, has_secrets: bool) -> Result<Page<Row>> {
    let first = [SESSIONS.as_bytes(), public_part(&paging.start)].concat();
    let range = KeyRange::between(first, KeyRange::prefix(SESSIONS).range_end);
    let records = client.get(Get::new(range).limit(paging.limit as i64 + 1)).await?.kvs;
    let next = records
        .get(paging.limit)
        .map(|record| public_part(&record.key[SESSIONS.len()..]))
        .unwrap_or_default();
    let sessions: Vec<_> = records.iter().take(paging.limit).filter_map(Session::decode).collect();
    if sessions.is_empty() {
        return Ok(Page::new(Vec::new(), next));
    }
    let ids = sessions.iter().map(|session| session.id.lease().0).collect();
    let leases =
        client.first_leases(ListRequest { ids, keys: has_secrets, ..ListRequest::default() }).await?.leases;
    let rows = sessions.into_iter().filter_map(|session| {
        let lease = leases.iter().find(|lease| lease.id == session.id.lease().0)?;
        Some(row(session, lease, has_secrets))
    });
    Ok(Page::new(rows.collect(), next))
}

fn public_part(id: &[u8]) -> &[u8] {
    &id[..id.len().min(PUBLIC_ID_LEN)]
}

fn row(session: Session, lease: &Lease, has_secrets: bool) -> Row {
    let id = session.id;
    let lock_delay_ms = session.lock_delay().as_millis() as u64;
    let Terms { name, node, behavior, ttl, node_checks, service_checks, .. } = session.terms;
    let held = || lease.keys.iter().filter_map(|key| keys::held_through(key));
    Row {
        name,
        node,
        lease: id.lease().to_string(),
        created_at: date(lease.granted_at_unix_ms),
        ttl,
        lease_ttl_ms: lease.ttl_ms,
        left_ms: lease.remaining_ms,
        lock_delay_ms,
        behavior,
        checks: node_checks
            .into_iter()
            .chain(service_checks.into_iter().flatten().map(|check| check.id))
            .collect(),
        secrets: has_secrets.then(|| Secrets {
            id,
            keys: held().take(KEYS_MAX).map(str::to_owned).collect(),
            key_count: held().count(),
        }),
    }
}
