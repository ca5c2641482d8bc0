//! Records the events of the cluster itself: leader changes, lost quorums and alarms.

use alloc::string::{String, ToString};

use crate::State;
use crate::applied::{EventKind, TimelineEvent};
use crate::command::{Alarm, Leadership};
use crate::ids::{MemberId, Nanos};
use crate::write::Draft;

impl State {
    pub(crate) fn record_leadership(&mut self, report: Leadership, draft: &mut Draft) {
        if !self.has_timeline() {
            return;
        }
        let previous = self.timeline.head.leader;
        // The first report only says who leads.
        if previous != MemberId::default() {
            if let Some(event) = self.lost_quorum(report, draft.unix_ms) {
                self.record_event(event, draft);
            }
            if report.leader != previous {
                let name = self.member_name(report.leader).into();
                let previous = self.member_name(previous);
                self.record_event(
                    TimelineEvent { name, previous, ..TimelineEvent::new(EventKind::LeaderChanged) },
                    draft,
                );
            }
        }
        self.timeline.head.leader = report.leader;
        self.timeline.head.leader_unix_ms = draft.unix_ms;
    }

    fn lost_quorum(&self, report: Leadership, unix_ms: u64) -> Option<TimelineEvent> {
        let head = &self.timeline.head;
        let bound_ms = if report.has_restarted {
            unix_ms.saturating_sub(head.entry_unix_ms)
        } else {
            // The last leader may have reported the same outage. Its wall clock may be ahead.
            unix_ms.abs_diff(head.leader_unix_ms)
        };
        let duration =
            Nanos::from_millis(1).saturating_mul(bound_ms).min(report.silence.unwrap_or(Nanos::MAX));
        // While the lease clock is needed, leaders log it at least once a second. Otherwise, the cluster may have been idle.
        let reason = if report.silence.is_some() || self.needs_clock() { "" } else { "at_most" };
        (duration > report.silence_max).then(|| TimelineEvent {
            duration,
            reason: reason.into(),
            ..TimelineEvent::new(EventKind::QuorumLost)
        })
    }

    /// Records how [`State::alarms_shown`] differs from `before`.
    pub(crate) fn record_alarms(&mut self, before: &[(MemberId, Alarm)], draft: &mut Draft) {
        let after = &self.alarms_shown()[..];
        for (kind, alarms, others) in
            [(EventKind::AlarmRaised, after, before), (EventKind::AlarmCleared, before, after)]
        {
            for (member, alarm) in alarms.iter().filter(|alarm| others.binary_search(alarm).is_err()) {
                let name = self.member_name(*member).into();
                self.record_event(
                    TimelineEvent { name, reason: alarm.name().into(), ..TimelineEvent::new(kind) },
                    draft,
                );
            }
        }
    }

    /// The ID if the member has no name, or was removed. ID 0 means the whole cluster, and has an empty name.
    fn member_name(&self, id: MemberId) -> String {
        match self.member(id) {
            Some(member) if !member.name.is_empty() => member.name.clone(),
            _ if id == MemberId::default() => String::new(),
            _ => id.to_string(),
        }
    }
}
