//! Tracks the key prefixes that allow *strict caches*: copies in clients that return no older value once a write is acknowledged.
//!
//! A strict cache has a lease on its prefix. The response to a write waits until each such cache has seen the write, or until its lease has
//! run out. The state only says which prefixes an entry concerns. The member that responds does the waiting.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::State;
use crate::applied::{EndCause, LeaseRow, Meta};
use crate::bugs::Bug;
use crate::claim::claim_key;
use crate::command::{Exit, LeaseTerms, Op, Txn, Write};
use crate::ids::{LeaseId, Nanos};
use crate::refusal::Refusal;
use crate::write::Draft;

pub use crate::cache_prefix::{CachePrefix, PrefixSet, TTL_MAX};

/// Each write compares its keys with all prefixes, and each checkpoint has them all.
pub const PREFIXES_MAX: usize = 100;
pub const PREFIX_BYTES_MAX: usize = 256;
/// Each write waits for all caches of its prefix.
pub const CACHES_PER_PREFIX_MAX: usize = 1_000;
/// Each cache renews its lease about once a second.
pub const CACHES_MAX: usize = 10_000;

const _: () = assert!(PREFIXES_MAX <= u128::BITS as usize);

impl Meta {
    /// For a cluster that continues from a backup or from one member. It does not know all caches, so writes wait as if each prefix had one.
    pub fn assume_unknown_caches(&mut self) {
        assume_unknown_caches(&mut self.cache_prefixes, self.clock);
    }
}

fn assume_unknown_caches(prefixes: &mut Arc<[CachePrefix]>, clock: Nanos) {
    Arc::make_mut(prefixes).iter_mut().for_each(|prefix| prefix.revoked_until = clock + TTL_MAX);
}

impl State {
    /// In ascending order.
    pub fn cache_prefixes(&self) -> &[CachePrefix] {
        &self.cache_prefixes
    }

    pub fn cache_prefix(&self, prefix: &[u8]) -> Option<&CachePrefix> {
        self.place_of(prefix).ok().map(|place| &self.cache_prefixes[place])
    }

    /// The leases of the caches of a prefix, in ascending order.
    pub fn caches_of(&self, prefix: &[u8]) -> impl ExactSizeIterator<Item = LeaseRow> {
        self.leases.caches_of(prefix).map(|id| self.leases.get(id).expect("the index has only live leases"))
    }

    /// The same, from this ID on.
    pub fn caches_from(&self, prefix: &[u8], from: LeaseId) -> impl Iterator<Item = LeaseRow> {
        self.leases.caches_from(prefix, from).filter_map(|id| self.leases.get(id))
    }

    /// The prefixes of the keys that a write names. It waits for their caches even if it changes nothing, because it may be the retry of a
    /// write that they have not seen yet.
    pub fn prefixes_named(&self, write: &Write) -> PrefixSet {
        let prefixes = &*self.cache_prefixes;
        let mut named = PrefixSet::default();
        if prefixes.is_empty() {
            return named;
        }
        let mut add_key = |key: &[u8]| named.add(prefixes, |prefix| key.starts_with(&prefix.prefix));
        match write {
            Write::Put(put) => add_key(&put.key),
            Write::Break(broken) => {
                add_key(&claim_key(&broken.resource, broken.lease));
                broken.notice().iter().for_each(|put| add_key(&put.key));
            }
            Write::GrantAll(leases) => {
                for lease in leases {
                    let resource = &lease.terms.details().resource;
                    if !resource.is_empty() {
                        add_key(&claim_key(resource, lease.terms.id));
                    }
                    lease.keys.iter().for_each(|(key, _)| add_key(key));
                }
            }
            Write::DeleteRange(delete) => named.add(prefixes, |prefix| prefix.overlaps(&delete.range)),
            Write::Txn(txn) | Write::Enqueue(txn) => add_txn(txn, prefixes, &mut named),
            Write::Revoke { id } | Write::Exit(Exit { id, .. }) if !self.leases.contains(*id) => {
                return PrefixSet::ALL;
            }
            Write::RevokeAll { ids, .. } | Write::Release { ids, .. }
                if ids.iter().any(|id| !self.leases.contains(*id)) =>
            {
                return PrefixSet::ALL;
            }
            Write::Revoke { .. }
            | Write::RevokeAll { .. }
            | Write::Release { .. }
            | Write::Exit(_)
            | Write::Grant(_)
            | Write::Renew(_)
            | Write::AllowCaches { .. }
            | Write::Compact { .. }
            | Write::Alarm { .. }
            | Write::Member(_)
            | Write::Auth(_) => {}
        }
        named
    }

    pub(crate) fn note_named(&self, write: &Write, draft: &mut Draft) {
        if !self.bugs.has(Bug::RetryNotAwaited) {
            draft.prefixes.awaited = self.prefixes_named(write);
        }
    }

    /// The entry writes or deletes a key.
    pub(crate) fn note_cached_key(&self, key: &[u8], draft: &mut Draft) {
        for (place, prefix) in self.cache_prefixes.iter().enumerate() {
            if key.starts_with(&prefix.prefix) {
                draft.prefixes.awaited.0 |= 1 << place;
                let revision = draft.upcoming();
                draft.prefixes.change(&self.cache_prefixes, place).changed = revision;
            }
        }
    }

