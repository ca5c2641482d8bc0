//! Tells who holds each slot of a pool, for programs that route requests.

use std::time::Duration;

use tenure_pool::{Key, Keys};
use tenure_proto::mvccpb::KeyValue;

use crate::{cache::Cache, channel::Client, error::ClientError};

/// A copy of the holders of a pool, which a watch keeps up to date. During an outage, it keeps the last holders. All clones share it.
///
/// A slot can move at any time. So a worker must refuse requests for slots that it does not hold.
#[derive(Clone)]
pub struct PoolMap {
    keys: Keys,
    cache: Cache,
    /// That of the last result of `next`.
    revision: Option<i64>,
}

/// The worker that holds a slot.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SlotHolder {
    /// See [`WorkerOptions::address`](super::WorkerOptions::address).
    pub address: String,
    /// The fencing token.
    pub token: i64,
}

impl Client {
    /// Starts to follow who holds the slots of a pool. The pool need not exist yet.
    ///
    /// ```no_run
    /// # async fn demo(client: tenure_client::Client, customer: u32) -> Result<(), tenure_client::ClientError> {
    /// let map = client.follow_pool("orders").await?;
    /// if let Some(holder) = map.holder(customer % 64).await? {
    ///     println!("send it to {}", holder.address);
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn follow_pool(&self, pool: &str) -> Result<PoolMap, ClientError> {
        let keys = super::keys(pool)?;
        let cache = self.cache(keys.slot_count()).max_stale(Duration::MAX).open().await?;
        Ok(PoolMap { keys, cache, revision: None })
    }
}

impl PoolMap {
    /// The number of slots. It is 0 if the pool does not exist.
    pub async fn slot_count(&self) -> Result<u32, ClientError> {
        Ok(self.cache.get(self.keys.slot_count()).await?.value.as_ref().map_or(0, slot_count))
    }

    /// `None` if nobody holds the slot.
    pub async fn holder(&self, slot: u32) -> Result<Option<SlotHolder>, ClientError> {
        let queue = self.cache.list(self.keys.queue(slot)).await?.value;
        Ok(queue
            .iter()
            .filter(|claim| claim.lease != 0)
            .min_by_key(|claim| claim.create_revision)
            .map(holder))
    }

    /// The holder of each slot. The first call returns at once, and each later one after a change. A slow caller skips states.
    pub async fn next(&mut self) -> Result<Vec<Option<SlotHolder>>, ClientError> {
        if let Some(revision) = self.revision {
            self.cache.changed(revision).await;
        }
        let all = self.cache.list(self.keys.slot_count()).await?;
        self.revision = Some(all.revision);
        let mut holders: Vec<Option<SlotHolder>> = Vec::new();
        // The number of slots sorts first.
        for kv in &all.value {
            match Key::parse(&kv.key) {
                Some((_, Key::SlotCount)) => holders.resize(slot_count(kv) as usize, None),
                Some((_, Key::Claim { slot, .. })) if kv.lease != 0 => {
                    if let Some(first) = holders.get_mut(slot as usize)
                        && first.as_ref().is_none_or(|first| kv.create_revision < first.token)
                    {
                        *first = Some(holder(kv));
                    }
                }
                _ => {}
            }
        }
        Ok(holders)
    }
}

fn slot_count(kv: &KeyValue) -> u32 {
    tenure_pool::slot_count(&kv.value).unwrap_or(0)
}

fn holder(claim: &KeyValue) -> SlotHolder {
    SlotHolder { address: String::from_utf8_lossy(&claim.value).into_owned(), token: claim.create_revision }
}
