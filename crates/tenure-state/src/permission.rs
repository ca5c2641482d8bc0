//! Which permissions a write needs, and whether a user has them.
//!
//! Apply asks here first, so all members decide alike: from the entry and the replicated state. Reads, watches and renewals, which are in no
//! log, use the same permissions.
//!
//! Once users must log in, an entry without a user is refused, unless members propose such entries themselves. Clients that had not logged
//! in can have proposed the others before that, or through a member that did not know it yet.

mod checks;
mod visibility;

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::fmt;
use core::task::Poll;

use bytes::Bytes;

pub(crate) use self::checks::Checks;
use crate::State;
use crate::applied::User;
use crate::bugs::Bug;
use crate::claim::{claim_key, queue_of};
use crate::command::{
    Alarm, AlarmAction, DeleteRange, LeaseTerms, MemberChange, NewLease, Op, Put, PutLease, RESERVED_FORMAT,
    Renewal, Txn, Write,
};
use crate::effort::Effort;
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
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Need {
    Root,
    Read(KeyRange),
    Write(KeyRange),
    /// Write permission for all keys of a lease. A reserved lease must also belong to the user. The lease of a cache needs read permission
    /// for its prefix.
    Lease(LeaseId),
    /// The same for a lease and all leases below it.
    Tree(LeaseId),
    /// To attach a key to this lease. Users who may not write the key can then no longer renew the lease, so this requires [`Need::Tree`].
    /// The lease's own user is exempt from that, because each of their puts would have to visit all children.
    Attach(LeaseId),
    /// To add children to this lease. Only the user who was granted it may do so.
    Parent(LeaseId),
    /// To see this lease. The user must have been granted it, or have read permission for all its keys.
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

/// The permissions that a write needs. If there are none, any user who has logged in may do it.
fn needs(state: &State, write: &Write) -> Vec<Need> {
    let mut needs = Vec::new();
    match write {
        Write::Put(put) => add_put(put, &mut needs),
        Write::DeleteRange(delete) => add_delete(delete, &mut needs),
        Write::Txn(txn) | Write::Enqueue(txn) => add_txn(state, txn, &mut needs),
        Write::Grant(terms) => add_terms(terms, &mut needs),
        Write::GrantAll(leases) => leases.iter().for_each(|lease| add_lease(lease, &mut needs)),
        Write::Renew(renewal) => {
            let Renewal { ids, ttl: _, at_least: _ } = &**renewal;
            needs.extend(ids.iter().map(|id| state.need_to_renew(*id)));
        }
        Write::Revoke { id } => needs.push(Need::Tree(*id)),
        Write::RevokeAll { ids, .. } | Write::Release { ids, .. } => {
            needs.extend(ids.iter().copied().map(Need::Tree))
        }
        Write::Break(broken) => {
            needs.push(Need::Write(KeyRange::One(claim_key(&broken.resource, broken.lease))));
            broken.notice().iter().for_each(|put| add_put(put, &mut needs));
        }
        Write::AllowCaches { prefix, is_allowed: _ } => {
            needs.push(Need::Write(KeyRange::prefix(prefix.clone())))
        }
        Write::Exit(_) => {}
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

/// Adds what a transaction needs. Both branches count, as in etcd. Otherwise the result would tell which branch was chosen.
fn add_txn(state: &State, txn: &Txn, needs: &mut Vec<Need>) {
    let Txn { compare, success, failure } = txn;
    needs.extend(compare.iter().map(|compare| match state.compared_lease(compare) {
        Some((id, _)) => Need::See(id),
        None => Need::Read(compare.range.clone()),
    }));
    for op in success.iter().chain(failure) {
        match op {
            Op::Range(range) => needs.push(Need::Read(range.range.clone())),
            Op::Put(put) => add_put(put, needs),
            Op::DeleteRange(delete) => add_delete(delete, needs),
            Op::Txn(nested) => add_txn(state, nested, needs),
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
    needs.extend(cached_range(terms).map(Need::Read));
}

/// The keys that the holder of a lease has in a strict cache.
fn cached_range(terms: &LeaseTerms) -> Option<KeyRange> {
    terms.details().cache_prefix.as_deref().map(|prefix| KeyRange::prefix(Bytes::copy_from_slice(prefix)))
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
            *action == AlarmAction::Activate || matches!(alarm, Alarm::DiskFull | Alarm::Quota)
        }
        Write::Member(change) => matches!(change, MemberChange::Publish { .. }),
        // Automatic compaction.
        Write::Compact { .. } => true,
        // A client that is logging in is not authenticated yet.
        Write::Auth(change) => change.is_login(),
        // A witness has no login.
        Write::Exit(_) => true,
        Write::Put(_)
        | Write::DeleteRange(_)
        | Write::Txn(_)
        | Write::Enqueue(_)
        | Write::Grant(_)
        | Write::GrantAll(_)
        | Write::Renew(_)
        | Write::Revoke { .. }
        | Write::RevokeAll { .. }
        | Write::Release { .. }
        | Write::Break(_)
        | Write::AllowCaches { .. } => false,
    }
}

impl State {
    /// The checks that a write of this user must pass. `None` if it needs none. Refuses it if the user is unknown.
    pub(crate) fn checks_for(&self, user: Option<&str>, write: &Write) -> Result<Option<Checks>, Refusal> {
        let is_unchecked = matches!(write, Write::Txn(_)) && self.bugs.has(Bug::TxnUnchecked);
        if is_unchecked || (user.is_none() && needs_no_user(write)) {
            return Ok(None);
        }
        let limited = self.limited(user).map_err(|missing| self.deny(user, missing))?;
        Ok(limited.map(|_| Checks::new(needs(self, write))))
    }

    /// Continues the checks of a write. Returns whether all have passed, and refuses the write if one fails.
    pub(crate) fn authorize(
        &self,
        user: Option<&str>,
        checks: &mut Checks,
        effort: &mut Effort,
    ) -> Result<bool, Refusal> {
        match self.next_missing(user, checks, effort) {
            Poll::Ready(Some(need)) => Err(self.deny(user, Some(need))),
            result => Ok(result.is_ready()),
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
            add_txn(self, txn, &mut needs);
            needs
        })
    }

    /// Whether a user may renew all these leases. The answer can change with their keys, and with [`crate::applied::AuthSettings`].
    pub fn may_renew(&self, user: Option<&str>, ids: &[LeaseId]) -> Result<(), Refusal> {
        self.check_secrets(ids)?;
        self.may(user, || ids.iter().map(|id| self.need_to_renew(*id)).collect())
    }

    /// Refuses a renewal that names a holder-only lease by its own ID.
    pub(crate) fn check_secrets(&self, ids: &[LeaseId]) -> Result<(), Refusal> {
        let is_refused =
            ids.iter().any(|id| self.leases.is_holder_only(*id)) && !self.bugs.has(Bug::SecretUnchecked);
        if is_refused { Err(Refusal::PermissionDenied) } else { Ok(()) }
    }

    fn need_to_renew(&self, id: LeaseId) -> Need {
        Need::Lease(self.leases.resolve(id))
    }

    /// The leases of `ids` that a user may not renew. Records no denial.
    pub fn unrenewable(&self, user: Option<&str>, ids: &[LeaseId]) -> BTreeSet<LeaseId> {
        let mut ids: BTreeSet<LeaseId> = ids.iter().copied().collect();
        ids.retain(|id| self.leases.is_holder_only(*id) || !self.has(user, self.need_to_renew(*id)));
        ids
    }

    /// The checks that decide which leases keep their TTL in a renewal. A shorter TTL would end them before their holder's next renewal, so
    /// it needs the permission to revoke them. Refusing the renewal instead would let a key on a child block the renewals of its parent.
    pub(crate) fn checks_to_shorten(&self, renewal: &Renewal) -> Checks {
        let ttl = renewal.ttl.filter(|_| self.format >= RESERVED_FORMAT && self.auth.is_enabled());
        let is_longer =
            |id: &LeaseId| ttl.zip(self.leases.terms(*id)).is_some_and(|(ttl, old)| old.ttl > ttl);
        let longer: BTreeSet<LeaseId> =
            renewal.ids.iter().map(|id| self.leases.resolve(*id)).filter(is_longer).collect();
        Checks::new(longer.into_iter().map(Need::Tree).collect())
    }

    /// Continues these checks, and adds the leases that keep their TTL, in ascending order. Returns whether all are known.
    pub(crate) fn find_protected(
        &self,
        user: Option<&str>,
        checks: &mut Checks,
        protected: &mut Vec<LeaseId>,
        effort: &mut Effort,
    ) -> bool {
        loop {
            match self.next_missing(user, checks, effort) {
                Poll::Ready(Some(Need::Tree(id))) => protected.push(id),
                result => return result.is_ready(),
            }
        }
    }

    /// Checks only that the client has logged in. That is enough for calls that reveal nothing about keys, leases and users.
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
        self.check(user, needs).map_err(|missing| self.deny(user, missing))
    }

    fn deny(&self, user: Option<&str>, missing: Option<Need>) -> Refusal {
        let Some(user) = user else { return Refusal::UserEmpty };
        self.denial.set(Some(Denial { user: user.to_string(), missing }));
        Refusal::PermissionDenied
    }

    fn has(&self, user: Option<&str>, need: Need) -> bool {
        self.check(user, || Vec::from([need])).is_ok()
    }

    /// Fails with what is missing. `None`: nobody has logged in, or the user does not exist.
    fn check(&self, user: Option<&str>, needs: impl FnOnce() -> Vec<Need>) -> Result<(), Option<Need>> {
        let Some(user) = self.limited(user)? else { return Ok(()) };
        match Checks::new(needs()).next_missing(self, user, &mut { Effort::UNLIMITED }) {
            Poll::Ready(Some(need)) => Err(Some(need)),
            Poll::Ready(None) => Ok(()),
            Poll::Pending => unreachable!("the effort is not limited"),
        }
    }

    /// The user whose permissions count. `None` if the user may do everything. Fails like [`State::check`].
    fn limited(&self, user: Option<&str>) -> Result<Option<&User>, Option<Need>> {
        if !self.auth.is_enabled() {
            return Ok(None);
        }
        // The user may have been deleted since the request.
        let user = user.and_then(|name| self.auth.user(name)).ok_or(None)?;
        Ok(Some(user).filter(|user| !user.is_root()))
    }

    /// For a user that [`State::checks_for`] has accepted.
    fn next_missing(
        &self,
        user: Option<&str>,
        checks: &mut Checks,
        effort: &mut Effort,
    ) -> Poll<Option<Need>> {
        let limited = self.limited(user).expect("users do not change during an entry");
        limited.map_or(Poll::Ready(None), |user| checks.next_missing(self, user, effort))
    }
}
