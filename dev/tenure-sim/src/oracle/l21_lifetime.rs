//! L21: No lease outlives its lifetime, however often it is renewed.

use super::l2_bounded_lateness::latest;
use super::{Evidence, Report, broken};

const PROMISE: &str = "L21";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    let history = evidence.history;
    for (life, lease) in history.leases.iter().filter(|(_, lease)| !lease.details.lifetime.is_zero()) {
        let end = lease.end.map_or(history.end, |end| end.at);
        let lifetime = lease.details.lifetime;
        if end > latest(evidence, lease.granted, end, lifetime.0) {
            let granted = lease.granted;
            let what = format!("{life:?}, granted at {granted} for {lifetime} at most, lived until {end}");
            broken(report, PROMISE, what);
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
    fn a_lease_that_renewals_keep_alive_is_found() {
        let mut example = Example::new();
        example.grant(SEC, 7, 2 * SEC);
        example.history.leases.get_mut(&life(7)).expect("it was granted").details.lifetime = Nanos(5 * SEC);
        for n in 2..10 {
            example.renew(n * SEC, 7, Some(2 * SEC));
        }
        example.ends(12 * SEC, 7, &[]);
        example.breaks(PROMISE);
    }

    #[test]
    fn a_lease_that_ends_with_its_lifetime_is_good() {
        let mut example = Example::new();
        example.grant(SEC, 7, 2 * SEC);
        example.history.leases.get_mut(&life(7)).expect("it was granted").details.lifetime = Nanos(5 * SEC);
        example.renew(3 * SEC, 7, Some(2 * SEC));
        example.renew(5 * SEC, 7, Some(SEC));
        example.ends(6 * SEC, 7, &[]);
        example.is_good();
    }
}
