//! Consul's routes that list nodes. A node is a running agent, or the machine of a registered instance.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{
    query::{Read, check_parameters, with_index},
    view::{self, View},
};
use crate::{
    serve::{
        copies::catalog::Scope,
        http::{
            access::Need,
            call::{Call, Response, json},
        },
        instance::{Check, CheckedInstance},
        local::split_id,
        nodes::Node,
        problem::{Problem, Result},
    },
    services::State,
};

/// The states of a member in Consul's gossip.
const ALIVE: u8 = 1;
const FAILED: u8 = 4;

/// A node with its instances.
struct CatalogNode<'a> {
    name: &'a str,
    address: &'a str,
    agent: Option<&'a Node>,
    instances: Vec<&'a CheckedInstance>,
}

impl CatalogNode<'_> {
    /// Agents of older versions are not in the list of nodes, but renew their instances.
    fn is_alive(&self) -> bool {
        self.agent.is_some() || self.instances.iter().any(|instance| instance.state != State::Late)
    }
}

pub(in crate::serve) async fn list(call: Call) -> Result<Response> {
    read(&call, Scope::Members, |places, view| {
        json!(Vec::from_iter(places.iter().map(|place| node(place, view))))
    })
    .await
}

pub(in crate::serve) async fn services(call: Call) -> Result<Response> {
    read(&call, Scope::Everything, |places, view| {
        let Some(place) = places.first() else { return Value::Null };
        let services = place.instances.iter().map(|instance| view.service(instance));
        json!({"Node": node(place, view), "Services": BTreeMap::from_iter(services.map(|service| (service.id.to_string(), service)))})
    })
    .await
}

pub(in crate::serve) async fn service_list(call: Call) -> Result<Response> {
    read(&call, Scope::Everything, |places, view| {
        let Some(place) = places.first() else { return json!({"Node": null, "Services": null}) };
        let services = place.instances.iter().map(|instance| view.service(instance));
        json!({"Node": node(place, view), "Services": Vec::from_iter(services)})
    })
    .await
}

pub(in crate::serve) async fn checks(call: Call) -> Result<Response> {
    read(&call, Scope::Everything, |places, view| {
        let Some(place) = places.first() else { return json!([]) };
        let mut checks = vec![view.lease_check(place.name, place.is_alive())];
        // Each instance has a short copy of the checks of its node.
        match place.agent {
            Some(agent) => {
                checks.extend(agent.checks.iter().map(|check| view.node_check(place.name, Check::of(check))))
            }
            None => checks.extend(view.all_checks(place.instances[0]).filter(view::Check::is_of_node)),
        }
        checks.extend(place.instances.iter().flat_map(|instance| view.checks(instance)));
        json!(checks)
    })
    .await
}

pub(in crate::serve) async fn members(call: Call) -> Result<Response> {
    if call.query.switch("wan")? {
        return Err(Problem::invalid("parameter wan: is not supported; there is only one datacenter"));
    }
    read(&call, Scope::Members, |places, view| {
        let has_agent =
            |place: &&CatalogNode| place.agent.is_some() || split_id(&place.instances[0].id).1.is_some();
        let members = places.iter().filter(has_agent).map(|place| {
            let version = place.agent.map_or("", |agent| &agent.version);
            member(place.name, place.address, place.is_alive(), version, view.datacenter)
        });
        json!(Vec::from_iter(members))
    })
    .await
}

/// There is no gossip, but some clients require its fields.
pub(super) fn member(name: &str, address: &str, is_alive: bool, version: &str, datacenter: &str) -> Value {
    json!({
        "Name": name, "Addr": address, "Port": 0, "Status": if is_alive { ALIVE } else { FAILED },
        "Tags": {"role": "node", "dc": datacenter, "build": version, "segment": "", "vsn": "2"},
        "ProtocolMin": 1, "ProtocolMax": 5, "ProtocolCur": 2, "DelegateMin": 2, "DelegateMax": 5, "DelegateCur": 4,
    })
}

pub(in crate::serve) async fn peers(call: Call) -> Result<Response> {
    check_parameters(&call)?;
    let unknown = |_| Problem::unavailable("No cluster leader; the agent's log says why");
    Ok(json(&call.agent.leader_poll.voters().await.map_err(unknown)?))
}

fn node<'a>(place: &CatalogNode<'a>, view: View<'a>) -> view::Node<'a> {
    view.node_at(place.name, place.address)
}

/// Blocks if the client asks for that, and builds the response from all nodes, or from the one in the path.
async fn read(
    call: &Call,
    scope: Scope,
    render: impl FnOnce(&[CatalogNode], View) -> Value,
) -> Result<Response> {
    let read = Read::of(call)?;
    let agent = &call.agent;
    let catalog = &call.agent.catalog;
    // During an outage, the last copy still serves.
    let is_known = || !agent.nodes.list.borrow().is_empty();
    if !(is_known() && agent.leader_poll.failure().is_some()) {
        agent
            .nodes
            .join()
            .await
            .or_else(|problem| if problem.is_store_full() { Ok(()) } else { Err(problem) })?;
    }
    catalog.age(None).await?;
    let mut subscription = catalog.subscribe(scope);
    if read.blocks(*subscription.index.borrow_and_update()) {
        read.wait(agent, &mut subscription.index).await?;
    }
    let age = catalog.age(None).await?;
    let list = catalog.list();
    let agents = agent.nodes.list.borrow();
    let wanted = call.path.first().map(|name| name.to_lowercase());
    let key = |name: &str| {
        Some(name.to_lowercase()).filter(|key| wanted.as_ref().is_none_or(|wanted| key == wanted))
    };
    let mut places = BTreeMap::new();
    for node in agents.iter() {
        let place = CatalogNode {
            name: &node.name,
            address: &node.address,
            agent: Some(node),
            instances: Vec::new(),
        };
        places.extend(key(&node.name).map(|key| (key, place)));
    }
    for instance in list.checked_instances() {
        let name = view::node(instance);
        let address = &*instance.record.address;
        let Some(key) = key(name) else { continue };
        places
            .entry(key)
            .or_insert(CatalogNode { name, address, agent: None, instances: Vec::new() })
            .instances
            .push(instance);
    }
    let view = View { datacenter: &agent.settings.datacenter, has_details: call.caller.may(Need::Find) };
    let index = *subscription.index.borrow();
    Ok(with_index(json(&render(&Vec::from_iter(places.into_values()), view)), index, age))
}
