//! L15: A member that cannot commit acknowledges nothing, and soon returns an error.

use super::{Evidence, Report, broken};
use crate::clock::MS;

const PROMISE: &str = "L15";
/// In addition to two election timeouts: one until the leader notices that it cannot commit, and one for the request.
const SLACK: u64 = 500 * MS;

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    let history = evidence.history;
    let timeout = 2 * history.election_timeout + SLACK;
    let asked = |member: u64, from: u64| {
        history.ops.iter().filter(move |op| op.member == member && op.send >= from && !op.ask.is_local())
    };
    for (member, from, until) in history.isolated.iter().chain(&history.outnumbered) {
        for op in
            asked(*member, *from).filter(|op| op.ok().is_some() && op.recv.is_some_and(|recv| recv < *until))
        {
            let what =
                format!("member {member:x} without a quorum from {from} to {until} acknowledged {op:?}");
            broken(report, PROMISE, what);
        }
    }
    for (member, from, until) in &history.isolated {
        for op in asked(*member, *from) {
            let recv = op.recv.unwrap_or(u64::MAX);
            let due = op.send + timeout;
            let is_long = op.send >= from + timeout && due < *until;
            let ran = !history.paused.iter().any(|(paused, start, end)| {
                paused == member && *start < due && *end > op.send.saturating_sub(timeout)
            });
            if is_long && recv > due && ran {
                let what = format!("member {member:x} alone from {from} to {until} said nothing to {op:?}");
                broken(report, PROMISE, what);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::example::Example;
    use super::*;
    use crate::clock::{MS, SEC};
    use crate::history::Ask;

    #[test]
    fn an_answer_of_a_member_that_is_alone_is_found() {
        let mut example = Example::new();
        example.grant(SEC, 7, 30 * SEC);
        example.ends(31 * SEC + 100 * MS, 7, &[]);
        example.history.isolated.push((0, 3 * SEC, 9 * SEC));
        example.is_good();
        example.renew(4 * SEC, 7, Some(30 * SEC));
        example.breaks(PROMISE);
    }

    #[test]
    fn a_member_that_is_alone_and_keeps_silent_is_found() {
        let mut example = Example::new();
        example.history.election_timeout = SEC;
        example.history.isolated.push((0, 3 * SEC, 20 * SEC));
        example.op(Ask::Renew(Vec::new()), 6 * SEC, 8 * SEC, None);
        example.is_good();
        example.op(Ask::Renew(Vec::new()), 6 * SEC, 14 * SEC, None);
        example.breaks(PROMISE);
    }
}
