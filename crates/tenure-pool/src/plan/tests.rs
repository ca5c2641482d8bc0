//! Plays the leader and the workers on the keys of one pool.

use proptest::prelude::*;

use super::*;
use crate::{Entry, Key, Keys};

struct World {
    keys: Keys,
    pool: Pool,
    revision: i64,
    /// The create revision and the lease of each key.
    stored: BTreeMap<String, (i64, i64)>,
    /// Whether the leader still waits for absent workers.
    waits: bool,
    stop_count: usize,
}

impl World {
    fn new(slot_count: u32) -> World {
        let keys = Keys::new("a");
        let mut world = World {
            keys,
            pool: Pool::default(),
            revision: 1,
            stored: BTreeMap::new(),
            waits: true,
            stop_count: 0,
        };
        world.resize(slot_count);
        world
    }

    fn put(&mut self, key: String, value: &str, lease: i64) {
        let create_revision = self.stored.entry(key.clone()).or_insert((self.revision, lease)).0;
        self.pool.apply(
            Key::parse(key.as_bytes()).unwrap().1,
            Some(Entry { value: value.as_bytes(), lease, create_revision, mod_revision: self.revision }),
        );
    }

    fn delete(&mut self, key: &str) {
        self.stored.remove(key);
        self.pool.apply(Key::parse(key.as_bytes()).unwrap().1, None);
    }

    fn resize(&mut self, slot_count: u32) {
        self.put(self.keys.slot_count(), &slot_count.to_string(), 0);
    }

    fn with_delay(mut self) -> World {
        self.put(self.keys.return_delay(), "1000", 0);
        self
    }

    fn join(&mut self, lease: i64, name: &str, wish: &str) {
        self.revision += 1;
        self.put(self.keys.address(lease), "", lease);
        self.put(self.keys.ready(lease), wish, lease);
        if !name.is_empty() {
            self.put(self.keys.name(lease), name, lease);
        }
    }

    fn revoke(&mut self, lease: i64) {
        for (key, _) in self.stored.clone().into_iter().filter(|(_, (_, own))| *own == lease) {
            self.delete(&key);
        }
    }

    /// Carries out one plan. Returns whether it had steps.
    fn lead(&mut self) -> bool {
        self.revision += 1;
        let awaited = Vec::from_iter(self.pool.absent_names().into_iter().filter(|_| self.waits));
        let steps = self.pool.plan(&awaited);
        for step in steps.clone() {
            match step {
                Step::Assign { slot, lease, address } => {
                    let worker = &self.pool.workers[&lease];
                    assert!(!self.pool.claims.contains_key(&slot) && !worker.assignments.contains_key(&slot));
                    assert!(!worker.ready.unwrap().wants_one || worker.assignments.is_empty());
                    self.put(self.keys.claim(slot, lease), &address, lease);
                    self.put(self.keys.assignment(lease, slot), "work", lease);
                }
                Step::Tell { slot, lease, order, .. } => {
                    self.stop_count += usize::from(order == Order::Stop);
                    self.put(self.keys.assignment(lease, slot), order.name(), lease);
                }
                Step::Reserve { slot, name: Some(name) } => self.put(self.keys.reservation(slot), &name, 0),
                Step::Reserve { slot, name: None } => self.delete(&self.keys.reservation(slot)),
            }
        }
        !steps.is_empty()
    }

    /// The workers follow their orders, except that the work of `hung` never ends.
    fn settle_except(&mut self, hung: i64) {
        for _ in 0..10 {
            let ended = Vec::from_iter(
                self.pool.assignments().filter(|(_, lease, own)| own.order != Order::Work && *lease != hung),
            );
            for (slot, lease, _) in &ended {
                self.delete(&self.keys.claim(*slot, *lease));
                self.delete(&self.keys.assignment(*lease, *slot));
            }
            if !self.lead() && ended.is_empty() {
                return;
            }
        }
        panic!("it does not settle: {:#?}", self.pool);
    }

    /// Returns the lease of each slot's holder, or 0.
    fn settle(&mut self) -> Vec<i64> {
        self.settle_except(0);
        self.holders()
    }

    fn holders(&self) -> Vec<i64> {
        (0..self.pool.slot_count.unwrap())
            .map(|slot| self.pool.claims.get(&slot).map_or(0, |queue| queue[0].lease))
            .collect()
    }
}

fn two_workers(world: &mut World) {
    world.join(1, "a", "");
    world.join(2, "b", "");
    assert_eq!(world.settle(), [1, 2, 1, 2]);
}

