//! The leases of instances that are not renewed any more. etcd does not have this state.

use std::{collections::BTreeSet, future::pending, time::Duration};

use tenure_client::{
    Client, ClientError,
    leases::{Lease, ListRequest, State, WatchRequest},
};
use tokio::{sync::watch, time::sleep};

use super::lease::rows;

const RETRY_PAUSE: Duration = Duration::from_secs(1);

pub(super) type Late = BTreeSet<i64>;

/// The late leases that have a key with this prefix.
pub(super) async fn list(client: &Client, prefix: &str) -> Result<Late, ClientError> {
    let request = ListRequest { key_prefix: prefix.to_owned().into(), ..ListRequest::default() };
    Ok(rows(client, request).await?.into_iter().filter(is_late).map(|lease| lease.id).collect())
}

/// Whether this lease is late.
pub(super) async fn includes(client: &Client, id: i64) -> Result<bool, ClientError> {
    Ok(rows(client, ListRequest { ids: vec![id], ..ListRequest::default() }).await?.iter().any(is_late))
}

/// Keeps such a list up to date.
pub(super) async fn follow(client: Client, prefix: String, late: watch::Sender<Late>) {
    loop {
        match watch(&client, &prefix, &late).await {
            Err(error) if error.needs_upgrade() => pending().await,
            // For example, because another cluster has taken the place of this one.
            Err(error) => tracing::debug!(%error, "the late leases are listed again"),
            Ok(()) => {}
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Returns when the list must be read again.
async fn watch(client: &Client, prefix: &str, late: &watch::Sender<Late>) -> Result<(), ClientError> {
    let request = WatchRequest { key_prefix: prefix.to_owned().into(), ..WatchRequest::default() };
    // The watch begins first, so no lease becomes late unnoticed.
    let mut watcher = client.watch_leases(request).await?;
    late.send_replace(list(client, prefix).await?);
    loop {
        let changes = watcher.next().await?;
        if changes.history_lost || changes.reconnected {
            return Ok(());
        }
        for lease in &changes.leases {
            late.send_if_modified(|late| {
                if is_late(lease) { late.insert(lease.id) } else { late.remove(&lease.id) }
            });
        }
    }
}

fn is_late(lease: &Lease) -> bool {
    lease.state() == State::Late
}
