//! Records the *timeline*: what has happened to clients and to the cluster, such as late leases, failed jobs and leader changes.
//!
//! Applying an entry adds its events to a bounded table. Readers merge this table with the ended leases. Events change no revision, count
//! against no quota, and have no effect on the result of an entry.

mod cluster;
mod gaps;
mod keys;
mod late;
mod run;
mod table;

use alloc::sync::Arc;

pub use self::gaps::{Gap, GapCause};
pub(crate) use self::table::Timeline;
use crate::State;
use crate::applied::{EndCause, EndedLease};
pub use crate::applied::{EventKind, TimelineEvent, TimelineHead};
use crate::command::TIMELINE_FORMAT;
use crate::effort;
use crate::ids::LeaseId;
use crate::write::Draft;

impl State {
    /// The events before the one with this number, newest first.
    pub fn events_before(&self, number: u64) -> impl Iterator<Item = &Arc<TimelineEvent>> {
        self.timeline.range(..number).rev()
    }

    /// The events after the one with this number, oldest first.
    pub fn events_after(&self, number: u64) -> impl Iterator<Item = &Arc<TimelineEvent>> {
        self.timeline.range(number.saturating_add(1)..)
    }

    /// The number of the last event, or 0. The events of an unfinished entry do not count, because its writes are not visible yet.
    pub fn last_event(&self) -> u64 {
        self.job.as_ref().map_or(self.timeline.head.last, |job| job.meta_before().timeline.last)
    }

    pub(crate) fn has_timeline(&self) -> bool {
        self.format >= TIMELINE_FORMAT
    }

    /// Gives an event the position, the time and the user of the current entry, and keeps it.
    pub(crate) fn record_event(&mut self, mut event: TimelineEvent, draft: &mut Draft) {
        if !self.has_timeline() {
            return;
        }
        event.last_ended = self.ended.last();
        event.at = self.clock();
        event.unix_ms = if draft.unix_ms > 0 { draft.unix_ms } else { self.timeline.head.entry_unix_ms };
        event.user = draft.user.as_deref().unwrap_or_default().into();
        draft.effort.spend(effort::of_key(event.bytes() as usize));
        self.timeline.add(event, &mut draft.changes);
    }

    /// Call it at the end of each entry.
    pub(crate) fn note_date(&mut self, unix_ms: u64) {
        if self.has_timeline() && unix_ms > 0 {
            self.timeline.head.entry_unix_ms = unix_ms;
        }
    }

    /// See [`TimelineEvent::lease`].
    pub(crate) fn describe_living(&self, id: LeaseId, draft: &Draft) -> Option<Arc<EndedLease>> {
        let row = self.leases.get(id)?;
        let key_count = self.leases.key_count(id);
        Some(Arc::new(self.description(row, EndCause::NotRenewed, key_count, self.leases.keys_of(id), draft)))
    }
}
