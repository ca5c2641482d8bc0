//! Marks this agent's failing instances as critical in its own copy of the service list, while the cluster still lists them as healthy.
//! So its callers avoid them even during an outage of the cluster.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use tokio::time::sleep;

use super::{
    context::Context,
    copies::catalog::Scope,
    local::{OwnInstance, split_id},
};

/// The cluster gets this time to show a failure. Responses wait for the copy, and should mean that the cluster has the change.
const PAUSE: Duration = Duration::from_millis(250);

pub(super) async fn run(agent: Arc<Context>) {
    let mut changes = agent.local.check_changes.subscribe();
    let mut list_changes = agent.catalog.subscribe(Scope::Everything);
    let mut earlier = BTreeSet::new();
    loop {
        sleep(PAUSE).await;
        earlier = show(&agent, &earlier);
        if earlier.is_empty() {
            tokio::select! {
                _ = changes.changed() => {}
                _ = list_changes.index.changed() => {}
            }
        }
    }
}

/// Returns the failing instances that the cluster lists as healthy. The copy shows the failures of those that are in `earlier` too.
fn show(agent: &Context, earlier: &BTreeSet<OwnInstance>) -> BTreeSet<OwnInstance> {
    let mut unlisted = BTreeSet::from_iter(agent.local.failing());
    let new: Vec<_> = {
        let mut list = agent.catalog.list();
        list.retain_failures(|service, id| {
            unlisted.contains(&OwnInstance { service: service.into(), id: id.into() })
        });
        unlisted.retain(|own| {
            list.has_failure(&own.service, &own.id) || list.reads_healthy(&own.service, &own.id)
        });
        unlisted.intersection(earlier).filter(|own| !list.has_failure(&own.service, &own.id)).collect()
    };
    for OwnInstance { service, id } in new {
        if let Some((_, checks)) = agent.local.instance(split_id(id).0) {
            agent.catalog.list().add_failure(service, id, checks);
        }
    }
    unlisted
}
