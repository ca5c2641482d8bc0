//! L28: A renewal waits for others no longer than its client allows.

use super::{Evidence, Report, broken};
use crate::history::Finding;

const PROMISE: &str = "L28";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    for finding in &evidence.history.findings {
        if let Finding::RenewalDelayed { member, excess } = finding {
            broken(
                report,
                PROMISE,
                format!("member {member:x} exceeded the stated delay of a renewal by {excess}"),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use tenure_state::ids::Nanos;

    use super::super::example::Example;
    use super::*;

    #[test]
    fn a_renewal_that_waits_too_long_is_found() {
        let mut example = Example::new();
        example.is_good();
        example.history.findings.push(Finding::RenewalDelayed { member: 1, excess: Nanos(1) });
        example.breaks(PROMISE);
    }
}
