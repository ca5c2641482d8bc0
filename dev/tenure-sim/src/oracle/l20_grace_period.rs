//! L20: A lease with a grace period keeps its keys for that long after its TTL has run out. L2 checks that it does not keep them much longer.

use super::{Evidence, Report, Said, broken};
use crate::clock::shortest;

const PROMISE: &str = "L20";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    for (life, lease) in evidence.history.leases.iter().filter(|(_, lease)| lease.is_independent()) {
        let grace = lease.details.grace;
        let Some(end) = lease.end.filter(|end| !grace.is_zero() && !evidence.is_voluntary(*life, end.at))
        else {
            continue;
        };
        for said in evidence.told.get(life).into_iter().flatten() {
            let (Said::Acked(left) | Said::Left(left)) = said.what else { continue };
            // A late lease has no time left, and a part of its grace period is over.
            let is_late = left.is_zero();
            if !is_late && said.send <= end.at && end.at < said.send + shortest((left + grace).0) {
                let what =
                    format!("{life:?} ended at {}, within its grace period of {grace}: {said:?}", end.at);
                broken(report, PROMISE, what);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tenure_state::ids::Nanos;

    use super::super::example::{Example, life};
    use super::*;
    use crate::clock::SEC;

    #[test]
    fn an_end_within_the_grace_period_is_found() {
        let mut example = Example::new();
        example.grant(SEC, 7, 2 * SEC);
        example.history.leases.get_mut(&life(7)).expect("it was granted").details.grace = Nanos(3 * SEC);
        example.ends(6 * SEC, 7, &[]);
        example.is_good();
        example.ends(5 * SEC, 7, &[]);
        example.breaks(PROMISE);
        example.ends(10 * SEC, 7, &[]);
        example.breaks("L2");
    }
}
