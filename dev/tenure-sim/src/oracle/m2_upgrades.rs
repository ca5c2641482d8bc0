//! M2: While members keep the old format of entries to allow a downgrade, no log gets an entry that the previous version cannot read.

use super::{Evidence, Report, broken};
use crate::history::Finding;

const PROMISE: &str = "M2";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    for finding in &evidence.history.findings {
        if let Finding::FormatTooNew { index } = finding {
            broken(report, PROMISE, format!("the previous version cannot read entry {index}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::example::Example;
    use super::*;

    #[test]
    fn an_entry_of_a_newer_format_is_found() {
        let mut example = Example::new();
        example.is_good();
        example.history.findings.push(Finding::FormatTooNew { index: 7 });
        example.breaks(PROMISE);
    }
}
