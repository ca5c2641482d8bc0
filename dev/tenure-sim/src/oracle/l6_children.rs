//! L6: A child lease never outlives its parent. If it has no TTL, it does not expire earlier either.

use super::{Evidence, Report, broken};

const PROMISE: &str = "L6";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    for (life, lease) in evidence.history.leases.iter().filter(|(_, lease)| !lease.parent.is_none()) {
        let Some(parent) = evidence.lineage(*life).get(1).copied() else { continue };
        let parent_end = evidence.history.leases.get(&parent).and_then(|parent| parent.end);
        let outlives = parent_end.is_some_and(|parent| lease.end.is_none_or(|end| end.at > parent.at));
        let expires_early = lease.is_untimed()
            && lease.end.is_some_and(|end| {
                parent_end.is_none_or(|parent| end.at < parent.at)
                    && !evidence.history.may_be_revoked(*life, end.at)
            });
        if outlives || expires_early {
            let what = format!("{life:?} ended {:?}, its parent {parent:?} {parent_end:?}", lease.end);
            broken(report, PROMISE, what);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::example::{Example, life};
    use super::*;
    use crate::clock::SEC;

    #[test]
    fn a_child_that_lives_on_is_found() {
        let mut example = Example::new();
        example.grant(SEC, 7, SEC);
        example.grant(SEC, 8, SEC);
        example.history.leases.get_mut(&life(8)).expect("it was granted").parent = life(7).id;
        example.ends(2 * SEC + SEC / 10, 8, &[]);
        example.ends(2 * SEC + SEC / 10, 7, &[]);
        example.is_good();
        example.ends(2 * SEC + SEC / 5, 8, &[]);
        example.breaks(PROMISE);
    }

    #[test]
    fn a_child_without_a_ttl_that_expires_before_its_parent_is_found() {
        let mut example = Example::new();
        example.grant(SEC, 7, 200 * SEC);
        example.grant(SEC, 8, 0);
        example.history.leases.get_mut(&life(8)).expect("it was granted").parent = life(7).id;
        example.history.ops.pop();
        example.is_good();
        example.ends(2 * SEC, 8, &[]);
        example.breaks(PROMISE);
    }
}
