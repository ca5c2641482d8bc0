//! Reads a page of the lease table, over several turns if there is much to look at.
//!
//! Leases have no history, so each is shown as it is when the read comes to it. But places in queues are counted at one revision for the
//! whole page. So a page never shows two holders of a resource.
//!
//! Counting these places reads the whole queue of each claimed resource. Leases that are hidden from the user are read too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use tenure_state::State;
use tenure_state::applied::LeaseRow;
use tenure_state::claim::{claim_key, is_in_queue, queue_of, resource_of};
use tenure_state::command::{LeaseDetails, LeaseTerms};
use tenure_state::ids::{LeaseId, Nanos, Revision};
use tenure_state::refusal::Refusal;

use super::PAGE;
use super::holders::Holders;
use super::lease_state_index::LeaseStateIndex;
use super::revision_times::RevisionTimes;
use super::search::Search;
use crate::effect::{Claim, LeaseInfo, LeasePage};
use crate::input::{BRIEF_CLAIMS_MAX, LeaseQuery, PAGE_BYTES_MAX, PageEnd};

/// The least that a key or claim takes in a response, besides its name.
const NAME_OVERHEAD_BYTES: usize = 2;
/// As much as an ended lease keeps of its first key.
const FIRST_KEY_BYTES_MAX: usize = 256;

/// A page that is being read: first its leases are found, then their keys are read, then their places in queues are counted.
pub(super) struct TableRead {
    search: Search,
    clock: Nanos,
    state_index: Wait,
    /// The applied index at the start.
    applied: u64,
    /// The revision at which queues are read.
    at: Revision,
    /// Where to continue with the last lease of the page: after this key. `None` if that lease is complete.
    rest: Option<Option<Bytes>>,
    /// The size of the names on the page.
    bytes: usize,
    /// The queues with claims of these leases.
    queues: BTreeMap<Bytes, Queue>,
    /// This many leases of the page have only the claims that the user may see.
    checked_count: usize,
    page: LeasePage,
}

/// Whether the read waits for the lease state index.
#[derive(Clone, Copy, PartialEq)]
enum Wait {
    Unasked,
    Round(u64),
    No,
}

/// The queue for a resource, as far as the page needs it.
#[derive(Default)]
struct Queue {
    places: Vec<QueuedClaim>,
    /// The key to continue with.
    next: Option<Bytes>,
    holders: Holders,
}

/// The place of a claim. Keys that were created together are in the order of their names, as for etcd's clients.
struct QueuedClaim {
    token: Revision,
    key: Bytes,
    /// How many keys are between the one before it on this page and this one.
    between: usize,
    /// Where the claim is on the page.
    lease: usize,
    claim: usize,
}

impl TableRead {
    pub(super) fn new(
        query: LeaseQuery,
        user: Option<Arc<str>>,
        state: &State,
        revision_times: &RevisionTimes,
        clock: Nanos,
    ) -> TableRead {
        // Counts include hidden leases.
        let counts = query.counts && state.sees_all(user.as_deref());
        let dates_unix_ms =
            query.revisions.iter().map(|revision| revision_times.unix_ms(*revision)).collect();
        let mut read = TableRead {
            search: Search::new(LeaseQuery { counts, ..query }, user),
            clock,
            state_index: Wait::No,
            applied: 0,
            at: Revision::ZERO,
            rest: None,
            bytes: 0,
            queues: BTreeMap::new(),
            checked_count: 0,
            page: LeasePage { dates_unix_ms, ..LeasePage::default() },
        };
        read.restart(state);
        read
    }

    pub(super) fn needs_state_index(&self) -> bool {
        self.search.query.counts || self.search.query.waiting || self.search.query.state.is_some()
    }

    /// Starts again with the current state.
    pub(super) fn restart(&mut self, state: &State) {
        self.at = state.revision();
        self.applied = state.applied();
        self.state_index = if self.needs_state_index() { Wait::Unasked } else { Wait::No };
        self.search.restart();
        self.rest = None;
        self.bytes = 0;
        self.checked_count = 0;
        self.queues.clear();
        self.page =
            LeasePage { dates_unix_ms: std::mem::take(&mut self.page.dates_unix_ms), ..LeasePage::default() };
    }

