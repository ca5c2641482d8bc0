//! Types for `caches.rs`: a key prefix of which clients may keep strict caches, and a set of such prefixes.

use alloc::sync::Arc;

use bytes::Bytes;

use crate::State;
use crate::ids::{Nanos, Revision};
use crate::key::KeyRange;

/// The longest TTL of a cache, and so the longest delay of a write. It is below the usual timeout of clients.
pub const TTL_MAX: Nanos = Nanos::from_secs(4);

/// A prefix that allows strict caches, or did until a moment ago.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CachePrefix {
    pub prefix: Bytes,
    pub is_allowed: bool,
    /// No key with the prefix has changed after this revision.
    pub changed: Revision,
    /// Until this time on the lease clock, a cache whose lease was revoked may not know it, and may still serve reads.
    pub revoked_until: Nanos,
}

impl CachePrefix {
    /// A prefix that is allowed at this revision.
    pub fn new(prefix: Bytes, revision: Revision) -> CachePrefix {
        CachePrefix { prefix, is_allowed: true, changed: revision, revoked_until: Nanos::ZERO }
    }

    pub(crate) fn overlaps(&self, range: &KeyRange) -> bool {
        !range.is_empty() && (range.start().starts_with(&self.prefix) || range.contains(&self.prefix))
    }
}

/// Some of the prefixes, by their places in [`State::cache_prefixes`]. It is valid until the next entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PrefixSet(pub(crate) u128);

impl PrefixSet {
    pub(crate) const ALL: PrefixSet = PrefixSet(u128::MAX);

    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub fn of(self, state: &State) -> impl Iterator<Item = &CachePrefix> {
        let places = state.cache_prefixes.iter().enumerate();
        places.filter(move |(place, _)| self.0 >> place & 1 == 1).map(|(_, prefix)| prefix)
    }

    pub(crate) fn add(&mut self, prefixes: &[CachePrefix], is_wanted: impl Fn(&CachePrefix) -> bool) {
        for (place, prefix) in prefixes.iter().enumerate() {
            self.0 |= u128::from(is_wanted(prefix)) << place;
        }
    }
}

/// What the current entry does to the prefixes.
#[derive(Default)]
pub(crate) struct PrefixChanges {
    /// The prefixes for whose caches the response must wait.
    pub(crate) awaited: PrefixSet,
    /// All prefixes, once the entry has changed one.
    pub(crate) changed: Option<Arc<[CachePrefix]>>,
}

impl PrefixChanges {
    pub(crate) fn change(&mut self, prefixes: &Arc<[CachePrefix]>, place: usize) -> &mut CachePrefix {
        &mut Arc::make_mut(self.changed.get_or_insert_with(|| Arc::clone(prefixes)))[place]
    }
}
