//! The types of resources, and the two that depend only on names: clusters and listeners.

use bytes::Bytes;
use prost::Message;

use crate::proto;

const MANAGER_URL: &str =
    "type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";
const HTTP_OPTIONS_URL: &str = "type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions";
const ROUTER_URL: &str = "type.googleapis.com/envoy.extensions.filters.http.router.v3.Router";

/// A request fails if the instance closes its idle connection at that moment. gunicorn does so after 2 s, so Envoy must be earlier.
/// Before 1.38, Envoy also applies this timeout while it connects, and TCP repeats a lost first packet only after 1 s.
const IDLE_TIMEOUT: proto::Duration = proto::Duration { seconds: 1, nanos: 500_000_000 };

/// Circuit breakers cannot be turned off. This is the largest threshold that fits the signed 32 bits of Java.
const UNLIMITED: Option<proto::UInt32Value> = Some(proto::UInt32Value { value: i32::MAX.cast_unsigned() });

const VERSION_BYTES_MAX: usize = 64;

/// A type of resources.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Clusters,
    Endpoints,
    Listeners,
}

impl Kind {
    /// In the order in which the specification wants updates to be sent.
    pub const ALL: [Kind; 3] = [Kind::Clusters, Kind::Endpoints, Kind::Listeners];

    pub fn from_type_url(url: &str) -> Option<Kind> {
        Kind::ALL.into_iter().find(|kind| kind.type_url() == url)
    }

    pub fn type_url(self) -> &'static str {
        match self {
            Kind::Clusters => "type.googleapis.com/envoy.config.cluster.v3.Cluster",
            Kind::Endpoints => "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment",
            Kind::Listeners => "type.googleapis.com/envoy.config.listener.v3.Listener",
        }
    }

    /// For logs and metrics.
    pub fn label(self) -> &'static str {
        match self {
            Kind::Clusters => "cds",
            Kind::Endpoints => "eds",
            Kind::Listeners => "lds",
        }
    }
}

/// Another name for the cluster of a service. No service has a slash in its name.
pub(crate) fn alias(service: &str, version: &str) -> String {
    format!("{service}/{version}")
}

pub(crate) fn service_of_alias(cluster: &str) -> Option<&str> {
    let (service, version) = cluster.split_once('/')?;
    (version.len() <= VERSION_BYTES_MAX).then_some(service)
}

/// A cluster with round robin, whose endpoints arrive on the same stream.
pub(crate) fn cluster(name: &str) -> Bytes {
    let source = proto::ConfigSource {
        ads: Some(proto::Empty {}),
        resource_api_version: proto::ApiVersion::V3.into(),
    };
    // By default, Envoy ignores health if less than half of the endpoints are healthy.
    let healthy_panic_threshold = Some(proto::Percent { value: 0.0 });
    // By default, Envoy and gRPC refuse more than 1,024 open requests for a cluster, and Envoy more than 3 retries at a time.
    let thresholds = proto::Thresholds {
        max_connections: UNLIMITED,
        max_pending_requests: UNLIMITED,
        max_requests: UNLIMITED,
        max_retries: UNLIMITED,
    };
    let service_name = service_of_alias(name).unwrap_or_default().to_owned();
    let cluster = proto::Cluster {
        name: name.to_owned(),
        r#type: proto::DiscoveryType::Eds.into(),
        eds_cluster_config: Some(proto::EdsClusterConfig { eds_config: Some(source), service_name }),
        circuit_breakers: Some(proto::CircuitBreakers { thresholds: vec![thresholds] }),
        common_lb_config: Some(proto::CommonLbConfig { healthy_panic_threshold }),
        typed_extension_protocol_options: Some(http_options()),
    };
    cluster.encode_to_vec().into()
}

fn http_options() -> proto::ProtocolOptionsEntry {
    let options = proto::HttpProtocolOptions {
        common_http_protocol_options: Some(proto::CommonHttpProtocolOptions {
            idle_timeout: Some(IDLE_TIMEOUT),
        }),
        explicit_http_config: Some(proto::ExplicitHttpConfig {
            http_protocol_options: Some(proto::Empty {}),
        }),
    };
    proto::ProtocolOptionsEntry {
        key: HTTP_OPTIONS_URL.trim_start_matches("type.googleapis.com/").to_owned(),
        value: Some(any(HTTP_OPTIONS_URL, options.encode_to_vec().into())),
    }
}

/// The listener that gRPC requests for `xds:///NAME`. It routes all calls to one cluster.
pub(crate) fn listener(name: &str, cluster: &str) -> Bytes {
    let route = proto::Route {
        r#match: Some(proto::RouteMatch { prefix: Some(String::new()) }),
        route: Some(proto::RouteAction { cluster: cluster.to_owned() }),
    };
    let host =
        proto::VirtualHost { name: name.to_owned(), domains: vec!["*".to_owned()], routes: vec![route] };
    let router =
        proto::HttpFilter { name: "router".to_owned(), typed_config: Some(any(ROUTER_URL, Bytes::new())) };
    let manager = proto::HttpConnectionManager {
        route_config: Some(proto::RouteConfiguration { name: name.to_owned(), virtual_hosts: vec![host] }),
        http_filters: vec![router],
    };
    let api = proto::ApiListener { api_listener: Some(any(MANAGER_URL, manager.encode_to_vec().into())) };
    proto::Listener { name: name.to_owned(), api_listener: Some(api) }.encode_to_vec().into()
}

pub(crate) fn any(type_url: &'static str, value: Bytes) -> proto::Any {
    proto::Any { type_url: type_url.into(), value }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_does_not_limit_open_requests() {
        let breakers = proto::Cluster::decode(cluster("web")).unwrap().circuit_breakers.unwrap();
        let proto::Thresholds { max_connections, max_pending_requests, max_requests, max_retries } =
            breakers.thresholds[0];
        for limit in [max_connections, max_pending_requests, max_requests, max_retries] {
            assert_eq!(i32::try_from(limit.unwrap().value), Ok(i32::MAX));
        }
    }

    #[test]
    fn idle_connections_end_after_a_repeated_syn_and_before_gunicorn_closes_them() {
        let entry = proto::Cluster::decode(cluster("web")).unwrap().typed_extension_protocol_options.unwrap();
        let options = proto::HttpProtocolOptions::decode(entry.value.unwrap().value).unwrap();
        let timeout = options.common_http_protocol_options.unwrap().idle_timeout.unwrap();
        let timeout_ms = timeout.seconds * 1000 + i64::from(timeout.nanos) / 1_000_000;
        assert!((1250..=1750).contains(&timeout_ms), "{timeout_ms}");
    }
}
