//! The leases of instances that are not renewed any more. etcd does not have this state.

use std::{collections::BTreeSet, future::pending, time::Duration};

use tenure_client::{
    Client, ClientError, LeaseUpdate,
    leases::{Lease, ListRequest, State},
};
use tokio::{sync::watch, time::sleep};

use super::lease::rows;

const RETRY_PAUSE: Duration = Duration::from_secs(1);

pub(super) type Late = BTreeSet<i64>;

/// The late leases that have a key with this prefix.
pub(super) async fn list(client: &Client, prefix: &str) -> Result<Late, ClientError> {
    let request = ListRequest { key_prefix: prefix.to_owned().into(), ..ListRequest::default() };
    rows(client, request).await.map(late_ones)
}

/// Whether this lease is late.
pub(super) async fn includes(client: &Client, id: i64) -> Result<bool, ClientError> {
    Ok(rows(client, ListRequest { ids: vec![id], ..ListRequest::default() }).await?.iter().any(is_late))
}

/// Keeps such a list up to date.
pub(super) async fn follow(client: Client, prefix: String, late: watch::Sender<Late>) {
    let mut follower = client.follow_leases(prefix);
    loop {
        match follower.next().await {
            Ok(LeaseUpdate { leases, is_complete: true, .. }) => {
                late.send_replace(late_ones(leases));
            }
            Ok(LeaseUpdate { leases, .. }) => {
                for lease in &leases {
                    late.send_if_modified(|late| {
                        if is_late(lease) { late.insert(lease.id) } else { late.remove(&lease.id) }
                    });
                }
            }
            Err(error) if error.needs_upgrade() => pending().await,
            // For example, because another cluster has taken the place of this one.
            Err(error) => {
                tracing::debug!(%error, "the late leases are listed again");
                sleep(RETRY_PAUSE).await;
            }
        }
    }
}

fn late_ones(leases: Vec<Lease>) -> Late {
    leases.into_iter().filter(is_late).map(|lease| lease.id).collect()
}

fn is_late(lease: &Lease) -> bool {
    lease.state() == State::Late
}
