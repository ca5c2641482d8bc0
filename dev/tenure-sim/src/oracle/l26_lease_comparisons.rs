//! L26: The comparison of a lease holds if the lease has more than the given time left when the transaction is applied, and otherwise not.

use tenure_replica::effect::Answer;
use tenure_state::applied::Reply;
use tenure_state::command::Write;

use super::{Evidence, Report, Said, Told, broken};
use crate::clock::MS;
use crate::history::{Ask, History, LeaseLife, Op};

const PROMISE: &str = "L26";

/// For the rates of clocks, in parts of the time that has passed.
const DRIFT_PARTS: u64 = 500;
/// For the rounding of milliseconds.
const SLACK: u64 = 2 * MS;

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    for op in &evidence.history.ops {
        let (Ask::Write(Write::Txn(txn)), Some((_, Answer::Applied(Reply::Txn(reply)))), Some(recv)) =
            (&op.ask, op.ok(), op.recv)
        else {
            continue;
        };
        let Some((id, ms)) = txn.compare.first().and_then(|compare| compare.lease()) else { continue };
        let life = LeaseLife { id, nth: op.nth };
        let needed = ms.unsigned_abs() * MS;
        let told: Vec<_> =
            evidence.told.get(&life).into_iter().flatten().filter(|told| told.send < recv).collect();
        let is_wrong = if reply.succeeded {
            left_at_most(evidence.history, life, op).is_some_and(|left| left <= needed)
        } else {
            left_at_least(&told, op) > needed + SLACK && !evidence.is_voluntary(life, recv)
        };
        if is_wrong {
            broken(report, PROMISE, format!("after {:?}, the comparison is wrong: {op:?}", told.last()));
        }
    }
}

/// By the renewals that were answered before the transaction.
fn left_at_least(told: &[&Told], txn: &Op) -> u64 {
    let left = |told: &&Told| match told.what {
        Said::Acked(ttl) if told.recv <= txn.send => {
            let passed = txn.recv?.saturating_sub(told.send);
            Some(ttl.0.saturating_sub(passed + passed / DRIFT_PARTS))
        }
        _ => None,
    };
    told.iter().filter_map(left).max().unwrap_or(0)
}

/// By the last renewal that was applied. `None` if a new leader may have extended the lease.
fn left_at_most(history: &History, life: LeaseLife, txn: &Op) -> Option<u64> {
    let lease = history.leases.get(&life)?;
    let recv = txn.recv?;
    let renewed = lease.renewals.iter().copied().rfind(|at| *at <= recv).unwrap_or(lease.granted);
    if history.take_overs.iter().any(|at| (renewed..=recv).contains(at)) {
        return None;
    }
    let ttl = lease.ttl_max.0;
    let passed = txn.send.saturating_sub(renewed + history.any_outage(renewed, recv));
    Some((ttl + SLACK).saturating_sub(passed - passed / DRIFT_PARTS))
}

#[cfg(test)]
mod tests {
    use tenure_state::applied::TxnReply;
    use tenure_state::command::{Compare, Txn};
    use tenure_state::ids::{LeaseId, Revision};

    use super::super::example::Example;
    use super::*;
    use crate::clock::SEC;

    #[test]
    fn a_wrong_result_is_found() {
        // About 2 s are left.
        let compared = |ms, succeeded| {
            let mut example = Example::new();
            example.grant(SEC, 7, 3 * SEC);
            example.ends(4 * SEC + 2 * MS, 7, &[]);
            let txn =
                Txn { compare: vec![Compare::of_lease(LeaseId(7), ms)], success: vec![], failure: vec![] };
            let reply = Reply::Txn(TxnReply { revision: Revision(1), succeeded, responses: Vec::new() });
            example.op(Ask::Write(Write::txn(txn)), 2 * SEC, 2 * SEC + MS, Some(Ok(Answer::Applied(reply))));
            example
        };
        compared(1900, true).is_good();
        compared(2100, false).is_good();
        compared(1900, false).breaks(PROMISE);
        compared(2100, true).breaks(PROMISE);
    }
}
