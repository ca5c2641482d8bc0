//! K8: The header of a response has the revision of the state that the response describes. Leases show this: at the revision in the header,
//! a live lease still has its keys, and an ended one has none.

use super::{Evidence, Report, Said, broken};

const PROMISE: &str = "K8";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    for (life, told) in &evidence.told {
        let end = evidence.history.leases.get(life).and_then(|lease| lease.end);
        let Some(ended) = end.and_then(|end| end.revision) else { continue };
        // Before this, the lease may be missing because it was not granted yet.
        let mut granted = u64::MAX;
        for said in told {
            let Some((header, _)) = evidence.history.ops[said.op].ok() else { continue };
            let is_right = match said.what {
                Said::Acked(_) | Said::Left(_) => {
                    granted = granted.min(said.recv);
                    header.revision.0 < ended
                }
                Said::Gone => header.revision.0 >= ended || said.send < granted,
                Said::Revoked { .. } | Said::MaybeAcked => true,
            };
            if !is_right {
                let at = header.revision;
                broken(report, PROMISE, format!("{life:?} ended at {ended}, and at {at} it was {said:?}"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tenure_state::ids::Revision;

    use super::super::example::Example;
    use super::*;
    use crate::clock::SEC;

    fn history() -> Example {
        let mut example = Example::new();
        example.grant(SEC, 7, 3 * SEC);
        example.put(SEC, "a", "1", 7);
        example.renew(2 * SEC, 7, Some(3 * SEC));
        example.ends(6 * SEC, 7, &["a"]);
        example.renew(7 * SEC, 7, None);
        example
    }

    fn say(example: &mut Example, op: usize, revision: i64) {
        let (header, _) = example.history.ops[op].answer.as_mut().expect("it was answered");
        header.revision = Revision(revision);
    }

    #[test]
    fn a_living_lease_at_the_revision_of_its_end_is_found() {
        let mut example = history();
        example.is_good();
        say(&mut example, 2, 3);
        example.breaks(PROMISE);
    }

    #[test]
    fn a_lease_that_is_gone_before_its_end_is_found() {
        let mut example = history();
        say(&mut example, 3, 2);
        example.breaks(PROMISE);
    }
}
