//! Web sessions with the times of their leases, and the list of their namespaces.

use std::collections::HashMap;

use tenure_agent::web_session::{
    Content, WebSession,
    keys::{Keys, NAMESPACES},
};
use tenure_client::{
    Client, ClientError, Get, KeyRange,
    leases::{LEASES_PER_REQUEST_MAX, Lease, ListRequest},
};
use tenure_text::show::date;

use crate::view;

/// Adds the creation time, remaining time and lifetime from each session's lease. Sessions that have just ended are left out.
pub async fn describe(
    client: &Client,
    sessions: Vec<WebSession>,
) -> Result<Vec<view::WebSession>, ClientError> {
    let mut leases = HashMap::<i64, Lease>::new();
    for part in sessions.chunks(LEASES_PER_REQUEST_MAX) {
        let ids = part.iter().map(|session| session.lease.0).collect();
        let request = ListRequest { ids, ..ListRequest::default() };
        client.lease_pages(request).for_each(|lease| drop(leases.insert(lease.id, lease))).await?;
    }
    let describe = |session: WebSession| {
        let lease = leases.remove(&session.lease.0)?;
        let data = session.stored_data();
        let Content { user, idle, .. } = session.content;
        Some(view::WebSession {
            token: None,
            id: session.id.to_string(),
            user,
            data,
            idle_ms: u64::try_from(idle.as_millis()).unwrap_or(u64::MAX),
            left_ms: lease.remaining_ms,
            lifetime_ms: lease.lifetime_ms,
            created_at: date(lease.granted_at_unix_ms),
            lease: session.lease.to_string(),
            revision: session.revision,
        })
    };
    Ok(sessions.into_iter().filter_map(describe).collect())
}

/// Lists up to `limit` namespaces that have sessions, in the order of their keys. `after` is the last name of the previous page. The user
/// must be allowed to read the whole prefix `/web-sessions/`.
pub async fn namespaces(
    client: &Client,
    after: Option<&str>,
    limit: usize,
) -> Result<Vec<view::SessionNamespace>, ClientError> {
    let end_of = |name: &[u8]| KeyRange::prefix([NAMESPACES.as_bytes(), name, b"/"].concat()).range_end;
    let mut rest = KeyRange::prefix(NAMESPACES);
    if let Some(name) = after {
        rest.key = end_of(name.as_bytes());
    }
    let mut namespaces = Vec::new();
    while namespaces.len() < limit
        && let Some(first) = client.get(Get::new(rest.clone()).keys_only().limit(1)).await?.kvs.pop()
    {
        let path = &first.key[NAMESPACES.len()..];
        // Other programs may have written keys that belong to no namespace.
        let Some(length) = path.iter().position(|byte| *byte == b'/') else {
            rest.key = [&first.key, &b"\0"[..]].concat().into();
            continue;
        };
        rest.key = end_of(&path[..length]);
        let name = String::from_utf8_lossy(&path[..length]).into_owned();
        let Ok(keys) = Keys::of(&name) else { continue };
        let session_count = client.get(Get::prefix(keys.sessions()).count_only()).await?.count;
        if session_count > 0 {
            namespaces.push(view::SessionNamespace { name, session_count });
        }
    }
    Ok(namespaces)
}
