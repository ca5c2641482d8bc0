//! Reads a page of the ended leases, newest first.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::sync::Arc;

use tenure_state::State;
use tenure_state::applied::EndedLease;
use tenure_state::claim::resource_of;
use tenure_state::ids::{LeaseId, Nanos};
use tenure_state::lease::DEPTH_MAX;

use super::PAGE;
use crate::effect::LeasePage;
use crate::input::LeaseQuery;

pub(super) struct EndedRead {
    query: LeaseQuery,
    /// Hidden leases are left out, unless this user names them or may read one of their keys.
    user: Option<Arc<str>>,
    ids: BTreeSet<LeaseId>,
    clock: Nanos,
    /// The parents of ended leases. Only needed for the leases of a tree.
    parents: BTreeMap<LeaseId, LeaseId>,
    /// The parents of leases after this number are missing.
    parents_after: Option<u64>,
    /// The leases before this number are missing.
    before: u64,
    found: Vec<Arc<EndedLease>>,
    hidden: BTreeSet<LeaseId>,
}

impl EndedRead {
    pub(super) fn new(query: LeaseQuery, user: Option<Arc<str>>, clock: Nanos) -> EndedRead {
        EndedRead {
            user,
            ids: query.ids.iter().copied().collect(),
            clock,
            parents: BTreeMap::new(),
            parents_after: (!query.parent.is_none()).then_some(0),
            before: query.after.map_or(u64::MAX, i64::cast_unsigned),
            found: Vec::new(),
            hidden: BTreeSet::new(),
            query,
        }
    }

    /// Looks at some leases. Returns the page once it is complete.
    pub(super) fn advance(&mut self, state: &State, looks: &mut usize) -> Option<LeasePage> {
        while *looks > 0 {
            *looks = looks.saturating_sub(PAGE.records);
            if let Some(after) = self.parents_after {
                self.parents_after = None;
                for lease in state.ended_after(after).take(PAGE.records) {
                    self.parents.insert(lease.terms.id, lease.terms.parent);
                    self.parents_after = Some(lease.number);
                }
                continue;
            }
            let mut is_last = true;
            for lease in state.ended_before(self.before).take(PAGE.records) {
                is_last = false;
                self.before = lease.number;
                if !self.ids.is_empty() && !self.ids.contains(&lease.terms.id) {
                    continue;
                }
                let is_hidden = !state.sees_ended(self.user.as_deref(), lease);
                let lease = state.with_seen_keys(self.user.as_deref(), lease);
                if !self.is_wanted(state, &lease, is_hidden) {
                    continue;
                }
                if self.found.len() == self.query.limit {
                    let next = self.found.last().map(|last| last.number.cast_signed());
                    return Some(self.page(state, next));
                }
                self.hidden.extend(is_hidden.then_some(lease.terms.id));
                self.found.push(lease);
            }
            if is_last {
                return Some(self.page(state, None));
            }
        }
        None
    }

    fn page(&mut self, state: &State, next: Option<i64>) -> LeasePage {
        let (ended, hidden) = (std::mem::take(&mut self.found), std::mem::take(&mut self.hidden));
        LeasePage { clock: self.clock.max(state.clock()), live: Vec::new(), ended, hidden, next }
    }

    fn is_wanted(&self, state: &State, lease: &EndedLease, is_hidden: bool) -> bool {
        let LeaseQuery { resource, holder, key_prefix, parent, .. } = &self.query;
        let EndedLease { terms, keys, .. } = lease;
        let mut names = keys.iter().map(|key| &key.key);
        // A match would reveal the holder or the parent of a hidden lease.
        let is_found_if_hidden =
            holder.is_empty() && parent.is_none() && !(self.ids.is_empty() && keys.is_empty());
        (!is_hidden || is_found_if_hidden)
            && (holder.is_empty() || terms.details().holder == *holder)
            && (parent.is_none() || self.is_below(state, terms.parent, *parent))
            && (resource.is_empty()
                || (terms.details().resource == *resource
                    && state.sees_claim(self.user.as_deref(), terms, resource))
                || names.clone().any(|key| resource_of(key, terms.id).as_ref() == Some(resource)))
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
