//! Finds the next holder of a resource, such as a lock, when a key leaves its queue. Watchers of leases are told of the new holder.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use tenure_state::State;
use tenure_state::claim::{is_in_queue, queue_of, resource_of, waits_for};
use tenure_state::command::LeaseTerms;
use tenure_state::ids::{LeaseId, Revision};
use tenure_state::record::{Event, Record};

/// How many keys are looked at in one turn, and at once.
const LOOKS_MAX: usize = 4_000;
const PAGE_MAX: usize = 1_000;

#[derive(Debug, Default)]
pub(super) struct Queues {
    /// The leases that were granted with a resource.
    leases: BTreeSet<(Bytes, LeaseId)>,
    /// The queues that keys have left, each with the revision that created the oldest of these keys.
    left: BTreeMap<Bytes, Revision>,
    /// The first of them, if a part of it was read.
    reading: Option<Reading>,
}

#[derive(Debug)]
struct Reading {
    resource: Bytes,
    left: Revision,
    /// The key to continue with.
    next: Option<Bytes>,
    /// The oldest key so far.
    oldest: Option<Arc<Record>>,
}

impl Queues {
    pub(super) fn found(&mut self, terms: &LeaseTerms) {
        let resource = &terms.details().resource;
        if !resource.is_empty() {
            self.leases.insert((resource.clone(), terms.id));
        }
    }

    pub(super) fn ended(&mut self, terms: &LeaseTerms) {
        self.leases.remove(&(terms.details().resource.clone(), terms.id));
    }

    /// Returns the leases that got or lost their claim.
    pub(super) fn key_changed(&mut self, event: &Event) -> impl Iterator<Item = LeaseId> {
        let Event { record, prev } = event;
        let before = prev.as_ref().map_or(LeaseId::NONE, |prev| prev.lease);
        if let Some(prev) = prev
            && let Some(resource) = waits_for(&prev.key, before)
            && (record.is_tombstone() || !is_in_queue(resource, record))
        {
            let oldest = self.left.entry(prev.key.slice_ref(resource)).or_insert(prev.create);
            *oldest = prev.create.min(*oldest);
        }
        let is_claim = |id: &LeaseId| {
            resource_of(&record.key, *id).is_some_and(|resource| self.leases.contains(&(resource, *id)))
        };
        [before, record.lease].into_iter().filter(move |id| before != record.lease && is_claim(id))
    }

    /// Returns the leases that hold a resource now, each with this resource.
    pub(super) fn turn(&mut self, state: &State) -> Vec<(LeaseId, Bytes)> {
        let mut holders = Vec::new();
        let mut looks = LOOKS_MAX;
        while looks > 0 {
            let next = self.reading.take().or_else(|| {
                let (resource, left) = self.left.pop_first()?;
                Some(Reading { resource, left, next: None, oldest: None })
            });
            let Some(mut reading) = next else { break };
            let range = queue_of(&reading.resource);
            // A key that leaves while its queue is read causes another read.
            let page = state.range_page(&range, reading.next.as_ref(), state.revision(), PAGE_MAX);
            let page = page.expect("the present can always be read");
            looks = looks.saturating_sub(page.looks + 1);
            let queued = page.records.into_iter().filter(|record| is_in_queue(&reading.resource, record));
            let keys = reading.oldest.into_iter().chain(queued);
            reading.oldest = keys.min_by_key(|record| record.create);
            reading.next = page.next;
            if reading.next.is_some() {
                self.reading = Some(reading);
                continue;
            }
            let Reading { resource, left, oldest, .. } = reading;
            let is_new = |record: &Arc<Record>| {
                record.create >= left && resource_of(&record.key, record.lease).as_ref() == Some(&resource)
            };
            let holder = oldest.filter(is_new).map(|record| record.lease);
            holders.extend(holder.map(|id| (id, resource)));
        }
        holders
    }

    pub(super) fn has_work(&self) -> bool {
        self.reading.is_some() || !self.left.is_empty()
    }
}
