//! Commands as messages of `tenure.log`, and back.

use bytes::{Buf, Bytes};
use tenure_proto::log;
use tenure_state::command::{
    Access, Alarm, AlarmAction, AuthChange, Break, Command, Compare, CompareResult, CompareTarget,
    DeleteRange, Exit, Leadership, LeaseDetails, LeaseTerms, MemberChange, NewLease, Op, PasswordHash, Put,
    PutLease, Range, Renewal, Sort, SortOrder, SortTarget, Stamp, TokenHash, Txn, Valid, Write,
};
use tenure_state::ids::{HistoryId, LeaseId, MemberId, Nanos, ReleaseHash, Revision};
use tenure_state::key::KeyRange;

use super::EntryError;
use crate::ids::ProposalId;

pub(super) fn malformed(what: &str) -> EntryError {
    EntryError::Malformed(what.to_owned())
}

pub(super) fn grant_to_log(terms: &Valid<LeaseTerms>, stamp: Stamp) -> log::Grant {
    // Valid terms have no details.
    let LeaseTerms { id, ttl, parent, details: _ } = &**terms;
    log::Grant { term: stamp.term, clock: stamp.clock.0, id: id.0, ttl: ttl.0, parent: parent.0 }
}

pub(super) fn grant_from_log(grant: log::Grant) -> (LeaseTerms, Stamp) {
    let log::Grant { term, clock, id, ttl, parent } = grant;
    let terms = LeaseTerms { parent: LeaseId(parent), ..LeaseTerms::new(LeaseId(id), Nanos(ttl)) };
    (terms, Stamp { term, clock: Nanos(clock) })
}

pub(super) fn grants_to_log(leases: &[Valid<NewLease>], stamp: Stamp) -> log::GrantAll {
    let leases = leases.iter().map(|lease| new_lease_to_log(lease)).collect();
    log::GrantAll { term: stamp.term, clock: stamp.clock.0, leases }
}

fn new_lease_to_log(lease: &NewLease) -> log::NewLease {
    let NewLease { terms, claim, only_if_free, keys } = lease;
    let LeaseTerms { id, ttl, parent, details: _ } = terms;
    let LeaseDetails {
        holder,
        user,
        resource,
        grace,
        lifetime,
        forget,
        reserved,
        renewal_id,
        cache_prefix,
        release_hash,
        broken: _,
    } = terms.details();
    log::NewLease {
        id: id.0,
        ttl: ttl.0,
        parent: parent.0,
        holder: holder.clone(),
        user: user.clone(),
        resource: resource.clone(),
        grace: grace.0,
        lifetime: lifetime.0,
        forget: *forget,
        reserved: *reserved,
        renewal_id: renewal_id.0,
        cache_prefix: cache_prefix.as_deref().map(Bytes::copy_from_slice).unwrap_or_default(),
        release_hash: release_hash.map(|hash| Bytes::copy_from_slice(&hash.0)).unwrap_or_default(),
        claim: claim.clone(),
        only_if_free: *only_if_free,
        keys: keys.iter().cloned().map(|(key, value)| log::KeyValue { key, value }).collect(),
    }
}

pub(super) fn grants_from_log(grants: log::GrantAll) -> (Vec<NewLease>, Stamp) {
    let log::GrantAll { term, clock, leases } = grants;
    (leases.into_iter().map(new_lease_from_log).collect(), Stamp { term, clock: Nanos(clock) })
}

fn new_lease_from_log(lease: log::NewLease) -> NewLease {
    let details = LeaseDetails {
        holder: lease.holder,
        user: lease.user,
        // A copy, because the lease, and its description after its end, would keep the whole entry in memory.
        resource: Bytes::copy_from_slice(&lease.resource),
        grace: Nanos(lease.grace),
        lifetime: Nanos(lease.lifetime),
        forget: lease.forget,
        reserved: lease.reserved,
        renewal_id: LeaseId(lease.renewal_id),
        cache_prefix: (!lease.cache_prefix.is_empty()).then(|| lease.cache_prefix[..].into()),
        release_hash: lease.release_hash[..].try_into().ok().map(ReleaseHash),
        broken: None,
    };
    let terms = LeaseTerms::new(LeaseId(lease.id), Nanos(lease.ttl)).with(details);
    NewLease {
        terms: LeaseTerms { parent: LeaseId(lease.parent), ..terms },
        claim: lease.claim,
        only_if_free: lease.only_if_free,
        keys: lease.keys.into_iter().map(|pair| (pair.key, pair.value)).collect(),
    }
}

