//! The history of a run, which the oracles check: the requests and responses of clients, and internal events.
//!
//! All times are H, the true time. For most guarantees, the requests and responses are enough. Data that only the simulator knows is marked
//! with "white box".

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use tenure_replica::effect::{Answer, Failure, Halt, Header};
use tenure_replica::input::{Consistency, Read, WatchCreate};
use tenure_state::applied::EndedLease;
use tenure_state::command::{LeaseDetails, Op as TxnOp, Write};
use tenure_state::ids::{HistoryId, LeaseId, MemberId, Nanos};
use tenure_state::key::KeyRange;
use tenure_state::record::{Event, Record};
use tenure_state::timeline::TimelineEvent;

/// The lock that clients compete for, and the counter that its holder increments.
pub const LOCK: &[u8] = b"lock";
pub const COUNTER: &[u8] = b"count";

/// The ID of the cluster before a restore.
pub const LOST_HISTORY_ID: HistoryId = HistoryId(1);
/// For how long a restored cluster grants no locks. It is shorter than after a real restore, so that most of the run has locks.
pub const LOCK_WAIT: u64 = 3_000_000_000;

/// The prefix of strict caches.
pub const CACHED: &[u8] = b"cached/";

/// What the server derives from the ID and the secret of a holder-only lease.
pub fn renewal_id(id: LeaseId) -> LeaseId {
    LeaseId(-id.0)
}

/// The count in a value of [`COUNTER`]. The rest of the value makes it unique.
pub fn count_of(value: &[u8]) -> u64 {
    let digits = value.split(|byte| *byte == b' ').next().and_then(|digits| std::str::from_utf8(digits).ok());
    digits.and_then(|digits| digits.parse().ok()).expect("only lock holders write the counter")
}

/// The time in which a client relied on holding [`LOCK`], by its own clock.
#[derive(Clone, Copy, Debug)]
pub struct LockHold {
    pub client: usize,
    /// The fencing token.
    pub token: i64,
    pub from: u64,
    pub until: u64,
}

/// The time in which a strict cache answered from one state of its copy, by its own clock.
#[derive(Clone, Copy, Debug)]
pub struct CacheView {
    pub client: usize,
    /// The copy has all changes up to this revision.
    pub revision: i64,
    pub from: u64,
    pub until: u64,
}

/// The time for which a member held back a response because of strict caches (white box).
#[derive(Clone, Copy, Debug)]
pub struct CacheWait {
    pub member: u64,
    pub took: u64,
    pub end: u64,
}

/// A permission that a user had for some time.
#[derive(Clone, Debug)]
pub struct Right {
    pub user: &'static str,
    pub range: KeyRange,
    /// When the request was sent that gave it, and when the response arrived.
    pub from: Option<u64>,
    pub given: Option<u64>,
    /// When the request was sent that took it away.
    pub ending: Option<u64>,
    /// The last revision before it was certainly taken away.
    pub until: Option<i64>,
}

/// What a client requests.
#[derive(Clone, Debug)]
pub enum Ask {
    Write(Write),
    Read(Read, Consistency),
    /// With the secrets of the holder-only leases among them.
    Renew(Vec<LeaseId>),
    RenewWithoutSecret(LeaseId),
    /// The cache with this lease has reached a revision.
    Confirm(LeaseId, i64),
    MoveLeader(MemberId),
}

impl Ask {
    /// Whether a member answers it without the others.
    pub fn is_local(&self) -> bool {
        matches!(self, Ask::Read(_, Consistency::Serializable) | Ask::Confirm(..))
    }
}

/// One request of a client.
#[derive(Debug)]
pub struct Op {
    pub client: usize,
    /// The member that receives the request.
    pub member: u64,
    /// The number of the connection. Requests and responses on one connection arrive in order.
    pub connection: u64,
    pub ask: Ask,
    /// The life of the requested lease ID, if there is one: IDs are granted again after their leases ended.
    pub nth: u32,
    pub send: u64,
    /// When the client received the response or gave up.
    pub recv: Option<u64>,
    /// `None`: there was no response, so the outcome is unknown.
    pub answer: Option<(Header, Result<Answer, Failure>)>,
    /// The connection broke or the client gave up before the response.
    pub abandoned: bool,
}

impl Op {
    pub fn ok(&self) -> Option<(&Header, &Answer)> {
        match &self.answer {
            Some((header, Ok(answer))) => Some((header, answer)),
            _ => None,
        }
    }

