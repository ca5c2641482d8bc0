//! Records, which are the versions of keys, and events for watchers.

use alloc::sync::Arc;

use bytes::Bytes;

use crate::ids::{LeaseId, Revision, RevisionAt};
use crate::value::Value;

/// One version of a key, or its deletion. The index, the history, replies and events share it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub key: Bytes,
    /// Empty in a tombstone.
    pub value: Value,
    /// The revision that created the key. 0 in a tombstone, as in etcd.
    pub create: Revision,
    /// The revision of this record and its position within it.
    pub at: RevisionAt,
    /// How often the key was written since it was created. 0 in a tombstone.
    pub version: i64,
    /// The lease of the key. The key is deleted when the lease ends.
    pub lease: LeaseId,
}

impl Record {
    pub fn is_tombstone(&self) -> bool {
        self.version == 0
    }

    /// This record with an inline value. `None` if the value is evicted.
    pub fn inlined(self: &Arc<Record>) -> Option<Arc<Record>> {
        match &self.value {
            Value::Inline(_) => Some(Arc::clone(self)),
            evictable => {
                Some(Arc::new(Record { key: self.key.clone(), value: evictable.get()?.into(), ..**self }))
            }
        }
    }

    /// Checks whether this record can follow `before`, the previous known version of its key.
    pub fn follows(&self, before: Option<&Record>) -> Result<(), &'static str> {
        if self.key.is_empty() {
            return Err("an empty key");
        }
        if before.is_some_and(|before| before.at >= self.at) {
            return Err("it is out of order");
        }
        if self.is_tombstone() {
            let bare = self.create == Revision::ZERO && self.value.is_empty() && self.lease.is_none();
            if !bare {
                return Err("a tombstone that carries something");
            }
            return match before {
                Some(before) if before.is_tombstone() => Err("a tombstone after a tombstone"),
                _ => Ok(()),
            };
        }
        if self.version < 1 || self.create > self.at.main {
            return Err("a version that cannot be");
        }
        // The reverse is possible: `etcdctl migrate` gave version 1 to keys that had changed since their creation.
        if self.version > 1 && self.create == self.at.main {
            return Err("a later version that created its key");
        }
        match before {
            Some(before) if before.is_tombstone() && self.version != 1 => {
                Err("a key that lives on after its deletion")
            }
            Some(before) if !before.is_tombstone() => {
                if self.version == before.version + 1 && self.create == before.create {
                    Ok(())
                } else {
                    Err("a gap in the versions of a key")
                }
            }
            _ => Ok(()),
        }
    }
}

/// A change as watchers see it: the new record and the version before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// A tombstone is a DELETE event. All others are PUT events.
    pub record: Arc<Record>,
    /// The previous version, if the key existed. Events that are read from history lack it if it was compacted.
    pub prev: Option<Arc<Record>>,
}
