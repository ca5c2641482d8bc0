//! Marks *abandoned* instances as critical: those of a dead agent. They stay listed for days, and plain etcd clients
//! cannot see that their leases are late.
//!
//! Every agent does this for the services that it follows, because each may have other permissions.

use std::{collections::HashSet, sync::Arc, time::Duration};

use futures_util::future::join_all;
use rand::seq::SliceRandom;
use tenure_agent::services::{Health, State};
use tenure_client::ClientError;
use tokio::time::sleep;

use crate::{
    context::Context, copies::instance::CheckedInstance, local::split_id, records::abandoned::LateInstance,
};

/// A shorter partition causes no writes. With [`CHECK_EVERY`], it adds up to the default of `--grace`.
const ABANDONED_AFTER: Duration = Duration::from_secs(20);
const CHECK_EVERY: Duration = Duration::from_secs(10);

/// Hundreds of agents can write at the same time.
const CONCURRENT_WRITES_MAX: usize = 8;

pub(crate) async fn run(agent: Arc<Context>) {
    // The revisions of the values that this agent need not or may not change.
    let mut skipped = HashSet::new();
    loop {
        sleep(CHECK_EVERY).await;
        let misleading: HashSet<_> =
            agent.catalog.list().checked_instances().filter_map(misleading_revision).collect();
        skipped = &skipped & &misleading;
        if skipped != misleading
            && let Err(error) = mark_all(&agent, &mut skipped).await
        {
            tracing::debug!(%error, "cannot mark the instances of a stopped agent now");
        }
    }
}

/// The revision of its value, if that says healthy while its agent is late.
fn misleading_revision(one: &CheckedInstance) -> Option<i64> {
    let misleads = one.state == State::Late && one.record.health == Health::Healthy;
    (misleads && split_id(&one.id).1.is_some()).then_some(one.revisions.modify)
}

async fn mark_all(agent: &Context, skipped: &mut HashSet<i64>) -> Result<(), ClientError> {
    let mut misleading = agent.catalog.list().shared(None);
    misleading.retain(|one| misleading_revision(one).is_some_and(|revision| !skipped.contains(&revision)));
    let services = misleading.iter().map(|one| one.service.as_str()).collect();
    let mut late = LateInstance::list(&agent.client, services).await?;
    // The copy shows what others have marked. So agents with different orders share the work.
    late.shuffle(&mut rand::rng());
    let mut denied_services = HashSet::new();
    for some in late.chunks(CONCURRENT_WRITES_MAX) {
        let mut writes = Vec::new();
        for one in some {
            let revision =
                agent.catalog.list().instance(one.service(), one.id()).and_then(misleading_revision);
            let Some(revision) = revision.filter(|revision| !skipped.contains(revision)) else { continue };
            if !one.stays_listed || denied_services.contains(one.service()) {
                skipped.insert(revision);
            } else if one.late_for >= ABANDONED_AFTER {
                writes.push(async move { (one, revision, one.mark_as_critical(&agent.client).await) });
            }
        }
        for (one, revision, written) in join_all(writes).await {
            match written {
                Err(error) if error.is_permission_denied() => {
                    denied_services.insert(one.service());
                    skipped.insert(revision);
                }
                written => written?,
            }
        }
    }
    Ok(())
}
