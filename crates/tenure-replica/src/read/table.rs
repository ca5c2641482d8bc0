//! Reads a page of the lease table, over several turns if there is much to look at.
//!
//! Leases have no history, so each is shown as it is when the read comes to it. But places in queues are counted at one revision for the
//! whole page. So a page never shows two holders of a resource.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use tenure_state::State;
use tenure_state::claim::{queue_of, resource_of};
use tenure_state::command::{LeaseDetails, LeaseTerms};
use tenure_state::ids::{LeaseId, Nanos, Revision};
use tenure_state::refusal::Refusal;

use super::PAGE;
use crate::effect::{Claim, LeaseInfo, LeasePage};
use crate::input::LeaseQuery;

/// A page that is being read: first its leases are found, then their keys are read, then their places in queues are counted.
pub(super) struct TableRead {
    query: LeaseQuery,
    /// Hidden leases are left out, unless this user names them or may read one of their keys.
    user: Option<Arc<str>>,
    ids: BTreeSet<LeaseId>,
    clock: Nanos,
    /// The revision at which queues are read.
    at: Revision,
    /// `None` once the leases of the page are found.
    search: Option<Search>,
    /// The leases of the page by their places, up to one more than fits.
    found: BTreeSet<(i64, LeaseId)>,
    /// The last key that was read of the lease that is being described.
    last_key: Option<Bytes>,
    /// The queues with claims of these leases.
    queues: BTreeMap<Bytes, Queue>,
    page: LeasePage,
}

/// Where the leases of the page are looked for. Their places are their IDs, or the ages of their claims on the resource.
enum Search {
    /// Among the requested ones after this one.
    Ids { last: Option<LeaseId> },
    /// In the table. The pages before this one are missing.
    Table { end: usize },
    /// In the queue for the resource, from this key on.
    Queue { next: Option<Bytes> },
}

/// The queue for a resource, as far as the page needs it.
#[derive(Default)]
struct Queue {
    places: Vec<Place>,
    /// The key to continue with.
    next: Option<Bytes>,
}

/// The place of a claim. Keys that were created together are in the order of their names, as for etcd's clients.
struct Place {
    token: Revision,
    key: Bytes,
    /// How many keys are between the one before it on this page and this one.
    between: usize,
    /// Where the claim is on the page.
    lease: usize,
    claim: usize,
}

impl TableRead {
    pub(super) fn new(query: LeaseQuery, user: Option<Arc<str>>, state: &State, clock: Nanos) -> TableRead {
        let mut read = TableRead {
            ids: query.ids.iter().copied().collect(),
            query,
            user,
            clock,
            at: Revision::ZERO,
            search: None,
            found: BTreeSet::new(),
            last_key: None,
            queues: BTreeMap::new(),
            page: LeasePage::default(),
        };
        read.restart(state);
        read
    }

    /// Starts again with the current state.
    pub(super) fn restart(&mut self, state: &State) {
        self.at = state.revision();
        self.search = Some(if !self.query.resource.is_empty() {
            Search::Queue { next: None }
        } else if !self.ids.is_empty() {
            Search::Ids { last: self.query.after.map(LeaseId) }
        } else {
            Search::Table { end: usize::MAX }
        });
        self.found.clear();
        self.last_key = None;
        self.queues.clear();
        self.page = LeasePage::default();
    }

    /// Looks at some leases and keys. Returns the page once it is complete.
    pub(super) fn advance(&mut self, state: &State, looks: &mut usize) -> Option<LeasePage> {
        while *looks > 0 {
            let read = if let Some(search) = self.search.take() {
                self.search(state, search, looks)
            } else if let Some((_, id)) = self.found.first().copied() {
                self.describe(state, id, looks);
                Ok(())
            } else if !self.queues.is_empty() {
                self.count(state, looks)
            } else {
                // Renewals that were applied meanwhile may be later than the request.
                self.page.clock = self.clock.max(state.clock());
                for lease in &mut self.page.live {
                    hide_claims(state, self.user.as_deref(), lease);
                }
                return Some(std::mem::take(&mut self.page));
            };
            if read.is_err() {
                // The history that was needed is gone.
                self.restart(state);
            }
        }
        None
    }

