//! Converts etcd's requests into commands. It refuses requests that are invalid in every state, so they cost the replica nothing. The
//! checks have the same order as in etcd, so a request with several errors gets the same one.

use bytes::Bytes;
use tenure_proto::{authpb, etcdserverpb as pb};
use tenure_replica::input::Consistency;
use tenure_state::command::{
    Access, Alarm, Compare, CompareResult, CompareTarget, DeleteRange, Op, Put, PutLease, Range, Sort,
    SortOrder, SortTarget, Txn, Valid,
};
use tenure_state::ids::{LeaseId, Nanos};
use tenure_state::key::KeyRange;
use tenure_state::txn::lease_of_key;

use crate::edge::errors::Invalid;

/// The operations and comparisons of a transaction and all nested ones. The main loop encodes and decodes an entry in one turn.
const TXN_OPS_TOTAL_MAX: usize = 20_000;

/// Shorter values are copied out of the network buffer. Otherwise a small value would keep a large buffer in memory for as long as the key
/// exists.
const SHARED_BYTES_MIN: usize = 4096;

/// The longest TTL that etcd grants.
const TTL_MAX_SECONDS: i64 = 9_000_000_000;
/// The shortest TTL in etcd's API. Shorter ones are raised to it.
const TTL_MIN_SECONDS: i64 = 1;

/// Bytes to be stored, from a message of `message_bytes`. They keep the message's buffer only if they are most of it.
fn stored(bytes: Bytes, message_bytes: usize) -> Bytes {
    if bytes.len() >= SHARED_BYTES_MIN && bytes.len() >= message_bytes / 2 {
        bytes
    } else {
        Bytes::copy_from_slice(&bytes)
    }
}

fn key_range(key: Bytes, range_end: Bytes) -> Result<KeyRange, Invalid> {
    if key.is_empty() { Err(Invalid::EmptyKey) } else { Ok(KeyRange::new(key, range_end)) }
}

/// What a role gets. The state refuses ranges that are empty.
pub(super) fn permission(permission: Option<authpb::Permission>) -> Result<(KeyRange, Access), Invalid> {
    let permission = permission.ok_or(Invalid::NoPermission)?;
    let access = match permission.perm_type() {
        authpb::permission::Type::Read => Access::Read,
        authpb::permission::Type::Write => Access::Write,
        authpb::permission::Type::Readwrite => Access::ReadWrite,
    };
    Ok((KeyRange::new(permission.key, permission.range_end), access))
}

pub(crate) fn consistency(serializable: bool) -> Consistency {
    if serializable { Consistency::Serializable } else { Consistency::Linearizable }
}

pub(crate) fn range(request: pb::RangeRequest) -> Result<Range, Invalid> {
    use pb::range_request as wire;
    let range = key_range(request.key, request.range_end)?;
    let order = match wire::SortOrder::try_from(request.sort_order) {
        Ok(wire::SortOrder::None) => SortOrder::None,
        Ok(wire::SortOrder::Ascend) => SortOrder::Ascend,
        Ok(wire::SortOrder::Descend) => SortOrder::Descend,
        Err(_) => return Err(Invalid::SortOption),
    };
    let target = match wire::SortTarget::try_from(request.sort_target) {
        Ok(wire::SortTarget::Key) => SortTarget::Key,
        Ok(wire::SortTarget::Version) => SortTarget::Version,
        Ok(wire::SortTarget::Create) => SortTarget::Create,
        Ok(wire::SortTarget::Mod) => SortTarget::Mod,
        Ok(wire::SortTarget::Value) => SortTarget::Value,
        Err(_) => return Err(Invalid::SortOption),
    };
    Ok(Range {
        range,
        revision: request.revision,
        limit: request.limit,
        sort: Sort { target, order },
        keys_only: request.keys_only,
        count_only: request.count_only,
        mod_min: request.min_mod_revision,
        mod_max: request.max_mod_revision,
        create_min: request.min_create_revision,
        create_max: request.max_create_revision,
    })
}

