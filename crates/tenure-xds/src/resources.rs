//! The types of resources, and the two that depend only on names: clusters and listeners.

use bytes::Bytes;
use prost::Message;

use crate::proto;

const MANAGER_URL: &str =
    "type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";
const HTTP_OPTIONS_URL: &str = "type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions";
const ROUTER_URL: &str = "type.googleapis.com/envoy.extensions.filters.http.router.v3.Router";

/// A request fails if the instance closes its idle connection at that moment. gunicorn does so after 2 s, so Envoy must be earlier.
const IDLE_TIMEOUT: proto::Duration = proto::Duration { seconds: 1 };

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
    let service_name = service_of_alias(name).unwrap_or_default().to_owned();
    let cluster = proto::Cluster {
        name: name.to_owned(),
        r#type: proto::DiscoveryType::Eds.into(),
        eds_cluster_config: Some(proto::EdsClusterConfig { eds_config: Some(source), service_name }),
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
