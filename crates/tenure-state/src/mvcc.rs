//! The store: all versions of all keys, and the history in the order of revisions.
//!
//! These are two views of the same records. The index finds the version of a key at a revision. The history has all changes from a revision
//! on. A running entry writes directly into both, with revisions above the visible one. So its changes stay invisible until it is done, and
//! nothing has to be copied then.

mod compaction;
mod history;
mod index;
mod last_change;
mod read;
mod resident;
mod tree;

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

pub(crate) use self::read::Reading;
pub use self::resident::Departed;
use self::resident::Resident;
use crate::fetch::ROUND_LOOKS_MAX;
use crate::fingerprint::{self, Sum};
use crate::ids::{Revision, RevisionAt};
use crate::key::KeyRange;
use crate::mvcc::history::History;
use crate::mvcc::index::living_at;
use crate::mvcc::tree::{Found, Key, Tree};
use crate::quota;
use crate::record::{Event, Record};
use crate::refusal::Refusal;
use crate::{CountPage, LoadError, Page, Stats};

pub(crate) struct Mvcc {
    index: Tree,
    history: History,
    pub resident: Resident,
    /// The last visible revision. Records above it belong to the entry that is being applied.
    revision: Revision,
    compacted: Revision,
    /// The compact revision before the last compaction, if that was applied after the state was loaded.
    compacted_before: Revision,
    /// The next record for a scrub. It is beyond the compact revision if no old versions are left.
    scrubbed: RevisionAt,
    /// Reads below this revision may miss records that a scrub deleted. The first scrub after a compaction sets it to `compacted`. So a
    /// read in pages that started before the compaction can continue until then.
    intact_from: Revision,
    /// Logical bytes of all records.
    bytes: u64,
    /// The part of `bytes` that tombstones take.
    tombstone_bytes: u64,
    /// The part of `bytes` that the current versions of keys take.
    living_bytes: u64,
    /// How many current keys have a lease.
    leased_count: u64,
    long_key_bytes: u64,
    /// The fingerprint of all records.
    fingerprint: Sum,
}

impl Mvcc {
    pub fn new(revision: Revision, compacted: Revision, scrubbed: RevisionAt) -> Mvcc {
        Mvcc {
            index: Tree::default(),
            history: History::default(),
            resident: Resident::default(),
            revision,
            compacted,
            compacted_before: compacted,
            scrubbed,
            intact_from: compacted,
            bytes: 0,
            tombstone_bytes: 0,
            living_bytes: 0,
            leased_count: 0,
            long_key_bytes: 0,
            fingerprint: Sum::default(),
        }
    }

    pub fn revision(&self) -> Revision {
        self.revision
    }

    pub fn compacted(&self) -> Revision {
        self.compacted
    }

    pub fn scrubbed(&self) -> RevisionAt {
        self.scrubbed
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The part of the records in the statistics of the state.
    pub fn stats(&self) -> Stats {
        Stats {
            logical_bytes: self.bytes,
            tombstone_bytes: self.tombstone_bytes,
            living_bytes: self.living_bytes,
            evictable_bytes: self.resident.evictable_bytes,
            keys: self.index.living(),
            leased_keys: self.leased_count,
            long_key_bytes: self.long_key_bytes,
            records: self.history.len() as u64,
            leases: 0,
        }
    }

    pub fn into_departed(mut self) -> Vec<Departed> {
        self.history.iter().for_each(|record| self.resident.remove(record));
        self.resident.departed
    }

    pub fn fingerprint(&self) -> Sum {
        self.fingerprint
    }

    pub fn record_count(&self) -> usize {
        self.history.len()
    }

    /// Makes everything up to `revision` visible.
    pub fn publish(&mut self, revision: Revision) {
        assert!(revision >= self.revision, "a revision never goes back");
        if let Some(last) = self.history.last() {
            assert!(last.at.main <= revision, "an entry is shown as a whole");
        }
        self.revision = revision;
    }

    /// Adds the next version of a key to index and history. `make` gets the previous version, which may be a tombstone, and should share its
    /// bytes of the key. Returns both versions.
    pub fn append(
        &mut self,
        key: &[u8],
        make: impl FnOnce(Option<&Record>) -> Record,
    ) -> (Arc<Record>, Option<Arc<Record>>) {
        let (record, before) = self.push(key, make).expect("a record follows the one before it");
        assert!(record.at.main > self.revision, "the visible past is never written to");
        (record, before)
    }

    /// Loads a stored record and checks it against the previous ones.
    pub fn load(&mut self, mut record: Record) -> Result<(), LoadError> {
        let at = record.at;
        if at.main > self.revision {
            return Err(LoadError(alloc::format!("record {at} is newer than the state")));
        }
        if self.history.last().is_some_and(|last| last.at >= at) {
            return Err(LoadError(alloc::format!("record {at} is out of order")));
        }
        let key = core::mem::take(&mut record.key);
        let make = |before: Option<&Record>| Record {
            key: before.map_or(&key, |before| &before.key).clone(),
            ..record
        };
        self.push(&key, make).map(|_| ()).map_err(|what| LoadError(alloc::format!("record {at}: {what}")))
    }

    fn push(
        &mut self,
        key: &[u8],
        make: impl FnOnce(Option<&Record>) -> Record,
    ) -> Result<(Arc<Record>, Option<Arc<Record>>), &'static str> {
        let (record, before) = self.index.push(key, |before| self.resident.add(make(before), before))?;
        self.leased_count += u64::from(!record.lease.is_none());
        self.leased_count -= u64::from(before.as_ref().is_some_and(|before| !before.lease.is_none()));
        self.long_key_bytes += quota::long_key_bytes(&record);
        self.long_key_bytes -= before.as_deref().map_or(0, quota::long_key_bytes);
        self.bytes += quota::record_bytes(&record);
        self.tombstone_bytes += quota::tombstone_bytes(&record);
        self.fingerprint.add(fingerprint::of_record(&record));
        self.living_bytes += quota::living_bytes(&record);
        self.living_bytes -= before.as_deref().map_or(0, quota::living_bytes);
        self.history.push(Arc::clone(&record));
        Ok((record, before))
    }

