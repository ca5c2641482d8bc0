//! `/v1/catalog/` and `/v1/health/`: the services of the whole cluster.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    filter::shape,
    reads::CatalogRead,
    selection::Selection,
    snapshot::{CatalogNode, Snapshot},
    view,
};
use crate::{
    copies::{
        catalog::Scope,
        instance::{CheckedInstance, has_tag, is_passing},
        servers,
    },
    http::call::{Call, Response, encode, json},
    problem::{Problem, Result},
};

/// Lists the services with their tags. Those of Traefik can contain passwords.
pub(crate) async fn services(call: Call) -> Result<Response> {
    let mut read = CatalogRead::new(&call, Scope::Members, &shape::LISTED)?;
    read.cache_slot = Some(0);
    if !read.selection.accepts_all() {
        // A filter can select by any field.
        read.scope = Scope::Everything;
    }
    read.respond(move |snapshot, selection| {
        let mut tags = BTreeMap::<&str, BTreeSet<&String>>::new();
        if selection.accepts_all() {
            // The response is cached, and the agent may not know the members yet.
            tags.entry(servers::SERVICE).or_default();
        }
        for instance in instances(snapshot, selection, &[]) {
            if selection.accepts_all() || selection.accepts(&snapshot.view.listed(instance)) {
                tags.entry(&instance.service).or_default().extend(&instance.record.tags);
            }
        }
        encode(&tags)
    })
    .await
}

pub(crate) async fn service(call: Call) -> Result<Response> {
    let tags = tags(&call);
    let read = CatalogRead::of_service(&call, &shape::LISTED)?;
    read.respond(move |snapshot, selection| {
        selection.list(instances(snapshot, selection, &tags).map(|one| snapshot.view.listed(one)))
    })
    .await
}

pub(crate) async fn datacenters(call: Call) -> Result<Response> {
    Ok(json(&[&call.agent.settings.datacenter]))
}

pub(crate) async fn health(call: Call) -> Result<Response> {
    let only_passing = call.query.switch("passing")?;
    let tags = tags(&call);
    let mut read = CatalogRead::of_service(&call, &shape::ENTRY)?;
    if tags.is_empty() {
        read.cache_slot = Some(usize::from(only_passing));
    }
    read.respond(move |snapshot, selection| {
        let found = instances(snapshot, selection, &tags).filter(|one| !only_passing || is_passing(one));
        selection.list(found.map(|one| snapshot.view.entry(one)))
    })
    .await
}

pub(crate) async fn checks(call: Call) -> Result<Response> {
    let read = CatalogRead::of_service(&call, &shape::CHECK)?;
    read.respond(|snapshot, selection| {
        selection.list(instances(snapshot, selection, &[]).flat_map(|one| snapshot.view.checks(one)))
    })
    .await
}

pub(crate) async fn state(call: Call) -> Result<Response> {
    let state = ["any", "passing", "warning", "critical"].into_iter().find(|state| *state == call.path[0]);
    let state =
        state.ok_or_else(|| Problem::invalid("the state must be any, passing, warning or critical"))?;
    let read = CatalogRead::new(&call, Scope::Everything, &shape::CHECK)?;
    read.respond(move |snapshot, selection| {
        let view = &snapshot.view;
        let nodes: Vec<_> = snapshot.nodes().filter(|node| selection.accepts_node(view, node.name)).collect();
        let of_instances = instances(snapshot, selection, &[]).flat_map(|one| view.all_checks(one));
        let mut of_leases: Vec<_> = nodes.iter().filter_map(CatalogNode::lease_check).collect();
        of_leases.sort_by_key(|check| check.node);
        // Each instance has a copy of the checks of its node.
        let mut seen = BTreeSet::new();
        let checks = nodes
            .iter()
            .flat_map(CatalogNode::listed_checks)
            .chain(of_instances)
            .filter(|check| !check.is_of_node() || seen.insert((check.node, check.id.clone())))
            .chain(of_leases);
        selection.list(checks.filter(|check| state == "any" || check.status == state))
    })
    .await
}

fn tags(call: &Call) -> Vec<String> {
    call.query.all("tag").map(str::to_owned).collect()
}

/// The instances that have these tags, on the nodes that `node-meta` selects.
fn instances<'a>(
    snapshot: &'a Snapshot,
    selection: &Selection,
    tags: &[String],
) -> impl Iterator<Item = &'a CheckedInstance> {
    snapshot.instances().filter(|one| {
        tags.iter().all(|tag| has_tag(one, tag)) && selection.accepts_node(&snapshot.view, view::node(one))
    })
}
