//! What a member reports about itself. The server builds its metrics, health checks and the response to `Status` from it.

use tenure_state::applied::AuthSettings;
use tenure_state::command::Alarm;
use tenure_state::ids::{HistoryId, MemberId, Nanos, Revision};

use super::Failure;
use crate::space_limit::Fit;

/// The progress of another member, as known by the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerProgress {
    pub member: MemberId,
    /// The last log index that it acknowledged.
    pub matched: u64,
    pub is_voter: bool,
    /// Whether the member waits for a snapshot.
    pub needs_snapshot: bool,
}

/// The status of a member, for metrics, health checks and etcd's `Status`.
#[derive(Clone, Debug, Default)]
pub struct Status {
    pub member: MemberId,
    /// 0 if there is none.
    pub leader: u64,
    pub is_leader: bool,
    pub is_learner: bool,
    pub term: u64,
    pub committed: u64,
    pub applied: u64,
    pub revision: Revision,
    pub compacted: Revision,
    pub clock: Nanos,
    /// How far the lease clock fell behind the monotonic clock since the start of this process, while this member led and leases existed.
    pub clock_lag: Nanos,
    pub alarms: Vec<(MemberId, Alarm)>,
    pub auth: AuthSettings,
    /// Members differ, and it is unknown which of them are right. Writes are refused.
    pub is_corrupt: bool,
    /// Writes that need space are refused.
    pub is_out_of_space: bool,
    /// The voter whose memory limits the data of the cluster.
    pub memory_limit: Option<Fit>,
    /// A member whose memory is too small for the data.
    pub short_of_memory: Option<Fit>,
    /// The size of the evictable values that are in memory.
    pub resident_bytes: u64,
    /// The last index at which this member was compared and agreed with the majority.
    pub agreed: u64,
    pub stats: tenure_state::Stats,
    pub counters: Counters,
    pub watch: WatchStats,
    pub proposals_pending: u64,
    /// The progress of the other members. Empty except on the leader.
    pub peers: Vec<PeerProgress>,
    /// The newest format of entries that each member is known to apply. Only the leader is connected to all of them.
    pub entry_formats: Vec<(MemberId, u32)>,
    /// The format of entries that is in use.
    pub entry_format: u32,
    /// That format stays until an operator finishes the upgrade.
    pub are_formats_held: bool,
    pub history_id: Option<HistoryId>,
    /// How long the disk has had entries to write without completing any.
    pub disk_waiting: Nanos,
    pub is_disk_hung: bool,
    /// The leader's oldest proposal has waited for longer than an election timeout.
    pub stalled: bool,
    pub overdue_oldest: Nanos,
}

impl Status {
    /// The bytes in use at which writes are refused: the quota, or what fits into memory. 0 is no limit, also in the argument.
    pub fn limit_bytes(&self, quota_bytes: u64) -> u64 {
        let by_memory = self.memory_limit.as_ref().map(|fit| fit.bytes);
        by_memory.into_iter().chain((quota_bytes > 0).then_some(quota_bytes)).min().unwrap_or(0)
    }

    /// The alarms that make this member unhealthy: its own, and those for which all members refuse writes. If one of three members has a
    /// full disk, or differs and exits, the other two are healthy.
    pub fn health_alarms(&self) -> impl Iterator<Item = (MemberId, Alarm)> {
        self.alarms.iter().copied().filter(|(member, alarm)| {
            let refuses = match alarm {
                Alarm::NoSpace | Alarm::DiskFull | Alarm::Quota => self.is_out_of_space,
                Alarm::Corrupt | Alarm::Diverged => self.is_corrupt,
            };
            refuses || *member == self.member
        })
    }
}

/// The kinds of log entries that etcd has too. All others are [`Op::Other`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Op {
    Put,
    DeleteRange,
    Txn,
    Compaction,
    LeaseGrant,
    LeaseRevoke,
    Alarm,
    Other,
}

/// Counted since the start of this process.
#[derive(Clone, Debug, Default)]
pub struct Counters {
    pub leader_changes: u64,
    pub proposals_failed: u64,
    pub leases_granted: u64,
    pub leases_revoked: u64,
    pub leases_renewed: u64,
    pub leases_expired: u64,
    pub lease_steps: u64,
    pub take_overs: u64,
    /// Promotions of learners while this member led.
    pub learners_promoted: u64,
    /// Refused promotions, by reason.
    pub promotions_refused: Vec<(Failure, u64)>,
    pub puts: u64,
    pub deletes: u64,
    pub txns: u64,
    pub ranges: u64,
    pub read_index_batches: u64,
    /// Batches that had to be retried.
    pub read_index_batches_again: u64,
    /// Reads that failed because the leadership was not confirmed.
    pub read_indexes_failed: u64,
    pub put_bytes: u64,
    pub compacted_keys: u64,
    /// How late leases expired, by the lease clock. See [`LATENESS_BOUNDS_MS`].
    pub lateness: Buckets,
    /// Granted TTLs in seconds. See [`TTL_BOUNDS_S`].
    pub ttls: Buckets,
}

impl Counters {
    pub(crate) fn promotion_refused(&mut self, why: Failure) {
        match self.promotions_refused.iter_mut().find(|(other, _)| *other == why) {
            Some((_, count)) => *count += 1,
            None => self.promotions_refused.push((why, 1)),
        }
    }
}

/// Upper bounds of the buckets of [`Counters::lateness`], in milliseconds.
pub const LATENESS_BOUNDS_MS: [u64; 12] = [1, 2, 5, 10, 20, 50, 100, 250, 500, 1_000, 5_000, 30_000];
/// Upper bounds of the buckets of [`Counters::ttls`], in seconds. Powers of two, as on etcd.
pub const TTL_BOUNDS_S: [u64; 24] = {
    let mut bounds = [1; 24];
    let mut i = 1;
    while i < bounds.len() {
        bounds[i] = bounds[i - 1] * 2;
        i += 1;
    }
    bounds
};

/// A histogram. The last bucket counts the values above all bounds.
#[derive(Clone, Debug, Default)]
pub struct Buckets {
    pub counts: Vec<u64>,
    pub sum: u64,
}

impl Buckets {
    /// Counts `value`. A histogram must always get the same `bounds`.
    pub fn observe(&mut self, bounds: &[u64], value: u64) {
        self.counts.resize(bounds.len() + 1, 0);
        self.counts[bounds.partition_point(|bound| *bound < value)] += 1;
        self.sum = self.sum.saturating_add(value);
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WatchStats {
    pub streams: u64,
    pub watchers: u64,
    /// Watchers that are behind and read from history.
    pub slow_watchers: u64,
    pub events: u64,
    /// Events that were sent but not yet read by clients.
    pub pending_events: u64,
}
