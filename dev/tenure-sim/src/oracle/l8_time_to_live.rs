//! L8: The reported remaining time of a lease is never too high, and never more than its TTL.

use super::{Evidence, Report, Said, broken};
use crate::clock::shortest;

const PROMISE: &str = "L8";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    for (life, told) in &evidence.told {
        let Some(lease) = evidence.history.leases.get(life) else { continue };
        for said in told {
            let (Said::Left(left) | Said::Acked(left)) = said.what else { continue };
            if left > lease.ttl_max && !lease.is_untimed() {
                broken(report, PROMISE, format!("{left} left of {} for {life:?}: {said:?}", lease.ttl_max));
            }
            let is_read = matches!(said.what, Said::Left(_));
            if let Some(end) = lease.end.filter(|end| is_read && said.send <= end.at)
                && end.at < said.send + shortest(left.0)
                && !evidence.is_voluntary(*life, end.at)
            {
                broken(report, PROMISE, format!("{life:?} ended at {}, after {said:?}", end.at));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::example::Example;
    use super::*;
    use crate::clock::{MS, SEC};

    #[test]
    fn too_much_is_found() {
        let mut example = Example::new();
        example.grant(SEC, 7, 3 * SEC);
        example.time_to_live(2 * SEC, 7, Some(2 * SEC));
        example.ends(4002 * MS, 7, &[]);
        example.is_good();
        example.time_to_live(3 * SEC, 7, Some(2 * SEC));
        example.breaks(PROMISE);
    }

    #[test]
    fn more_than_the_ttl_is_found() {
        let mut example = Example::new();
        example.grant(SEC, 7, 300 * SEC);
        example.time_to_live(2 * SEC, 7, Some(301 * SEC));
        example.breaks(PROMISE);
    }
}