    /// Looks at some leases and keys. Returns the page once it is complete.
    pub(super) fn advance(
        &mut self,
        state: &State,
        state_index: &mut LeaseStateIndex,
        looks: &mut usize,
    ) -> Option<LeasePage> {
        while *looks > 0 {
            let mut read = Ok(());
            if self.state_index != Wait::No {
                self.wait_for(state_index, state, looks);
            } else if !self.search.is_done() {
                read = self.search.advance(state, state_index, self.at, looks);
            } else if let Some(last) = self.rest.take() {
                self.read_keys(state, last.as_ref(), looks);
            } else if let Some((place, id)) = self.next_lease() {
                self.describe(state, place, id, looks);
            } else if !self.queues.is_empty() {
                read = self.count(state, looks);
            } else if let Some(lease) = self.page.live.get_mut(self.checked_count) {
                *looks = looks.saturating_sub(lease.claims.len());
                hide_claims(state, self.search.user.as_deref(), lease);
                self.checked_count += 1;
            } else {
                // Renewals that were applied meanwhile may be later than the request.
                let clock = self.clock.max(state.clock());
                let query = &self.search.query;
                self.page.clock = clock;
                let is_atomic = self.applied == state.applied();
                self.page.is_atomic = is_atomic;
                // Leases may have changed since they were found. The response has the current revision, so it must not show ended ones.
                let lives = |row: &LeaseRow| {
                    state.lease(row.terms.id).is_some_and(|now| now.granted_at == row.granted_at)
                };
                self.page.live.retain(|lease| {
                    (is_atomic || lives(&lease.row))
                        && !(query.with_claims && lease.claims.is_empty())
                        && (!query.waiting || lease.is_waiting)
                        && query.state.is_none_or(|state| state == lease.state(clock))
                });
                return Some(std::mem::take(&mut self.page));
            }
            if read.is_err() {
                // The history that was needed is gone.
                self.restart(state);
            }
        }
        None
    }

    /// Brings the lease state index up to date. The page then has its lease clock, so that both agree on which leases are late.
    fn wait_for(&mut self, state_index: &mut LeaseStateIndex, state: &State, looks: &mut usize) {
        match self.state_index {
            Wait::Round(round) if state_index.has_finished(round) => {
                self.state_index = Wait::No;
                self.at = state.revision();
                self.clock = self.clock.max(state_index.clock());
                self.page.counts = self.search.query.counts.then(|| state_index.counts(state));
            }
            Wait::Round(_) => state_index.advance(state, looks),
            Wait::Unasked | Wait::No => self.state_index = Wait::Round(state_index.ask(self.clock)),
        }
    }

    /// The next lease that was found, unless the page is full.
    fn next_lease(&mut self) -> Option<(PageEnd, LeaseId)> {
        let Search { query, found, .. } = &mut self.search;
        if found.len() > query.limit {
            let following = found.pop_last();
            self.page.next = found.last().map(|last| last.place(following.as_ref()));
        }
        if self.bytes >= PAGE_BYTES_MAX && !query.is_brief && !found.is_empty() {
            found.clear();
            self.page.next = self.page.live.last().map(|lease| lease.place);
        }
        found.pop_first().map(|first| (first.place(found.first()), first.id))
    }

    /// Adds a lease to the page.
    fn describe(&mut self, state: &State, place: PageEnd, id: LeaseId, looks: &mut usize) {
        *looks = looks.saturating_sub(1);
        // It may have ended since it was found.
        let (Some(mut row), Some(timing)) = (state.lease(id), state.lease_timing(id)) else { return };
        if !state.sees(self.search.user.as_deref(), id) {
            self.page.hidden.insert(id);
            // Its parent is not shown, so it has the TTL that counts for it, as in etcd's API.
            row.terms.ttl = timing.terms.ttl;
        }
        state.hide_broken(self.search.user.as_deref(), &mut row.terms);
        let is_named = !row.terms.details().holder.is_empty() && !self.page.hidden.contains(&id);
        let first_key =
            if is_named { Bytes::new() } else { first_key(state, self.search.user.as_deref(), id) };
        self.bytes += row.terms.details().holder.len() + first_key.len();
        let claims_omitted = self.search.query.is_brief && state.lease_claim_count(id) > BRIEF_CLAIMS_MAX;
        let chosen = claims_omitted.then(|| brief_claims(&self.search.query, &row.terms));
        let usable_until = timing.usable_until();
        let key_count = state.lease_key_count(id);
        let cached =
            row.terms.details().cache_prefix.as_deref().and_then(|prefix| state.cache_prefix(prefix));
        self.page.live.push(LeaseInfo {
            place,
            cache_revision: cached.map_or(Revision::ZERO, |prefix| prefix.changed),
            row,
            usable_until,
            claims: Vec::new(),
            claims_omitted,
            is_waiting: false,
            key_count,
            first_key,
            keys: Vec::new(),
        });
        match chosen {
            Some(keys) => self.add_claims(state, &keys, looks),
            None => self.rest = (key_count > 0).then_some(None),
        }
    }

