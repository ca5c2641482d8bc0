//! Finds out what a request of `tower-sessions` has changed, so that concurrent requests keep each other's changes.
//!
//! The middleware always saves all entries. So each record has a hidden entry with what its request has read. A request may save twice,
//! and the store cannot update the record in between. So the session also notes which request wrote each entry last. Otherwise, a
//! request that undoes its own change would look like one that has changed nothing.

use std::collections::{BTreeSet, HashMap};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// The hidden entry. All versions of the store use this name, so none of them stores it.
const HIDDEN: &str = "tenure.revision";

/// A session remembers this many removals by earlier requests. Without a limit, it would grow with each name that it ever had.
const REMOVALS_MAX: usize = 64;

/// The names of entries, each with the request that wrote or removed it last. The oldest is first.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Writers(Vec<(String, u32)>);

#[derive(Deserialize)]
struct Origin {
    request: u32,
    read: Map<String, Value>,
}

/// What a request wants to save.
pub(super) struct Changes {
    pub(super) data: Map<String, Value>,
    /// `None` if the request has cleared the session.
    origin: Option<Origin>,
}

/// The data for the record of a new request.
pub(super) fn tracked(data: Map<String, Value>) -> HashMap<String, Value> {
    let origin = json!({ "request": rand::random::<u32>(), "read": data });
    data.into_iter().chain([(HIDDEN.to_owned(), origin)]).collect()
}

impl Changes {
    pub(super) fn of(record: &HashMap<String, Value>) -> Changes {
        let mut data: Map<String, Value> = record.clone().into_iter().collect();
        let origin = data.remove(HIDDEN).and_then(|origin| serde_json::from_value(origin).ok());
        Changes { data, origin }
    }

    /// Whether nothing is lost if the session has ended.
    pub(super) fn is_empty(&self) -> bool {
        self.origin.as_ref().map_or(self.data.is_empty(), |origin| origin.read == self.data)
    }

    pub(super) fn apply(&self, stored: &mut Map<String, Value>, Writers(writers): &mut Writers) {
        let Some(Origin { request, read }) = &self.origin else {
            stored.clone_from(&self.data);
            return writers.clear();
        };
        let changed =
            read.keys().chain(self.data.keys()).filter(|name| read.get(*name) != self.data.get(*name));
        let saved_before = writers.iter().filter(|(_, writer)| writer == request).map(|(name, _)| name);
        let own: BTreeSet<String> = changed.chain(saved_before).cloned().collect();
        if own.is_empty() {
            return;
        }
        writers.retain(|(name, _)| !own.contains(name));
        let mut removal_count = writers.iter().filter(|(name, _)| !stored.contains_key(name)).count();
        writers.retain(|(name, _)| {
            let is_forgotten = removal_count > REMOVALS_MAX && !stored.contains_key(name);
            removal_count -= usize::from(is_forgotten);
            !is_forgotten
        });
        for name in own {
            match self.data.get(&name) {
                Some(value) => stored.insert(name.clone(), value.clone()),
                None => stored.remove(&name),
            };
            if read.get(&name) != self.data.get(&name) {
                writers.push((name, *request));
            }
        }
    }
}

impl Writers {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