/// A range for a stream, without limits on revisions. It may name a sort target, but no order.
pub(crate) fn range_stream(request: pb::RangeRequest) -> Result<Range, Invalid> {
    let mut range = range(request)?;
    let bounds = [range.mod_min, range.mod_max, range.create_min, range.create_max];
    match range.sort {
        Sort { order: SortOrder::None, .. } => {}
        Sort { target: SortTarget::Key, order: SortOrder::Ascend } => range.sort = Sort::default(),
        _ => return Err(Invalid::StreamOrder),
    }
    if bounds.iter().any(|bound| *bound != 0) {
        return Err(Invalid::StreamBounds);
    }
    Ok(range)
}

pub(crate) fn put(request: pb::PutRequest) -> Result<Valid<Put>, Invalid> {
    // Only the key and the value are large.
    let message_bytes = request.key.len() + request.value.len();
    put_of(request, message_bytes)
}

fn put_of(request: pb::PutRequest, message_bytes: usize) -> Result<Valid<Put>, Invalid> {
    let has_value = !request.value.is_empty();
    let put = Put {
        key: stored(request.key, message_bytes),
        value: (!request.ignore_value).then(|| stored(request.value, message_bytes)),
        lease: match request.ignore_lease {
            true => PutLease::Keep,
            false => PutLease::Set(LeaseId(request.lease)),
        },
        prev: request.prev_kv,
    };
    let put = put.validate()?;
    if request.ignore_value && has_value {
        return Err(Invalid::ValueProvided);
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(Invalid::LeaseProvided);
    }
    Ok(put)
}

pub(crate) fn delete_range(request: pb::DeleteRangeRequest) -> Result<DeleteRange, Invalid> {
    Ok(DeleteRange { range: key_range(request.key, request.range_end)?, prev: request.prev_kv })
}

/// How a transaction is carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TxnPath {
    /// The transaction only reads, with this consistency.
    Read(Consistency),
    /// Through the log.
    Write,
}

/// etcd's rules: a transaction with a nested transaction is always a write, and a read is serializable if all of its ranges are. A
/// transaction without operations is therefore serializable.
///
/// The comparison of a lease needs the clock of the leader, so it goes through the log.
pub(crate) fn txn_path(request: &pb::TxnRequest) -> TxnPath {
    let is_of_lease = |compare: &pb::Compare| {
        lease_of_key(&compare.key).is_some()
            && compare.range_end.is_empty()
            && (compare.target(), compare.result())
                == (pb::compare::CompareTarget::Version, pb::compare::CompareResult::Greater)
    };
    if request.compare.iter().any(is_of_lease) {
        return TxnPath::Write;
    }
    let mut serializable = true;
    for op in request.success.iter().chain(&request.failure) {
        match &op.request {
            Some(pb::request_op::Request::RequestRange(range)) => serializable &= range.serializable,
            _ => return TxnPath::Write,
        }
    }
    TxnPath::Read(consistency(serializable))
}

/// `message_bytes` is the size of the whole request.
pub(crate) fn txn(
    request: pb::TxnRequest,
    ops_max: usize,
    message_bytes: usize,
) -> Result<Valid<Txn>, Invalid> {
    let txn = branches(request, ops_max, message_bytes)?.validate(ops_max)?;
    // A transaction without nested ones has three lists.
    let total_max = TXN_OPS_TOTAL_MAX.max(3 * ops_max);
    if op_count(&txn) > total_max { Err(Invalid::TooManyNestedOps { total_max }) } else { Ok(txn) }
}

fn op_count(txn: &Txn) -> usize {
    let count = |op: &Op| if let Op::Txn(nested) = op { 1 + op_count(nested) } else { 1 };
    txn.compare.len() + txn.success.iter().chain(&txn.failure).map(count).sum::<usize>()
}

/// Checks each operation by itself, and the sizes of all lists, in one pass.
fn branches(request: pb::TxnRequest, ops_max: usize, message_bytes: usize) -> Result<Txn, Invalid> {
    let longest = request.compare.len().max(request.success.len()).max(request.failure.len());
    // Nested operations share what the longest list leaves of the limit. This limits the depth, too.
    let ops_left = ops_max.checked_sub(longest).ok_or(Invalid::TooManyOps)?;
    let ops = |ops: Vec<pb::RequestOp>| -> Result<Vec<Op>, Invalid> {
        ops.into_iter().map(|it| op(it, ops_left, message_bytes)).collect()
    };
    Ok(Txn {
        compare: request.compare.into_iter().map(compare).collect::<Result<_, _>>()?,
        success: ops(request.success)?,
        failure: ops(request.failure)?,
    })
}

