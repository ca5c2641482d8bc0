//! Finds the node or the service that has an IP address, for PTR queries.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use hickory_proto::rr::Name;
use ipnet::IpNet;

use super::{question::Domain, style::Style};
use crate::{copies::catalog::List, records::member::Member};

/// For each address, a name and the label after it: `node` or `service`.
#[derive(Default)]
pub(super) struct Owners(BTreeMap<IpAddr, (Box<str>, &'static str)>);

impl Owners {
    /// Nodes take precedence. Health does not matter.
    pub(super) fn of<'a>(list: &'a List, nodes: impl Iterator<Item = &'a Arc<Member>>) -> Owners {
        let nodes = nodes.map(|node| (&node.record.address, &node.record.name, "node"));
        let services = list.instances().map(|one| (&one.record.address, &one.service, "service"));
        let mut owners = BTreeMap::new();
        for (address, name, kind) in nodes.chain(services) {
            if let Ok(address) = address.parse() {
                owners.entry(address).or_insert_with(|| (name.as_str().into(), kind));
            }
        }
        Owners(owners)
    }

    /// The name of a network must exist if it has addresses, or resolvers do not ask for them (RFC 8020).
    pub(super) fn has_any_in(&self, network: IpNet) -> bool {
        self.0.range(network.network()..=network.broadcast()).next().is_some()
    }

    /// `None` unless the network is a single address.
    pub(super) fn name(&self, network: IpNet, style: Style) -> Option<Name> {
        let (name, kind) = self.0.get(&network.addr()).filter(|_| network == network.addr().into())?;
        style.full_name(Domain::CONSUL, name, kind)
    }
}
