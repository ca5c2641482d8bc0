//! `/v1/agent/` and `/v1/status/`: the instances of this agent, and what it knows about itself.

use std::collections::BTreeMap;

use serde_json::json;

use super::{query::check_parameters, view::View};
use crate::{
    serve::{
        fields::Fields,
        http::{
            access::Need,
            call::{Call, Response, empty, invalid_parameter, json},
        },
        instance,
        local::{Own, split_id},
        problem::{Problem, Result},
    },
    services::{Instance, Level, Record, ServiceError},
};

/// Every agent keeps all instances in memory.
const REGISTRATION_BYTES_MAX: usize = 64 * 1024;

pub(in crate::serve) async fn itself(call: Call) -> Result<Response> {
    let (node, datacenter) = (&call.agent.local.node, &call.agent.settings.datacenter);
    Ok(json(&json!({
        "Config": {"Datacenter": datacenter, "NodeName": node.name, "Server": false, "Version": env!("CARGO_PKG_VERSION")},
        "Member": {"Name": node.name, "Addr": node.address},
        "Meta": {},
    })))
}

pub(in crate::serve) async fn leader(call: Call) -> Result<Response> {
    check_parameters(&call)?;
    // The reason would name the endpoints, and the caller needs no token.
    let unknown = |_| Problem::unavailable("No cluster leader; the agent's log says why");
    Ok(json(&call.agent.pulse.leader().await.map_err(unknown)?))
}

pub(in crate::serve) async fn services(call: Call) -> Result<Response> {
    check_parameters(&call)?;
    let (instances, view) = (call.agent.local.instances(), view(&call));
    let services = instances.iter().map(|instance| view.service(instance));
    Ok(json(&services.map(|service| (service.id, service)).collect::<BTreeMap<_, _>>()))
}

pub(in crate::serve) async fn service(call: Call) -> Result<Response> {
    check_parameters(&call)?;
    let instance = call.agent.local.instance(&call.path[0]).ok_or_else(|| unknown_service(&call.path[0]))?;
    Ok(json(&view(&call).service(&instance)))
}

pub(in crate::serve) async fn checks(call: Call) -> Result<Response> {
    check_parameters(&call)?;
    let (own, view) = (call.agent.local.instances(), view(&call));
    for instance in &own {
        call.agent.catalog.age(Some(&instance.service)).await?;
    }
    let list = call.agent.catalog.list();
    let checks = own.iter().flat_map(|own| view.checks(list.instance(&own.service, &own.id).unwrap_or(own)));
    Ok(json(&checks.map(|check| (check.id.clone(), check)).collect::<BTreeMap<_, _>>()))
}

fn view(call: &Call) -> View<'_> {
    View { datacenter: &call.agent.settings.datacenter, has_details: call.caller.may(Need::Find) }
}

pub(in crate::serve) async fn register(mut call: Call) -> Result<Response> {
    check_parameters(&call)?;
    let object = call.object(REGISTRATION_BYTES_MAX).await?;
    if let Some(Instance { service, id, record, .. }) = call.agent.local.register(object).await? {
        let is_same = |Instance { record: found, .. }: &Instance| {
            *found == Record { health: found.health, output: found.output.clone(), ..record.clone() }
        };
        call.agent.catalog.wait_until_visible(&service, &id, |found| found.is_some_and(is_same)).await;
    }
    Ok(empty())
}

pub(in crate::serve) async fn deregister(call: Call) -> Result<Response> {
    check_parameters(&call)?;
    let (agent, id) = (&call.agent, &call.path[0]);
    let (service, id) = match agent.local.deregister(id).await? {
        Some(Own { service, id, .. }) => (service, id),
        // A repeated request must not remove the instance with the same ID on another machine.
        None if agent.local.has_removed(id) => return Err(unknown_service(id)),
        None => {
            let (service, id) = find_elsewhere(&call, id).await?;
            agent.services.deregister(&service, &id).await?;
            (service, id)
        }
    };
    agent.catalog.wait_until_visible(&service, &id, |found| found.is_none()).await;
    Ok(empty())
}

