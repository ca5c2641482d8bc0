//! Decides what the leader writes next in a pool. The plan follows from the keys alone, so a new leader continues without moving a slot.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    WORKERS_MAX,
    balance::{Slot, balance},
    keys::Order,
    pool::{Assignment, Pool, Worker},
};

/// One change of keys. It is safe even if the pool has changed since the plan, provided that the writer checks the named condition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Create the claim and the assignment, if the slot is free, and the worker is ready and has no assignment for it.
    Assign { slot: u32, lease: i64, address: String },
    /// Overwrite the assignment, if it has this token.
    Tell { slot: u32, lease: i64, token: i64, order: Order },
    /// Write or delete the reservation.
    Reserve { slot: u32, name: Option<String> },
}

/// Someone who has a share.
struct Member<'a> {
    /// `None` for a worker that has left, and may return.
    present: Option<(i64, &'a Worker)>,
    /// `None` unless its slots are reserved.
    name: Option<&'a str>,
}

impl Pool {
    /// The workers that get slots, the oldest first. Of those with the same name, the others stand by.
    pub fn active_workers(&self) -> Vec<(i64, &Worker)> {
        let mut ready: Vec<_> = self
            .workers
            .iter()
            .filter(|(_, worker)| worker.address.is_some())
            .filter_map(|(lease, worker)| Some((worker.ready?.since, *lease, worker)))
            .collect();
        ready.sort_unstable_by_key(|(since, lease, _)| (*since, *lease));
        let mut names = BTreeSet::new();
        let oldest = ready.into_iter().take(WORKERS_MAX).map(|(_, lease, worker)| (lease, worker));
        oldest.filter(|(_, worker)| worker.name.as_ref().is_none_or(|name| names.insert(name))).collect()
    }

    /// The names that have reserved slots, but no active worker.
    pub fn absent_names(&self) -> BTreeSet<&str> {
        let mut names: BTreeSet<_> = self.reservations.values().map(String::as_str).collect();
        for name in self.active_workers().iter().filter_map(|(_, worker)| worker.name.as_deref()) {
            names.remove(name);
        }
        names
    }

    /// `awaited` has the [absent names](Pool::absent_names) whose delay has not passed. The plan of a balanced pool is empty.
    pub fn plan(&self, awaited: &[&str]) -> Vec<Step> {
        let Some(slot_count) = self.slot_count else { return Vec::new() };
        if self.workers.is_empty() && self.reservations.is_empty() {
            return Vec::new();
        }
        let members = self.members(awaited);
        let broken = self.broken_slots();
        let numbers: Vec<_> = (0..slot_count).filter(|slot| !broken.contains(slot)).collect();
        let before = self.owners(&members, slot_count);
        let mut slots: Vec<_> = numbers
            .iter()
            .map(|slot| Slot { owner: before[*slot as usize], is_free: !self.claims.contains_key(slot) })
            .collect();
        let capacities = capacities(&members, &slots);
        balance(&mut slots, &capacities);

        let mut owners = before;
        for (number, slot) in numbers.iter().zip(slots) {
            owners[*number as usize] = slot.owner;
        }
        self.reassign_broken(&broken, &members, &capacities, &mut owners);
        let owner = |slot: u32| Some(&members[(*owners.get(slot as usize)?)?]);
        let assignments = (0..slot_count).filter(|slot| !self.claims.contains_key(slot)).filter_map(|slot| {
            let (lease, worker) = owner(slot)?.present?;
            Some(Step::Assign { slot, lease, address: worker.address.clone()? })
        });
        let orders = self.orders(|slot| Some(owner(slot)?.present?.0));
        let reservations = self.reservation_changes(slot_count, |slot| owner(slot)?.name);
        assignments.chain(orders).chain(reservations).collect()
    }

