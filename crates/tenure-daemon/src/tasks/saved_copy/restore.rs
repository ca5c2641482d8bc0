//! At the start of the agent, reads all that the saved copy has from the cluster again. If the cluster does not answer in time, it puts the
//! saved data into the agent's copies in memory. So a normal restart serves no old data.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use super::{
    clock::Clock,
    folder::{Folder, NODES, SERVERS, SERVICES, UNCONFIRMED, set_file},
    manifest::Manifest,
    records::{SavedAbsence, SavedInstance, SavedSet},
};
use crate::{
    context::Context,
    copies::catalog::{Coverage, List, OUTDATED_AFTER},
    problem::Result,
    tasks::own_instances,
};

/// The cluster gets this time to show that it is available. Resolvers commonly give up after 2 s.
const CONTACT_WAIT: Duration = Duration::from_secs(1);

/// An available cluster gets this time to send the data.
const READ_WAIT: Duration = Duration::from_secs(4);

const RETRY_PAUSE: Duration = Duration::from_secs(2);

pub(super) async fn offer_sets(agent: &Context, folder: &Folder, clock: Clock, found: &Manifest) {
    for (name, ms) in &found.sets {
        let confirmed_at = confirmed_at(clock, *ms);
        let convert = move |saved: SavedSet| saved.into_snapshot(confirmed_at, clock);
        if let Some(snapshot) = folder.read(&set_file(name), convert).await.and_then(|mut all| all.pop()) {
            agent.sets.offer(name, snapshot);
        }
    }
}

/// They are needed even if the cluster answers, because it no longer has those whose leases have expired.
pub(super) async fn unconfirmed(agent: &Context, folder: &Folder, clock: Clock, found: &Manifest) {
    if !found.services.is_empty()
        && let Some(all) =
            folder.read(UNCONFIRMED, move |saved: SavedAbsence| Ok(saved.into_kept(clock))).await
    {
        agent.catalog.list().restore_absences(all);
    }
}

pub(super) async fn run(
    agent: &Context,
    folder: &Folder,
    clock: Clock,
    found: Option<&Manifest>,
    was_cut_off: bool,
) {
    let saved = found.iter().flat_map(|found| &found.services);
    let coverage = saved.map(|(service, ms)| (service.clone(), confirmed_at(clock, *ms))).collect();
    tokio::join!(
        catalog(agent, folder, found, coverage, was_cut_off),
        agent.sets.resume(until_overdue(agent))
    );
}

async fn catalog(
    agent: &Context,
    folder: &Folder,
    found: Option<&Manifest>,
    coverage: Coverage,
    was_cut_off: bool,
) {
    let services = Vec::from_iter(coverage.keys().map(Option::as_deref).chain([None]));
    let reads = Vec::from_iter(services.into_iter().map(|service| read(agent, service)));
    let is_needed = tokio::select! {
        results = join_all(reads) => results.into_iter().any(|one| one.is_err_and(|why| why.is_unavailable())),
        () = until_overdue(agent) => true,
    };
    if is_needed
        && !coverage.is_empty()
        && let Some(instances) = folder.read(SERVICES, |saved: SavedInstance| Ok(saved.into_change())).await
    {
        tracing::info!("the cluster has not answered; serving the saved copy until it does");
        agent.nodes.restore(folder.read(NODES, Ok).await.unwrap_or_default());
        let servers = folder.read(SERVERS, |saved: SavedInstance| Ok(saved.into_change())).await;
        agent.servers.restore(List::of(servers.unwrap_or_default()).shared(None));
        agent.catalog.restore(coverage, instances, found.and_then(|found| found.indexes.clone()));
    }
    if is_needed || was_cut_off {
        // Neither the saved copy nor the cluster has the current health of the agent's own instances.
        own_instances::pin_all(agent).await;
    }
    agent.catalog.finish_start();
}

/// Reads what a discarded copy had from the new cluster, because programs may ask for it only when they boot.
pub(super) async fn follow_again(agent: Arc<Context>, discarded: Manifest) {
    for name in discarded.sets.keys() {
        while agent.sets.follow(name).await.is_err_and(|why| why.is_unavailable()) {
            sleep(RETRY_PAUSE).await;
        }
    }
    for (service, _) in &discarded.services {
        while read(&agent, service.as_deref()).await.is_err_and(|why| why.is_unavailable()) {
            sleep(RETRY_PAUSE).await;
        }
    }
}

/// A saved copy of all services is no reason to read them all if there are too many.
async fn read(agent: &Context, service: Option<&str>) -> Result<()> {
    match service {
        Some(_) => agent.catalog.confirmed_at(service).await.map(drop),
        None => agent.catalog.first_read().await,
    }
}

async fn until_overdue(agent: &Context) {
    match timeout(CONTACT_WAIT, agent.leader_poll.leader()).await {
        Err(_) => {}
        Ok(Err(problem)) if problem.is_unavailable() => {}
        Ok(_) => sleep(READ_WAIT).await,
    }
}

/// Saved data always counts as outdated, so that answers show it even after a quick restart.
fn confirmed_at(clock: Clock, ms: i64) -> Instant {
    clock.instant(ms).min(Instant::now() - OUTDATED_AFTER)
}
