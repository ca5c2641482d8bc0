//! Indexes for lists of leases, so that a list does not have to search the whole table. Apply does not read them.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;

use bytes::Bytes;

use super::LeaseTable;
use super::keys::Keys;
use super::resources::Resources;
use super::sorted::SortedIds;
use crate::claim::resource_of;
use crate::command::{LeaseDetails, LeaseTerms};
use crate::ids::LeaseId;

/// Leases that can be listed without a look at others.
#[derive(Clone, Copy, Debug)]
pub enum Group<'a> {
    All,
    /// The leases of this holder.
    Holder(&'a str),
    /// The leases directly below this one.
    Children(LeaseId),
    /// The leases that have a claim.
    Claiming,
    /// The leases that were granted with a grace period or a resource. Only these can be late or pending.
    LateOrPending,
}

/// A lease without details and claims is only in `all`.
#[derive(Default)]
pub(super) struct Groups {
    all: SortedIds,
    by_holder: BTreeSet<(ByHolder, LeaseId)>,
    late_or_pending: BTreeSet<LeaseId>,
    /// The keys that are claims. Has only leases with claims.
    claims: BTreeMap<LeaseId, Keys>,
    resources: Resources,
}

/// Details that are compared by their holder. They are shared with the lease, so the index needs no copy of the text.
#[derive(Debug)]
struct ByHolder(Arc<LeaseDetails>);

impl ByHolder {
    fn of(holder: &str) -> ByHolder {
        ByHolder(Arc::new(LeaseDetails { holder: holder.into(), ..LeaseDetails::default() }))
    }
}

impl Ord for ByHolder {
    fn cmp(&self, other: &ByHolder) -> Ordering {
        self.0.holder.cmp(&other.0.holder)
    }
}

impl PartialOrd for ByHolder {
    fn partial_cmp(&self, other: &ByHolder) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for ByHolder {
    fn eq(&self, other: &ByHolder) -> bool {
        self.0.holder == other.0.holder
    }
}

impl Eq for ByHolder {}

impl Groups {
    pub fn insert(&mut self, terms: &LeaseTerms) {
        self.all.insert(terms.id);
        self.by_holder.extend(holder_entry(terms));
        self.late_or_pending.extend(may_be_late_or_pending(terms).then_some(terms.id));
    }

    pub fn remove(&mut self, terms: &LeaseTerms) {
        self.all.remove(terms.id);
        if let Some(entry) = holder_entry(terms) {
            self.by_holder.remove(&entry);
        }
        if may_be_late_or_pending(terms) {
            self.late_or_pending.remove(&terms.id);
        }
        for key in self.claims.remove(&terms.id).iter().flat_map(Keys::iter) {
            self.resources.remove(resource_of(key, terms.id).expect("it is a claim"));
        }
    }

    pub fn attach(&mut self, key: &Bytes, lease: LeaseId) {
        let Some(resource) = resource_of(key, lease) else { return };
        let claims = self.claims.entry(lease).or_default();
        if !claims.contains(key) {
            claims.insert(key.clone());
            self.resources.add(resource);
        }
    }

    pub fn detach(&mut self, key: &Bytes, lease: LeaseId) {
        if let Some(claims) = self.claims.get_mut(&lease)
            && claims.remove(key)
        {
            if claims.len() == 0 {
                self.claims.remove(&lease);
            }
            self.resources.remove(resource_of(key, lease).expect("it is a claim"));
        }
    }
}

fn holder_entry(terms: &LeaseTerms) -> Option<(ByHolder, LeaseId)> {
    let details = terms.details.as_ref().filter(|details| !details.holder.is_empty())?;
    Some((ByHolder(Arc::clone(details)), terms.id))
}

fn may_be_late_or_pending(terms: &LeaseTerms) -> bool {
    !(terms.details().grace.is_zero() && terms.details().resource.is_empty())
}

impl LeaseTable {
    /// The leases of a group after `last` (`None`: from the start) in ascending order.
    pub fn group(&self, group: Group<'_>, last: Option<LeaseId>) -> impl Iterator<Item = LeaseId> + use<'_> {
        let Groups { all, by_holder, late_or_pending, claims, .. } = &self.groups;
        let first = last.unwrap_or(LeaseId(i64::MIN));
        let ids: Box<dyn Iterator<Item = LeaseId>> = match group {
            Group::All => Box::new(all.from(first)),
            Group::Holder(holder) => {
                let range = (ByHolder::of(holder), first)..=(ByHolder::of(holder), LeaseId(i64::MAX));
                Box::new(by_holder.range(range).map(|(_, id)| *id))
            }
            Group::Children(parent) => {
                let children = self.children.get(&parent).into_iter();
                Box::new(children.flat_map(move |children| children.range(first..)).copied())
            }
            Group::Claiming => Box::new(claims.range(first..).map(|(id, _)| *id)),
            Group::LateOrPending => Box::new(late_or_pending.range(first..).copied()),
        };
        ids.skip_while(move |id| Some(*id) == last)
    }

    /// The leases that have a holder, sorted by it and then by ID. Starts with this pair.
    pub(crate) fn by_holder(
        &self,
        holder: &str,
        id: LeaseId,
    ) -> impl Iterator<Item = (&str, LeaseId)> + use<'_> {
        self.groups.by_holder.range((ByHolder::of(holder), id)..).map(|(by, id)| (&*by.0.holder, *id))
    }

    pub(crate) fn resources(&self) -> &Resources {
        &self.groups.resources
    }

    /// The first `limit` claims of a lease after `last` (`None`: from the start) in ascending order.
    pub(crate) fn claims_behind(&self, id: LeaseId, last: Option<&Bytes>, limit: usize) -> Vec<Bytes> {
        self.groups.claims.get(&id).map(|claims| claims.behind(last, limit)).unwrap_or_default()
    }

    pub(crate) fn has_children(&self, id: LeaseId) -> bool {
        self.children.contains_key(&id)
    }

    pub(crate) fn claiming_count(&self) -> usize {
        self.groups.claims.len()
    }

    pub(crate) fn claim_count(&self, id: LeaseId) -> usize {
        self.groups.claims.get(&id).map_or(0, Keys::len)
    }

    /// Panics if the indexes differ from new ones.
    pub(super) fn assert_groups(&self) {
        let mut new = Groups::default();
        let mut ids = Vec::new();
        for lease in self.slab.iter() {
            ids.push(lease.terms.id);
            new.insert(&lease.terms);
            lease.keys.iter().for_each(|key| new.attach(key, lease.terms.id));
        }
        ids.sort_unstable();
        assert!(self.group(Group::All, None).eq(ids), "all IDs are in order");
        assert_eq!(self.groups.by_holder, new.by_holder, "leases are found by their holder");
        assert_eq!(self.groups.late_or_pending, new.late_or_pending, "leases are found by their details");
        assert_eq!(self.groups.resources, new.resources, "the claims on each resource are counted");
        let claims =
            |groups: &Groups| groups.claims.iter().map(|(id, keys)| (*id, keys.to_vec())).collect::<Vec<_>>();
        assert_eq!(claims(&self.groups), claims(&new), "the claims among the keys are known");
    }
}
