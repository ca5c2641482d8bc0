//! K9: A slow disk delays a write, and does not fail it before its deadline. Only a single member is checked: in a cluster, other faults
//! can cause the same errors.

use tenure_replica::effect::Failure;
use tenure_state::command::Write;

use super::{Evidence, Report, broken};
use crate::clock::shortest;
use crate::history::Ask;

const PROMISE: &str = "K9";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    let history = evidence.history;
    if history.is_cluster {
        return;
    }
    for op in &history.ops {
        let writes = matches!(&op.ask, Ask::Write(write) if !matches!(write, Write::Renew(_)));
        let is_early = op.recv.is_some_and(|recv| recv < op.send + shortest(history.request_timeout));
        if writes && is_early && matches!(op.answer, Some((_, Err(Failure::TimedOut)))) {
            broken(report, PROMISE, format!("a write timed out before its deadline: {op:?}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use tenure_replica::effect::Header;
    use tenure_state::ids::{LeaseId, Revision};

    use super::super::example::Example;
    use super::*;
    use crate::clock::SEC;

    #[test]
    fn an_early_timeout_is_found() {
        let mut example = Example::new();
        example.history.request_timeout = 7 * SEC;
        example.op(Ask::Write(Write::Revoke { id: LeaseId(7) }), SEC, 8 * SEC, None);
        let header = Header { revision: Revision(1), term: 1 };
        example.history.ops[0].answer = Some((header, Err(Failure::TimedOut)));
        example.is_good();
        example.history.ops[0].recv = Some(2 * SEC);
        example.breaks(PROMISE);
    }
}