    /// The entry ends a lease.
    pub(crate) fn note_ended_cache(&self, row: &LeaseRow, cause: &EndCause, draft: &mut Draft) {
        if let Some(prefix) = &row.terms.details().cache_prefix
            && matches!(cause, EndCause::Revoked { .. })
            && !self.bugs.has(Bug::RevokedCacheForgotten)
            && let Ok(place) = self.place_of(prefix)
        {
            let until = &mut draft.prefixes.change(&self.cache_prefixes, place).revoked_until;
            *until = row.base.max(*until);
        }
    }

    /// The entry is done. Returns the prefixes for whose caches its response must wait.
    pub(crate) fn publish_prefixes(&mut self, draft: &mut Draft) -> PrefixSet {
        if let Some(changed) = draft.prefixes.changed.take() {
            self.cache_prefixes = changed;
        }
        draft.prefixes.awaited
    }

    /// If these terms are for the lease of a cache, checks that another cache is allowed.
    pub(crate) fn admit_cache(&self, terms: &LeaseTerms) -> Result<(), Refusal> {
        let Some(prefix) = &terms.details().cache_prefix else { return Ok(()) };
        if !self.cache_prefix(prefix).is_some_and(|prefix| prefix.is_allowed) {
            return Err(Refusal::CachesNotAllowed);
        }
        let is_full = self.leases.caches_of(prefix).len() >= CACHES_PER_PREFIX_MAX
            || self.leases.cache_count() >= CACHES_MAX;
        if is_full { Err(Refusal::TooManyCaches) } else { Ok(()) }
    }

    pub(crate) fn allow_caches(&mut self, prefix: &Bytes) -> Result<(), Refusal> {
        let mut prefixes = self.cache_prefixes.to_vec();
        match self.place_of(prefix) {
            Ok(place) => prefixes[place].is_allowed = true,
            Err(_) if !is_valid_prefix(prefix) => return Err(Refusal::Invalid),
            Err(_) if prefixes.len() >= PREFIXES_MAX => return Err(Refusal::TooManyCachePrefixes),
            // A copy, because the prefix would keep the whole entry in memory.
            Err(place) => {
                prefixes.insert(place, CachePrefix::new(Bytes::copy_from_slice(prefix), self.revision()))
            }
        }
        self.cache_prefixes = prefixes.into();
        Ok(())
    }

    /// Returns the leases of its caches, which the caller must revoke.
    pub(crate) fn disallow_caches(&self, prefix: &[u8], draft: &mut Draft) -> Result<Vec<LeaseId>, Refusal> {
        let place = self.place_of(prefix).ok().filter(|place| self.cache_prefixes[*place].is_allowed);
        let place = place.ok_or(Refusal::CachesNotAllowed)?;
        draft.prefixes.change(&self.cache_prefixes, place).is_allowed = false;
        Ok(self.leases.caches_of(prefix).collect())
    }

    /// Returns the leases of all caches, which the caller must revoke.
    pub(crate) fn distrust_caches(&mut self) -> Vec<LeaseId> {
        assume_unknown_caches(&mut self.cache_prefixes, self.leases.clock());
        self.cache_prefixes.iter().flat_map(|prefix| self.leases.caches_of(&prefix.prefix)).collect()
    }

    /// Drops the prefixes that are no longer allowed, once no cache can answer.
    pub(crate) fn forget_prefixes(&mut self) {
        let clock = self.clock();
        let is_needed = |prefix: &&CachePrefix| prefix.is_allowed || prefix.revoked_until > clock;
        if !self.cache_prefixes.iter().all(|prefix| is_needed(&prefix)) {
            self.cache_prefixes = self.cache_prefixes.iter().filter(is_needed).cloned().collect();
        }
    }

    /// Whether a revoked cache may still serve reads. The lease clock must advance until none does.
    pub(crate) fn has_revoked_caches(&self) -> bool {
        self.cache_prefixes.iter().any(|prefix| !prefix.is_allowed || prefix.revoked_until > self.clock())
    }

    fn place_of(&self, prefix: &[u8]) -> Result<usize, usize> {
        self.cache_prefixes.binary_search_by(|known| known.prefix[..].cmp(prefix))
    }
}

/// The empty prefix would let any reader delay all writes.
pub fn is_valid_prefix(prefix: &[u8]) -> bool {
    (1..=PREFIX_BYTES_MAX).contains(&prefix.len())
}

/// Both branches count, because a retry may take the other one.
fn add_txn(txn: &Txn, prefixes: &[CachePrefix], named: &mut PrefixSet) {
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            Op::Range(_) => {}
            Op::Put(put) => named.add(prefixes, |prefix| put.key.starts_with(&prefix.prefix)),
            Op::DeleteRange(delete) => named.add(prefixes, |prefix| prefix.overlaps(&delete.range)),
            Op::Txn(nested) => add_txn(nested, prefixes, named),
        }
    }
}