pub(super) fn renewal_to_log(renewal: &Renewal, stamp: Stamp) -> log::Renew {
    let Renewal { ids, ttl, at_least } = renewal;
    log::Renew {
        term: stamp.term,
        clock: stamp.clock.0,
        ids: ids.iter().map(|id| id.0).collect(),
        ttl: ttl.map(|ttl| ttl.0),
        at_least: at_least.0,
    }
}

pub(super) fn renewal_from_log(renew: log::Renew) -> (Renewal, Stamp) {
    let log::Renew { term, clock, ids, ttl, at_least } = renew;
    let ids = ids.into_iter().map(LeaseId).collect();
    (Renewal { ids, ttl: ttl.map(Nanos), at_least: Nanos(at_least) }, Stamp { term, clock: Nanos(clock) })
}

pub(super) fn revoke_to_log(
    ids: &[LeaseId],
    reason: &str,
    renewal_ids: &[LeaseId],
    stamp: Stamp,
) -> log::RevokeAll {
    let [ids, renewal_ids] = [ids, renewal_ids].map(|ids| ids.iter().map(|id| id.0).collect());
    log::RevokeAll { ids, reason: reason.to_owned(), renewal_ids, term: stamp.term, clock: stamp.clock.0 }
}

pub(super) fn revoke_from_log(revoke: log::RevokeAll, is_release: bool) -> (Write, Stamp) {
    let log::RevokeAll { ids, reason, renewal_ids, term, clock } = revoke;
    let [ids, renewal_ids] = [ids, renewal_ids].map(|ids| ids.into_iter().map(LeaseId).collect());
    let write = if is_release {
        Write::Release { ids, reason, renewal_ids }
    } else {
        Write::RevokeAll { ids, reason }
    };
    (write, Stamp { term, clock: Nanos(clock) })
}

pub(super) fn exit_to_log(exit: &Exit, stamp: Stamp) -> log::Exit {
    let Exit { id, release_hash, machine } = exit;
    let release_hash = Bytes::copy_from_slice(&release_hash.0);
    log::Exit { term: stamp.term, clock: stamp.clock.0, id: id.0, release_hash, machine: machine.clone() }
}

pub(super) fn exit_from_log(exit: log::Exit) -> Result<(Exit, Stamp), EntryError> {
    let log::Exit { term, clock, id, release_hash, machine } = exit;
    let hash = release_hash[..].try_into().map_err(|_| malformed("a release hash must have 16 bytes"))?;
    Ok((
        Exit { id: LeaseId(id), release_hash: ReleaseHash(hash), machine },
        Stamp { term, clock: Nanos(clock) },
    ))
}

pub(super) fn break_to_log(claim: &Break, stamp: Stamp) -> log::Break {
    let Break { resource, lease, token, reason, reason_lease } = claim.clone();
    log::Break {
        term: stamp.term,
        clock: stamp.clock.0,
        resource,
        lease: lease.0,
        token: token.0,
        reason,
        reason_lease: reason_lease.0,
    }
}

pub(super) fn break_from_log(claim: log::Break) -> (Break, Stamp) {
    let log::Break { term, clock, resource, lease, token, reason, reason_lease } = claim;
    (
        Break {
            resource,
            lease: LeaseId(lease),
            token: Revision(token),
            reason,
            reason_lease: LeaseId(reason_lease),
        },
        Stamp { term, clock: Nanos(clock) },
    )
}

pub(super) fn batch_to_log(batch: &ProposalId) -> log::Batch {
    let ProposalId { member, life, number } = *batch;
    log::Batch { member: member.0, life, number }
}

pub(super) fn batch_from_log(batch: log::Batch) -> ProposalId {
    let log::Batch { member, life, number } = batch;
    ProposalId { member: MemberId(member), life, number }
}

