//! Invalidates Consul sessions whose node (agent) has stopped, or whose health checks fail, by revoking their leases. Each agent runs
//! this in the background. It covers the cases in which the cluster does not end the lease by itself.

use std::{
    collections::{BTreeMap, HashSet},
    convert::Infallible,
    sync::Arc,
    time::Duration,
};

use tenure_agent::services::CheckStatus;
use tenure_client::{LeaseId, RetryPause, leases::LEASES_PER_REQUEST_MAX};
use tokio::time::{MissedTickBehavior, interval, sleep};

use crate::{consul_store::keys, context::Context, problem::Result};

const RETRY_PAUSE: RetryPause = RetryPause::new(Duration::from_secs(1), Duration::from_secs(2));

/// The ID of a check is truncated to this length, so that the reason for a revoke fits into `tenure_client::limits::TEXT_BYTES_MAX`.
const ID_CHARS_MAX: usize = 50;

/// How often unused lock delays are cleaned up, and all sessions are compared with the list of nodes.
const SWEEP_EVERY: Duration = Duration::from_secs(60);

pub(crate) async fn run(agent: Arc<Context>) {
    tokio::join!(repeat(&agent, sweep), repeat(&agent, watch_checks));
}

pub(super) async fn repeat<'a, F: Future<Output = Result<Infallible>>>(
    agent: &'a Context,
    work: impl Fn(&'a Context) -> F,
) {
    let mut pause = RETRY_PAUSE;
    loop {
        agent.nodes.until_joined().await;
        let Err(error) = work(agent).await;
        tracing::debug!(%error, "cannot end sessions now");
        let (mut checks, mut node_checks) =
            (agent.local.check_changes.subscribe(), agent.local.node_checks());
        pause.wait().await;
        // The agent's user may never get the permission. If it does, a failed check must end its sessions at once.
        if error.is_forbidden() {
            tokio::select! {
                _ = checks.changed() => {}
                _ = node_checks.changed() => {}
                () = sleep(SWEEP_EVERY) => {}
            }
        }
    }
}

/// Compares the sessions of this node with its checks whenever one of them changes. So it also finds a session that another agent has
/// created just after its check has failed.
async fn watch_checks(agent: &Context) -> Result<Infallible> {
    let prefix = keys::checked_sessions(&agent.local.node.name);
    let copy = agent.client.cache(prefix.clone()).on_stream(&agent.services.stream).open().await?;
    let mut checks = agent.local.check_changes.subscribe();
    let mut node_checks = agent.local.node_checks();
    loop {
        let sessions = copy.list(&prefix).await?;
        let mut failed = BTreeMap::<_, Vec<_>>::new();
        for session in &sessions.value {
            let ids: Vec<String> = serde_json::from_slice(&session.value).unwrap_or_default();
            if let Some(reason) = reason(&ids, |id| agent.local.status(id)) {
                failed.entry(reason).or_default().push(LeaseId(session.lease));
            }
        }
        // These sessions would depend on the other agent's checks.
        if !failed.is_empty() && agent.nodes.is_displaced().await? {
            failed.clear();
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

/// Ends the sessions of nodes that have left, and cleans up lock delays. Only the first node in the list does this, so that the work
/// does not grow with the number of agents.
async fn sweep(agent: &Context) -> Result<Infallible> {
    let mut list = agent.nodes.subscribe();
    let mut timer = interval(SWEEP_EVERY);
    timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut own = agent.nodes.subscribe_to_own();
    // The leases of the nodes at the last sweep, if this node has done it.
    let mut swept: Option<HashSet<i64>> = None;
    loop {
        let live: HashSet<_> =
            list.borrow_and_update().iter().map(|node| node.lease).filter(|lease| *lease != 0).collect();
        let is_first = agent.nodes.is_first();
        if is_first && swept.is_none_or(|before| !before.is_subset(&live)) {
            let left = agent.consul_store.sessions_without_node().await?;
            end(agent, &left, "the agent of its node has stopped").await?;
        }
        swept = is_first.then_some(live);
        tokio::select! {
            _ = list.changed() => {}
            _ = own.changed() => {}
            _ = timer.tick() => if is_first {
                agent.consul_store.sweep_delays().await?;
                // A node may have joined and left between two copies of the list.
                swept = None;
            },
        }
    }
}

/// Why a session with these checks must end, if it must.
pub(super) fn reason(ids: &[String], status: impl Fn(&str) -> Option<CheckStatus>) -> Option<String> {
    ids.iter().find_map(|id| match status(id) {
        None => Some(format!("its check {id:.ID_CHARS_MAX$} was removed")),
        Some(CheckStatus::Critical) => Some(format!("its check {id:.ID_CHARS_MAX$} is critical")),
        Some(_) => None,
    })
}

pub(super) async fn end(agent: &Context, leases: &[LeaseId], reason: &str) -> Result<()> {
    for some in leases.chunks(LEASES_PER_REQUEST_MAX) {
        agent.client.revoke_all(some, reason).await?;
    }
    Ok(())
}