    /// Checks, after all records are loaded, that the scrubs up to `scrubbed` really happened.
    pub fn finish_load(&mut self) -> Result<(), LoadError> {
        self.unscrubbed().map_or(Ok(()), |at| {
            let scrubbed = self.scrubbed;
            Err(LoadError(alloc::format!("record {at} should be gone at scrub position {scrubbed}")))
        })
    }

    /// The current version of each key, in key order.
    pub fn latest_of_all(&self) -> impl Iterator<Item = &Arc<Record>> {
        self.index.iter().filter_map(|key| key.versions.last()).filter(|last| !last.is_tombstone())
    }

    /// The current version of `key`, including changes of the running entry.
    pub fn latest(&self, key: &[u8]) -> Option<&Arc<Record>> {
        self.index.versions(key)?.last().filter(|last| !last.is_tombstone())
    }

    /// All records in the order of revisions.
    pub fn records(&self) -> impl Iterator<Item = &Arc<Record>> {
        self.history.iter()
    }

    /// The version of `key` at `revision`.
    pub fn get(&self, key: &[u8], revision: Revision) -> Option<&Arc<Record>> {
        living_at(self.index.versions(key)?, revision)
    }

    /// The keys in `range` that were not deleted for good by revision `at`, in key order, starting with `from`. Each has its version at
    /// that revision, if there is one. All members have the same keys here.
    pub fn keys_in<'a, 'b>(
        &'a self,
        range: &'b KeyRange,
        from: Option<&'b Bytes>,
        at: Revision,
    ) -> impl Iterator<Item = (&'a Bytes, Option<&'a Arc<Record>>)> + use<'a, 'b> {
        self.index.walk(range, from, at).keys().map(move |key| (&key.name, living_at(&key.versions, at)))
    }

