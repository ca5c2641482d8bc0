//! The agent's own HTTP API under `/api/v1/`, as opposed to Consul's API. It returns the same JSON that the commands print. This file
//! has what its handlers share.

pub(super) mod agent;
pub(super) mod caches;
pub(super) mod changes;
mod check;
pub(super) mod clients;
pub(super) mod cluster;
pub(super) mod config;
pub(super) mod consul_sessions;
pub(super) mod events;
pub(super) mod holds;
pub(super) mod jobs;
pub(super) mod keys;
pub(super) mod leases;
pub(super) mod locks;
pub(super) mod nodes;
pub(super) mod pools;
pub(super) mod problems;
pub(super) mod removals;
pub(super) mod search;
mod secrets;
pub(super) mod services;
pub(super) mod sessions;
pub(super) mod summary;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hyper::header::{ETAG, HeaderValue, IF_MATCH, IF_NONE_MATCH};
use tenure_client::{LeaseId, limits::TEXT_BYTES_MAX};

use super::{
    http::call::{Builder, Call, Response, too_long},
    problem::{Problem, Result},
};

/// The body of an action that can have a reason.
async fn reason(call: &mut Call) -> Result<String> {
    let mut fields = call.fields().await?;
    let reason: String = fields.or_default("reason")?;
    if reason.len() > TEXT_BYTES_MAX {
        return Err(fields.invalid("reason", too_long()));
    }
    fields.finish().map(|()| reason)
}

/// The revision that a change is based on. 0 means that there must be nothing yet.
fn expected_revision(call: &Call) -> Result<Option<i64>> {
    let text = |name| call.headers.get(name).map(|value| value.to_str().unwrap_or_default().trim());
    match (text(IF_MATCH), text(IF_NONE_MATCH)) {
        (None, None) => Ok(None),
        (None, Some("*")) => Ok(Some(0)),
        (_, Some(_)) => Err(Problem::invalid("header If-None-Match: use * without If-Match")),
        // Proxies that compress a response make its tag weak.
        (Some(tag), None) => (tag.trim_start_matches("W/").trim_matches('"').parse().map(Some))
            .map_err(|_| Problem::invalid("header If-Match: use the ETag of a response")),
    }
}

/// The lease that the caller has seen. A change is refused if it is no longer that of its target.
fn expected_lease(call: &Call) -> Result<Option<LeaseId>> {
    call.query.parsed("lease")
}

/// Only for times that people read.
fn now_unix_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_millis() as i64)
}

fn with_tag(response: Response, revision: i64) -> Response {
    response.with(ETAG, HeaderValue::try_from(format!("\"{revision}\"")).expect("it is a number"))
}

/// For a response from a copy: for how long the cluster may have had newer data.
fn with_age(response: Response, age: Duration) -> Response {
    response.with("tenure-age-ms", age.as_millis() as u64)
}
