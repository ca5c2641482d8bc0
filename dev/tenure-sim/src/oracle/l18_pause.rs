//! L18: If a member was paused, leases whose renewals wait in its socket do not expire because of the pause.

use super::{Evidence, Report, Said, broken};
use crate::clock::{MS, SEC, shortest};
use crate::history::{History, Lease, covered};

const PROMISE: &str = "L18";
/// Pauses up to this count for leases, including the 15 ms for which the process may have slept before.
const SHORT: u64 = 265 * MS;
/// How much of a longer pause may count.
const COUNTED: u64 = 30 * MS;
/// The time that a request takes to a member's socket.
const WAY: u64 = 10 * MS;
/// Between two pauses, a member must run for this long to read its sockets.
const RUNS: u64 = 10 * MS;

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    let history = evidence.history;
    for (life, told) in &evidence.told {
        let Some(end) = history.leases.get(life).and_then(|lease| lease.end) else { continue };
        let last = told.iter().filter(|said| said.recv <= end.at).rev().find_map(|said| match said.what {
            Said::Acked(left) => Some((said.send, left.0)),
            _ => None,
        });
        let Some((send, left)) = last else { continue };
        // A renewal that was sent before the end and answered after it, on a connection that did not break.
        let waits = told.iter().map(|said| (said, &history.ops[said.op])).find(|(said, op)| {
            let renews = matches!(said.what, Said::Acked(_) | Said::Gone | Said::MaybeAcked)
                && matches!(op.ask, crate::history::Ask::Renew(_));
            renews && said.send < end.at && said.recv > end.at && !op.abandoned
        });
        let Some((_, op)) = waits else { continue };
        // This applies only to renewals at the leader. At other members, the lease clock of the leader continues.
        let leader = history.leaders.iter().rev().find(|(at, _)| *at <= end.at);
        if history.is_cluster && leader.is_none_or(|(at, leader)| *at > send || *leader != op.member) {
            continue;
        }
        let pauses = history.pauses(op.member, send, end.at);
        if pauses.is_empty() || evidence.is_voluntary(*life, end.at) {
            continue;
        }
        let lost = pauses.iter().filter(|(from, to)| to - from > SHORT);
        let lost = covered(lost.map(|(from, to)| (from + COUNTED, *to)).collect(), send, end.at);
        let ran = end.at - send - lost;
        // No renewal extends a lifetime, and a lease ends with its ancestors.
        let is_over = evidence
            .lineage(*life)
            .iter()
            .any(|life| is_lifetime_over(history, &history.leases[life], end.at));
        let is_in_time = !is_over && op.send + WAY < send + shortest(left);
        if ran < shortest(left)
            || (is_in_time && could_read(&history.pauses(op.member, send.saturating_sub(SEC), end.at)))
        {
            let what = format!(
                "{life:?} had {left} ns left from {send} on, the member ran for {ran} of them, a renewal was sent at {}, and it ended at {}",
                op.send, end.at
            );
            broken(report, PROMISE, what);
        }
    }
}

fn is_lifetime_over(history: &History, lease: &Lease, at: u64) -> bool {
    let lifetime = lease.details.lifetime;
    let stamp = history.stamps.iter().rfind(|stamp| stamp.at <= at);
    !lifetime.is_zero() && stamp.is_some_and(|stamp| lease.granted_clock + lifetime <= stamp.clock)
}

/// Whether a member had time to read its sockets after each of these pauses.
fn could_read(pauses: &[(u64, u64)]) -> bool {
    pauses.windows(2).all(|pair| pair[0].1 + RUNS <= pair[1].0)
}

#[cfg(test)]
mod tests {
    use tenure_state::ids::Nanos;

    use super::super::example::Example;
    use super::*;
    use crate::history::{Outage, Stamp};

    /// A lease of 2 s that is granted at 1 s and ends at 6 s, a renewal that waits until then, and a pause from 2 to 4 s.
    fn example(renewed: u64) -> Example {
        let mut example = Example::new();
        example.grant(SEC, 7, 2 * SEC);
        example.ends(6 * SEC, 7, &[]);
        example.renew(renewed, 7, None);
        example.history.ops[1].recv = Some(6 * SEC + MS);
        example.history.paused.push((0, 2 * SEC, 4 * SEC));
        example.history.outages.push((2 * SEC, 4 * SEC, Outage::Paused));
        example
    }

    #[test]
    fn an_end_by_a_pause_is_found() {
        let mut example = example(5 * SEC);
        example.is_good();
        example.history.paused[0].2 = 6 * SEC - MS;
        example.breaks(PROMISE);
    }

    #[test]
    fn an_end_despite_a_renewal_in_the_socket_is_found() {
        example(2 * SEC).breaks(PROMISE);
    }

    #[test]
    fn a_lifetime_explains_an_end_only_if_it_is_over_by_the_lease_clock() {
        let mut example = example(2 * SEC);
        for lease in example.history.leases.values_mut() {
            (lease.granted_clock, lease.details.lifetime) = (Nanos(70 * SEC), Nanos(3 * SEC));
            lease.base = Nanos(72 * SEC);
        }
        example.history.stamps = vec![Stamp { at: 6 * SEC - MS, clock: Nanos(73 * SEC) }];
        example.is_good();
        example.history.stamps[0].clock = Nanos(73 * SEC - MS);
        example.breaks(PROMISE);
    }
}
