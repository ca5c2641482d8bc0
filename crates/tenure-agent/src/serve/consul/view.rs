//! Instances as Consul's JSON. Each has a check for its lease, which stands for Consul's `serfHealth`.

use std::{borrow::Cow, collections::BTreeMap};

use serde::Serialize;

use crate::{
    serve::{
        instance::{self, CheckedInstance, WEIGHTS, details},
        local::{DETAILS, TaggedAddress, Weights, split_id},
    },
    services::{CheckStatus, Instance, State},
};

/// How a response shows instances.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    pub(super) datacenter: &'a str,
    /// Metadata and the output of checks can contain secrets.
    pub(super) has_details: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Entry<'a> {
    node: Node<'a>,
    service: Service<'a>,
    checks: Vec<Check<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Node<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    node: &'a str,
    address: &'a str,
    datacenter: &'a str,
    tagged_addresses: NodeAddresses<'a>,
    meta: Empty,
}

/// Java's clients require `wan`.
#[derive(Serialize)]
struct NodeAddresses<'a> {
    lan: &'a str,
    wan: &'a str,
}

#[derive(Serialize)]
struct Empty {}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Service<'a> {
    #[serde(rename = "ID")]
    pub(super) id: Cow<'a, str>,
    service: &'a str,
    tags: &'a [String],
    address: &'a str,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    tagged_addresses: BTreeMap<String, TaggedAddress>,
    meta: BTreeMap<&'a str, &'a str>,
    port: u16,
    weights: Weights,
    enable_tag_override: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Check<'a> {
    pub(super) node: &'a str,
    #[serde(rename = "CheckID")]
    pub(super) id: Cow<'a, str>,
    name: Cow<'a, str>,
    pub(super) status: &'static str,
    notes: &'a str,
    output: &'a str,
    #[serde(rename = "ServiceID")]
    service_id: Cow<'a, str>,
    service_name: &'a str,
    service_tags: &'a [String],
    #[serde(rename = "Type")]
    kind: &'a str,
    definition: Empty,
}

/// An instance in Consul's catalog.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Listed<'a> {
    #[serde(flatten)]
    node: Node<'a>,
    node_meta: Empty,
    service_kind: &'a str,
    #[serde(rename = "ServiceID")]
    service_id: Cow<'a, str>,
    service_name: &'a str,
    service_tags: &'a [String],
    service_address: &'a str,
    service_tagged_addresses: BTreeMap<String, TaggedAddress>,
    service_meta: BTreeMap<&'a str, &'a str>,
    service_port: u16,
    service_weights: Weights,
}

impl<'a> View<'a> {
    pub(super) fn entry(self, instance: &'a CheckedInstance) -> Entry<'a> {
        let checks = [self.lease_check(node(instance), instance.state != State::Late)]
            .into_iter()
            // A check of the registration can have this ID. It is critical too while the instance is late.
            .filter(|lease| instance.states.iter().all(|own| *own.id != *lease.id))
            .chain(self.all_checks(instance))
            .collect();
        Entry { node: self.node(instance), service: self.service(instance), checks }
    }

    pub(super) fn listed(self, instance: &'a Instance) -> Listed<'a> {
        let service = self.service(instance);
        Listed {
            node: self.node(instance),
            node_meta: Empty {},
            service_kind: "",
            service_id: service.id,
            service_name: service.service,
            service_tags: service.tags,
            service_address: service.address,
            service_tagged_addresses: service.tagged_addresses,
            service_meta: service.meta,
            service_port: service.port,
            service_weights: service.weights,
        }
    }

    fn node(self, instance: &'a Instance) -> Node<'a> {
        self.node_at(node(instance), &instance.record.address)
    }

    pub(super) fn node_at(self, node: &'a str, address: &'a str) -> Node<'a> {
        let tagged_addresses = NodeAddresses { lan: address, wan: address };
        Node { id: "", node, address, datacenter: self.datacenter, tagged_addresses, meta: Empty {} }
    }

    pub(super) fn service(self, instance: &'a Instance) -> Service<'a> {
        let record = &instance.record;
        let details = details(instance);
        let meta = record.meta.iter().filter(|(key, _)| self.has_details && *key != DETAILS);
        Service {
            id: details.id.map_or(Cow::Borrowed(split_id(&instance.id).0), Cow::Owned),
            service: &instance.service,
            tags: &record.tags,
            address: &record.address,
            tagged_addresses: details.addresses,
            meta: meta.map(|(key, value)| (&**key, &**value)).collect(),
            port: record.port.unwrap_or(0),
            weights: details.weights.unwrap_or(WEIGHTS),
            enable_tag_override: false,
        }
    }

    /// The checks that belong to the service.
    pub(super) fn checks(self, instance: &'a CheckedInstance) -> impl Iterator<Item = Check<'a>> {
        self.all_checks(instance).filter(|check| !check.is_of_node())
    }

    /// Those of the node too.
    pub(super) fn all_checks(self, instance: &'a CheckedInstance) -> impl Iterator<Item = Check<'a>> {
        instance.checks().map(move |check| match check.is_of_node {
            true => self.node_check(node(instance), check),
            false => Check {
                service_id: instance::id(instance),
                service_name: &instance.service,
                service_tags: &instance.record.tags,
                ..self.node_check(node(instance), check)
            },
        })
    }

    pub(super) fn node_check(self, node: &'a str, check: instance::Check<'a>) -> Check<'a> {
        let shown = |text| if self.has_details { text } else { "" };
        Check {
            node,
            id: check.id,
            name: check.name,
            status: check.status.name(),
            notes: shown(check.notes),
            output: shown(check.output),
            service_id: Cow::Borrowed(""),
            service_name: "",
            service_tags: &[],
            kind: check.kind,
            definition: Empty {},
        }
    }

    pub(super) fn lease_check(self, node: &'a str, is_renewed: bool) -> Check<'a> {
        let (status, output) = match is_renewed {
            false => (CheckStatus::Critical, "The lease is not renewed"),
            true => (CheckStatus::Passing, "The lease is renewed"),
        };
        let id = "serfHealth".into();
        let name = "Serf Health Status".into();
        let check = instance::Check { id, name, kind: "", notes: "", status, output, is_of_node: true };
        Check { output, ..self.node_check(node, check) }
    }
}

impl Check<'_> {
    pub(super) fn is_of_node(&self) -> bool {
        self.service_name.is_empty()
    }
}

/// Instances that no agent has registered have their address as the node.
pub(super) fn node(instance: &Instance) -> &str {
    split_id(&instance.id).1.unwrap_or(&instance.record.address)
}
