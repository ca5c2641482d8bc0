//! Which addresses an instance or a node has in DNS, and how answers name them. The rules are those of Consul.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use hickory_proto::rr::{Name, RData, rdata::TXT};
use tenure_agent::services::{Instance, node::NodeRecord};

use super::{
    question::{Domain, hex},
    targets::{Endpoint, Host, Targets},
};
use crate::{
    copies::instance::{details, weight},
    local::split_id,
    records::member::{self, Member, Members},
    settings::Settings,
};

/// The tagged addresses that DNS uses. Consul prefers the last one as the target of an SRV record.
const TAGS: [&str; 2] = ["lan_ipv4", "lan_ipv6"];

/// The longest string in a TXT record. A record can have several.
const TEXT_BYTES_MAX: usize = 255;

#[derive(Clone, Copy)]
pub(super) struct Style<'a>(pub(super) &'a Settings);

pub(super) fn targets<'a>(instances: impl Iterator<Item = &'a Instance>, nodes: &Members) -> Targets {
    Targets::of_endpoints(instances.filter_map(|instance| {
        endpoint(instance, split_id(&instance.id).1.and_then(|node| member::find(nodes, node).cloned()))
    }))
}

impl Style<'_> {
    pub(super) fn node_targets(self, node: &NodeRecord) -> Targets {
        let mut targets = Targets::of_hosts(hosts(&node.address, |tag| node.tagged_addresses.get(tag)));
        targets.texts = self.texts(&node.meta).collect();
        targets
    }

    /// The target of an SRV record with this address.
    pub(super) fn address_name(self, domain: Domain, address: IpAddr) -> Name {
        let hex = hex(address);
        self.full_name(domain, &hex, "addr").unwrap_or_else(|| domain.name(&[&hex, "addr"]))
    }

    /// `NAME.KIND.DATACENTER.DOMAIN`. `None` if it is not valid in DNS.
    pub(super) fn full_name(self, domain: Domain, name: &str, kind: &str) -> Option<Name> {
        domain.checked_name(name.split('.').chain([kind, &self.0.datacenter]))
    }

    /// The metadata of a node, in the format of RFC 1464. As in Consul, a key that begins with `rfc1035-` gives only its value.
    pub(super) fn texts(self, meta: &BTreeMap<String, String>) -> impl Iterator<Item = RData> {
        let shows_all = self.shows_all_meta();
        meta.iter().filter_map(move |(key, value)| {
            let text = match key.to_ascii_lowercase().starts_with("rfc1035-") {
                true => value.clone(),
                false if !shows_all => return None,
                false => {
                    format!("{}={}", key.replace('`', "``").replace('=', "`="), value.replace('`', "``"))
                }
            };
            let parts = text.as_bytes().chunks(TEXT_BYTES_MAX).chain(text.is_empty().then_some(&[][..]));
            TXT::try_new(parts).ok().map(RData::TXT)
        })
    }

    /// DNS has no tokens. If its callers would need one for HTTP, they get only the keys with `rfc1035-`, which are meant for DNS.
    fn shows_all_meta(self) -> bool {
        let Style(settings) = self;
        !settings.requires_tokens
            && settings.dns.is_some_and(|address| address.ip().to_canonical().is_loopback())
    }
}

/// An instance without an address has the addresses and the name of its node.
fn endpoint(instance: &Instance, node: Option<Arc<Member>>) -> Option<(Endpoint, Vec<Host>)> {
    let details = details(instance);
    let inherited = node.as_deref().filter(|_| details.uses_node_address).map(|node| &node.record);
    let hosts = hosts(&instance.record.address, |tag| {
        details.addresses.get(tag).map(|own| &own.address).or_else(|| inherited?.tagged_addresses.get(tag))
    });
    let host = hosts.last()?.clone();
    let has_node_name = inherited.is_some_and(|node| Host::parse(&node.address).as_ref() == Some(&host));
    let port = instance.record.port.unwrap_or(0);
    Some((Endpoint { host, port, weight: weight(instance), node, has_node_name }, hosts))
}

/// Tagged addresses come last. Each replaces a host name, or an address of its own family.
fn hosts<'a>(address: &str, tagged: impl Fn(&str) -> Option<&'a String>) -> Vec<Host> {
    let mut hosts = Vec::from_iter(Host::parse(address));
    for host in TAGS.into_iter().filter_map(|tag| Host::parse(tagged(tag)?)) {
        hosts.retain(|other| other.is_ipv4().is_some() && other.is_ipv4() != host.is_ipv4());
        hosts.push(host);
    }
    hosts
}
