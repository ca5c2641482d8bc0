//! Finds when a key that exists was last deleted with a lease. Most clients write a lost key again before anybody asks why it was gone.

use bytes::Bytes;
use serde::Serialize;
use tenure_client::{Client, ClientError, LeaseId, events::ListEventsRequest};
use tenure_text::show::date;

use crate::explain::lateness::ENDS;

/// The end of a lease that deleted a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Loss {
    /// `expired`, `revoked` or `released`.
    pub kind: String,
    pub at: String,
    pub lease_id: String,
}

/// `None` does not prove that the key was never lost, because the timeline is bounded.
pub async fn last(client: &Client, key: &Bytes) -> Result<Option<Loss>, ClientError> {
    let request = ListEventsRequest {
        key: key.clone(),
        kinds: ENDS.map(str::to_owned).into(),
        ungrouped: true,
        limit: 1,
        ..ListEventsRequest::default()
    };
    let page = match client.list_events(request).await {
        Err(error) if error.needs_upgrade() => return Ok(None),
        page => page?,
    };
    Ok(page.entries.into_iter().find_map(|entry| {
        let lease = entry.leases.iter().find(|lease| lease.keys.contains(key))?;
        Some(Loss { kind: entry.kind, at: date(entry.at_unix_ms), lease_id: LeaseId(lease.id).to_string() })
    }))
}
