//! Observes how long members hold renewals back, for the check of L28. It looks at a member's plan after each turn, because faults can
//! delay the response for any time.

use tenure_replica::input::Pace;
use tenure_state::ids::Nanos;

use super::*;

/// The shortest delay that a client has stated in these inputs.
pub(super) fn shortest(inputs: &[Input]) -> Option<Nanos> {
    let stated = |input: &Input| match input.pace()? {
        Pace::Stated { delay_max } => Some(delay_max),
        _ => None,
    };
    inputs.iter().filter_map(stated).min()
}

impl World {
    /// Called after each turn, with the [`shortest`] delay of its inputs.
    pub(super) fn check_renewal_delays(&mut self, id: u64, stated: Option<Nanos>, effects: &[Effect]) {
        let h = self.h;
        let member = self.member(id);
        let now = member.clock.at(h);
        let Some(process) = &mut member.process else { return };
        let Some(doze) = process.replica.doze(now) else {
            process.renewals_due = None;
            return;
        };
        // A refused renewal does not wait, so its delay does not limit the others.
        let is_refusal =
            |effect: &Effect| matches!(effect, Effect::Answer { answer: Err(Failure::Refused(_)), .. });
        let due = stated.filter(|_| !effects.iter().any(is_refusal)).map(|delay| now + delay);
        process.renewals_due = process.renewals_due.into_iter().chain(due).min();
        if let Some(due) = process.renewals_due.take_if(|due| *due < doze.until) {
            self.history.findings.push(Finding::RenewalDelayed { member: id, excess: doze.until - due });
        }
    }
}
