//! Which permissions a write needs, and whether a user has them.
//!
//! Apply asks here first, so all members decide alike: from the entry and the replicated state. Reads, watches and renewals, which are in no
//! log, use the same permissions.
//!
//! Once users must log in, an entry without a user is refused, unless members propose such entries themselves. Clients that had not logged
//! in can have proposed the others before that, or through a member that did not know it yet.

mod visibility;

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::fmt;

use crate::State;
use crate::applied::User;
use crate::auth::End;
use crate::bugs::Bug;
use crate::claim::queue_of;
use crate::command::{
    Access, Alarm, AlarmAction, Command, DeleteRange, Entry, LeaseTerms, MemberChange, NewLease, Op, Put,
    PutLease, RESERVED_FORMAT, Renewal, Txn, Write,
};
use crate::ids::LeaseId;
use crate::key::KeyRange;
use crate::refusal::Refusal;

/// A permission was denied. For the log, because etcd's error does not say what was missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Denial {
    pub user: String,
    /// `None`: the user does not exist.
    pub missing: Option<Need>,
}

/// What a user needs for a request. The role `root` has all of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Need {
    Root,
    Read(KeyRange),
    Write(KeyRange),
    /// Write permission for all keys of a lease. A reserved lease must also belong to the user.
    Lease(LeaseId),
    /// The same for a lease and all leases below it.
    Tree(LeaseId),
    /// A new key blocks the renewals of all who may not write it. So all but the user of the lease need [`Need::Tree`]. Otherwise, each put
    /// of that user would look at all children.
    Attach(LeaseId),
    /// Only the user who was granted a lease may add children.
    Parent(LeaseId),
    /// Being granted a lease, or read permission for all its keys.
    See(LeaseId),
}

impl fmt::Display for Need {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Need::Root => write!(f, "the role root"),
            Need::Read(range) => write!(f, "read permission for {range}"),
            Need::Write(range) => write!(f, "write permission for {range}"),
            Need::Lease(id) => {
                write!(f, "write permission for all keys of lease {id}, and its reservation if it has one")
            }
            Need::Tree(id) | Need::Attach(id) => write!(
                f,
                "write permission for all keys of lease {id} and its children, and their reservations"
            ),
            Need::Parent(id) => write!(f, "ownership of parent lease {id}"),
            Need::See(id) => write!(f, "ownership of lease {id}, or read permission for all its keys"),
        }
    }
}

/// What a user needs for a write. All users who logged in may do what needs nothing.
pub(crate) fn needs(write: &Write) -> Vec<Need> {
    let mut needs = Vec::new();
    match write {
        Write::Put(put) => add_put(put, &mut needs),
        Write::DeleteRange(delete) => add_delete(delete, &mut needs),
        Write::Txn(txn) => add_txn(txn, &mut needs),
        Write::Grant(terms) => add_terms(terms, &mut needs),
        Write::GrantAll(leases) => leases.iter().for_each(|lease| add_lease(lease, &mut needs)),
        Write::Renew(renewal) => {
            let Renewal { ids, ttl: _, at_least: _ } = &**renewal;
            needs.extend(ids.iter().copied().map(Need::Lease));
        }
        Write::Revoke { id } => needs.push(Need::Tree(*id)),
        Write::RevokeAll { ids, reason: _ } => needs.extend(ids.iter().copied().map(Need::Tree)),
        Write::Auth(change) if change.is_login() => {}
        Write::Compact { .. } | Write::Alarm { .. } | Write::Member(_) | Write::Auth(_) => {
            needs.push(Need::Root);
        }
    }
    needs
}

fn add_put(put: &Put, needs: &mut Vec<Need>) {
    let Put { key, value: _, lease, prev } = put;
    needs.push(Need::Write(KeyRange::One(key.clone())));
    match lease {
        PutLease::Set(id) => needs.push(Need::Attach(*id)),
        PutLease::Keep => {}
    }
    if *prev {
        needs.push(Need::Read(KeyRange::One(key.clone())));
    }
}

fn add_delete(delete: &DeleteRange, needs: &mut Vec<Need>) {
    let DeleteRange { range, prev } = delete;
    needs.push(Need::Write(range.clone()));
    if *prev {
        needs.push(Need::Read(range.clone()));
    }
}

/// Both branches count, as in etcd. Otherwise the result would tell which branch was chosen.
fn add_txn(txn: &Txn, needs: &mut Vec<Need>) {
    let Txn { compare, success, failure } = txn;
    needs.extend(compare.iter().map(|compare| Need::Read(compare.range.clone())));
    for op in success.iter().chain(failure) {
        match op {
            Op::Range(range) => needs.push(Need::Read(range.range.clone())),
            Op::Put(put) => add_put(put, needs),
            Op::DeleteRange(delete) => add_delete(delete, needs),
            Op::Txn(nested) => add_txn(nested, needs),
        }
    }
}

