//! Reads a page of the ended leases, newest first.
//!
//! It reads a summary of each ended lease, and then only the leases that may match. A key prefix narrows this search only up to its last
//! `/`, and neither a holder prefix nor a part of a name narrows it.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::sync::Arc;

use tenure_state::applied::EndedLease;
use tenure_state::claim::resource_of;
use tenure_state::ids::{LeaseId, Nanos};
use tenure_state::lease::DEPTH_MAX;
use tenure_state::{Fact, Kept, Sketch, State};

use crate::effect::LeasePage;
use crate::input::{LeaseQuery, LeaseState, PageEnd};

/// This many leases can be skipped in the time that it takes to look at one.
const SKIPS_PER_LOOK: usize = 8;

pub(super) struct EndedRead {
    query: LeaseQuery,
    /// Hidden leases are left out, unless this user names them or may read one of their keys.
    user: Option<Arc<str>>,
    ids: BTreeSet<LeaseId>,
    /// What the conditions require.
    facts: Sketch,
    clock: Nanos,
    /// The parents of ended leases. Only needed for the leases of a tree.
    parents: BTreeMap<LeaseId, LeaseId>,
    /// The leases before this number have not been added to `parents` yet.
    parents_before: Option<u64>,
    /// The leases before this number have not been searched yet.
    before: u64,
    found: Vec<Arc<EndedLease>>,
    hidden: BTreeSet<LeaseId>,
}

impl EndedRead {
    pub(super) fn new(query: LeaseQuery, user: Option<Arc<str>>, clock: Nanos) -> EndedRead {
        EndedRead {
            user,
            ids: query.ids.iter().copied().collect(),
            facts: facts(&query),
            clock,
            parents: BTreeMap::new(),
            parents_before: (!query.parent.is_none()).then_some(u64::MAX),
            before: query.after.map_or(u64::MAX, |after| after.rank.cast_unsigned()),
            found: Vec::new(),
            hidden: BTreeSet::new(),
            query,
        }
    }

    /// Looks at some leases. Returns the page once it is complete.
    pub(super) fn advance(&mut self, state: &State, looks: &mut usize) -> Option<LeasePage> {
        let mut work = *looks * SKIPS_PER_LOOK;
        if let Some(before) = self.parents_before {
            self.parents_before = self.learn_parents(state, before, &mut work);
        }
        let page = if self.parents_before.is_none() { self.search(state, &mut work) } else { None };
        *looks = work / SKIPS_PER_LOOK;
        page
    }

    /// Returns where to continue if `work` is used up.
    fn learn_parents(&mut self, state: &State, before: u64, work: &mut usize) -> Option<u64> {
        let mut has_parent = Sketch::default();
        has_parent.add(Fact::HasParent);
        for Kept { id, sketch, lease } in state.ended_before(before) {
            if *work == 0 {
                return Some(lease.number + 1);
            }
            *work -= 1;
            if sketch.may_have(has_parent) {
                *work = work.saturating_sub(SKIPS_PER_LOOK);
                // If an ID was used again, the last lease counts.
                self.parents.entry(*id).or_insert(lease.terms.parent);
            }
        }
        None
    }

    /// Returns `None` if `work` is used up.
    fn search(&mut self, state: &State, work: &mut usize) -> Option<LeasePage> {
        for Kept { id, sketch, lease } in state.ended_before(self.before) {
            if *work == 0 {
                self.before = lease.number + 1;
                return None;
            }
            *work -= 1;
            if !(sketch.may_have(self.facts) && (self.ids.is_empty() || self.ids.contains(id))) {
                continue;
            }
            let mut looks = 1;
            let part = &self.query.part;
            let has_part = searched_names(lease)
                .inspect(|name| looks += part.looks(name.len()))
                .any(|name| part.is_in(name));
            *work = work.saturating_sub(SKIPS_PER_LOOK * looks);
            if !has_part {
                continue;
            }
            let is_hidden = !state.sees_ended(self.user.as_deref(), lease);
            let lease = state.with_seen_keys(self.user.as_deref(), lease);
            if !self.is_wanted(state, &lease, is_hidden) {
                continue;
            }
            if self.found.len() == self.query.limit {
                let next = self.found.last().map(|last| last.number.cast_signed().into());
                return Some(self.page(state, next));
            }
            self.hidden.extend(is_hidden.then_some(*id));
            self.found.push(lease);
        }
        Some(self.page(state, None))
    }

