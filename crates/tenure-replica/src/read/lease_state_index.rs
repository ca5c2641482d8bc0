//! An index of leases by state, so that counts and filters do not read all leases. A lease is *late* during its grace period. It is
//! *pending* if it does not hold the resource that it was granted with, and *waiting* if it has claims but holds none of their resources.
//!
//! The first read builds it. After that, entries only mark leases and queues as stale, and the next read looks at these. It does so in a
//! *round*, which covers what was stale when it began. So a read finishes even if writes never stop.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use tenure_state::State;
use tenure_state::applied::{Change, LeaseRow};
use tenure_state::claim::{is_in_queue, queue_of, resource_of, resources_above};
use tenure_state::ids::{LeaseId, Nanos};
use tenure_state::lease::Group;
use tenure_state::record::Record;

use super::PAGE;
use super::holders::{Holding, Stale};
use crate::effect::LiveCounts;
use crate::input::LeaseState;

/// A look at a lease updates several trees, so it counts as this many looks at keys.
const LEASE_LOOKS: usize = 4;

#[derive(Default)]
pub(super) struct LeaseStateIndex {
    /// The leases that can be late or pending. All other collections are limited by these.
    known: BTreeMap<LeaseId, Known>,
    /// The queues for the resources that these leases were granted with.
    queues: BTreeMap<Bytes, Queue>,
    /// The leases that can be late, by [`Known::until`]: those that are not late yet, and those that are.
    ahead: BTreeSet<(Nanos, LeaseId)>,
    behind: BTreeSet<(Nanos, LeaseId)>,
    late: BTreeSet<LeaseId>,
    /// Without those that are also late.
    pending: BTreeSet<LeaseId>,
    holding: Holding,
    /// What the next round must look at, and its lease clock. `None` until a read asks for the first round.
    next: Option<Round>,
    round: Option<Round>,
    finished_count: u64,
    /// The lease clock of the last round that began.
    clock: Nanos,
}

struct Known {
    /// When its TTL runs out, if a grace period follows. Renewals are ignored until then.
    until: Option<Nanos>,
    /// Empty if it has none.
    resource: Bytes,
}

#[derive(Default)]
struct Queue {
    /// How many known leases were granted with this resource.
    lease_count: usize,
    /// [`LeaseId::NONE`] if the oldest key is no claim.
    holder: LeaseId,
}

#[derive(Default)]
struct Round {
    clock: Nanos,
    leases: BTreeSet<LeaseId>,
    /// Groups of leases, each with the last one that was looked at.
    groups: Vec<(Group<'static>, Option<LeaseId>)>,
    queues: BTreeSet<Bytes>,
    reading: Option<Reading>,
    locks: Stale,
}

/// A queue of which a part was read.
struct Reading {
    resource: Bytes,
    next: Option<Bytes>,
    oldest: Option<Arc<Record>>,
}

impl LeaseStateIndex {
    /// Returns the number of a round that covers all changes so far, and has at least this lease clock.
    pub(super) fn ask(&mut self, clock: Nanos) -> u64 {
        let first =
            || Round { groups: vec![(Group::LateOrPending, None)], locks: Stale::all(), ..Round::default() };
        let next = self.next.get_or_insert_with(first);
        next.clock = next.clock.max(clock);
        self.finished_count + 1 + u64::from(self.round.is_some())
    }

    pub(super) fn has_finished(&self, round: u64) -> bool {
        self.finished_count >= round
    }

    pub(super) fn clock(&self) -> Nanos {
        self.clock
    }

    pub(super) fn counts(&self, state: &State) -> LiveCounts {
        let pending = self.pending.len();
        let late = self.late.len();
        LiveCounts {
            active: state.lease_count() - pending - late,
            pending,
            late,
            waiting: self.holding.waiting_count(state),
        }
    }

    /// The lease must exist.
    pub(super) fn state_of(&self, id: LeaseId) -> LeaseState {
        match (self.late.contains(&id), self.pending.contains(&id)) {
            (true, _) => LeaseState::Late,
            (false, true) => LeaseState::Pending,
            (false, false) => LeaseState::Active,
        }
    }

    pub(super) fn is_waiting(&self, state: &State, id: LeaseId) -> bool {
        self.holding.is_waiting(state, id)
    }

    pub(super) fn late(&self) -> &BTreeSet<LeaseId> {
        &self.late
    }

    pub(super) fn pending(&self) -> &BTreeSet<LeaseId> {
        &self.pending
    }

    /// These changes were applied.
    pub(super) fn note(&mut self, state: &State, changes: &[Change]) {
        let Some(mut next) = self.next.take() else { return };
        for change in changes {
            match change {
                Change::Lease(row) if self.is_stale(row) => {
                    next.leases.insert(row.terms.id);
                }
                Change::LeaseGone(id) => {
                    next.leases.remove(id);
                    next.queues.remove(&self.forget(*id).unwrap_or_default());
                }
                Change::Record(record) => {
                    let queues =
                        resources_above(&record.key).filter_map(|above| self.queues.get_key_value(above));
                    next.queues.extend(queues.map(|(resource, _)| resource.clone()));
                    self.holding.note(state, &record.key, &mut next.locks);
                }
                _ => {}
            }
        }
        self.next = Some(next);
    }

