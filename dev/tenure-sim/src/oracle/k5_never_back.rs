//! K5: Revisions never go back or fork.

use super::{Evidence, Report, broken};
use crate::history::Finding;

const PROMISE: &str = "K5";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    for finding in &evidence.history.findings {
        if let Finding::Fork { revision, what } = finding {
            broken(report, PROMISE, format!("revision {revision} is two things: {what}"));
        }
    }
    // A restarted member may return a past state for serializable reads. A member also answers a confirmation on its own.
    let sure =
        evidence.history.ops.iter().enumerate().filter(|(_, op)| op.ok().is_some() && !op.ask.is_local());
    let mut by_recv = Vec::new();
    let mut by_send = Vec::new();
    for (index, op) in sure {
        let (header, _) = op.ok().expect("only those were kept");
        by_recv.push((op.recv.unwrap_or(u64::MAX), header.revision.0));
        // Such a renewal has the revision that its member has reached. K8 checks that.
        if !evidence.history.renewed_ahead.contains(&index) {
            by_send.push((op.send, header.revision.0));
        }
    }
    by_recv.sort_unstable();
    by_send.sort_unstable();
    let mut seen = 0;
    let mut answered = by_recv.into_iter().peekable();
    for (send, revision) in by_send {
        while let Some((_, before)) = answered.next_if(|(at, _)| *at < send) {
            seen = seen.max(before);
        }
        if revision < seen {
            broken(report, PROMISE, format!("a header says {revision} after {seen}, sent at {send}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use tenure_state::ids::Revision;

    use super::super::example::Example;
    use super::*;
    use crate::clock::SEC;

    #[test]
    fn going_back_is_found() {
        let mut example = Example::new();
        example.put(SEC, "a", "1", 0);
        example.put(2 * SEC, "b", "2", 0);
        example.is_good();
        example.history.ops[1].answer.as_mut().expect("it was answered").0.revision = Revision(1);
        example.breaks(PROMISE);
    }

    #[test]
    fn a_fork_is_found() {
        let mut example = Example::new();
        example.history.findings.push(Finding::Fork { revision: 7, what: "a put and a delete".into() });
        example.breaks(PROMISE);
    }
}