    /// Whether the request may have been executed although the response does not say so.
    pub fn is_unknown(&self) -> bool {
        match &self.answer {
            // A renewal may be on its way to the leader. Writes are not sent in these cases.
            Some((_, Err(Failure::NoLeader | Failure::Stuck))) => matches!(self.ask, Ask::Renew(_)),
            None | Some((_, Err(Failure::LeaderChanged | Failure::TimedOut | Failure::Stopped))) => true,
            Some((_, Ok(_))) => false,
            // A transfer of leadership changes no data.
            Some((_, Err(_))) => false,
        }
    }

    /// Whether the client wanted to increment [`COUNTER`].
    pub fn writes_counter(&self) -> bool {
        let Ask::Write(Write::Txn(txn)) = &self.ask else { return false };
        matches!(&txn.success[..], [TxnOp::Put(put)] if put.key == COUNTER)
    }

    pub fn may_have_happened(&self) -> bool {
        self.is_unknown() || self.ok().is_some()
    }
}

/// A revision, as the first member applied it (white box).
#[derive(Clone, Debug, Default)]
pub struct Commit {
    pub at: u64,
    pub records: Vec<Arc<Record>>,
    /// Leases that ended in this revision.
    pub ended: Vec<LeaseLife>,
}

/// The n-th life of a lease ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeaseLife {
    pub id: LeaseId,
    pub nth: u32,
}

/// What happened to a lease (white box).
#[derive(Clone, Debug, Default)]
pub struct Lease {
    pub parent: LeaseId,
    pub ttl: Nanos,
    /// The longest TTL that it had. Renewals can change it.
    pub ttl_max: Nanos,
    pub details: LeaseDetails,
    /// When the grant was first applied.
    pub granted: u64,
    /// The time of the grant on the lease clock. A lifetime counts from here, however long the commit took.
    pub granted_clock: Nanos,
    /// When a grant or renewal was last applied.
    pub renewed: u64,
    /// All those times. A member that gets no answer sends a renewal again, so one request can cause several.
    pub renewals: Vec<u64>,
    /// The deadline of the last grant or renewal, on the lease clock.
    pub base: Nanos,
    pub end: Option<LeaseEnd>,
}

impl Lease {
    /// How long it may exist without a renewal.
    pub fn span(&self) -> u64 {
        (self.ttl_max + self.details.grace).0
    }

    /// Whether it has no deadline of its own, and ends with its parent.
    pub fn is_untimed(&self) -> bool {
        self.ttl_max.is_zero()
    }

    /// Whether only renewals decide when it expires.
    pub fn is_independent(&self) -> bool {
        self.parent.is_none() && self.details.lifetime.is_zero()
    }
}

#[derive(Clone, Copy, Debug)]
pub struct LeaseEnd {
    /// When the end was first applied.
    pub at: u64,
    /// The revision that deleted the keys of the lease, if it had any.
    pub revision: Option<i64>,
}

/// A watch on one connection, from its creation to its end.
#[derive(Debug)]
pub struct Watch {
    pub client: usize,
    pub create: WatchCreate,
    pub sent: u64,
    pub seen: Vec<(u64, Seen)>,
    /// The previous watch, if this one continues it after a broken connection.
    pub resumes: Option<usize>,
    /// Whether the client reads everything at once.
    pub keeps_up: bool,
    /// When the connection broke or the client cancelled the watch.
    pub over: Option<u64>,
}

#[derive(Clone, Debug)]
pub enum Seen {
    Created {
        revision: i64,
    },
    Events {
        revision: i64,
        events: Vec<Event>,
    },
    Progress {
        revision: i64,
        whole_stream: bool,
    },
    Compacted {
        revision: i64,
    },
    Cancelled,
    /// The user has lost the permission to see the range.
    Forbidden,
    Refused,
}

/// The lease clock in an entry, stamped by a leader (white box).
#[derive(Clone, Copy, Debug)]
pub struct Stamp {
    pub at: u64,
    pub clock: Nanos,
}

/// Why a member or the cluster could not work for some time (white box).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    Down,
    Paused,
    DiskStalled,
    DiskFull,
    /// No active leader reaches a quorum of working members (clusters only).
    NoQuorum,
    /// The members were running, but the log has no stamp of the time before a crash. The next leader cannot know that this time has
    /// passed.
    Unstamped,
}

