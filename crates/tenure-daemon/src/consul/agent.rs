//! Consul's `/v1/agent/` and `/v1/status/` routes: they register and deregister the service instances of this agent, and name
//! the cluster's leader.

use tenure_agent::services::{CheckState, CheckStatus, Instance, Record};

use super::query::check_parameters;
use crate::{
    copies::instance::{self, CheckedInstance},
    http::call::{Call, Response, empty, json},
    local::{OwnInstance, split_id},
    problem::{Problem, Result},
};

/// Consul advises this limit for an entry of its log. Every agent keeps all instances in memory.
pub(super) const REGISTRATION_BYTES_MAX: usize = 512 * 1024;

const USE_FULL_NAME: &str =
    "use ID@NODE for an instance of another agent, and SERVICE/ID for one without an agent";

pub(crate) async fn leader(call: Call) -> Result<Response> {
    check_parameters(&call)?;
    // The reason would name the endpoints, and the caller needs no token.
    let unknown = |_| Problem::unavailable("No cluster leader; the agent's log says why");
    Ok(json(&call.agent.leader_poll.leader().await.map_err(unknown)?))
}

pub(crate) async fn register(mut call: Call) -> Result<Response> {
    check_parameters(&call)?;
    let object = call.object(REGISTRATION_BYTES_MAX).await?;
    let local = &call.agent.local;
    let registered = local.register(&object, call.query.switch("replace-existing-checks")?).await?;
    if let Some(Instance { service, id, record, .. }) = registered {
        let is_same =
            |CheckedInstance { instance: Instance { record: found, .. }, states, .. }: &CheckedInstance| {
                let has_checks = |(_, own): (_, Vec<_>)| own.iter().map(brief).eq(states.iter().map(brief));
                *found == Record { health: found.health, output: found.output.clone(), ..record.clone() }
                    && local.instance(split_id(&id).0).is_none_or(has_checks)
            };
        call.agent.catalog.wait_for_checks(&service, &id, |found| found.is_some_and(is_same)).await;
    }
    Ok(empty())
}

fn brief(check: &CheckState) -> (&str, CheckStatus) {
    (&check.id, check.status)
}

pub(crate) async fn deregister(call: Call) -> Result<Response> {
    check_parameters(&call)?;
    let agent = &call.agent;
    let id = &call.path[0];
    let (service, id) = match agent.local.deregister(id).await? {
        Some(OwnInstance { service, id }) => (service, id),
        None => {
            let (service, id) = only(id, find_elsewhere(&call, id).await?)?;
            agent.services.deregister(&service, &id).await?;
            (service, id)
        }
    };
    agent.catalog.wait_until_visible(&service, &id, |found| found.is_none()).await;
    Ok(empty())
}

/// Up to five instances that `ID@NODE`, `SERVICE/ID@NODE` or `SERVICE/ID` can mean. The last form is for instances without a node. A bare
/// ID means the caller's own instance, and never the one with the same ID on another machine.
async fn find_elsewhere(call: &Call, wanted: &str) -> Result<Vec<Instance>> {
    let unknown = || Problem::not_found(format!("{}; {USE_FULL_NAME}", unknown_service(wanted)));
    if !wanted.contains(['@', '/']) {
        return Err(unknown());
    }
    // An ID can contain slashes too.
    let (service, id) = wanted.split_once('/').map_or((None, wanted), |(service, id)| (Some(service), id));
    // With only some services, the agent could not see that a name is ambiguous.
    let has_all = call.agent.catalog.age(None).await.is_ok();
    match call.agent.catalog.age(service).await {
        Err(problem) if problem.is_forbidden() && service.is_none() => {
            let text =
                format!("{}; for an instance of another agent, use SERVICE/ID@NODE", unknown_service(id));
            return Err(Problem::not_found(text));
        }
        age => age?,
    };
    let matches = |one: &&Instance| {
        let is_of_library = split_id(&one.id).1.is_none() && one.id == id;
        (has_all && is_called(one, wanted))
            || (service == Some(&one.service) && (is_of_library || is_called(one, id)))
    };
    let found: Vec<_> = call.agent.catalog.list().instances().filter(matches).take(5).cloned().collect();
    if found.is_empty() { Err(unknown()) } else { Ok(found) }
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

/// Whether the name is its `ID@NODE`.
fn is_called(instance: &Instance, name: &str) -> bool {
    let (key, node) = split_id(&instance.id);
    name.rsplit_once('@')
        .is_some_and(|(id, given)| node == Some(given) && (id == key || id == instance::id(instance)))
}

/// The message is the same as Consul's, because clients match on it.
pub(super) fn unknown_service(id: &str) -> Problem {
    Problem::not_found(format!("Unknown service ID {id:?}"))
}
