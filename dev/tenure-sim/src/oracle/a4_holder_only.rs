//! A4: A renewal without the secret of a holder-only lease does not renew it.

use tenure_replica::effect::Answer;

use super::{Evidence, Report, broken};
use crate::history::Ask;

const PROMISE: &str = "A4";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    for op in &evidence.history.ops {
        if let (Ask::RenewWithoutSecret(_), Some((_, Answer::Renewed(renewed)))) = (&op.ask, op.ok())
            && renewed.iter().any(|renewed| renewed.remaining.is_some())
        {
            broken(report, PROMISE, format!("it was renewed without its secret: {op:?}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use tenure_state::applied::Renewed;
    use tenure_state::ids::{LeaseId, Nanos};

    use super::super::example::Example;
    use super::*;
    use crate::clock::SEC;

    #[test]
    fn a_renewal_by_a_stranger_is_found() {
        let answered = |remaining| {
            let id = LeaseId(7);
            let mut example = Example::new();
            let answer = Answer::Renewed(vec![Renewed { id, remaining, is_whole: false }]);
            example.op(Ask::RenewWithoutSecret(id), SEC, 2 * SEC, Some(Ok(answer)));
            example
        };
        answered(None).is_good();
        answered(Some(Nanos(SEC))).breaks(PROMISE);
    }
}
