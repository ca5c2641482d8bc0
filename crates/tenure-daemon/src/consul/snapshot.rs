//! The instances and nodes from which one response about Consul's catalog is built. A snapshot shares them with the agent's copies, and
//! can move to another thread.

use std::{collections::BTreeMap, sync::Arc};

use tenure_agent::services::{Revisions, State};

use super::view::{self, Check, Node, View};
use crate::{
    copies::{
        catalog::List,
        instance::{self, CheckedInstance},
        servers,
    },
    http::call::Call,
    records::member::{Member, MemberStatus},
};

pub(super) struct Snapshot {
    pub(super) view: View,
    instances: Vec<Arc<CheckedInstance>>,
}

/// A node with its instances. It has a member, or at least one instance.
pub(super) struct CatalogNode<'a> {
    view: &'a View,
    pub(super) name: &'a str,
    pub(super) address: &'a str,
    /// `None` if only its instances show that it exists.
    pub(super) member: Option<&'a Member>,
    pub(super) instances: Vec<&'a CheckedInstance>,
    revisions: Revisions,
}

impl Snapshot {
    /// Takes the instances of a service, or of all.
    pub(super) fn new(call: &Call, list: &List, service: Option<&str>) -> Snapshot {
        let view = View::of_catalog(call);
        let mut instances = list.shared(service);
        if service.is_none_or(|name| name.eq_ignore_ascii_case(servers::SERVICE)) {
            instances.extend(call.agent.servers.instances());
        }
        if service.is_some() {
            instances
                .sort_by_cached_key(|one| (view::node(one).to_lowercase(), instance::id(one).to_lowercase()));
        }
        Snapshot { view, instances }
    }

    pub(super) fn instances(&self) -> impl Iterator<Item = &CheckedInstance> {
        self.instances.iter().map(Arc::as_ref)
    }

    /// The nodes of the catalog, in the order of their names in lower case.
    pub(super) fn nodes(&self) -> impl Iterator<Item = CatalogNode<'_>> {
        let has_left = |member: &Member| member.status == MemberStatus::Left;
        self.all_nodes().filter(move |node| !node.instances.is_empty() || !node.member.is_some_and(has_left))
    }

    pub(super) fn node(&self, name: &str) -> Option<CatalogNode<'_>> {
        let name = name.to_lowercase();
        self.nodes().find(|node| node.name.to_lowercase() == name)
    }

    /// Includes the nodes that have left.
    pub(super) fn all_nodes(&self) -> impl Iterator<Item = CatalogNode<'_>> {
        let view = &self.view;
        let new = |name, address, member, revisions| CatalogNode {
            view,
            name,
            address,
            member,
            instances: Vec::new(),
            revisions,
        };
        let mut nodes = BTreeMap::new();
        for member in view.members() {
            let name = member.record.name.as_str();
            let node = new(name, member.record.address.as_str(), Some(member), view::revisions(member));
            nodes.insert(name.to_lowercase(), node);
        }
        for instance in self.instances() {
            let name = view::node(instance);
            let unlisted = || new(name, instance.record.address.as_str(), None, instance.revisions);
            nodes.entry(name.to_lowercase()).or_insert_with(unlisted).instances.push(instance);
        }
        nodes.into_values()
    }
}

impl<'a> CatalogNode<'a> {
    pub(super) fn row(&self) -> Node<'a> {
        Node::new(self.view, self.name, self.address, self.member, self.revisions)
    }

    pub(super) fn status(&self) -> MemberStatus {
        match self.member {
            Some(member) => member.status,
            // Libraries and agents that have not joined the list of nodes still renew their instances.
            None if self.instances.iter().any(|one| one.state != State::Late) => MemberStatus::Alive,
            None => MemberStatus::Failed,
        }
    }

    /// `None` for an external node.
    pub(super) fn lease_check(&self) -> Option<Check<'a>> {
        // With `--critical-after`, the leases of its instances run out before that of the node.
        let mut leased = self.instances.iter().filter(|one| one.service != servers::SERVICE).peekable();
        let is_late = leased.peek().is_some() && leased.all(|one| one.state == State::Late);
        match self.status() {
            MemberStatus::External => None,
            status => Some(self.view.lease_check(
                self.name,
                status == MemberStatus::Alive && !is_late,
                self.revisions,
            )),
        }
    }

    /// The checks in the list of nodes. Each instance has a short copy of them, which remains when the agent fails.
    pub(super) fn listed_checks(&self) -> impl Iterator<Item = Check<'a>> {
        let states = self.member.into_iter().flat_map(|member| &member.checks);
        states.map(|state| self.view.node_check(self.name, instance::Check::of(state), self.revisions))
    }
}
