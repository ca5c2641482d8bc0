//! Writes *external* nodes and their instances, which have no agent. `consul/external.rs` has the routes.
//!
//! An external node is a durable record, and its instances are ordinary instances without a lease. So readers need no code for them.
//! `request.rs` reads requests, and `draft.rs` turns the changes of one node into one transaction. This file repeats transactions that
//! conflict, and protects the nodes of agents.

mod draft;
mod request;

use std::{sync::Arc, time::Duration};

use hyper::StatusCode;
use tenure_agent::services::{State, node::NodeRecord};
use tenure_client::Get;
use tokio::time::{Instant, sleep, timeout, timeout_at};

pub(crate) use self::{
    draft::Statuses,
    request::{CatalogOperation, Deregistration, Registration},
};
use self::{
    draft::{Draft, Owner, Written},
    request::Part,
};
use crate::{
    consul_store::{Entry, Operation, Refusal},
    context::Context,
    copies::{
        catalog::VISIBLE_WAIT_MAX,
        instance::{self, CheckedInstance},
    },
    local::split_id,
    problem::{Problem, Result},
    records::external::InstanceKeys,
};

/// How long a request waits and retries while others write to the same node.
const CONTENTION_TIME_MAX: Duration = Duration::from_secs(10);

/// The pause after a conflict is random, so that no agent loses every time.
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(10);

