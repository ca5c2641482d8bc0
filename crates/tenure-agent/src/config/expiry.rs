//! Records when the overrides of a configuration set end, so that a reader can end them while the cluster is unreachable.

use std::{
    collections::{BTreeSet, HashMap},
    time::Duration,
};

use tenure_client::{
    Client, ClientError, LeaseId,
    leases::{LEASES_PER_REQUEST_MAX, ListRequest},
};
use tokio::time::Instant;

use super::complete::{Complete, Created};

/// A set that has overrides.
#[derive(Debug, Clone)]
pub struct Expiry {
    pub complete: Complete,
    pub created: Created,
    /// When each lease expires. Overrides without a lease never end.
    pub ends: HashMap<LeaseId, Instant>,
}

impl Expiry {
    /// `None` if no override has a lease.
    pub(super) async fn read(
        client: &Client,
        complete: &Complete,
        created: &Created,
    ) -> Result<Option<Expiry>, ClientError> {
        let leases = complete.layers.iter().flat_map(|layer| &layer.overrides).map(|one| one.lease.0);
        let ids = Vec::from_iter(BTreeSet::from_iter(leases.filter(|id| *id != 0)));
        let mut ends = HashMap::new();
        for ids in ids.chunks(LEASES_PER_REQUEST_MAX) {
            let remaining = remaining(client, ids).await?;
            let end = |id| Instant::now() + remaining.get(id).copied().unwrap_or_default();
            ends.extend(ids.iter().map(|id| (LeaseId(*id), end(id))));
        }
        Ok((!ends.is_empty()).then(|| Expiry { complete: complete.clone(), created: created.clone(), ends }))
    }

    pub(super) fn next_end(&self) -> Option<Instant> {
        self.ends.values().min().copied()
    }

    /// Removes the overrides whose time is over, and the items that they have created.
    pub(super) fn remove_ended(&mut self) {
        let now = Instant::now();
        for layer in &mut self.complete.layers {
            let ended = layer
                .overrides
                .extract_if(.., |one| self.ends.get(&one.lease).is_some_and(|end| *end <= now));
            for one in ended {
                if self.created.remove(&(layer.set.clone(), one.item.clone())) {
                    layer.items.remove(&one.item);
                }
            }
        }
        self.ends.retain(|_, end| *end > now);
    }
}

/// The time that each lease has left. Those that have ended may be missing.
async fn remaining(client: &Client, ids: &[i64]) -> Result<HashMap<i64, Duration>, ClientError> {
    let mut remaining = HashMap::new();
    let pages = client.lease_pages(ListRequest { ids: ids.to_vec(), ..ListRequest::default() });
    match pages
        .for_each(|lease| _ = remaining.insert(lease.id, Duration::from_millis(lease.remaining_ms)))
        .await
    {
        Err(error) if error.needs_upgrade() => {}
        listed => return listed.map(|_| remaining),
    }
    for id in ids {
        match client.time_to_live(LeaseId(*id), false).await {
            Err(error) if error.is_lease_not_found() => {}
            // etcd rounds down.
            lease => _ = remaining.insert(*id, Duration::from_secs(lease?.ttl.unsigned_abs() + 1)),
        }
    }
    Ok(remaining)
}
