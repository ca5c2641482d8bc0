//! Checks and converts the requests of `tenure.v1`. Each refusal names the rule and the limit.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use tenure_proto::leases as pb;
use tenure_replica::input::{LeaseQuery, LeaseState, PageEnd, QueuePlace, QueueQuery};
use tenure_state::command::{Flaw, LeaseDetails, LeaseTerms, NewLease, Valid};
use tenure_state::ids::{LeaseId, Nanos};
use tonic::{Code, Status};

use crate::edge::draw_lease_id;

/// The largest number of leases, IDs or keys in one message.
const BATCH_MAX: usize = 10_000;
const TTL_MIN_MS: u64 = 100;
/// The longest TTL, grace period and lifetime. The longest TTL of etcd's API is the same.
const TIME_MAX_MS: u64 = 9_000_000_000_000;
/// The longest holder and reason.
const TEXT_BYTES_MAX: usize = 256;

fn invalid(message: String) -> Status {
    Status::new(Code::InvalidArgument, format!("tenure: {message}"))
}

fn check_count(count: usize, what: &str, max: usize) -> Result<(), Status> {
    if count > max {
        return Err(invalid(format!("{count} {what} in one request; the maximum is {max}")));
    }
    Ok(())
}

/// The leases to grant, in the order of the request. For an invalid one, the reason.
pub(super) fn grants(
    request: pb::GrantRequest,
    request_bytes: usize,
    request_bytes_max: usize,
) -> Result<Vec<Result<Valid<NewLease>, String>>, Status> {
    check_count(request_bytes, "bytes", request_bytes_max)?;
    check_count(request.leases.len(), "leases", BATCH_MAX)?;
    check_count(request.leases.iter().map(|lease| lease.keys.len()).sum(), "keys", BATCH_MAX)?;
    Ok(request.leases.into_iter().map(new_lease).collect())
}

fn new_lease(lease: pb::NewLease) -> Result<Valid<NewLease>, String> {
    let pb::NewLease {
        id,
        ttl_ms,
        holder,
        parent,
        grace_ms,
        resource,
        value,
        only_if_free,
        keys,
        lifetime_ms,
        forget,
        reserved,
    } = lease;
    let ttl = time("ttl_ms", ttl_ms, TTL_MIN_MS)?;
    let grace = time("grace_ms", grace_ms, 0)?;
    let lifetime = time("lifetime_ms", lifetime_ms, TTL_MIN_MS)?;
    if ttl.is_zero() && parent == 0 {
        return Err(format!("ttl_ms is 0; the minimum is {TTL_MIN_MS} for a lease without a parent"));
    }
    if ttl.is_zero() && !(grace.is_zero() && lifetime.is_zero()) {
        return Err("grace_ms and lifetime_ms need ttl_ms; without it, the lease ends with its parent".into());
    }
    check_text("holder", &holder)?;
    check_resource(&resource)?;
    if resource.is_empty() && (only_if_free || !value.is_empty()) {
        return Err("value and only_if_free need a resource".to_owned());
    }
    let id = if id == 0 { draw_lease_id() } else { LeaseId(id) };
    let details = LeaseDetails { holder, user: String::new(), resource, grace, lifetime, forget, reserved };
    let lease = NewLease {
        terms: LeaseTerms { parent: LeaseId(parent), ..LeaseTerms::new(id, ttl).with(details) },
        claim: value,
        only_if_free,
        keys: keys.iter().map(|pair| (pair.key.clone(), pair.value.clone())).collect(),
    };
    lease.validate().map_err(|flaw| match flaw {
        Flaw::EmptyKey => "keys must not be empty".to_owned(),
        Flaw::RepeatedKey(at) => format!("key {} occurs twice", String::from_utf8_lossy(&keys[at].key)),
        other => other.to_string(),
    })
}

/// 0 means that the field is not set.
fn time(field: &str, ms: u64, min: u64) -> Result<Nanos, String> {
    if (1..min).contains(&ms) {
        return Err(format!("{field} is {ms}; the minimum is {min}"));
    }
    if ms > TIME_MAX_MS {
        return Err(format!("{field} is {ms}; the maximum is {TIME_MAX_MS}"));
    }
    Ok(Nanos::from_millis(ms))
}

fn check_text(field: &str, text: &str) -> Result<(), String> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(format!("{field} has {} bytes; the maximum is {TEXT_BYTES_MAX}", text.len()));
    }
    Ok(())
}

/// A resource may start with a slash, as many keys do. The locks of etcd's clients can have any name, so only grants are checked.
fn check_resource(resource: &[u8]) -> Result<(), String> {
    let relative = resource.strip_prefix(b"/").unwrap_or(resource);
    if !resource.is_empty() && relative.split(|byte| *byte == b'/').any(<[u8]>::is_empty) {
        let resource = String::from_utf8_lossy(resource);
        return Err(format!("resource {resource} has an empty segment; write it like locks/orders"));
    }
    Ok(())
}

