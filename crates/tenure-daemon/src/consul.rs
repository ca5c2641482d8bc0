//! The part of Consul's HTTP API for services, nodes, keys and sessions. docs/reference/consul.md lists the differences.

pub(super) mod agent;
pub(super) mod catalog;
pub(super) mod checks;
pub(super) mod external;
pub(crate) mod external_nodes;
pub(super) mod external_sessions;
mod filter;
pub(super) mod kv;
mod long_output;
pub(super) mod membership;
pub(super) mod nodes;
mod query;
mod reads;
mod selection;
pub(super) mod service;
pub(super) mod session;
pub(super) mod session_invalidation;
mod snapshot;
pub(super) mod txn;
mod view;

use hyper::StatusCode;

use super::problem::Problem;

/// Why a request below `/v1/` has no route.
pub(super) fn unsupported(path: &str) -> Problem {
    let has = |prefixes: &[&str]| prefixes.iter().any(|prefix| path.starts_with(prefix));
    let ends_in_name =
        has(&["/v1/session/", "/v1/catalog/node/", "/v1/health/node/", "/v1/agent/force-leave/"]);
    if ends_in_name
        && ["/renew/", "/destroy/", "/info/", "/node/", "/force-leave/"].iter().any(|end| path.ends_with(end))
    {
        return Problem::invalid("Missing session or node name");
    }
    let text = match () {
        () if has(&["/v1/acl", "/v1/agent/token"]) => {
            "Consul's ACLs are not supported; the agent has tokens of its own"
        }
        () if has(&[
            "/v1/connect",
            "/v1/agent/connect",
            "/v1/health/connect",
            "/v1/catalog/connect",
            "/v1/discovery-chain",
        ]) =>
        {
            "Consul Connect is not supported"
        }
        () if has(&["/v1/agent/metrics"]) => "Consul's metrics are not supported; use /metrics",
        () if has(&["/v1/agent/host"]) => "Consul's report about the host is not supported",
        () if has(&["/v1/agent/join"]) => "joining over HTTP is not supported; an agent uses its --endpoints",
        () if has(&["/v1/event"]) => "Consul's events are not supported; watch a key instead",
        () if has(&["/v1/query"]) => "Consul's prepared queries are not supported",
        () if has(&["/v1/snapshot"]) => "Consul's snapshots are not supported; use `tenure snapshot`",
        () => "this part of Consul's API is not supported; /api/v1/openapi.yaml lists the routes",
    };
    Problem::new(StatusCode::NOT_IMPLEMENTED, text)
}
