//! Web sessions with the times of their leases.

use std::collections::HashMap;

use tenure_client::{
    Client, ClientError,
    leases::{LEASES_PER_REQUEST_MAX, Lease, ListRequest},
};
use tenure_text::show::date;

use crate::{
    view,
    web_session::{Content, WebSession},
};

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
        let Content { user, idle, data } = session.content;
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
