//! L4: No renewal is acknowledged if it was sent after the end of the lease.

use super::{Evidence, Report, Said, broken};

const PROMISE: &str = "L4";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    for (life, told) in &evidence.told {
        let Some(end) = evidence.history.leases.get(life).and_then(|lease| lease.end) else { continue };
        for said in told {
            if matches!(said.what, Said::Acked(left) if left.0 > 0) && said.send > end.at {
                broken(
                    report,
                    PROMISE,
                    format!("{life:?} ended at {}, acknowledged after: {said:?}", end.at),
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::example::Example;
    use super::*;
    use crate::clock::SEC;

    #[test]
    fn an_acknowledgement_after_the_end_is_found() {
        let mut example = Example::new();
        example.grant(SEC, 7, SEC);
        example.ends(2 * SEC, 7, &[]);
        example.renew(3 * SEC, 7, None);
        example.is_good();
        example.renew(4 * SEC, 7, Some(SEC));
        example.breaks(PROMISE);
    }
}
