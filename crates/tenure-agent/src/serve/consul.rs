//! The part of Consul's HTTP API that service discovery and configuration use. docs/guides/integrations.md lists the differences.

pub(super) mod agent;
pub(super) mod catalog;
pub(super) mod kv;
mod query;
mod view;

use hyper::{Method, StatusCode};

use super::problem::Problem;

/// Why a request below `/v1/` has no route.
pub(super) fn unsupported(method: &Method, path: &str) -> Problem {
    let has = |prefixes: &[&str]| prefixes.iter().any(|prefix| path.starts_with(prefix));
    let text = match () {
        () if has(&["/v1/kv", "/v1/txn"]) && method != Method::GET => {
            let text = "writes to Consul's KV store are not supported; use `tenure config set`, or /api/v1/config/APP";
            return Problem::new(StatusCode::METHOD_NOT_ALLOWED, text);
        }
        () if has(&["/v1/session"]) => {
            "Consul's sessions are not supported; for locks, use `tenure lock` or a client of the cluster"
        }
        () if has(&["/v1/acl", "/v1/agent/token"]) => {
            "Consul's ACLs are not supported; the agent has four tokens of its own"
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
        () if has(&["/v1/catalog/register", "/v1/catalog/deregister"]) => {
            "writes to Consul's catalog are not supported; use /v1/agent/service/register and /v1/agent/service/deregister/ID"
        }
        () if has(&["/v1/agent/check/register", "/v1/agent/check/deregister"]) => {
            "separate checks are not supported; send them with their service to /v1/agent/service/register"
        }
        () => "this part of Consul's API is not supported; /api/v1/openapi.yaml lists the routes",
    };
    Problem::new(StatusCode::NOT_IMPLEMENTED, text)
}
