//! Lists locks, their queues and their earlier holders, and breaks locks.
//!
//! A *claim* is a key under the name of a lock, and is one place in its queue. The server's list of leases (the *lease table*) assumes
//! that each queue has one holder. Shared locks and semaphores have several, so this module also reads the keys.

pub mod dated;
mod history;
mod pages;
mod since;
mod take;

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use tenure_client::{
    Client, ClientError, LeaseId, LockQueue, claim_key,
    leases::{Claim, Lease, ListRequest, State},
    mvccpb::KeyValue,
};
use tonic::Code;

use super::ReportError;
use crate::view;

pub use history::{Turn, history};
pub use pages::{Place, QueuePage, page, queue_page};
pub use take::{Broken, Reason, ReasonTooLong, Taken, Target, break_lock};

/// The leases that hold a lock or wait for it.
#[derive(Debug, Clone)]
pub struct Queue {
    /// In the order of the queue. All holders have nobody ahead.
    pub leases: Vec<Lease>,
    /// The keys in the queue without a lease that the user may see.
    pub unlisted_count: usize,
}

/// All locks that are held, sorted by name.
pub async fn list(client: &Client) -> Result<Vec<view::Lock>, ClientError> {
    let mut queues = BTreeMap::<Bytes, Vec<Listed>>::new();
    client
        .lease_pages(ListRequest { with_claims: true, ..ListRequest::default() })
        .for_each(|lease| {
            for Claim { resource, token, ahead } in lease.claims {
                let listed = Listed { lease: lease.id, holder: lease.holder.clone(), token, ahead };
                queues.entry(resource).or_default().push(listed);
            }
        })
        .await?;
    let mut locks = Vec::new();
    for (name, claims) in queues {
        locks.extend(summary(client, name, claims).await?);
    }
    Ok(locks)
}

/// A claim in the lease table.
struct Listed {
    lease: i64,
    holder: String,
    token: i64,
    ahead: u32,
}

/// `None` if none of these claims holds the lock.
async fn summary(
    client: &Client,
    name: Bytes,
    mut claims: Vec<Listed>,
) -> Result<Option<view::Lock>, ClientError> {
    if claims.iter().any(|claim| claim.ahead > 0)
        && let Some(places) = places(client, &name).await?
    {
        let placed =
            |claim: Listed| Some(Listed { ahead: *places.get(&(claim.lease, claim.token))?, ..claim });
        claims = claims.into_iter().filter_map(placed).collect();
    }
    let (holders, waiters): (Vec<_>, Vec<_>) = claims.into_iter().partition(|claim| claim.ahead == 0);
    Ok(holders.iter().min_by_key(|claim| claim.token).map(|first| view::Lock {
        name: view::Text(name),
        lease: LeaseId(first.lease).to_string(),
        holder: first.holder.clone(),
        token: first.token,
        holders: holders.len(),
        waiting: waiters.len(),
    }))
}

/// The queue of a lock. If it lists no lease, the error says why.
pub async fn queue(client: &Client, name: &Bytes) -> Result<Queue, ReportError> {
    let queue = read_queue(client, name).await?;
    if queue.leases.is_empty() { Err(without_holder(client, name).await) } else { Ok(queue) }
}

async fn read_queue(client: &Client, name: &Bytes) -> Result<Queue, ClientError> {
    let places = places(client, name).await?;
    let request = ListRequest { resource: name.clone(), ..ListRequest::default() };
    let mut leases = client.lease_pages(request).collect().await?;
    let Some(places) = places else { return Ok(Queue { leases, unlisted_count: 0 }) };
    leases.retain_mut(|lease| {
        let Some(claim) = lease.claims.iter().find(|claim| claim.resource == name) else { return false };
        let Some(&ahead) = places.get(&(lease.id, claim.token)) else { return false };
        set_place(lease, name, ahead);
        true
    });
    let unlisted_count = places.len().saturating_sub(leases.len());
    Ok(Queue { leases, unlisted_count })
}

/// Replaces the place that the lease table has counted.
fn set_place(lease: &mut Lease, name: &Bytes, ahead: u32) {
    lease.claims.iter_mut().filter(|claim| claim.resource == name).for_each(|claim| claim.ahead = ahead);
    if ahead == 0 && lease.state() == State::Pending {
        lease.set_state(State::Active);
    }
}

/// The oldest keys of a queue at a revision, with all holders; see [`Client::lock_heads`].
async fn head(client: &Client, name: &Bytes, len: usize, revision: i64) -> Result<LockQueue, ClientError> {
    let head = client.lock_heads(std::slice::from_ref(name), len, revision).await?.pop();
    head.ok_or_else(|| ClientError::Server {
        code: Code::Internal,
        message: "a transaction lacks a result".into(),
    })
}

/// Whether a read failed because its revision is compacted.
fn is_compacted(error: &ClientError) -> bool {
    error.code() == Some(Code::OutOfRange)
}

/// How many are ahead of each lease and token: 0 for all holders. `None` if the user may not read all keys of the lock.
async fn places(client: &Client, name: &Bytes) -> Result<Option<HashMap<(i64, i64), u32>>, ClientError> {
    let queue = match client.lock_queue(name.clone()).await {
        Err(error) if error.code() == Some(Code::PermissionDenied) => return Ok(None),
        queue => queue?,
    };
    let ahead = |at| if at < queue.holders().len() { 0 } else { u32::try_from(at).unwrap_or(u32::MAX) };
    let places = queue.places().iter().enumerate();
    Ok(Some(places.map(|(at, key)| ((key.lease, key.create_revision), ahead(at))).collect()))
}

/// Explains why no lease was listed as the holder.
async fn without_holder(client: &Client, name: &Bytes) -> ReportError {
    let lock = name.clone();
    match client.first_holder(name.clone()).await {
        Ok(None) => ReportError::Free { lock },
        Ok(Some(key)) if is_claim(name, &key) => {
            ReportError::UnlistedHolder { lock, lease: LeaseId(key.lease) }
        }
        Ok(Some(key)) => ReportError::Blocked { lock, key: key.key },
        Err(error) => error.into(),
    }
}

/// Whether a key in the queue of a lock is a claim. Other keys belong to other recipes for etcd, such as Go's `RWMutex`.
pub fn is_claim(name: &[u8], key: &KeyValue) -> bool {
    key.key == claim_key(name, LeaseId(key.lease))
}
