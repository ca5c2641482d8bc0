//! Deletes old versions after a compaction. A compaction only makes them unreadable. Later entries, called *scrubs*, each delete a limited
//! number of them.
//!
//! For each key, the version at the compact revision C and all later ones stay. Records of revision C itself stay until the next
//! compaction, even if they are superseded or tombstones, because watches that start at C need its events.
//!
//! A scrub reads only the history since the previous compaction, not all keys. Older records were handled by earlier scrubs.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::applied::Change;
use crate::effort;
use crate::fingerprint;
use crate::ids::{Revision, RevisionAt};
use crate::mvcc::Mvcc;
use crate::quota;
use crate::record::Record;
use crate::refusal::Refusal;

/// How many records a scrub reads from history at once.
const BATCH_MAX: usize = 128;

impl Mvcc {
    pub fn compact(&mut self, revision: Revision) -> Result<(), Refusal> {
        if revision <= self.compacted {
            return Err(Refusal::Compacted);
        }
        if revision > self.revision {
            return Err(Refusal::FutureRevision);
        }
        // Records of the previous compact revision, which were kept for watches, can be deleted now.
        self.scrubbed = self.scrubbed.min(RevisionAt { main: self.compacted, sub: 0 });
        self.compacted_before = self.compacted;
        self.compacted = revision;
        Ok(())
    }

    /// Deletes superseded records up to the compact revision. Looks at about `limit` records. If `by_size` is set, large ones count as
    /// several. Returns whether some are left for another scrub.
    ///
    /// Invariant: a record before `scrubbed` that is older than the compact revision is not a tombstone, and there is no older version of
    /// its key.
    pub fn scrub(&mut self, limit: usize, by_size: bool, changes: &mut Vec<Change>) -> bool {
        self.intact_from = self.compacted;
        let mut looks_left = limit.max(1);
        while looks_left > 0 {
            let due = self.history.from(self.scrubbed).take_while(|record| record.at.main <= self.compacted);
            let batch: Vec<_> = due.take(looks_left.min(BATCH_MAX)).cloned().collect();
            if batch.is_empty() {
                break;
            }
            for record in batch {
                if looks_left > 0 {
                    looks_left = self.settle(&record, looks_left, by_size, changes);
                }
            }
        }
        let next = self.history.from(self.scrubbed).next();
        let more = next.is_some_and(|record| record.at.main <= self.compacted);
        if !more {
            self.scrubbed = RevisionAt { main: self.compacted.next(), sub: 0 };
        }
        more
    }

    /// The compact revision to return with a hash of revision `asked`. For the compact revision itself, etcd returns the hash from before
    /// the compaction and the compact revision of that time. After a restart a member does not know that one any more, as in etcd.
    pub fn compacted_for_hash(&self, asked: Revision) -> Revision {
        if asked > Revision::ZERO && asked == self.compacted { self.compacted_before } else { self.compacted }
    }

    /// A record that a scrub should have deleted already, if there is one.
    pub(super) fn unscrubbed(&self) -> Option<RevisionAt> {
        let is_settled = |record: &Record| record.at < self.scrubbed && record.at.main < self.compacted;
        self.index.iter().map(|key| &key.versions).find_map(|versions| {
            let superseding = versions.get(1).filter(|record| is_settled(record));
            let tombstone = versions.first().filter(|record| record.is_tombstone() && is_settled(record));
            superseding.or(tombstone).map(|record| record.at)
        })
    }

    /// Deletes superfluous versions of the key of `record`, oldest first: at least those up to `record`, and more if `looks_left` allows
    /// it. Deleting many at once avoids moving the remaining versions for each of them. Returns how many looks are left.
    fn settle(
        &mut self,
        record: &Record,
        looks_left: usize,
        by_size: bool,
        changes: &mut Vec<Change>,
    ) -> usize {
        let versions = self.index.versions(&record.key).map_or(&[][..], |versions| versions);
        let Ok(place) = versions.binary_search_by_key(&record.at, |version| version.at) else {
            // An earlier record of the batch already deleted it. It must not count. Otherwise the deletions of one entry would depend on
            // the batch size.
            return looks_left;
        };
        let mut count = 0;
        let mut looks = 0;
        for version in &versions[..superfluous_count(versions, self.compacted)] {
            if count > place && looks >= looks_left {
                break;
            }
            count += 1;
            looks += if by_size { effort::of_record(version) } else { 1 };
        }
        if count > 0 {
            self.index.drop_oldest(&record.key, count, |dropped| {
                self.history.remove(dropped.at);
                self.resident.remove(&dropped);
                self.bytes -= quota::record_bytes(&dropped);
                self.tombstone_bytes -= quota::tombstone_bytes(&dropped);
                self.fingerprint.remove(fingerprint::of_record(&dropped));
                changes.push(Change::RecordGone(dropped.at));
            });
        }
        self.scrubbed = RevisionAt { main: record.at.main, sub: record.at.sub + 1 };
        looks_left.saturating_sub(looks.max(1))
    }
}

/// How many of the oldest versions can be deleted.
fn superfluous_count(versions: &[Arc<Record>], compacted: Revision) -> usize {
    let up_to = versions.partition_point(|version| version.at.main <= compacted);
    let Some(last) = up_to.checked_sub(1).map(|place| &versions[place]) else { return 0 };
    let superseded = if last.is_tombstone() { up_to } else { up_to - 1 };
    let before = versions.partition_point(|version| version.at.main < compacted);
    superseded.min(before)
}
