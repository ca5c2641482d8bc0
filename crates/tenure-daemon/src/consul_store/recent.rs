//! Caches the Consul locks and sessions that the agent has seen last, so that acquiring or releasing a lock needs no read. The cache
//! may be outdated, so it never answers a read. A write that is based on outdated records fails its comparisons.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard},
};

use bytes::Bytes;
use tenure_client::mvccpb::KeyValue;
use tokio::sync::OwnedMutexGuard;

/// With more locks or sessions, it forgets all of them. Their next write then needs a read.
const LEN_MAX: usize = 1000;

/// Larger locks and sessions are not remembered.
const BYTES_MAX: usize = 4096;

type Records = Option<Vec<KeyValue>>;

#[derive(Default)]
pub(super) struct Recent {
    locks: Mutex<HashMap<String, Arc<tokio::sync::Mutex<Records>>>>,
    sessions: Mutex<HashMap<Bytes, KeyValue>>,
}

/// While it exists, other writers of the key wait in [`Recent::lock`]. Only one of them can get a lock, so the others need only read.
pub(super) type RecordsGuard = OwnedMutexGuard<Records>;

impl Recent {
    /// Takes note of the records of an entry, if it has more than a value. While a writer has the guard, only that writer can do so.
    pub(super) fn note_lock(&self, key: &str, records: &[KeyValue], guard: Option<RecordsGuard>) {
        if records.len() < 2 || records.iter().map(size).sum::<usize>() > BYTES_MAX {
            return;
        }
        let lock = || Arc::clone(with_room(&self.locks).entry(key.to_owned()).or_default());
        if let Some(mut known) = guard.or_else(|| lock().try_lock_owned().ok()) {
            *known = Some(records.iter().map(copy).collect());
        }
    }

    pub(super) fn note_session(&self, record: &KeyValue) {
        if size(record) <= BYTES_MAX {
            let record = copy(record);
            with_room(&self.sessions).insert(record.key.clone(), record);
        }
    }

    pub(super) async fn lock(&self, key: &str) -> Option<RecordsGuard> {
        let known = Arc::clone(with_room(&self.locks).get(key)?);
        Some(known.lock_owned().await)
    }

    pub(super) fn session(&self, key: &str) -> Option<KeyValue> {
        with_room(&self.sessions).get(key.as_bytes()).cloned()
    }
}

fn with_room<K, V>(map: &Mutex<HashMap<K, V>>) -> MutexGuard<'_, HashMap<K, V>> {
    let mut map = map.lock().expect("nothing panics while it is locked");
    if map.len() > LEN_MAX {
        map.clear();
    }
    map
}

fn size(record: &KeyValue) -> usize {
    record.key.len() + record.value.len()
}

/// A clone would keep the whole response in memory.
fn copy(record: &KeyValue) -> KeyValue {
    let key = Bytes::copy_from_slice(&record.key);
    let value = Bytes::copy_from_slice(&record.value);
    KeyValue { key, value, ..*record }
}
