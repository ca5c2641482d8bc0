//! The JSON output about changes to configuration sets.

use serde::Serialize;
use serde_json::Value;
use tenure_agent::config;
use tenure_client::LeaseId;

/// The result of a change that publishes a version.
#[derive(Debug, Clone, Serialize)]
pub struct Published {
    pub set: String,
    /// `null` if nothing has changed.
    pub version: Option<u64>,
}

impl Published {
    /// Creates the result for a set. `version` is `None` if nothing has changed.
    pub fn new(set: &str, version: Option<u64>) -> Published {
        Published { set: set.to_owned(), version }
    }
}

/// An override that was just set. It ends with its lease.
#[derive(Debug, Clone, Serialize)]
pub struct Overridden {
    pub set: String,
    pub item: String,
    pub value: Value,
    pub lease: String,
}

impl Overridden {
    /// Describes an override that gives `item` this value until `lease` ends.
    pub fn new(set: &str, item: &str, value: Value, lease: LeaseId) -> Overridden {
        Overridden { set: set.to_owned(), item: item.to_owned(), value, lease: lease.to_string() }
    }
}

/// An override that applies now. `by` and the times are `null` if its lease cannot be read, as on etcd.
#[derive(Debug, Clone, Serialize)]
pub struct Override {
    #[serde(flatten)]
    pub overridden: Overridden,
    /// The author and the note.
    pub by: Option<String>,
    /// The full duration of the override.
    pub ttl_ms: Option<u64>,
    pub remaining_ms: Option<u64>,
}

/// An override whose time was over.
#[derive(Debug, Clone, Serialize)]
pub struct Expired {
    /// The author and the note.
    pub by: String,
    pub expired_at_unix_ms: i64,
    pub item: String,
    pub lease: String,
    pub set: String,
    pub set_at_unix_ms: i64,
}

impl From<config::Expired> for Expired {
    fn from(expired: config::Expired) -> Expired {
        let config::Expired { item, by, lease, set, set_at_unix_ms, expired_at_unix_ms } = expired;
        Expired { item, by, lease: lease.to_string(), set, set_at_unix_ms, expired_at_unix_ms }
    }
}

/// An item that was removed from the history of a set.
#[derive(Debug, Clone, Serialize)]
pub struct Forgotten {
    pub item: String,
    /// How many versions contained it.
    pub versions: usize,
    /// Older revisions still contain it.
    pub revision: i64,
}

impl Forgotten {
    /// Creates the result from the count and the revision that [`ConfigSet::forget`](tenure_agent::config::ConfigSet::forget) returns.
    pub fn new(item: &str, versions: usize, revision: i64) -> Forgotten {
        Forgotten { item: item.to_owned(), versions, revision }
    }
}