#[test]
fn a_slot_passes_on_only_after_its_work_has_ended() {
    let mut world = World::new(4);
    world.join(1, "", "");
    world.settle();
    world.join(2, "", "");
    world.settle_except(1);
    assert_eq!(world.holders(), [1, 1, 1, 1]);
    assert_eq!((world.settle(), world.stop_count), (vec![1, 1, 2, 2], 2));
}

#[test]
fn a_draining_worker_gets_no_slots() {
    let mut world = World::new(4);
    two_workers(&mut world);
    world.delete(&world.keys.ready(2));
    world.revoke(1);
    assert_eq!(world.settle(), [0; 4]);
}

#[test]
fn a_worker_that_returns_in_time_gets_its_slots_back() {
    let mut world = World::new(4).with_delay();
    two_workers(&mut world);
    world.join(3, "a", "");
    assert_eq!(world.settle(), [1, 2, 1, 2], "it waits for its old claims");
    world.revoke(1);
    assert_eq!(world.settle(), [3, 2, 3, 2]);
    world.revoke(3);
    assert_eq!(world.settle(), [0, 2, 0, 2]);
    world.join(4, "a", "");
    assert_eq!((world.settle(), world.stop_count), (vec![4, 2, 4, 2], 0));
    world.revoke(4);
    world.waits = false;
    assert_eq!(world.settle(), [2; 4]);
}

#[test]
fn without_a_delay_nothing_is_reserved() {
    let mut world = World::new(4);
    two_workers(&mut world);
    assert!(world.pool.reservations.is_empty());
    world.revoke(1);
    assert_eq!(world.settle(), [2; 4]);
}

#[test]
fn a_broken_slot_goes_to_another_worker_even_if_its_work_hangs() {
    let mut world = World::new(4);
    two_workers(&mut world);
    world.delete(&world.keys.claim(0, 1));
    world.settle_except(1);
    assert_eq!(world.holders(), [2, 2, 1, 2]);
    assert_eq!(world.pool.workers[&1].assignments[&0].order, Order::Lost);
    assert_eq!(world.settle(), [2, 2, 1, 1]);
}

#[test]
fn ids_stay_with_their_workers_and_further_workers_wait() {
    let mut world = World::new(2);
    (1..=3).for_each(|lease| world.join(lease, "", "one"));
    assert_eq!(world.settle(), [1, 2]);
    world.revoke(1);
    assert_eq!((world.settle(), world.stop_count), (vec![3, 2], 0));
}

#[test]
fn a_resize_interrupts_only_what_it_must() {
    let mut world = World::new(4).with_delay();
    two_workers(&mut world);
    world.resize(6);
    assert_eq!((world.settle(), world.stop_count), (vec![1, 2, 1, 2, 1, 2], 0));
    world.resize(3);
    assert_eq!((world.settle(), world.stop_count), (vec![1, 2, 1], 3));
    assert_eq!((world.pool.claims.len(), world.pool.reservations.len()), (3, 3));
}

#[test]
fn keys_on_another_lease_make_no_worker_and_foreign_claims_are_left_alone() {
    let mut world = World::new(2);
    world.put(world.keys.address(1), "", 9);
    world.put(world.keys.ready(1), "", 9);
    world.put(world.keys.claim(0, 9), "", 9);
    world.join(2, "", "");
    assert_eq!(world.settle(), [9, 2]);
}

proptest! {
    #[test]
    fn any_history_ends_with_even_shares(has_delay: bool, actions in prop::collection::vec((0..9, 1..12_u32), 1..60)) {
        let mut world = World::new(8);
        if has_delay {
            world = world.with_delay();
        }
        for ((action, number), next_lease) in actions.into_iter().zip(1..) {
            let lease = world.pool.workers.keys().copied().cycle().nth(number as usize).unwrap_or(next_lease);
            match action {
                0 | 1 => world.join(next_lease, ["", "a", "b", "c"][number as usize % 4], if number > 8 { "one" } else { "" }),
                2 => world.revoke(lease),
                3 => world.delete(&world.keys.ready(lease)),
                4 => world.resize(number),
                5 => world.delete(&world.keys.claim(number % 4, lease)),
                6 => world.settle_except(lease),
                _ => drop(world.lead()),
            }
        }
        world.waits = false;
        let holders = world.settle();
        let active = world.pool.active_workers();
        let most = active.iter().map(|(_, worker)| worker.assignments.len()).max();
        for (_, worker) in &active {
            let load = worker.assignments.len();
            let is_served = worker.ready.unwrap().wants_one && load == 1;
            prop_assert!(is_served || (Some(load + 1) >= most && !holders.contains(&0)), "{holders:?}");
        }
        let held_count = holders.iter().filter(|lease| active.iter().any(|(own, _)| own == *lease)).count();
        prop_assert_eq!([world.pool.claims.len(), world.pool.assignments().count()], [held_count; 2]);
    }
}
