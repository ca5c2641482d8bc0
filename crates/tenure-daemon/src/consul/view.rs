//! Nodes, instances and checks as Consul's JSON. An instance has a check for its lease, which stands for Consul's `serfHealth`.

mod check;
mod node;
mod service;

use std::{net::IpAddr, sync::Arc};

use serde::Serialize;
use tenure_agent::services::{Instance, Revisions, State};

pub(super) use self::{check::Check, node::Node, service::Service};
use crate::{
    copies::instance::CheckedInstance,
    http::{access::Need, call::Call},
    local::split_id,
    records::member::{self, Member, Members},
};

/// How a response shows its rows.
pub(super) struct View {
    datacenter: String,
    /// Metadata can contain secrets. A caller without the token for it must not find them with a filter of services either.
    has_details: bool,
    has_indexes: bool,
    members: Members,
}

/// A row of `health/service`.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Entry<'a> {
    node: Node<'a>,
    service: Service<'a>,
    checks: Vec<Check<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Indexes {
    create_index: i64,
    modify_index: i64,
}

impl View {
    pub(super) fn of_catalog(call: &Call) -> View {
        let settings = &call.agent.settings;
        View {
            datacenter: settings.datacenter.clone(),
            has_details: call.caller.may(Need::Find),
            has_indexes: true,
            members: call.agent.nodes.members(),
        }
    }

    /// For `/v1/agent/`, whose answers do not depend on the cluster.
    pub(super) fn of_agent(call: &Call) -> View {
        View { has_indexes: false, members: Members::default(), ..View::of_catalog(call) }
    }

    pub(super) fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().map(Arc::as_ref)
    }

    pub(super) fn member(&self, name: &str) -> Option<&Member> {
        member::find(&self.members, name).map(Arc::as_ref)
    }

    pub(super) fn entry<'a>(&'a self, instance: &'a CheckedInstance) -> Entry<'a> {
        let name = node(instance);
        let member = self.member(name);
        let revisions = member.map_or(instance.revisions, revisions);
        let checks = [self
            .lease_check(name, instance.state != State::Late, revisions)
            .unconfirmed_if(instance.is_unconfirmed)]
        .into_iter()
        .filter(|_| !is_external(member))
        // A check of the registration can have this ID. It is critical too while the instance is late.
        .filter(|lease| instance.states.iter().all(|own| *own.id != *lease.id))
        .chain(self.all_checks(instance))
        .collect();
        let node = Node::of_instance(self, instance, member);
        Entry { service: self.service_at(instance, node.address), node, checks }
    }

    fn indexes(&self, revisions: Revisions) -> Option<Indexes> {
        self.has_indexes.then_some(Indexes { create_index: revisions.create, modify_index: revisions.modify })
    }
}

/// The tagged addresses that an agent of Consul derives from an IP address.
fn address_tags(address: &str) -> &'static [&'static str] {
    match address.parse() {
        Ok(IpAddr::V4(_)) => &["lan_ipv4", "wan_ipv4"],
        Ok(IpAddr::V6(_)) => &["lan_ipv6", "wan_ipv6"],
        _ => &[],
    }
}

/// Instances that no agent has registered have their address as the node.
pub(super) fn node(instance: &Instance) -> &str {
    split_id(&instance.id).1.unwrap_or(&instance.record.address)
}

pub(super) fn revisions(member: &Member) -> Revisions {
    Revisions { create: member.create_revision, modify: member.mod_revision }
}

fn is_external(member: Option<&Member>) -> bool {
    member.is_some_and(|member| member.record.is_external)
}
