//! What `apply` returns: the reply, the events for watchers, and the changed rows for the checkpoint.

mod timeline;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

pub use self::timeline::{Dropped, EventKind, TimelineEvent, TimelineHead};
use crate::cache_prefix::{CachePrefix, PrefixSet};
use crate::command::{Access, Alarm, LeaseTerms, PasswordHash, TokenHash};
use crate::ids::{HistoryId, LeaseId, MemberId, Nanos, Revision, RevisionAt, WriteDigest};
use crate::jump::Jump;
use crate::key::KeyRange;
use crate::members::Member;
use crate::record::{Event, Record};
use crate::refusal::Refusal;

/// Whether [`crate::State::apply`] finished the entry.
#[derive(Debug)]
pub enum Progress {
    Done(Applied),
    /// The entry has more work than one turn may do: call [`crate::State::resume`] until it is done. Until then its changes are
    /// invisible. Only the lease clock and the renewals of a lease step take effect at once, and leases are
    /// [added and removed a little early](crate::State::is_changing_leases). The entry may also [wait for values](crate::State::is_fetching).
    Unfinished,
}

/// All effects of one entry.
#[derive(Debug)]
pub struct Applied {
    pub reply: Result<Reply, Refusal>,
    /// In the order of their revisions.
    pub events: Vec<Event>,
    /// The changed rows for the checkpoint. If a row occurs more than once, the last one counts.
    pub changes: Vec<Change>,
    /// The leases that ended. Descendants follow their root.
    pub ended: Vec<Arc<EndedLease>>,
    /// The prefixes for whose strict caches the response must wait.
    pub awaited: PrefixSet,
    /// The size of the keys and values that it has put.
    pub put_bytes: u64,
    /// The [effort](crate::effort) of its last turn.
    pub effort: usize,
}

/// A changed row of the checkpoint. [`crate::State::meta`] is not listed, because every entry changes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Record(Arc<Record>),
    RecordGone(RevisionAt),
    Lease(LeaseRow),
    LeaseGone(LeaseId),
    /// A lease was added to the list of ended leases. If the list is full, it replaces the oldest one.
    LeaseEnded(Arc<EndedLease>),
    /// The ended lease with this number was dropped, and no other has taken its place.
    EndedGone(u64),
    /// An ended lease is kept for longer than the others.
    Archived(Arc<EndedLease>),
    /// The archived lease with this number was dropped.
    ArchivedGone(u64),
    Event(Arc<TimelineEvent>),
    /// The event of the timeline with this number was dropped.
    EventGone(u64),
    Member(Member),
    /// The row of a removed member stays, and says that it was removed.
    MemberGone(MemberId),
    Auth(AuthRow),
    /// A new receipt. If the list is full, it replaces the oldest one. It is always the last change of its entry.
    Receipt(Receipt),
}

/// Shows that a write with an ID was applied or refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// How many receipts were issued before it.
    pub number: u64,
    pub digest: WriteDigest,
}

/// A lease as it is stored. Its keys are not in it, because each key names its lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseRow {
    pub terms: LeaseTerms,
    /// When the lease expires, on the lease clock. Includes its grace period.
    pub deadline: Nanos,
    /// When the TTL from the grant or the last renewal runs out. Take-overs do not change this time, and extend the deadline only a limited
    /// amount beyond it. Otherwise, frequent changes of the leader would keep the lease alive forever.
    pub base: Nanos,
    /// When it was granted, on the lease clock.
    pub granted_at: Nanos,
    /// The number of its ancestors: 0 if it has no parent.
    pub depth: u32,
}

impl LeaseRow {
    /// A lease without a parent that was not renewed yet.
    pub fn root(terms: LeaseTerms, granted_at: Nanos) -> LeaseRow {
        let deadline = granted_at + terms.ttl;
        LeaseRow { terms, deadline, base: deadline, granted_at, depth: 0 }
    }

    /// Until when the holder can rely on the lease. Without a grace period, a new leader may have extended this time.
    pub fn usable_until(&self) -> Nanos {
        if self.terms.details().grace.is_zero() { self.deadline } else { self.base }
    }
}

