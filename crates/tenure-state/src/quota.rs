//! What counts against the quota, and what alarms forbid.
//!
//! The cost of a record or lease is fixed here. It does not depend on the allocator or the disk, because all members must agree on
//! what still fits.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::State;
use crate::claim::NAME_LEN_MAX;
use crate::command::{Alarm, AlarmAction, AuthChange, Command, Entry, LeaseTerms, NewLease, Op, Txn, Write};
use crate::ids::MemberId;
use crate::key::KeyRange;
use crate::record::Record;
use crate::refusal::Refusal;

/// What a record costs in addition to its key and value. It is about the size of its numbers, its entries in the index and in
/// history, and its row on disk.
const RECORD_OVERHEAD_BYTES: u64 = 128;

/// At least what a new user, role or permission costs without its names, password hash and keys.
const AUTH_OVERHEAD_BYTES: u64 = 192;

/// What a lease costs. Its keys count as records. Ended leases cost nothing: their number is limited.
pub(crate) fn lease_bytes(terms: &LeaseTerms) -> u64 {
    let LeaseTerms { id: _, ttl: _, parent: _, details } = terms;
    150 + details.as_deref().map_or(0, |details| 100 + details.text_bytes() as u64)
}

/// What a new lease costs with its keys.
fn new_lease_bytes(lease: &NewLease) -> u64 {
    let NewLease { terms, claim, only_if_free: _, keys } = lease;
    let resource = &terms.details().resource;
    let claim_key_len = resource.len() + 1 + NAME_LEN_MAX;
    let claim = if resource.is_empty() { 0 } else { put_bytes(claim_key_len, claim.len()) };
    let keys = keys.iter().map(|(key, value)| put_bytes(key.len(), value.len()));
    lease_bytes(terms) + claim + keys.sum::<u64>()
}

pub(crate) fn record_bytes(record: &Record) -> u64 {
    put_bytes(record.key.len(), record.value.len())
}

/// What a record costs if it is a tombstone. Otherwise 0.
pub(crate) fn tombstone_bytes(record: &Record) -> u64 {
    if record.is_tombstone() { record_bytes(record) } else { 0 }
}

/// What a record costs unless it is a tombstone.
pub(crate) fn living_bytes(record: &Record) -> u64 {
    record_bytes(record) - tombstone_bytes(record)
}

/// See [`crate::Stats::long_key_bytes`].
pub(crate) fn long_key_bytes(record: &Record) -> u64 {
    if record.key.len() > 4096 && !record.is_tombstone() { record.key.len() as u64 } else { 0 }
}

fn put_bytes(key_len: usize, value_len: usize) -> u64 {
    RECORD_OVERHEAD_BYTES + key_len as u64 + value_len as u64
}

impl State {
    pub(crate) fn logical_bytes(&self) -> u64 {
        self.mvcc.bytes() + self.leases.bytes() + self.auth.bytes()
    }

    /// The quota for an entry that is proposed now. It allows `bytes` in addition to tombstones: those of the compact revision stay
    /// until the next compaction, so users could not free their space. 0 is no quota.
    pub fn quota(&self, bytes: u64) -> u64 {
        if bytes == 0 { 0 } else { bytes.saturating_add(self.stats().tombstone_bytes) }
    }

    /// Refuses what alarms and the quota forbid. Only writes can be refused. Leases always expire, and old versions are always deleted.
    pub(crate) fn admit(&self, entry: &Entry) -> Result<(), Refusal> {
        let write = match &entry.command {
            Command::Write(write) => write,
            Command::Nothing
            | Command::Invalid(_)
            | Command::Scrub { .. }
            | Command::LeaseStep(_)
            | Command::TakeOver { .. }
            | Command::UseFormat { .. }
            | Command::Leadership(_)
            | Command::WaitForHolders
            | Command::Jump { .. } => return Ok(()),
        };
        if self.is_corrupt() && changes_data(write) {
            return Err(Refusal::Corrupt);
        }
        let cost = cost(write);
        if cost == 0 {
            return Ok(());
        }
        let over = entry.quota_bytes > 0 && self.logical_bytes().saturating_add(cost) > entry.quota_bytes;
        if over || self.is_out_of_space() { Err(Refusal::NoSpace) } else { Ok(()) }
    }

    pub(crate) fn change_alarm(&mut self, action: AlarmAction, member: MemberId, alarm: Alarm) {
        match action {
            AlarmAction::Activate => {
                self.alarms.insert((member, alarm));
            }
            AlarmAction::Deactivate => {
                self.alarms.remove(&(member, alarm));
                // Clients see one alarm for several, so clearing it clears them all. Members raise theirs again if the cause persists.
                self.alarms.retain(|(of, other)| (*of, shown(*other)) != (member, alarm));
            }
        }
    }

    /// Clears the alarms of a removed member, which cannot do it any more.
    pub(crate) fn forget_alarms(&mut self, member: MemberId) {
        self.alarms.retain(|(of, _)| *of != member);
    }

    /// Whether an alarm refuses writes that need space.
    ///
    /// Full disks of a minority do not count. The other members continue as if that minority had failed.
    pub fn is_out_of_space(&self) -> bool {
        self.has_alarm(Alarm::NoSpace)
            || self.has_alarm(Alarm::Quota)
            || (self.has_alarm(Alarm::DiskFull) && self.is_majority_full())
    }

