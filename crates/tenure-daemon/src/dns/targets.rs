//! The addresses, host names and ports to which a DNS name resolves, without duplicates. A query takes a random sample, so it does not
//! read them all.

use std::{collections::HashSet, net::IpAddr, sync::Arc};

use hickory_proto::rr::{Name, RData, RecordType};
use rand::seq::IndexedRandom;

use super::question::Domain;
use crate::records::member::Member;

#[derive(Default)]
pub(super) struct Targets {
    v4: Vec<IpAddr>,
    v6: Vec<IpAddr>,
    pub(super) hosts: Vec<Name>,
    /// Whether some of `hosts` are outside the agent's domains.
    pub(super) has_foreign_hosts: bool,
    /// Only services have them.
    pub(super) endpoints: Vec<Endpoint>,
    /// TXT records. Only nodes have them.
    pub(super) texts: Vec<RData>,
}

pub(super) struct Endpoint {
    pub(super) host: Host,
    pub(super) port: u16,
    pub(super) weight: u16,
    /// Set if answers include the metadata of the node.
    pub(super) node: Option<Arc<Member>>,
    /// Whether its SRV record points to that node.
    pub(super) has_node_name: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum Host {
    Address(IpAddr),
    Name(Box<Name>),
}

impl Targets {
    pub(super) fn of_hosts(hosts: impl IntoIterator<Item = Host>) -> Targets {
        let mut targets = Targets::default();
        hosts.into_iter().for_each(|host| targets.add(host));
        targets
    }

    /// Each endpoint comes with its hosts for A and AAAA queries.
    pub(super) fn of_endpoints(all: impl Iterator<Item = (Endpoint, Vec<Host>)>) -> Targets {
        let mut targets = Targets::default();
        let mut hosts = HashSet::new();
        let mut endpoints = HashSet::new();
        for (endpoint, own_hosts) in all {
            for host in own_hosts {
                if hosts.insert(host.clone()) {
                    targets.add(host);
                }
            }
            if endpoints.insert((endpoint.host.clone(), endpoint.port)) {
                targets.endpoints.push(endpoint);
            }
        }
        targets
    }

    fn add(&mut self, host: Host) {
        match host {
            Host::Address(address @ IpAddr::V4(_)) => self.v4.push(address),
            Host::Address(address) => self.v6.push(address),
            Host::Name(name) => {
                self.has_foreign_hosts |= Domain::of(&name).is_none();
                self.hosts.push(*name);
            }
        }
    }

    pub(super) fn has_only_hosts(&self) -> bool {
        self.v4.is_empty() && self.v6.is_empty() && !self.hosts.is_empty()
    }

    /// A sample for each type, which is A or AAAA.
    pub(super) fn addresses(&self, kinds: &[RecordType], count_max: usize) -> Vec<IpAddr> {
        let all = |kind: &RecordType| if *kind == RecordType::A { &self.v4 } else { &self.v6 };
        kinds.iter().flat_map(|kind| sample(all(kind), count_max)).copied().collect()
    }
}

/// In random order.
pub(super) fn sample<T>(all: &[T], count_max: usize) -> impl Iterator<Item = &T> {
    all.sample(&mut rand::rng(), count_max)
}

impl Host {
    /// `None` for a host name.
    pub(super) fn is_ipv4(&self) -> Option<bool> {
        match self {
            Host::Address(address) => Some(address.is_ipv4()),
            Host::Name(_) => None,
        }
    }

    /// `None` if the text is neither an IP address nor a host name in ASCII.
    pub(super) fn parse(text: &str) -> Option<Host> {
        if let Ok(address) = text.trim_matches(['[', ']']).parse::<IpAddr>() {
            return Some(Host::Address(address.to_canonical()));
        }
        // `from_utf8` forbids underscores, which the names of containers have.
        let mut name = Name::from_ascii(text).ok()?.to_lowercase();
        name.set_fqdn(true);
        (name.num_labels() > 0).then(|| Host::Name(Box::new(name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_names_are_read_as_people_write_them() {
        let shown = |text: &str| match Host::parse(text) {
            Some(Host::Name(name)) => name.to_ascii(),
            Some(Host::Address(address)) => address.to_string(),
            None => String::new(),
        };
        for (text, expected) in [
            ("shop_db_1", "shop_db_1."),
            ("3f4e8a1b9c2d", "3f4e8a1b9c2d."),
            ("DB.shop_default.", "db.shop_default."),
            ("xn--bcher-kva.test", "xn--bcher-kva.test."),
            ("[::ffff:10.0.0.1]", "10.0.0.1"),
        ] {
            assert_eq!(shown(text), expected);
        }
        for text in [
            "",
            ".",
            "bücher.test",
            "a..b",
            "a b",
            "/run/a.sock",
            "db:80",
            &"a".repeat(64),
            &"abc.".repeat(64),
        ] {
            assert_eq!(shown(text), "", "{text}");
        }
    }
}
