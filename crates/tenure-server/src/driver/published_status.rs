//! A few values of the replica, such as its lease clock, that any thread can read without sending a request. The main loop updates them
//! after each *turn*, which is one pass of the loop.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, AtomicU64, Ordering};

use tenure_replica::Replica;
use tenure_replica::timeline::Cursor;
use tenure_state::command::RECEIPTS_FORMAT;
use tenure_state::ids::Nanos;
use tokio::sync::watch;

use super::pressure::Pressure;

#[derive(Debug, Default)]
pub(crate) struct PublishedStatus {
    lease_clock: AtomicU64,
    entry_format: AtomicU32,
    receipt_count: AtomicU64,
    last_ended: AtomicU64,
    last_event: AtomicU64,
    compacted: AtomicI64,
    lateness_lost_until_unix_ms: AtomicU64,
    is_starting: AtomicBool,
    lacks_data: AtomicBool,
    do_locks_wait: AtomicBool,
    /// Repeats `leadership`, whose lock would slow down each turn.
    is_leader: AtomicBool,
    leadership: watch::Sender<bool>,
    pub(crate) pressure: Pressure,
}

impl PublishedStatus {
    pub(crate) fn update(&self, replica: &Replica) {
        self.lease_clock.store(replica.lease_clock().0, Ordering::Relaxed);
        self.entry_format.store(replica.state().format(), Ordering::Relaxed);
        self.receipt_count.store(replica.state().receipt_count(), Ordering::Relaxed);
        self.last_ended.store(replica.state().last_ended(), Ordering::Relaxed);
        self.last_event.store(replica.state().last_event(), Ordering::Relaxed);
        self.compacted.store(replica.state().compacted().0, Ordering::Relaxed);
        self.lateness_lost_until_unix_ms
            .store(replica.state().lateness_lost_until_unix_ms(), Ordering::Relaxed);
        self.is_starting.store(replica.is_starting(), Ordering::Relaxed);
        self.lacks_data.store(!replica.has_data(), Ordering::Relaxed);
        self.do_locks_wait.store(replica.state().locks_wait_until().is_some(), Ordering::Relaxed);
        self.pressure.measure(replica.state());
        let is_leader = replica.is_active_leader();
        if self.is_leader.swap(is_leader, Ordering::Relaxed) != is_leader {
            self.leadership.send_replace(is_leader);
        }
    }

    /// See [`Replica::is_active_leader`].
    pub(crate) fn leadership(&self) -> watch::Receiver<bool> {
        self.leadership.subscribe()
    }

    /// The replicated clock that lease deadlines refer to. Local records about leases use it, so that they fit into the timeline of a lease.
    /// On a follower, it is up to 200 ms behind.
    pub(crate) fn lease_clock(&self) -> Nanos {
        Nanos(self.lease_clock.load(Ordering::Relaxed))
    }

    #[cfg(test)]
    pub(crate) fn set_lease_clock(&self, now: Nanos) {
        self.lease_clock.store(now.0, Ordering::Relaxed);
    }

    /// After the newest event. The two numbers can be from different turns.
    pub(crate) fn timeline_end(&self) -> Cursor {
        Cursor {
            ended: self.last_ended.load(Ordering::Relaxed),
            event: self.last_event.load(Ordering::Relaxed),
        }
    }

    /// The oldest revision that is left.
    pub(crate) fn compacted(&self) -> i64 {
        self.compacted.load(Ordering::Relaxed)
    }

    /// See [`tenure_state::State::lateness_lost_until_unix_ms`].
    pub(crate) fn lateness_lost_until_unix_ms(&self) -> u64 {
        self.lateness_lost_until_unix_ms.load(Ordering::Relaxed)
    }

    /// See [`Replica::is_starting`].
    pub(crate) fn is_starting(&self) -> bool {
        self.is_starting.load(Ordering::Relaxed)
    }

    /// See [`Replica::has_data`].
    pub(crate) fn lacks_data(&self) -> bool {
        self.lacks_data.load(Ordering::Relaxed)
    }

    /// See [`tenure_state::State::locks_wait_until`].
    pub(crate) fn do_locks_wait(&self) -> bool {
        self.do_locks_wait.load(Ordering::Relaxed)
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
