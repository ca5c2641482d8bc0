//! The Events service through the Rust client: pages, followers, outages, permissions, and the last change of a key.

mod followers;
mod last_change;
mod outages;
mod pages;
mod users;

use std::time::Duration;

use tenure_client::events::{ListEventsRequest, TimelineEntry};
use tenure_client::leases::{KeyValue, NewLease};
use tenure_client::{Client, LeaseId};
use tokio::time::sleep;

const HOUR_MS: u64 = 3_600_000;

fn lease(holder: &str, keys: &[&str], ttl_ms: u64) -> NewLease {
    let keys = keys.iter().map(|key| KeyValue { key: key.to_string().into(), value: "v".into() }).collect();
    NewLease { holder: holder.to_owned(), keys, ttl_ms, ..NewLease::default() }
}

async fn grant(client: &Client, leases: impl IntoIterator<Item = NewLease>) -> Vec<LeaseId> {
    let results = client.grant_all(leases.into_iter().collect()).await.expect("a response");
    results.into_iter().map(|granted| granted.expect("a lease").id).collect()
}

async fn sleep_ms(ms: u64) {
    sleep(Duration::from_millis(ms)).await;
}

fn of_kinds(kinds: &[&str]) -> ListEventsRequest {
    ListEventsRequest { kinds: kinds.iter().map(ToString::to_string).collect(), ..Default::default() }
}

async fn entries(client: &Client, request: ListEventsRequest) -> Vec<TimelineEntry> {
    client.list_events(request).await.expect("a page").entries
}

fn counts(entries: &[TimelineEntry]) -> Vec<String> {
    entries.iter().map(|entry| format!("{} {}", entry.count, entry.kind)).collect()
}

fn facts(entry: &TimelineEntry) -> Vec<String> {
    entry
        .shared
        .iter()
        .map(|fact| format!("{} {} {}", fact.count, fact.kind, fact.value.escape_ascii()))
        .collect()
}
