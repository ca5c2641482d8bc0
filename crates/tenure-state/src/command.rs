//! The commands that log entries contain. The types of a [`Write`] rule out malformed requests. So applying an entry checks only the
//! conditions that depend on the state.

mod lease;
mod valid;

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

pub use self::lease::{Break, Broken, Exit, LeaseDetails, LeaseStep, LeaseTerms, NewLease, Renewal};
pub use self::valid::{Flaw, Valid};
use crate::ids::{HistoryId, LeaseId, MemberId, Nanos, Revision, WriteId};
use crate::key::KeyRange;

/// A committed entry of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub index: u64,
    pub term: u64,
    /// How many logical bytes the store may hold. 0 is no limit. The leader adds its own setting to each entry, so that all members
    /// decide alike even if their settings differ.
    pub quota_bytes: u64,
    /// When the entry happens. `None`: at the current lease clock. Entries that depend on the time have a stamp.
    pub stamp: Option<Stamp>,
    /// When the leader proposed it, by the clock of its machine, in Unix time. 0 if it is unknown. Only [`Command::Jump`]
    /// and the timeline depend on it.
    pub unix_ms: u64,
    /// The user who asked for it. `None`: a member itself did, or users did not have to log in when it was proposed. What such entries may
    /// do once users must log in is in `permission.rs`.
    pub user: Option<Arc<str>>,
    /// Only a [`Write`] can have one.
    pub write_id: Option<WriteId>,
    pub command: Command,
}

impl Entry {
    /// An entry without a quota, a stamp, a date, a user and an ID.
    pub fn new(index: u64, term: u64, command: impl Into<Command>) -> Entry {
        Entry {
            index,
            term,
            quota_bytes: 0,
            stamp: None,
            unix_ms: 0,
            user: None,
            write_id: None,
            command: command.into(),
        }
    }
}

/// What an entry does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Raft's own empty entry of a new term, or a barrier.
    Nothing,
    Write(Write),
    /// A write in a log that is not [`Valid`]. Only older versions propose these. It is refused, unless it is a transaction that they could
    /// apply.
    Invalid(Option<Txn>),
    // No client and no other member can ask for the rest. The leader proposes them on its own.
    /// Deletes old versions before the compact revision, after looking at no more than `limit` versions.
    Scrub {
        limit: u32,
    },
    LeaseStep(LeaseStep),
    /// First entry of a leader's term: extends leases that would end within `grace`, so that clients have time to find the new
    /// leader.
    TakeOver {
        grace: Nanos,
    },
    /// From now on, the state contains what members know since this format of entries. See [`LEASES_FORMAT`].
    UseFormat {
        format: u32,
        /// Since [`HISTORY_FORMAT`]. The state takes it only if it has none, because several leaders may propose one.
        history_id: Option<HistoryId>,
    },
    /// Moves the revision forward to the date of the entry. See [`crate::jump`].
    Jump {
        /// Set by `--force-new-cluster`. A jump that is not forced does nothing unless a restore has left one pending, because several
        /// leaders may propose it.
        forced: bool,
    },
    Leadership(Leadership),
    /// Written by `--force-new-cluster`: new locks wait until the holders of unknown ones must have stopped.
    WaitForHolders,
}

/// A leader reports that it has a quorum: at the start of its term, and after it had lost contact. It affects only the timeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    pub leader: MemberId,
    /// For how long neither it nor its voters had seen a leader with a quorum. `None` if none of them has since its start.
    pub silence: Option<Nanos>,
    /// A longer time counts as a lost quorum. It follows from the leader's election timeout.
    pub silence_max: Nanos,
    /// The leader itself has seen no quorum since its start.
    pub has_restarted: bool,
}

