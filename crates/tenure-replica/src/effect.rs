//! Everything that a replica asks its caller to do, as data. The caller must execute effects in order.

mod lease_table;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use tenure_state::applied::{AuthSettings, Change, EndedLease, Meta, Renewed, Reply, Role, User};
use tenure_state::caches::CachePrefix;
use tenure_state::command::{Alarm, LeaseTerms, PasswordHash};
use tenure_state::ids::{HistoryId, LeaseId, MemberId, Nanos, Revision};
use tenure_state::members::Member;
use tenure_state::record::{Event, Record};
use tenure_state::refusal::Refusal;
use tenure_state::{Denial, Departed, State};
use thiserror::Error;

pub use self::lease_table::{Claim, LeaseInfo, LeasePage, LiveCounts, QueueInfo, QueuePage};
use crate::entry::LogEntry;
use crate::ids::{Fetcher, StreamId, Ticket};
use crate::input::LeaseCursor;
pub use crate::listed::Listed;
use crate::membership::Membership;
use crate::message::{self, Why};
use crate::space_limit::Fit;

#[derive(Debug)]
pub enum Effect {
    /// Write this to the log and make it durable, then report it with [`crate::Input::Appended`].
    Append(Append),
    Answer {
        ticket: Ticket,
        header: Header,
        answer: Result<Answer, Failure>,
    },
    Watch {
        stream: StreamId,
        output: WatchOutput,
    },
    /// Changed rows for the checkpoint, as of an applied index.
    Checkpoint(Checkpoint),
    /// Read these evicted values from the checkpoint, and return them with [`crate::Input::ValuesFetched`]. The caller reads the values
    /// in answers and events itself.
    FetchValues {
        fetcher: Fetcher,
        records: Vec<Arc<Record>>,
    },
    /// The next checkpoint or snapshot deletes these records. Keep each value readable as long as anything refers to its record.
    KeepValues(Vec<Departed>),
    /// Commit the checkpoint now, because a request waits for it.
    FlushCheckpoint,
    /// The checkpoint contains the log up to this index. Segments that end before it can be recycled.
    CutLog {
        through: u64,
    },
    /// Send this to another member in order, or drop it. Do not wait for later effects first: a leader sends while its own disk writes.
    Send {
        to: MemberId,
        message: message::Message,
    },
    /// This member needs a snapshot. Send it the current checkpoint, and report the result with [`crate::Input::SnapshotSent`].
    SendSnapshot {
        to: MemberId,
    },
    /// Replace the checkpoint by the snapshot of [`crate::Input::Snapshot`], and start a new log after it with this hard state. Both must
    /// be durable, in this order, before any later effect is executed.
    InstallSnapshot {
        applied: u64,
        hard_state: HardState,
    },
    /// Delete that snapshot. This member already has its content, or cannot install it now.
    DropSnapshot,
    /// All members of the cluster, including this one. Sent in the first turn and after each change.
    Members(Vec<Member>),
    /// Whether users must log in, and the number of the last change of users and roles. Sent in the first turn and after each change.
    Auth(AuthSettings),
    /// A user lacks a permission. Only for information. If a turn denies several, some can be missing.
    /// A denial with a ticket comes before the answer to this request.
    Denied(Denial, Option<Ticket>),
    /// These leases ended. Only for information.
    LeasesEnded(Vec<Arc<EndedLease>>),
    /// A response has waited for strict caches. Only for information. It comes right before the answer to this request.
    CachesAwaited(CacheWait),
    /// This member must exit and report the reason.
    Halt(Halt),
}

#[derive(Clone, Debug)]
pub struct CacheWait {
    /// The request whose response has waited.
    pub ticket: Ticket,
    pub took: Nanos,
    /// The lease of a cache that did not confirm the write.
    pub late: Option<LeaseTerms>,
}

/// Why a member must exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Halt {
    #[error("this member was removed from the cluster")]
    Removed,
    #[error(
        "this member acknowledged the log up to entry {index} of term {term}, but its directory no longer contains \
         it. So it must not rejoin as the same member. Remove it from the cluster, and add it again with an empty \
         directory"
    )]
    LostLog { term: u64, index: u64 },
    #[error(
        "the state of this member differs from the majority, so its answers may be wrong. Remove it from the cluster, \
         and add it again with an empty directory. Keep the old directory until you know the cause: if members \
         started with empty directories, the majority may have lost data"
    )]
    Diverged,
    #[error(
        "entry {index} needs a value that cannot be read from the checkpoint; run `tenure check` on its directory"
    )]
    Unreadable { index: u64 },
}

/// The values for etcd's response header, as of the time of the response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Header {
    pub revision: Revision,
    pub term: u64,
}

