//! A node as Consul's JSON.

use std::collections::BTreeMap;

use serde::Serialize;
use tenure_agent::services::{Revisions, node::Locality};

use super::{Indexes, View, address_tags};
use crate::{copies::instance::CheckedInstance, records::member::Member};

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(in crate::consul) struct Node<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    node: &'a str,
    pub(super) address: &'a str,
    datacenter: &'a str,
    /// Java's clients accept `null`, but no object without `wan`.
    tagged_addresses: Option<BTreeMap<&'a str, &'a str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) meta: Option<BTreeMap<&'a str, &'a str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    locality: Option<&'a Locality>,
    #[serde(flatten)]
    pub(super) indexes: Option<Indexes>,
}

impl<'a> Node<'a> {
    pub(in crate::consul) fn new(
        view: &'a View,
        name: &'a str,
        address: &'a str,
        member: Option<&'a Member>,
        revisions: Revisions,
    ) -> Node<'a> {
        let tagged_addresses = match member.filter(|member| member.record.is_external) {
            Some(member) => borrowed(&member.record.tagged_addresses),
            None => ["lan", "wan"].iter().chain(address_tags(address)).map(|tag| (*tag, address)).collect(),
        };
        Node {
            id: member.map_or("", |member| &member.record.id),
            node: name,
            address,
            datacenter: &view.datacenter,
            tagged_addresses: (!tagged_addresses.is_empty()).then_some(tagged_addresses),
            meta: Some(Node::meta(view, member)),
            locality: member.and_then(|member| member.record.locality.as_ref()),
            indexes: view.indexes(revisions),
        }
    }

    pub(super) fn of_instance(
        view: &'a View,
        instance: &'a CheckedInstance,
        member: Option<&'a Member>,
    ) -> Node<'a> {
        let address = member.map_or(&instance.record.address, |member| &member.record.address);
        let revisions = member.map_or(instance.revisions, super::revisions);
        Node::new(view, super::node(instance), address, member, revisions)
    }

    pub(in crate::consul) fn meta(view: &View, member: Option<&'a Member>) -> BTreeMap<&'a str, &'a str> {
        let Some(member) = member.filter(|_| view.has_details) else { return BTreeMap::new() };
        let mut meta = borrowed(&member.record.meta);
        if !member.record.is_external {
            meta.entry("consul-network-segment").or_default();
        }
        meta
    }
}

fn borrowed(map: &BTreeMap<String, String>) -> BTreeMap<&str, &str> {
    map.iter().map(|(key, value)| (&**key, &**value)).collect()
}
