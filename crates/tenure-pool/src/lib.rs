//! A *pool* shares numbered *slots* among *workers*. Each slot is an ordinary lock, and the whole pool consists of plain keys.
//!
//! [`Keys`] names these keys, and [`Pool`] is what they say. [`Pool::plan`] decides which of them the cluster's leader writes next, with the
//! help of `balance.rs`. Nothing here does I/O or reads a clock. docs/guides/pools.md describes the feature.

mod balance;
mod keys;
mod plan;
mod pool;

pub use self::{
    keys::{Key, Keys, Order, PREFIX, check_name},
    plan::Step,
    pool::{Assignment, Claim, Entry, Pool, Ready, Worker, slot_count},
};

/// The leader plans all slots of a pool after each change, which takes a few milliseconds at this size.
pub const SLOTS_MAX: u32 = 65_536;

/// Draining workers do not count.
pub const WORKERS_MAX: usize = 4096;

/// How many slots one transaction changes, so that it does not delay renewals.
pub const BATCH_LEN_MAX: usize = 256;

/// The longest time for which a pool keeps the slots of a worker that has left.
pub const RETURN_DELAY_MS_MAX: u64 = 24 * 3600 * 1000;
