//! The HTTP route that says what is wrong in the cluster, and the same report for the agent's metrics.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tenure_agent::services::{Instance, State};
use tenure_reports::problems::{Area, Findings, services};
use tokio::time::timeout;

use super::{secrets::Secrets, with_age};
use crate::{
    context::Context,
    copies::{
        catalog::OUTDATED_AFTER,
        problems::{Checked, Reuse},
    },
    http::{
        call::{Call, Response, json},
        events,
        live::{self, One},
    },
    problem::Result,
};

const ROUTE_REUSE: Reuse = Reuse { factor: 10, min: Duration::from_secs(1), max: Duration::from_secs(5) };

/// Prometheus may scrape every agent, all the time.
const SCRAPE_REUSE: Reuse = Reuse { factor: 20, min: Duration::from_secs(10), max: Duration::from_secs(60) };

/// After this time, a scrape gets the previous report.
const SCRAPE_WAIT_MAX: Duration = Duration::from_secs(1);

/// Copies that are not ready in this time are not used.
const COPY_WAIT_MAX: Duration = Duration::from_secs(2);

pub(crate) async fn read(call: Call) -> Result<Response> {
    if events::is_wanted(&call) {
        let report = |agent| async move { Ok(One(current(&agent, ROUTE_REUSE).await.report.clone())) };
        return live::respond(&call, report).await;
    }
    let checked = current(&call.agent, ROUTE_REUSE).await;
    Ok(with_age(json(&checked.report), checked.age()))
}

/// `None` until the first check has ended.
pub(super) async fn for_metrics(agent: &Arc<Context>) -> Option<Arc<Checked>> {
    timeout(SCRAPE_WAIT_MAX, current(agent, SCRAPE_REUSE)).await.ok().or_else(|| agent.problems.last())
}

/// All tokens share the report, so it has only what the read token may see.
async fn current(agent: &Arc<Context>, reuse: Reuse) -> Arc<Checked> {
    agent.problems.current(reuse, Secrets::HIDDEN.prefixes(), check_copies(Arc::clone(agent))).await
}

/// Checks the areas of which the agent has a current copy.
async fn check_copies(agent: Arc<Context>) -> BTreeMap<Area, Findings> {
    let mut found = BTreeMap::new();
    if agent.leader_poll.failure().is_some() {
        return found;
    }
    if let Ok(Some(findings)) = timeout(COPY_WAIT_MAX, check_services(&agent)).await {
        found.insert(Area::Services, findings);
    }
    if agent.nodes.has_joined() {
        found.insert(Area::Nodes, services::of_nodes(&agent.nodes.agents(), &agent.nodes.stopped()));
    }
    found
}

async fn check_services(agent: &Context) -> Option<Findings> {
    agent.catalog.age(None).await.ok().filter(|age| *age < OUTDATED_AFTER)?;
    let removals = agent.removals.list().await.ok()?;
    let list = agent.catalog.list();
    let (unconfirmed, others): (Vec<_>, Vec<_>) =
        list.checked_instances().partition(|one| one.is_unconfirmed);
    let late =
        Vec::from_iter(unconfirmed.iter().map(|one| Instance { state: State::Late, ..one.instance.clone() }));
    Some(services::of_services(
        others.iter().map(|one| &one.instance).chain(&late),
        removals.iter().map(Arc::as_ref),
    ))
}
