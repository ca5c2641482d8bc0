//! Lists the past and present overrides of a configuration set with their values, for `config history --overrides` and its route. It
//! pairs the events `override_set` and `override_ended` of the timeline.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;
use tenure_agent::config::{ConfigError, ConfigSet, items::typed, keys::overrides_key, secrets::masked};
use tenure_client::{
    Client, LeaseId,
    events::{ListEventsRequest, TimelineEntry},
};

use super::events::Gap;

const SET: &str = "override_set";
const ENDED: &str = "override_ended";
const EVENTS_PER_READ: u32 = 1000;

/// The overrides of one set.
#[derive(Debug, Clone, Default, Serialize)]
pub struct OverrideHistory {
    /// In the order in which they were set.
    pub overrides: Vec<RecordedOverride>,
    /// Whether the limit has left out older ones.
    pub has_older: bool,
    /// Where overrides may be missing.
    pub gaps: Vec<Gap>,
}

/// An override. What the timeline does not know is `None`.
#[derive(Debug, Clone, Default, Serialize)]
pub struct RecordedOverride {
    pub item: String,
    /// It is left out if it is unknown, because `null` is a value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<Value>,
    /// The revision that set it.
    pub revision: i64,
    pub set_at_unix_ms: Option<i64>,
    /// The TTL of its lease.
    pub ttl_ms: Option<u64>,
    pub ended_at_unix_ms: Option<i64>,
    /// `expired`, `ended_early` or `replaced`.
    pub end: Option<String>,
    pub lease: Option<String>,
    /// The author and the note.
    pub by: Option<String>,
}

/// Reads the last `limit` overrides of a set, which may be deleted.
pub async fn read(client: &Client, set: &ConfigSet, limit: usize) -> Result<OverrideHistory, ConfigError> {
    // The timeline would be empty for a mistyped name, and for a user who may not read the set.
    if set.last_version().await?.is_none() {
        set.own().await?;
    }
    let prefix = overrides_key(set.name(), "");
    let mut request = ListEventsRequest {
        kinds: vec![SET.to_owned(), ENDED.to_owned()],
        key_prefix: prefix.clone().into(),
        limit: EVENTS_PER_READ,
        ..ListEventsRequest::default()
    };
    let mut history = OverrideHistory::default();
    let mut found = BTreeMap::new();
    let mut set_count = 0;
    loop {
        let page = client.list_events(request.clone()).await?;
        if request.before.is_empty() {
            history.gaps = page.gaps.into_iter().map(Gap::from).collect();
        }
        for event in page.entries {
            let Some(item) = event.key.strip_prefix(prefix.as_bytes()) else { continue };
            let item = String::from_utf8_lossy(item).into_owned();
            let revision = event.revision;
            set_count += usize::from(event.kind == SET);
            let one = found.entry((revision, item.clone()));
            one.or_insert(RecordedOverride { item, revision, ..RecordedOverride::default() }).add(event);
        }
        if page.next_page.is_empty() || set_count > limit {
            break;
        }
        request.before = page.next_page;
    }
    let older_count = found.len().saturating_sub(limit);
    history.has_older = older_count > 0;
    history.overrides = found.into_values().skip(older_count).collect();
    Ok(history)
}

impl OverrideHistory {
    /// Replaces the secrets in all values with masks.
    pub fn mask_secrets(&mut self) {
        for one in &mut self.overrides {
            one.value = one.value.as_ref().map(|value| masked(&one.item, value));
        }
    }
}

impl RecordedOverride {
    fn add(&mut self, event: TimelineEntry) {
        if !event.value_omitted {
            self.value = Some(typed(&String::from_utf8_lossy(&event.value), None));
        }
        if let Some(lease) = event.leases.into_iter().next() {
            self.lease = Some(LeaseId(lease.id).to_string());
            self.ttl_ms = Some(lease.ttl_ms);
            self.by = Some(lease.holder).filter(|holder| !holder.is_empty());
        }
        if event.kind == SET {
            self.set_at_unix_ms = Some(event.at_unix_ms);
        } else {
            self.ended_at_unix_ms = Some(event.at_unix_ms);
            self.end = Some(event.reason);
        }
    }
}
