//! Records and reports the periods in which the timeline may lack events or ended leases.

use alloc::vec::Vec;

use crate::State;
use crate::applied::{Dropped, EventKind};
use crate::command::HISTORY_FORMAT;
use crate::ended::FIRST_POSITION;
use crate::ids::Revision;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    pub cause: GapCause,
    /// The names in the API, including those for ended leases.
    pub kinds: Vec<&'static str>,
    /// 0: from the beginning.
    pub since_unix_ms: u64,
    /// 0 if the gap continues.
    pub until_unix_ms: u64,
    /// The numbers of the newest event and the newest ended lease that were dropped, or 0.
    pub last_event: u64,
    pub last_ended: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GapCause {
    /// Newer events took their place.
    Dropped,
    /// The cluster used an older format.
    NotRecorded,
    /// The cluster was restored, or continued from one member.
    Restored,
}

impl GapCause {
    /// The name in the API.
    pub fn name(self) -> &'static str {
        match self {
            GapCause::Dropped => "dropped",
            GapCause::NotRecorded => "not_recorded",
            GapCause::Restored => "restored",
        }
    }
}

impl Gap {
    fn new(cause: GapCause, kinds: &[&'static str], until_unix_ms: u64) -> Gap {
        Gap { cause, kinds: kinds.into(), since_unix_ms: 0, until_unix_ms, last_event: 0, last_ended: 0 }
    }
}

impl State {
    /// The end of the last gap, by a restore or for lack of room, in the events of late and recovered leases. 0 if there is none.
    pub fn lateness_lost_until_unix_ms(&self) -> u64 {
        let head = &self.timeline.head;
        let dropped = EventKind::ALL.into_iter().zip(head.dropped);
        let of_lateness = dropped.filter(|(kind, _)| matches!(kind, EventKind::Late | EventKind::Recovered));
        of_lateness.map(|(_, dropped)| dropped.unix_ms).fold(head.lost_until_unix_ms, u64::max)
    }

    pub fn timeline_gaps(&self) -> Vec<Gap> {
        let head = &self.timeline.head;
        let kinds = EventKind::ALL.map(EventKind::name);
        let mut gaps = Vec::new();
        if !self.has_timeline() || head.began_unix_ms > 0 {
            gaps.push(Gap::new(GapCause::NotRecorded, &kinds, head.began_unix_ms));
        }
        if head.lost_until_unix_ms > 0 {
            let all = [&kinds[..], &["expired", "revoked", "released"]].concat();
            gaps.push(Gap {
                since_unix_ms: head.lost_since_unix_ms,
                ..Gap::new(GapCause::Restored, &all, head.lost_until_unix_ms)
            });
        }
        for (kind, Dropped { number, unix_ms }) in kinds.into_iter().zip(head.dropped) {
            if number > 0 {
                gaps.push(Gap { last_event: number, ..Gap::new(GapCause::Dropped, &[kind], unix_ms) });
            }
        }
        let ended = self.ended.dropped();
        let expired = if self.has_timeline() { head.dropped_expired } else { ended };
        for (kinds, Dropped { number, unix_ms }) in
            [(&["expired"][..], expired), (&["revoked", "released"], ended)]
        {
            if number > 0 {
                gaps.push(Gap { last_ended: number, ..Gap::new(GapCause::Dropped, kinds, unix_ms) });
            }
        }
        gaps
    }

    /// Call it for each `UseFormat` whose format has the timeline, before the state takes its format and its history ID.
    pub(crate) fn begin_timeline(&mut self, unix_ms: u64) {
        if !self.has_timeline() {
            let is_new = self.revision() == Revision::FRESH
                && self.lease_count() == 0
                && self.ended.last() == FIRST_POSITION;
            self.timeline.head.began_unix_ms = if is_new { 0 } else { unix_ms };
            self.timeline.head.dropped_expired = self.ended.dropped();
        }
        // Only a restore and a forced recovery remove the history ID.
        if self.format >= HISTORY_FORMAT && self.history_id.is_none() {
            self.timeline.head.lost_until_unix_ms = unix_ms;
        }
    }

    /// The lost members may have applied later entries. The gap ends when the cluster gets its new history ID.
    pub(crate) fn note_forced_recovery(&mut self) {
        let head = &mut self.timeline.head;
        if head.lost_until_unix_ms == 0 && self.history_id.is_some() {
            head.lost_since_unix_ms = head.entry_unix_ms;
        }
    }
}