    /// Whether a lease that was granted or renewed needs a look.
    fn is_stale(&self, row: &LeaseRow) -> bool {
        let id = row.terms.id;
        let details = row.terms.details();
        if details.grace.is_zero() && details.resource.is_empty() && !row.terms.is_untimed() {
            return false;
        }
        self.known.get(&id).is_none_or(|known| {
            self.late.contains(&id) || known.until.is_some_and(|until| until > row.usable_until())
        })
    }

    /// Returns its resource if no other known lease has it.
    fn forget(&mut self, id: LeaseId) -> Option<Bytes> {
        let Known { until, resource } = self.known.remove(&id)?;
        self.unschedule(id, until);
        self.pending.remove(&id);
        let Entry::Occupied(mut queue) = self.queues.entry(resource) else { return None };
        queue.get_mut().lease_count -= 1;
        (queue.get().lease_count == 0).then(|| queue.remove_entry().0)
    }

    /// Continues the current round, or begins the next one.
    pub(super) fn advance(&mut self, state: &State, looks: &mut usize) {
        let mut round = self.round.take().unwrap_or_else(|| {
            let round = mem::take(self.next.as_mut().expect("a read has asked for a round"));
            self.clock = round.clock.max(state.clock());
            round
        });
        while *looks > 0 {
            if let Some(id) = round.leases.pop_first().or_else(|| self.misplaced()) {
                self.look(state, id, &mut round);
                *looks = looks.saturating_sub(LEASE_LOOKS);
            } else if let Some((group, last)) = round.groups.pop() {
                round.leases = state.lease_group(group, last).take(PAGE.records).collect();
                if round.leases.len() == PAGE.records {
                    round.groups.push((group, round.leases.last().copied()));
                }
                *looks -= 1;
            } else if let Some(reading) = round.reading.take().or_else(|| {
                round.queues.pop_first().map(|resource| Reading { resource, next: None, oldest: None })
            }) {
                round.reading = self.read_queue(state, reading, looks);
            } else if !self.holding.advance(state, &mut round.locks, looks) {
                self.finished_count += 1;
                return;
            }
        }
        self.round = Some(round);
    }

    /// A lease whose time has come. Or one that is no longer late, because a new leader has an earlier lease clock.
    fn misplaced(&self) -> Option<LeaseId> {
        let due = self.ahead.first().filter(|(until, _)| *until <= self.clock);
        due.or_else(|| self.behind.last().filter(|(until, _)| *until > self.clock)).map(|(_, id)| *id)
    }

    fn look(&mut self, state: &State, id: LeaseId, round: &mut Round) {
        // It may have ended during the round.
        let (Some(terms), Some(timing)) = (state.lease_terms(id), state.lease_timing(id)) else { return };
        // A lease without a TTL is late if the lease above it is.
        let until = (!timing.terms.details().grace.is_zero()).then(|| timing.usable_until());
        let resource = &terms.details().resource;
        if until.is_none() && resource.is_empty() {
            return;
        }
        let before = self.known.insert(id, Known { until, resource: resource.clone() });
        if before.is_none() && !resource.is_empty() {
            let queue = self.queues.entry(resource.clone()).or_default();
            queue.lease_count += 1;
            if queue.lease_count == 1 {
                round.queues.insert(resource.clone());
            }
        }
        let before = before.and_then(|known| known.until);
        self.unschedule(id, before);
        if let Some(until) = until {
            if until <= self.clock {
                self.behind.insert((until, id));
                self.late.insert(id);
            } else {
                self.ahead.insert((until, id));
            }
            if before != Some(until) && state.has_lease_children(id) {
                round.groups.push((Group::Children(id), None));
            }
        }
        self.update_pending(id);
    }

    fn unschedule(&mut self, id: LeaseId, until: Option<Nanos>) {
        let Some(until) = until else { return };
        let scheduled = if self.late.remove(&id) { &mut self.behind } else { &mut self.ahead };
        scheduled.remove(&(until, id));
    }

    /// Looks for the holder. Returns the rest of the work. A key that changes meanwhile causes another read in the next round.
    fn read_queue(&mut self, state: &State, reading: Reading, looks: &mut usize) -> Option<Reading> {
        let Reading { resource, next, oldest } = reading;
        let page = state.range_page(&queue_of(&resource), next.as_ref(), state.revision(), PAGE.records);
        let page = page.expect("the present can always be read");
        *looks = looks.saturating_sub(page.looks + LEASE_LOOKS);
        let queued = page.records.into_iter().filter(|record| is_in_queue(&resource, record));
        let oldest = oldest.into_iter().chain(queued).min_by_key(|record| record.create);
        if page.next.is_some() {
            return Some(Reading { resource, next: page.next, oldest });
        }
        let claim =
            oldest.filter(|record| resource_of(&record.key, record.lease).as_ref() == Some(&resource));
        let holder = claim.map_or(LeaseId::NONE, |record| record.lease);
        let before = mem::replace(&mut self.queues.get_mut(&resource)?.holder, holder);
        self.update_pending(before);
        self.update_pending(holder);
        None
    }

    fn update_pending(&mut self, id: LeaseId) {
        let queue = self.known.get(&id).and_then(|known| self.queues.get(&known.resource));
        if queue.is_some_and(|queue| queue.holder != id) && !self.late.contains(&id) {
            self.pending.insert(id);
        } else {
            self.pending.remove(&id);
        }
    }
}
