//! Estimates the memory of the state. If it exceeds the budget, *evicts* large values: drops them from memory, so that only the checkpoint
//! on disk has them. Members may evict different values. That changes no result and no hash.

use alloc::vec::Vec;
use core::mem;

use crate::effort::Effort;
use crate::ids::Revision;
use crate::{Departed, State, Stats};

/// What a current key or a lease needs besides its logical size, for the indexes.
const INDEX_BYTES: u64 = 96;

/// Freeing this many bytes of a value takes one unit of effort.
const FREED_BYTES_PER_UNIT: usize = 16 << 10;

impl Stats {
    /// The approximate memory for everything but the evictable values.
    pub fn fixed_memory_bytes(&self) -> u64 {
        let bytes = self.logical_bytes - self.evictable_bytes;
        // Allocations are rounded up by about an eighth. Deleted keys stay in the index until they are compacted.
        bytes.saturating_add(bytes / 8 + INDEX_BYTES * (self.keys + self.leases) + self.tombstone_bytes / 2)
    }
}

impl State {
    /// From now on, large values are evictable. [`State::evict`] evicts them while the state needs more memory than this.
    pub fn set_memory_budget(&mut self, bytes: u64) {
        self.mvcc.resident.budget = Some(bytes);
    }

    /// The size of the evictable values that are in memory.
    pub fn resident_bytes(&self) -> u64 {
        self.mvcc.resident.bytes()
    }

    /// The approximate memory that the state needs now.
    pub fn memory_bytes(&self) -> u64 {
        self.stats().fixed_memory_bytes() + self.ended_bytes() + self.timeline.bytes() + self.resident_bytes()
    }

    /// Evicts as many values as one turn may, but none after the revision `durable`, because the checkpoint lacks those. Returns whether
    /// there may be more to evict.
    pub fn evict(&mut self, durable: Revision) -> bool {
        if self.resident_bytes() == 0 {
            return false;
        }
        let fixed_bytes = self.memory_bytes() - self.resident_bytes();
        let mut effort = Effort::new(4 * self.slice_max);
        while !effort.is_spent()
            && let Some(len) = self.mvcc.resident.evict_one(fixed_bytes, durable)
        {
            effort.spend(1 + len / FREED_BYTES_PER_UNIT);
        }
        effort.is_spent()
    }

    /// The records with evictable values that scrubs have deleted since the last call.
    pub fn take_departed(&mut self) -> Vec<Departed> {
        mem::take(&mut self.mvcc.resident.departed)
    }

    /// Drops the state, and returns all its records with evictable values.
    pub fn into_departed(self) -> Vec<Departed> {
        self.mvcc.into_departed()
    }
}