#[derive(Clone, Copy)]
enum Edit<'a> {
    Register(&'a Registration),
    Apply(&'a CatalogOperation, Option<&'a Operation>),
    Remove(&'a Part),
    /// Removes the node if it still has this ID.
    RemoveRenamed(&'a str),
}

enum Outcome {
    /// With the results of the operation on a key.
    Written(Written, Vec<Entry>),
    KeyRefused(Refusal),
    /// The node belongs to an agent that has failed.
    AgentFailed,
}

pub(crate) async fn register(agent: &Context, registration: &Registration) -> Result<()> {
    let NodeRecord { id, name, .. } = &registration.node;
    // Any node may have this ID.
    if !id.is_empty() && agent.catalog.is_partial() {
        agent.catalog.age(None).await?;
        agent.nodes.read_for(None).await;
    }
    if agent.nodes.member(name).is_none() {
        // Agents join the list of nodes on demand, and one of them may have this name.
        let _ = timeout(VISIBLE_WAIT_MAX, agent.nodes.join_once()).await;
    }
    let members = agent.nodes.members();
    let renamed = members
        .iter()
        .map(|member| &member.record)
        .find(|other| !id.is_empty() && other.id == *id && other.name.to_lowercase() != name.to_lowercase());
    if let Some(other) = renamed.filter(|other| !other.is_external) {
        return Err(Problem::conflict(format!("field ID: it belongs to the agent {:?}", other.name)));
    }
    let Outcome::Written(written, _) = write(agent, name, Edit::Register(registration)).await? else {
        return Err(has_failed(name));
    };
    // As in Consul, a node loses its instances with its old name.
    if let Some(old) = renamed.filter(|_| written.node_id == *id) {
        write(agent, &old.name, Edit::RemoveRenamed(id)).await?;
    }
    Ok(())
}

/// Applies both operations or neither. Returns a revision at which the node was as requested, and the results for the key.
pub(crate) async fn apply(
    agent: &Context,
    operation: &CatalogOperation,
    on_key: Option<&Operation>,
) -> Result<Result<(i64, Vec<Entry>), Refusal>> {
    match write(agent, operation.node(), Edit::Apply(operation, on_key)).await? {
        Outcome::Written(written, entries) => Ok(Ok((written.revision, entries))),
        Outcome::KeyRefused(refusal) => Ok(Err(refusal)),
        Outcome::AgentFailed => Err(has_failed(operation.node())),
    }
}

/// As in Consul, it is no error if there is nothing to remove.
pub(crate) async fn deregister(
    agent: &Context,
    Deregistration { node, part }: &Deregistration,
) -> Result<()> {
    if let Outcome::Written(..) = write(agent, node, Edit::Remove(part)).await? {
        return Ok(());
    }
    let mut removed = instances_on(agent, node).await?;
    let result = match part {
        Part::Node => agent.nodes.remove(node, true).await,
        Part::Check(_) => Err(has_failed(node)),
        Part::Instance(id) => {
            removed.retain(|one| instance::id(one) == *id);
            let Some(found) = removed.first() else { return Ok(()) };
            agent.services.deregister(&found.service, &found.id).await.map_err(Problem::from)
        }
    };
    if let Some(problem) = result.err().filter(|problem| problem.status != StatusCode::NOT_FOUND) {
        return Err(problem);
    }
    // The node may have had external instances before it had an agent.
    write(agent, node, Edit::Remove(part)).await?;
    let until_gone = async {
        for one in &removed {
            agent.catalog.wait_until_visible(&one.service, &one.id, |found| found.is_none()).await;
        }
    };
    let _ = timeout(VISIBLE_WAIT_MAX, until_gone).await;
    Ok(())
}

/// Asks the cluster, because a copy can lag behind. `None` if there is no such external node. The result may lack checks that are not `wanted`.
pub(crate) async fn read_statuses<'a>(
    agent: &Context,
    node: &str,
    wanted: impl IntoIterator<Item = &'a String>,
) -> Result<Option<Statuses>> {
    let wanted = wanted.into_iter().map(String::as_str).collect();
    Draft::read(agent.client.clone(), node).await?.into_statuses(wanted).await
}

async fn write(agent: &Context, node: &str, edit: Edit<'_>) -> Result<Outcome> {
    let busy = || Problem::unavailable("other writes to this node take too long; nothing was written");
    let deadline = Instant::now() + CONTENTION_TIME_MAX;
    let guard = timeout_at(deadline, agent.node_mutex(node).lock()).await.map_err(|_| busy())?;
    while Instant::now() < deadline {
        let on_key = match edit {
            Edit::Apply(_, Some(operation)) => match agent.consul_store.prepare(operation).await? {
                Ok(prepared) => Some(prepared),
                Err(refusal) => return Ok(Outcome::KeyRefused(refusal)),
            },
            _ => None,
        };
        let mut draft = Draft::read(agent.client.clone(), node).await?;
        let owner = match draft.owner {
            Owner::Nobody | Owner::FailedAgent => draft.owner.max(unlisted_owner(agent, node).await?),
            owner => owner,
        };
        let is_external = match edit {
            Edit::Remove(Part::Instance(id)) => draft.has_instance(id).await?,
            _ => false,
        };
        match (owner, edit) {
            // An external instance stays if an agent takes the name of its node.
            (_, Edit::Remove(part)) if is_external => draft.remove(part).await?,
            (Owner::LiveAgent, _) => return Err(is_alive(node)),
            (Owner::FailedAgent, _) => return Ok(Outcome::AgentFailed),
            (_, Edit::Register(registration)) => draft.register(registration).await?,
            (_, Edit::Apply(operation, _)) => match operation {
                CatalogOperation::SetCheck(check, since) => draft.set_check(check, *since).await?,
                CatalogOperation::RemoveNode(_, since) => draft.remove_node(*since).await?,
            },
            (_, Edit::Remove(part)) => draft.remove(part).await?,
            (_, Edit::RemoveRenamed(id)) if draft.node_id() == id => draft.remove(&Part::Node).await?,
            (_, Edit::RemoveRenamed(_)) => {}
        }
        if let Some(written) = draft.commit(on_key.as_ref()).await? {
            drop(guard);
            let _ = timeout(VISIBLE_WAIT_MAX, until_visible(agent, &written)).await;
            let entries = on_key.map(|prepared| agent.consul_store.results(&prepared, written.revision));
            return Ok(Outcome::Written(written, entries.unwrap_or_default()));
        }
        sleep(RETRY_PAUSE_MAX.mul_f64(rand::random())).await;
    }
    Err(busy())
}

/// An agent that is not in the list of nodes appears only through its instances, which have leases.
async fn unlisted_owner(agent: &Context, node: &str) -> Result<Owner> {
    if node.to_lowercase() == agent.local.node.name.to_lowercase() {
        return Ok(Owner::LiveAgent);
    }
    let found = instances_on(agent, node).await?.into_iter().min_by_key(|one| one.state == State::Late);
    let Some(found) = found else { return Ok(Owner::Nobody) };
    let stored = agent.client.get(Get::key(InstanceKeys::of(&found.service, &found.id).value)).await?.kvs;
    Ok(match found.state {
        _ if stored.iter().all(|stored| stored.lease == 0) => Owner::Nobody,
        State::Late => Owner::FailedAgent,
        _ => Owner::LiveAgent,
    })
}

/// If the agent's user may not read all services, these are only the instances of those that it follows.
async fn instances_on(agent: &Context, node: &str) -> Result<Vec<Arc<CheckedInstance>>> {
    if let Some(problem) = agent.catalog.age(None).await.err().filter(|problem| !problem.is_forbidden()) {
        return Err(problem);
    }
    let mut instances = agent.catalog.list().shared(None);
    instances.retain(|one| split_id(&one.id).1.is_some_and(|own| own.eq_ignore_ascii_case(node)));
    Ok(instances)
}

async fn until_visible(agent: &Context, written: &Written) {
    agent.nodes.wait_for_revision(written.node_revision).await;
    for (service, id, revision) in &written.instances {
        let is_current = |found: Option<&CheckedInstance>| match revision {
            Some(revision) => found.is_some_and(|one| one.revisions.modify >= *revision),
            None => found.is_none_or(|one| one.revisions.modify > written.revision),
        };
        agent.catalog.wait_for_checks(service, id, is_current).await;
    }
}

fn is_alive(node: &str) -> Problem {
    Problem::conflict(format!(
        "the node {node:?} belongs to a running agent; use its /v1/agent/ routes, or another Node. \
         An agent that has stopped counts as running until its --ttl has passed"
    ))
}

fn has_failed(node: &str) -> Problem {
    Problem::conflict(format!(
        "the node {node:?} belongs to an agent that has failed; first remove the whole node with /v1/catalog/deregister"
    ))
}
