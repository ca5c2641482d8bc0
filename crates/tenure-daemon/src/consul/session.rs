//! `/v1/session/`: Consul's sessions, which hold locks on keys.

use std::{ops::RangeInclusive, time::Duration};

use serde_json::{Value, json};
use tenure_agent::services::CheckStatus;

use super::{
    kv::with_revision,
    query::{Read, check_parameters, check_tenancy, retryable},
    view,
};
use crate::{
    consul::external_nodes as external,
    consul_store::{Behavior, Listed, ServiceCheck, Session, SessionId, Terms, keys},
    context::Context,
    copies::instance::CheckedInstance,
    fields::Fields,
    http::call::{Call, Response, json},
    nodes::Node,
    problem::{Problem, Result},
};

const BODY_BYTES_MAX: usize = 64 << 10;

/// Consul's limits and default.
const TTLS: RangeInclusive<Duration> = Duration::from_secs(10)..=Duration::from_secs(24 * 3600);
const LOCK_DELAY: Duration = Duration::from_secs(15);

/// The check that passes while the agent of a node runs.
const AGENT_CHECK: &str = "serfHealth";

pub(crate) async fn create(mut call: Call) -> Result<Response> {
    check_parameters(&call)?;
    let mut terms = terms(Fields::new(call.object(BODY_BYTES_MAX).await?))?;
    let agent = &call.agent;
    let lifespan = lifespan(&terms.ttl)?;
    if terms.node.is_empty() {
        terms.node.clone_from(&agent.local.node.name);
    }
    agent.nodes.join().await.map_err(retryable)?;
    let no_node = || Problem::refused("Missing node registration");
    let service_checks = terms.service_checks.iter().flatten().map(|check| &check.id);
    let ids: Vec<_> = terms.node_checks.iter().chain(service_checks).cloned().collect();
    if !agent.nodes.read_named(|| vec![terms.node.to_lowercase()]).await {
        return Err(retryable(Problem::unavailable("the agent cannot read the node from the cluster")));
    }
    let watched = if let Some(node) = agent.nodes.find(&terms.node) {
        // Only the agent of the node runs its checks, so each check depends on it.
        terms.node_lease = (!ids.is_empty()).then_some(node.lease);
        let ids: Vec<_> = ids.into_iter().filter(|id| id != AGENT_CHECK).collect();
        for id in &ids {
            require_healthy(id, status(agent, &node, id).await.map_err(retryable)?)?;
        }
        (!ids.is_empty()).then(|| (keys::checked_sessions(&terms.node), ids))
    } else {
        let checks = external::read_statuses(agent, &terms.node, &ids).await.map_err(retryable)?;
        let checks = checks.ok_or_else(no_node)?;
        ids.iter().try_for_each(|id| require_healthy(id, checks.get(id).copied()))?;
        Some((keys::external_sessions(&terms.node), ids))
    };
    let id = agent.consul_store.create_session(&terms, lifespan, watched).await.map_err(retryable)?;
    Ok(json(&json!({"ID": id.ok_or_else(no_node)?})))
}

fn require_healthy(id: &str, status: Option<CheckStatus>) -> Result<()> {
    match status {
        None => Err(Problem::refused(format!("Missing check '{id}' registration"))),
        Some(CheckStatus::Critical) => Err(Problem::refused(format!("Check '{id}' is in critical state"))),
        Some(_) => Ok(()),
    }
}

/// The status of a check of a node, or of one of its instances.
async fn status(agent: &Context, node: &Node, id: &str) -> Result<Option<CheckStatus>> {
    if node.name == agent.local.node.name {
        return Ok(agent.local.status(id));
    }
    if let Some(check) = node.checks.iter().find(|check| *check.id == *id) {
        return Ok(Some(check.status));
    }
    agent.catalog.age(None).await?;
    let list = agent.catalog.list();
    let mut instances = list.checked_instances().filter(|instance| view::node(instance) == node.name);
    let status = |instance: &CheckedInstance| {
        let check = instance.checks().find(|check| check.id == id)?;
        Some(if instance.is_unconfirmed { CheckStatus::Critical } else { check.status })
    };
    Ok(instances.find_map(status))
}