    fn page(&mut self, state: &State, next: Option<PageEnd>) -> LeasePage {
        let ended = std::mem::take(&mut self.found);
        let hidden = std::mem::take(&mut self.hidden);
        LeasePage { clock: self.clock.max(state.clock()), ended, hidden, next, ..LeasePage::default() }
    }

    fn is_wanted(&self, state: &State, lease: &EndedLease, is_hidden: bool) -> bool {
        let LeaseQuery { resource, holder, holder_prefix, key_prefix, parent, with_claims, .. } = &self.query;
        let EndedLease { terms, keys, .. } = lease;
        let mut names = keys.iter().map(|key| &key.key);
        let broken = terms.details().broken.as_ref();
        // A match would reveal the holder or the parent of a hidden lease.
        let is_found_if_hidden = holder.is_empty()
            && holder_prefix.is_empty()
            && self.query.part.is_empty()
            && parent.is_none()
            && !(self.ids.is_empty() && keys.is_empty() && broken.is_none());
        (!is_hidden || is_found_if_hidden)
            && (holder.is_empty() || terms.details().holder == *holder)
            && terms.details().holder.starts_with(holder_prefix)
            // Again, because it now has only the keys that the user may see.
            && searched_names(lease).any(|name| self.query.part.is_in(name))
            && self.query.state.is_none_or(|state| state == LeaseState::of_ended(lease))
            && (parent.is_none() || self.is_below(state, terms.parent, *parent))
            && (resource.is_empty()
                || broken.is_some_and(|broken| broken.resource == *resource)
                || (terms.details().resource == *resource
                    && state.sees_claim(self.user.as_deref(), terms, resource))
                || names.clone().any(|key| resource_of(key, terms.id).as_ref() == Some(resource)))
            && (!with_claims || names.clone().any(|key| resource_of(key, terms.id).is_some()))
            && (key_prefix.is_empty() || names.any(|key| key.starts_with(key_prefix)))
    }

    /// Whether a lease with this parent was below `ancestor`. The leases between them may have ended or not.
    fn is_below(&self, state: &State, parent: LeaseId, ancestor: LeaseId) -> bool {
        let parent_of = |id: &LeaseId| {
            let ended = self.parents.get(id).copied();
            ended.or_else(|| state.lease(*id).map(|row| row.terms.parent))
        };
        // An ID may have been used again, so the way up could be a circle.
        iter::successors(Some(parent), parent_of).take(DEPTH_MAX as usize).any(|above| above == ancestor)
    }
}

/// The names by whose parts an ended lease is found.
fn searched_names(lease: &EndedLease) -> impl Iterator<Item = &[u8]> {
    let details = lease.terms.details();
    let broken = details.broken.iter().map(|broken| &broken.resource[..]);
    let resources =
        lease.keys.iter().filter_map(|key| Some(&key.key[..resource_of(&key.key, lease.terms.id)?.len()]));
    iter::once(details.holder.as_bytes()).chain(broken).chain(resources)
}

/// What is true for all leases that match.
fn facts(query: &LeaseQuery) -> Sketch {
    let LeaseQuery { resource, holder, key_prefix, parent, with_claims, state, .. } = query;
    let facts = [
        (!resource.is_empty()).then_some(Fact::Below(resource)),
        (!holder.is_empty()).then_some(Fact::Holder(holder)),
        key_prefix.iter().rposition(|byte| *byte == b'/').map(|end| Fact::Below(&key_prefix[..end])),
        (!parent.is_none()).then_some(Fact::HasParent),
        with_claims.then_some(Fact::HasClaim),
        (*state == Some(LeaseState::Expired)).then_some(Fact::Expired),
        (*state == Some(LeaseState::Revoked)).then_some(Fact::Revoked),
    ];
    let mut sketch = Sketch::default();
    facts.into_iter().flatten().for_each(|fact| sketch.add(fact));
    sketch
}
