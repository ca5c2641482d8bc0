//! Finds the leases for a page of the lease table.
//!
//! Each condition has a source that yields all leases that can match. The sources take turns, and the first one to finish ends the search.
//! So a page costs about as much as its cheapest source: a rare key prefix is found among the keys, a common one in the order of the IDs.

use std::cmp::Ordering;
use std::collections::{BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use tenure_state::State;
use tenure_state::claim::{name_order, queue_of, resource_of};
use tenure_state::ids::{LeaseId, Revision};
use tenure_state::key::KeyRange;
use tenure_state::lease::Group;
use tenure_state::refusal::Refusal;

use super::PAGE;
use super::lease_state_index::LeaseStateIndex;
use crate::input::{KeyPrefixes, LeaseQuery, LeaseState, PageEnd};

/// How many leases a sorted source yields in its turn. Others yield more, because most of their leases are rejected without a lookup.
const SORTED_STEP: usize = PAGE.records / 4;

const HOLDER_BYTES_USUAL: usize = 64;

pub(super) struct Search {
    pub(super) query: LeaseQuery,
    /// Hidden leases are left out, unless this user names them or may read one of their keys.
    pub(super) user: Option<Arc<str>>,
    ids: BTreeSet<LeaseId>,
    /// Empty once the search has ended.
    sources: VecDeque<Source>,
    /// The leases of the page, up to one more than fits.
    pub(super) found: BTreeSet<Found>,
}

/// A lease in the order of the page.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Found {
    /// Its ID, its deadline, or the token of its claim on the resource.
    rank: i64,
    pub(super) id: LeaseId,
}

impl Found {
    /// The end of a page that has this lease, but not the one that follows it.
    pub(super) fn place(self, following: Option<&Found>) -> PageEnd {
        let is_tied = following.is_some_and(|following| following.rank == self.rank);
        PageEnd { rank: self.rank, tied: is_tied.then_some(self.id) }
    }

    fn is_after(self, PageEnd { rank, tied }: PageEnd) -> bool {
        tied.map_or(self.rank > rank, |id| self > Found { rank, id })
    }
}

impl Ord for Found {
    fn cmp(&self, other: &Found) -> Ordering {
        self.rank.cmp(&other.rank).then_with(|| name_order(self.id).cmp(&name_order(other.id)))
    }
}

impl PartialOrd for Found {
    fn partial_cmp(&self, other: &Found) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

enum Source {
    /// Leases in the order of their IDs, after this one. It can stop when the page is full.
    Sorted(Sorted, Option<LeaseId>),
    /// The leases of the keys with the prefix, from this key on.
    Prefix(Option<Bytes>),
    /// The same for the prefix at this place in `key_prefixes`, and then for the later ones.
    Prefixes(usize, Option<Bytes>),
    /// The leases whose holder has the prefix, from this holder and lease on.
    Holders(String, LeaseId),
    /// The queue for the resource, from this key on.
    Queue(Option<Bytes>),
    /// The tree below the parent: leases whose children are missing, each with its last child so far.
    Tree(Vec<(LeaseId, Option<LeaseId>)>),
}

#[derive(Clone, Copy)]
enum Sorted {
    Requested,
    OfHolder,
    Claiming,
    Caches,
    Late,
    Pending,
    All,
}

impl Search {
    /// Creates a search. [`Search::restart`] starts it.
    pub(super) fn new(query: LeaseQuery, user: Option<Arc<str>>) -> Search {
        let ids = query.ids.iter().copied().collect();
        Search { query, user, ids, sources: VecDeque::new(), found: BTreeSet::new() }
    }

    pub(super) fn restart(&mut self) {
        let LeaseQuery {
            resource,
            holder,
            holder_prefix,
            key_prefix,
            parent,
            with_claims,
            waiting,
            state,
            after,
            ..
        } = &self.query;
        let with_claims = *with_claims || *waiting;
        let after = after.filter(|_| !self.query.by_deadline);
        let sorted = |sorted| Source::Sorted(sorted, after.map(|after| LeaseId(after.rank)));
        self.found.clear();
        self.sources = if !resource.is_empty() {
            [Source::Queue(None)].into()
        } else if !self.ids.is_empty() {
            [sorted(Sorted::Requested)].into()
        } else if self.query.caches {
            [sorted(Sorted::Caches)].into()
        } else {
            let names_holder = !(holder_prefix.is_empty() && self.query.part.is_empty());
            let in_state = match state {
                Some(LeaseState::Late) => Some(Sorted::Late),
                Some(LeaseState::Pending) => Some(Sorted::Pending),
                _ => None,
            };
            let sources = [
                in_state.map(sorted),
                names_holder.then(|| Source::Holders(holder_prefix.clone(), LeaseId(i64::MIN))),
                (!key_prefix.is_empty() && !self.query.by_deadline).then_some(Source::Prefix(None)),
                (self.query.key_prefixes.is_some() && !self.query.by_deadline)
                    .then_some(Source::Prefixes(0, None)),
                (!parent.is_none()).then(|| Source::Tree(vec![(*parent, None)])),
                (!holder.is_empty()).then(|| sorted(Sorted::OfHolder)),
                with_claims.then(|| sorted(Sorted::Claiming)),
                (holder.is_empty() && !with_claims && in_state.is_none()).then(|| sorted(Sorted::All)),
            ];
            // A renewal changes the deadline, so two sources could find one lease at two places.
            let count = if self.query.by_deadline { 1 } else { sources.len() };
            sources.into_iter().flatten().take(count).collect()
        };
    }

