//! L7: By their own clocks, two clients never hold a lock at the same time.

use super::{Evidence, Report, broken};

const PROMISE: &str = "L7";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    let mut holds = evidence.history.lock_holds.iter();
    let Some(mut longest) = holds.next() else { return };
    for hold in holds {
        if hold.from < longest.until {
            let overlap = (longest.until.min(hold.until).saturating_sub(hold.from)) as f64 / 1e6;
            broken(report, PROMISE, format!("{hold:?} overlaps {longest:?} by {overlap} ms"));
        }
        if hold.until > longest.until {
            longest = hold;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::example::Example;
    use super::*;
    use crate::clock::SEC;

    #[test]
    fn two_holders_at_once_are_found() {
        let mut example = Example::new();
        example.holds(5, SEC, 3 * SEC);
        example.holds(6, 3 * SEC, 9 * SEC);
        example.holds(7, 9 * SEC, 10 * SEC);
        example.is_good();
        example.holds(8, 10 * SEC - 1, 11 * SEC);
        example.breaks(PROMISE);
    }
}
