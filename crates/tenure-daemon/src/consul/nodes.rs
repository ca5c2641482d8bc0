//! Consul's routes that list nodes. A node is an agent, an external node, or the machine of a registered instance.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{
    filter::shape,
    membership,
    query::check_parameters,
    reads::CatalogRead,
    selection::Selection,
    snapshot::{CatalogNode, Snapshot},
    view::{Check, Service, View},
};
use crate::{
    copies::{catalog::Scope, servers},
    http::call::{Call, Response, encode, json},
    local::split_id,
    problem::{Problem, Result},
    records::member::MemberStatus,
};

pub(crate) async fn list(call: Call) -> Result<Response> {
    respond(CatalogRead::new(&call, Scope::Members, &shape::NODE)?, |snapshot, selection| {
        let nodes = snapshot.nodes().filter(|node| selection.accepts_node(&snapshot.view, node.name));
        json!(Vec::from_iter(nodes.map(|node| node.row()).filter(|row| selection.accepts(row))))
    })
    .await
}

pub(crate) async fn services(call: Call) -> Result<Response> {
    let name = call.path[0].clone();
    respond(CatalogRead::new(&call, Scope::Everything, &shape::SERVICE)?, move |snapshot, selection| {
        let Some(node) = snapshot.node(&name) else { return Value::Null };
        let services = services_of(&node, &snapshot.view, selection);
        let by_id = BTreeMap::from_iter(services.iter().map(|service| (&service.id, service)));
        json!({"Node": node.row(), "Services": by_id})
    })
    .await
}

pub(crate) async fn service_list(call: Call) -> Result<Response> {
    let name = call.path[0].clone();
    respond(CatalogRead::new(&call, Scope::Everything, &shape::SERVICE)?, move |snapshot, selection| {
        let Some(node) = snapshot.node(&name) else { return json!({"Node": null, "Services": null}) };
        json!({"Node": node.row(), "Services": services_of(&node, &snapshot.view, selection)})
    })
    .await
}

fn services_of<'a>(node: &CatalogNode<'a>, view: &'a View, selection: &Selection) -> Vec<Service<'a>> {
    let services = node.instances.iter().map(|instance| view.service_at(instance, node.address));
    services.filter(|service| selection.accepts(service)).collect()
}

pub(crate) async fn checks(call: Call) -> Result<Response> {
    let name = call.path[0].clone();
    respond(CatalogRead::new(&call, Scope::Everything, &shape::CHECK)?, move |snapshot, selection| {
        let view = &snapshot.view;
        let Some(node) = snapshot.node(&name) else { return json!([]) };
        let mut checks = Vec::from_iter(node.lease_check());
        match node.instances.first().filter(|_| node.member.is_none_or(|member| member.is_down())) {
            Some(instance) => checks.extend(view.all_checks(instance).filter(Check::is_of_node)),
            None => checks.extend(node.listed_checks()),
        }
        checks.extend(node.instances.iter().flat_map(|instance| view.checks(instance)));
        checks.retain(|check| selection.accepts(check));
        json!(checks)
    })
    .await
}

pub(crate) async fn members(call: Call) -> Result<Response> {
    if call.query.switch("wan")? {
        return Err(Problem::invalid("parameter wan: is not supported; there is only one datacenter"));
    }
    let settings = call.agent.settings.clone();
    let read = CatalogRead::new(&call, Scope::Members, &shape::MEMBER)?;
    respond(read, move |snapshot, selection| {
        let members = snapshot
            .all_nodes()
            .filter(has_agent)
            .map(|node| membership::describe(&settings, node.name, node.address, node.status(), node.member));
        members.filter(|member| selection.accepts(member)).collect()
    })
    .await
}

fn has_agent(node: &CatalogNode) -> bool {
    match node.member {
        Some(member) => member.status != MemberStatus::External,
        None => {
            node.instances.iter().any(|one| one.service != servers::SERVICE && split_id(&one.id).1.is_some())
        }
    }
}

pub(crate) async fn peers(call: Call) -> Result<Response> {
    check_parameters(&call)?;
    let unknown = |_| Problem::unavailable("No cluster leader; the agent's log says why");
    Ok(json(&call.agent.leader_poll.voters().await.map_err(unknown)?))
}

async fn respond(
    mut read: CatalogRead<'_>,
    render: impl FnOnce(&Snapshot, &Selection) -> Value + Send + 'static,
) -> Result<Response> {
    read.needs_nodes = true;
    read.respond(|snapshot, selection| encode(&render(snapshot, selection))).await
}
