//! Lists the overrides (temporary values) of a configuration set. Their authors and remaining times come from their leases.

use std::collections::HashMap;

use tenure_agent::config::Complete;
use tenure_client::{
    Client,
    leases::{LEASES_PER_REQUEST_MAX, Lease, ListRequest},
};

use crate::view;

/// The leases of all overrides, by ID. They only add details, so those that cannot be read are left out.
pub async fn leases_of_overrides(client: &Client, complete: &Complete) -> HashMap<i64, Lease> {
    let overrides = complete.layers.iter().flat_map(|layer| &layer.overrides);
    let ids: Vec<_> = overrides.map(|found| found.lease.0).filter(|id| *id != 0).collect();
    let mut leases = HashMap::new();
    for ids in ids.chunks(LEASES_PER_REQUEST_MAX) {
        let request = ListRequest { ids: ids.to_vec(), ..ListRequest::default() };
        let _ = client.lease_pages(request).for_each(|lease| drop(leases.insert(lease.id, lease))).await;
    }
    leases
}

/// The overrides of the set and of those that it extends, sorted by item and set.
pub async fn overrides(client: &Client, complete: &Complete) -> Vec<view::Override> {
    let leases = leases_of_overrides(client, complete).await;
    let mut all = Vec::new();
    for layer in &complete.layers {
        all.extend(layer.overrides.iter().map(|found| {
            let lease = leases.get(&found.lease.0);
            view::Override {
                overridden: view::Overridden::new(&layer.set, &found.item, found.value.clone(), found.lease),
                by: lease.map(|lease| lease.holder.clone()),
                ttl_ms: lease.map(|lease| lease.ttl_ms),
                remaining_ms: lease.map(|lease| lease.remaining_ms),
            }
        }));
    }
    all.sort_by_cached_key(|one| (one.overridden.item.clone(), one.overridden.set.clone()));
    all
}
