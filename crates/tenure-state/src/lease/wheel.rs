//! A timing wheel. It returns leases when they may be due, in constant time for each.
//!
//! It has several levels, each a ring of 64 buckets. A bucket is four times as wide as one of the level below. So an entry is in a bucket
//! that is no wider than a sixteenth of its remaining time. Even if all leases have the same TTL, only a small part of them is checked at
//! once.
//!
//! A bucket is taken when its start is reached. The caller inserts the entries that are not due yet again, with their current deadlines. So
//! entries may be too early but never too late, and a renewal does not have to change the wheel.
//!
//! If the clock jumps, the cost depends on the number of levels, not on the number of ticks.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::mem;

use crate::ids::Nanos;

/// A tick is 2^20 ns, about a millisecond.
const TICK_BITS: u32 = 20;
/// A bucket is four times as wide as one of the level below.
const LEVEL_BITS: u32 = 2;
/// One bucket for each bit of a level's map.
const RING: u64 = 64;
/// How many buckets ahead [`Wheel::take_early`] looks. A lower level reaches 16 buckets of this one ahead.
const EARLY_BUCKETS: u64 = 3;
/// The number of levels. It is enough for every possible tick: the ring of the top level holds all of them without turning.
const LEVELS: u32 = (u64::BITS - TICK_BITS - RING.trailing_zeros()) / LEVEL_BITS + 1;

/// The bucket of an entry and its position there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct WheelPosition {
    pub bucket: u16,
    pub index: u32,
}

pub(super) struct Wheel {
    /// All buckets up to and including this tick were taken.
    reached: u64,
    /// For each level, a map of the buckets that have entries.
    occupied: [u64; LEVELS as usize],
    buckets: Box<[Vec<u32>]>,
}

/// The tick that contains `time`.
pub(super) const fn tick(time: Nanos) -> u64 {
    time.0 >> TICK_BITS
}

impl Wheel {
    pub fn new(reached: u64) -> Wheel {
        let buckets = (0..u64::from(LEVELS) * RING).map(|_| Vec::new()).collect();
        Wheel { reached, occupied: [0; LEVELS as usize], buckets }
    }

    pub fn reached(&self) -> u64 {
        self.reached
    }

    /// Queues `slot` for `tick` or somewhat earlier, but after `reached`.
    pub fn insert(&mut self, slot: u32, tick: u64) -> WheelPosition {
        assert!(tick > self.reached, "what is due already never enters the wheel");
        let distance_bits = u64::BITS - (tick - self.reached).leading_zeros();
        let mut level = distance_bits.saturating_sub(RING.trailing_zeros()).div_ceil(LEVEL_BITS);
        // Depending on their positions within buckets, the two ticks may be one bucket further apart.
        while (tick >> shift(level)) - (self.reached >> shift(level)) > RING {
            level += 1;
        }
        let at = (tick >> shift(level)) % RING;
        let bucket = u64::from(level) * RING + at;
        let entries = &mut self.buckets[bucket as usize];
        let index = u32::try_from(entries.len()).expect("there are no more entries than slots of the slab");
        entries.push(slot);
        self.occupied[level as usize] |= 1 << at;
        WheelPosition { bucket: bucket as u16, index }
    }

    /// Removes an entry. Returns the slot that was moved to its position, if there is one.
    pub fn remove(&mut self, place: WheelPosition) -> Option<u32> {
        let entries = &mut self.buckets[usize::from(place.bucket)];
        entries.swap_remove(place.index as usize);
        if entries.is_empty() {
            let level = u64::from(place.bucket) / RING;
            self.occupied[level as usize] &= !(1 << (u64::from(place.bucket) % RING));
            *entries = Vec::new();
        } else if entries.len() < entries.capacity() / 4 {
            // A bucket far in the future may never be taken, so it must release unused memory now.
            entries.shrink_to(entries.capacity() / 2);
        }
        entries.get(place.index as usize).copied()
    }

    /// Sets a new slot for the entry at `place`.
    pub fn replace(&mut self, place: WheelPosition, slot: u32) {
        self.buckets[usize::from(place.bucket)][place.index as usize] = slot;
    }

    /// Takes all buckets that start at `until` or before. The caller inserts the entries that are not due by then again.
    pub fn take(&mut self, until: u64) -> Vec<Vec<u32>> {
        let mut taken = Vec::new();
        if until <= self.reached {
            return taken;
        }
        for level in 0..LEVELS {
            let from = self.reached >> shift(level);
            let steps = (until >> shift(level)) - from;
            if steps == 0 {
                // The wider levels above do not advance either.
                break;
            }
            let passed = if steps >= RING {
                u64::MAX
            } else {
                ((1 << steps) - 1u64).rotate_left(((from + 1) % RING) as u32)
            };
            let mut hits = self.occupied[level as usize] & passed;
            self.occupied[level as usize] &= !passed;
            while hits != 0 {
                let bucket = u64::from(level) * RING + u64::from(hits.trailing_zeros());
                taken.push(mem::take(&mut self.buckets[bucket as usize]));
                hits &= hits - 1;
            }
        }
        taken
    }

    /// Takes up to `limit` entries of the first bucket that starts soon. The caller inserts them again. They are close enough to go to a
    /// lower level, so nothing is taken again and again. The lowest level is left alone.
    pub fn take_early(&mut self, limit: usize) -> Vec<u32> {
        for level in 1..LEVELS {
            let map = self.occupied[level as usize];
            if map == 0 {
                continue;
            }
            let start = self.start(level, map);
            if start - self.reached > EARLY_BUCKETS << shift(level) {
                continue;
            }
            let at = (start >> shift(level)) % RING;
            let entries = &mut self.buckets[(u64::from(level) * RING + at) as usize];
            let taken = entries.split_off(entries.len().saturating_sub(limit));
            if entries.is_empty() {
                self.occupied[level as usize] &= !(1 << at);
                *entries = Vec::new();
            }
            return taken;
        }
        Vec::new()
    }

    /// Advances to `tick`. The caller has taken everything up to it.
    pub fn reach(&mut self, tick: u64) {
        self.reached = self.reached.max(tick);
    }

    /// The start of the first bucket with entries. Nothing in the wheel is due before.
    pub fn next_start(&self) -> Option<Nanos> {
        let levels = (0..LEVELS).filter(|&level| self.occupied[level as usize] != 0);
        let start = levels.map(|level| self.start(level, self.occupied[level as usize])).min()?;
        Some(Nanos(start << TICK_BITS))
    }

    /// The tick at which the first bucket in `map` starts.
    fn start(&self, level: u32, map: u64) -> u64 {
        let next = (self.reached >> shift(level)) + 1;
        let ahead = map.rotate_right((next % RING) as u32).trailing_zeros();
        (next + u64::from(ahead)) << shift(level)
    }

    /// Calls `visit` for each entry with its place and the tick at which its bucket starts. For checks.
    pub fn for_each(&self, mut visit: impl FnMut(u32, WheelPosition, u64)) {
        for (bucket, entries) in self.buckets.iter().enumerate() {
            let level = bucket as u32 / RING as u32;
            let at = bucket as u64 % RING;
            let occupied = self.occupied[level as usize] & (1 << at) != 0;
            assert_eq!(occupied, !entries.is_empty(), "the map of bucket {bucket} is wrong");
            for (index, &slot) in entries.iter().enumerate() {
                let place = WheelPosition { bucket: bucket as u16, index: index as u32 };
                visit(slot, place, self.start(level, 1 << at));
            }
        }
    }
}

const fn shift(level: u32) -> u32 {
    level * LEVEL_BITS
}
