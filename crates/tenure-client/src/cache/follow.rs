//! Tells which keys of a cache have changed, for programs that build their own data from it.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use tenure_proto::mvccpb::KeyValue;
use tokio::sync::watch;

use super::{Cache, Copy, fill::is_mark};

/// The journal has room for as many changes as the cache has keys, and at least for this many. So a follower that has to start again with
/// all keys does no more work than for the changes that it missed.
const JOURNAL_LEN_MIN: usize = 1000;

/// Reports the changes of a cache; see [`Cache::follow`]. It keeps the cache running, and never contacts the server.
#[must_use = "it reports nothing until `take` is called"]
pub struct CacheFollower {
    cache: Cache,
    copy: watch::Receiver<Copy>,
    /// The end of the journal at the last update. `None` before the first one.
    position: Option<u64>,
}

/// What has changed between two revisions. Each key appears once, and both lists are sorted.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct CacheUpdate {
    /// The keys that were created or changed, with their current values.
    pub written: Vec<KeyValue>,
    /// The keys that were deleted. They may include keys that no earlier update had.
    pub deleted: Vec<Bytes>,
    /// `written` has all keys, and replaces all earlier updates.
    pub is_complete: bool,
    /// The cache is strict, but has no valid lease for its copy. So acknowledged writes may be missing until a later update. Use
    /// [`Cache::get`] or [`Cache::list`] for an exact answer.
    pub lacks_lease: bool,
}

impl Cache {
    /// Reports changes. Unlike [`Cache::list`], an update costs only as much as the keys that have changed.
    pub fn follow(&self) -> CacheFollower {
        let copy = &self.0.mirror.copy;
        copy.send_if_modified(|copy| {
            copy.journal.is_read = true;
            false
        });
        CacheFollower { cache: self.clone(), copy: copy.subscribe(), position: None }
    }
}

impl CacheFollower {
    /// Waits until [`CacheFollower::take`] has something to report. It is cancel-safe.
    pub async fn changed(&mut self) {
        let position = self.position;
        // The sender cannot be dropped while `self` exists.
        let _ = self.copy.wait_for(|copy| position != Some(copy.journal.end)).await;
    }

    /// The changes since the last call, which may be none. The first update is complete. So is one after the cache has read all keys
    /// again, or after more changes than it has keys.
    pub fn take(&mut self) -> CacheUpdate {
        let copy = self.copy.borrow();
        let lacks_lease = self.cache.0.mirror.is_strict && copy.lease_state.until().has_passed();
        let position = self.position.replace(copy.journal.end);
        let Some(changed) = position.and_then(|position| copy.journal.since(position)) else {
            let written = copy.keys.values().filter(|kv| !is_mark(kv)).cloned().collect();
            return CacheUpdate { written, deleted: Vec::new(), is_complete: true, lacks_lease };
        };
        let mut update = CacheUpdate { lacks_lease, ..CacheUpdate::default() };
        for key in changed {
            match copy.keys.get(key).filter(|kv| !is_mark(kv)) {
                Some(kv) => update.written.push(kv.clone()),
                None => update.deleted.push(key.clone()),
            }
        }
        update
    }
}

/// The keys of the latest changes.
#[derive(Default)]
pub(super) struct Journal {
    keys: VecDeque<Bytes>,
    /// The number of all changes so far.
    end: u64,
    /// A cache that never had a follower needs no memory for this.
    is_read: bool,
}

impl Journal {
    /// `key_count` is the size of the cache.
    pub(super) fn add(&mut self, key: &[u8], key_count: usize) {
        self.end += 1;
        if self.is_read {
            // A slice would keep the whole message in memory.
            self.keys.push_back(Bytes::copy_from_slice(key));
            self.keys.drain(..self.keys.len().saturating_sub(key_count.max(JOURNAL_LEN_MIN)));
        }
    }

    /// The journal of the copy that replaces this one. It makes all followers start again.
    pub(super) fn after_gap(&self) -> Journal {
        Journal { keys: VecDeque::new(), end: self.end + 1, is_read: self.is_read }
    }

    /// `None` if some of these changes are no longer known.
    fn since(&self, position: u64) -> Option<BTreeSet<&Bytes>> {
        let start = self.keys.len().checked_sub(usize::try_from(self.end - position).ok()?)?;
        Some(self.keys.range(start..).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count_since(journal: &Journal, position: u64) -> Option<usize> {
        journal.since(position).map(|keys| keys.len())
    }

    #[test]
    fn a_journal_is_no_longer_than_its_cache_and_says_when_changes_are_missing() {
        let mut journal = Journal { is_read: true, ..Journal::default() };
        (0..5000u32).for_each(|key| journal.add(&key.to_be_bytes(), 2000));
        let counts = [2999, 3000, 4999, 5000].map(|position| count_since(&journal, position));
        assert_eq!(counts, [None, Some(2000), Some(1), Some(0)]);

        let mut journal = journal.after_gap();
        journal.add(b"a", 1);
        journal.add(b"a", 1);
        assert_eq!([5000, 5001].map(|position| count_since(&journal, position)), [None, Some(1)]);
    }

    #[test]
    fn a_journal_without_followers_keeps_nothing() {
        let mut journal = Journal::default();
        journal.add(b"a", 1);
        assert!(journal.keys.is_empty());
    }
}
