//! L9: Once a client sees that a lease is gone, it stays gone.

use super::{Evidence, Report, Said, broken};

const PROMISE: &str = "L9";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    for (life, told) in &evidence.told {
        // Before its grant, a lease may be missing.
        let first_acked =
            told.iter().filter(|said| matches!(said.what, Said::Acked(_))).map(|said| said.recv);
        let granted = evidence.history.leases.contains_key(life).then(|| first_acked.min()).flatten();
        let mut gone = u64::MAX;
        for said in told {
            match said.what {
                Said::Gone | Said::Revoked { .. } if granted.is_some_and(|granted| granted < said.send) => {
                    gone = gone.min(said.recv);
                }
                Said::Acked(_) | Said::Left(_) if said.send > gone => {
                    broken(report, PROMISE, format!("{life:?} was gone by {gone}, then {said:?}"));
                }
                _ => {}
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
    fn a_lease_that_comes_back_is_found() {
        let mut example = Example::new();
        example.grant(SEC, 7, SEC);
        example.ends(2 * SEC, 7, &[]);
        example.time_to_live(3 * SEC, 7, None);
        example.is_good();
        example.time_to_live(4 * SEC, 7, Some(SEC));
        example.breaks(PROMISE);
    }
}
