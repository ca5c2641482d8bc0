//! K3: Requests are executed at most once. After an error, the outcome is unknown unless the error says that nothing was done.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Evidence, Report, broken, puts};

const PROMISE: &str = "K3";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    // In each run, each value is written only once.
    let mut written: BTreeMap<(&Bytes, &Bytes), Vec<i64>> = BTreeMap::new();
    for (revision, commit) in &evidence.history.commits {
        for record in commit.records.iter().filter(|record| !record.is_tombstone()) {
            written.entry((&record.key, record.value.inline())).or_default().push(*revision);
        }
    }
    for ((key, value), revisions) in &written {
        if revisions.len() > 1 {
            broken(report, PROMISE, format!("{value:?} was put on {key:?} at {revisions:?}"));
        }
    }
    for op in evidence.history.ops.iter().filter(|op| !op.may_have_happened()) {
        for (key, value) in puts(op) {
            if let Some(revisions) = written.get(&(&key, value)) {
                let answer = &op.answer;
                broken(
                    report,
                    PROMISE,
                    format!("{value:?} was answered {answer:?} and put at {revisions:?}"),
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tenure_replica::effect::Failure;

    use super::super::example::Example;
    use super::*;
    use crate::clock::SEC;

    #[test]
    fn a_put_that_happens_twice_is_found() {
        let mut example = Example::new();
        example.written(SEC, &[("a", Some("1"), 0)]);
        example.put_answered(SEC / 2, "a", "1", 0, None);
        example.is_good();
        example.written(2 * SEC, &[("a", Some("1"), 0)]);
        example.breaks(PROMISE);
    }

    #[test]
    fn a_put_that_was_refused_and_happened_is_found() {
        let mut example = Example::new();
        example.put(SEC, "a", "1", 0);
        let answer = example.history.ops[0].answer.as_mut().expect("it was answered");
        answer.1 = Err(Failure::TooManyRequests);
        example.breaks(PROMISE);
    }
}
