//! Everything that a replica asks its caller to do, as data. The caller must execute effects in order.

mod lease_table;
mod status;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use tenure_state::applied::{AuthSettings, Change, EndedLease, Meta, Renewed, Reply, Role, User};
use tenure_state::caches::CachePrefix;
use tenure_state::command::{LeaseTerms, PasswordHash};
use tenure_state::ids::{HistoryId, LeaseId, MemberId, Nanos, ReleaseHash, Revision};
use tenure_state::members::Member;
use tenure_state::record::{Event, Record};
use tenure_state::refusal::Refusal;
use tenure_state::{Denial, Departed, State};
use thiserror::Error;

pub use self::lease_table::{Claim, LeaseInfo, LeasePage, LiveCounts, QueueInfo, QueuePage};
pub use self::status::{
    Buckets, Counters, LATENESS_BOUNDS_MS, Op, PeerProgress, Status, TTL_BOUNDS_S, WatchStats,
};
use crate::entry::LogEntry;
use crate::ids::{Fetcher, StreamId, Ticket};
use crate::input::LeaseCursor;
pub use crate::listed::Listed;
use crate::membership::Membership;
use crate::message::{self, Why};
use crate::timeline::{LastChange, Slice};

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
    /// Delete the received snapshot. This member already has its content, or cannot install it now.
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
         directory. If most members have lost their data, see docs/operations/recovery.md"
    )]
    LostLog { term: u64, index: u64 },
    #[error(
        "the state of this member differs from the majority, so its answers may be wrong. Remove it from the cluster, \
         and add it again with an empty directory. Keep the old directory until you know the cause: if members \
         started with empty directories, the majority may have lost data"
    )]
    Diverged,
    #[error(
        "this member has the data of history {own}, but other members have history {other}: one side was started on \
         empty directories, or restored. This directory keeps its data. To continue with that data, stop the other \
         members, start this one with --force-new-cluster, and add the others again. To continue with their data, \
         remove this member from their cluster, and add it again with an empty directory"
    )]
    OtherHistory { own: HistoryId, other: HistoryId },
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
    Timeline(Box<Slice>),
    LastChange(Box<LastChange>),
    LeaseChanges(LeaseChanges),
    /// Each with the number of its caches.
    CachePrefixes(Vec<(CachePrefix, usize)>),
    ReleaseHash(Option<ReleaseHash>),
    HashKv(tenure_state::HashKv),
    Fingerprint(u64),
    Auth(AuthAnswer),
    Barrier,
    /// A strict cache's report of the revision that it has reached was received.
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
    /// The requested leases that the user may not renew.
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
    /// There is no leader, or none has sent this member the cluster's data yet. Nothing was done.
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
    /// The members lack the memory for a transaction whose puts with `ignore_value` rewrite more bytes than this. Nothing was done.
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
    /// The request needs a newer entry format, but `--hold-formats` keeps the old one to allow a downgrade. Nothing was done.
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
