//! An instance as Consul's JSON, without its checks.

use std::{borrow::Cow, collections::BTreeMap};

use serde::Serialize;
use tenure_agent::services::{Instance, node::Locality};

use super::{Indexes, Node, View, address_tags, is_external};
use crate::{
    copies::instance::{CheckedInstance, WEIGHTS, details},
    local::{DETAILS, NamedPort, TaggedAddress, Weights, split_id},
};

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(in crate::consul) struct Service<'a> {
    #[serde(rename = "ID")]
    pub(in crate::consul) id: Cow<'a, str>,
    service: &'a str,
    tags: &'a [String],
    address: &'a str,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    tagged_addresses: BTreeMap<String, TaggedAddress>,
    meta: BTreeMap<&'a str, &'a str>,
    port: u16,
    weights: Weights,
    enable_tag_override: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    locality: Option<Locality>,
    #[serde(skip_serializing_if = "Option::is_none")]
    socket_path: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ports: Vec<NamedPort>,
    #[serde(flatten)]
    indexes: Option<Indexes>,
}

/// A row of `catalog/service`.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(in crate::consul) struct Listed<'a> {
    #[serde(flatten)]
    node: Node<'a>,
    node_meta: BTreeMap<&'a str, &'a str>,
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
    service_enable_tag_override: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    service_locality: Option<Locality>,
    #[serde(skip_serializing_if = "Option::is_none")]
    service_socket_path: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    service_ports: Vec<NamedPort>,
}

impl View {
    /// An instance of this agent.
    pub(in crate::consul) fn service<'a>(&self, instance: &'a Instance) -> Service<'a> {
        self.unindexed(instance, &instance.record.address)
    }

    /// An instance in a response that shows this address for its node.
    pub(in crate::consul) fn service_at<'a>(
        &self,
        instance: &'a CheckedInstance,
        node_address: &str,
    ) -> Service<'a> {
        Service { indexes: self.indexes(instance.revisions), ..self.unindexed(instance, node_address) }
    }

    pub(in crate::consul) fn listed<'a>(&'a self, instance: &'a CheckedInstance) -> Listed<'a> {
        let mut node = Node::of_instance(self, instance, self.member(super::node(instance)));
        let service = self.service_at(instance, node.address);
        let node_meta = node.meta.take().unwrap_or_default();
        node.indexes = service.indexes;
        Listed {
            node,
            node_meta,
            service_kind: "",
            service_id: service.id,
            service_name: service.service,
            service_tags: service.tags,
            service_address: service.address,
            service_tagged_addresses: service.tagged_addresses,
            service_meta: service.meta,
            service_port: service.port,
            service_weights: service.weights,
            service_enable_tag_override: service.enable_tag_override,
            service_locality: service.locality,
            service_socket_path: service.socket_path,
            service_ports: service.ports,
        }
    }

    fn unindexed<'a>(&self, instance: &'a Instance, node_address: &str) -> Service<'a> {
        let record = &instance.record;
        let port = record.port.unwrap_or(0);
        let mut details = details(instance);
        // Clients replace an empty address with that of the node. While a node moves, the two can differ.
        let omits_address = details.uses_node_address && record.address == node_address;
        let address = if omits_address { "" } else { &record.address };
        let tags = address_tags(address);
        if !tags.is_empty() && !is_external(self.member(super::node(instance))) {
            for tag in tags {
                let derived = || TaggedAddress { address: address.to_owned(), port };
                details.addresses.entry((*tag).to_owned()).or_insert_with(derived);
            }
        }
        let meta = record.meta.iter().filter(|(key, _)| self.has_details && *key != DETAILS);
        Service {
            id: details.id.map_or(Cow::Borrowed(split_id(&instance.id).0), Cow::Owned),
            service: &instance.service,
            tags: &record.tags,
            address,
            tagged_addresses: details.addresses,
            meta: meta.map(|(key, value)| (&**key, &**value)).collect(),
            port,
            weights: details.weights.unwrap_or(WEIGHTS),
            enable_tag_override: details.enables_tag_override,
            locality: details.locality,
            socket_path: details.socket_path,
            ports: details.ports,
            indexes: None,
        }
    }
}
