//! What the main loop publishes after each turn, so that other threads need not ask for it.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use tenure_replica::Replica;
use tenure_state::command::RECEIPTS_FORMAT;
use tenure_state::ids::Nanos;

use crate::pressure::Pressure;
use crate::recent_waits::RecentWaits;

#[derive(Debug, Default)]
pub(crate) struct Glimpse {
    lease_clock: AtomicU64,
    entry_format: AtomicU32,
    receipt_count: AtomicU64,
    is_starting: AtomicBool,
    pub(crate) cache_waits: RecentWaits,
    pub(crate) pressure: Pressure,
}

impl Glimpse {
    pub(crate) fn take(&self, replica: &Replica) {
        self.lease_clock.store(replica.lease_clock().0, Ordering::Relaxed);
        self.entry_format.store(replica.state().format(), Ordering::Relaxed);
        self.receipt_count.store(replica.state().receipt_count(), Ordering::Relaxed);
        self.is_starting.store(replica.is_starting(), Ordering::Relaxed);
        self.pressure.measure(replica.state());
    }

    /// What a member notes about leases has this time, so that it fits into their timelines. On a follower, it is up to 200 ms behind.
    pub(crate) fn lease_clock(&self) -> Nanos {
        Nanos(self.lease_clock.load(Ordering::Relaxed))
    }

    #[cfg(test)]
    pub(crate) fn set_lease_clock(&self, now: Nanos) {
        self.lease_clock.store(now.0, Ordering::Relaxed);
    }

    /// See [`Replica::is_starting`].
    pub(crate) fn is_starting(&self) -> bool {
        self.is_starting.load(Ordering::Relaxed)
    }

    /// `None` until the cluster keeps receipts.
    pub(crate) fn receipt_count(&self) -> Option<u64> {
        (self.entry_format() >= RECEIPTS_FORMAT).then(|| self.receipt_count.load(Ordering::Relaxed))
    }

    /// The format of entries that is in use.
    pub(crate) fn entry_format(&self) -> u32 {
        self.entry_format.load(Ordering::Relaxed)
    }
}
