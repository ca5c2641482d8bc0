//! `/v1/catalog/` and `/v1/health/`: the services of the whole cluster.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytes::Bytes;

use super::{
    query::{Read, with_index},
    view::View,
};
use crate::{
    serve::{
        copies::catalog::{List, Scope},
        http::{
            access::Need,
            call::{Call, Response, encode, encoded, json},
        },
        instance::{has_tag, is_passing},
        problem::{Problem, Result},
    },
    services::{Instance, check_name},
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
        encode(&tagged(&call, list.of_service(&call.path[0])).map(|one| view.listed(one)).collect::<Vec<_>>())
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
        let found = tagged(&call, listing.instances()).filter(|one| !only_passing || is_passing(one));
        let response = encode(&found.map(|one| view.entry(one)).collect::<Vec<_>>());
        // The copy has no spare capacity.
        slot.into_iter().for_each(|slot| listing.responses[slot] = Some(Bytes::copy_from_slice(&response)));
        response
    })
    .await
}

pub(in crate::serve) async fn checks(call: Call) -> Result<Response> {
    read_service(&call, |list, view| {
        encode(&list.of_service(&call.path[0]).flat_map(|one| view.checks(one)).collect::<Vec<_>>())
    })
    .await
}

pub(in crate::serve) async fn state(call: Call) -> Result<Response> {
    let state = &*call.path[0];
    if !["any", "passing", "warning", "critical"].contains(&state) {
        return Err(Problem::invalid("the state must be any, passing, warning or critical"));
    }
    read(&call, Scope::Everything, None, |list, view| {
        let checks = list.instances().flat_map(|one| view.checks(one));
        encode(&checks.filter(|check| state == "any" || check.status == state).collect::<Vec<_>>())
    })
    .await
}

fn tagged<'a>(call: &Call, all: impl Iterator<Item = &'a Instance>) -> impl Iterator<Item = &'a Instance> {
    all.filter(|instance| call.query.all("tag").all(|tag| has_tag(instance, tag)))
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
    let (read, agent, catalog) = (Read::of(call)?, &call.agent, &call.agent.catalog);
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
        let mut list = List::of(agent.services.list(service).await?);
        return Ok(with_index(encoded(render(&mut list, view)), index, Duration::ZERO));
    }
    let mut list = catalog.list();
    Ok(with_index(encoded(render(&mut list, view)), list.index(&scope), age))
}
