//! L17: The lease clock in the log never goes back, and never runs faster than true time, except for the deviation of a valid clock.

use super::{Evidence, Report, broken};
use crate::clock::RHO_PPM;
use crate::history::Finding;

const PROMISE: &str = "L17";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    for finding in &evidence.history.findings {
        if let Finding::ClockWentBack { before, after } = finding {
            broken(report, PROMISE, format!("the lease clock went from {before} back to {after}"));
        }
    }
    // How far the lease clock is ahead of the fastest valid clock must never grow.
    let mut least = i128::MAX;
    for stamp in &evidence.history.stamps {
        let allowed = i128::from(stamp.at) + i128::from(stamp.at) * i128::from(RHO_PPM) / 1_000_000;
        let ahead = i128::from(stamp.clock.0) - allowed;
        // Both clocks are rounded to nanoseconds.
        if ahead > least.saturating_add(1_000) {
            let fast = (ahead - least) as f64 / 1e6;
            broken(report, PROMISE, format!("the lease clock gained {fast} ms by {}", stamp.at));
        }
        least = least.min(ahead);
    }
}

#[cfg(test)]
mod tests {
    use tenure_state::ids::Nanos;

    use super::super::example::Example;
    use super::*;
    use crate::clock::{MS, SEC};
    use crate::history::Stamp;

    #[test]
    fn a_clock_that_is_too_fast_is_found() {
        let mut example = Example::new();
        example.history.stamps.push(Stamp { at: SEC, clock: Nanos(70 * SEC) });
        example.history.stamps.push(Stamp { at: 3 * SEC, clock: Nanos(72 * SEC) });
        example.is_good();
        example.history.stamps.push(Stamp { at: 4 * SEC, clock: Nanos(73 * SEC + 10 * MS) });
        example.breaks(PROMISE);
    }

    #[test]
    fn a_clock_that_goes_back_is_found() {
        let mut example = Example::new();
        let finding = Finding::ClockWentBack { before: Nanos(9), after: Nanos(8) };
        example.history.findings.push(finding);
        example.breaks(PROMISE);
    }
}