    pub(super) fn is_done(&self) -> bool {
        self.sources.is_empty()
    }

    /// Looks at some leases of the next source. Keys are read at revision `at`.
    pub(super) fn advance(
        &mut self,
        state: &State,
        state_index: &LeaseStateIndex,
        at: Revision,
        looks: &mut usize,
    ) -> Result<(), Refusal> {
        let Some(source) = self.sources.pop_front() else { return Ok(()) };
        let (rest, count) = match source {
            Source::Sorted(sorted, last) => self.look_in_order(state, state_index, sorted, last),
            Source::Holders(holder, id) => self.look_at_holders(state, state_index, &holder, id),
            Source::Tree(open) => self.look_below(state, state_index, open),
            Source::Prefix(next) => {
                let prefix = self.query.key_prefix.clone();
                let (next, count) = self.look_at_keys(state, state_index, prefix, next, at)?;
                (next.map(|next| Source::Prefix(Some(next))), count)
            }
            Source::Prefixes(place, next) => {
                let prefixes = self.query.key_prefixes.clone().expect("this source needs them");
                let prefixes = prefixes.as_slice();
                let (next, count) =
                    self.look_at_keys(state, state_index, prefixes[place].clone(), next, at)?;
                let place = place + usize::from(next.is_none());
                ((place < prefixes.len()).then_some(Source::Prefixes(place, next)), count)
            }
            Source::Queue(next) => {
                let resource = self.query.resource.clone();
                let page = state.range_page(&queue_of(&resource), next.as_ref(), at, PAGE.records)?;
                for record in page.records {
                    if self.has_room_for(record.create.0, record.lease)
                        && resource_of(&record.key, record.lease).as_ref() == Some(&resource)
                        && let Some(terms) = state.lease_terms(record.lease)
                        && state.sees_claim(self.user.as_deref(), terms, &resource)
                    {
                        self.consider(state, state_index, record.create.0, record.lease);
                    }
                }
                (page.next.map(|next| Source::Queue(Some(next))), page.looks)
            }
        };
        *looks = looks.saturating_sub(count + 1);
        match rest {
            Some(rest) => self.sources.push_back(rest),
            None => self.sources.clear(),
        }
        Ok(())
    }

    /// Returns the key to continue with, and how many it looked at.
    fn look_at_keys(
        &mut self,
        state: &State,
        state_index: &LeaseStateIndex,
        prefix: Bytes,
        next: Option<Bytes>,
        at: Revision,
    ) -> Result<(Option<Bytes>, usize), Refusal> {
        let page = state.range_page(&KeyRange::prefix(prefix), next.as_ref(), at, PAGE.records)?;
        let leases: BTreeSet<LeaseId> = page.records.iter().map(|record| record.lease).collect();
        for id in leases.into_iter().filter(|id| !id.is_none()) {
            self.consider(state, state_index, id.0, id);
        }
        Ok((page.next, page.looks))
    }

