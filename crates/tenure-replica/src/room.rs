//! How much data fits: into the quota, and into the memory of the voters. The leader writes the lower limit into each entry, so all
//! members refuse the same writes.
//!
//! The memory that data needs is computed from the state, not measured. So it is the same on all members and after a restart, and it
//! falls as soon as a compaction has deleted history.

use std::collections::BTreeMap;

use tenure_state::ids::MemberId;
use tenure_state::{State, Stats};

use crate::Config;

/// What a current key or a lease needs besides its logical size, for the indexes.
const INDEX_BYTES: u64 = 96;
/// What its deletion needs until the checkpoint has it: the tombstone, the event and the changed row.
const DELETION_BYTES: u64 = 512;
/// What a logical byte is assumed to need until its write is applied. Large values need a little less, and tiny keys twice as much. The
/// error is small, because the writes that can wait are limited.
const BYTES_PER_NEW_BYTE: u64 = 3;
/// There is room again when the data takes at most this part of its limits. The rest keeps the alarm from returning at once.
const ROOM_PERCENT: u64 = 95;
/// The memory of a process without data, including a segment of the log that a start reads.
const BASE_BYTES: u64 = 64 << 20;

/// The memory that a member needs for this data, including the higher of two peaks: a member that receives a snapshot has two states, and
/// deleting all keys takes memory before a compaction frees any.
pub fn data_bytes(stats: &Stats) -> u64 {
    let count = stats.keys + stats.leases;
    // Allocations are rounded up by at most an eighth. Deleted keys stay in the index until they are compacted.
    let overhead = stats.logical_bytes / 8 + INDEX_BYTES * count + stats.tombstone_bytes / 2;
    let state = stats.logical_bytes.saturating_add(overhead);
    state.saturating_add(state.max(DELETION_BYTES * count))
}

/// The part of a memory limit that [`data_bytes`] may take. The rest is for the log and the checkpoint.
pub fn budget_bytes(memory_bytes: u64) -> u64 {
    memory_bytes - memory_bytes / 8 - BASE_BYTES.min(memory_bytes / 8 * 3)
}

/// One of `parts` equal parts of a memory limit, as the limit of a buffer. A limit of 0 is none.
pub fn share(memory_bytes: u64, parts: u64) -> u64 {
    if memory_bytes == 0 { u64::MAX } else { memory_bytes / parts }
}

#[derive(Debug)]
pub(crate) struct Room {
    quota_bytes: u64,
    /// The memory limits of this member and of those that have announced one. They still count while a member is down, because it must
    /// be able to start again.
    memory_bytes: BTreeMap<MemberId, u64>,
}

impl Room {
    pub(crate) fn new(config: &Config) -> Room {
        Room { quota_bytes: config.quota_bytes, memory_bytes: [(config.member, config.memory_bytes)].into() }
    }

    pub(crate) fn announce(&mut self, member: MemberId, memory_bytes: u64) {
        self.memory_bytes.insert(member, memory_bytes);
    }

    /// The quota for an entry that is proposed now. 0 is no quota.
    pub(crate) fn entry_quota(&self, state: &State) -> u64 {
        self.ceiling(state, 100).unwrap_or(0)
    }

    /// Whether writes can continue for a while, including one of `refused_bytes`. A write of over half of the limit may never fit.
    pub(crate) fn is_back(&self, state: &State, refused_bytes: u64) -> bool {
        let used = state.stats().logical_bytes;
        self.ceiling(state, ROOM_PERCENT).is_none_or(|ceiling| used <= ceiling)
            && self.ceiling(state, 100).is_none_or(|ceiling| used + refused_bytes.min(ceiling / 2) <= ceiling)
    }

    /// The bytes in use at which the memory is full, if further data is like the present one. `None` without a limit or without data.
    pub(crate) fn memory_quota(&self, state: &State) -> Option<u64> {
        let stats = state.stats();
        let scaled = u128::from(stats.bytes_in_use()) * u128::from(self.budget(state)?);
        let quota = scaled.checked_div(data_bytes(&stats).into())?;
        u64::try_from(quota).ok().filter(|quota| *quota > 0)
    }

    /// The logical size that fits into this part of all limits.
    fn ceiling(&self, state: &State, percent: u64) -> Option<u64> {
        let part = |bytes: u64| (u128::from(bytes) * u128::from(percent)).div_ceil(100) as u64;
        let by_quota = (self.quota_bytes > 0).then(|| state.quota(part(self.quota_bytes)));
        let by_memory = self.budget(state).map(|budget| {
            let stats = state.stats();
            // The leader computes this again in each turn, so the data approaches the budget whatever it consists of.
            let free = part(budget).checked_sub(data_bytes(&stats));
            free.map_or(1, |free| (stats.logical_bytes + free / BYTES_PER_NEW_BYTE).max(1))
        });
        by_quota.into_iter().chain(by_memory).min()
    }

    /// Learners do not count, so that adding one that is too small does not stop the writes of the cluster.
    fn budget(&self, state: &State) -> Option<u64> {
        let limits = state.voters().filter_map(|voter| self.memory_bytes.get(&voter.id).copied());
        limits.filter(|bytes| *bytes > 0).min().map(budget_bytes)
    }
}
