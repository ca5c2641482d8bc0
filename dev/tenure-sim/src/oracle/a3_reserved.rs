//! A3: Only its user and `root` renew or revoke a reserved lease.

use super::{Evidence, Report, Said, broken};

const PROMISE: &str = "A3";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    let history = evidence.history;
    for (life, lease) in history.leases.iter().filter(|(_, lease)| lease.details.reserved) {
        for told in evidence.told.get(life).into_iter().flatten() {
            let op = &history.ops[told.op];
            // All other clients are `root`.
            if let Some(user) = history.users.get(&op.client)
                && *user != lease.details.user
                && matches!(told.what, Said::Acked(_) | Said::Revoked { .. })
            {
                broken(report, PROMISE, format!("{user} changed a lease of {}: {op:?}", lease.details.user));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::example::{Example, life};
    use super::*;
    use crate::clock::SEC;

    #[test]
    fn a_renewal_by_another_user_is_found() {
        let mut example = Example::new();
        example.history.users.extend([(0, "ann"), (1, "bob")]);
        example.grant(SEC, 7, 600 * SEC);
        let details = &mut example.history.leases.get_mut(&life(7)).expect("it was granted").details;
        details.user = "ann".to_owned();
        details.reserved = true;
        example.renew(2 * SEC, 7, Some(600 * SEC));
        assert!(example.report().iter().all(|violation| violation.promise != PROMISE));
        example.history.ops.last_mut().expect("the renewal").client = 1;
        example.breaks(PROMISE);
    }
}
