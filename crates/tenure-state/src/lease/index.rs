//! Finds leases by ID. The index stores only hashes and slots, because the slab has the IDs.
//!
//! Clients choose IDs. If they knew the hash, they could choose many IDs that collide, and lookups would be slow. So the hash has a secret
//! seed. Members may have different seeds, because no result depends on the order in the hash table.

use hashbrown::HashTable;

use super::slab::Slab;
use crate::ids::LeaseId;

/// Never iterated, because its order is random.
pub(super) struct Index {
    hash: Seeded,
    places: HashTable<HashedSlot>,
}

#[derive(Clone, Copy, Debug)]
struct HashedSlot {
    hash: u32,
    slot: u32,
}

impl Index {
    pub fn new(seed: u64) -> Index {
        Index { hash: Seeded::new(seed), places: HashTable::new() }
    }

    /// An index with the same seed, but without leases.
    pub fn empty_copy(&self) -> Index {
        Index { hash: self.hash, places: HashTable::new() }
    }

    /// The slot of a lease.
    pub fn get(&self, slab: &Slab, id: LeaseId) -> Option<u32> {
        let hash = self.hash.of(id);
        let is_it = |place: &HashedSlot| place.hash == hash && slab.get(place.slot).terms.id == id;
        self.places.find(spread(hash), is_it).map(|place| place.slot)
    }

    /// The same without a look at the slab. Rarely, the result is the slot of another lease, even if this one exists.
    pub fn guess(&self, id: LeaseId) -> Option<u32> {
        let hash = self.hash.of(id);
        self.places.find(spread(hash), |place| place.hash == hash).map(|place| place.slot)
    }

    /// Adds a lease that is not in the index.
    pub fn insert(&mut self, id: LeaseId, slot: u32) {
        let hash = self.hash.of(id);
        self.places.insert_unique(spread(hash), HashedSlot { hash, slot }, |place| spread(place.hash));
    }

    pub fn remove(&mut self, id: LeaseId, slot: u32) {
        let hash = spread(self.hash.of(id));
        let found = self.places.find_entry(hash, |place| place.slot == slot);
        found.expect("a living lease has a slot").remove();
    }

    /// The lease has moved to another slot.
    pub fn replace(&mut self, id: LeaseId, before: u32, slot: u32) {
        let hash = spread(self.hash.of(id));
        let found = self.places.find_mut(hash, |place| place.slot == before);
        found.expect("a living lease has a slot").slot = slot;
    }

    pub fn shrink_to(&mut self, capacity: usize) {
        self.places.shrink_to(capacity, |place| spread(place.hash));
    }

    pub fn len(&self) -> usize {
        self.places.len()
    }

    pub fn capacity(&self) -> usize {
        self.places.capacity()
    }
}

/// The hash table uses the lowest and the highest bits.
fn spread(hash: u32) -> u64 {
    u64::from(hash).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// The hash of one table.
#[derive(Clone, Copy, Debug)]
struct Seeded {
    first: u64,
    second: u64,
}

impl Seeded {
    fn new(seed: u64) -> Seeded {
        Seeded { first: mixed(seed), second: mixed(seed.wrapping_add(0x9e37_79b9_7f4a_7c15)) | 1 }
    }

    /// Combines both halves of a product with a secret factor. So clients cannot know which IDs collide.
    fn of(self, id: LeaseId) -> u32 {
        let product = u128::from(id.0.cast_unsigned() ^ self.first) * u128::from(self.second);
        ((product >> 64) as u64 ^ product as u64) as u32
    }
}

/// Spreads each bit of the seed over all bits of the result, as SplitMix64 does at its end.
fn mixed(seed: u64) -> u64 {
    let mut mixed = seed;
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    const PLACES: u64 = 4096;

    fn place(seed: u64, id: i64) -> u64 {
        spread(Seeded::new(seed).of(LeaseId(id))) % PLACES
    }

    #[test]
    fn ids_that_were_chosen_to_collide_under_one_seed_do_not_under_another() {
        let chosen: Vec<i64> = (1..1 << 20).filter(|id| place(1, *id) == 7).collect();
        assert!(chosen.len() > 128, "{}", chosen.len());
        for seed in [0, 2, 3, u64::MAX] {
            let mut counts = [0; PLACES as usize];
            chosen.iter().for_each(|id| counts[place(seed, *id) as usize] += 1);
            assert!(counts.iter().all(|count| *count < 8), "{:?}", counts.iter().max());
        }
    }

    #[test]
    fn ids_in_a_row_or_at_a_distance_spread() {
        for shift in [0, 8, 20, 32, 44] {
            let mut counts = [0; PLACES as usize];
            (0..PLACES as i64).for_each(|number| counts[place(5, number << shift) as usize] += 1);
            assert!(counts.iter().all(|count| *count < 24), "{shift}: {:?}", counts.iter().max());
        }
    }
}
