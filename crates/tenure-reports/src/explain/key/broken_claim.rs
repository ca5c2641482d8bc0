//! Finds out whether a key was deleted because a lock was broken. Such a key is a *claim*: `LOCK/LEASE_ID`.

use bytes::Bytes;
use tenure_client::{
    Client, ClientError, Get, LeaseId, claim_key,
    events::{LastChangeResponse, ListEventsRequest},
    leases::{Broken, Lease},
};
use tonic::Code;

/// The lock and the lease in the key of a claim.
pub(super) fn parse(key: &[u8]) -> Option<(&[u8], LeaseId)> {
    let slash = key.iter().rposition(|byte| *byte == b'/')?;
    let lock = &key[..slash];
    let id = LeaseId(i64::from_str_radix(str::from_utf8(&key[slash + 1..]).ok()?, 16).ok()?);
    (id.0 != 0 && claim_key(lock, id) == key).then_some((lock, id))
}

/// The break that deleted the key. If the history no longer has the key, its last known break.
pub(super) async fn find(
    client: &Client,
    key: &Bytes,
    change: &LastChangeResponse,
    lease: Option<&Lease>,
) -> Result<Option<Broken>, ClientError> {
    let Some((lock, id)) = parse(key).filter(|_| !change.exists && change.ended.is_none()) else {
        return Ok(None);
    };
    // The lease may have taken and released the lock again after a break. Only the token tells these claims apart.
    let token = token(client, key, change).await?;
    let is_wanted =
        |broken: &Broken| broken.resource == lock && (change.revision == 0 || Some(broken.token) == token);
    match lease.and_then(|lease| lease.broken.clone()).filter(is_wanted) {
        Some(last) => Ok(Some(last)),
        None => Ok(in_timeline(client, id).await?.into_iter().find(is_wanted)),
    }
}

/// The fencing token of the claim just before its deletion. `None` if that revision is compacted.
async fn token(
    client: &Client,
    key: &Bytes,
    change: &LastChangeResponse,
) -> Result<Option<i64>, ClientError> {
    if change.revision == 0 {
        return Ok(None);
    }
    match client.get(Get::key(key.clone()).revision(change.revision - 1).keys_only()).await {
        Err(error) if error.code() == Some(Code::OutOfRange) => Ok(None),
        found => Ok(found?.kvs.pop().map(|claim| claim.create_revision)),
    }
}

/// The recent breaks of a lease, newest first. The lease itself remembers only the last one.
async fn in_timeline(client: &Client, id: LeaseId) -> Result<Vec<Broken>, ClientError> {
    let request = ListEventsRequest {
        lease: id.0,
        kinds: vec!["lock_broken".to_owned()],
        ..ListEventsRequest::default()
    };
    let entries = match client.list_events(request).await {
        Err(error) if error.needs_upgrade() => Vec::new(),
        page => page?.entries,
    };
    let breaks = entries.into_iter().map(|entry| Broken {
        resource: entry.name,
        token: entry.revision,
        reason: entry.reason,
        by: entry.user,
        at_unix_ms: entry.at_unix_ms,
    });
    Ok(breaks.collect())
}