pub(super) fn alarm_to_log(action: AlarmAction, member: MemberId, alarm: Alarm) -> log::Alarm {
    let kind = match alarm {
        Alarm::NoSpace => log::AlarmKind::NoSpace,
        Alarm::Corrupt => log::AlarmKind::Corrupt,
        Alarm::Diverged => log::AlarmKind::Diverged,
        Alarm::DiskFull => log::AlarmKind::DiskFull,
        Alarm::Quota => log::AlarmKind::Quota,
    };
    log::Alarm { activate: action == AlarmAction::Activate, member: member.0, kind: kind.into() }
}

pub(super) fn alarm_from_log(alarm: &log::Alarm) -> Result<Write, EntryError> {
    Ok(Write::Alarm {
        action: if alarm.activate { AlarmAction::Activate } else { AlarmAction::Deactivate },
        member: MemberId(alarm.member),
        alarm: match alarm.kind() {
            log::AlarmKind::NoSpace => Alarm::NoSpace,
            log::AlarmKind::Corrupt => Alarm::Corrupt,
            log::AlarmKind::Diverged => Alarm::Diverged,
            log::AlarmKind::DiskFull => Alarm::DiskFull,
            log::AlarmKind::Quota => Alarm::Quota,
            log::AlarmKind::Unknown => return Err(malformed("alarm of unknown type")),
        },
    })
}

pub(super) fn member_to_log(change: &MemberChange) -> log::Member {
    use log::member::Change;
    let change = match change {
        MemberChange::Add { id, peer_urls, is_learner, learners_max } => Change::Add(log::MemberAdd {
            id: id.0,
            peer_urls: peer_urls.clone(),
            is_learner: *is_learner,
            learners_max: *learners_max,
        }),
        MemberChange::Remove { id } => Change::Remove(log::MemberRemove { id: id.0 }),
        MemberChange::Promote { id } => Change::Promote(log::MemberPromote { id: id.0 }),
        MemberChange::Update { id, peer_urls } => {
            Change::Update(log::MemberUpdate { id: id.0, peer_urls: peer_urls.clone() })
        }
        MemberChange::Publish { id, name, client_urls } => Change::Publish(log::MemberPublish {
            id: id.0,
            name: name.clone(),
            client_urls: client_urls.clone(),
        }),
    };
    log::Member { change: Some(change) }
}

pub(super) fn member_from_log(member: log::Member) -> Result<MemberChange, EntryError> {
    use log::member::Change;
    Ok(match member.change.ok_or_else(|| malformed("change of a member of unknown kind"))? {
        Change::Add(add) => MemberChange::Add {
            id: MemberId(add.id),
            peer_urls: add.peer_urls,
            is_learner: add.is_learner,
            learners_max: add.learners_max,
        },
        Change::Remove(remove) => MemberChange::Remove { id: MemberId(remove.id) },
        Change::Promote(promote) => MemberChange::Promote { id: MemberId(promote.id) },
        Change::Update(update) => {
            MemberChange::Update { id: MemberId(update.id), peer_urls: update.peer_urls }
        }
        Change::Publish(publish) => MemberChange::Publish {
            id: MemberId(publish.id),
            name: publish.name,
            client_urls: publish.client_urls,
        },
    })
}

pub(super) fn auth_to_log(change: &AuthChange, stamp: Stamp) -> log::Auth {
    use log::auth::Change;
    let change = match change.clone() {
        AuthChange::Enable => Change::Enable(log::AuthEnable {}),
        AuthChange::Disable => Change::Disable(log::AuthDisable {}),
        AuthChange::AddUser { name, password } => {
            Change::AddUser(log::UserAdd { name, password_hash: password.map(|PasswordHash(hash)| hash) })
        }
        AuthChange::DeleteUser { name } => Change::DeleteUser(log::UserDelete { name }),
        AuthChange::SetPassword { name, password: PasswordHash(password_hash) } => {
            Change::SetPassword(log::UserPassword { name, password_hash })
        }
        AuthChange::GrantRole { user, role } => Change::GrantRole(log::UserRole { user, role }),
        AuthChange::RevokeRole { user, role } => Change::RevokeRole(log::UserRole { user, role }),
        AuthChange::AddRole { name } => Change::AddRole(log::RoleAdd { name }),
        AuthChange::DeleteRole { name } => Change::DeleteRole(log::RoleDelete { name }),
        AuthChange::GrantPermission { role, range, access } => {
            let (key, range_end) = range.into_pair();
            let access = match access {
                Access::Read => log::Access::Read,
                Access::Write => log::Access::Write,
                Access::ReadWrite => log::Access::ReadWrite,
            };
            Change::GrantPermission(log::PermissionGrant { role, key, range_end, access: access.into() })
        }
        AuthChange::RevokePermission { role, range } => {
            let (key, range_end) = range.into_pair();
            Change::RevokePermission(log::PermissionRevoke { role, key, range_end })
        }
        AuthChange::Login { user, password: PasswordHash(password_hash), token, ttl } => {
            let token_hash = Bytes::copy_from_slice(&token.0);
            Change::Login(log::Login { user, password_hash, token_hash, ttl: ttl.0 })
        }
        AuthChange::RenewToken { token } => {
            Change::RenewToken(log::TokenRenewal { token_hash: Bytes::copy_from_slice(&token.0) })
        }
    };
    log::Auth { change: Some(change), term: stamp.term, clock: stamp.clock.0 }
}