fn add_terms(terms: &LeaseTerms, needs: &mut Vec<Need>) {
    if !terms.parent.is_none() {
        needs.push(Need::Parent(terms.parent));
    }
    let resource = &terms.details().resource;
    if !resource.is_empty() {
        needs.push(Need::Write(queue_of(resource)));
    }
}

fn add_lease(lease: &NewLease, needs: &mut Vec<Need>) {
    let NewLease { terms, claim: _, only_if_free: _, keys } = lease;
    add_terms(terms, needs);
    needs.extend(keys.iter().map(|(key, _)| Need::Write(KeyRange::One(key.clone()))));
}

/// Whether this needs no user. Members propose most of it themselves. They write other changes of members only to a log that becomes a new
/// cluster, as `root`.
fn needs_no_user(write: &Write) -> bool {
    match write {
        // Clients clear the other alarms.
        Write::Alarm { action, member: _, alarm } => {
            *action == AlarmAction::Activate || *alarm == Alarm::DiskFull
        }
        Write::Member(change) => matches!(change, MemberChange::Publish { .. }),
        // Automatic compaction.
        Write::Compact { .. } => true,
        // Who logs in is no user yet.
        Write::Auth(change) => change.is_login(),
        Write::Put(_)
        | Write::DeleteRange(_)
        | Write::Txn(_)
        | Write::Grant(_)
        | Write::GrantAll(_)
        | Write::Renew(_)
        | Write::Revoke { .. }
        | Write::RevokeAll { .. } => false,
    }
}

impl State {
    /// Refuses an entry whose user lacks a permission for any part of it.
    pub(crate) fn authorize(&self, entry: &Entry) -> Result<(), Refusal> {
        match &entry.command {
            Command::Write(write) if entry.user.is_none() && needs_no_user(write) => Ok(()),
            Command::Write(Write::Txn(_)) if self.bugs.has(Bug::TxnUnchecked) => Ok(()),
            Command::Write(write) => self.may(entry.user.as_deref(), || needs(write)),
            // What is left of it is checked as a write.
            Command::Invalid(_) => Ok(()),
            // Only leaders propose these.
            Command::Nothing
            | Command::Scrub { .. }
            | Command::LeaseStep(_)
            | Command::TakeOver { .. }
            | Command::UseFormat { .. }
            | Command::Jump { .. } => Ok(()),
        }
    }

    /// Whether a user may read, count or watch a range. `None`: the client has not logged in.
    pub fn may_read(&self, user: Option<&str>, range: &KeyRange) -> Result<(), Refusal> {
        self.may(user, || Vec::from([Need::Read(range.clone())]))
    }

    /// Whether a user may execute a transaction. For read-only ones, which are in no log.
    pub fn may_execute(&self, user: Option<&str>, txn: &Txn) -> Result<(), Refusal> {
        self.may(user, || {
            let mut needs = Vec::new();
            add_txn(txn, &mut needs);
            needs
        })
    }

    /// Whether a user may renew a lease. The answer can change with the keys of the lease, and with [`crate::applied::AuthSettings`].
    pub fn may_renew(&self, user: Option<&str>, lease: LeaseId) -> Result<(), Refusal> {
        self.may(user, || Vec::from([Need::Lease(lease)]))
    }

    /// The leases of `ids` that a user may not renew. Records no denial.
    pub fn unrenewable(&self, user: Option<&str>, ids: &[LeaseId]) -> BTreeSet<LeaseId> {
        ids.iter().copied().filter(|id| !self.has(user, Need::Lease(*id))).collect()
    }

    /// The leases that keep their TTL in a renewal, in ascending order. A shorter TTL would end them before their holder's next renewal, so it
    /// needs the permission to revoke them. Refusing the renewal instead would let a key on a child block the renewals of its parent.
    pub(crate) fn protected_from(&self, user: Option<&str>, renewal: &Renewal) -> Vec<LeaseId> {
        let Some(ttl) = renewal.ttl.filter(|_| self.format >= RESERVED_FORMAT && self.auth.is_enabled())
        else {
            return Vec::new();
        };
        let is_longer = |id: &LeaseId| self.leases.terms(*id).is_some_and(|terms| terms.ttl > ttl);
        let longer: BTreeSet<LeaseId> = renewal.ids.iter().copied().filter(is_longer).collect();
        longer.into_iter().filter(|id| !self.has(user, Need::Tree(*id))).collect()
    }

