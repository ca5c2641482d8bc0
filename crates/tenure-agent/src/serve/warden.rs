//! Ends the sessions of Consul that the cluster cannot end by itself: those whose node has left, and those whose checks fail.

use std::{
    collections::{BTreeMap, HashSet},
    convert::Infallible,
    sync::Arc,
    time::Duration,
};

use tenure_client::{LeaseId, leases::LEASES_PER_REQUEST_MAX};
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::{context::Context, kv::keys, problem::Result};
use crate::services::CheckStatus;

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The reason for the end of a lease has at most 256 bytes.
const ID_CHARS_MAX: usize = 50;

/// How often the records of lock delays are removed that nobody has needed, and all sessions are compared with the nodes.
const SWEEP_EVERY: Duration = Duration::from_secs(60);

pub(super) async fn run(agent: Arc<Context>) {
    tokio::join!(repeat(&agent, sweep), repeat(&agent, watch_checks));
}

async fn repeat<'a, F: Future<Output = Result<Infallible>>>(
    agent: &'a Context,
    work: impl Fn(&'a Context) -> F,
) {
    loop {
        agent.nodes.until_joined().await;
        let Err(error) = work(agent).await;
        tracing::debug!(%error, "cannot end sessions now");
        sleep(RETRY_PAUSE).await;
    }
}

/// Compares the sessions of this node with its checks whenever one of them changes. So it also finds a session that another agent has
/// created just after its check has failed.
async fn watch_checks(agent: &Context) -> Result<Infallible> {
    let prefix = keys::checked_sessions(&agent.local.node.name);
    let copy = agent.client.cache(prefix.clone()).open().await?;
    let (mut checks, mut node_checks) = (agent.local.check_changes.subscribe(), agent.local.node_checks());
    loop {
        let sessions = copy.list(&prefix).await?;
        let mut failed = BTreeMap::<_, Vec<_>>::new();
        for session in &sessions.value {
            let ids: Vec<String> = serde_json::from_slice(&session.value).unwrap_or_default();
            let reason = ids.iter().find_map(|id| match agent.local.status(id) {
                None => Some(format!("its check {id:.ID_CHARS_MAX$} was removed")),
                Some(CheckStatus::Critical) => Some(format!("its check {id:.ID_CHARS_MAX$} is critical")),
                Some(_) => None,
            });
            reason
                .into_iter()
                .for_each(|reason| failed.entry(reason).or_default().push(LeaseId(session.lease)));
        }
        for (reason, leases) in failed {
            end(agent, &leases, &reason).await?;
        }
        tokio::select! {
            () = copy.changed(sessions.revision) => {}
            _ = checks.changed(), if !sessions.value.is_empty() => {}
            _ = node_checks.changed(), if !sessions.value.is_empty() => {}
        }
    }
}

/// Only the first node does this, so that the work does not grow with the number of agents.
async fn sweep(agent: &Context) -> Result<Infallible> {
    let (mut list, mut timer) = (agent.nodes.list.subscribe(), interval(SWEEP_EVERY));
    timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut own = agent.nodes.subscribe_to_own();
    // The leases of the nodes at the last sweep, if this node has done it.
    let mut swept: Option<HashSet<i64>> = None;
    loop {
        let live: HashSet<_> = list.borrow_and_update().iter().map(|node| node.lease).collect();
        let is_first = agent.nodes.is_first();
        if is_first && swept.is_none_or(|before| !before.is_subset(&live)) {
            let left = agent.kv.sessions_without_node().await?;
            end(agent, &left, "the agent of its node has stopped").await?;
        }
        swept = is_first.then_some(live);
        tokio::select! {
            _ = list.changed() => {}
            _ = own.changed() => {}
            _ = timer.tick() => if is_first {
                agent.kv.sweep_delays().await?;
                // A node may have joined and left between two copies of the list.
                swept = None;
            },
        }
    }
}

async fn end(agent: &Context, leases: &[LeaseId], reason: &str) -> Result<()> {
    for some in leases.chunks(LEASES_PER_REQUEST_MAX) {
        agent.client.with_write_ids().revoke_all(some, reason).await?;
    }
    Ok(())
}
