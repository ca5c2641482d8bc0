//! Consul's sessions on external nodes. Such a session ends when its node or one of its checks is removed, or a check is critical. The node
//! has no agent, so the agent that makes this change ends the session. In case that fails, the first agent in the list of nodes watches all.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc};

use tenure_agent::services::node::NodeRecord;
use tenure_client::{Cache, Get, LeaseId, mvccpb::KeyValue};

use super::{session_invalidation, view};
use crate::{
    consul::external_nodes::{self as external, Statuses},
    consul_store::keys,
    context::Context,
    copies::catalog::{List, Scope},
    problem::Result,
};

/// The lease and the checks of each session, by the name of its node in lower case.
type Sessions<'a> = BTreeMap<&'a str, Vec<(LeaseId, Vec<String>)>>;

/// Call it after a write to the node, so that its failed sessions have ended before the writer gets a response.
pub(super) async fn end_after_write(agent: &Context, node: &str) {
    let ended = async {
        let stored = agent.client.get(Get::prefix(keys::external_sessions(node))).await?.kvs;
        end_failed(agent, by_node(&stored)).await
    };
    if let Err(error) = ended.await {
        tracing::debug!(%error, "another agent must end the sessions of an external node");
    }
}

async fn end_failed(agent: &Context, sessions: Sessions<'_>) -> Result<()> {
    for (node, sessions) in sessions {
        let wanted = Vec::from_iter(sessions.iter().flat_map(|(_, ids)| ids));
        let stored = external::read_statuses(agent, node, wanted).await?;
        for (reason, leases) in failed(&sessions, stored.as_ref()) {
            session_invalidation::end(agent, &leases, &reason).await?;
        }
    }
    Ok(())
}

fn by_node(stored: &[KeyValue]) -> Sessions<'_> {
    let mut sessions = Sessions::new();
    for session in stored {
        let ids = serde_json::from_slice(&session.value).unwrap_or_default();
        let of_node = sessions.entry(keys::node_of_external_session(&session.key)).or_default();
        of_node.push((LeaseId(session.lease), ids));
    }
    sessions
}

/// The checks of each node, by its name in lower case.
fn checks<'a>(nodes: impl Iterator<Item = &'a NodeRecord>, list: &List) -> BTreeMap<String, Statuses> {
    let own = |node: &NodeRecord| node.checks.iter().map(|one| (one.id.to_string(), one.status)).collect();
    let mut all: BTreeMap<_, Statuses> = nodes.map(|node| (node.name.to_lowercase(), own(node))).collect();
    for instance in list.checked_instances() {
        if let Some(checks) = all.get_mut(&view::node(instance).to_lowercase()) {
            for check in instance.checks() {
                checks.entry(check.id.into_owned()).or_insert(check.status);
            }
        }
    }
    all
}

pub(crate) async fn run(agent: Arc<Context>) {
    session_invalidation::repeat(&agent, watch).await;
}

async fn watch(agent: &Context) -> Result<Infallible> {
    let mut nodes = agent.nodes.subscribe();
    let mut own = agent.nodes.subscribe_to_own();
    loop {
        let mut while_first_is = async |is_first| {
            while agent.nodes.is_first() == is_first {
                tokio::select! {
                    _ = nodes.changed() => {}
                    _ = own.changed() => {}
                }
            }
        };
        while_first_is(false).await;
        tokio::select! {
            Err(problem) = watch_as_first(agent) => return Err(problem),
            () = while_first_is(true) => {}
        }
    }
}

async fn until_any(copy: &Cache) -> Result<()> {
    loop {
        let sessions = copy.list(keys::EXTERNAL_SESSIONS).await?;
        if !sessions.value.is_empty() {
            return Ok(());
        }
        copy.changed(sessions.revision).await;
    }
}

async fn watch_as_first(agent: &Context) -> Result<Infallible> {
    let copy = agent.client.cache(keys::EXTERNAL_SESSIONS).open().await?;
    loop {
        until_any(&copy).await?;
        watch_sessions(agent, &copy).await?;
    }
}

/// Returns when there are no sessions, because it makes the agent follow all services.
async fn watch_sessions(agent: &Context, copy: &Cache) -> Result<()> {
    // It also reports the changes of nodes.
    let mut changes = agent.catalog.subscribe(Scope::Everything);
    loop {
        changes.index.mark_unchanged();
        let sessions = copy.list(keys::EXTERNAL_SESSIONS).await?;
        let mut by_node = by_node(&sessions.value);
        if by_node.is_empty() {
            return Ok(());
        }
        let members = Vec::from_iter(by_node.keys().filter_map(|node| agent.nodes.member(node)));
        let records = members.iter().map(|member| &member.record).filter(|record| record.is_external);
        let copied = checks(records, &agent.catalog.list());
        by_node.retain(|node, sessions| !failed(sessions, copied.get(*node)).is_empty());
        end_failed(agent, by_node).await?;
        tokio::select! {
            () = copy.changed(sessions.revision) => {}
            _ = changes.index.changed() => {}
        }
    }
}

/// The leases of the sessions that must end, by the reason.
fn failed(sessions: &[(LeaseId, Vec<String>)], checks: Option<&Statuses>) -> BTreeMap<String, Vec<LeaseId>> {
    let mut failed = BTreeMap::<_, Vec<_>>::new();
    for (lease, ids) in sessions {
        let reason = match checks {
            None => Some("its node was removed".to_owned()),
            Some(checks) => session_invalidation::reason(ids, |id| checks.get(id).copied()),
        };
        if let Some(reason) = reason {
            failed.entry(reason).or_default().push(*lease);
        }
    }
    failed
}
