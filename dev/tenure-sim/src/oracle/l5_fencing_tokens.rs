//! L5: Fencing tokens increase from holder to holder of a resource.

use super::{Evidence, Report, broken};

const PROMISE: &str = "L5";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    for (resource, holds) in &evidence.holds {
        for pair in holds.windows(2) {
            if pair[1].token <= pair[0].token {
                broken(report, PROMISE, format!("{:?} held {resource:?} after {:?}", pair[1], pair[0]));
            }
        }
    }
    // What the holders themselves use.
    for pair in evidence.history.lock_holds.windows(2) {
        if pair[1].token <= pair[0].token {
            broken(report, PROMISE, format!("{:?} held the lock after {:?}", pair[1], pair[0]));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::example::Example;
    use super::*;
    use crate::clock::SEC;

    #[test]
    fn two_holders_with_the_same_token_are_found() {
        let mut example = Example::new();
        example.grant_on(SEC, 7, "r", false);
        example.grant_on(2 * SEC, 8, "r", false);
        example.ends(12 * SEC, 7, &["r/7"]);
        example.ends(13 * SEC, 8, &["r/8"]);
        example.is_good();
        example.written(20 * SEC, &[("r/9", Some("a"), 9), ("r/a", Some("b"), 10)]);
        example.ends(30 * SEC, 9, &["r/9"]);
        example.breaks(PROMISE);
    }

    #[test]
    fn a_client_with_a_lower_token_is_found() {
        let mut example = Example::new();
        example.holds(5, SEC, 2 * SEC);
        example.holds(6, 2 * SEC, 3 * SEC);
        example.is_good();
        example.holds(6, 3 * SEC, 4 * SEC);
        example.breaks(PROMISE);
    }
}