/// The format of entries since which members keep ended leases, and know the commands of `tenure.v1`.
pub const LEASES_FORMAT: u32 = 3;
/// The format of entries since which members know users, roles and tokens, and check permissions. Members that announce format 4 know only
/// some of it, so nothing is written in that format.
pub const AUTH_FORMAT: u32 = 5;
/// The format of entries since which members know reserved leases, note who revoked a lease, and protect a parent from users who may not
/// revoke it.
pub const RESERVED_FORMAT: u32 = 6;
/// The format of entries since which members limit the work of an entry, and the size of users and roles.
pub const BOUNDED_FORMAT: u32 = 7;
/// The format of entries since which members know strict caches, holder-only leases, releases, broken claims and comparisons of leases, and
/// archive expired overrides.
pub const STRICT_FORMAT: u32 = 8;
/// The format of entries since which members keep [receipts](crate::receipts).
pub const RECEIPTS_FORMAT: u32 = 9;
/// The format of entries since which a cluster has a [`HistoryId`], and ended leases have a limit in bytes.
pub const HISTORY_FORMAT: u32 = 10;
/// The format of entries since which members record the [timeline](crate::timeline), and archive all expired leases.
pub const TIMELINE_FORMAT: u32 = 11;
/// The format of entries since which members know [`Write::Enqueue`].
pub const ENQUEUE_FORMAT: u32 = 12;
/// The format of entries since which only [claims](crate::claim::waits_for) hold a resource, and not all keys below it.
pub const CLAIMS_FORMAT: u32 = 13;
/// The format of entries since which members know release hashes and [`Write::Exit`].
pub const EXIT_FORMAT: u32 = 14;

impl From<Write> for Command {
    fn from(write: Write) -> Command {
        Command::Write(write)
    }
}

/// A request to change something. It goes unchanged from the API into the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    Put(Valid<Put>),
    DeleteRange(DeleteRange),
    Txn(Valid<Txn>),
    /// The transaction with which a call of the Lock or Election service joins a queue. If its claim has to wait, it gets a
    /// [marker](crate::waiter).
    Enqueue(Valid<Txn>),
    /// Makes older revisions unreadable at once. [`Command::Scrub`] deletes their versions afterwards.
    Compact {
        revision: Revision,
        /// Respond only when the old versions are deleted, in the checkpoint too. Only the member that responds needs this, so it
        /// is not in the log.
        physical: bool,
    },
    /// Grants one lease without details, as etcd does.
    Grant(Valid<LeaseTerms>),
    /// Grants leases, each with its keys. Each is granted or refused by itself. If the same lease exists, it is the result.
    GrantAll(Vec<Valid<NewLease>>),
    /// Renews leases outside of a [`LeaseStep`], because their TTL changes.
    Renew(Valid<Renewal>),
    /// Revokes one lease, as etcd does.
    Revoke {
        id: LeaseId,
    },
    /// Revokes leases, as far as they exist, in one revision.
    RevokeAll {
        ids: Vec<LeaseId>,
        /// The reason that the client gave. Only for display.
        reason: String,
    },
    /// Like [`Write::RevokeAll`], but by the holder. It counts as a revocation if the renewal ID of a holder-only lease is missing.
    Release {
        ids: Vec<LeaseId>,
        reason: String,
        /// In ascending order.
        renewal_ids: Vec<LeaseId>,
    },
    /// Releases a lease whose process has exited. The hash of its release token replaces all permissions.
    Exit(Exit),
    /// Deletes a claim, and notes this in its lease.
    Break(Break),
    /// Allows strict caches of a prefix, or forbids them and revokes their leases.
    AllowCaches {
        prefix: Bytes,
        is_allowed: bool,
    },
    Alarm {
        action: AlarmAction,
        member: MemberId,
        alarm: Alarm,
    },
    Member(MemberChange),
    Auth(AuthChange),
}

impl Write {
    /// Compacts, and responds as soon as the older revisions are unreadable.
    pub fn compact(revision: Revision) -> Write {
        Write::Compact { revision, physical: false }
    }
}