/// One batch for the write-ahead log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Append {
    /// Increases by one with each batch.
    pub batch: u64,
    /// In ascending order without gaps. They replace all entries in the log from the index of the first one on.
    pub entries: Vec<LogEntry>,
    pub hard_state: Option<HardState>,
}

/// The term that a new cluster starts with.
pub(crate) const FIRST_TERM: u64 = 1;

/// What Raft must never forget.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    pub term: u64,
    pub vote: u64,
    pub commit: u64,
}

/// Rows that changed up to an applied index. The storage merges several of these and commits them in one transaction.
#[derive(Clone, Debug)]
pub struct Checkpoint {
    /// Contains the applied index and the lease clock.
    pub meta: Meta,
    /// The term of the entry at that index.
    pub term: u64,
    pub membership: Membership,
    pub changes: Vec<Change>,
}

impl Checkpoint {
    /// The first checkpoint of a new cluster with these members.
    pub fn first(members: Vec<Member>) -> Checkpoint {
        let state = State::first(members);
        Checkpoint {
            meta: state.meta(),
            term: FIRST_TERM,
            membership: Membership::of(state.members()),
            changes: state.members().cloned().map(Change::Member).collect(),
        }
    }
}

#[derive(Debug)]
pub enum Answer {
    Applied(Reply),
    /// In the order of the request.
    Renewed(Vec<Renewed>),
    Page(RangePage),
    Txn(TxnPage),
    TimeToLive(Option<TimeToLive>),
    /// All leases that exist, with their deadlines.
    Leases(Listed<LeaseId, Nanos>),
    LeaseTable(LeasePage),
    Queues(QueuePage),
    LeaseChanges(LeaseChanges),
    /// Each with the number of its caches.
    CachePrefixes(Vec<(CachePrefix, usize)>),
    HashKv(tenure_state::HashKv),
    Fingerprint(u64),
    Auth(AuthAnswer),
    Barrier,
    Confirmed,
    Status(Box<Status>),
    /// The requested member is the leader now.
    Moved,
    /// The leader's log has the switch to this format of entries. It may not be committed yet.
    Finishing(u32),
}

/// The answers to [`crate::input::AuthRead`].
#[derive(Debug)]
pub enum AuthAnswer {
    Unrenewable(BTreeSet<LeaseId>),
    Permitted,
    Settings(AuthSettings),
    User(User),
    Role(Role),
    Names(Vec<String>),
    /// `None` if there is no such user, or the user has no password.
    Password(Option<PasswordHash>),
    /// `None` if it does not exist, or has expired.
    Token(Option<TokenInfo>),
}

#[derive(Debug)]
pub struct TokenInfo {
    pub user: Arc<str>,
    pub ttl: Nanos,
    /// How long it lasts if it is not used.
    pub remaining: Nanos,
}

#[derive(Debug)]
pub struct RangePage {
    /// In the order of keys.
    pub records: Vec<Arc<Record>>,
    /// The revision of the read, which is the same on every page.
    pub at: Revision,
    /// The number of keys in the range, including those after the limit. Only the last page has it.
    pub count: Option<i64>,
}

/// A page of the response to a read-only transaction.
#[derive(Debug)]
pub struct TxnPage {
    /// The revision of the transaction, which is the same on every page. Its ranges may ask for older revisions.
    pub at: Revision,
    pub succeeded: bool,
    /// Pages of the ranges in the chosen branch, in their order. If a range has no count, the first range of the next page continues it.
    pub ranges: Vec<RangePage>,
    /// Whether this is the last page.
    pub done: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimeToLive {
    pub ttl: Nanos,
    pub remaining: Nanos,
    /// Empty unless requested.
    pub keys: Listed<Bytes, ()>,
}

/// Leases whose state changed since a cursor, up to about a thousand. The caller reads the new values of those that exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseChanges {
    /// Where to continue.
    pub cursor: LeaseCursor,
    /// The lease clock.
    pub clock: Nanos,
    pub live: BTreeSet<LeaseId>,
    /// The resources that have passed to these leases.
    pub passed: BTreeSet<(LeaseId, Bytes)>,
    pub ended: Vec<Arc<EndedLease>>,
    /// Like [`LeasePage::hidden`], for the ended leases.
    pub hidden: BTreeSet<LeaseId>,
    /// Changes are missing, because the cursor was too old.
    pub is_lost: bool,
}

