//! L13: A client keeps its lease if it renews in time through a healthy member of a cluster that can commit. After a change of leader, the
//! failover allowance gives it time to find the new one.

use super::{Evidence, Report, Said, broken};
use crate::clock::{MS, shortest};
use crate::history::{Ask, Lease};

const PROMISE: &str = "L13";
/// How long a renewal may take through two members, their disks and the network, in addition to a part of the TTL.
const WAY: u64 = 500 * MS;
/// The time for a lease step to commit, and one more turn.
const LAST_MOMENTS: u64 = 280 * MS;
/// After an outage, members first catch up.
const SETTLES: u64 = 500 * MS;

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    grace(evidence, report);
    let history = evidence.history;
    if !history.is_cluster {
        return;
    }
    for (life, told) in &evidence.told {
        let Some(lease) = history.leases.get(life).filter(|lease| lease.is_independent()) else { continue };
        let Some(end) = lease.end.filter(|end| !evidence.is_voluntary(*life, end.at)) else { continue };
        for said in told {
            let op = &history.ops[said.op];
            let renews = matches!(op.ask, Ask::Renew(_)) && !matches!(said.what, Said::Left(_));
            let by = said.send + WAY + lease.ttl.0 / 8;
            if !renews || end.at <= by || end.at >= said.send + shortest(lease.ttl.0) {
                continue;
            }
            // An abandoned request may never have arrived.
            if op.abandoned && said.recv < by {
                continue;
            }
            let since = said.send.saturating_sub(SETTLES);
            if history.any_outage(since, by) == 0 && !history.is_unwell(op.member, since, by) {
                let what = format!("{life:?} of {} ended at {} despite {said:?}", lease.ttl, end.at);
                broken(report, PROMISE, what);
            }
        }
    }
}

/// After the first take-over since the last renewal, a lease lives for its TTL or the failover allowance, whichever is shorter.
fn grace(evidence: &Evidence<'_>, report: &mut Report) {
    let history = evidence.history;
    // Writes rely on the TTL of a cache, so a take-over does not extend it.
    let is_extended = |lease: &Lease| lease.is_independent() && lease.details.cache_prefix.is_none();
    for (life, lease) in history.leases.iter().filter(|(_, lease)| is_extended(lease)) {
        let Some(end) = lease.end else { continue };
        let Some(take_over) = history.take_overs.iter().copied().find(|at| *at > lease.renewed) else {
            continue;
        };
        let span = shortest(lease.ttl.min(history.grace).0);
        // Take-overs extend a lease by at most three failover allowances. A deposed leader may have used up a part of them before.
        let span = span.min((3 * span).saturating_sub(LAST_MOMENTS));
        // If a request was executed long after it was sent, a part of the time had already passed.
        let asked = evidence.told.get(life).into_iter().flatten().map(|said| said.send);
        let asked = asked.filter(|send| *send <= lease.renewed).max();
        if asked.is_none_or(|asked| asked + span < lease.renewed) {
            continue;
        }
        if (take_over + 1..take_over + span).contains(&end.at) && !evidence.is_voluntary(*life, end.at) {
            let what = format!(
                "{life:?} of {}, renewed at {}, ended at {}, right after the take-over at {take_over}",
                lease.ttl, lease.renewed, end.at
            );
            broken(report, PROMISE, what);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::example::Example;
    use super::*;
    use crate::clock::SEC;

    #[test]
    fn a_renewal_in_time_that_saves_nothing_is_found() {
        let mut example = Example::new();
        example.history.is_cluster = true;
        example.grant(SEC, 7, 3 * SEC);
        example.ends(4 * SEC + SEC / 10, 7, &[]);
        example.renew(5 * SEC, 7, None);
        example.is_good();
        example.history.ops[1].send = 2 * SEC;
        example.history.ops[1].recv = Some(5 * SEC);
        example.breaks(PROMISE);
        example.history.unwell.push((0, 2 * SEC, 3 * SEC));
        example.is_good();
    }

    #[test]
    fn a_take_over_without_a_grace_is_found() {
        let mut example = Example::new();
        example.grant(SEC, 7, 3 * SEC);
        example.history.take_overs.push(4 * SEC);
        example.ends(4 * SEC + 800 * MS, 7, &[]);
        example.is_good();
        example.ends(4 * SEC + 600 * MS, 7, &[]);
        example.breaks(PROMISE);
    }
}