    fn members<'a>(&'a self, awaited: &[&'a str]) -> Vec<Member<'a>> {
        let reserves = !self.return_delay.is_zero();
        let present = self.active_workers().into_iter().map(|(lease, worker)| Member {
            present: Some((lease, worker)),
            name: worker.name.as_deref().filter(|_| reserves),
        });
        let absent =
            awaited.iter().filter(|_| reserves).map(|name| Member { present: None, name: Some(name) });
        present.chain(absent).collect()
    }

    fn assignments(&self) -> impl Iterator<Item = (u32, i64, Assignment)> {
        self.workers.iter().flat_map(|(lease, worker)| {
            worker.assignments.iter().map(|(slot, assignment)| (*slot, *lease, *assignment))
        })
    }

    /// The slots that a worker has lost, while its work may still run.
    fn broken_slots(&self) -> BTreeSet<u32> {
        let lost = self.assignments().filter(|(slot, lease, own)| !self.has_claim(*slot, *lease, own.token));
        lost.map(|(slot, ..)| slot).collect()
    }

    /// For each slot, the member that works on it, or else the one that has reserved it.
    fn owners(&self, members: &[Member<'_>], slot_count: u32) -> Vec<Option<usize>> {
        let by_name: BTreeMap<_, _> =
            members.iter().zip(0..).filter_map(|(member, index)| Some((member.name?, index))).collect();
        let mut owners = vec![None; slot_count as usize];
        for (slot, name) in self.reservations.range(..slot_count) {
            owners[*slot as usize] = by_name.get(name.as_str()).copied();
        }
        for (member, index) in members.iter().zip(0..) {
            let Some((lease, worker)) = member.present else { continue };
            for (slot, own) in worker.assignments.range(..slot_count) {
                if own.order == Order::Work && self.has_claim(*slot, lease, own.token) {
                    owners[*slot as usize] = Some(index);
                }
            }
        }
        owners
    }

    /// A broken slot goes to another worker, because the work of its last holder may hang. It counts for no share until that work has
    /// ended. Otherwise, its new holder would have to give it back.
    fn reassign_broken(
        &self,
        broken: &BTreeSet<u32>,
        members: &[Member<'_>],
        capacities: &[usize],
        owners: &mut [Option<usize>],
    ) {
        let free: Vec<_> =
            broken.range(..owners.len() as u32).filter(|slot| !self.claims.contains_key(slot)).collect();
        for slot in &free {
            owners[**slot as usize] = None;
        }
        let mut loads = vec![0; members.len()];
        for owner in owners.iter().flatten() {
            loads[*owner] += 1;
        }
        for slot in free {
            let can_take = |index: &usize| {
                loads[*index] < capacities[*index]
                    && members[*index]
                        .present
                        .is_some_and(|(_, worker)| !worker.assignments.contains_key(slot))
            };
            if let Some(index) = (0..members.len()).filter(can_take).min_by_key(|index| loads[*index]) {
                owners[*slot as usize] = Some(index);
                loads[index] += 1;
            }
        }
    }

    /// `keeper` returns the lease that may keep working on a slot.
    fn orders(&self, keeper: impl Fn(u32) -> Option<i64>) -> impl Iterator<Item = Step> {
        self.assignments().filter_map(move |(slot, lease, Assignment { token, order: told, .. })| {
            let order = match told {
                _ if !self.has_claim(slot, lease, token) => Order::Lost,
                Order::Work if keeper(slot) != Some(lease) => Order::Stop,
                told => told,
            };
            (order != told).then_some(Step::Tell { slot, lease, token, order })
        })
    }

    fn reservation_changes<'a>(
        &self,
        slot_count: u32,
        wanted: impl Fn(u32) -> Option<&'a str>,
    ) -> impl Iterator<Item = Step> {
        let beyond = self.reservations.range(slot_count..).map(|(slot, _)| *slot);
        (0..slot_count).chain(beyond).filter_map(move |slot| {
            let name = wanted(slot);
            let differs = name != self.reservations.get(&slot).map(String::as_str);
            differs.then(|| Step::Reserve { slot, name: name.map(str::to_owned) })
        })
    }
}

/// How many of these slots each member accepts.
fn capacities(members: &[Member<'_>], slots: &[Slot]) -> Vec<usize> {
    let mut loads = vec![0; members.len()];
    for owner in slots.iter().filter_map(|slot| slot.owner) {
        loads[owner] += 1;
    }
    let capacity = |(member, load): (&Member<'_>, usize)| match member.present {
        None => load,
        Some((_, worker)) if worker.ready.is_some_and(|ready| ready.wants_one) => {
            // It gets the next slot only when its work on the last one has ended.
            let is_working = worker.assignments.values().any(|own| own.order == Order::Work);
            usize::from(worker.assignments.is_empty() || (is_working && load > 0))
        }
        Some(_) => usize::MAX,
    };
    members.iter().zip(loads).map(capacity).collect()
}