/// Errors that the simulator itself found (white box).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// Applying a revision again had another result.
    Fork { revision: i64, what: String },
    /// A member did not start, although its disk lost only unsynced data.
    Refused { why: String },
    /// A member started although a bit of its synced data was flipped.
    DamageAccepted { what: String },
    /// The log got an entry that the old version cannot read, before the upgrade was finished, or on an old member.
    FormatTooNew { index: u64 },
    /// The rows of a checkpoint make another state.
    CheckpointDiffers { applied: u64 },
    /// The lease clock in the state went back.
    ClockWentBack { before: Nanos, after: Nanos },
    /// A member planned to hold a renewal back for longer than its client allowed.
    RenewalDelayed { member: u64, excess: Nanos },
    /// This did not happen in time after the end of all faults.
    Stuck { what: String },
    /// Members have different log entries at the same index and term.
    LogsDiffer { index: u64, term: u64 },
    /// Members committed different entries at the same index.
    CommitsDiffer { index: u64, terms: (u64, u64) },
    /// An entry was committed without a majority of the voters.
    Minority { index: u64, term: u64, count: usize, voters: usize },
    /// Members have different states at the same applied index.
    StatesDiffer { applied: u64 },
    /// Members keep different ended leases with the same number.
    EndedDiffer { number: u64 },
    /// At the end, long after all faults, members have different states, and none of them has exited.
    DifferUnseen { applied: u64 },
    /// After a majority lost its disks, a member did something that mixes or hides the histories.
    HistoryLost { member: u64, what: &'static str },
    /// A member exited without a valid reason.
    Halted { member: u64, why: Halt },
}

#[derive(Debug, Default)]
pub struct History {
    /// How often an entry or a read has waited for evicted values.
    pub fetch_count: u64,
    pub grace: Nanos,
    pub election_timeout: u64,
    pub request_timeout: u64,
    /// Whether there are several members, or others may join.
    pub is_cluster: bool,
    /// The only faults are transfers of leadership.
    pub transfers_only: bool,
    /// If the cluster was restored from a backup: the last revision of the cluster before it.
    pub lost_revision: Option<i64>,
    /// The history IDs that members had, except before the jump of a restore (white box).
    pub ids: BTreeSet<HistoryId>,
    pub ops: Vec<Op>,
    /// The renewals among them that a member answered while committed entries waited to be applied (white box).
    pub renewed_ahead: BTreeSet<usize>,
    pub commits: BTreeMap<i64, Commit>,
    pub leases: BTreeMap<LeaseLife, Lease>,
    /// The leases that members kept after their end, by number (white box).
    pub ended: BTreeMap<u64, (LeaseLife, Arc<EndedLease>)>,
    /// The number of the last of them that was dropped for the limit in bytes (white box).
    pub last_dropped: Option<u64>,
    /// The events of the timeline by their numbers, each in all versions that members have recorded.
    pub timeline: BTreeMap<u64, Vec<Arc<TimelineEvent>>>,
    /// Since when members keep ended leases (white box).
    pub keeps_ended_since: Option<u64>,
    /// After this revision, only claims hold a resource (white box).
    pub counts_claims_after: Option<i64>,
    pub watches: Vec<Watch>,
    pub stamps: Vec<Stamp>,
    /// (start, end, reason).
    pub outages: Vec<(u64, u64, Outage)>,
    /// When each take-over was first applied.
    pub take_overs: Vec<u64>,
    /// The members that proposed committed entries. A leader may crash before its take-over.
    pub proposers: BTreeSet<u64>,
    /// When members became active leaders: (time, member).
    pub leaders: Vec<(u64, u64)>,
    /// Members that were disconnected from all others: (member, start, end).
    pub isolated: Vec<(u64, u64, u64)>,
    /// Members that could reach one other member, but no quorum: (member, start, end).
    pub outnumbered: Vec<(u64, u64, u64)>,
    /// Members whose process was paused: (member, start, end).
    pub paused: Vec<(u64, u64, u64)>,
    /// When members had a CPU limit: (member, from, until). Its pauses are in `paused` too.
    pub limited: Vec<(u64, u64, u64)>,
    /// Members that were down, paused or disconnected from the leader: (member, start, end).
    pub unwell: Vec<(u64, u64, u64)>,
    /// Removed members, and when the removal was first applied.
    pub removed: Vec<(u64, u64)>,
    pub findings: Vec<Finding>,
    /// The final revision and all current keys.
    pub left: Option<(i64, Vec<Arc<Record>>)>,
    /// In the order in which clients learned that they hold the lock.
    pub lock_holds: Vec<LockHold>,
    pub cache_views: Vec<CacheView>,
    pub cache_waits: Vec<CacheWait>,
    /// Groups of leases that were granted to expire together.
    pub masses: Vec<Mass>,
    /// The user of each client that is not `root`. Empty if nobody must log in.
    pub users: BTreeMap<usize, &'static str>,
    /// In the order in which they were given.
    pub rights: Vec<Right>,
    pub end: u64,
}