fn terms(mut fields: Fields) -> Result<Terms> {
    let behavior = match fields.text("Behavior")?.as_deref() {
        None | Some("release") => Behavior::Release,
        Some("delete") => Behavior::Delete,
        Some(other) => return Err(Problem::refused(format!("Invalid Behavior setting '{other}'"))),
    };
    // As in Consul, `null` is an empty list.
    let node_checks = match ["Checks", "NodeChecks"].map(|name| fields.peek(name)) {
        [None, None] => vec![AGENT_CHECK.to_owned()],
        _ => [fields.or_default::<Vec<String>>("Checks")?, fields.or_default("NodeChecks")?].concat(),
    };
    let service_checks: Option<Vec<Value>> = fields.optional("ServiceChecks")?;
    let service_check = |value| {
        let mut check = fields.inner("ServiceChecks", value)?;
        let id = check.required("ID")?;
        check_tenancy(&mut check)?;
        check.finish().map(|()| ServiceCheck { id })
    };
    let service_checks =
        service_checks.map(|checks| checks.into_iter().map(service_check).collect()).transpose()?;
    let terms = Terms {
        name: fields.or_default("Name")?,
        node: fields.or_default("Node")?,
        lock_delay: lock_delay(&mut fields)?,
        behavior,
        ttl: fields.or_default("TTL")?,
        node_checks,
        service_checks,
        node_lease: None,
    };
    // Some clients send a whole session. Consul ignores these fields too.
    for name in ["ID", "CreateIndex", "ModifyIndex"] {
        fields.take(name);
    }
    check_tenancy(&mut fields)?;
    fields.finish().map(|()| terms)
}

/// As in Consul, a number below 1,000 is seconds, and a higher one nanoseconds.
fn lock_delay(fields: &mut Fields) -> Result<i64> {
    let delay = match fields.take("LockDelay") {
        None | Some(Value::Null) => Ok(LOCK_DELAY),
        Some(Value::String(text)) => tenure_text::duration(&text, None),
        Some(other) => match other.as_f64().filter(|number| *number >= 0.0) {
            Some(seconds @ ..1000.0) => Ok(Duration::from_secs_f64(seconds)),
            Some(nanos) => Ok(Duration::from_nanos(nanos as u64)),
            None => Err("use a duration such as 15s".to_owned()),
        },
    };
    Ok(delay.map_err(|why| fields.invalid("LockDelay", why))?.as_nanos().try_into().unwrap_or(i64::MAX))
}

/// As in Consul, a session lasts twice its TTL. Patroni relies on that, and on the words of the errors.
fn lifespan(text: &str) -> Result<Option<Duration>> {
    if text.is_empty() {
        return Ok(None);
    }
    match tenure_text::duration(text, None) {
        Ok(Duration::ZERO) => Ok(None),
        Ok(ttl) if TTLS.contains(&ttl) => Ok(Some(2 * ttl)),
        Ok(ttl) => Err(Problem::refused(format!(
            "Invalid Session TTL '{}', must be between [10s=24h0m0s]",
            ttl.as_nanos()
        ))),
        Err(why) => Err(Problem::refused(format!("Session TTL '{text}' invalid: {why}"))),
    }
}

pub(crate) async fn renew(call: Call) -> Result<Response> {
    let id = id(&call)?;
    let session = call.agent.consul_store.renew_session(id).await.map_err(retryable)?;
    Ok(show(vec![session.ok_or_else(|| Problem::not_found(format!("Session id '{id}' not found")))?]))
}

pub(crate) async fn destroy(call: Call) -> Result<Response> {
    call.agent.consul_store.destroy_session(id(&call)?).await.map_err(retryable)?;
    Ok(json(&true))
}

pub(crate) async fn info(call: Call) -> Result<Response> {
    read(&call, Some(id(&call)?), None).await.map_err(retryable)
}

pub(crate) async fn list(call: Call) -> Result<Response> {
    read(&call, None, None).await.map_err(retryable)
}

pub(crate) async fn of_node(call: Call) -> Result<Response> {
    read(&call, None, Some(&call.path[0].to_lowercase())).await.map_err(retryable)
}

/// The index is a revision at which the answer was valid, as for a list of keys.
async fn read(call: &Call, id: Option<SessionId>, node: Option<&str>) -> Result<Response> {
    let read = Read::of(call)?;
    let agent = &call.agent;
    let range = Session::range(id);
    let query = async {
        let mut index = read.revision();
        if let Some(seen) = index {
            let change = async { agent.consul_store.watches.changed(&range, seen).await.map(|()| true) };
            if read.until_change(agent, change).await? {
                index = None;
            }
        }
        Ok((agent.consul_store.sessions(id, read.is_stale).await?, index))
    };
    let (Listed { mut sessions, revision }, index) = read.unless_cut_off(agent, query).await?;
    sessions.retain(|session| node.is_none_or(|node| session.terms.node.to_lowercase() == node));
    Ok(with_revision(show(sessions), index.unwrap_or(revision)))
}

fn id(call: &Call) -> Result<SessionId> {
    check_parameters(call)?;
    call.path[0].parse().map_err(Problem::refused)
}

fn show(mut sessions: Vec<Session>) -> Response {
    sessions.iter_mut().for_each(|session| session.terms.node_lease = None);
    json(&sessions)
}
