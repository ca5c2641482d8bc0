//! All inputs of a replica. The time is not an input: each turn gets it as a separate argument.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use tenure_state::State;
use tenure_state::applied::EndedLease;
use tenure_state::command::{Range, TokenHash, Txn, Write};
use tenure_state::ids::{LeaseId, MemberId, Nanos, Revision, WriteId};
use tenure_state::key::KeyRange;
use tenure_state::record::Record;

use crate::ids::{Fetcher, StreamId, Ticket};
pub use crate::key_prefixes::KeyPrefixes;
use crate::membership::Membership;
use crate::message;
pub use crate::name_part::NamePart;
use crate::timeline::{Filter, Scan};

#[derive(Debug)]
pub enum Input {
    /// Wraps a request of a user who has logged in. All other requests are anonymous.
    Of {
        /// Never an empty name.
        user: Arc<str>,
        request: Box<Input>,
    },
    /// Wraps a write, and says how long its client waits. If there is a user too, [`Input::Of`] is the outer wrapper.
    Within {
        timeout: ClientTimeout,
        write: Box<Input>,
    },
    /// Propose a change. The response is sent when it is applied.
    Write {
        ticket: Ticket,
        write: Write,
    },
    /// Like [`Input::Write`], but applied at most once. Each retry gets the response of the first attempt.
    WriteOnce {
        ticket: Ticket,
        id: WriteId,
        write: Box<Write>,
    },
    /// Renew leases, in any order. All renewals until the next step share that step. The response is [`crate::effect::Answer::Renewed`], in
    /// the order of `ids`.
    Renew {
        ticket: Ticket,
        ids: Vec<LeaseId>,
        pace: Pace,
        /// Answer only with the leases that are missing, got less than their TTL, lost their claim, or belong to a strict cache. See
        /// [`tenure_state::applied::Renewed`].
        only_exceptions: bool,
    },
    /// The readers of a strict cache see all changes up to this revision. It is answered at once.
    Confirm {
        ticket: Ticket,
        renewal_id: LeaseId,
        revision: Revision,
    },
    Read {
        ticket: Ticket,
        read: Read,
        consistency: Consistency,
    },
    /// Send the next page of a range or transaction.
    NextPage {
        ticket: Ticket,
    },
    /// The client no longer waits for this request. Free its resources.
    Forget {
        ticket: Ticket,
    },
    Watch {
        stream: StreamId,
        request: WatchInput,
    },
    /// All batches of [`crate::effect::Append`] up to this one are durable.
    Appended {
        batch: u64,
    },
    /// The checkpoint is durable up to this applied index. The log up to there can be deleted.
    Checkpointed {
        applied: u64,
    },
    /// Whether so many rows wait for the checkpoint that writes that add data must be refused. Renewals, expiry and deletions continue:
    /// only the last change of each row is kept, so they are limited by the number of keys and leases.
    CheckpointBehind {
        behind: bool,
    },
    /// Whether so many rows wait that this member must refuse entries from a leader. This does not matter while it leads, because it
    /// refuses writes much earlier.
    CheckpointFull {
        full: bool,
    },
    /// The records of [`crate::Effect::FetchValues`] with inline values. `None` if they cannot be read.
    ValuesFetched {
        fetcher: Fetcher,
        records: Option<Vec<Arc<Record>>>,
    },
    /// The memory that the process uses now. Needed only if the data [may not fit](crate::space_limit::needs_measuring).
    MemoryUsed {
        bytes: u64,
    },
    /// The wall clock of this machine. Without it, ended leases have no date, and the revision jumps by a fixed number.
    Date {
        unix_ms: u64,
    },
    /// Whether the disk of the log or the checkpoint is full.
    DiskSpace {
        full: bool,
    },
    /// A message from another member, received over its newest connection.
    Peer {
        from: MemberId,
        message: message::Message,
    },
    /// Messages to this member arrive again.
    PeerConnected {
        member: MemberId,
        /// The newest format of entries that it announced. See [`crate::formats`].
        entry_format: u32,
        holds_formats: bool,
    },
    /// The connection to this member is lost, and messages may be lost with it. `refused` means that nothing listens at its address, so its
    /// process is gone.
    PeerLost {
        member: MemberId,
        refused: bool,
    },
    /// The snapshot of [`crate::Effect::SendSnapshot`] was sent completely, or sending it failed.
    SnapshotSent {
        to: MemberId,
        ok: bool,
    },
    /// A snapshot from another member was received and checked, and is durable next to the checkpoint. The replica returns
    /// [`crate::Effect::InstallSnapshot`] or [`crate::Effect::DropSnapshot`] for it.
    Snapshot(Box<Snapshot>),
    /// Switch to the newest format, even if members hold the formats. Only the leader accepts it. It is answered in the same turn.
    FinishUpgrade {
        ticket: Ticket,
    },
    /// Transfer the leadership to this member. The response is sent when it leads, or after an election timeout.
    MoveLeader {
        ticket: Ticket,
        to: MemberId,
    },
}

