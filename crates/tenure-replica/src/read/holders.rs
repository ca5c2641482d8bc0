//! Who holds a lock. That is the oldest claim, but shared locks and semaphores have several holders. The rules are those of the clients, in
//! clients/spec/README.md.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use tenure_state::State;
use tenure_state::claim::{is_in_queue, queue_of, resource_of, resources_above};
use tenure_state::ids::{LeaseId, Revision};
use tenure_state::record::Record;

use super::PAGE;

/// The values that mark the claims of shared locks and semaphores.
const SHARED: &[u8] = b"\0shared";
const PERMITTED: &[u8] = b"\0permitted";
/// Followed by the number of permits.
const EPHEMERAL: &str = "\0permitted ";

/// Finds the holders among the keys of a queue, which come in any order.
#[derive(Default)]
pub(super) struct Holders {
    /// The oldest key that is neither shared nor a permit.
    exclusive: Option<Arc<Record>>,
    /// The others, by age.
    together: BTreeMap<(Revision, Bytes), Arc<Record>>,
}

impl Holders {
    pub(super) fn add(&mut self, resource: &[u8], record: &Arc<Record>) {
        if !is_in_queue(resource, record) {
            return;
        }
        if matches!(record.value.small(), Some(SHARED | PERMITTED)) || ephemeral_permits(record).is_some() {
            self.together.insert((record.create, record.key.clone()), Arc::clone(record));
        } else if self.exclusive.as_ref().is_none_or(|oldest| age(record) < age(oldest)) {
            self.exclusive = Some(Arc::clone(record));
        }
    }

    /// The leases whose claims hold the lock. `at` is the revision of the keys.
    pub(super) fn finish(self, state: &State, resource: &[u8], at: Revision) -> Vec<LeaseId> {
        let Holders { exclusive, together } = self;
        let is_ahead =
            |record: &&Arc<Record>| exclusive.as_ref().is_none_or(|other| age(record) < age(other));
        let holders: Vec<&Arc<Record>> = match together.values().next().filter(is_ahead) {
            None => exclusive.iter().collect(),
            Some(first) => {
                let permits =
                    || state.get(resource, at).and_then(|setting| number(setting)).unwrap_or(1).max(1);
                let count_max = if first.value.small() == Some(SHARED) {
                    usize::MAX
                } else {
                    ephemeral_permits(first).unwrap_or_else(permits)
                };
                together
                    .values()
                    .take(count_max)
                    .take_while(|record| is_ahead(record) && record.value == first.value)
                    .collect()
            }
        };
        let is_claim =
            |record: &&Arc<Record>| resource_of(&record.key, record.lease).is_some_and(|of| of == resource);
        let claims = holders.into_iter().filter(is_claim);
        claims.map(|record| record.lease).collect()
    }
}

/// The number in the claim of an ephemeral semaphore. Clients compare the values of claims, so each number has only one spelling.
fn ephemeral_permits(record: &Record) -> Option<usize> {
    let digits = str::from_utf8(record.value.small()?).ok()?.strip_prefix(EPHEMERAL)?;
    digits.parse().ok().filter(|_| !digits.starts_with(['0', '+']))
}

fn age(record: &Record) -> (Revision, &Bytes) {
    (record.create, &record.key)
}

fn number(record: &Record) -> Option<usize> {
    str::from_utf8(record.value.small()?).ok()?.parse().ok()
}

/// The part of the [lease state index](super::lease_state_index) that knows the holders of all locks. All other leases with a claim are waiting.
#[derive(Default)]
pub(super) struct Holding {
    by_resource: BTreeMap<Bytes, Vec<LeaseId>>,
    /// How many resources each lease holds. Never 0.
    counts: BTreeMap<LeaseId, usize>,
}

/// The queues that a round of the lease state index must read.
#[derive(Default)]
pub(super) struct Stale {
    resources: BTreeSet<Bytes>,
    /// All resources from this one on.
    all_from: Option<Bytes>,
    /// The queue of which a part was read, and the key to continue with.
    reading: Option<(Bytes, Option<Bytes>, Holders)>,
}

impl Stale {
    pub(super) fn all() -> Stale {
        Stale { all_from: Some(Bytes::new()), ..Stale::default() }
    }
}

impl Holding {
    pub(super) fn waiting_count(&self, state: &State) -> usize {
        state.claiming_count().saturating_sub(self.counts.len())
    }

    pub(super) fn is_waiting(&self, state: &State, id: LeaseId) -> bool {
        state.lease_claim_count(id) > 0 && !self.counts.contains_key(&id)
    }

    /// A key has changed. It may be in a queue, or have the permits of a semaphore.
    pub(super) fn note(&self, state: &State, key: &[u8], stale: &mut Stale) {
        for resource in resources_above(key).chain([key]) {
            if !state.resources().contains(resource) && !self.by_resource.contains_key(resource) {
                stale.resources.remove(resource);
            } else if !stale.resources.contains(resource) {
                stale.resources.insert(Bytes::copy_from_slice(resource));
            }
        }
    }

    /// Reads a part of what is stale. Returns false if there is nothing left.
    pub(super) fn advance(&mut self, state: &State, stale: &mut Stale, looks: &mut usize) -> bool {
        if let Some((resource, from, mut holders)) = stale.reading.take() {
            let page = state.range_page(&queue_of(&resource), from.as_ref(), state.revision(), PAGE.records);
            let page = page.expect("the present can always be read");
            *looks = looks.saturating_sub(page.looks + 1);
            page.records.iter().for_each(|record| holders.add(&resource, record));
            match page.next {
                Some(next) => stale.reading = Some((resource, Some(next), holders)),
                None => self.set(holders.finish(state, &resource, state.revision()), resource),
            }
        } else if let Some(resource) = stale.resources.pop_first() {
            // So a change during the read makes it stale again.
            self.by_resource.entry(resource.clone()).or_default();
            stale.reading = Some((resource, None, Holders::default()));
        } else if let Some(first) = stale.all_from.take() {
            let mut resources = state.resources().by_name(first).cloned();
            stale.resources = resources.by_ref().take(PAGE.records).collect();
            stale.all_from = resources.next();
        } else {
            return false;
        }
        true
    }

    fn set(&mut self, holders: Vec<LeaseId>, resource: Bytes) {
        for lease in self.by_resource.remove(&resource).into_iter().flatten() {
            match self.counts.get_mut(&lease) {
                Some(count @ 2..) => *count -= 1,
                _ => drop(self.counts.remove(&lease)),
            }
        }
        holders.iter().for_each(|lease| *self.counts.entry(*lease).or_default() += 1);
        if !holders.is_empty() {
            self.by_resource.insert(resource, holders);
        }
    }
}
