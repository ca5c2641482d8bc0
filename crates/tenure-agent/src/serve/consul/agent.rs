//! Consul's `/v1/agent/` and `/v1/status/` routes: they register and deregister the service instances of this agent, and name
//! the cluster's leader.

use hyper::{Method, StatusCode};
use serde_json::{Map, Value};

use super::query::check_parameters;
use crate::{
    serve::{
        fields::Fields,
        http::call::{BODY_BYTES_MAX, Call, Response, empty, encode, json},
        instance::{self, CheckedInstance},
        local::{OwnInstance, intended_id, split_id},
        problem::{Problem, Result},
    },
    services::{CheckState, CheckStatus, Instance, Record},
};

/// Consul advises this limit for an entry of its log. Every agent keeps all instances in memory.
pub(super) const REGISTRATION_BYTES_MAX: usize = 512 * 1024;

const USE_FULL_NAME: &str =
    "use ID@NODE for an instance of another agent, and SERVICE/ID for one without an agent";

/// How many IDs of one request are remembered. Each is a write to the disk.
const REFUSED_IDS_MAX: usize = 64;

pub(in crate::serve) async fn leader(call: Call) -> Result<Response> {
    check_parameters(&call)?;
    // The reason would name the endpoints, and the caller needs no token.
    let unknown = |_| Problem::unavailable("No cluster leader; the agent's log says why");
    Ok(json(&call.agent.leader_poll.leader().await.map_err(unknown)?))
}

pub(in crate::serve) async fn register(mut call: Call) -> Result<Response> {
    // Even a registration that is too large is read, for its ID.
    let object = call.object(BODY_BYTES_MAX).await?;
    let id = intended_id(&object).unwrap_or_default();
    match accept(&call, &object).await {
        Ok(Some(Instance { service, id: stored_id, record, .. })) => {
            let is_same =
                |CheckedInstance { instance: Instance { record: found, .. }, states, .. }: &CheckedInstance| {
                    let has_checks =
                        |(_, own): (_, Vec<_>)| own.iter().map(brief).eq(states.iter().map(brief));
                    *found == Record { health: found.health, output: found.output.clone(), ..record.clone() }
                        && call.agent.local.instance(&id).is_none_or(has_checks)
                };
            call.agent
                .catalog
                .wait_for_checks(&service, &stored_id, |found| found.is_some_and(is_same))
                .await;
        }
        Ok(None) => {}
        Err(problem) => {
            remember(&call, object).await;
            return Err(problem);
        }
    }
    Ok(empty())
}

/// Whether a request without a route is meant to register an instance.
pub(in crate::serve) fn is_misdirected(method: &Method, path: &str) -> bool {
    [Method::PUT, Method::POST].contains(method)
        && ["/v1/agent/service/register", "/v1/catalog/register"].contains(&path.trim_end_matches('/'))
}

/// Reads the IDs of such a request. The caller refuses it.
pub(in crate::serve) async fn note_misdirected(mut call: Call) -> Result<Response> {
    let object = call.object(BODY_BYTES_MAX).await?;
    remember(&call, object).await;
    Ok(empty())
}

/// Remembers the IDs of a refused registration, also if it has the format of a service file or of Consul's catalog.
pub(super) async fn remember(call: &Call, object: Map<String, Value>) {
    let outer = intended_id(&object);
    let mut fields = Fields::new(object);
    let inner = ["Service", "Services"].into_iter().flat_map(|name| fields.items(name));
    let id = |(_, service): (String, Value)| {
        let service = service.as_object()?;
        intended_id(service).or_else(|| Fields::new(service.clone()).text("Service").ok()?)
    };
    let ids: Vec<_> = outer.into_iter().chain(inner.filter_map(id)).take(REFUSED_IDS_MAX).collect();
    for id in ids {
        call.agent.local.remember(&id).await;
    }
}

async fn accept(call: &Call, object: &Map<String, Value>) -> Result<Option<Instance>> {
    check_parameters(call)?;
    if encode(object).len() > REGISTRATION_BYTES_MAX {
        let text =
            format!("the registration is larger than the limit of {} KiB", REGISTRATION_BYTES_MAX / 1024);
        return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, text));
    }
    call.agent.local.register(object, call.query.switch("replace-existing-checks")?).await
}

