//! Instances as Consul's JSON. Each has a check for its lease, which is Consul's check of the node, and one for all its own checks.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::{
    serve::{
        instance::{WEIGHTS, details, status},
        local::{DETAILS, TaggedAddress, Weights, split_id},
    },
    services::{Instance, State},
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
struct Node<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    node: &'a str,
    address: &'a str,
    datacenter: &'a str,
    tagged_addresses: Empty,
    meta: Empty,
}

#[derive(Serialize)]
struct Empty {}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Service<'a> {
    #[serde(rename = "ID")]
    pub(super) id: &'a str,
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
    node: &'a str,
    #[serde(rename = "CheckID")]
    pub(super) id: String,
    name: String,
    pub(super) status: &'static str,
    notes: &'a str,
    output: &'a str,
    #[serde(rename = "ServiceID")]
    service_id: &'a str,
    service_name: &'a str,
    service_tags: &'a [String],
}

/// An instance in Consul's catalog.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Listed<'a> {
    #[serde(flatten)]
    node: Node<'a>,
    node_meta: Empty,
    #[serde(rename = "ServiceID")]
    service_id: &'a str,
    service_name: &'a str,
    service_tags: &'a [String],
    service_address: &'a str,
    service_tagged_addresses: BTreeMap<String, TaggedAddress>,
    service_meta: BTreeMap<&'a str, &'a str>,
    service_port: u16,
    service_weights: Weights,
}

impl<'a> View<'a> {
    pub(super) fn entry(self, instance: &'a Instance) -> Entry<'a> {
        let checks = [self.lease_check(instance)].into_iter().chain(self.checks(instance)).collect();
        Entry { node: self.node(instance), service: self.service(instance), checks }
    }

    pub(super) fn listed(self, instance: &'a Instance) -> Listed<'a> {
        let service = self.service(instance);
        Listed {
            node: self.node(instance),
            node_meta: Empty {},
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
        let (address, datacenter) = (&*instance.record.address, self.datacenter);
        Node { id: "", node: node(instance), address, datacenter, tagged_addresses: Empty {}, meta: Empty {} }
    }

    pub(super) fn service(self, instance: &'a Instance) -> Service<'a> {
        let (record, details) = (&instance.record, details(instance));
        let meta = record.meta.iter().filter(|(key, _)| self.has_details && *key != DETAILS);
        Service {
            id: split_id(&instance.id).0,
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

    /// The checks that belong to the service. Clients recognize maintenance by the ID or the name of its check.
    pub(super) fn checks(self, instance: &'a Instance) -> impl Iterator<Item = Check<'a>> {
        let shown = move |text| if self.has_details { text } else { "" };
        let service_id = split_id(&instance.id).0;
        let check = move |prefix: &str, name, status, notes, output| Check {
            node: node(instance),
            id: format!("{prefix}:{service_id}"),
            name,
            status,
            notes: shown(notes),
            output: shown(output),
            service_id,
            service_name: &instance.service,
            service_tags: &instance.record.tags,
        };
        let (_, output) = instance.record.outcome();
        let own =
            check("service", format!("Service '{}' check", instance.service), status(instance), "", output);
        let maintenance = |reason: &'a String| {
            check("_service_maintenance", "Service Maintenance Mode".into(), "critical", reason, "")
        };
        [own].into_iter().chain(instance.maintenance.as_ref().map(maintenance))
    }

    fn lease_check(self, instance: &'a Instance) -> Check<'a> {
        let (status, output) = match instance.state {
            State::Late => ("critical", "The lease is not renewed"),
            _ => ("passing", "The lease is renewed"),
        };
        let (id, name) = ("serfHealth".to_owned(), "Serf Health Status".to_owned());
        Check {
            node: node(instance),
            id,
            name,
            status,
            notes: "",
            output,
            service_id: "",
            service_name: "",
            service_tags: &[],
        }
    }
}

/// Instances that no agent has registered have their address as the node.
fn node(instance: &Instance) -> &str {
    split_id(&instance.id).1.unwrap_or(&instance.record.address)
}
