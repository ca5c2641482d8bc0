//! What the keys of a pool say. The leader keeps this up to date with a watch, and reports build it from one read.

use std::{collections::BTreeMap, time::Duration};

use crate::{
    RETURN_DELAY_MS_MAX, SLOTS_MAX,
    keys::{Key, Order, hex, number},
};

/// The content of a key that exists.
#[derive(Debug, Clone, Copy)]
pub struct Entry<'a> {
    pub value: &'a [u8],
    pub lease: i64,
    pub create_revision: i64,
    pub mod_revision: i64,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Pool {
    /// `None` if its key is missing or invalid. The pool then does not exist.
    pub slot_count: Option<u32>,
    pub return_delay: Duration,
    /// A worker has asked for a share. Otherwise, the slots are only IDs, and it is normal that some are free.
    pub is_shared: bool,
    /// By their leases.
    pub workers: BTreeMap<i64, Worker>,
    /// The queue of each slot that is not free, the holder first.
    pub claims: BTreeMap<u32, Vec<Claim>>,
    /// The name of the worker that gets each slot back.
    pub reservations: BTreeMap<u32, String>,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Worker {
    /// `None` only if someone has deleted the key.
    pub address: Option<String>,
    pub name: Option<String>,
    /// `None` while it drains.
    pub ready: Option<Ready>,
    /// By their slots.
    pub assignments: BTreeMap<u32, Assignment>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Ready {
    /// The revision at which the worker has joined.
    pub since: i64,
    pub wants_one: bool,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Assignment {
    pub token: i64,
    pub order: Order,
    /// The revision of the order.
    pub written: i64,
}

/// A key in the queue of a slot. It may be that of a client that takes the lock by itself.
#[derive(Debug, Clone, PartialEq)]
pub struct Claim {
    name: Box<str>,
    /// 0 if the key is no claim of its lease. It still keeps the slot from being assigned.
    pub lease: i64,
    pub token: i64,
}

impl Pool {
    /// Notes that a key was written, or was deleted.
    pub fn apply(&mut self, key: Key<'_>, entry: Option<Entry<'_>>) {
        let text = |entry: Entry<'_>| String::from_utf8_lossy(entry.value).into_owned();
        // Otherwise, the key would outlive the worker, or have the leader attach slots to a lease on which its author has no rights.
        let on = |lease| entry.filter(|entry| entry.lease == lease);
        match key {
            Key::SlotCount => self.slot_count = entry.and_then(|entry| slot_count(entry.value)),
            Key::ReturnDelay => {
                let ms = entry.and_then(|entry| text(entry).parse().ok()).unwrap_or(0);
                self.return_delay = Duration::from_millis(RETURN_DELAY_MS_MAX.min(ms));
            }
            Key::Shared => self.is_shared = entry.is_some(),
            Key::Claim { slot, name } => self.set_claim(slot, name, entry),
            Key::Address { lease } => self.update(lease, |worker| worker.address = on(lease).map(text)),
            Key::Name { lease } => self.update(lease, |worker| worker.name = on(lease).map(text)),
            Key::Ready { lease } => {
                let ready = on(lease)
                    .map(|entry| Ready { since: entry.create_revision, wants_one: entry.value == b"one" });
                self.update(lease, |worker| worker.ready = ready);
            }
            Key::Assignment { lease, slot } => {
                let assignment = on(lease).map(|entry| Assignment {
                    token: entry.create_revision,
                    order: Order::of(entry.value),
                    written: entry.mod_revision,
                });
                self.update(lease, |worker| set(&mut worker.assignments, slot, assignment));
            }
            Key::Reservation { slot } => set(&mut self.reservations, slot, entry.map(text)),
        }
    }

    /// Whether the worker with this lease still has the claim of an assignment.
    pub fn has_claim(&self, slot: u32, lease: i64, token: i64) -> bool {
        self.claims.get(&slot).into_iter().flatten().any(|claim| (claim.lease, claim.token) == (lease, token))
    }

    fn set_claim(&mut self, slot: u32, name: &str, entry: Option<Entry<'_>>) {
        let mut queue = self.claims.remove(&slot).unwrap_or_default();
        queue.retain(|claim| *claim.name != *name);
        if let Some(Entry { lease, create_revision: token, .. }) = entry {
            let place = queue.partition_point(|claim| claim.token <= token);
            queue.reserve_exact(1);
            queue.insert(
                place,
                Claim { name: name.into(), lease: if hex(lease) == name { lease } else { 0 }, token },
            );
        }
        set(&mut self.claims, slot, Some(queue).filter(|queue| !queue.is_empty()));
    }

    fn update(&mut self, lease: i64, change: impl FnOnce(&mut Worker)) {
        let worker = self.workers.entry(lease).or_default();
        change(worker);
        if *worker == Worker::default() {
            self.workers.remove(&lease);
        }
    }
}

/// Reads the value of [`Keys::slot_count`](crate::Keys::slot_count).
pub fn slot_count(value: &[u8]) -> Option<u32> {
    number(str::from_utf8(value).ok()?).filter(|count| (1..=SLOTS_MAX).contains(count))
}

fn set<V>(by_slot: &mut BTreeMap<u32, V>, slot: u32, value: Option<V>) {
    match value {
        Some(value) => by_slot.insert(slot, value),
        None => by_slot.remove(&slot),
    };
}
