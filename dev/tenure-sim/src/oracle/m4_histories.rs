//! M4: Two histories never mix, and empty members neither replace nor hide the data that another member still has.

use super::{Report, broken};
use crate::history::{Finding, History};

const PROMISE: &str = "M4";

pub fn check(history: &History, report: &mut Report) {
    for finding in &history.findings {
        if let Finding::HistoryLost { member, what } = finding {
            broken(report, PROMISE, format!("member {member} {what}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::check_after_data_loss;
    use super::*;

    #[test]
    fn a_member_that_mixes_the_histories_is_found() {
        let mut history = History::default();
        assert_eq!(check_after_data_loss(&history), []);
        history.findings.push(Finding::HistoryLost { member: 1, what: "wrote to its log" });
        assert_eq!(check_after_data_loss(&history)[0].promise, PROMISE);
    }
}
