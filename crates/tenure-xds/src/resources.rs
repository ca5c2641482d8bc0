//! The types of resources, and the two that depend only on the name of a service: its cluster and its listener.

use bytes::Bytes;
use prost::Message;

use crate::proto;

const MANAGER_URL: &str =
    "type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";
const ROUTER_URL: &str = "type.googleapis.com/envoy.extensions.filters.http.router.v3.Router";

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

/// A cluster with round robin, whose endpoints arrive on the same stream.
pub(crate) fn cluster(name: &str) -> Bytes {
    let source = proto::ConfigSource {
        ads: Some(proto::Empty {}),
        resource_api_version: proto::ApiVersion::V3.into(),
    };
    // By default, Envoy ignores health if less than half of the endpoints are healthy.
    let healthy_panic_threshold = Some(proto::Percent { value: 0.0 });
    let cluster = proto::Cluster {
        name: name.to_owned(),
        r#type: proto::DiscoveryType::Eds.into(),
        eds_cluster_config: Some(proto::EdsClusterConfig { eds_config: Some(source) }),
        common_lb_config: Some(proto::CommonLbConfig { healthy_panic_threshold }),
    };
    cluster.encode_to_vec().into()
}

/// The listener that gRPC requests for `xds:///NAME`. It routes all calls to the cluster of the same name.
pub(crate) fn listener(name: &str) -> Bytes {
    let route = proto::Route {
        r#match: Some(proto::RouteMatch { prefix: Some(String::new()) }),
        route: Some(proto::RouteAction { cluster: name.to_owned() }),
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
