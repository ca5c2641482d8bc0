//! Checks and converts the requests of `tenure.v1`. Each refusal names the rule and the limit.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use tenure_proto::leases as pb;
use tenure_proto::limits::{TEXT_BYTES_MAX, TTL_MS_MIN};
use tenure_replica::input::{
    KeyPrefixes, LeaseCursor, LeaseQuery, LeaseState, NamePart, PageEnd, QueuePlace, QueueQuery,
};
use tenure_state::caches::{self, PREFIX_BYTES_MAX, is_valid_prefix};
use tenure_state::command::{Break, Exit, Flaw, LeaseDetails, LeaseTerms, NewLease, Valid};
use tenure_state::ids::{LeaseId, Nanos, Revision};
use tonic::{Code, Status};

use super::secret::{self, Secret};
use crate::edge::random_lease_id;

/// The largest number of leases, IDs or keys in one message.
pub(super) const BATCH_MAX: usize = 10_000;
/// The longest TTL, grace period and lifetime. The longest TTL of etcd's API is the same.
const TIME_MAX_MS: u64 = 9_000_000_000_000;
/// The default for the lease of a cache.
const CACHE_TTL_MS: u64 = 2_000;

/// A lease to grant.
#[derive(Debug)]
pub(super) struct Asked {
    pub(super) lease: Valid<NewLease>,
    /// Empty unless it is holder-only.
    pub(super) secret: String,
}

pub(super) struct Renewals {
    pub(super) ids: Vec<LeaseId>,
    /// The new TTL.
    pub(super) ttl: Option<Nanos>,
    pub(super) secret: Option<Secret>,
    /// Zero if the client does not say.
    pub(super) expected_ttl: Nanos,
    pub(super) delay_max: Option<Nanos>,
}

pub(super) struct Revocation {
    pub(super) ids: Vec<LeaseId>,
    pub(super) reason: String,
    /// If the client is the holder: the renewal IDs that it knows.
    pub(super) release: Option<Vec<LeaseId>>,
}

pub(super) fn invalid(message: String) -> Status {
    Status::new(Code::InvalidArgument, format!("tenure: {message}"))
}

/// Checks a number, and replaces 0 with the default.
pub(super) fn within(field: &str, value: u32, default: u32, max: u32) -> Result<u32, Status> {
    if value > max {
        return Err(invalid(format!("{field} is {value}; it must be at most {max}")));
    }
    Ok(if value == 0 { default } else { value })
}

pub(super) fn check_count(count: usize, what: &str, max: usize) -> Result<(), Status> {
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
) -> Result<Vec<Result<Asked, String>>, Status> {
    check_count(request_bytes, "bytes", request_bytes_max)?;
    check_count(request.leases.len(), "leases", BATCH_MAX)?;
    check_count(request.leases.iter().map(|lease| lease.keys.len()).sum(), "keys", BATCH_MAX)?;
    Ok(request.leases.into_iter().map(new_lease).collect())
}

fn new_lease(lease: pb::NewLease) -> Result<Asked, String> {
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
        holder_only,
        secret,
        cache_prefix,
        release_hash,
    } = lease;
    let is_cache = !cache_prefix.is_empty();
    let ttl_ms = if is_cache { cache_ttl_ms(&cache_prefix, ttl_ms)? } else { ttl_ms };
    let ttl = time("ttl_ms", ttl_ms, TTL_MS_MIN)?;
    let grace = time("grace_ms", grace_ms, 0)?;
    let lifetime = time("lifetime_ms", lifetime_ms, TTL_MS_MIN)?;
    if ttl.is_zero() && parent == 0 {
        return Err(format!("ttl_ms is 0; the minimum is {TTL_MS_MIN} for a lease without a parent"));
    }
    if ttl.is_zero() && !(grace.is_zero() && lifetime.is_zero()) {
        return Err("grace_ms and lifetime_ms need ttl_ms; without it, the lease ends with its parent".into());
    }
    check_text("holder", &holder)?;
    check_resource(&resource)?;
    if resource.is_empty() && (only_if_free || !value.is_empty()) {
        return Err("value and only_if_free need a resource".to_owned());
    }
    let id = if id == 0 { random_lease_id() } else { LeaseId(id) };
    let secret = match (holder_only || is_cache, Secret::of(secret)?) {
        (true, _) if ttl.is_zero() => {
            return Err("holder_only needs ttl_ms; without it, the lease is not renewed".into());
        }
        (true, secret) => Some(secret.unwrap_or_else(Secret::random)),
        (false, Some(_)) => return Err("secret needs holder_only".into()),
        (false, None) => None,
    };
    let details = LeaseDetails {
        holder,
        user: String::new(),
        resource,
        grace,
        lifetime,
        forget,
        reserved,
        renewal_id: secret.as_ref().map_or(LeaseId::NONE, |secret| secret.renewal_id(id)),
        cache_prefix: is_cache.then(|| cache_prefix[..].into()),
        release_hash: secret::release_hash(&release_hash)?,
        broken: None,
    };
    let lease = NewLease {
        terms: LeaseTerms { parent: LeaseId(parent), ..LeaseTerms::new(id, ttl).with(details) },
        claim: value,
        only_if_free,
        keys: keys.iter().map(|pair| (pair.key.clone(), pair.value.clone())).collect(),
    };
    let lease = lease.validate().map_err(|flaw| match flaw {
        Flaw::EmptyKey => "keys must not be empty".to_owned(),
        Flaw::RepeatedKey(at) => format!("key {} occurs twice", String::from_utf8_lossy(&keys[at].key)),
        other => other.to_string(),
    })?;
    Ok(Asked { lease, secret: secret.map(Secret::into_text).unwrap_or_default() })
}