/// Why a request failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Failure {
    /// All members refuse this request alike. Nothing changed.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// There is no leader. Nothing was done.
    #[error("no leader")]
    NoLeader,
    /// The leader changed while the request waited. The outcome of a write is unknown.
    #[error("leader changed")]
    LeaderChanged,
    /// The others commit, but this member cannot apply. The request is safe to retry at another member.
    #[error("the disk of this member hangs")]
    Stuck,
    /// This member cannot read an evicted value.
    #[error("a value cannot be read from the checkpoint")]
    Unreadable,
    /// The members lack the memory to delete more keys than this at once. Nothing was done.
    #[error("not enough memory to delete more than {key_count_max} keys at once")]
    DeletesTooMuch { key_count_max: u64 },
    /// The members lack the memory for a transaction whose puts keep larger values than this. Nothing was done.
    #[error("not enough memory to keep more than {bytes_max} bytes of values at once")]
    KeepsTooMuch { bytes_max: u64 },
    /// Too many requests are waiting. Nothing was done.
    #[error("too many requests")]
    TooManyRequests,
    /// The request timed out. The outcome of a write is unknown.
    #[error("request timed out")]
    TimedOut,
    /// This member is not known to support the request. Nothing was done.
    #[error("member {member} runs an older version, or was never connected")]
    OldMembers { member: MemberId },
    /// The request needs a newer format than the one that members hold. Nothing was done.
    #[error("the formats of the previous version are held")]
    FormatsHeld,
    /// The log entry would exceed the size limit of requests.
    #[error("request is too large")]
    TooLarge,
    /// The member is stopping.
    #[error("server stopped")]
    Stopped,
    /// Only the leader can do this. Nothing was done.
    #[error("not leader")]
    NotLeader,
    /// The target is a learner or not a member. Nothing was done.
    #[error("bad leader transferee")]
    BadTransferee,
    /// Another transfer of the leadership is in progress. Nothing was done.
    #[error("another leadership transfer is in progress")]
    TransferPending,
    /// The transfer of the leadership did not succeed within an election timeout.
    #[error("leader transfer took too long")]
    TransferFailed,
    /// Membership changes need all voters to be reachable. Nothing was done.
    #[error("unhealthy cluster")]
    Unhealthy,
    /// Too few of the remaining members were ever started. Nothing was done.
    #[error("not enough started members")]
    NotEnoughStarted,
    /// The learner is too far behind to vote. Nothing was done.
    #[error("the learner is not in sync with the leader")]
    LearnerNotReady,
}

impl From<Why> for Failure {
    fn from(why: Why) -> Failure {
        match why {
            Why::NotLeader | Why::ChangePending => Failure::LeaderChanged,
            Why::TooMany => Failure::TooManyRequests,
            Why::Unhealthy => Failure::Unhealthy,
            Why::NotEnoughStarted => Failure::NotEnoughStarted,
            Why::LearnerNotReady => Failure::LearnerNotReady,
        }
    }
}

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

/// A message to a watch stream. They are in the order of its requests and of history.
#[derive(Clone, Debug)]
pub enum WatchOutput {
    Created {
        id: i64,
        revision: Revision,
    },
    /// The watch was not created.
    Refused {
        why: WatchRefusal,
        revision: Revision,
    },
    Cancelled {
        id: i64,
        revision: Revision,
    },
    /// The watch ended, because its user has lost the permission to see the range.
    Forbidden {
        id: i64,
        why: Refusal,
        revision: Revision,
    },
    /// The watch ended, because the revision that it needs next was compacted.
    Compacted {
        id: i64,
        compacted: Revision,
    },
    /// Complete revisions in ascending order. `revision` is for the response header: the revision of the last event, or the current one
    /// while the watcher catches up.
    Events {
        id: i64,
        revision: Revision,
        batch: Arc<WatchBatch>,
        prev: bool,
        /// The number to return with [`crate::input::WatchInput::Credit`] once these are sent.
        bytes: usize,
    },
    /// `id` is -1 if the client asked for the progress of the whole stream.
    Progress {
        id: i64,
        revision: Revision,
    },
}

/// Events that are shared by all watches that get the same ones.
#[derive(Debug)]
pub struct WatchBatch {
    pub events: Vec<Event>,
    packed: OnceLock<Bytes>,
}

impl WatchBatch {
    pub fn new(events: Vec<Event>) -> WatchBatch {
        WatchBatch { events, packed: OnceLock::new() }
    }

    /// The encoded events. The first caller encodes them. All watches that share a batch show the same fields, so the result is the same
    /// for all.
    pub fn packed(&self, pack: impl FnOnce() -> Bytes) -> &Bytes {
        self.packed.get_or_init(pack)
    }

    /// The encoded events, if they are already encoded.
    pub fn already_packed(&self) -> Option<&Bytes> {
        self.packed.get()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum WatchRefusal {
    #[error("mvcc: watcher range is empty")]
    EmptyRange,
    #[error("mvcc: duplicate watch ID provided on the WatchStream")]
    DuplicateId,
    #[error("etcdserver: mvcc: required revision has been compacted")]
    NegativeStart,
    /// The user may not see the range.
    #[error(transparent)]
    Forbidden(Refusal),
}
