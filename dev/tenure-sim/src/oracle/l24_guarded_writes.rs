//! L24: A transaction that checks a lock's fencing token succeeds while that claim holds the lock, and fails afterwards. So no increment of
//! a counter is lost, although paused holders write late.

use tenure_replica::effect::Answer;
use tenure_state::applied::Reply;
use tenure_state::claim::queue_of;
use tenure_state::command::Write;

use super::{Evidence, Report, broken};
use crate::history::{Ask, COUNTER, LOCK, count_of};

const PROMISE: &str = "L24";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    increments(evidence, report);
    refusals(evidence, report);
}

/// Each write of the counter adds one to the value before.
fn increments(evidence: &Evidence<'_>, report: &mut Report) {
    let records = evidence.history.commits.values().flat_map(|commit| &commit.records);
    let mut before = 0;
    for record in records.filter(|record| record.key == COUNTER) {
        let count = count_of(record.value.inline());
        if count != before + 1 {
            broken(report, PROMISE, format!("the counter went from {before} to {count}: {record:?}"));
        }
        before = count;
    }
}

/// Checks that only the claim that holds the lock can write the counter, and that it is not refused.
fn refusals(evidence: &Evidence<'_>, report: &mut Report) {
    for op in evidence.history.ops.iter().filter(|op| op.writes_counter()) {
        let (Ask::Write(Write::Txn(txn)), Some((_, Answer::Applied(Reply::Txn(reply))))) = (&op.ask, op.ok())
        else {
            continue;
        };
        let before = reply.revision.0 - i64::from(reply.succeeded);
        let queue = evidence.versions.range(&queue_of(LOCK), before);
        let holder = queue.iter().min_by_key(|claim| claim.create);
        let is_holder = holder.is_some_and(|claim| txn.compare[0].range.contains(&claim.key));
        if reply.succeeded != is_holder {
            let what = if reply.succeeded { "executed" } else { "refused" };
            broken(report, PROMISE, format!("{txn:?} was {what} at {before}, when {holder:?} held the lock"));
        }
    }
}

#[cfg(test)]
mod tests {
    use tenure_state::applied::{OpReply, PutReply, TxnReply};
    use tenure_state::command::{Compare, CompareResult, CompareTarget, Op as TxnOp, Put, PutLease, Txn};
    use tenure_state::ids::{LeaseId, Revision};
    use tenure_state::key::KeyRange;

    use super::super::example::Example;
    use super::*;
    use crate::clock::{MS, SEC};

    /// A client with this lease and token writes the counter.
    fn write(example: &mut Example, send: u64, lease: i64, token: i64, value: &str, succeeded: bool) {
        if succeeded {
            example.written(send + MS, &[("count", Some(value), 0)]);
        }
        let compare = Compare {
            range: KeyRange::One(format!("lock/{lease}").into()),
            result: CompareResult::Equal,
            target: CompareTarget::Create(token),
        };
        let lease = PutLease::Set(LeaseId::NONE);
        let put = Put { key: COUNTER.into(), value: Some(value.to_owned().into()), lease, prev: false };
        let txn = Txn { compare: vec![compare], success: vec![TxnOp::Put(put)], failure: Vec::new() };
        let revision = Revision(example.history.last_revision());
        let response = OpReply::Put(PutReply { revision, prev: None });
        let responses = if succeeded { vec![response] } else { Vec::new() };
        let reply = Reply::Txn(TxnReply { revision, succeeded, responses });
        example.op(Ask::Write(Write::txn(txn)), send, send + 2 * MS, Some(Ok(Answer::Applied(reply))));
    }

    /// The holder, then a waiter, and an increment by the holder.
    fn a_held_lock() -> Example {
        let mut example = Example::new();
        example.put(SEC, "lock/7", "a", 0);
        example.put(2 * SEC, "lock/8", "b", 0);
        write(&mut example, 3 * SEC, 7, 2, "1 x", true);
        example.is_good();
        example
    }

    #[test]
    fn a_lost_increment_is_found() {
        let mut example = a_held_lock();
        write(&mut example, 4 * SEC, 7, 2, "2 x", true);
        example.is_good();
        write(&mut example, 5 * SEC, 7, 2, "2 y", true);
        example.breaks(PROMISE);
    }

    #[test]
    fn a_write_without_the_lock_is_found() {
        let mut example = a_held_lock();
        write(&mut example, 4 * SEC, 8, 3, "2 x", true);
        example.breaks(PROMISE);
    }

    #[test]
    fn a_refusal_of_the_holder_is_found() {
        let mut example = a_held_lock();
        write(&mut example, 4 * SEC, 9, 1, "2 x", false);
        example.is_good();
        write(&mut example, 5 * SEC, 7, 5, "2 y", false);
        example.breaks(PROMISE);
    }
}
