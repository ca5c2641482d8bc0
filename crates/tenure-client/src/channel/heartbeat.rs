//! Keeps the last heartbeat that a watch stream of the client has received. A member sends them only while it has a quorum. So as long as
//! they arrive, nothing needs to poll the cluster. etcd and members of `a24bf995` send none.

use std::{
    sync::{PoisonError, atomic::Ordering},
    time::Duration,
};

use tenure_proto::{etcdserverpb::WatchHeartbeat, limits::HEARTBEAT_INTERVAL_MS};
use tokio::time::{self, Instant};

use super::{Client, link::Link};

/// After this time without a heartbeat, the next one is overdue.
pub(crate) const SILENCE_MAX: Duration = Duration::from_millis(HEARTBEAT_INTERVAL_MS + 1000);

/// After this time, the server may have been replaced by one that sends no heartbeats.
const RECENT_MAX: Duration = Duration::from_secs(300);

/// What a heartbeat says about the cluster.
#[derive(Debug, Clone, Copy)]
pub struct Heartbeat {
    /// It changes with the leader.
    pub raft_term: u64,
    /// The oldest revision that is left.
    pub compact_revision: i64,
    /// The timeline may lack the events `late` and `recovered` up to this date.
    pub lateness_lost_until_unix_ms: u64,
    /// The most streams that a member has had lately. After a restart, the current number would hide the size of the fleet.
    pub(super) stream_count: u32,
    counted_at: Instant,
    /// No gRPC proxy was in between.
    pub(super) is_direct: bool,
    received_at: Instant,
}

impl Client {
    /// The last heartbeat on any stream of this client, unless the next one is overdue.
    #[doc(hidden)]
    pub fn heartbeat(&self) -> Option<Heartbeat> {
        self.shared.heartbeat.borrow().filter(|last| last.received_at.elapsed() < SILENCE_MAX)
    }

    /// Like [`Client::heartbeat`], but it also returns one that is a few minutes old. Use it for what a poll of a slow cluster is not worth.
    #[doc(hidden)]
    pub fn recent_heartbeat(&self) -> Option<Heartbeat> {
        self.shared.heartbeat.borrow().filter(|last| last.received_at.elapsed() < RECENT_MAX)
    }

    /// Returns once a heartbeat is overdue. In a large fleet, it also waits until the stream should have resumed on another member.
    #[doc(hidden)]
    pub async fn while_heartbeats_arrive(&self) {
        loop {
            self.until_no_heartbeat_for(SILENCE_MAX + self.stagger_time()).await;
            if self.is_in_large_fleet() {
                time::sleep(self.fleet_pause()).await;
            }
            if self.heartbeat().is_none() {
                return;
            }
        }
    }

    /// Returns once there is no [`Client::recent_heartbeat`].
    #[doc(hidden)]
    pub async fn while_heartbeats_are_recent(&self) {
        self.until_no_heartbeat_for(RECENT_MAX).await;
    }

    pub(super) async fn until_heartbeat(&self) {
        let mut heartbeats = self.shared.heartbeat.subscribe();
        if self.heartbeat().is_none() {
            let _ = heartbeats.changed().await;
        }
    }

    async fn until_no_heartbeat_for(&self, silence: Duration) {
        while let Some(last) = self.recent_heartbeat().filter(|last| last.received_at.elapsed() < silence) {
            time::sleep_until(last.received_at + silence).await;
        }
    }

    pub(super) fn note_heartbeat(&self, link: &Link, raft_term: u64, heartbeat: &WatchHeartbeat) {
        let WatchHeartbeat { compact_revision, lateness_lost_until_unix_ms, is_direct, stream_count, .. } =
            *heartbeat;
        link.connection.is_direct.store(is_direct, Ordering::Relaxed);
        self.shared.timeout_backoff.note_answer();
        let received_at = Instant::now();
        *link.connection.heartbeat_at.lock().unwrap_or_else(PoisonError::into_inner) = Some(received_at);
        let peak = self
            .recent_heartbeat()
            .filter(|last| last.stream_count > stream_count && last.counted_at.elapsed() < RECENT_MAX);
        let (stream_count, counted_at) =
            peak.map_or((stream_count, received_at), |peak| (peak.stream_count, peak.counted_at));
        let heartbeat = Heartbeat {
            raft_term,
            compact_revision,
            lateness_lost_until_unix_ms,
            stream_count,
            counted_at,
            is_direct,
            received_at,
        };
        self.shared.heartbeat.send_replace(Some(heartbeat));
    }
}

impl Link {
    /// Whether all calls on this connection are known to reach the same member.
    pub(super) fn is_direct(&self) -> bool {
        self.connection.is_direct.load(Ordering::Relaxed)
    }

    /// Whether the member of a call that began at this time has shown a quorum since. If the call has no answer, the member is only slow.
    pub(super) fn has_worked_since(&self, began: Instant) -> bool {
        self.is_direct() && self.heartbeat_at().is_some_and(|at| at > began && at.elapsed() < SILENCE_MAX)
    }

    fn heartbeat_at(&self) -> Option<Instant> {
        *self.connection.heartbeat_at.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns once this connection has had no heartbeat for [`SILENCE_MAX`], counted from this call at the earliest.
    pub(super) async fn until_silent(&self) {
        let mut since = Instant::now();
        loop {
            time::sleep_until(since + SILENCE_MAX).await;
            let Some(last) = self.heartbeat_at().filter(|last| *last > since) else { return };
            since = last;
        }
    }
}
