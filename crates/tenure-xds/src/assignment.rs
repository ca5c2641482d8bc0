//! Encodes the endpoints of a service. Clients reject a whole assignment for one invalid endpoint, so any input gives a valid result.

use std::{
    cmp::Reverse,
    collections::BTreeSet,
    mem,
    net::{IpAddr, SocketAddr},
};

use bytes::Bytes;
use prost::Message;

use crate::proto;

/// Weights with a larger sum are scaled down. It leaves room to round small ones up to 1, within the signed 32 bits of Java.
const WEIGHT_SUM_MAX: u64 = 1 << 30;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    pub address: SocketAddr,
    /// Other addresses of the same server, with the same port. Clients try them if they cannot connect to the first one.
    pub fallbacks: Vec<IpAddr>,
    pub health: Health,
    pub weight: u32,
}

/// From best to worst. Only healthy endpoints get new requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    Healthy,
    Draining,
    Unhealthy,
}

/// Returns a `ClusterLoadAssignment`, whose bytes do not depend on the order of the endpoints.
///
/// Endpoints without a port are left out, and those with weight 0 drain. Of several with the same address, the one with the best health
/// and then the highest weight counts.
pub fn assignment(name: &str, mut endpoints: Vec<Endpoint>) -> Bytes {
    endpoints.retain(|one| one.address.port() != 0);
    for one in &mut endpoints {
        one.address = SocketAddr::new(one.address.ip().to_canonical(), one.address.port());
        if one.weight == 0 {
            one.health = one.health.max(Health::Draining);
        }
    }
    endpoints.sort_unstable_by(|a, b| rank(a).cmp(&rank(b)));
    endpoints.dedup_by_key(|one| one.address);
    remove_repeated_fallbacks(&mut endpoints);
    scale_weights(&mut endpoints);
    endpoints.sort_unstable_by_key(|one| (one.weight, one.address));
    let localities = endpoints.chunk_by(|a, b| a.weight == b.weight).map(locality).collect();
    proto::ClusterLoadAssignment { cluster_name: name.to_owned(), endpoints: localities }
        .encode_to_vec()
        .into()
}

/// grpc-java ignores fallbacks by default, so it gets each as an endpoint. It calls only those to which it can connect.
pub(crate) fn with_fallbacks_as_endpoints(assignment: Bytes) -> Bytes {
    let mut decoded = proto::ClusterLoadAssignment::decode(assignment).expect("this crate has encoded it");
    for locality in &mut decoded.endpoints {
        let mut added = Vec::new();
        for one in &mut locality.lb_endpoints {
            let endpoint = one.endpoint.as_mut().expect("`to_proto` sets it");
            for proto::AdditionalAddress { address } in mem::take(&mut endpoint.additional_addresses) {
                let endpoint = Some(proto::Endpoint { address, additional_addresses: Vec::new() });
                added.push(proto::LbEndpoint { endpoint, ..*one });
            }
        }
        locality.lb_endpoints.append(&mut added);
    }
    decoded.encode_to_vec().into()
}

/// The best endpoint of an address comes first.
fn rank(one: &Endpoint) -> impl Ord {
    (one.address, one.health, Reverse(one.weight), Reverse(&one.fallbacks))
}

/// gRPC rejects an assignment that has any address twice. The endpoints must be sorted by address.
fn remove_repeated_fallbacks(endpoints: &mut [Endpoint]) {
    let mut used = BTreeSet::new();
    for index in 0..endpoints.len() {
        let mut fallbacks = mem::take(&mut endpoints[index].fallbacks);
        fallbacks.retain(|ip| {
            let address = SocketAddr::new(ip.to_canonical(), endpoints[index].address.port());
            endpoints.binary_search_by_key(&address, |one| one.address).is_err() && used.insert(address)
        });
        endpoints[index].fallbacks = fallbacks;
    }
}

fn scale_weights(endpoints: &mut [Endpoint]) {
    let sum: u64 = endpoints.iter().map(|one| u64::from(one.weight)).sum();
    let divisor = sum.div_ceil(WEIGHT_SUM_MAX).max(1);
    for one in endpoints {
        one.weight = (u64::from(one.weight) / divisor).max(1) as u32;
    }
}

/// Groups endpoints of the same weight. Envoy reads only the weights of endpoints, and gRPC's round robin only those of localities.
fn locality(endpoints: &[Endpoint]) -> proto::LocalityLbEndpoints {
    let weight = endpoints.iter().filter(|one| one.health == Health::Healthy).map(|one| one.weight).sum();
    proto::LocalityLbEndpoints {
        locality: Some(proto::Locality { sub_zone: format!("weight-{}", endpoints[0].weight) }),
        lb_endpoints: endpoints.iter().map(to_proto).collect(),
        // Envoy rejects 0. gRPC skips a locality that has no weight.
        load_balancing_weight: (weight > 0).then_some(proto::UInt32Value { value: weight }),
    }
}

