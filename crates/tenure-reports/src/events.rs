//! Reads the *timeline* for `tenure events` and the agent's route: what has happened to clients, locks, jobs, overrides and the cluster.
//!
//! The server filters and groups the events. This module describes them, and masks their secrets. A *position* is an opaque text for a
//! point between two events, which all members accept.

mod entry;
pub mod filter;
mod follow;
mod gap;
#[cfg(test)]
mod tests;

use serde::Serialize;
use tenure_client::{Client, ClientError, events::ListEventsRequest};

pub use entry::{Entry, FailedRun, Masking, NamedLease, Shared};
pub use follow::Follower;
pub use gap::Gap;

/// The most entries that the server returns at once.
pub const PAGE_LEN_MAX: u32 = 1000;

/// A part of the timeline.
#[derive(Debug, Clone, Serialize)]
pub struct Timeline {
    /// The newest first, unless the request has `oldest_first`.
    pub entries: Vec<Entry>,
    pub gaps: Vec<Gap>,
    /// The position at which the next page starts. `None` on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_page: Option<String>,
    /// New events come after this position.
    pub position: String,
    /// By the clock of the member that answered.
    pub now_unix_ms: i64,
}

/// Reads a page of the timeline. A list of the newest entries may have a limit above [`PAGE_LEN_MAX`]. Then this joins several pages.
pub async fn list(
    client: &Client,
    mut request: ListEventsRequest,
    masking: Masking,
) -> Result<Timeline, ClientError> {
    let limit = request.limit;
    let mut timeline = page(client, request.clone(), masking).await?;
    if limit <= PAGE_LEN_MAX || request.oldest_first {
        return Ok(timeline);
    }
    filter::pin_age(&mut request, timeline.now_unix_ms);
    while let Some(before) = timeline.next_page.clone()
        && timeline.entries.len() < limit as usize
    {
        let limit = limit - timeline.entries.len() as u32;
        let mut older = page(client, ListEventsRequest { before, limit, ..request.clone() }, masking).await?;
        older.gaps.retain(|gap| !gap.is_among(&timeline.gaps));
        timeline.gaps.extend(older.gaps);
        timeline.entries.extend(older.entries);
        timeline.next_page = older.next_page;
    }
    Ok(timeline)
}

async fn page(
    client: &Client,
    request: ListEventsRequest,
    masking: Masking,
) -> Result<Timeline, ClientError> {
    let page =
        client.list_events(ListEventsRequest { limit: request.limit.min(PAGE_LEN_MAX), ..request }).await?;
    Ok(Timeline {
        entries: page.entries.into_iter().map(|entry| Entry::of(entry, masking)).collect(),
        gaps: page.gaps.into_iter().map(Gap::from).collect(),
        next_page: Some(page.next_page).filter(|position| !position.is_empty()),
        position: page.position,
        now_unix_ms: page.now_unix_ms,
    })
}