fn cache_ttl_ms(prefix: &[u8], asked: u64) -> Result<u64, String> {
    check_prefix(prefix)?;
    match (asked, caches::TTL_MAX.as_millis()) {
        (0, _) => Ok(CACHE_TTL_MS),
        (ms, max) if ms > max => Err(format!("ttl_ms is {ms}; the maximum for a cache is {max}")),
        (ms, _) => Ok(ms),
    }
}

fn check_prefix(prefix: &[u8]) -> Result<(), String> {
    if is_valid_prefix(prefix) {
        return Ok(());
    }
    Err(format!(
        "the prefix has {} bytes; that of a strict cache must have 1 to {PREFIX_BYTES_MAX}",
        prefix.len()
    ))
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

pub(super) fn keep_alive(request: pb::KeepAliveRequest) -> Result<Renewals, Status> {
    let pb::KeepAliveRequest { ids, ttl_ms, secret, expected_ttl_ms, max_delay_ms } = request;
    Ok(Renewals {
        ttl: Some(time("ttl_ms", ttl_ms, TTL_MS_MIN).map_err(invalid)?).filter(|ttl| !ttl.is_zero()),
        ids: lease_ids(ids)?,
        secret: Secret::of(secret).map_err(invalid)?,
        expected_ttl: time("expected_ttl_ms", expected_ttl_ms, 0).map_err(invalid)?,
        delay_max: max_delay_ms.map(|ms| Nanos::from_millis(ms.into())),
    })
}

pub(super) fn revoke(request: pb::RevokeRequest) -> Result<Revocation, Status> {
    let pb::RevokeRequest { ids, reason, release, secret } = request;
    check_text("reason", &reason).map_err(invalid)?;
    let ids = lease_ids(ids)?;
    let secret = Secret::of(secret).map_err(invalid)?;
    let renewal_ids =
        || secret.iter().flat_map(|secret| ids.iter().map(|id| secret.renewal_id(*id))).collect();
    Ok(Revocation { release: release.then(renewal_ids), ids, reason })
}

pub(super) fn exit(request: pb::ReportExitRequest) -> Result<Exit, Status> {
    let pb::ReportExitRequest { id, release_token, machine } = request;
    check_text("machine", &machine).map_err(invalid)?;
    if machine.is_empty() {
        return Err(invalid("machine must not be empty".to_owned()));
    }
    Ok(Exit {
        id: LeaseId(id),
        release_hash: secret::hash_of_token(&release_token).map_err(invalid)?,
        machine,
    })
}

pub(super) fn break_claim(request: pb::BreakRequest, request_bytes_max: usize) -> Result<Break, Status> {
    let pb::BreakRequest { resource, lease, token, reason, reason_lease } = request;
    check_count(resource.len(), "bytes", request_bytes_max)?;
    check_text("reason", &reason).map_err(invalid)?;
    if resource.is_empty() || token <= 0 {
        return Err(invalid("resource and token are required".to_owned()));
    }
    Ok(Break {
        resource,
        lease: LeaseId(lease),
        token: Revision(token),
        reason,
        reason_lease: LeaseId(reason_lease),
    })
}

pub(super) fn allow(request: pb::AllowRequest) -> Result<Bytes, Status> {
    check_prefix(&request.prefix).map_err(invalid)?;
    Ok(request.prefix)
}

/// The renewal ID of the cache, and its revision.
pub(super) fn confirm(request: pb::ConfirmRequest) -> Result<(LeaseId, Revision), Status> {
    let pb::ConfirmRequest { id, secret, revision } = request;
    let secret =
        Secret::of(secret).map_err(invalid)?.ok_or_else(|| invalid("secret is required".to_owned()))?;
    Ok((secret.renewal_id(LeaseId(id)), Revision(revision)))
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
        waiting,
        ages: _,
        contains,
        caches,
        by_time_left,
        revisions,
        key_prefixes,
    } = request;
    check_count(key_prefixes.len(), "prefixes", BATCH_MAX)?;
    let only_for_live = [
        ("waiting", waiting),
        ("counts", counts),
        ("caches", caches),
        ("by_time_left", by_time_left),
        ("revisions", !revisions.is_empty()),
        ("key_prefixes", !key_prefixes.is_empty()),
    ];
    if let Some((field, _)) = only_for_live.into_iter().find(|(_, is_set)| *is_set && ended) {
        return Err(invalid(format!("{field} cannot be combined with ended")));
    }
    if by_time_left && !resource.is_empty() {
        return Err(invalid("by_time_left cannot be combined with resource".to_owned()));
    }
    if revisions.len() > BATCH_MAX {
        return Err(invalid(format!("there are {} revisions; the maximum is {BATCH_MAX}", revisions.len())));
    }
    Ok(LeaseQuery {
        ids: lease_ids(ids)?,
        resource,
        holder,
        holder_prefix,
        part: name_part(&contains)?,
        caches,
        by_deadline: by_time_left,
        revisions: revisions.into_iter().map(Revision).collect(),
        state: lease_state(state, ended)?,
        key_prefix,
        key_prefixes: (!key_prefixes.is_empty()).then(|| KeyPrefixes::new(key_prefixes)),
        parent: LeaseId(parent),
        with_claims,
        waiting,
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
    let pb::ListQueuesRequest { prefix, contended, limit, page, contains } = request;
    let from = match page.split_first_chunk() {
        _ if page.is_empty() => None,
        _ if !contended => Some(QueuePlace { claim_count: 0, resource: page }),
        Some((count, resource)) => Some(QueuePlace {
            claim_count: !u32::from_be_bytes(*count) as usize,
            resource: page.slice_ref(resource),
        }),
        None => return Err(invalid_page()),
    };
    Ok(QueueQuery { prefix, part: name_part(&contains)?, contended, limit: page_limit(limit)?, from })
}

fn name_part(text: &str) -> Result<NamePart, Status> {
    const BYTES_MAX: usize = 256;
    if text.len() > BYTES_MAX {
        return Err(invalid(format!("contains has {} bytes; the maximum is {BYTES_MAX}", text.len())));
    }
    Ok(NamePart::new(text))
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

/// The fields of [`tenure_replica::input::Read::LeaseChanges`].
#[derive(Debug)]
pub(super) struct Watched {
    /// What the client has seen.
    pub(super) cursor: LeaseCursor,
    pub(super) ids: Arc<BTreeSet<LeaseId>>,
    pub(super) key_prefix: Option<Bytes>,
    /// If it is set, only the lateness of leases with such keys counts.
    pub(super) late_key_prefixes: Option<KeyPrefixes>,
}

pub(super) fn watch(request: pb::WatchRequest) -> Result<Watched, Status> {
    let pb::WatchRequest { ids, key_prefix, after, first_keys, late_key_prefixes } = request;
    check_count(late_key_prefixes.len(), "prefixes", BATCH_MAX)?;
    let wants_lateness = !late_key_prefixes.is_empty();
    if wants_lateness && (!ids.is_empty() || after > 0) {
        return Err(Status::invalid_argument(
            "tenure: late_key_prefixes cannot be combined with ids or after",
        ));
    }
    Ok(Watched {
        late_key_prefixes: wants_lateness.then(|| KeyPrefixes::new(late_key_prefixes)),
        cursor: LeaseCursor { change: None, ended: after },
        ids: Arc::new(lease_ids(ids)?.into_iter().collect()),
        key_prefix: Some(key_prefix).filter(|prefix| first_keys || !prefix.is_empty()),
    })
}

#[cfg(test)]
mod tests;