/// How long the client of a write waits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientTimeout {
    /// The write fails after the request timeout.
    #[default]
    Unknown,
    /// The same, but the client needs an early error to try another member if only this member's disk is slow.
    FailFast,
    /// The write may wait for this long, if that is longer than the request timeout.
    After(Nanos),
    /// The write cleans up after a client that has left. Nobody would retry it elsewhere, so even a member that is stuck forwards it.
    Left,
}

impl Input {
    /// Wraps a request in [`Input::Of`] if there is a user.
    pub fn of(user: Option<Arc<str>>, request: Input) -> Input {
        match user {
            Some(user) => Input::Of { user, request: Box::new(request) },
            None => request,
        }
    }

    /// `None` unless it renews leases.
    pub fn pace(&self) -> Option<Pace> {
        match self {
            Input::Of { request, .. } => request.pace(),
            Input::Renew { pace, .. } => Some(*pace),
            _ => None,
        }
    }
}

/// How a client sends its renewals. This shows whether it waits for the response, and so how long a renewal can wait for others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// The client has said how long the renewal may wait. All other paces are the server's guesses.
    Stated { delay_max: Nanos },
    /// The renewal directly follows a response. The client probably waits for each one.
    Blocked,
    /// The client may be waiting. For example, its stream is new, or has not renewed this lease before.
    Unknown,
    /// The client sends further renewals without waiting for responses.
    Flowing,
    /// The client has renewed these leases before, and was idle for this long since its last response.
    Periodic { idle: Nanos },
}

impl Pace {
    /// The renewal must not wait. It takes all waiting renewals along.
    pub const AT_ONCE: Pace = Pace::Stated { delay_max: Nanos::ZERO };

    /// One of the paces, for tests with arbitrary input. Half of them can wait long. Below 6, none is stated.
    pub fn arbitrary(number: u64) -> Pace {
        match number % 12 {
            0 => Pace::Blocked,
            1 | 7 => Pace::Unknown,
            2 | 8 => Pace::Flowing,
            more @ 3..=5 => Pace::Periodic { idle: Nanos::from_secs(more - 2) },
            6 => Pace::AT_ONCE,
            9 => Pace::Stated { delay_max: Nanos::from_millis(10) },
            10 => Pace::Stated { delay_max: Nanos::from_millis(100) },
            _ => Pace::Stated { delay_max: Nanos::from_secs(3600) },
        }
    }
}

/// The content of a snapshot.
pub struct Snapshot {
    pub state: State,
    /// The term of the entry at the applied index of `state`.
    pub applied_term: u64,
    pub membership: Membership,
}

impl std::fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "a snapshot as of entry {} of term {}", self.state.applied(), self.applied_term)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    /// Sees all writes that were acknowledged before the request.
    Linearizable,
    /// Returns some earlier state of this member without waiting.
    Serializable,
}

