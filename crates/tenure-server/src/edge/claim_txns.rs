//! The transactions with which the Lock, Election and Pools services change a claim. Each applies only to the key with a given fencing token.

use bytes::Bytes;
use tenure_state::command::{Compare, CompareResult, CompareTarget, DeleteRange, Op, Put, PutLease, Txn};
use tenure_state::ids::{LeaseId, Revision};
use tenure_state::key::KeyRange;

pub(super) fn put(key: &Bytes, lease: LeaseId, value: Bytes) -> Op {
    Op::Put(Put { key: key.clone(), value: Some(value), lease: PutLease::Set(lease), prev: false })
}

pub(super) fn delete(key: &Bytes) -> Op {
    Op::DeleteRange(DeleteRange { range: KeyRange::One(key.clone()), prev: false })
}

/// Holds if the key was created at this revision. 0: if it does not exist.
pub(super) fn created(key: &Bytes, at: Revision) -> Compare {
    let range = KeyRange::One(key.clone());
    Compare { range, result: CompareResult::Equal, target: CompareTarget::Create(at.0) }
}

pub(super) fn rewritten(key: &Bytes) -> Compare {
    Compare {
        range: KeyRange::One(key.clone()),
        result: CompareResult::Greater,
        target: CompareTarget::Version(1),
    }
}

pub(super) fn unless(compare: Compare, op: Op) -> Op {
    Op::Txn(Box::new(Txn { compare: vec![compare], success: Vec::new(), failure: vec![op] }))
}

pub(super) fn if_created(key: &Bytes, token: Revision, op: Op) -> Txn {
    Txn { compare: vec![created(key, token)], success: vec![op], failure: Vec::new() }
}

/// Deletes the key of a call that has ended without the lock, unless the key was rewritten and is first.
pub(super) fn withdrawal(key: &Bytes, token: Revision, queue: &KeyRange) -> Txn {
    let target = CompareTarget::Create(token.before().0);
    let is_first = Compare { range: queue.clone(), result: CompareResult::Greater, target };
    // The comparison of the whole queue is nested, because it is costly and rarely needed.
    let txn = Txn {
        compare: vec![rewritten(key)],
        success: vec![unless(is_first, delete(key))],
        failure: vec![delete(key)],
    };
    if_created(key, token, Op::Txn(Box::new(txn)))
}
