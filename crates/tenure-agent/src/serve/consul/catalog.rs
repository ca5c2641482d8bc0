//! `/v1/catalog/` and `/v1/health/`: the services of the whole cluster.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytes::Bytes;

use super::{
    query::{Read, with_index},
    view::{self, View},
};
use crate::{
    serve::{
        copies::catalog::{List, Scope},
        http::{
            access::Need,
            call::{Call, Response, encode, encoded, json},
        },
        instance::{Check, has_tag, is_passing},
        problem::{Problem, Result},
    },
    services::{Instance, State, check_name},
};

/// Lists the services. Only callers who may list instances see tags, because those of Traefik can contain passwords.
pub(in crate::serve) async fn services(call: Call) -> Result<Response> {
    let has_tags = call.caller.may(Need::ServiceLists);
    read(&call, Scope::Members, None, |list, _| {
        if let Some(cached) = &list.responses[usize::from(has_tags)] {
            return cached.clone();
        }
        let mut tags = BTreeMap::<&str, BTreeSet<&String>>::new();
        for instance in list.instances() {
            tags.entry(&instance.service)
                .or_default()
                .extend(instance.record.tags.iter().filter(|_| has_tags));
        }
        let response = encode(&tags);
        list.responses[usize::from(has_tags)].insert(response).clone()
    })
    .await
}

pub(in crate::serve) async fn service(call: Call) -> Result<Response> {
    read_service(&call, |list, view| {
        encode(
            &list
                .of_service(&call.path[0])
                .filter(|one| has_tags(&call, one))
                .map(|one| view.listed(one))
                .collect::<Vec<_>>(),
        )
    })
    .await
}

pub(in crate::serve) async fn datacenters(call: Call) -> Result<Response> {
    Ok(json(&[&call.agent.settings.datacenter]))
}

pub(in crate::serve) async fn health(call: Call) -> Result<Response> {
    let only_passing = call.query.switch("passing")?;
    read_service(&call, |list, view| {
        let Some(listing) = list.service(&call.path[0]) else { return Bytes::from_static(b"[]") };
        let slot = call
            .query
            .text("tag")
            .is_none()
            .then_some(2 * usize::from(only_passing) + usize::from(view.has_details));
        if let Some(cached) = slot.and_then(|slot| listing.responses[slot].clone()) {
            return cached;
        }
        let found =
            listing.instances().filter(|one| has_tags(&call, one) && (!only_passing || is_passing(one)));
        let response = encode(&found.map(|one| view.entry(one)).collect::<Vec<_>>());
        // The copy has no spare capacity.
        if let Some(slot) = slot {
            listing.responses[slot] = Some(Bytes::copy_from_slice(&response));
        }
        response
    })
    .await
}

pub(in crate::serve) async fn checks(call: Call) -> Result<Response> {
    read_service(&call, |list, view| {
        let instances = list.service(&call.path[0]).into_iter().flat_map(|listing| listing.instances());
        encode(&instances.flat_map(|one| view.checks(one)).collect::<Vec<_>>())
    })
    .await
}

pub(in crate::serve) async fn state(call: Call) -> Result<Response> {
    let state = &*call.path[0];
    if !["any", "passing", "warning", "critical"].contains(&state) {
        return Err(Problem::invalid("the state must be any, passing, warning or critical"));
    }
    read(&call, Scope::Everything, None, |list, view| {
        // Each instance has a copy of the checks of its node.
        let mut seen = BTreeSet::new();
        let nodes = call.agent.nodes.list.borrow();
        let of_nodes = nodes
            .iter()
            .flat_map(|node| node.checks.iter().map(|check| view.node_check(&node.name, Check::of(check))));
        let checks = of_nodes.chain(list.checked_instances().flat_map(|one| view.all_checks(one)));
        let checks =
            checks.filter(|check| !check.is_of_node() || seen.insert((check.node, check.id.clone())));
        // A node is alive if it is in the list of nodes, or renews one of its instances.
        let mut is_alive = BTreeMap::from_iter(nodes.iter().map(|node| (&*node.name, true)));
        for instance in list.instances() {
            *is_alive.entry(view::node(instance)).or_default() |= instance.state != State::Late;
        }
        let checks =
            checks.chain(is_alive.into_iter().map(|(node, is_alive)| view.lease_check(node, is_alive)));
        encode(&checks.filter(|check| state == "any" || check.status == state).collect::<Vec<_>>())
    })
    .await
}

fn has_tags(call: &Call, instance: &Instance) -> bool {
    call.query.all("tag").all(|tag| has_tag(instance, tag))
}

async fn read_service(call: &Call, render: impl FnOnce(&mut List, View) -> Bytes) -> Result<Response> {
    let name = &call.path[0];
    check_name(name).map_err(Problem::invalid)?;
    read(call, Scope::service(name), Some(name), render).await
}

/// Blocks if the client asks for that, and then builds the response from the list.
async fn read(
    call: &Call,
    scope: Scope,
    service: Option<&str>,
    render: impl FnOnce(&mut List, View) -> Bytes,
) -> Result<Response> {
    let read = Read::of(call)?;
    let agent = &call.agent;
    let catalog = &call.agent.catalog;
    let view = View { datacenter: &agent.settings.datacenter, has_details: call.caller.may(Need::Find) };
    let mut age = catalog.age(service).await?;
    // It lives until the index was read, which would otherwise change for a service without instances.
    let mut subscription = None;
    if read.blocks(catalog.list().index(&scope)) {
        let index = &mut subscription.insert(catalog.subscribe(scope.clone())).index;
        // There may have been a change before the subscription.
        if read.blocks(*index.borrow_and_update()) {
            read.wait(agent, index).await?;
        }
        age = catalog.age(service).await?;
    }
    // Callers without a token must not cause large reads.
    if read.is_consistent && call.caller.may(Need::ServiceLists) {
        let index = catalog.list().index(&scope);
        // The names in the cluster can differ in case from the one in the request.
        let mut spellings = BTreeSet::from([service.map(str::to_owned)]);
        if let Some(name) = service {
            spellings.extend(catalog.list().of_service(name).map(|one| Some(one.service.clone())));
        }
        let mut instances = Vec::new();
        for name in spellings {
            instances.extend(agent.services.list_with_checks(name.as_deref()).await?);
        }
        let mut list = List::of(instances);
        return Ok(with_index(encoded(render(&mut list, view)), index, Duration::ZERO));
    }
    let mut list = catalog.list();
    Ok(with_index(encoded(render(&mut list, view)), list.index(&scope), age))
}
