//! L14: Changes of leader do not keep leases alive forever. Without other faults, they extend a lease by at most three failover allowances
//! (`--lease-grace`) after its last renewal.

use super::l2_bounded_lateness::{last_renewal, latest};
use super::{Evidence, Report, broken};

const PROMISE: &str = "L14";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    let history = evidence.history;
    if !history.is_cluster || !history.transfers_only {
        return;
    }
    for (life, lease) in &history.leases {
        let Some(last) = last_renewal(evidence, *life) else { continue };
        let end = lease.end.map_or(history.end, |end| end.at);
        if end > latest(evidence, last, end, lease.span()) {
            let what = format!("{life:?} of {}, renewed by {last}, lived until {end}", lease.ttl);
            broken(report, PROMISE, what);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::example::Example;
    use super::*;
    use crate::clock::{MS, SEC};

    #[test]
    fn a_lease_that_every_change_of_leader_prolongs_is_found() {
        let mut example = Example::new();
        example.history.is_cluster = true;
        example.history.transfers_only = true;
        example.history.take_overs = (1..100).map(|n| SEC + n * 200 * MS).collect();
        example.grant(SEC, 7, 3 * SEC);
        example.ends(7 * SEC, 7, &[]);
        example.is_good();
        example.ends(20 * SEC, 7, &[]);
        example.breaks(PROMISE);
    }
}