fn brief(check: &CheckState) -> (&str, CheckStatus) {
    (&check.id, check.status)
}

pub(in crate::serve) async fn deregister(call: Call) -> Result<Response> {
    check_parameters(&call)?;
    let agent = &call.agent;
    let id = &call.path[0];
    let (service, id) = match agent.local.deregister(id).await? {
        Some(OwnInstance { service, id }) => (service, id),
        None if agent.settings.like_consul => return Err(unknown_service(id)),
        // The caller means its own instance, and not the one with the same ID on another machine.
        None if agent.local.remembers(id).await? => {
            return Err(Problem::not_found(format!("{}; {USE_FULL_NAME}", unknown_service(id))));
        }
        None => {
            let found = find_elsewhere(&call, id).await?;
            // An ambiguous ID is refused. A retry must not remove the last instance that has it.
            if found.len() > 1 && !found.iter().any(|one| is_full_name(one, id)) {
                agent.local.remember(id).await;
            }
            let (service, id) = only(id, found)?;
            agent.services.deregister(&service, &id).await?;
            (service, id)
        }
    };
    agent.catalog.wait_until_visible(&service, &id, |found| found.is_none()).await;
    Ok(empty())
}

/// Up to five instances that `ID`, `ID@NODE`, `SERVICE/ID` or `SERVICE/ID@NODE` can mean. An ID can contain slashes too.
async fn find_elsewhere(call: &Call, wanted: &str) -> Result<Vec<Instance>> {
    let (service, id) = wanted.split_once('/').map_or((None, wanted), |(service, id)| (Some(service), id));
    // With only some services, the agent could not see that an ID is ambiguous.
    let has_all = call.agent.catalog.age(None).await.is_ok();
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
    let matches = |one: &Instance, is_strict: bool| {
        let node = split_id(&one.id).1;
        let is_strict = is_strict && node != Some(&call.agent.local.node.name);
        // The instance of a library has no node, so its service must do.
        (has_all && is_called(one, wanted, is_strict))
            || (service == Some(&one.service) && is_called(one, id, is_strict && node.is_some()))
    };
    let is_strict = call.agent.settings.requires_node_names;
    let found: Vec<_> = list.instances().filter(|one| matches(one, is_strict)).take(5).cloned().collect();
    match found[..] {
        [] if list.instances().any(|one| matches(one, false)) => {
            Err(Problem::not_found(format!("{}; {USE_FULL_NAME}", unknown_service(wanted))))
        }
        [] => Err(unknown_service(wanted)),
        _ => Ok(found),
    }
}

fn only(wanted: &str, found: Vec<Instance>) -> Result<(String, String)> {
    match <[Instance; 1]>::try_from(found) {
        Ok([only]) => Ok((only.service, only.id)),
        Err(found) => {
            let names: Vec<_> = found.iter().map(|one| format!("{}/{}", one.service, one.id)).collect();
            Err(Problem::conflict(format!(
                "the ID {wanted:?} is ambiguous; use a full name, such as {}",
                names.join(" or ")
            )))
        }
    }
}

/// Whether the name has the node of the instance, or its service if it has no node.
fn is_full_name(instance: &Instance, name: &str) -> bool {
    match split_id(&instance.id).1 {
        Some(node) => split_id(name).1 == Some(node),
        None => name.split_once('/') == Some((&instance.service, &instance.id)),
    }
}

fn is_called(instance: &Instance, name: &str, needs_node: bool) -> bool {
    let (key, node) = split_id(&instance.id);
    let is_id = |id: &str| id == key || id == instance::id(instance);
    let has_node = |(id, given): (&str, &str)| node == Some(given) && is_id(id);
    name.rsplit_once('@').is_some_and(has_node) || (!needs_node && is_id(name))
}

/// The message is the same as Consul's, because clients match on it.
pub(super) fn unknown_service(id: &str) -> Problem {
    Problem::not_found(format!("Unknown service ID {id:?}"))
}
