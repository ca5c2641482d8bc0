//! The JSON of an entry of the timeline. `TimelineEntry` in events.proto says what the fields mean for each kind.

mod words;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use tenure_agent::config::{keys::overrides_key, secrets::masked};
use tenure_client::{
    LeaseId,
    events::{SharedFact, TimelineEntry},
    leases::Lease,
};
use tenure_text::show::date;

use super::filter::LEASE_KINDS;
use crate::{
    explain::Cause,
    view::{End, Text, first_key},
};

/// Whether the secrets in the values of overrides are masked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Masking {
    On,
    Off,
}

/// An event, or a group of leases to which the same happened at about the same time.
#[derive(Debug, Clone, Serialize)]
pub struct Entry {
    /// Such as `expired` or `job_failed`. Later versions may add kinds.
    pub kind: String,
    /// The date of its first event.
    pub at: String,
    pub at_unix_ms: i64,
    pub last_at_unix_ms: i64,
    /// The number of its events.
    pub count: u64,
    /// The position before its first event.
    pub after: String,
    /// The position after its last event.
    pub before: String,
    /// The entry in English, with control characters escaped.
    pub text: String,
    /// The lock, job, configuration set, member or lease. A group has no name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<Text>,
    /// Up to 3 of its leases.
    pub leases: Vec<NamedLease>,
    /// What the leases of a group have in common.
    pub shared: Vec<Shared>,
    /// How many of the leases are known to have been renewed.
    pub renewed_count: u64,
    /// How long a lease was late, the quorum was lost, or an override lasts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duration_ms: Option<u64>,
    /// Why a lock was broken or an override ended, or the name of an alarm.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The user who caused it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The key of an override or a run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<Text>,
    /// The revision that wrote the key, or the fencing token of a broken lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// The previous leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous: Option<String>,
    /// The item of an override.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub item: Option<String>,
    /// The value of an override. One that is not JSON becomes a string.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<Value>,
    /// The value is too large, or no longer known.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub value_omitted: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run: Option<FailedRun>,
}

/// A lease at the time of an event.
#[derive(Debug, Clone, Serialize)]
pub struct NamedLease {
    pub id: String,
    /// Its holder, or else its first key, or else its ID.
    pub name: Text,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub holder: Option<String>,
    /// Only if it has no holder.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_key: Option<Text>,
    pub key_count: u32,
    pub ttl_ms: u64,
    pub grace_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub end: Option<End>,
    /// Why it ended, as in its explanation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<Cause>,
}

/// Something that leases of a group have in common.
#[derive(Debug, Clone, Serialize)]
pub struct Shared {
    /// `machine`, `prefix`, `holder`, `user`, `parent`, `reason` or `outage`. Later versions may add kinds.
    pub kind: String,
    pub value: Text,
    /// How many leases share it.
    pub count: u64,
}

/// The fields of a job's stored run that tell how it failed.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FailedRun {
    pub host: String,
    /// Unix time in seconds.
    pub scheduled: i64,
    pub exit_code: Option<i32>,
    /// It exceeded its time limit.
    pub timed_out: bool,
    /// Its runner vanished before it recorded the end.
    pub lost: bool,
}

impl Entry {
    /// Converts and describes an entry of the server.
    pub fn of(event: TimelineEntry, masking: Masking) -> Entry {
        let item = event.kind.starts_with("override_").then(|| item(&event));
        let value =
            item.as_ref().filter(|_| !event.value_omitted).map(|item| value(item, &event.value, masking));
        let mut entry = Entry {
            run: (event.kind == "job_failed").then(|| serde_json::from_slice(&event.value).ok()).flatten(),
            kind: event.kind,
            at: date(event.at_unix_ms),
            at_unix_ms: event.at_unix_ms,
            last_at_unix_ms: event.last_at_unix_ms,
            count: event.count,
            after: event.after,
            before: event.before,
            text: String::new(),
            name: if_set(event.name).map(Text),
            leases: event.leases.iter().map(NamedLease::of).collect(),
            shared: event.shared.into_iter().map(Shared::from).collect(),
            renewed_count: event.renewed_count,
            duration_ms: if_set(event.duration_ms),
            reason: if_set(event.reason),
            user: if_set(event.user),
            key: if_set(event.key).map(Text),
            revision: if_set(event.revision),
            previous: if_set(event.previous),
            item,
            value,
            value_omitted: event.value_omitted,
        };
        if let Some(lease) = entry.only_lease() {
            entry.name = Some(lease.name.clone());
        }
        entry.text = entry.words(event.leases.first());
        entry
    }

    /// The lease, if the entry is about a single one.
    pub fn only_lease(&self) -> Option<&NamedLease> {
        self.leases.first().filter(|_| self.count == 1 && LEASE_KINDS.contains(&self.kind.as_str()))
    }
}

impl NamedLease {
    fn of(lease: &Lease) -> NamedLease {
        let id = LeaseId(lease.id).to_string();
        let holder = if_set(lease.holder.clone());
        let first_key = first_key(lease).map(|key| key.0);
        let name = holder.clone().map(Into::into).or(first_key.clone()).unwrap_or_else(|| id.clone().into());
        NamedLease {
            id,
            name: Text(name),
            holder,
            first_key: first_key.map(Text),
            key_count: lease.key_count,
            ttl_ms: lease.ttl_ms,
            grace_ms: lease.grace_ms,
            end: lease.end.clone().map(End::from),
            cause: lease.end.as_ref().map(|end| Cause::of(lease, end.connection.as_ref())),
        }
    }
}

impl From<SharedFact> for Shared {
    fn from(SharedFact { kind, value, count }: SharedFact) -> Shared {
        Shared { kind, value: Text(value), count }
    }
}

fn item(event: &TimelineEntry) -> String {
    let prefix = overrides_key(&String::from_utf8_lossy(&event.name), "");
    String::from_utf8_lossy(event.key.strip_prefix(prefix.as_bytes()).unwrap_or(&event.key)).into_owned()
}

fn value(item: &str, stored: &[u8], masking: Masking) -> Value {
    let value = serde_json::from_slice(stored).unwrap_or_else(|_| String::from_utf8_lossy(stored).into());
    match masking {
        Masking::On => masked(item, &value),
        Masking::Off => value,
    }
}

/// Protobuf has the default value in a field that is not set.
fn if_set<T: Default + PartialEq>(field: T) -> Option<T> {
    (field != T::default()).then_some(field)
}
