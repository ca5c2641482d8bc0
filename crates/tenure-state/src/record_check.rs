//! Checks and counts the records of a checkpoint without keeping them, so that verifying a backup needs little memory.
//!
//! It refuses the same records as the [`Loader`](crate::Loader), which gets all other rows. It remembers only a few numbers for each key.

use alloc::collections::BTreeMap;
use alloc::format;

use bytes::Bytes;

use crate::applied::Meta;
use crate::ids::{LeaseId, Revision, RevisionAt};
use crate::record::Record;
use crate::value::Value;
use crate::{LoadError, State, quota};

/// A hash that is stored instead of the key. The caller computes it with a secret seed, so that no client can choose two keys with the same
/// digest.
pub type KeyDigest = [u32; 3];

/// Before all records.
const BEGINNING: RevisionAt = RevisionAt { main: Revision(i64::MIN), sub: 0 };

/// Takes records in ascending order of revision. The first error is returned at the end.
pub struct RecordCheck {
    meta: Meta,
    last: RevisionAt,
    /// A tree, because a hash table needs three times its memory while it grows.
    latest: BTreeMap<KeyDigest, Latest>,
    bytes_in_use: u64,
    error: Option<LoadError>,
}

/// The numbers of the last record of a key.
struct Latest {
    create: Revision,
    version: i64,
    lease: LeaseId,
}

/// What the records would add to the [`Stats`](crate::Stats) of a state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    pub keys: u64,
    pub bytes_in_use: u64,
}

impl RecordCheck {
    pub fn new(meta: Meta) -> RecordCheck {
        RecordCheck { meta, last: BEGINNING, latest: BTreeMap::new(), bytes_in_use: 0, error: None }
    }

    pub fn record(&mut self, digest: KeyDigest, record: &Record) {
        if self.error.is_none() {
            self.error = self.count(digest, record).err();
        }
    }

    fn count(&mut self, digest: KeyDigest, record: &Record) -> Result<(), LoadError> {
        let Record { at, create, version, lease, .. } = *record;
        let Meta { revision, compacted, scrubbed, .. } = self.meta;
        if at.main > revision {
            return Err(LoadError(format!("record {at} is newer than the state")));
        }
        if core::mem::replace(&mut self.last, at) >= at {
            return Err(LoadError(format!("record {at} is out of order")));
        }
        let before = self.latest.insert(digest, Latest { create, version, lease }).map(Latest::into_record);
        record.follows(before.as_ref()).map_err(|what| LoadError(format!("record {at}: {what}")))?;
        if at < scrubbed && at.main < compacted && (before.is_some() || record.is_tombstone()) {
            return Err(LoadError(format!("record {at} should be gone at scrub position {scrubbed}")));
        }
        self.bytes_in_use += quota::living_bytes(record);
        Ok(())
    }

    /// `state` was loaded from all other rows.
    pub fn finish(self, state: &State) -> Result<Tally, LoadError> {
        if let Some(error) = self.error {
            return Err(error);
        }
        let mut keys = 0;
        for Latest { create, lease, .. } in self.latest.into_values().filter(|latest| latest.version > 0) {
            if !lease.is_none() && !state.leases.contains(lease) {
                return Err(LoadError(format!(
                    "a key that was created at revision {create} is on lease {lease}, which does not live"
                )));
            }
            keys += 1;
        }
        Ok(Tally { keys, bytes_in_use: self.bytes_in_use })
    }
}

impl Latest {
    fn into_record(self) -> Record {
        let Latest { create, version, lease } = self;
        Record { key: Bytes::new(), value: Value::EMPTY, create, at: BEGINNING, version, lease }
    }
}