    /// Whether somebody has logged in. That is enough for what tells nothing about keys, leases and users.
    pub fn may_connect(&self, user: Option<&str>) -> Result<(), Refusal> {
        self.may(user, Vec::new)
    }

    /// Whether a user may see what another user, or a role, may do. All may see this of themselves and their roles.
    pub fn may_see_user(&self, user: Option<&str>, other: &str) -> Result<(), Refusal> {
        if user == Some(other) { self.may_connect(user) } else { self.may_administer(user) }
    }

    pub fn may_see_role(&self, user: Option<&str>, role: &str) -> Result<(), Refusal> {
        let has_role = |user| self.auth.user(user).is_some_and(|user| user.roles.contains(role));
        if user.is_some_and(has_role) { self.may_connect(user) } else { self.may_administer(user) }
    }

    /// Whether a user may do what only the role `root` may.
    pub fn may_administer(&self, user: Option<&str>) -> Result<(), Refusal> {
        self.may(user, || Vec::from([Need::Root]))
    }

    /// What was denied last, for the log. Each denial is returned once.
    pub fn take_denial(&self) -> Option<Denial> {
        self.denial.take()
    }

    fn may(&self, user: Option<&str>, needs: impl FnOnce() -> Vec<Need>) -> Result<(), Refusal> {
        let Err(missing) = self.check(user, needs) else { return Ok(()) };
        let user = user.ok_or(Refusal::UserEmpty)?.to_string();
        self.denial.set(Some(Denial { user, missing }));
        Err(Refusal::PermissionDenied)
    }

    fn has(&self, user: Option<&str>, need: Need) -> bool {
        self.check(user, || Vec::from([need])).is_ok()
    }

    /// Fails with what is missing. `None`: nobody has logged in, or the user does not exist.
    fn check(&self, user: Option<&str>, needs: impl FnOnce() -> Vec<Need>) -> Result<(), Option<Need>> {
        if !self.auth.is_enabled() {
            return Ok(());
        }
        // The user may have been deleted since the request.
        let user = user.and_then(|name| self.auth.user(name)).ok_or(None)?;
        if user.is_root() {
            return Ok(());
        }
        let missing = needs().into_iter().find(|need| !self.allows(user, need));
        missing.map_or(Ok(()), |need| Err(Some(need)))
    }

    fn allows(&self, user: &User, need: &Need) -> bool {
        match need {
            Need::Root => false,
            Need::Read(range) => self.auth.covers(user, Access::Read, range),
            Need::Write(range) => self.auth.covers(user, Access::Write, range),
            Need::Lease(id) => {
                !self.is_reserved_for_other(user, *id) && self.covers_keys_of(user, Access::Write, *id)
            }
            Need::Attach(id) if self.format < RESERVED_FORMAT || self.is_granted_to(user, *id) => {
                self.allows(user, &Need::Lease(*id))
            }
            Need::Tree(id) | Need::Attach(id) => {
                let tree = if self.leases.contains(*id) { self.leases.subtree(*id) } else { Vec::new() };
                tree.into_iter().all(|lease| self.allows(user, &Need::Lease(lease)))
            }
            // If the same entry grants the parent, so does the same user.
            Need::Parent(id) => !self.leases.contains(*id) || self.is_granted_to(user, *id),
            Need::See(id) => {
                let is_bare = self.leases.key_from(*id, &[]).is_none();
                let is_owned = self.leases.terms(*id).is_some_and(|terms| !terms.details().user.is_empty());
                self.is_granted_to(user, *id)
                    || !(is_bare && is_owned) && self.covers_keys_of(user, Access::Read, *id)
            }
        }
    }

    fn is_granted_to(&self, user: &User, lease: LeaseId) -> bool {
        self.leases.terms(lease).is_some_and(|terms| terms.details().user == user.name)
    }

    fn is_reserved_for_other(&self, user: &User, lease: LeaseId) -> bool {
        let details = self.leases.terms(lease).map(LeaseTerms::details);
        details.is_some_and(|details| details.reserved && details.user != user.name)
            && !self.bugs.has(Bug::ReservationIgnored)
    }

    /// Skips keys that one permission covers, because a lease may have very many.
    fn covers_keys_of(&self, user: &User, access: Access, lease: LeaseId) -> bool {
        let mut next = self.leases.key_from(lease, &[]);
        while let Some(key) = next {
            match self.auth.reach(user, access, key) {
                None => return false,
                Some(End::Never) => return true,
                Some(End::Before(end)) => next = self.leases.key_from(lease, end),
            }
        }
        true
    }
}