/// The only instance that `ID`, `ID@NODE` or `SERVICE/ID@NODE` can mean.
async fn find_elsewhere(call: &Call, wanted: &str) -> Result<(String, String)> {
    let (service, id) = wanted.split_once('/').map_or((None, wanted), |(service, id)| (Some(service), id));
    // With only some services, the agent could not see that an ID is ambiguous.
    call.agent.catalog.age(service).await.map_err(|problem| {
        match problem.is_forbidden() && service.is_none() {
            true => Problem::not_found(format!(
                "{}; for an instance of another agent, use SERVICE/ID",
                unknown_service(id)
            )),
            false => problem,
        }
    })?;
    let list = call.agent.catalog.list();
    let is_meant = |one: &&Instance| {
        service.is_none_or(|name| one.service == name) && (one.id == id || split_id(&one.id).0 == id)
    };
    let found: Vec<_> = list.instances().filter(is_meant).take(5).collect();
    match found[..] {
        [] => Err(unknown_service(wanted)),
        [only] => Ok((only.service.clone(), only.id.clone())),
        _ => {
            let names: Vec<_> = found.iter().map(|one| format!("{}/{}", one.service, one.id)).collect();
            Err(Problem::conflict(format!(
                "the ID {wanted:?} is ambiguous; use a full name, such as {}",
                names.join(" or ")
            )))
        }
    }
}

/// Clients look for Consul's words.
fn unknown_service(id: &str) -> Problem {
    Problem::not_found(format!("Unknown service ID {id:?}"))
}

pub(in crate::serve) async fn maintenance(call: Call) -> Result<Response> {
    check_parameters(&call)?;
    let is_on = call.query.text("enable").and_then(tenure_text::switch);
    let is_on = is_on.ok_or_else(|| invalid_parameter("enable", "use true or false"))?;
    let (agent, id) = (&call.agent, &call.path[0]);
    let Own { service, id, .. } = agent.local.own(id).ok_or_else(|| unknown_service(id))?;
    let reason = call.query.short("reason")?;
    let changed = match is_on {
        true => agent.services.start_maintenance(&service, &id, &reason).await,
        false => agent.services.end_maintenance(&service, &id).await,
    };
    match changed {
        Err(ServiceError::NotInMaintenance { .. }) => {}
        changed => changed?,
    }
    agent
        .catalog
        .wait_until_visible(&service, &id, |found| found.is_none_or(|one| one.maintenance.is_some() == is_on))
        .await;
    Ok(empty())
}

pub(in crate::serve) async fn pass(call: Call) -> Result<Response> {
    report(&call, "passing", call.query.text("note").unwrap_or_default()).await
}

pub(in crate::serve) async fn warn(call: Call) -> Result<Response> {
    report(&call, "warning", call.query.text("note").unwrap_or_default()).await
}

pub(in crate::serve) async fn fail(call: Call) -> Result<Response> {
    report(&call, "critical", call.query.text("note").unwrap_or_default()).await
}

pub(in crate::serve) async fn update(mut call: Call) -> Result<Response> {
    let mut fields = Fields::new(call.object(REGISTRATION_BYTES_MAX).await?);
    let (status, output): (String, String) = (fields.required("Status")?, fields.or_default("Output")?);
    fields.finish()?;
    report(&call, &status, &output).await
}

async fn report(call: &Call, status: &str, output: &str) -> Result<Response> {
    check_parameters(call)?;
    let level = match status {
        "passing" => Level::Passing,
        "warning" => Level::Warning,
        "critical" => Level::Critical,
        _ => return Err(Problem::invalid("field Status: use passing, warning or critical")),
    };
    let own = call.agent.local.report(&call.path[0], level, output).await?;
    // With several checks, the others may decide the status.
    if own.check_count == 1 {
        let is_reported = |found: Option<&Instance>| found.is_none_or(|one| instance::status(one) == status);
        call.agent.catalog.wait_until_visible(&own.service, &own.id, is_reported).await;
    }
    Ok(empty())
}