#[derive(Clone, Debug)]
pub enum Read {
    /// The response has pages. The first one is sent immediately, the others for [`Input::NextPage`]. The replica uses only range,
    /// revision, and the limit if there are no bounds and no sorting. The caller does the rest with `tenure_state::range::finish`.
    Range(Range),
    /// A read-only transaction. The response has pages, like that of a range, all at one revision. The caller finishes each range.
    Txn(Txn),
    /// Answered by the active leader after its leadership is confirmed.
    TimeToLive {
        id: LeaseId,
        keys: bool,
    },
    /// All leases that exist, ordered by remaining time.
    Leases,
    /// A page of the lease table.
    LeaseTable(Box<LeaseQuery>),
    /// A page of the queues that have claims.
    Queues(Box<QueueQuery>),
    /// The first slice of a scan of the timeline.
    Timeline {
        scan: Scan,
        filter: Arc<Filter>,
    },
    /// When and why a key was last changed.
    LastChange {
        key: Bytes,
    },
    /// The prefixes that allow strict caches, and that the user may read.
    CachePrefixes,
    /// For the server itself, which compares it with the token of a witness.
    ReleaseHash(LeaseId),
    /// Waits until leases change their state. Any member answers from its own state.
    LeaseChanges {
        cursor: LeaseCursor,
        /// The leases to wait for. If it is empty, all leases count.
        ids: Arc<BTreeSet<LeaseId>>,
        /// It also counts as a change if a lease gets its first key with this prefix, which may be empty.
        key_prefix: Option<Bytes>,
    },
    /// Like [`Read::LeaseChanges`], but only for leases that become late, recover, or end while they are late.
    LatenessChanges {
        /// The last change that was seen. `None`: all until now. Then the answer comes at once.
        after: Option<u64>,
        key_prefixes: KeyPrefixes,
    },
    HashKv {
        revision: Revision,
    },
    /// The fingerprint of the whole state.
    Fingerprint,
    /// Users, roles and tokens.
    Auth(AuthRead),
    /// Reads nothing, but confirms that this member can serve requests.
    Barrier,
    /// The status of the member and the cluster. Never waits.
    Status,
}

/// A question about users, roles and tokens.
#[derive(Clone, Debug)]
pub enum AuthRead {
    /// Which of these leases the user may not renew.
    Unrenewable(Vec<LeaseId>),
    /// Whether the user who asks may call what reads no keys and leases.
    Permission(Rank),
    /// Whether users must log in.
    Settings,
    User(String),
    /// The names of all users.
    Users,
    Role(String),
    /// The names of all roles.
    Roles,
    /// The hash of a user's password, to compare it with the password in a login.
    Password {
        user: String,
    },
    /// Whose token it is.
    Token(TokenHash),
}

/// The privilege that a call requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rank {
    /// Anybody who has logged in.
    User,
    Root,
}

/// Where a read of lease changes continues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaseCursor {
    /// The last change that was seen. `None`: all until now. Then the answer comes at once.
    pub change: Option<u64>,
    /// The number of the last ended lease that was seen. 0: all until now.
    pub ended: u64,
}

/// See [`LeaseQuery::is_brief`].
pub const BRIEF_CLAIMS_MAX: usize = 32;

/// gRPC's default limit for a message. A page of the lease table ends once its names alone take this much. The server cuts it to the exact
/// size.
pub const PAGE_BYTES_MAX: usize = 4 << 20;