    /// The next few records of [`Mvcc::keys_in`], to fetch their values together.
    pub fn upcoming<'a>(
        &'a self,
        range: &'a KeyRange,
        from: &'a Bytes,
        at: Revision,
    ) -> impl Iterator<Item = &'a Arc<Record>> {
        self.keys_in(range, Some(from), at).take(ROUND_LOOKS_MAX).filter_map(|(_, record)| record)
    }

    /// Fails if a scrub may have deleted versions of this revision.
    pub fn check_readable(&self, at: Revision) -> Result<(), Refusal> {
        if at < self.intact_from { Err(Refusal::Compacted) } else { Ok(()) }
    }

    /// The revision at which a read of revision `asked` reads, if that is allowed. `current` is the latest revision that the read can see:
    /// the visible one, or that of the running entry inside a write.
    pub fn resolve(&self, asked: i64, current: Revision) -> Result<Revision, Refusal> {
        if asked <= 0 {
            return Ok(current);
        }
        let asked = Revision(asked);
        if asked > current {
            Err(Refusal::FutureRevision)
        } else if asked < self.compacted {
            Err(Refusal::Compacted)
        } else {
            Ok(asked)
        }
    }

    pub fn page(
        &self,
        range: &KeyRange,
        from: Option<&Bytes>,
        at: Revision,
        limit: usize,
    ) -> Result<Page, Refusal> {
        if at > self.revision {
            return Err(Refusal::FutureRevision);
        }
        self.check_readable(at)?;
        let mut page = Page::default();
        // Keys that were created after the revision cost one look each, and there may be many of them.
        let looks_max = limit.saturating_mul(PAGE_LOOKS_PER_RECORD).saturating_add(PAGE_LOOKS_MIN);
        for (key, record) in self.keys_in(range, from, at) {
            if page.records.len() >= limit || page.looks >= looks_max {
                page.next = Some(key.clone());
                break;
            }
            page.looks += 1;
            page.records.extend(record.cloned());
        }
        Ok(page)
    }

    /// Counts keys like [`Mvcc::page`] without collecting records. Looks at about `limit` keys or branches of the index.
    pub fn count_page(
        &self,
        range: &KeyRange,
        from: Option<&Bytes>,
        at: Revision,
        limit: usize,
    ) -> Result<CountPage, Refusal> {
        self.check_readable(at)?;
        Ok(self.count(range, from, at, limit))
    }

    pub fn count(&self, range: &KeyRange, from: Option<&Bytes>, at: Revision, limit: usize) -> CountPage {
        let mut page = CountPage::default();
        for found in self.index.walk(range, from, at).counting() {
            page.count += match found {
                Found::Key(key) if page.looks >= limit => {
                    page.next = Some(key.name.clone());
                    break;
                }
                Found::Key(key) => u64::from(living_at(&key.versions, at).is_some()),
                Found::Count(count) => count,
            };
            page.looks += 1;
        }
        page
    }

    /// The visible records from this position on.
    pub fn history(&self, from: RevisionAt) -> Result<impl Iterator<Item = &Arc<Record>>, Refusal> {
        if from.main < self.compacted {
            return Err(Refusal::Compacted);
        }
        Ok(self.history.from(from).take_while(|record| record.at.main <= self.revision))
    }

    pub fn next_change(
        &self,
        range: &KeyRange,
        from: Revision,
        keys_max: usize,
        is_wanted: impl Fn(&Record) -> bool,
    ) -> Option<Revision> {
        const PASSED_MAX: usize = 16;
        let mut keys = self.index.walk(range, None, from.before()).keys();
        let changes = keys.by_ref().take(keys_max).filter_map(|Key { versions, .. }| {
            let later = &versions[versions.partition_point(|record| record.at.main < from)..];
            later.iter().take(PASSED_MAX).find(|record| is_wanted(record)).or(later.get(PASSED_MAX))
        });
        let first = changes.map(|record| record.at.main).fold(self.revision.next(), Revision::min);
        keys.next().is_none().then_some(first)
    }

    /// The event has no previous version if a compaction allows deleting it, even if no scrub has done so yet. Otherwise the result would
    /// depend on the progress of scrubs.
    pub fn event_of(&self, record: &Arc<Record>) -> Event {
        let is_known = record.at.main > self.compacted;
        let prev = is_known.then(|| self.get(&record.key, record.at.main.before()).cloned()).flatten();
        Event { record: Arc::clone(record), prev }
    }
}

impl Mvcc {
    /// Panics if index and history contradict each other. `writing`: an entry is unfinished.
    pub fn assert_invariants(&self, writing: bool) {
        self.index.assert_invariants();
        self.history.assert_invariants();
        assert!(self.revision >= Revision::FRESH);
        assert!(self.compacted >= Revision::NEVER_COMPACTED && self.compacted <= self.revision);
        assert!(self.intact_from <= self.compacted);
        assert!(self.scrubbed <= RevisionAt { main: self.compacted.next(), sub: 0 });
        let newest = self.history.last().map_or(Revision::ZERO, |record| record.at.main);
        assert!(writing || newest <= self.revision, "nothing is written beyond the present");
        let mut bytes = 0;
        let mut tombstone_bytes = 0;
        let mut living_bytes = 0;
        let mut count = 0;
        let mut fingerprint = Sum::default();
        for Key { name, versions, .. } in self.index.iter() {
            let mut before: Option<&Arc<Record>> = None;
            for record in versions {
                assert!(record.key == *name, "versions belong to their key");
                assert!(before.is_none_or(|before| before.at < record.at), "versions are in order");
                assert_eq!(record.follows(before.map(Arc::as_ref)), Ok(()));
                let found = self.history.from(record.at).next();
                assert!(found.is_some_and(|found| Arc::ptr_eq(found, record)), "history has each version");
                bytes += quota::record_bytes(record);
                tombstone_bytes += quota::tombstone_bytes(record);
                fingerprint.add(fingerprint::of_record(record));
                count += 1;
                before = Some(record);
            }
            living_bytes += before.map_or(0, |last| quota::living_bytes(last));
        }
        assert_eq!(count, self.history.len(), "index and history hold the same");
        assert_eq!((bytes, tombstone_bytes), (self.bytes, self.tombstone_bytes), "bytes are counted");
        assert_eq!(living_bytes, self.living_bytes, "living keys are counted");
        assert_eq!(fingerprint, self.fingerprint, "the fingerprint is that of the records");
        let evictable_bytes: usize = self.records().map(|record| record.value.evictable_len()).sum();
        assert_eq!(evictable_bytes as u64, self.resident.evictable_bytes, "evictable values are counted");
        assert_eq!(self.unscrubbed(), None, "what was scrubbed is gone");
    }
}

/// How many index entries a page may look at for each record that it may return, in addition to a fixed number.
const PAGE_LOOKS_PER_RECORD: usize = 4;
const PAGE_LOOKS_MIN: usize = 64;
