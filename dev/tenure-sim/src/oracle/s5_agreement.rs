//! S5: A member whose state differs from the majority exits within seconds.

use super::{Evidence, Report, broken};
use crate::history::Finding;

const PROMISE: &str = "S5";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    for finding in &evidence.history.findings {
        if let Finding::DifferUnseen { applied } = finding {
            broken(report, PROMISE, format!("members differ at applied index {applied}, and all go on"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::example::Example;
    use super::*;

    #[test]
    fn members_that_differ_and_go_on_are_found() {
        let mut example = Example::new();
        example.is_good();
        example.history.findings.push(Finding::DifferUnseen { applied: 3 });
        example.breaks(PROMISE);
    }
}
