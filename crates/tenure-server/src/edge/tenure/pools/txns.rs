//! The transactions that change a pool. Their conditions keep a slot from having two holders, even if a request is applied late or twice,
//! or comes from a former leader.

use bytes::Bytes;
use tenure_pool::{Keys, Order, Step};
use tenure_proto::leases as pb;
use tenure_state::command::{Compare, CompareResult, CompareTarget, DeleteRange, Op, Range, Txn, Valid};
use tenure_state::ids::{LeaseId, Revision};
use tenure_state::key::KeyRange;

use crate::edge::claim_txns;

pub(super) fn valid(txn: Txn) -> Valid<Txn> {
    txn.validate(usize::MAX).expect("it has no empty key, and puts no key twice")
}

pub(super) fn set(keys: &Keys, request: &pb::SetPoolRequest) -> Txn {
    let slot_count = (request.slots > 0).then(|| put(keys.slot_count(), &request.slots.to_string(), 0));
    let delay = request.return_delay_ms.map(|ms| put(keys.return_delay(), &ms.to_string(), 0));
    when([], slot_count.into_iter().chain(delay))
}

/// It succeeds if the pool still has the `stored` number of slots. The last response counts the workers.
pub(super) fn join(keys: &Keys, request: &pb::JoinPoolRequest, stored: Option<u32>) -> Txn {
    let lease = request.lease;
    let mut own = vec![
        put(keys.address(lease), &request.address, lease),
        put(keys.ready(lease), if request.one { "one" } else { "" }, lease),
    ];
    if !request.name.is_empty() {
        own.push(put(keys.name(lease), &request.name, lease));
    }
    // A late copy must not end a drain.
    let mut ops = vec![nested([created(keys.address(lease), 0)], own)];
    if !request.one {
        ops.push(nested([created(keys.shared(), 0)], [put(keys.shared(), "", 0)]));
    }
    if stored.is_none() {
        ops.push(put(keys.slot_count(), &request.slots.to_string(), 0));
    }
    ops.push(Op::Range(Range {
        count_only: true,
        ..Range::plain(KeyRange::prefix(keys.all_ready().into()))
    }));
    when([stored.map_or_else(|| created(keys.slot_count(), 0), |stored| has_slots(keys, stored))], ops)
}

pub(super) fn undo_join(keys: &Keys, lease: i64) -> Txn {
    let own =
        Op::DeleteRange(DeleteRange { range: KeyRange::prefix(keys.worker(lease).into()), prev: false });
    when([], [delete(keys.ready(lease)), own])
}

pub(super) fn release(keys: &Keys, request: &pb::ReleaseSlotsRequest) -> Txn {
    let deletions = request.slots.iter().flat_map(|&pb::SlotToken { slot, token }| {
        [keys.claim(slot, request.lease), keys.assignment(request.lease, slot)]
            .map(|key| nested([created(key.clone(), token)], [delete(key)]))
    });
    when([], deletions.chain(request.drain.then(|| delete(keys.ready(request.lease)))))
}

/// A part of a plan for a pool with this number of slots.
pub(super) fn steps(keys: &Keys, slot_count: u32, steps: &[Step]) -> Txn {
    when([has_slots(keys, slot_count)], steps.iter().map(|one| step(keys, one)))
}

fn step(keys: &Keys, step: &Step) -> Op {
    match *step {
        Step::Assign { slot, lease, ref address } => {
            let range = KeyRange::prefix(keys.queue(slot).into());
            let is_free = Compare { range, result: CompareResult::Equal, target: CompareTarget::Create(0) };
            let is_ready = equals(keys.ready(lease), CompareTarget::Lease(lease));
            let assignment = keys.assignment(lease, slot);
            nested(
                [is_free, is_ready, Compare::of_lease(LeaseId(lease), 0), created(assignment.clone(), 0)],
                [put(keys.claim(slot, lease), address, lease), put(assignment, Order::Work.name(), lease)],
            )
        }
        Step::Tell { slot, lease, token, order } => {
            let assignment = keys.assignment(lease, slot);
            nested([created(assignment.clone(), token)], [put(assignment, order.name(), lease)])
        }
        Step::Reserve { slot, name: Some(ref name) } => put(keys.reservation(slot), name, 0),
        Step::Reserve { slot, name: None } => delete(keys.reservation(slot)),
    }
}

fn when(compare: impl IntoIterator<Item = Compare>, success: impl IntoIterator<Item = Op>) -> Txn {
    Txn { compare: Vec::from_iter(compare), success: Vec::from_iter(success), failure: Vec::new() }
}

fn nested(compare: impl IntoIterator<Item = Compare>, success: impl IntoIterator<Item = Op>) -> Op {
    Op::Txn(Box::new(when(compare, success)))
}

fn has_slots(keys: &Keys, count: u32) -> Compare {
    equals(keys.slot_count(), CompareTarget::Value(count.to_string().into()))
}

fn equals(key: String, target: CompareTarget) -> Compare {
    Compare { range: KeyRange::One(key.into()), result: CompareResult::Equal, target }
}

fn created(key: String, revision: i64) -> Compare {
    claim_txns::created(&key.into(), Revision(revision))
}

fn put(key: String, value: &str, lease: i64) -> Op {
    claim_txns::put(&key.into(), LeaseId(lease), Bytes::copy_from_slice(value.as_bytes()))
}

fn delete(key: String) -> Op {
    claim_txns::delete(&key.into())
}