/// What the state keeps is copied, because it would keep the whole entry in memory.
pub(super) fn auth_from_log(auth: log::Auth) -> Result<(AuthChange, Stamp), EntryError> {
    use log::auth::Change;
    let password = |hash: Bytes| PasswordHash(Bytes::copy_from_slice(&hash));
    let range =
        |key: Bytes, end: Bytes| KeyRange::new(Bytes::copy_from_slice(&key), Bytes::copy_from_slice(&end));
    let token = |hash: Bytes| {
        let hash = hash.as_ref().try_into().map_err(|_| malformed("the hash of a token has 32 bytes"));
        hash.map(TokenHash)
    };
    let stamp = Stamp { term: auth.term, clock: Nanos(auth.clock) };
    let change = match auth.change.ok_or_else(|| malformed("change of users and roles of unknown kind"))? {
        Change::Enable(log::AuthEnable {}) => AuthChange::Enable,
        Change::Disable(log::AuthDisable {}) => AuthChange::Disable,
        Change::AddUser(log::UserAdd { name, password_hash }) => {
            AuthChange::AddUser { name, password: password_hash.map(password) }
        }
        Change::DeleteUser(log::UserDelete { name }) => AuthChange::DeleteUser { name },
        Change::SetPassword(log::UserPassword { name, password_hash }) => {
            AuthChange::SetPassword { name, password: password(password_hash) }
        }
        Change::GrantRole(log::UserRole { user, role }) => AuthChange::GrantRole { user, role },
        Change::RevokeRole(log::UserRole { user, role }) => AuthChange::RevokeRole { user, role },
        Change::AddRole(log::RoleAdd { name }) => AuthChange::AddRole { name },
        Change::DeleteRole(log::RoleDelete { name }) => AuthChange::DeleteRole { name },
        Change::GrantPermission(grant) => AuthChange::GrantPermission {
            access: match grant.access() {
                log::Access::Read => Access::Read,
                log::Access::Write => Access::Write,
                log::Access::ReadWrite => Access::ReadWrite,
                log::Access::Unknown => return Err(malformed("permission of unknown kind")),
            },
            role: grant.role,
            range: range(grant.key, grant.range_end),
        },
        Change::RevokePermission(log::PermissionRevoke { role, key, range_end }) => {
            AuthChange::RevokePermission { role, range: range(key, range_end) }
        }
        Change::Login(log::Login { user, password_hash, token_hash, ttl }) => AuthChange::Login {
            user,
            password: password(password_hash),
            token: token(token_hash)?,
            ttl: Nanos(ttl),
        },
        Change::RenewToken(log::TokenRenewal { token_hash }) => {
            AuthChange::RenewToken { token: token(token_hash)? }
        }
    };
    Ok((change, stamp))
}

/// `ids` must be in ascending order, each once.
pub(crate) fn ids_to_bytes(ids: &[LeaseId]) -> Bytes {
    let mut bytes = Vec::with_capacity(ids.len() * 9);
    let mut before: Option<i64> = None;
    for LeaseId(id) in ids {
        let number = match before {
            None => ((id << 1) ^ (id >> 63)) as u64,
            Some(before) => {
                assert!(before < *id, "the leases of a step ascend");
                id.wrapping_sub(before) as u64
            }
        };
        prost::encoding::encode_varint(number, &mut bytes);
        before = Some(*id);
    }
    bytes.into()
}