    /// Returns the rest of the source, and how many leases it looked at.
    fn look_in_order(
        &mut self,
        state: &State,
        state_index: &LeaseStateIndex,
        sorted: Sorted,
        last: Option<LeaseId>,
    ) -> (Option<Source>, usize) {
        let of = |group| state.lease_group(group, last).take(SORTED_STEP).collect();
        let rest = (last.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let among = |ids: &BTreeSet<LeaseId>| ids.range(rest).take(SORTED_STEP).copied().collect();
        let mut count = 0;
        let ids: Vec<LeaseId> = match sorted {
            Sorted::Requested => among(&self.ids),
            Sorted::Caches => {
                let caches =
                    state.cache_prefixes().iter().flat_map(|allowed| state.caches_of(&allowed.prefix));
                among(&caches.map(|row| row.terms.id).inspect(|_| count += 1).collect())
            }
            Sorted::Late => among(state_index.late()),
            Sorted::Pending => among(state_index.pending()),
            Sorted::OfHolder => of(Group::Holder(&self.query.holder)),
            Sorted::Claiming => of(Group::Claiming),
            Sorted::All => of(Group::All),
        };
        count +=
            ids.len() * (1 + usize::from(self.query.by_deadline) + self.query.part.looks(HOLDER_BYTES_USUAL));
        for id in &ids {
            if !self.query.by_deadline && !self.has_room_for(id.0, *id) {
                return (None, count);
            }
            self.consider(state, state_index, id.0, *id);
        }
        ((ids.len() == SORTED_STEP).then(|| Source::Sorted(sorted, ids.last().copied())), count)
    }

    /// Returns the rest of the source, and how many leases it looked at.
    fn look_at_holders(
        &mut self,
        state: &State,
        state_index: &LeaseStateIndex,
        holder: &str,
        first: LeaseId,
    ) -> (Option<Source>, usize) {
        let mut count = 0;
        for (holder, id) in state.leases_by_holder(holder, first) {
            if !holder.starts_with(&self.query.holder_prefix) {
                break;
            }
            if count >= PAGE.records {
                return (Some(Source::Holders(holder.to_owned(), id)), count);
            }
            count += 1 + self.query.part.looks(holder.len());
            if self.query.part.is_in(holder.as_bytes()) {
                self.consider(state, state_index, id.0, id);
            }
        }
        (None, count)
    }

    /// Returns the rest of the source, and how many leases it looked at.
    fn look_below(
        &mut self,
        state: &State,
        state_index: &LeaseStateIndex,
        mut open: Vec<(LeaseId, Option<LeaseId>)>,
    ) -> (Option<Source>, usize) {
        let mut count = 0;
        while count < PAGE.records {
            let Some((parent, last)) = open.pop() else { return (None, count) };
            let children: Vec<_> =
                state.lease_group(Group::Children(parent), last).take(PAGE.records).collect();
            count += children.len() + 1;
            if children.len() == PAGE.records {
                open.push((parent, children.last().copied()));
            }
            for child in children {
                self.consider(state, state_index, child.0, child);
                open.extend(state.has_lease_children(child).then_some((child, None)));
            }
        }
        (Some(Source::Tree(open)), count)
    }

    /// Whether a lease with this rank is on this page, as far as the search knows.
    fn has_room_for(&self, rank: i64, id: LeaseId) -> bool {
        let is_full = self.found.len() > self.query.limit;
        let found = Found { rank, id };
        self.query.after.is_none_or(|after| found.is_after(after))
            && !(is_full && self.found.last().is_some_and(|last| *last < found))
    }

    /// Notes a lease for the page if it fulfils all conditions.
    fn consider(&mut self, state: &State, state_index: &LeaseStateIndex, rank: i64, id: LeaseId) {
        let timing = self.query.by_deadline.then(|| state.lease_timing(id)).flatten();
        let rank = timing.map_or(rank, |row| i64::try_from(row.usable_until().0).unwrap_or(i64::MAX));
        if self.has_room_for(rank, id)
            && self.query.state.is_none_or(|wanted| wanted == state_index.state_of(id))
            && (!self.query.waiting || state_index.is_waiting(state, id))
            && self.is_wanted(state, id)
        {
            self.found.insert(Found { rank, id });
            if self.found.len() > self.query.limit + 1 {
                self.found.pop_last();
            }
        }
    }

    fn is_wanted(&self, state: &State, id: LeaseId) -> bool {
        let LeaseQuery { holder, holder_prefix, key_prefix, parent, with_claims, .. } = &self.query;
        let Some(terms) = state.lease_terms(id) else { return false };
        let user = self.user.as_deref();
        // A match would reveal the holder or the parent of a hidden lease.
        let is_found_if_hidden = || {
            holder.is_empty()
                && holder_prefix.is_empty()
                && self.query.part.is_empty()
                && parent.is_none()
                && (!self.ids.is_empty() || state.sees_key_with(user, id, &[]))
        };
        (self.ids.is_empty() || self.ids.contains(&id))
            && (holder.is_empty() || terms.details().holder == *holder)
            && terms.details().holder.starts_with(holder_prefix)
            && self.query.part.is_in(terms.details().holder.as_bytes())
            && (!self.query.caches || terms.details().cache_prefix.is_some())
            && (parent.is_none() || state.is_lease_below(id, *parent))
            && (key_prefix.is_empty() || state.sees_key_with(user, id, key_prefix))
            && self
                .query
                .key_prefixes
                .as_ref()
                .is_none_or(|prefixes| sees_key_among(state, user, id, prefixes))
            && (!with_claims || state.lease_claim_count(id) > 0)
            && (state.sees(user, id) || is_found_if_hidden())
    }
}

/// Goes through the keys of the lease or through the prefixes, whichever are fewer.
fn sees_key_among(state: &State, user: Option<&str>, id: LeaseId, prefixes: &KeyPrefixes) -> bool {
    let all = prefixes.as_slice();
    if state.lease_key_count(id) > all.len() {
        return all.iter().any(|prefix| state.sees_key_with(user, id, prefix));
    }
    state
        .lease_keys_page(id, None, all.len())
        .iter()
        .any(|key| prefixes.cover(key) && state.sees_key(user, key))
}
