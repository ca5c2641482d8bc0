//! The differences that `--like-consul` makes to DNS records: which addresses an instance or a node has, and how answers name them.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use hickory_proto::rr::{Name, RData, rdata::TXT};

use super::{
    question::{Domain, hex},
    targets::{Endpoint, Host, Targets},
};
use crate::{
    serve::{
        context::Context,
        instance::{details, weight},
        local::split_id,
        member::Member,
    },
    services::{Instance, node::NodeRecord},
};

/// The tagged addresses that DNS uses. Consul prefers the last one as the target of an SRV record.
const TAGS: [&str; 2] = ["lan_ipv4", "lan_ipv6"];

/// The longest string in a TXT record. A record can have several.
const TEXT_BYTES_MAX: usize = 255;

#[derive(Clone, Copy)]
pub(super) enum Style<'a> {
    Tenure,
    Consul(&'a Context),
}

impl Style<'_> {
    pub(super) fn of(agent: &Context) -> Style<'_> {
        if agent.settings.like_consul { Style::Consul(agent) } else { Style::Tenure }
    }

    pub(super) fn is_consul(self) -> bool {
        matches!(self, Style::Consul(_))
    }

    pub(super) fn targets<'i>(self, instances: impl Iterator<Item = &'i Instance>) -> Targets {
        Targets::of_endpoints(instances.filter_map(|instance| match self {
            Style::Tenure => tenure_endpoint(instance),
            Style::Consul(agent) => {
                consul_endpoint(instance, split_id(&instance.id).1.and_then(|node| agent.nodes.member(node)))
            }
        }))
    }

    pub(super) fn node_targets(self, node: &NodeRecord) -> Targets {
        if !self.is_consul() {
            return Targets::of_hosts(Host::parse(&node.address));
        }
        let mut targets =
            Targets::of_hosts(consul_hosts(&node.address, |tag| node.tagged_addresses.get(tag)));
        targets.texts = self.texts(&node.meta).collect();
        targets
    }

    /// The target of an SRV record with this address.
    pub(super) fn address_name(self, domain: Domain, address: IpAddr) -> Name {
        let hex = hex(address);
        self.full_name(domain, &hex, "addr").unwrap_or_else(|| domain.name(&[&hex, "addr"]))
    }

    /// `NAME.KIND.DATACENTER.DOMAIN`. `None` if it is not valid in DNS, and without the flag.
    pub(super) fn full_name(self, domain: Domain, name: &str, kind: &str) -> Option<Name> {
        let Style::Consul(agent) = self else { return None };
        domain.checked_name(name.split('.').chain([kind, &agent.settings.datacenter]))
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
        let Style::Consul(Context { settings, .. }) = self else { return false };
        !settings.requires_tokens
            && settings.dns.is_some_and(|address| address.ip().to_canonical().is_loopback())
    }
}

/// An instance with an IP address also has its tagged address of the other family.
fn tenure_endpoint(instance: &Instance) -> Option<(Endpoint, Vec<Host>)> {
    let host = Host::parse(&instance.record.address)?;
    let other = host.is_ipv4().and_then(|is_ipv4| {
        let tagged = details(instance).addresses.remove(TAGS[usize::from(is_ipv4)])?;
        Host::parse(&tagged.address).filter(|other| other.is_ipv4() == Some(!is_ipv4))
    });
    Some((endpoint(instance, host.clone()), [host].into_iter().chain(other).collect()))
}

/// An instance without an address has the addresses and the name of its node.
fn consul_endpoint(instance: &Instance, node: Option<Arc<Member>>) -> Option<(Endpoint, Vec<Host>)> {
    let details = details(instance);
    let inherited = node.as_deref().filter(|_| details.uses_node_address).map(|node| &node.record);
    let hosts = consul_hosts(&instance.record.address, |tag| {
        details.addresses.get(tag).map(|own| &own.address).or_else(|| inherited?.tagged_addresses.get(tag))
    });
    let host = hosts.last()?.clone();
    let has_node_name = inherited.is_some_and(|node| Host::parse(&node.address).as_ref() == Some(&host));
    Some((Endpoint { node, has_node_name, ..endpoint(instance, host) }, hosts))
}

/// Tagged addresses come last. Each replaces a host name, or an address of its own family.
fn consul_hosts<'a>(address: &str, tagged: impl Fn(&str) -> Option<&'a String>) -> Vec<Host> {
    let mut hosts = Vec::from_iter(Host::parse(address));
    for host in TAGS.into_iter().filter_map(|tag| Host::parse(tagged(tag)?)) {
        hosts.retain(|other| other.is_ipv4().is_some() && other.is_ipv4() != host.is_ipv4());
        hosts.push(host);
    }
    hosts
}

fn endpoint(instance: &Instance, host: Host) -> Endpoint {
    let port = instance.record.port.unwrap_or(0);
    Endpoint { host, port, weight: weight(instance), node: None, has_node_name: false }
}
