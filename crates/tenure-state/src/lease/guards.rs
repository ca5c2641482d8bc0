//! Indexes of *holder-only* leases, including those of strict caches. A renewal must name such a lease by its *renewal ID*, which is
//! derived from a secret of the holder.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;

use super::LeaseTable;
use crate::command::LeaseTerms;
use crate::ids::LeaseId;

static NO_LEASES: BTreeSet<LeaseId> = BTreeSet::new();

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Guards {
    by_renewal_id: BTreeMap<LeaseId, LeaseId>,
    by_cache_prefix: BTreeMap<Arc<[u8]>, BTreeSet<LeaseId>>,
}

impl Guards {
    pub fn is_empty(&self) -> bool {
        self.by_renewal_id.is_empty()
    }

    pub fn insert(&mut self, terms: &LeaseTerms) {
        let details = terms.details();
        if details.is_holder_only() {
            self.by_renewal_id.insert(details.renewal_id, terms.id);
        }
        if let Some(prefix) = &details.cache_prefix {
            self.by_cache_prefix.entry(Arc::clone(prefix)).or_default().insert(terms.id);
        }
    }

    pub fn remove(&mut self, terms: &LeaseTerms) {
        let details = terms.details();
        if details.is_holder_only() {
            self.by_renewal_id.remove(&details.renewal_id);
        }
        if let Some(prefix) = &details.cache_prefix
            && let Some(caches) = self.by_cache_prefix.get_mut(prefix)
            && caches.remove(&terms.id)
            && caches.is_empty()
        {
            self.by_cache_prefix.remove(prefix);
        }
    }
}

impl LeaseTable {
    /// The lease that has this renewal ID, or else the same ID.
    pub(crate) fn resolve(&self, id: LeaseId) -> LeaseId {
        self.guards.by_renewal_id.get(&id).copied().unwrap_or(id)
    }

    /// Whether a lease cannot be renewed by this ID, which is its own.
    pub(crate) fn is_holder_only(&self, id: LeaseId) -> bool {
        !self.guards.is_empty() && self.terms(id).is_some_and(|terms| terms.details().is_holder_only())
    }

    /// Whether the ID of a new lease, or its renewal ID, means another lease already.
    pub(super) fn is_taken(&self, terms: &LeaseTerms) -> bool {
        let is_used = |id| self.contains(id) || self.guards.by_renewal_id.contains_key(&id);
        let renewal_id = terms.details().renewal_id;
        is_used(terms.id) || (!renewal_id.is_none() && (renewal_id == terms.id || is_used(renewal_id)))
    }

    /// In ascending order.
    pub(crate) fn caches_of(&self, prefix: &[u8]) -> impl ExactSizeIterator<Item = LeaseId> + use<'_> {
        self.guards.by_cache_prefix.get(prefix).unwrap_or(&NO_LEASES).iter().copied()
    }

    /// The same, from this ID on.
    pub(crate) fn caches_from(
        &self,
        prefix: &[u8],
        from: LeaseId,
    ) -> impl Iterator<Item = LeaseId> + use<'_> {
        self.guards.by_cache_prefix.get(prefix).unwrap_or(&NO_LEASES).range(from..).copied()
    }

    pub(crate) fn cache_count(&self) -> usize {
        self.guards.by_cache_prefix.values().map(BTreeSet::len).sum()
    }

    /// Panics if the indexes differ from new ones.
    pub(super) fn assert_guards(&self) {
        let mut new = Guards::default();
        self.slab.iter().for_each(|lease| new.insert(&lease.terms));
        assert_eq!(self.guards, new, "leases are found by their renewal IDs and cached prefixes");
    }
}