fn lease_ids(ids: Vec<i64>) -> Result<Vec<LeaseId>, Status> {
    check_count(ids.len(), "IDs", BATCH_MAX)?;
    Ok(ids.into_iter().map(LeaseId).collect())
}

/// The leases to renew, and their new TTL.
pub(super) fn keep_alive(request: pb::KeepAliveRequest) -> Result<(Vec<LeaseId>, Option<Nanos>), Status> {
    let pb::KeepAliveRequest { ids, ttl_ms } = request;
    let ttl = time("ttl_ms", ttl_ms, TTL_MIN_MS).map_err(invalid)?;
    Ok((lease_ids(ids)?, Some(ttl).filter(|ttl| !ttl.is_zero())))
}

/// The leases to revoke, and the reason.
pub(super) fn revoke(request: pb::RevokeRequest) -> Result<(Vec<LeaseId>, String), Status> {
    let pb::RevokeRequest { ids, reason } = request;
    check_text("reason", &reason).map_err(invalid)?;
    Ok((lease_ids(ids)?, reason))
}

pub(super) fn list(request: pb::ListRequest) -> Result<LeaseQuery, Status> {
    let pb::ListRequest {
        ids,
        resource,
        holder,
        key_prefix,
        ended,
        keys,
        limit,
        page,
        parent,
        with_claims,
        state,
        holder_prefix,
        counts,
    } = request;
    if counts && ended {
        return Err(invalid("counts cannot be combined with ended".to_owned()));
    }
    Ok(LeaseQuery {
        ids: lease_ids(ids)?,
        resource,
        holder,
        holder_prefix,
        state: lease_state(state, ended)?,
        key_prefix,
        parent: LeaseId(parent),
        with_claims,
        ended,
        keys,
        counts,
        is_brief: false,
        passed: BTreeSet::new(),
        limit: page_limit(limit)?,
        after: place(&page)?,
    })
}

pub(super) fn queues(request: pb::ListQueuesRequest) -> Result<QueueQuery, Status> {
    let pb::ListQueuesRequest { prefix, contended, limit, page } = request;
    let from = match page.split_first_chunk() {
        _ if page.is_empty() => None,
        _ if !contended => Some(QueuePlace { claim_count: 0, resource: page }),
        Some((count, resource)) => Some(QueuePlace {
            claim_count: !u32::from_be_bytes(*count) as usize,
            resource: page.slice_ref(resource),
        }),
        None => return Err(invalid_page()),
    };
    Ok(QueueQuery { prefix, contended, limit: page_limit(limit)?, from })
}

fn lease_state(number: i32, ended: bool) -> Result<Option<LeaseState>, Status> {
    let state = pb::State::try_from(number).map_err(|_| invalid(format!("state {number} is unknown")))?;
    Ok(Some(match (state, ended) {
        (pb::State::Unspecified, _) => return Ok(None),
        (pb::State::Active, false) => LeaseState::Active,
        (pb::State::Pending, false) => LeaseState::Pending,
        (pb::State::Late, false) => LeaseState::Late,
        (pb::State::Expired, true) => LeaseState::Expired,
        (pb::State::Revoked, true) => LeaseState::Revoked,
        (_, false) => return Err(invalid(format!("state {} needs ended", state.as_str_name()))),
        (_, true) => {
            return Err(invalid(format!("state {} cannot be combined with ended", state.as_str_name())));
        }
    }))
}

fn page_limit(limit: u32) -> Result<usize, Status> {
    match limit as usize {
        0 => Ok(BATCH_MAX),
        limit if limit > BATCH_MAX => Err(invalid(format!("limit is {limit}; the maximum is {BATCH_MAX}"))),
        limit => Ok(limit),
    }
}

fn place(page: &[u8]) -> Result<Option<PageEnd>, Status> {
    match page.as_chunks() {
        ([], []) => Ok(None),
        ([rank], []) => Ok(Some(i64::from_be_bytes(*rank).into())),
        ([rank, tied], []) => Ok(Some(PageEnd {
            rank: i64::from_be_bytes(*rank),
            tied: Some(LeaseId(i64::from_be_bytes(*tied))),
        })),
        _ => Err(invalid_page()),
    }
}

fn invalid_page() -> Status {
    invalid("page must be the next_page of an earlier response".to_owned())
}

/// The IDs and the key prefix to watch, and the position to start after.
pub(super) fn watch(request: pb::WatchRequest) -> Result<(Arc<BTreeSet<LeaseId>>, Bytes, u64), Status> {
    let pb::WatchRequest { ids, key_prefix, after } = request;
    Ok((Arc::new(lease_ids(ids)?.into_iter().collect()), key_prefix, after))
}

#[cfg(test)]
mod tests;
