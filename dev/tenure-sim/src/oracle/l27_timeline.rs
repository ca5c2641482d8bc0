//! L27: All members record the same timeline. It has each time that a lease was late once, and no outage that did not happen.

use std::collections::BTreeSet;

use tenure_state::applied::{EndCause, EndedLease};
use tenure_state::timeline::EventKind;

use super::{Evidence, Report, broken};

const PROMISE: &str = "L27";

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    let history = evidence.history;
    let life = |lease: &EndedLease| (lease.terms.id, lease.granted_at);
    let mut late = BTreeSet::new();
    let mut position = Default::default();
    for (number, versions) in (1..).zip(history.timeline.values()) {
        let [event] = &versions[..] else {
            return broken(report, PROMISE, format!("members recorded different events: {versions:?}"));
        };
        let is_in_order = event.number == number && (event.at, event.last_ended) >= position;
        position = (event.at, event.last_ended);
        let is_right = match (event.kind, &event.lease) {
            (EventKind::Late, Some(lease)) => {
                late.insert(life(lease)) && !lease.terms.details().grace.is_zero()
            }
            (EventKind::Recovered, Some(lease)) => late.remove(&life(lease)) && lease.base > event.at,
            (EventKind::LeaderChanged, _) => history.proposers.len() > 1,
            (EventKind::QuorumLost, _) => !history.outages.is_empty(),
            _ => true,
        };
        if !is_in_order || !is_right {
            broken(report, PROMISE, format!("event {number} is wrong: {event:?}"));
        }
    }
    // Before the first event, the cluster may have used an older format.
    let Some(first) = history.timeline.values().flatten().next() else { return };
    for (_, (_, lease)) in history.ended.range(first.last_ended + 1..) {
        let was_late = lease.cause == EndCause::NotRenewed
            && !lease.terms.details().grace.is_zero()
            && lease.base < lease.deadline;
        if was_late && !late.contains(&life(lease)) {
            broken(
                report,
                PROMISE,
                format!("it expired after its grace period, but was never late: {lease:?}"),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tenure_state::applied::LeaseRow;
    use tenure_state::command::{LeaseDetails, LeaseTerms};
    use tenure_state::ids::{LeaseId, Nanos};
    use tenure_state::timeline::EventKind::{Late, LeaderChanged, QuorumLost, Recovered};
    use tenure_state::timeline::TimelineEvent;

    use super::super::example::Example;
    use super::*;

    fn example(events: &[(u64, EventKind)]) -> Example {
        let terms = LeaseTerms::new(LeaseId(7), Nanos(1))
            .with(LeaseDetails { grace: Nanos(1), ..LeaseDetails::default() });
        let lease = Arc::new(EndedLease::describe(LeaseRow::root(terms, Nanos::ZERO), EndCause::NotRenewed));
        let mut example = Example::new();
        for &(number, kind) in events {
            let event = TimelineEvent { number, lease: Some(Arc::clone(&lease)), ..TimelineEvent::new(kind) };
            example.history.timeline.entry(number).or_default().push(event.into());
        }
        example
    }

    #[test]
    fn repeated_missing_differing_and_invented_events_are_found() {
        example(&[(1, Late), (2, Recovered), (3, Late)]).is_good();
        for events in [
            &[(1, Late), (2, Late)][..],
            &[(1, Recovered)],
            &[(2, Late)],
            &[(1, Late), (1, Recovered)],
            &[(1, LeaderChanged)],
            &[(1, QuorumLost)],
        ] {
            example(events).breaks(PROMISE);
        }
    }
}