pub(crate) fn ids_from_bytes(mut bytes: Bytes) -> Result<Vec<LeaseId>, EntryError> {
    let mut ids: Vec<LeaseId> = Vec::with_capacity(bytes.len() / 4);
    while bytes.has_remaining() {
        let number = prost::encoding::decode_varint(&mut bytes)?;
        let id = match ids.last() {
            None => ((number >> 1) as i64) ^ -((number & 1) as i64),
            Some(LeaseId(before)) => {
                let id = before.wrapping_add(number as i64);
                if id <= *before {
                    return Err(malformed("the leases of a step are not sorted"));
                }
                id
            }
        };
        ids.push(LeaseId(id));
    }
    Ok(ids)
}

pub(super) fn put_to_log(put: &Put) -> log::Put {
    let (lease, keep_lease) = match put.lease {
        PutLease::Set(LeaseId(lease)) => (lease, false),
        PutLease::Keep => (0, true),
    };
    log::Put {
        key: put.key.clone(),
        value: put.value.clone().unwrap_or_default(),
        keep_value: put.value.is_none(),
        lease,
        keep_lease,
        prev: put.prev,
    }
}

pub(super) fn put_from_log(put: log::Put) -> Put {
    Put {
        key: put.key,
        value: (!put.keep_value).then_some(put.value),
        lease: if put.keep_lease { PutLease::Keep } else { PutLease::Set(LeaseId(put.lease)) },
        prev: put.prev,
    }
}

pub(super) fn delete_to_log(delete: &DeleteRange) -> log::DeleteRange {
    let (key, range_end) = delete.range.clone().into_pair();
    log::DeleteRange { key, range_end, prev: delete.prev }
}

pub(super) fn delete_from_log(delete: log::DeleteRange) -> DeleteRange {
    DeleteRange { range: KeyRange::new(delete.key, delete.range_end), prev: delete.prev }
}

fn range_to_log(range: &Range) -> log::Range {
    let (key, range_end) = range.range.clone().into_pair();
    log::Range {
        key,
        range_end,
        revision: range.revision,
        limit: range.limit,
        sort_target: match range.sort.target {
            SortTarget::Key => log::SortTarget::Key,
            SortTarget::Version => log::SortTarget::Version,
            SortTarget::Create => log::SortTarget::Create,
            SortTarget::Mod => log::SortTarget::Mod,
            SortTarget::Value => log::SortTarget::Value,
        }
        .into(),
        sort_order: match range.sort.order {
            SortOrder::None => log::SortOrder::None,
            SortOrder::Ascend => log::SortOrder::Ascend,
            SortOrder::Descend => log::SortOrder::Descend,
        }
        .into(),
        keys_only: range.keys_only,
        count_only: range.count_only,
        mod_min: range.mod_min,
        mod_max: range.mod_max,
        create_min: range.create_min,
        create_max: range.create_max,
    }
}

fn range_from_log(range: log::Range) -> Range {
    let sort = Sort {
        target: match range.sort_target() {
            log::SortTarget::Key => SortTarget::Key,
            log::SortTarget::Version => SortTarget::Version,
            log::SortTarget::Create => SortTarget::Create,
            log::SortTarget::Mod => SortTarget::Mod,
            log::SortTarget::Value => SortTarget::Value,
        },
        order: match range.sort_order() {
            log::SortOrder::None => SortOrder::None,
            log::SortOrder::Ascend => SortOrder::Ascend,
            log::SortOrder::Descend => SortOrder::Descend,
        },
    };
    Range {
        range: KeyRange::new(range.key, range.range_end),
        revision: range.revision,
        limit: range.limit,
        sort,
        keys_only: range.keys_only,
        count_only: range.count_only,
        mod_min: range.mod_min,
        mod_max: range.mod_max,
        create_min: range.create_min,
        create_max: range.create_max,
    }
}

pub(super) fn txn_to_log(txn: &Txn) -> log::Txn {
    log::Txn {
        compare: txn.compare.iter().map(compare_to_log).collect(),
        success: txn.success.iter().map(op_to_log).collect(),
        failure: txn.failure.iter().map(op_to_log).collect(),
        term: 0,
        clock: 0,
    }
}

