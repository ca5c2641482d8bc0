//! A cache with a memory limit, which keeps only the keys that the program has read. A watch evicts the keys that change.
//!
//! While a key is being fetched, the cache has a placeholder for it (a *ticket*). If the watch evicts the ticket meanwhile, the fetched
//! value may be stale, and is not kept.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use tenure_proto::mvccpb::KeyValue;

use super::{Answer, Cache, CacheOptions, Copy, one_key};
use crate::{clock::Moment, error::ClientError, kv::Get};

/// The memory for a key in addition to its name and value.
const OVERHEAD_BYTES: usize = 256;

/// A cache for a prefix with more keys than one process needs; see [`CacheOptions::open_partial`]. All clones share it.
#[derive(Clone)]
#[must_use = "dropping the last clone stops the updates"]
pub struct PartialCache {
    cache: Cache,
    bytes_max: usize,
}

impl CacheOptions {
    /// Starts the watch, but reads a key only when it is first asked for. If the keys need more than `bytes_max`, some are dropped.
    pub async fn open_partial(self, bytes_max: usize) -> Result<PartialCache, ClientError> {
        Ok(PartialCache { cache: self.start(true).await?, bytes_max })
    }
}

impl PartialCache {
    /// Like [`Cache::get`]. For keys that are not in the copy, including missing ones, it asks the server.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Answer<Option<KeyValue>>, ClientError> {
        let key = key.as_ref();
        let mirror = &self.cache.0.mirror;
        self.cache.check(key);
        let cached = mirror
            .read(|| one_key(key), |copy| copy.keys.get(key).filter(|kv| !is_ticket(kv)).cloned())
            .await?;
        if cached.value.is_some() {
            return Ok(cached);
        }
        // If the key changes during the read, the watch removes the ticket. Then the result is not kept.
        let ticket = self.change(|copy| copy.ticket(key, self.bytes_max));
        let sent_at = Moment::now();
        let mut response = mirror.client.get(Get::key(ticket.key.clone())).await?;
        let value = response.kvs.pop();
        self.change(|copy| {
            if copy.keys.get(key) == Some(&ticket) {
                copy.forget(key);
                // Slices would keep the whole message in memory.
                let own = |kv: &KeyValue| KeyValue {
                    key: ticket.key,
                    value: Bytes::copy_from_slice(&kv.value),
                    ..kv.clone()
                };
                if let Some(kv) = value.as_ref().map(own) {
                    copy.keep(kv, self.bytes_max);
                }
            }
        });
        let revision = response.header.unwrap_or_default().revision;
        Ok(Answer {
            value,
            revision,
            age: if mirror.is_strict { Duration::ZERO } else { sent_at.until(Moment::now()) },
        })
    }

    /// Call this after a write, so that the next [`PartialCache::get`] returns the new value even if the watch lags behind.
    pub fn forget(&self, key: impl AsRef<[u8]>) {
        self.change(|copy| copy.forget(key.as_ref()));
    }

    /// Like [`Cache::close`].
    pub async fn close(self) -> Result<(), ClientError> {
        self.cache.close().await
    }

    /// How many keys the copy has now.
    pub fn key_count(&self) -> usize {
        self.cache.0.mirror.copy.borrow().keys.len()
    }

    fn change<T>(&self, change: impl FnOnce(&mut Copy) -> T) -> T {
        let mut result = None;
        Arc::as_ref(&self.cache.0.mirror).copy.send_if_modified(|copy| {
            result = Some(change(copy));
            false
        });
        result.expect("the closure is always called")
    }
}

impl Copy {
    /// Concurrent reads of a key share a ticket. Otherwise, none of them might ever be kept.
    fn ticket(&mut self, key: &[u8], bytes_max: usize) -> KeyValue {
        if let Some(ticket) = self.keys.get(key).filter(|kv| is_ticket(kv)) {
            return ticket.clone();
        }
        let ticket =
            KeyValue { key: Bytes::copy_from_slice(key), version: rand::random(), ..KeyValue::default() };
        if !self.keys.contains_key(key) {
            self.keep(ticket.clone(), bytes_max);
        }
        ticket
    }

    /// Makes room by dropping the keys that follow the new one.
    fn keep(&mut self, kv: KeyValue, bytes_max: usize) {
        while self.partial_bytes + size(&kv) > bytes_max {
            let next = self.keys.range(kv.key.clone()..).next().or(self.keys.first_key_value());
            let Some(next) = next.map(|(key, _)| key.clone()) else { return };
            self.forget(&next);
        }
        self.partial_bytes += size(&kv);
        self.keys.insert(kv.key.clone(), kv);
    }

    pub(super) fn forget(&mut self, key: &[u8]) {
        self.partial_bytes -= self.keys.remove(key).as_ref().map_or(0, size);
    }
}

fn is_ticket(kv: &KeyValue) -> bool {
    kv.mod_revision == 0
}

fn size(kv: &KeyValue) -> usize {
    kv.key.len() + kv.value.len() + OVERHEAD_BYTES
}