    fn is_majority_full(&self) -> bool {
        let able = self.voters().filter(|voter| !self.has_alarm_of(voter.id, Alarm::DiskFull)).count();
        2 * able <= self.voters().count()
    }

    /// Whether writes are refused because nobody knows which member's state is right.
    pub fn is_corrupt(&self) -> bool {
        self.has_alarm(Alarm::Corrupt)
    }

    fn has_alarm(&self, alarm: Alarm) -> bool {
        self.alarmed_member(alarm).is_some()
    }

    pub fn has_alarm_of(&self, member: MemberId, alarm: Alarm) -> bool {
        self.alarms.contains(&(member, alarm))
    }

    /// A member that has this alarm.
    pub fn alarmed_member(&self, alarm: Alarm) -> Option<MemberId> {
        self.alarms.iter().find(|(_, active)| *active == alarm).map(|(member, _)| *member)
    }

    /// The alarms as clients see them.
    pub fn alarms_shown(&self) -> Vec<(MemberId, Alarm)> {
        let shown = self.alarms.iter().map(|(member, alarm)| (*member, shown(*alarm)));
        shown.collect::<BTreeSet<_>>().into_iter().collect()
    }
}

fn shown(alarm: Alarm) -> Alarm {
    match alarm {
        Alarm::NoSpace | Alarm::DiskFull | Alarm::Quota => Alarm::NoSpace,
        Alarm::Corrupt | Alarm::Diverged => Alarm::Corrupt,
    }
}

/// Whether a write is refused while nobody knows which member's state is right. Alarms and changes of members are allowed, because
/// they repair the cluster. So are changes of users and roles, which can keep clients out. Renewals are allowed, as in a
/// [`Command::LeaseStep`].
fn changes_data(write: &Write) -> bool {
    match write {
        Write::Put(_)
        | Write::DeleteRange(_)
        | Write::Compact { .. }
        | Write::Grant(_)
        | Write::GrantAll(_)
        | Write::Revoke { .. }
        | Write::RevokeAll { .. }
        | Write::Release { .. }
        | Write::Exit(_)
        | Write::Break(_)
        | Write::AllowCaches { .. } => true,
        Write::Txn(txn) | Write::Enqueue(txn) => !txn.is_read_only(),
        Write::Renew(_) | Write::Alarm { .. } | Write::Member(_) | Write::Auth(_) => false,
    }
}

/// How many bytes a write may add. 0 if it cannot add any.
pub fn cost(write: &Write) -> u64 {
    match write {
        Write::Put(put) => put_bytes(put.key.len(), put.value.as_ref().map_or(0, |value| value.len())),
        Write::Txn(txn) | Write::Enqueue(txn) => txn_cost(txn),
        // Only the key that tells the holder the reason counts here. The note in the lease replaces the previous one.
        Write::Break(claim) => claim.notice().map_or(0, |put| put_bytes(put.key.len(), claim.reason.len())),
        Write::Grant(terms) => lease_bytes(terms),
        Write::GrantAll(leases) => leases.iter().map(|lease| new_lease_bytes(lease)).sum(),
        Write::Auth(change) => auth_bytes(change),
        Write::DeleteRange(_)
        | Write::Compact { .. }
        | Write::Renew(_)
        | Write::Revoke { .. }
        | Write::RevokeAll { .. }
        | Write::Release { .. }
        | Write::Exit(_)
        // The prefixes that allow caches are few.
        | Write::AllowCaches { .. }
        | Write::Alarm { .. }
        | Write::Member(_) => 0,
    }
}

/// What a change of users and roles may add. Those that can keep clients out cost nothing, so that they are always possible.
fn auth_bytes(change: &AuthChange) -> u64 {
    match change {
        AuthChange::AddUser { name, password } => {
            let password_len = password.as_ref().map_or(0, |hash| hash.0.len());
            AUTH_OVERHEAD_BYTES + (name.len() + password_len) as u64
        }
        AuthChange::AddRole { name } => AUTH_OVERHEAD_BYTES + name.len() as u64,
        AuthChange::GrantRole { user: _, role } => AUTH_OVERHEAD_BYTES + role.len() as u64,
        AuthChange::GrantPermission { role: _, range, access: _ } => {
            let end_len = if let KeyRange::Span { end, .. } = range { end.len() } else { 0 };
            AUTH_OVERHEAD_BYTES + (range.start().len() + end_len) as u64
        }
        AuthChange::Enable
        | AuthChange::Disable
        | AuthChange::DeleteUser { .. }
        | AuthChange::SetPassword { .. }
        | AuthChange::RevokeRole { .. }
        | AuthChange::DeleteRole { .. }
        | AuthChange::RevokePermission { .. }
        // Tokens are limited by their number, and expire.
        | AuthChange::Login { .. }
        | AuthChange::RenewToken { .. } => 0,
    }
}

/// The cost of the more expensive branch, even if the other one is taken. As in etcd, a transaction that may put is refused as a whole.
fn txn_cost(txn: &Txn) -> u64 {
    let branch = |ops: &[Op]| {
        ops.iter()
            .map(|op| match op {
                Op::Put(put) => put_bytes(put.key.len(), put.value.as_ref().map_or(0, |value| value.len())),
                Op::Txn(txn) => txn_cost(txn),
                Op::Range(_) | Op::DeleteRange(_) => 0,
            })
            .sum()
    };
    u64::max(branch(&txn.success), branch(&txn.failure))
}