fn to_proto(Endpoint { address, fallbacks, health, weight }: &Endpoint) -> proto::LbEndpoint {
    let with_port = |ip: IpAddr| {
        let socket = proto::SocketAddress { address: ip.to_string(), port_value: address.port().into() };
        Some(proto::Address { socket_address: Some(socket) })
    };
    let additional_addresses =
        fallbacks.iter().map(|ip| proto::AdditionalAddress { address: with_port(*ip) }).collect();
    let health = match health {
        Health::Healthy => proto::HealthStatus::Healthy,
        Health::Draining => proto::HealthStatus::Draining,
        Health::Unhealthy => proto::HealthStatus::Unhealthy,
    };
    proto::LbEndpoint {
        endpoint: Some(proto::Endpoint { address: with_port(address.ip()), additional_addresses }),
        health_status: health.into(),
        load_balancing_weight: Some(proto::UInt32Value { value: *weight }),
    }
}

#[cfg(test)]
mod tests {
    use super::{Health::*, *};

    fn encode(endpoints: &[(&str, Health, u32)]) -> Bytes {
        let endpoint = |&(addresses, health, weight): &(&str, _, _)| {
            let mut addresses = addresses.split(' ');
            let address = addresses.next().unwrap().parse().unwrap();
            Endpoint { address, fallbacks: addresses.map(|ip| ip.parse().unwrap()).collect(), health, weight }
        };
        assignment("web", endpoints.iter().map(endpoint).collect())
    }

    /// The weight of each locality, and those of its endpoints.
    fn weights(endpoints: &[(&str, Health, u32)]) -> Vec<(Option<u32>, Vec<u32>)> {
        let weights = |locality: proto::LocalityLbEndpoints| {
            let of_endpoints =
                locality.lb_endpoints.iter().map(|one| one.load_balancing_weight.unwrap().value);
            (locality.load_balancing_weight.map(|weight| weight.value), of_endpoints.collect())
        };
        proto::ClusterLoadAssignment::decode(encode(endpoints))
            .unwrap()
            .endpoints
            .into_iter()
            .map(weights)
            .collect()
    }

    #[test]
    fn a_locality_has_the_weight_of_its_healthy_endpoints() {
        let mut all = [
            ("[::1]:1", Healthy, 3),
            ("[::1]:2", Draining, 1),
            ("[::1]:3", Healthy, 3),
            ("[::1]:4", Unhealthy, 3),
        ];
        assert_eq!(weights(&all), [(None, vec![1]), (Some(6), vec![3, 3, 3])]);
        let before = encode(&all);
        all.reverse();
        assert_eq!(encode(&all), before);
    }

    #[test]
    fn the_best_endpoint_of_an_address_counts() {
        let best = ("192.0.2.1:80", Healthy, 2);
        for other in
            [(best.0, Unhealthy, 9), (best.0, Healthy, 0), ("[::ffff:192.0.2.1]:80", Healthy, 1), best]
        {
            assert_eq!(encode(&[other, best]), encode(&[best]));
        }
    }

    #[test]
    fn no_fallback_repeats_an_address() {
        let healthy = |all: &[&str]| encode(&Vec::from_iter(all.iter().map(|one| (*one, Healthy, 1))));
        let both = healthy(&["192.0.2.1:80 ::1"]);
        assert_ne!(both, healthy(&["192.0.2.1:80"]));
        assert_eq!(both, healthy(&["192.0.2.1:80", "192.0.2.1:80 ::1 ::1"]));
        assert_eq!(
            healthy(&["192.0.2.2:80 ::1 ::2", "192.0.2.1:80 ::1", "[::2]:80", "192.0.2.1:81 ::1"]),
            healthy(&["192.0.2.2:80", "192.0.2.1:80 ::1", "[::2]:80", "192.0.2.1:81 ::1"])
        );
    }

    #[test]
    fn no_port_or_weight_is_zero() {
        assert_eq!(encode(&[("[::1]:0", Healthy, 1)]), encode(&[]));
        assert_eq!(encode(&[("[::1]:1", Healthy, 0)]), encode(&[("[::1]:1", Draining, 1)]));
        assert_eq!(encode(&[("[::1]:1", Unhealthy, 0)]), encode(&[("[::1]:1", Unhealthy, 1)]));
    }

    #[test]
    fn large_weights_are_scaled_down() {
        let all = [("[::1]:1", Healthy, u32::MAX), ("[::1]:2", Healthy, u32::MAX), ("[::1]:3", Healthy, 1)];
        let large = u32::MAX / 8;
        assert_eq!(weights(&all), [(Some(1), vec![1]), (Some(2 * large), vec![large; 2])]);
    }
}
