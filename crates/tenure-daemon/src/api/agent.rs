//! The HTTP routes about the agent itself: its health, its metrics and the description of its API.

use hyper::StatusCode;
use serde_json::json;
use tenure_client::ClientError;
use tenure_x509::Expiry;
use tokio::task;

use super::problems;
use crate::{
    context::Context,
    http::call::{Builder, Call, Response, content, json},
    problem::Result,
};

pub(crate) const OPENAPI: &str = include_str!("../openapi.yaml");

pub(crate) async fn openapi(_: Call) -> Result<Response> {
    Ok(content("application/yaml", OPENAPI))
}

/// Tells the console what the caller's token allows.
pub(crate) async fn itself(Call { agent, caller, query, .. }: Call) -> Result<Response> {
    let roles = caller.roles.names();
    let Some(role) = roles.first() else { return Ok(json(&json!({"role": null}))) };
    let mut itself = json!({"role": role, "roles": roles, "node": agent.local.node.name, "version": env!("CARGO_PKG_VERSION")});
    // Only on request, because the rest must not wait for the cluster.
    if query.switch("user")? {
        let user = user(&agent).await?;
        itself["user"] = user.into();
    }
    Ok(json(&itself))
}

/// The user as whom the agent is logged in. etcd does not tell it.
async fn user(agent: &Context) -> Result<Option<String>> {
    if !agent.client.has_credentials() {
        return Ok(None);
    }
    match agent.client.identify().await {
        Err(ClientError::Unsupported { .. }) => Ok(None),
        name => Ok(Some(name?.user).filter(|user| !user.is_empty())),
    }
}

/// A restart does not help against an outage of the cluster. So liveness probes use this.
pub(crate) async fn livez(_: Call) -> Result<Response> {
    Ok(json(&json!({"healthy": true})))
}

pub(crate) async fn health(call: Call) -> Result<Response> {
    // Details would name the endpoints, and the caller needs no token.
    let error = if call.agent.leader_poll.leader().await.is_err() {
        "the cluster is not available; the agent's log says why"
    } else if call.agent.catalog.first_read().await.is_err_and(|problem| !problem.is_forbidden()) {
        "the agent has not read the service list yet"
    } else {
        return livez(call).await;
    };
    Ok(json(&json!({"healthy": false, "error": error})).with_status(StatusCode::SERVICE_UNAVAILABLE))
}

pub(crate) async fn metrics(Call { agent, query, .. }: Call) -> Result<Response> {
    // All agents would report the same problems, and each check costs the cluster many requests.
    let wants_problems =
        if query.has("problems") { query.switch("problems")? } else { agent.nodes.is_among_first() };
    let problems = if wants_problems { problems::for_metrics(&agent).await } else { None };
    let problems_age = problems.as_ref().map_or(f64::NAN, |checked| checked.age().as_secs_f64());
    let is_available = agent.leader_poll.leader().await.is_ok();
    agent.catalog.until_started().await;
    // An agent that follows single services has a copy for each.
    let oldest = agent.catalog.coverage().into_values().min();
    let age = oldest.map_or(f64::NAN, |confirmed_at| confirmed_at.elapsed().as_secs_f64());
    let sets = agent.sets.snapshots();
    let config_age = sets.values().map(|set| set.latest.age()).max().unwrap_or_default().as_secs_f64();
    let (own_count, missing_count) = agent.local.counts();
    let listed_count = agent.catalog.list().instances().count();
    let is_partial = agent.catalog.follows_singles();
    let session_count = agent.sessions.cached_count();
    let gauges = [
        ("cluster_available", "1 if the cluster answers and has a leader.", f64::from(is_available)),
        ("list_age_seconds", "Time since the cluster last confirmed the service list.", age),
        ("listed_instances", "Instances in the agent's copy of the service list.", listed_count as f64),
        ("partial_copy", "1 if that copy has only the services that callers use.", f64::from(is_partial)),
        ("instances", "Instances that this agent checks and renews.", own_count as f64),
        ("unregistered_instances", "Those of them that are not registered now.", missing_count as f64),
        ("config_sets", "Configuration sets of which the agent has a copy.", agent.sets.count() as f64),
        ("config_age_seconds", "Age of the oldest of these copies; 0 while all are current.", config_age),
        ("cached_sessions", "Web sessions in the cache.", session_count as f64),
        ("connections", "Open connections.", agent.connection_count() as f64),
        ("waiting_requests", "Blocked queries, and streams of events or xDS.", agent.wait_count() as f64),
        ("problems_age_seconds", "Time since the last check for problems.", problems_age),
    ];
    let report = problems.as_ref().map(|checked| &checked.report);
    let text = agent.metrics.render(&gauges, &expiries(&agent).await, report);
    Ok(content("text/plain; version=0.0.4", text))
}

/// Of the certificates for HTTPS and for the cluster.
async fn expiries(agent: &Context) -> Vec<Expiry> {
    let client = agent.client.clone();
    let of_client = task::spawn_blocking(move || client.certificates()).await.unwrap_or_default();
    let of_https = agent.certificate.as_ref().map(|certificate| certificate.expiries()).unwrap_or_default();
    [of_https, Expiry::of_all("cert", &of_client.own), Expiry::of_all("cacert", &of_client.trusted)].concat()
}
