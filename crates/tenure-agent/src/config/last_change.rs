//! Finds the revision at which a set last changed. An override that has ended leaves no key, but the cluster's timeline has its name.

use std::collections::HashMap;

use tenure_client::{Client, ClientError, events::ListEventsRequest};

use super::{complete::Complete, keys::overrides_key};

/// What is known about the overrides of each set in a chain. With it, a search reads only new events.
#[derive(Default)]
pub(super) struct LastChange(HashMap<String, Searched>);

#[derive(Default)]
struct Searched {
    position: String,
    revision: Option<i64>,
    /// The revision of the first read that found events missing. An override may have ended at any time before it.
    unknown_until: Option<i64>,
}

impl LastChange {
    /// The last revision that wrote or deleted a key of the chain. If that deletion is compacted, it is the revision of the compaction.
    pub(super) async fn find(&mut self, client: &Client, complete: &Complete) -> Result<i64, ClientError> {
        self.0.retain(|set, _| complete.layers.iter().any(|layer| layer.set == *set));
        let mut last = 0;
        for layer in &complete.layers {
            let searched = self.0.entry(layer.set.clone()).or_default();
            let has_gaps = match searched.advance(client, &layer.set).await {
                Ok(has_gaps) => has_gaps,
                Err(error) if error.is_transient() => return Err(error),
                // etcd has no timeline.
                Err(_) => {
                    *searched = Searched { unknown_until: searched.unknown_until, ..Searched::default() };
                    true
                }
            };
            if has_gaps {
                searched.unknown_until.get_or_insert(complete.revision);
            }
            let unrecorded = match layer.overrides.is_empty() {
                true => searched.unknown_until.unwrap_or(0),
                false => complete.revision,
            };
            last = last.max(layer.mod_revision).max(searched.revision.unwrap_or(unrecorded));
        }
        // The timeline was read after the set.
        Ok(last.min(complete.revision))
    }
}

impl Searched {
    /// Returns whether the timeline has gaps.
    async fn advance(&mut self, client: &Client, set: &str) -> Result<bool, ClientError> {
        let newest = |after: &str| ListEventsRequest {
            kinds: vec!["override_set".to_owned(), "override_ended".to_owned()],
            key_prefix: overrides_key(set, "").into(),
            after: after.to_owned(),
            ungrouped: true,
            limit: 1,
            ..ListEventsRequest::default()
        };
        let mut page = client.list_events(newest(&self.position)).await?;
        if !self.position.is_empty() && !page.gaps.is_empty() {
            // Events are missing, or the data was replaced.
            *self = Searched::default();
            page = client.list_events(newest("")).await?;
        }
        if let Some(event) = page.entries.pop() {
            let change = client.last_change(event.key).await?;
            self.revision =
                Some(if change.revision == 0 { change.compacted_revision } else { change.revision });
        }
        self.position = page.position;
        Ok(!page.gaps.is_empty())
    }
}
