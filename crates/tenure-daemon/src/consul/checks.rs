//! `/v1/agent/`: the checks of this agent, their reports, maintenance, and the health of its instances.
//!
//! A response to a change waits a moment until the agent's copy of the list shows it.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::try_join_all;
use hyper::{StatusCode, header::ACCEPT};
use serde_json::{Value, json};
use tenure_agent::services::{CheckState, CheckStatus, Instance, Level, ServiceError};
use tokio::time::{sleep, timeout};

use super::{
    agent::{REGISTRATION_BYTES_MAX, unknown_service},
    filter::shape,
    long_output,
    query::{check_datacenter, check_parameters},
    selection::Selection,
    view::View,
};
use crate::{
    context::Context,
    copies::{
        catalog::VISIBLE_WAIT_MAX,
        instance::{Check, CheckedInstance},
    },
    fields::Fields,
    http::call::{Builder, Call, Response, content, empty, encode, encoded, invalid_parameter, json},
    local::{Changed, NODE_MAINTENANCE, OwnInstance, SERVICE_MAINTENANCE},
    problem::Result,
};

/// During a failover, the agent accepts a registration before the cluster has it. A maintenance looks this often for it.
const REGISTRATION_POLLS_MAX: u32 = 20;
const REGISTRATION_PAUSE: Duration = Duration::from_millis(250);

/// The default reason for a maintenance, with the same text as in Consul.
const NO_REASON: &str =
    "Maintenance mode is enabled for this node, but no reason was provided. This is a default message.";

pub(crate) async fn list(call: Call) -> Result<Response> {
    check_datacenter(&call)?;
    let local = &call.agent.local;
    let view = View::of_agent(&call);
    let selection = Selection::of(&call, &shape::CHECK)?;
    let own = with_maintenance(&call, local.instances(None).collect()).await?;
    let node = local.node.name.clone();
    let of_node = || local.reported_node_checks();
    let body = selection.render(&call.agent, of_node, move |of_node, selection| {
        let checks = of_node
            .iter()
            .map(|check| view.node_check(&node, Check::of(check), Default::default()))
            .chain(own.iter().flat_map(|own| view.checks(own)))
            .filter(|check| selection.accepts(check));
        encode(&BTreeMap::from_iter(checks.map(|check| (check.id.clone(), check))))
    });
    body.await.map(encoded)
}

/// Only the cluster knows the maintenance of instances.
async fn with_maintenance(
    call: &Call,
    own: Vec<(Instance, Vec<CheckState>)>,
) -> Result<Vec<CheckedInstance>> {
    try_join_all(own.iter().map(|(instance, _)| call.agent.catalog.age(Some(&instance.service)))).await?;
    let mut all = Vec::new();
    for (instance, states) in own {
        let list = call.agent.catalog.list();
        let maintenance =
            list.instance(&instance.service, &instance.id).and_then(|one| one.maintenance.clone());
        all.push(CheckedInstance {
            is_unconfirmed: false,
            instance: Instance { maintenance, ..instance },
            states: states.into(),
            revisions: Default::default(),
        });
    }
    Ok(all)
}

pub(crate) async fn health_by_id(call: Call) -> Result<Response> {
    check_parameters(&call)?;
    let own = with_maintenance(&call, call.agent.local.instance(&call.path[0]).into_iter().collect()).await?;
    let missing = || json!({"AggregatedStatus": "critical", "Service": null, "Checks": null});
    health(&call, &own, "ServiceId", |mut found| found.pop().unwrap_or_else(missing))
}

pub(crate) async fn health_by_name(call: Call) -> Result<Response> {
    check_parameters(&call)?;
    let own = with_maintenance(&call, call.agent.local.instances(Some(&call.path[0])).collect()).await?;
    health(&call, &own, "ServiceName", Value::Array)
}

/// The worst of all checks decides the status code, for load balancers.
fn health(
    call: &Call,
    own: &[CheckedInstance],
    what: &str,
    body: impl FnOnce(Vec<Value>) -> Value,
) -> Result<Response> {
    let (code, text) = match aggregate(own) {
        _ if own.is_empty() => (StatusCode::NOT_FOUND, format!("{what} {} Not Found", call.path[0])),
        (code, status) => (code, status.to_owned()),
    };
    let accepts_text =
        call.headers.get(ACCEPT).is_some_and(|kind| kind.as_bytes().starts_with(b"text/plain"));
    if call.query.text("format").map_or(accepts_text, |format| format == "text") {
        return Ok(content("text/plain", text).with_status(code));
    }
    let view = View::of_agent(call);
    let entry = |one| {
        let status = aggregate(std::slice::from_ref(one)).1;
        let checks = view.all_checks(one).collect::<Vec<_>>();
        json!({"AggregatedStatus": status, "Service": view.service(one), "Checks": checks})
    };
    Ok(json(&body(own.iter().map(entry).collect())).with_status(code))
}

fn aggregate(own: &[CheckedInstance]) -> (StatusCode, &'static str) {
    let checks = own.iter().flat_map(CheckedInstance::checks);
    match checks.map(|check| (check.kind == "maintenance", check.status)).max().unwrap_or_default() {
        (true, _) => (StatusCode::SERVICE_UNAVAILABLE, "maintenance"),
        (_, CheckStatus::Critical) => (StatusCode::SERVICE_UNAVAILABLE, "critical"),
        (_, CheckStatus::Warning) => (StatusCode::TOO_MANY_REQUESTS, "warning"),
        (_, CheckStatus::Passing) => (StatusCode::OK, "passing"),
    }
}