/// A lease that has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndedLease {
    /// Its sequence number in the list of ended leases. 0 if the lease is not kept there.
    pub number: u64,
    pub terms: LeaseTerms,
    pub granted_at: Nanos,
    /// When its TTL ran out, or would have.
    pub base: Nanos,
    pub deadline: Nanos,
    pub ended_at: Nanos,
    /// When it ended, by the leader's wall clock, in Unix time. Only for display. 0 if it is unknown.
    pub unix_ms: u64,
    /// The revision that deleted its keys, or the current one if it had none.
    pub revision: Revision,
    pub cause: EndCause,
    /// The user who revoked it or the lease above it, if that is known.
    pub revoked_by: Option<Arc<str>>,
    /// The time of the last take-over before the lease ended, on the lease clock.
    pub led_since: Nanos,
    pub key_count: u64,
    /// The first of its keys.
    pub keys: Vec<EndedKey>,
}

/// A key that was deleted with its lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndedKey {
    pub key: Bytes,
    /// The revision that created it, if it was a claim. Otherwise zero.
    pub token: Revision,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EndCause {
    /// The lease was not renewed in time.
    NotRenewed,
    LifetimeOver,
    /// A client revoked it, and may have said why.
    Revoked {
        reason: Arc<str>,
    },
    /// Its holder revoked it.
    Released {
        reason: Arc<str>,
    },
    /// A witness on this machine saw its process exit.
    Exited {
        machine: Arc<str>,
    },
    /// The lease above it ended.
    ParentExpired,
    ParentRevoked,
}

/// The state besides records, leases and members: one row that every checkpoint writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Meta {
    /// Index of the last entry that was applied.
    pub applied: u64,
    /// The lease clock.
    pub clock: Nanos,
    pub revision: Revision,
    /// -1 before the first compaction, as in etcd.
    pub compacted: Revision,
    /// Where the next scrub continues. It is beyond the compact revision if no old versions are left. It is a position within a
    /// revision, because one revision may have more records than a scrub may look at.
    pub scrubbed: RevisionAt,
    /// In ascending order.
    pub alarms: Vec<(MemberId, Alarm)>,
    /// The format of entries in use. See [`crate::command::Command::UseFormat`].
    pub format: u32,
    /// When the last leader took over, on the lease clock. Zero before [`crate::command::LEASES_FORMAT`].
    pub led_since: Nanos,
    pub auth: AuthSettings,
    /// Set by a restore, until [`crate::command::Command::Jump`] is applied.
    pub pending_jump: Option<Jump>,
    /// See [`crate::State::locks_wait_until`].
    pub locks_wait_until: Option<Nanos>,
    /// See [`crate::State::history_id`].
    pub history_id: Option<HistoryId>,
    /// In ascending order.
    pub cache_prefixes: Arc<[CachePrefix]>,
    pub timeline: Box<TimelineHead>,
}

impl Meta {
    /// Compacts up to the current revision. The next scrub also deletes the records that were kept for the previous compact revision.
    pub fn compact_all(&mut self) {
        self.scrubbed = self.scrubbed.min(RevisionAt { main: self.compacted, sub: 0 });
        self.compacted = self.revision;
    }
}

/// What the checkpoint stores besides users and roles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AuthSettings {
    /// Whether users must log in.
    pub enabled: bool,
    /// Grows with each change of users and roles.
    pub revision: u64,
}

/// The settings of an etcd whose users and roles were never changed.
impl Default for AuthSettings {
    fn default() -> AuthSettings {
        AuthSettings { enabled: false, revision: 1 }
    }
}

