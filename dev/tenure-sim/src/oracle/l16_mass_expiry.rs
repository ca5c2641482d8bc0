//! L16: Very many leases that are due together expire in bounded time, while others can still be renewed.

use tenure_replica::effect::Answer;
use tenure_state::ids::LeaseId;

use super::l2_bounded_lateness::latest;
use super::{Evidence, Report, broken};
use crate::clock::SEC;
use crate::history::Ask;

const PROMISE: &str = "L16";
/// At least this many leases expire in a second.
const RATE: u64 = 5_000;

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    let history = evidence.history;
    for mass in &history.masses {
        let count = mass.all.len() as u64;
        for life in mass.all.iter().filter(|life| !mass.survivors.contains(life)) {
            let Some(lease) = history.leases.get(life) else { continue };
            let end = lease.end.map_or(history.end, |end| end.at);
            let from = mass.given_up.max(lease.renewed);
            let bound = latest(evidence, from, end, lease.span()) + count * SEC / RATE;
            if end > bound {
                broken(report, PROMISE, format!("{life:?}, one of {count}, ended at {end}, due by {bound}"));
            }
        }
        // If a renewal arrives in time, its lease must not be gone.
        let Some(first) = mass.survivors.first() else { continue };
        // When the last successful renewal was sent, and which leases were alive.
        let mut before: Option<(u64, Vec<LeaseId>)> = None;
        for op in &history.ops {
            let (Ask::Renew(ids), Some((_, Answer::Renewed(renewed)))) = (&op.ask, op.ok()) else {
                continue;
            };
            if ids.first() != Some(&first.id) {
                continue;
            }
            let ttl = history.leases.get(first).map_or(0, |lease| lease.ttl.0);
            // Only renewals that arrived in time count.
            let recv = op.recv.unwrap_or(history.end);
            let got_there = !history.is_unwell(op.member, op.send, recv);
            if let Some((sent, alive)) = &before
                && op.send < sent + ttl / 2
                && got_there
                && renewed.iter().any(|renewed| renewed.remaining.is_none() && alive.contains(&renewed.id))
            {
                let text = format!("a renewal in time, sent at {}, found a lease gone", op.send);
                broken(report, PROMISE, text);
            }
            let alive = renewed.iter().filter(|renewed| renewed.remaining.is_some());
            before = Some((op.send, alive.map(|renewed| renewed.id).collect()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::example::{Example, life};
    use super::*;
    use crate::history::Mass;

    fn masses() -> Example {
        let mut example = Example::new();
        for id in 1..=4 {
            example.grant(SEC, id, 2 * SEC);
        }
        for id in 2..=4 {
            example.ends(3 * SEC + SEC / 10, id, &[]);
        }
        example.renew(2 * SEC, 1, Some(2 * SEC));
        example.history.masses.push(Mass {
            all: (1..=4).map(life).collect(),
            survivors: vec![life(1)],
            given_up: SEC,
        });
        example.ends(4 * SEC + SEC / 10, 1, &[]);
        example
    }

    #[test]
    fn one_that_is_left_over_is_found() {
        let mut example = masses();
        example.is_good();
        example.ends(9 * SEC, 4, &[]);
        example.breaks(PROMISE);
    }

    #[test]
    fn a_survivor_that_is_starved_is_found() {
        let mut example = masses();
        example.renew(2 * SEC + SEC / 2, 1, None);
        example.breaks(PROMISE);
    }

    #[test]
    fn a_lease_that_was_gone_before_is_not_starved_again() {
        let mut example = masses();
        // The lease was gone two seconds after its renewal, which is too late. The next renewal soon afterwards finds the same.
        example.renew(4 * SEC + SEC / 2, 1, None);
        example.renew(4 * SEC + SEC, 1, None);
        assert!(example.report().iter().all(|violation| violation.promise != PROMISE));
    }
}