fn op_to_log(op: &Op) -> log::Op {
    let op = match op {
        Op::Range(range) => log::op::Op::Range(range_to_log(range)),
        Op::Put(put) => log::op::Op::Put(put_to_log(put)),
        Op::DeleteRange(delete) => log::op::Op::DeleteRange(delete_to_log(delete)),
        Op::Txn(txn) => log::op::Op::Txn(txn_to_log(txn)),
    };
    log::Op { op: Some(op) }
}

fn compare_to_log(compare: &Compare) -> log::Compare {
    let (key, range_end) = compare.range.clone().into_pair();
    let result = match compare.result {
        CompareResult::Equal => log::CompareResult::Equal,
        CompareResult::Greater => log::CompareResult::Greater,
        CompareResult::Less => log::CompareResult::Less,
        CompareResult::NotEqual => log::CompareResult::NotEqual,
    };
    let target = match &compare.target {
        CompareTarget::Version(version) => log::compare::Target::Version(*version),
        CompareTarget::Create(revision) => log::compare::Target::Create(*revision),
        CompareTarget::Mod(revision) => log::compare::Target::Mod(*revision),
        CompareTarget::Value(value) => log::compare::Target::Value(value.clone()),
        CompareTarget::Lease(lease) => log::compare::Target::Lease(*lease),
    };
    log::Compare { key, range_end, result: result.into(), target: Some(target) }
}

pub(super) fn txn_from_log(txn: log::Txn) -> Result<Txn, EntryError> {
    Ok(Txn {
        compare: txn.compare.into_iter().map(compare_from_log).collect::<Result<_, _>>()?,
        success: txn.success.into_iter().map(op_from_log).collect::<Result<_, _>>()?,
        failure: txn.failure.into_iter().map(op_from_log).collect::<Result<_, _>>()?,
    })
}

fn op_from_log(op: log::Op) -> Result<Op, EntryError> {
    Ok(match op.op.ok_or_else(|| malformed("operation of unknown kind"))? {
        log::op::Op::Range(range) => Op::Range(range_from_log(range)),
        log::op::Op::Put(put) => Op::Put(put_from_log(put)),
        log::op::Op::DeleteRange(delete) => Op::DeleteRange(delete_from_log(delete)),
        log::op::Op::Txn(txn) => Op::Txn(Box::new(txn_from_log(txn)?)),
    })
}

fn compare_from_log(compare: log::Compare) -> Result<Compare, EntryError> {
    let result = match compare.result() {
        log::CompareResult::Equal => CompareResult::Equal,
        log::CompareResult::Greater => CompareResult::Greater,
        log::CompareResult::Less => CompareResult::Less,
        log::CompareResult::NotEqual => CompareResult::NotEqual,
    };
    let target = match compare.target.ok_or_else(|| malformed("comparison without a target"))? {
        log::compare::Target::Version(version) => CompareTarget::Version(version),
        log::compare::Target::Create(revision) => CompareTarget::Create(revision),
        log::compare::Target::Mod(revision) => CompareTarget::Mod(revision),
        log::compare::Target::Value(value) => CompareTarget::Value(value),
        log::compare::Target::Lease(lease) => CompareTarget::Lease(lease),
    };
    Ok(Compare { range: KeyRange::new(compare.key, compare.range_end), result, target })
}

pub(super) fn format_to_log(format: u32, history_id: Option<HistoryId>) -> log::UseFormat {
    log::UseFormat { format, history_id: history_id.map(|id| id.0) }
}

pub(super) fn format_from_log(logged: log::UseFormat) -> Command {
    Command::UseFormat { format: logged.format, history_id: logged.history_id.map(HistoryId) }
}

pub(super) fn leadership_to_log(report: Leadership) -> log::Leadership {
    let Leadership { leader, silence, silence_max, has_restarted } = report;
    log::Leadership {
        leader: leader.0,
        silence: silence.map(|silence| silence.0),
        silence_max: silence_max.0,
        has_restarted,
    }
}

pub(super) fn leadership_from_log(logged: log::Leadership) -> Command {
    let log::Leadership { leader, silence, silence_max, has_restarted } = logged;
    Command::Leadership(Leadership {
        leader: MemberId(leader),
        silence: silence.map(Nanos),
        silence_max: Nanos(silence_max),
        has_restarted,
    })
}