impl AuthSettings {
    /// Whether users or roles were ever changed. Until then, the checkpoint, its format and the fingerprint are as in versions that know no
    /// users.
    pub fn is_used(self) -> bool {
        self != AuthSettings::default()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// The auth revision that created the user. Another user with the same name has another number.
    pub id: u64,
    pub name: String,
    /// `None`: the user cannot log in with a password.
    pub password: Option<PasswordHash>,
    pub roles: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Role {
    /// The auth revision that created the role.
    pub id: u64,
    pub name: String,
    pub permissions: BTreeMap<KeyRange, Access>,
}

/// An auth token, which a user gets by logging in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    pub hash: TokenHash,
    /// The name of the user. Its tokens end with the user.
    pub user: String,
    /// When it expires, on the lease clock.
    pub deadline: Nanos,
    pub ttl: Nanos,
}

impl Token {
    pub fn id(&self) -> u64 {
        self.hash.id()
    }
}

/// A changed row of the checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthRow {
    User(User),
    UserGone(u64),
    Role(Role),
    RoleGone(u64),
    Token(Token),
    TokenGone(u64),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    Nothing,
    Put(PutReply),
    DeleteRange(DeleteReply),
    Txn(TxnReply),
    Compact {
        revision: Revision,
    },
    /// `more`: old versions are left for another scrub.
    Scrub {
        more: bool,
    },
    Grant {
        id: LeaseId,
        ttl: Nanos,
        revision: Revision,
    },
    /// The results are in the order of the request.
    GrantAll {
        results: Vec<Result<Granted, Refusal>>,
        revision: Revision,
    },
    /// In the order of the request.
    Renewed {
        renewed: Vec<Renewed>,
        /// The leases that have another TTL now, in ascending order. These are never renewal IDs.
        ttl_changes: Vec<LeaseId>,
        revision: Revision,
    },
    Revoke {
        revision: Revision,
    },
    RevokeAll {
        not_found: Vec<LeaseId>,
        revision: Revision,
    },
    Break {
        /// Whether the claim existed.
        is_broken: bool,
        revision: Revision,
    },
    AllowCaches {
        revision: Revision,
    },
    LeaseStep(StepReply),
    TakeOver,
    /// All alarms after the change.
    Alarms {
        alarms: Vec<(MemberId, Alarm)>,
        revision: Revision,
    },
    /// All members after the change, sorted by ID.
    Members {
        members: Vec<Member>,
        revision: Revision,
    },
    /// Users, roles or tokens were changed.
    Auth {
        revision: Revision,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutReply {
    pub revision: Revision,
    pub prev: Option<Arc<Record>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteReply {
    pub revision: Revision,
    pub deleted: i64,
    /// In key order. Empty unless requested.
    pub prevs: Vec<Arc<Record>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeReply {
    /// The current revision at the time of the read, not the requested one.
    pub revision: Revision,
    pub records: Vec<Arc<Record>>,
    /// The number of all keys in the range, regardless of limits.
    pub count: i64,
    pub more: bool,
    /// Which fields of `records` the response has.
    pub shown: Shown,
}

/// Which fields of a record a response has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Shown {
    #[default]
    All,
    /// All but the value.
    NoValue,
    /// All but the value and the lease. etcd answers `keys_only` from an index that does not have the lease.
    KeyOnly,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TxnReply {
    /// The revision after the transaction.
    pub revision: Revision,
    pub succeeded: bool,
    pub responses: Vec<OpReply>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpReply {
    Range(RangeReply),
    Put(PutReply),
    DeleteRange(DeleteReply),
    Txn(TxnReply),
}

/// A reply that returns records.
pub trait WithRecords {
    /// Visits each list of records.
    fn visit(&mut self, visit: &mut Visit<'_>);
}

pub type Visit<'a> = dyn FnMut(&mut [Arc<Record>], Shown) + 'a;

impl WithRecords for PutReply {
    fn visit(&mut self, visit: &mut Visit<'_>) {
        visit(self.prev.as_mut_slice(), Shown::All);
    }
}

impl WithRecords for DeleteReply {
    fn visit(&mut self, visit: &mut Visit<'_>) {
        visit(&mut self.prevs, Shown::All);
    }
}

impl WithRecords for RangeReply {
    fn visit(&mut self, visit: &mut Visit<'_>) {
        visit(&mut self.records, self.shown);
    }
}

impl WithRecords for TxnReply {
    fn visit(&mut self, visit: &mut Visit<'_>) {
        for response in &mut self.responses {
            match response {
                OpReply::Range(reply) => reply.visit(visit),
                OpReply::Put(reply) => reply.visit(visit),
                OpReply::DeleteRange(reply) => reply.visit(visit),
                OpReply::Txn(reply) => reply.visit(visit),
            }
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StepReply {
    /// One for each lease in the step's `renew`, in the same order.
    pub renewed: Vec<Renewed>,
    /// The leases that ended, each with the time at which it was due. Descendants follow their root.
    pub ended: Vec<(LeaseId, Nanos)>,
    /// Whether more leases are due.
    pub more: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Granted {
    pub id: LeaseId,
    pub ttl: Nanos,
    /// Whether an earlier request had granted the same lease.
    pub existed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Renewed {
    pub id: LeaseId,
    /// How long the holder can rely on the lease, at most its TTL. `None` if there is no such lease.
    pub remaining: Option<Nanos>,
    /// Whether the lease got its full TTL, and still has its claim if it was granted with a resource. If not, the client needs more than an
    /// acknowledgement. Never true for a strict cache, which needs the revision of its prefix with each renewal.
    pub is_whole: bool,
}
