//! Owns the large values that are *resident* (still in memory), and chooses which to evict. Old versions go first, and then the oldest
//! current ones. An evicted value is never cached here again: the kernel's page cache keeps those that are read often.
//!
//! None of this is replicated.

use alloc::collections::BTreeMap;
use alloc::sync::{Arc, Weak};
use alloc::vec::Vec;

use bytes::Bytes;

use crate::claim::is_claim;
use crate::fingerprint;
use crate::ids::{Revision, RevisionAt};
use crate::record::Record;
use crate::value::{SMALL_BYTES_MAX, Value};

/// The total size of old versions that may stay in memory, for watches that are a little behind.
const SUPERSEDED_BYTES_MAX: u64 = 16 << 20;

/// A record that a scrub or a snapshot has removed from the state. If a response still refers to it, its value must stay readable.
#[derive(Debug)]
pub struct Departed {
    pub record: Weak<Record>,
    /// Keeps the value in memory meanwhile, because the checkpoint may never get it.
    _resident: Option<Arc<Bytes>>,
}

#[derive(Default)]
pub(crate) struct Resident {
    /// See [`crate::State::set_memory_budget`]. Without one, all values are inline.
    pub budget: Option<u64>,
    /// The size of all evictable values, in memory or not.
    pub evictable_bytes: u64,
    pub departed: Vec<Departed>,
    current: Values,
    superseded: Values,
}

#[derive(Default)]
struct Values {
    by_age: BTreeMap<RevisionAt, Arc<Bytes>>,
    bytes: u64,
}

impl Resident {
    pub fn bytes(&self) -> u64 {
        self.current.bytes + self.superseded.bytes
    }

    /// Makes the value of a new record evictable if it is large. The values of claims stay inline, so that locks never wait for the disk.
    pub(super) fn add(&mut self, mut record: Record, before: Option<&Record>) -> Record {
        if let Some(before) = before.filter(|before| before.value.evictable_len() > 0)
            && let Some(value) = self.current.remove(before.at)
        {
            self.superseded.insert(before.at, value);
        }
        let len = record.value.len();
        let is_claim = || !record.lease.is_none() && is_claim(&record.key, record.lease);
        if len > SMALL_BYTES_MAX && self.budget.is_some() && !is_claim() {
            let fingerprint = fingerprint::of_record(&record);
            let value = Arc::new(record.value.inline().clone());
            record.value = Value::Evictable { len, fingerprint, resident: Arc::downgrade(&value) };
            self.current.insert(record.at, value);
            self.evictable_bytes += len as u64;
        }
        record
    }

    pub(super) fn remove(&mut self, record: &Arc<Record>) {
        if record.value.evictable_len() > 0 {
            self.evictable_bytes -= record.value.len() as u64;
            let value = self.superseded.remove(record.at).or_else(|| self.current.remove(record.at));
            self.departed.push(Departed { record: Arc::downgrade(record), _resident: value });
        }
    }

    /// Evicts one value if the values and `fixed_bytes` together exceed the budget, or if old versions exceed their own limit. Values after
    /// the revision `durable` stay. Returns the size of the evicted value.
    pub fn evict_one(&mut self, fixed_bytes: u64, durable: Revision) -> Option<usize> {
        let is_over = self.bytes() > self.budget?.saturating_sub(fixed_bytes);
        if (is_over || self.superseded.bytes > SUPERSEDED_BYTES_MAX)
            && let Some(len) = self.superseded.evict_oldest(durable)
        {
            return Some(len);
        }
        if is_over { self.current.evict_oldest(durable) } else { None }
    }
}

impl Values {
    fn insert(&mut self, at: RevisionAt, value: Arc<Bytes>) {
        self.bytes += value.len() as u64;
        self.by_age.insert(at, value);
    }

    fn remove(&mut self, at: RevisionAt) -> Option<Arc<Bytes>> {
        self.by_age.remove(&at).inspect(|value| self.bytes -= value.len() as u64)
    }

    fn evict_oldest(&mut self, durable: Revision) -> Option<usize> {
        let oldest = self.by_age.keys().next().copied().filter(|at| at.main <= durable)?;
        self.remove(oldest).map(|value| value.len())
    }
}