    /// Looks at the next candidates.
    fn search(&mut self, state: &State, search: Search, looks: &mut usize) -> Result<(), Refusal> {
        self.search = match search {
            Search::Ids { last } => {
                let rest = (last.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
                let ids: Vec<LeaseId> = self.ids.range(rest).take(PAGE.records).copied().collect();
                *looks = looks.saturating_sub(ids.len() + 1);
                for row in ids.iter().filter_map(|id| state.lease(*id)) {
                    self.consider(state, row.terms.id.0, &row.terms);
                }
                let last = ids.last().copied().filter(|_| self.found.len() <= self.query.limit);
                last.map(|last| Search::Ids { last: Some(last) })
            }
            Search::Table { end } => {
                *looks = looks.saturating_sub(PAGE.records);
                state.lease_terms_page(end).map(|(end, page)| {
                    page.for_each(|terms| self.consider(state, terms.id.0, terms));
                    Search::Table { end }
                })
            }
            Search::Queue { next } => {
                let resource = self.query.resource.clone();
                let page = state.range_page(&queue_of(&resource), next.as_ref(), self.at, PAGE.records)?;
                *looks = looks.saturating_sub(page.looks + 1);
                for record in page.records {
                    if resource_of(&record.key, record.lease).as_ref() == Some(&resource)
                        && let Some(row) = state.lease(record.lease)
                        && state.sees_claim(self.user.as_deref(), &row.terms, &resource)
                    {
                        self.consider(state, record.create.0, &row.terms);
                    }
                }
                page.next.map(|next| Search::Queue { next: Some(next) })
            }
        };
        if self.search.is_none() && self.found.len() > self.query.limit {
            self.found.pop_last();
            self.page.next = self.found.last().map(|(place, _)| *place);
        }
        Ok(())
    }

    /// Notes a lease for the page if it fulfils all conditions.
    fn consider(&mut self, state: &State, place: i64, terms: &LeaseTerms) {
        let LeaseQuery { holder, key_prefix, parent, limit, after, .. } = &self.query;
        let (id, user) = (terms.id, self.user.as_deref());
        // A match would reveal the holder or the parent of a hidden lease.
        let is_found_if_hidden = || {
            holder.is_empty()
                && parent.is_none()
                && (!self.ids.is_empty() || state.sees_key_with(user, id, &[]))
        };
        let is_full = self.found.len() > *limit;
        let is_wanted = after.is_none_or(|after| place > after)
            && !(is_full && self.found.last().is_some_and(|last| *last < (place, id)))
            && (self.ids.is_empty() || self.ids.contains(&id))
            && (holder.is_empty() || terms.details().holder == *holder)
            && (parent.is_none() || state.is_lease_below(id, *parent))
            && (key_prefix.is_empty() || state.sees_key_with(user, id, key_prefix))
            && (state.sees(user, id) || is_found_if_hidden());
        if is_wanted && self.found.insert((place, id)) && is_full {
            self.found.pop_last();
        }
    }

    /// Adds a lease to the page, or continues with its keys.
    fn describe(&mut self, state: &State, id: LeaseId, looks: &mut usize) {
        if self.last_key.is_none() {
            // It may have ended since it was found.
            let (Some(mut row), Some(timing)) = (state.lease(id), state.lease_timing(id)) else {
                self.found.pop_first();
                return;
            };
            if !state.sees(self.user.as_deref(), id) {
                self.page.hidden.insert(id);
                // Its parent is not shown, so it has the TTL that counts for it, as in etcd's API.
                row.terms.ttl = timing.terms.ttl;
            }
            let (usable_until, key_count) = (timing.usable_until(), state.lease_key_count(id));
            let (claims, keys) = (Vec::new(), Vec::new());
            self.page.live.push(LeaseInfo { row, usable_until, claims, key_count, keys });
        }
        let keys = state.lease_keys_page(id, self.last_key.as_ref(), PAGE.records);
        *looks = looks.saturating_sub(keys.len() + 1);
        let lease = self.page.live.len() - 1;
        let LeaseInfo { claims, keys: shown, .. } = &mut self.page.live[lease];
        for key in &keys {
            let Some(resource) = resource_of(key, id) else { continue };
            // Claims that are newer than the revision of the page are left out.
            let record = state.key(key).filter(|record| record.create <= self.at);
            let Some(token) = record.map(|record| record.create) else { continue };
            let place = Place { token, key: key.clone(), between: 0, lease, claim: claims.len() };
            self.queues.entry(resource.clone()).or_default().places.push(place);
            claims.push(Claim { resource, token, ahead: 0 });
        }
        self.last_key = keys.last().filter(|_| keys.len() == PAGE.records).cloned();
        if self.query.keys {
            shown.extend(keys.into_iter().filter(|key| state.sees_key(self.user.as_deref(), key)));
        }
        if self.last_key.is_none() {
            self.found.pop_first();
        }
    }

    /// Counts how many keys are ahead of the claims on a resource. The queue may be much longer than the page.
    fn count(&mut self, state: &State, looks: &mut usize) -> Result<(), Refusal> {
        let Some(mut entry) = self.queues.first_entry() else { return Ok(()) };
        let range = queue_of(entry.key());
        let Queue { places, next } = entry.get_mut();
        if next.is_none() {
            places.sort_unstable_by(|a, b| (a.token, &a.key).cmp(&(b.token, &b.key)));
        }
        let page = state.range_page(&range, next.as_ref(), self.at, PAGE.records)?;
        *looks = looks.saturating_sub(page.looks + 1);
        for record in page.records {
            let is_ahead = |place: &Place| (place.token, &place.key) <= (record.create, &record.key);
            let behind = places.partition_point(is_ahead);
            if let Some(place) = places.get_mut(behind) {
                place.between += 1;
            }
        }
        *next = page.next;
        if next.is_none() {
            let mut ahead = 0;
            for Place { between, lease, claim, .. } in entry.remove().places {
                ahead += between;
                self.page.live[lease].claims[claim].ahead = ahead;
            }
        }
        Ok(())
    }
}

/// Removes the claims that a user may not see. Whether the lease is pending does not change.
fn hide_claims(state: &State, user: Option<&str>, lease: &mut LeaseInfo) {
    let was_pending = lease.is_pending();
    lease.claims.retain(|claim| state.sees_claim(user, &lease.row.terms, &claim.resource));
    if !was_pending && lease.is_pending() {
        let terms = &mut lease.row.terms;
        *terms = terms.clone().with(LeaseDetails { resource: Bytes::new(), ..terms.details().clone() });
    }
}
