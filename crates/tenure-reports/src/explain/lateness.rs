//! Reads from the cluster's timeline when a lease was late, and when it recovered.

use tenure_client::{
    Client, ClientError,
    events::{ListEventsRequest, TimelineEntry, TimelineGap},
    leases::Lease,
};

use super::timeline::Event;

/// A client on a weak link can be late thousands of times.
const EVENTS_MAX: u32 = 20;

const LATE: &str = "late";
const RECOVERED: &str = "recovered";
pub const ENDS: [&str; 3] = ["expired", "revoked", "released"];

#[derive(Default)]
pub struct Lateness {
    /// With their dates, the oldest first.
    pub events: Vec<(i64, Event)>,
    pub is_incomplete: bool,
}

/// The most recent events. etcd has none.
pub async fn of(client: &Client, lease: &Lease) -> Result<Lateness, ClientError> {
    if lease.grace_ms == 0 {
        return Ok(Lateness::default());
    }
    let request = ListEventsRequest {
        lease: lease.id,
        kinds: [LATE, RECOVERED].into_iter().chain(ENDS).map(str::to_owned).collect(),
        ungrouped: true,
        limit: EVENTS_MAX,
        ..ListEventsRequest::default()
    };
    let page = match client.list_events(request).await {
        Err(error) if error.needs_upgrade() => return Ok(Lateness::default()),
        page => page?,
    };
    // An ID can be granted again. The ends separate the leases that had it.
    let ended_at = lease.end.as_ref().map_or(i64::MAX, |end| end.at_unix_ms);
    let mut entries = page.entries.iter().skip_while(|entry| entry.at_unix_ms > ended_at).peekable();
    let is_end = |entry: &&TimelineEntry| ENDS.contains(&entry.kind.as_str());
    if lease.end.is_some() {
        entries.next_if(is_end);
    }
    let mut events = Vec::new();
    while let Some(entry) = entries.next_if(|entry| !is_end(entry)) {
        let event = if entry.kind == LATE {
            Event::BecameLate
        } else {
            Event::Recovered { late_ms: entry.duration_ms }
        };
        events.push((entry.at_unix_ms, event));
    }
    events.reverse();
    let has_earlier = entries.peek().is_none() && !page.next_page.is_empty();
    let concerns_lease = |gap: &TimelineGap| {
        gap.kinds.iter().any(|kind| kind == LATE)
            && gap.until_unix_ms > lease.granted_at_unix_ms
            && gap.since_unix_ms < ended_at
    };
    Ok(Lateness { events, is_incomplete: has_earlier || page.gaps.iter().any(concerns_lease) })
}