pub(crate) async fn register(mut call: Call) -> Result<Response> {
    check_parameters(&call)?;
    let object = call.object(REGISTRATION_BYTES_MAX).await?;
    let changed = call.agent.local.add_check(object).await?;
    Ok(when_visible(&call.agent, changed).await)
}

/// As in Consul, an unknown ID is no error, and the check of a maintenance can be removed too.
pub(crate) async fn deregister(call: Call) -> Result<Response> {
    check_parameters(&call)?;
    let agent = &call.agent;
    let id = &call.path[0];
    if let Some(changed) = agent.local.remove_check(id).await? {
        return Ok(when_visible(agent, changed).await);
    }
    match id.strip_prefix(SERVICE_MAINTENANCE).and_then(|id| agent.local.own(id)) {
        Some(own) => set_service_maintenance(agent, own, None).await,
        None if id == NODE_MAINTENANCE => set_node_maintenance(agent, None).await,
        None => Ok(empty()),
    }
}

pub(crate) async fn node_maintenance(call: Call) -> Result<Response> {
    let reason = maintenance_reason(&call)?;
    let reason = reason.as_deref().map(|reason| if reason.is_empty() { NO_REASON } else { reason });
    set_node_maintenance(&call.agent, reason).await
}

pub(crate) async fn service_maintenance(call: Call) -> Result<Response> {
    let reason = maintenance_reason(&call)?;
    let own = call.agent.local.own(&call.path[0]).ok_or_else(|| unknown_service(&call.path[0]))?;
    set_service_maintenance(&call.agent, own, reason.as_deref()).await
}

/// `None` if the maintenance ends.
fn maintenance_reason(call: &Call) -> Result<Option<String>> {
    check_parameters(call)?;
    let is_on = call.query.text("enable").and_then(tenure_text::switch);
    let is_on = is_on.ok_or_else(|| invalid_parameter("enable", "use true or false"))?;
    Ok(is_on.then_some(call.query.short("reason")?))
}

async fn set_node_maintenance(agent: &Context, reason: Option<&str>) -> Result<Response> {
    agent.local.set_maintenance(reason).await?;
    Ok(when_visible(agent, Changed { id: NODE_MAINTENANCE.to_owned(), owner: None }).await)
}

async fn set_service_maintenance(
    agent: &Context,
    OwnInstance { service, id }: OwnInstance,
    reason: Option<&str>,
) -> Result<Response> {
    agent.local.admission.require().await?;
    let changed = match reason {
        Some(reason) => start_maintenance(agent, &service, &id, reason).await,
        None => agent.services.end_maintenance(&service, &id).await,
    };
    match changed {
        Err(ServiceError::NotInMaintenance { .. }) => {}
        changed => changed?,
    }
    let is_done = |one: &CheckedInstance| one.maintenance.is_some() == reason.is_some();
    agent.catalog.wait_for_checks(&service, &id, |found| found.is_none_or(is_done)).await;
    Ok(empty())
}

async fn start_maintenance(
    agent: &Context,
    service: &str,
    id: &str,
    reason: &str,
) -> std::result::Result<(), ServiceError> {
    for _ in 1..REGISTRATION_POLLS_MAX {
        match agent.services.start_maintenance(service, id, reason).await {
            Err(ServiceError::NotFound { .. }) => sleep(REGISTRATION_PAUSE).await,
            started => return started,
        }
    }
    agent.services.start_maintenance(service, id, reason).await
}

pub(crate) async fn pass(call: Call) -> Result<Response> {
    report(&call, Level::Passing, call.query.text("note").unwrap_or_default()).await
}

pub(crate) async fn warn(call: Call) -> Result<Response> {
    report(&call, Level::Warning, call.query.text("note").unwrap_or_default()).await
}

pub(crate) async fn fail(call: Call) -> Result<Response> {
    report(&call, Level::Critical, call.query.text("note").unwrap_or_default()).await
}

pub(crate) async fn update(mut call: Call) -> Result<Response> {
    let mut fields = Fields::new(long_output::read(&mut call.body).await?);
    let level = fields.level("Status")?.ok_or_else(|| fields.invalid("Status", "is missing"))?;
    let output: String = fields.or_default("Output")?;
    fields.finish()?;
    report(&call, level, &output).await
}

async fn report(call: &Call, level: Level, output: &str) -> Result<Response> {
    check_parameters(call)?;
    match call.agent.local.report(&call.path[0], level, output).await? {
        // The node can have thousands of instances.
        (Changed { owner: None, .. }, false) => Ok(empty()),
        (changed, _) => Ok(when_visible(&call.agent, changed).await),
    }
}

/// Responds when the instances that a check counts for show it with its current status, or without it if it is gone.
async fn when_visible(agent: &Context, Changed { id, owner }: Changed) -> Response {
    let is_current = |found: &CheckedInstance| {
        found.checks().find(|check| check.id == id).map(|check| check.status) == agent.local.status(&id)
    };
    let visible = async {
        for own in owner.map_or_else(|| agent.local.all_own(), |own| vec![own]) {
            agent.catalog.wait_for_checks(&own.service, &own.id, |found| found.is_none_or(is_current)).await;
        }
    };
    let _ = timeout(VISIBLE_WAIT_MAX, visible).await;
    empty()
}
