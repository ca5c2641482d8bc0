//! L2: After its last renewal, a lease expires within its TTL and its grace period, plus the duration of outages, plus a limited time for
//! changes of leader.

use super::{Evidence, Report, Said, broken};
use crate::clock::{MS, SEC, longest};
use crate::history::{LeaseLife, Outage};

const PROMISE: &str = "L2";
/// The time for a lease step to be stamped, batched and committed, with one voter and a slow disk.
const B: u64 = 1500 * MS;
/// After each outage, the log first catches up.
const CATCH_UP: u64 = 300 * MS;

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    by_the_lease_clock(evidence, report);
    let history = evidence.history;
    for (life, lease) in &history.leases {
        let end = lease.end.map_or(history.end, |end| end.at);
        let Some(last) = last_renewal(evidence, *life) else { continue };
        let bound = latest(evidence, last, end, lease.span());
        if end > bound {
            let late = (end - bound) as f64 / 1e6;
            let what =
                format!("{life:?} of {}, renewed by {last}, ended at {end}: {late} ms late", lease.ttl);
            broken(report, PROMISE, what);
        }
    }
}

/// The lease clock stops in outages, so they are no excuse here. This finds leases that stay although steps are committed.
fn by_the_lease_clock(evidence: &Evidence<'_>, report: &mut Report) {
    let history = evidence.history;
    for (life, lease) in history.leases.iter().filter(|(_, lease)| lease.is_independent()) {
        let end = lease.end.map_or(history.end, |end| end.at);
        let before = &history.stamps[..history.stamps.partition_point(|stamp| stamp.at <= end)];
        let Some(stamp) = before.last() else { continue };
        let take_overs = history.take_overs.iter().filter(|at| (lease.renewed..=end).contains(*at)).count();
        let extended = lease.ttl_max.min(history.grace).0 * if take_overs > 0 { 3 } else { 0 };
        // Without leases, no step stops the clock. So a grant that commits slowly can be overdue before the first step sees it.
        let Some(first) = before.get(before.partition_point(|stamp| stamp.at < lease.renewed)) else {
            continue;
        };
        let due = ((lease.base + lease.details.grace).0 + extended).max(first.clock.0);
        let overdue = stamp.clock.0.saturating_sub(due);
        if overdue > B {
            let what = format!("{life:?} ended at {end}, {} ms overdue by the lease clock", overdue / MS);
            broken(report, PROMISE, what);
        }
    }
}

/// The latest time at which the lease may have been granted or renewed.
pub fn last_renewal(evidence: &Evidence<'_>, life: LeaseLife) -> Option<u64> {
    let lease = evidence.history.leases.get(&life)?;
    let end = lease.end.map_or(evidence.history.end, |end| end.at);
    let renewals = evidence.told.get(&life)?.iter().filter(|said| said.send <= end);
    renewals
        .filter_map(|said| match said.what {
            Said::Acked(_) => Some(said.recv.min(end)),
            // Only the simulator knows when the request was executed.
            Said::MaybeAcked => Some(said.send.max(lease.renewed)),
            _ => None,
        })
        .max()
}

/// The time by which a lease must have ended if it could exist for `span` from `from` on. Ignores everything after `until`.
pub fn latest(evidence: &Evidence<'_>, from: u64, until: u64, span: u64) -> u64 {
    let history = evidence.history;
    let take_overs = history.take_overs.iter().filter(|at| (from..=until).contains(*at)).count() as u64;
    let grace = span.min(history.grace.0);
    // Outages that started shortly before count too.
    let since = from.saturating_sub(SEC);
    // The end of a crash is known exactly. After other outages, the log first catches up.
    let outages = history.outages.iter().filter(|(start, end, kind)| {
        *start < until && *end > since && !matches!(kind, Outage::Down | Outage::Unstamped)
    });
    from + longest(span)
        + B
        + history.any_outage(since, until)
        + CATCH_UP * outages.count() as u64
        + (grace * take_overs).min(3 * grace)
}

#[cfg(test)]
mod tests {
    use tenure_state::ids::Nanos;

    use super::super::example::Example;
    use super::*;
    use crate::history::Stamp;

    #[test]
    fn a_late_end_is_found() {
        let mut example = Example::new();
        example.grant(SEC, 7, 2 * SEC);
        example.ends(3500 * MS, 7, &[]);
        example.is_good();
        example.ends(6 * SEC, 7, &[]);
        example.breaks(PROMISE);
        example.history.outages.push((2 * SEC, 5 * SEC, Outage::Paused));
        example.is_good();
    }

    #[test]
    fn a_lease_that_is_long_overdue_by_the_lease_clock_is_found_despite_outages() {
        let mut example = Example::new();
        example.grant(SEC, 7, 2 * SEC);
        example.history.leases.values_mut().for_each(|lease| lease.base = Nanos(3 * SEC));
        example.ends(6 * SEC, 7, &[]);
        example.history.outages.push((2 * SEC, 5 * SEC, Outage::DiskStalled));
        example.history.stamps = [2, 4].map(|at| Stamp { at: at * SEC, clock: Nanos(at * SEC) }).into();
        example.is_good();
        example.history.stamps[1] = Stamp { at: 5 * SEC, clock: Nanos(5 * SEC) };
        example.breaks(PROMISE);
    }

    #[test]
    fn a_lease_that_take_overs_keep_alive_is_found() {
        let mut example = Example::new();
        example.grant(SEC, 7, SEC);
        example.history.take_overs.extend((2..20).map(|n| n * SEC / 2));
        example.ends(10 * SEC, 7, &[]);
        example.breaks(PROMISE);
    }
}