/// The lease clock as the leader of a term read it. An entry is refused if Raft gave it another term: then its leader had been
/// deposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    pub term: u64,
    pub clock: Nanos,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Put {
    pub key: Bytes,
    /// `None` keeps the value that the key has (etcd's `ignore_value`).
    pub value: Option<Bytes>,
    pub lease: PutLease,
    /// Respond with the version before this one.
    pub prev: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PutLease {
    /// Attach the key to this lease, or to none if it is [`LeaseId::NONE`].
    Set(LeaseId),
    /// Keep the lease that the key has (etcd's `ignore_lease`).
    Keep,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteRange {
    pub range: KeyRange,
    /// Respond with the deleted versions.
    pub prev: bool,
}

/// A read of one range, with etcd's options. Shared by plain reads and transactions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Range {
    pub range: KeyRange,
    /// 0 or less is the current revision. It is not converted here, because transactions treat negative revisions differently.
    pub revision: i64,
    /// 0 or less is no limit.
    pub limit: i64,
    pub sort: Sort,
    pub keys_only: bool,
    pub count_only: bool,
    /// Limits for the revisions of a key. 0 is no limit.
    pub mod_min: i64,
    pub mod_max: i64,
    pub create_min: i64,
    pub create_max: i64,
}

impl Range {
    /// All current keys of a range, in key order.
    pub fn plain(range: KeyRange) -> Range {
        Range {
            range,
            revision: 0,
            limit: 0,
            sort: Sort::default(),
            keys_only: false,
            count_only: false,
            mod_min: 0,
            mod_max: 0,
            create_min: 0,
            create_max: 0,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sort {
    pub target: SortTarget,
    pub order: SortOrder,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortTarget {
    #[default]
    Key,
    Version,
    Create,
    Mod,
    Value,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortOrder {
    #[default]
    None,
    Ascend,
    Descend,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Txn {
    pub compare: Vec<Compare>,
    pub success: Vec<Op>,
    pub failure: Vec<Op>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    Range(Range),
    Put(Put),
    DeleteRange(DeleteRange),
    Txn(Box<Txn>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compare {
    pub range: KeyRange,
    pub result: CompareResult,
    pub target: CompareTarget,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompareResult {
    Equal,
    Greater,
    Less,
    NotEqual,
}

/// Which property of a key is compared, and with what.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CompareTarget {
    Version(i64),
    Create(i64),
    Mod(i64),
    Value(Bytes),
    Lease(i64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Alarm {
    /// Raised by a client, or for the quota before [`BOUNDED_FORMAT`]. Stays until a client clears it.
    NoSpace,
    /// A client reported a corrupt member. Or, with member ID 0, members differ and no majority agrees. Then nobody knows which
    /// state is right, and writes are refused.
    Corrupt,
    /// The member's disk is full. The member clears it. Clients see [`Alarm::NoSpace`].
    DiskFull,
    /// The state of this member differs from the majority's. The member exits, and the others continue. Clients see
    /// [`Alarm::Corrupt`].
    Diverged,
    /// The quota or the memory is used up. The leader clears it when there is room. Clients see [`Alarm::NoSpace`].
    Quota,
}

impl Alarm {
    /// The name in etcd's API.
    pub fn name(self) -> &'static str {
        match self {
            Alarm::NoSpace | Alarm::DiskFull | Alarm::Quota => "NOSPACE",
            Alarm::Corrupt | Alarm::Diverged => "CORRUPT",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlarmAction {
    Activate,
    Deactivate,
}

/// A change of users, roles, or whether users must log in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthChange {
    Enable,
    Disable,
    AddUser {
        name: String,
        /// `None`: the user cannot log in with a password.
        password: Option<PasswordHash>,
    },
    DeleteUser {
        name: String,
    },
    SetPassword {
        name: String,
        password: PasswordHash,
    },
    GrantRole {
        user: String,
        role: String,
    },
    RevokeRole {
        user: String,
        role: String,
    },
    AddRole {
        name: String,
    },
    DeleteRole {
        name: String,
    },
    /// Replaces the kind of access that the role had to the same range.
    GrantPermission {
        role: String,
        range: KeyRange,
        access: Access,
    },
    RevokePermission {
        role: String,
        range: KeyRange,
    },
    /// Gives a user a token. Fails if the user has got another password since the member compared the one of the request.
    Login {
        user: String,
        password: PasswordHash,
        token: TokenHash,
        ttl: Nanos,
    },
    /// Renews a token, because it was used.
    RenewToken {
        token: TokenHash,
    },
}

impl AuthChange {
    /// Whether it concerns only a token. Users need no permission for this, and it changes no permissions.
    pub fn is_login(&self) -> bool {
        matches!(self, AuthChange::Login { .. } | AuthChange::RenewToken { .. })
    }
}

/// Describes the change as the command line would, without passwords and their hashes.
impl fmt::Display for AuthChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AuthChange::Enable => f.write_str("auth enable"),
            AuthChange::Disable => f.write_str("auth disable"),
            AuthChange::AddUser { name, password: Some(_) } => write!(f, "user add {name}"),
            AuthChange::AddUser { name, password: None } => write!(f, "user add {name} --no-password"),
            AuthChange::DeleteUser { name } => write!(f, "user delete {name}"),
            AuthChange::SetPassword { name, password: _ } => write!(f, "user passwd {name}"),
            AuthChange::GrantRole { user, role } => write!(f, "user grant-role {user} {role}"),
            AuthChange::RevokeRole { user, role } => write!(f, "user revoke-role {user} {role}"),
            AuthChange::AddRole { name } => write!(f, "role add {name}"),
            AuthChange::DeleteRole { name } => write!(f, "role delete {name}"),
            AuthChange::GrantPermission { role, range, access } => {
                let access = match access {
                    Access::Read => "read",
                    Access::Write => "write",
                    Access::ReadWrite => "readwrite",
                };
                write!(f, "role grant-permission {role} {access} {range}")
            }
            AuthChange::RevokePermission { role, range } => {
                write!(f, "role revoke-permission {role} {range}")
            }
            AuthChange::Login { user, .. } => write!(f, "a login of {user}"),
            AuthChange::RenewToken { .. } => f.write_str("a renewal of a token"),
        }
    }
}

/// What a permission allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Read,
    Write,
    ReadWrite,
}

/// The hash of a password. The state only stores it.
#[derive(Clone, PartialEq, Eq)]
pub struct PasswordHash(pub Bytes);

/// Hides it, because commands and users are printed in errors and logs.
impl fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PasswordHash(..)")
    }
}

/// The SHA-256 hash of a token. Tokens are random, so nobody can guess one from its hash.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct TokenHash(pub [u8; 32]);

impl TokenHash {
    /// The first bytes identify the token.
    pub fn id(&self) -> u64 {
        let [a, b, c, d, e, f, g, h, ..] = self.0;
        u64::from_be_bytes([a, b, c, d, e, f, g, h])
    }
}

impl fmt::Debug for TokenHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenHash(..)")
    }
}

/// A change of the membership, or of the data of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberChange {
    Add {
        id: MemberId,
        peer_urls: Vec<String>,
        is_learner: bool,
        /// How many learners there may be afterwards. The member that proposes the change adds its own setting, so that all members
        /// decide alike even if their settings differ.
        learners_max: u32,
    },
    Remove {
        id: MemberId,
    },
    /// Makes a learner a voter.
    Promote {
        id: MemberId,
    },
    Update {
        id: MemberId,
        peer_urls: Vec<String>,
    },
    /// A member proposes this when it starts.
    Publish {
        id: MemberId,
        name: String,
        client_urls: Vec<String>,
    },
}

impl MemberChange {
    /// Whether it changes who receives the log or who votes. Raft must know such changes.
    pub fn changes_votes(&self) -> bool {
        match self {
            MemberChange::Add { .. } | MemberChange::Remove { .. } | MemberChange::Promote { .. } => true,
            MemberChange::Update { .. } | MemberChange::Publish { .. } => false,
        }
    }
}

impl Break {
    /// The write that tells the holder the reason.
    pub fn notice(&self) -> Option<Put> {
        (!self.reason_lease.is_none()).then(|| Put {
            key: [&self.resource, alloc::format!("\0broken {}", self.token.0).as_bytes()].concat().into(),
            value: Some(self.reason.clone().into()),
            lease: PutLease::Set(self.reason_lease),
            prev: false,
        })
    }
}