/// Which leases a page of the lease table has. All conditions must hold. Empty ones are ignored.
#[derive(Clone, Debug, Default)]
pub struct LeaseQuery {
    pub ids: Vec<LeaseId>,
    /// The queue for this resource, in its order.
    pub resource: Bytes,
    pub holder: String,
    pub holder_prefix: String,
    /// Text that the holder must contain. For ended leases, a resource can match too.
    pub part: NamePart,
    /// The leases of strict caches.
    pub caches: bool,
    /// Sort by deadline instead of by ID.
    pub by_deadline: bool,
    /// Return the dates of these revisions.
    pub revisions: Vec<Revision>,
    pub state: Option<LeaseState>,
    /// Leases that have a key with this prefix.
    pub key_prefix: Bytes,
    /// Live leases that have a key with one of these prefixes.
    pub key_prefixes: Option<KeyPrefixes>,
    /// The leases below this one.
    pub parent: LeaseId,
    /// Leases that have a claim.
    pub with_claims: bool,
    /// Leases that only wait. See [`crate::effect::LeaseInfo::is_waiting`].
    pub waiting: bool,
    /// The ended leases instead of those that exist, newest first.
    pub ended: bool,
    /// Return the keys.
    pub keys: bool,
    /// Return how many leases are in each state. Ignored with `ended`.
    pub counts: bool,
    /// For responses that cannot be paged, or that repeat a lease often. The page is not limited in bytes. Instead, a lease with more than
    /// [`BRIEF_CLAIMS_MAX`] claims has only those on its own resource, on `resource`, and in `passed`.
    pub is_brief: bool,
    /// See [`crate::effect::LeaseChanges::passed`].
    pub passed: BTreeSet<(LeaseId, Bytes)>,
    /// Must not be 0.
    pub limit: usize,
    /// Continues a read. See [`crate::effect::LeasePage::next`].
    pub after: Option<PageEnd>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseState {
    Active,
    Pending,
    Late,
    Expired,
    Revoked,
}

impl LeaseState {
    pub fn of_ended(lease: &EndedLease) -> LeaseState {
        if lease.cause.is_revoke() { LeaseState::Revoked } else { LeaseState::Expired }
    }
}

/// Where a page of the lease table ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PageEnd {
    /// What the leases are sorted by: the ID, the deadline, the number of an ended lease, or the token of the claim in a queue.
    pub rank: i64,
    /// The last lease of the page, if more leases with its rank follow. Claims that were created together have the same token.
    pub tied: Option<LeaseId>,
}

impl From<i64> for PageEnd {
    fn from(rank: i64) -> PageEnd {
        PageEnd { rank, tied: None }
    }
}

/// Which queues a page has.
#[derive(Clone, Debug, Default)]
pub struct QueueQuery {
    /// The resource must start with this.
    pub prefix: Bytes,
    /// The resource must contain this.
    pub part: NamePart,
    /// Whether to list only queues with several claims, the longest first. Otherwise, queues are sorted by resource.
    pub contended: bool,
    /// Must not be 0.
    pub limit: usize,
    pub from: Option<QueuePlace>,
}

/// Where a page of queues starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueuePlace {
    /// The number of claims in the queue. It is set only for a list of contended queues.
    pub claim_count: usize,
    pub resource: Bytes,
}

#[derive(Clone, Debug)]
pub enum WatchInput {
    Create(WatchCreate),
    Cancel {
        id: i64,
    },
    /// Asks for the progress of the whole stream, like etcd's `progress_request`.
    Progress,
    /// The same, for a heartbeat. From then on, the stream also gets its progress while a watch starts at the next revision.
    Heartbeat,
    /// From now on, this watch pauses after each new batch of events, until the next request for progress or a heartbeat.
    Pace {
        id: i64,
    },
    /// The client has read this number of bytes that were sent for watch `id`.
    Credit {
        id: i64,
        bytes: usize,
    },
    /// The stream is closed. Remove all its watches.
    Close,
}

#[derive(Clone, Debug)]
pub struct WatchCreate {
    /// 0 lets the hub choose one.
    pub id: i64,
    pub range: KeyRange,
    /// 0 means the next revision. Negative values are refused as compacted.
    pub start: i64,
    pub puts: bool,
    pub deletes: bool,
    /// Send the previous version with each event.
    pub prev: bool,
    /// Send a progress notification if no events were sent for the configured interval.
    pub progress: bool,
}
