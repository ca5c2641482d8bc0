//! The numbers for Consul's blocking queries. A client sends the index of its last response, and waits until there is a higher one.
//!
//! Revisions cannot serve as indexes: when the TTL of an instance runs out, its state changes without a new revision.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::{SystemTime, UNIX_EPOCH},
};

static LATEST: AtomicU64 = AtomicU64::new(0);

/// Returns a new index. It follows the clock, so that indexes also grow across restarts. Clients start again if an index goes back.
pub(in crate::serve) fn next() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_millis() as u64);
    LATEST.fetch_max(now, Ordering::Relaxed);
    LATEST.fetch_add(1, Ordering::Relaxed) + 1
}

pub(in crate::serve) fn latest() -> u64 {
    LATEST.load(Ordering::Relaxed)
}

/// Whether a client with the index `seen` knows the data with the index `current`. An index from the future is that of another agent.
pub(in crate::serve) fn covers(seen: u64, current: u64) -> bool {
    (current..=latest()).contains(&seen)
}