    /// Continues with the keys of the last lease. Reads only its claims unless all keys are requested.
    fn read_keys(&mut self, state: &State, last: Option<&Bytes>, looks: &mut usize) {
        let lease = self.page.live.last_mut().expect("the lease was added before its keys");
        let page_of = if self.search.query.keys { State::lease_keys_page } else { State::lease_claims_page };
        let keys = page_of(state, lease.row.terms.id, last, PAGE.records);
        self.rest = (keys.len() == PAGE.records).then(|| keys.last().cloned());
        if self.search.query.keys {
            for key in keys.iter().filter(|key| state.sees_key(self.search.user.as_deref(), key)) {
                self.bytes += NAME_OVERHEAD_BYTES + key.len();
                lease.keys.push(key.clone());
            }
        }
        self.add_claims(state, &keys, looks);
    }

    /// Adds those of these keys that are claims of the last lease.
    fn add_claims(&mut self, state: &State, keys: &[Bytes], looks: &mut usize) {
        *looks = looks.saturating_sub(keys.len());
        let lease = self.page.live.len() - 1;
        let LeaseInfo { row, claims, claims_omitted, is_waiting, .. } = &mut self.page.live[lease];
        for key in keys {
            let Some(resource) = resource_of(key, row.terms.id) else { continue };
            // Claims that are newer than the revision of the page are left out.
            let record =
                state.key(key).filter(|record| record.lease == row.terms.id && record.create <= self.at);
            let Some(token) = record.map(|record| record.create) else { continue };
            let place = QueuedClaim { token, key: key.clone(), between: 0, lease, claim: claims.len() };
            self.queues.entry(resource.clone()).or_default().places.push(place);
            self.bytes += NAME_OVERHEAD_BYTES + resource.len();
            claims.push(Claim { resource, token, ahead: 0 });
            // Until it is found among the holders.
            *is_waiting = !*claims_omitted;
        }
    }

    /// Counts how many places are ahead of the claims on a resource. The queue may be much longer than the page.
    fn count(&mut self, state: &State, looks: &mut usize) -> Result<(), Refusal> {
        let Some(mut entry) = self.queues.first_entry() else { return Ok(()) };
        let resource = entry.key().clone();
        let range = queue_of(&resource);
        let Queue { places, next, holders } = entry.get_mut();
        if next.is_none() {
            places.sort_unstable_by(|a, b| (a.token, &a.key).cmp(&(b.token, &b.key)));
        }
        let page = state.range_page(&range, next.as_ref(), self.at, PAGE.records)?;
        *looks = looks.saturating_sub(page.looks + 1);
        for record in page.records.iter().filter(|record| is_in_queue(&resource, record)) {
            holders.add(&resource, record);
            let is_ahead = |place: &QueuedClaim| (place.token, &place.key) <= (record.create, &record.key);
            let behind = places.partition_point(is_ahead);
            if let Some(place) = places.get_mut(behind) {
                place.between += 1;
            }
        }
        *next = page.next;
        if next.is_none() {
            let Queue { places, holders, .. } = entry.remove();
            let holders: BTreeSet<LeaseId> = holders.finish(state, &resource, self.at).into_iter().collect();
            let mut ahead = 0;
            for QueuedClaim { between, lease, claim, .. } in places {
                ahead += between;
                let lease = &mut self.page.live[lease];
                lease.claims[claim].ahead = ahead;
                lease.is_waiting &= !holders.contains(&lease.row.terms.id);
            }
        }
        Ok(())
    }
}

fn first_key(state: &State, user: Option<&str>, id: LeaseId) -> Bytes {
    let first = state.lease_keys_page(id, None, 1).pop().filter(|key| state.sees_key(user, key));
    first.map(|key| key.slice(..key.len().min(FIRST_KEY_BYTES_MAX))).unwrap_or_default()
}

/// The claims that a brief page shows of a lease that has many, as far as it has them.
fn brief_claims(query: &LeaseQuery, terms: &LeaseTerms) -> Vec<Bytes> {
    let passed = query.passed.range((terms.id, Bytes::new())..).take_while(|(id, _)| *id == terms.id);
    let resources: BTreeSet<&Bytes> =
        passed.map(|(_, resource)| resource).chain([&query.resource, &terms.details().resource]).collect();
    resources.into_iter().map(|resource| claim_key(resource, terms.id)).collect()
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
