//! Reads the list of locks, or the queue of one lock, page by page. So a caller need not load all locks or waiters at once.

use std::collections::HashMap;

use bytes::Bytes;
use tenure_client::{
    Client, ClientError, LeaseId, claim_key,
    leases::{Lease, ListQueuesRequest, ListRequest, Queue},
    mvccpb::KeyValue,
};

use super::{head, is_claim, is_compacted, set_place, without_holder};
use crate::{ReportError, view};

/// Queues are left out if no claim holds them, or nobody waits. A page is filled with at most this many requests.
const REQUESTS_MAX: usize = 10;

/// How many keys of each queue are fetched to find its holders.
const HEAD_LEN: usize = 8;

/// A page of the locks that are held, and where the next one starts. With `contended`, only locks with waiters.
///
/// A page can be short even if more follow. etcd refuses the request: use [`list`](super::list) then.
pub async fn page(
    client: &Client,
    mut request: ListQueuesRequest,
) -> Result<(Vec<view::Lock>, Bytes), ClientError> {
    let mut locks = Vec::new();
    let limit = request.limit as usize;
    for _ in 0..REQUESTS_MAX {
        let listed = client.list_queues(request.clone()).await?;
        let revision = listed.header.unwrap_or_default().revision;
        let held = held(client, listed.queues, revision).await?;
        locks.extend(held.into_iter().filter(|lock| !request.contended || lock.waiting > 0));
        request.page = listed.next_page;
        if request.page.is_empty() || locks.len() >= limit {
            break;
        }
        request.limit = (limit - locks.len()) as u32;
    }
    Ok((locks, request.page))
}

/// The queues that a claim holds. Only the keys of those with several keys are read.
async fn held(client: &Client, queues: Vec<Queue>, revision: i64) -> Result<Vec<view::Lock>, ClientError> {
    let has_several = |queue: &Queue| queue.key_count > 1;
    let names: Vec<_> =
        queues.iter().filter(|queue| has_several(queue)).map(|queue| queue.resource.clone()).collect();
    let heads = match client.lock_heads(&names, HEAD_LEN, revision).await {
        Err(error) if is_compacted(&error) => client.lock_heads(&names, HEAD_LEN, 0).await?,
        heads => heads?,
    };
    let mut heads = heads.into_iter();
    let locks = queues.into_iter().filter_map(|queue| {
        let holders = match has_several(&queue) {
            true => heads.next()?.holders().iter().filter(|key| is_claim(&queue.resource, key)).count(),
            false => 1,
        };
        (holders > 0).then(|| view::Lock {
            name: view::Text(queue.resource),
            lease: LeaseId(queue.lease).to_string(),
            holder: queue.holder,
            token: queue.token,
            holders,
            waiting: (queue.claim_count as usize).saturating_sub(holders),
        })
    });
    Ok(locks.collect())
}

/// A claim in the queue of a lock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Place {
    /// The fencing token, which is the create revision of the claim's key.
    pub token: i64,
    pub lease: i64,
    /// The number of claims before this one. 0 for all holders.
    pub ahead: u32,
}

impl Place {
    /// Encodes the place as a cursor for paging, which [`Place::from_bytes`] reads.
    pub fn to_bytes(self) -> Vec<u8> {
        [self.token, self.lease, self.ahead.into()].into_iter().flat_map(i64::to_be_bytes).collect()
    }

    /// Decodes a cursor from [`Place::to_bytes`]. Empty input means the start of the queue. Returns `None` for an invalid cursor.
    pub fn from_bytes(bytes: &[u8]) -> Option<Place> {
        let ([token, lease, ahead], []) = bytes.as_chunks() else {
            return bytes.is_empty().then(Place::default);
        };
        let [token, lease, ahead] = [*token, *lease, *ahead].map(i64::from_be_bytes);
        Some(Place { token, lease, ahead: ahead.try_into().ok()? })
    }
}

/// Successive claims of a queue.
#[derive(Debug, Clone, Default)]
pub struct QueuePage {
    pub places: Vec<Place>,
    /// The first claim of the next page.
    pub next: Option<Place>,
}

/// Up to `limit` claims, starting at `from`. It reads only keys, so it also works with etcd. It fetches the keys up to the end of the page.
pub async fn queue_page(
    client: &Client,
    name: &Bytes,
    from: Place,
    limit: usize,
) -> Result<QueuePage, ReportError> {
    let first_key = claim_key(name, LeaseId(from.lease));
    let is_wanted =
        |key: &KeyValue| (key.create_revision, &key.key) >= (from.token, &first_key) && is_claim(name, key);
    // Claims only move forward, so this is enough unless other keys are between them.
    let mut len = from.ahead as usize + limit + 1;
    loop {
        let queue = head(client, name, len, 0).await?;
        let holder_count = queue.holders().len();
        let wanted = queue.places().iter().enumerate().filter(|(_, key)| is_wanted(key));
        let mut wanted = wanted.map(|(at, key)| Place {
            token: key.create_revision,
            lease: key.lease,
            ahead: if at < holder_count { 0 } else { u32::try_from(at).unwrap_or(u32::MAX) },
        });
        let page = QueuePage { places: wanted.by_ref().take(limit).collect(), next: wanted.next() };
        if page.next.is_none() && !queue.is_complete() {
            len = len.saturating_mul(4);
        } else if from == Place::default() && page.places.is_empty() && holder_count > 0 {
            return Err(without_holder(client, name).await);
        } else {
            return Ok(page);
        }
    }
}

impl QueuePage {
    /// The leases of the claims, in their order. Those that have ended since are left out. etcd refuses the request.
    pub async fn leases(&self, client: &Client, name: &Bytes) -> Result<Vec<Lease>, ClientError> {
        if self.places.is_empty() {
            return Ok(Vec::new());
        }
        let ids = self.places.iter().map(|place| place.lease).collect();
        let found = client.lease_pages(ListRequest { ids, ..ListRequest::default() }).collect().await?;
        let mut found: HashMap<_, _> = found.into_iter().map(|lease| (lease.id, lease)).collect();
        let leases = self.places.iter().filter_map(|place| {
            let mut lease = found.remove(&place.lease)?;
            set_place(&mut lease, name, place.ahead);
            lease
                .claims
                .iter()
                .any(|claim| claim.resource == name && claim.token == place.token)
                .then_some(lease)
        });
        Ok(leases.collect())
    }
}
