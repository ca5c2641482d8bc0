//! Raises the NOSPACE alarm of this member, for two reasons: the quota refused a write, or this member's disk or memory is full. A
//! full memory uses the alarm of the disk.
//!
//! The leader clears the quota's alarm when there is room again, whichever member raised it. The disk's alarm is cleared when the disk has
//! space again, even if an earlier process of this member raised it.

use tenure_state::State;
use tenure_state::command::{Alarm, AlarmAction, BOUNDED_FORMAT, Write};
use tenure_state::ids::{MemberId, Nanos};

use crate::ids::Ticket;
use crate::space_limit::SpaceLimit;

/// The quota's alarm stays at least this long, even if only a write that can never fit has raised it.
const QUOTA_ALARM_MIN: Nanos = Nanos::from_secs(3);

/// What the state does not know about this member's alarms.
#[derive(Default)]
pub(crate) struct Alarms {
    /// The last report of the disk. Until there is one, an alarm of an earlier process stays.
    disk_full: Option<bool>,
    /// When a change of the disk's alarm was proposed. The proposal may be lost.
    disk_proposed: Option<Nanos>,
    /// When the quota's alarm was proposed, until it is applied. The proposal may be lost.
    quota_proposed: Option<Nanos>,
    /// The size of the last write that the quota refused.
    refused_bytes: u64,
    /// Until then, the quota's alarm is not cleared: it is new, or its end was proposed. That proposal may be lost.
    quota_kept_until: Nanos,
    /// Refused writes. As on etcd, they are answered when the alarm that they raised is applied.
    out_of_space: Vec<Ticket>,
}

impl Alarms {
    pub(crate) fn disk_said(&mut self, full: bool) {
        self.disk_full = Some(full);
        self.disk_proposed = None;
    }

    /// A proposal may be lost, with a leader, a connection, or because of a snapshot.
    pub(crate) fn given_up(&mut self) {
        self.disk_proposed = None;
    }

    /// The change to propose if the disk's alarm does not match the disk. Proposed again after `retry_after`.
    pub(crate) fn disk(
        &mut self,
        state: &State,
        member: MemberId,
        now: Nanos,
        retry_after: Nanos,
        is_memory_full: bool,
    ) -> Option<Write> {
        let full = is_memory_full || self.disk_full?;
        let waits = self.disk_proposed.is_some_and(|since| now < since + retry_after);
        if waits || state.has_alarm_of(member, Alarm::DiskFull) == full {
            return None;
        }
        self.disk_proposed = Some(now);
        let action = if full { AlarmAction::Activate } else { AlarmAction::Deactivate };
        Some(Write::Alarm { action, member, alarm: Alarm::DiskFull })
    }

    /// The quota refused a write of this size. All members note it, because each can be the next leader.
    pub(crate) fn refused(&mut self, bytes: u64, now: Nanos) {
        self.refused_bytes = bytes;
        self.quota_kept_until = now + QUOTA_ALARM_MIN;
    }

    /// The change that the leader proposes if the quota's alarm is on although there is room.
    pub(crate) fn quota_over(
        &mut self,
        state: &State,
        space_limit: &SpaceLimit,
        now: Nanos,
    ) -> Option<Write> {
        let member = state.alarmed_member(Alarm::Quota)?;
        if now < self.quota_kept_until || !space_limit.has_room_again(state, self.refused_bytes) {
            return None;
        }
        self.quota_kept_until = now + QUOTA_ALARM_MIN;
        Some(Write::Alarm { action: AlarmAction::Deactivate, member, alarm: Alarm::Quota })
    }

    /// The alarm to propose after the quota refused a write.
    pub(crate) fn quota(&mut self, state: &State, member: MemberId, now: Nanos) -> Option<Write> {
        // Older members know only the alarm that clients can raise too.
        let alarm = if state.format() >= BOUNDED_FORMAT { Alarm::Quota } else { Alarm::NoSpace };
        if self.quota_proposed.is_some() || state.has_alarm_of(member, alarm) {
            return None;
        }
        self.quota_proposed = Some(now);
        Some(Write::Alarm { action: AlarmAction::Activate, member, alarm })
    }

    /// Whether writes that the quota refuses have to wait for the alarm.
    pub(crate) fn is_quota_proposed(&self) -> bool {
        self.quota_proposed.is_some()
    }

    /// Whether the quota's alarm was proposed before `since` and is not applied.
    pub(crate) fn is_quota_overdue(&self, since: Nanos) -> bool {
        self.quota_proposed.is_some_and(|proposed| proposed < since)
    }

    pub(crate) fn wait(&mut self, ticket: Ticket) {
        self.out_of_space.push(ticket);
    }

    /// An alarm was applied. Returns the requests that waited for it.
    pub(crate) fn applied(&mut self) -> Vec<Ticket> {
        self.quota_proposed = None;
        self.disk_proposed = None;
        std::mem::take(&mut self.out_of_space)
    }
}
