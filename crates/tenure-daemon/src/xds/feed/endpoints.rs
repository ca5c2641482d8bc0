//! Converts the instances of a service to xDS endpoints, which have an IP address, a port, a health and a weight.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use tenure_agent::services::{STOPPING, State};
use tenure_xds::{Endpoint, Health};

use super::hosts::{Hosts, Lookup};
use crate::{
    copies::instance::{CheckedInstance, weight},
    local::NODE_MAINTENANCE,
};

/// What the last conversion has found.
#[derive(Default)]
pub(super) struct Endpoints {
    pub(super) instances: Vec<Arc<CheckedInstance>>,
    pub(super) has_healthy: bool,
    /// There are instances, and all of them report that they want no traffic.
    pub(super) has_only_failures: bool,
    /// The host name of a healthy instance was never resolved.
    pub(super) lacks_addresses: bool,
    /// The first lookup of a host name has not ended.
    pub(super) awaits_lookup: bool,
    has_unusable: bool,
    lookups: BTreeMap<String, Arc<Lookup>>,
    /// The ID and the revision of each healthy instance with a host name.
    resolved_for: BTreeSet<(String, i64)>,
}

impl Endpoints {
    pub(super) fn replace(
        &mut self,
        instances: Vec<Arc<CheckedInstance>>,
        hosts: &mut Hosts,
    ) -> Vec<Endpoint> {
        // It keeps the lookups alive until they are taken over.
        let old = mem::take(self);
        let mut endpoints = Vec::new();
        for one in &instances {
            let address = one.record.address.trim_matches(['[', ']']).parse::<IpAddr>();
            let (addresses, port) = match (address, one.record.port) {
                (Ok(address), Some(port @ 1..)) => (vec![address.to_canonical()], port),
                (Err(_), Some(port @ 1..)) if is_host_name(&one.record.address) => {
                    (self.resolve(one, &old, hosts), port)
                }
                _ => {
                    if !mem::replace(&mut self.has_unusable, true) && !old.has_unusable {
                        tracing::warn!(service = ?one.service, id = ?one.id, "xDS omits instances without a port or a valid host");
                    }
                    continue;
                }
            };
            let health = health(one);
            let weight = weight(one).into();
            endpoints.extend(servers(addresses).into_iter().map(|(ip, fallbacks)| Endpoint {
                address: SocketAddr::new(ip, port),
                fallbacks,
                health,
                weight,
            }));
        }
        self.has_healthy = endpoints.iter().any(|one| one.health == Health::Healthy);
        self.has_only_failures = !instances.is_empty()
            && instances.iter().all(|one| matches!(one.state, State::Critical | State::Maintenance));
        self.instances = instances;
        endpoints
    }

    fn resolve(&mut self, one: &CheckedInstance, old: &Endpoints, hosts: &mut Hosts) -> Vec<IpAddr> {
        let lookup = hosts.follow(&one.record.address, &one.service);
        let addresses = lookup.addresses();
        self.awaits_lookup |= addresses.is_none();
        if one.state == State::Healthy {
            let registration = (one.id.clone(), one.revisions.modify);
            // A container that restarts can keep its name, and get another address.
            if addresses.is_some() && !old.resolved_for.contains(&registration) {
                lookup.repeat();
            }
            self.resolved_for.insert(registration);
            self.lacks_addresses |= addresses.as_ref().is_none_or(Vec::is_empty);
        }
        self.lookups.insert(one.record.address.clone(), lookup);
        addresses.unwrap_or_default()
    }
}

fn health(one: &CheckedInstance) -> Health {
    match one.state {
        State::Healthy => Health::Healthy,
        State::Maintenance => Health::Draining,
        State::Critical if one.record.output == STOPPING => Health::Draining,
        State::Critical if one.states.iter().any(|check| *check.id == *NODE_MAINTENANCE) => Health::Draining,
        State::Critical | State::Late => Health::Unhealthy,
    }
}

/// Groups the addresses of a host into a first address and its fallbacks. A server may listen on only one family, and its check passes
/// if either works. So the IPv6 addresses are divided among the IPv4 addresses.
fn servers(addresses: Vec<IpAddr>) -> Vec<(IpAddr, Vec<IpAddr>)> {
    let (v4, v6): (Vec<_>, Vec<_>) = addresses.into_iter().partition(IpAddr::is_ipv4);
    if v4.is_empty() {
        return v6.into_iter().map(|ip| (ip, Vec::new())).collect();
    }
    let fallbacks = |index| v6.iter().copied().skip(index).step_by(v4.len()).collect();
    v4.iter().enumerate().map(|(index, ip)| (*ip, fallbacks(index))).collect()
}

fn is_host_name(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv6_addresses_are_fallbacks_if_the_host_has_others() {
        for (addresses, expected) in [
            ("127.0.0.1 ::1", "[(127.0.0.1, [::1])]"),
            ("127.0.0.1 127.0.0.2 ::1 ::2 ::3", "[(127.0.0.1, [::1, ::3]), (127.0.0.2, [::2])]"),
            ("::1 ::2", "[(::1, []), (::2, [])]"),
        ] {
            let addresses = addresses.split(' ').map(|ip| ip.parse().unwrap()).collect();
            assert_eq!(format!("{:?}", servers(addresses)), expected);
        }
    }
}
