//! The cluster to which each listener of a stream routes. It has the name of the service, except for grpc-java.
//!
//! grpc-java takes an assignment without healthy endpoints for a failed lookup, and keeps calling the previous endpoints. So its listener
//! then moves to an *alias*: a new cluster with the same assignment, which has no previous endpoints. Each alias has a new name, because
//! grpc-java keeps the balancer of an unused cluster for a while.

use std::collections::BTreeMap;

use prost::Message;

use crate::{proto::AssignmentSummary, resources};

/// By service.
#[derive(Default)]
pub(crate) struct Routes(BTreeMap<String, Route>);

struct Route {
    alias: String,
    may_have_endpoints: bool,
}

impl Routes {
    pub(crate) fn cluster<'a>(&'a self, service: &'a str) -> &'a str {
        self.0.get(service).map_or(service, |route| &route.alias)
    }

    /// Notes an assignment that is being sent. Returns whether a route has changed.
    pub(crate) fn follow(&mut self, assignment: &[u8], version: &str) -> bool {
        let AssignmentSummary { cluster_name: service, localities } =
            AssignmentSummary::decode(assignment).expect("this crate has encoded it");
        let has_healthy = localities.iter().any(|one| one.load_balancing_weight.is_some());
        match self.0.get_mut(&service) {
            Some(route) if has_healthy || !route.may_have_endpoints => route.may_have_endpoints = has_healthy,
            None if has_healthy => {}
            _ => {
                let alias = resources::alias(&service, version);
                self.0.insert(service, Route { alias, may_have_endpoints: false });
                return true;
            }
        }
        false
    }

    /// Keeps an alias that the client has from an earlier stream. Returns whether the cluster is one.
    pub(crate) fn resume(&mut self, cluster: &str) -> bool {
        let Some(service) = resources::service_of_alias(cluster) else { return false };
        let route = Route { alias: cluster.to_owned(), may_have_endpoints: true };
        self.0.entry(service.to_owned()).or_insert(route);
        true
    }

    pub(crate) fn forget(&mut self, service: &str) {
        self.0.remove(service);
    }
}