fn op(request: pb::RequestOp, ops_left: usize, message_bytes: usize) -> Result<Op, Invalid> {
    use pb::request_op::Request;
    match request.request.ok_or(Invalid::EmptyOp)? {
        Request::RequestRange(request) => range(request).map(Op::Range),
        Request::RequestPut(request) => put_of(request, message_bytes).map(|put| Op::Put(put.into_inner())),
        Request::RequestDeleteRange(request) => delete_range(request).map(Op::DeleteRange),
        Request::RequestTxn(request) => Ok(Op::Txn(Box::new(branches(request, ops_left, message_bytes)?))),
    }
}

fn compare(request: pb::Compare) -> Result<Compare, Invalid> {
    use pb::compare::{CompareTarget as Target, TargetUnion};
    let range = key_range(request.key, request.range_end)?;
    let target = Target::try_from(request.target);
    // `target` says what is compared. As in etcd, a missing operand or one of another kind counts as zero.
    let target = match (target, request.target_union) {
        (Ok(Target::Version), Some(TargetUnion::Version(version))) => CompareTarget::Version(version),
        (Ok(Target::Version), _) => CompareTarget::Version(0),
        (Ok(Target::Create), Some(TargetUnion::CreateRevision(revision))) => CompareTarget::Create(revision),
        (Ok(Target::Create), _) => CompareTarget::Create(0),
        (Ok(Target::Mod), Some(TargetUnion::ModRevision(revision))) => CompareTarget::Mod(revision),
        (Ok(Target::Mod), _) => CompareTarget::Mod(0),
        (Ok(Target::Value), Some(TargetUnion::Value(value))) => CompareTarget::Value(value),
        (Ok(Target::Value), _) => CompareTarget::Value(Bytes::new()),
        (Ok(Target::Lease), Some(TargetUnion::Lease(lease))) => CompareTarget::Lease(lease),
        (Ok(Target::Lease), _) => CompareTarget::Lease(0),
        (Err(_), _) => return Ok(compare_nothing(range, request.result)),
    };
    let result = match wire_result(request.result) {
        Some(result) => result,
        // In etcd, an unknown comparison always holds. If it compares values, it holds if the key exists.
        None if matches!(target, CompareTarget::Value(_)) => return Ok(exists(range)),
        None => return Ok(constant(range, true)),
    };
    Ok(Compare { range, result, target })
}

fn wire_result(result: i32) -> Option<CompareResult> {
    use pb::compare::CompareResult as Result;
    Some(match Result::try_from(result).ok()? {
        Result::Equal => CompareResult::Equal,
        Result::Greater => CompareResult::Greater,
        Result::Less => CompareResult::Less,
        Result::NotEqual => CompareResult::NotEqual,
    })
}

/// In etcd, an unknown target always equals the operand.
fn compare_nothing(range: KeyRange, result: i32) -> Compare {
    let holds = matches!(wire_result(result), None | Some(CompareResult::Equal));
    constant(range, holds)
}

/// A comparison that always holds, or never does: no version is below 0.
fn constant(range: KeyRange, holds: bool) -> Compare {
    let result = if holds { CompareResult::Greater } else { CompareResult::Less };
    Compare { range, result, target: CompareTarget::Version(-1) }
}

/// Holds if a key exists in the range.
fn exists(range: KeyRange) -> Compare {
    Compare { range, result: CompareResult::Greater, target: CompareTarget::Version(0) }
}

/// The TTL that is granted if a client requests `seconds`.
pub(crate) fn ttl(seconds: i64) -> Result<Nanos, Invalid> {
    if seconds > TTL_MAX_SECONDS {
        return Err(Invalid::TtlTooLarge);
    }
    Ok(Nanos::from_secs(seconds.max(TTL_MIN_SECONDS).unsigned_abs()))
}

/// `None` means any alarm. Unknown alarms count as that, too.
pub(crate) fn alarm(kind: i32) -> Option<Alarm> {
    match pb::AlarmType::try_from(kind) {
        Ok(pb::AlarmType::Nospace) => Some(Alarm::NoSpace),
        Ok(pb::AlarmType::Corrupt) => Some(Alarm::Corrupt),
        Ok(pb::AlarmType::None) | Err(_) => None,
    }
}

#[cfg(test)]
mod tests;