/// See [`History::masses`]. `survivors` are renewed until the end.
#[derive(Clone, Debug, Default)]
pub struct Mass {
    pub all: Vec<LeaseLife>,
    pub survivors: Vec<LeaseLife>,
    /// When the client stopped renewing the others.
    pub given_up: u64,
}

impl History {
    /// The user as whom a client has logged in.
    pub fn user_of(&self, client: usize) -> Option<&'static str> {
        (!self.users.is_empty()).then(|| self.users.get(&client).copied().unwrap_or("root"))
    }

    /// The total duration of outages of these `kinds` between `from` and `to`.
    pub fn outage(&self, from: u64, to: u64, kinds: &[Outage]) -> u64 {
        let of_these = self.outages.iter().filter(|(.., kind)| kinds.contains(kind));
        covered(of_these.map(|(start, end, _)| (*start, *end)).collect(), from, to)
    }

    pub fn any_outage(&self, from: u64, to: u64) -> u64 {
        use Outage::{DiskFull, DiskStalled, Down, NoQuorum, Paused, Unstamped};
        self.outage(from, to, &[Down, Paused, DiskStalled, DiskFull, NoQuorum, Unstamped])
    }

    /// The pauses of a member that overlap the time from `from` to `to`.
    pub fn pauses(&self, member: u64, from: u64, to: u64) -> Vec<(u64, u64)> {
        let of_it = |(paused, start, end): &&(u64, u64, u64)| *paused == member && *start < to && *end > from;
        self.paused.iter().filter(of_it).map(|(_, start, end)| (*start, *end)).collect()
    }

    /// Whether a member was down, paused or disconnected from the leader.
    pub fn is_unwell(&self, member: u64, from: u64, to: u64) -> bool {
        self.unwell.iter().any(|(unwell, start, end)| *unwell == member && *start < to && *end > from)
    }

    /// The highest applied revision.
    pub fn last_revision(&self) -> i64 {
        self.commits.last_key_value().map_or(1, |(revision, _)| *revision)
    }

    /// Whether a client may have revoked this lease before `at`.
    pub fn may_be_revoked(&self, life: LeaseLife, at: u64) -> bool {
        self.ops.iter().any(|op| {
            op.send <= at
                && op.may_have_happened()
                && match &op.ask {
                    Ask::Write(Write::Revoke { id }) => *id == life.id,
                    Ask::Write(Write::Exit(exit)) => exit.id == life.id,
                    Ask::Write(Write::RevokeAll { ids, .. } | Write::Release { ids, .. }) => {
                        ids.contains(&life.id)
                    }
                    Ask::Write(Write::AllowCaches { is_allowed: false, .. }) => {
                        self.leases.get(&life).is_some_and(|lease| lease.details.cache_prefix.is_some())
                    }
                    _ => false,
                }
        })
    }
}

/// How much of the time between `from` and `to` these windows cover.
pub(crate) fn covered(mut windows: Vec<(u64, u64)>, from: u64, to: u64) -> u64 {
    windows.retain(|(start, end)| *start < to && *end > from);
    windows.sort_unstable();
    let mut total = 0;
    let mut reached = from;
    for (start, end) in windows {
        total += end.min(to).saturating_sub(start.max(reached));
        reached = reached.max(end.min(to));
    }
    total
}

/// All versions of all keys, to look up any revision.
#[derive(Debug, Default)]
pub struct Versions {
    by_key: BTreeMap<Bytes, Vec<Arc<Record>>>,
}

impl Versions {
    pub fn of(history: &History) -> Versions {
        let mut versions = Versions::default();
        for record in history.commits.values().flat_map(|commit| &commit.records) {
            versions.by_key.entry(record.key.clone()).or_default().push(Arc::clone(record));
        }
        versions
    }

    /// The version of `key` at `revision`.
    pub fn get(&self, key: &[u8], revision: i64) -> Option<&Arc<Record>> {
        let versions = self.by_key.get(key)?;
        let up_to = versions.partition_point(|record| record.at.main.0 <= revision);
        let last = &versions[up_to.checked_sub(1)?];
        (!last.is_tombstone()).then_some(last)
    }

    /// All keys in `range` at `revision`, in key order.
    pub fn range(&self, range: &tenure_state::key::KeyRange, revision: i64) -> Vec<Arc<Record>> {
        self.by_key
            .range(range.start().clone()..)
            .filter(|(key, _)| range.contains(key))
            .filter_map(|(key, _)| self.get(key, revision).cloned())
            .collect()
    }
}
