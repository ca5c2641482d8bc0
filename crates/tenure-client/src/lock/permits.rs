//! Compares the number of permits in a `LockRequest` with the number that its semaphore stores in the key `NAME`.
//!
//! Programs that were deployed before a `resize` still ask for the old number. So a request may also have an earlier value of the key.
//! The stored number applies in any case.

use std::{
    collections::HashSet,
    sync::{Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;
use tenure_proto::mvccpb::KeyValue;

use super::queue::number;
use crate::{
    channel::Client,
    error::{ClientError, Reason},
    kv::Get,
};

/// A key with more earlier values than this accepts any number.
const HISTORY_LEN_MAX: i64 = 16;

/// Limits the memory of a session that uses ever new names.
const REMEMBERED_COUNT_MAX: usize = 10_000;

/// The name of a semaphore, the create revision of its key, and a number of permits.
type Accepted = (Bytes, i64, usize);

/// The earlier numbers that a session has found, so that it reads each history once.
#[derive(Default)]
pub(crate) struct EarlierPermits(Mutex<HashSet<Accepted>>);

impl EarlierPermits {
    /// Whether a semaphore with this key may have had `asked` permits before.
    pub(super) async fn include(
        &self,
        client: &Client,
        stored: &KeyValue,
        asked: usize,
    ) -> Result<bool, ClientError> {
        if number::<usize>(stored).is_none_or(|permits| permits == 0) {
            return Ok(false);
        }
        // A slice would keep the whole response in memory.
        let entry = (Bytes::copy_from_slice(&stored.key), stored.create_revision, asked);
        if self.lock().contains(&entry) {
            return Ok(true);
        }
        if !may_be_in_history(client, stored.clone(), asked).await? {
            return Ok(false);
        }
        let mut accepted = self.lock();
        if accepted.len() >= REMEMBERED_COUNT_MAX {
            accepted.clear();
        }
        accepted.insert(entry);
        Ok(true)
    }

    fn lock(&self) -> MutexGuard<'_, HashSet<Accepted>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn may_be_in_history(client: &Client, mut kv: KeyValue, asked: usize) -> Result<bool, ClientError> {
    let history_len = kv.version - 1;
    if history_len > HISTORY_LEN_MAX {
        return Ok(true);
    }
    for _ in 0..history_len {
        let earlier = match client.get(Get::key(kv.key).revision(kv.mod_revision - 1)).await {
            Err(error) if error.reason() == Some(Reason::Compacted) => None,
            response => response?.kvs.pop(),
        };
        match earlier {
            Some(earlier) if number(&earlier) != Some(asked) => kv = earlier,
            _ => return Ok(true),
        }
    }
    Ok(false)
}
