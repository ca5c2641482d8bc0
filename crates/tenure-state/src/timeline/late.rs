//! Records that a lease is *late*, because its TTL has run out but its grace period has not, and that a renewal has *recovered* it.
//!
//! Lease steps visit the late leases in the order in which their TTLs ran out. The position of the last one is replicated, so each is
//! recorded once, whichever member leads. A renewal moves a lease behind this position.

use crate::State;
use crate::applied::{EventKind, TimelineEvent};
use crate::ids::{LeaseId, Nanos};
use crate::write::Draft;

impl State {
    /// Whether a lease step at this time would find a late lease that is not recorded yet.
    pub fn has_unrecorded_late(&self, now: Nanos) -> bool {
        self.next_late(now).is_some()
    }

    /// Records the leases that the renewals of this entry have recovered, and then up to `left` late ones. Returns whether it is done.
    pub(crate) fn record_lateness(&mut self, left: &mut u32, draft: &mut Draft) -> bool {
        while let Some((since, id)) = self.leases.take_recovered() {
            if !self.has_timeline() {
                continue;
            }
            if (since, id) > self.timeline.head.last_late {
                self.record_lease(EventKind::Late, id, Nanos::ZERO, draft);
            }
            self.record_lease(EventKind::Recovered, id, self.clock() - since, draft);
            if draft.effort.is_spent() {
                return false;
            }
        }
        while *left > 0
            && let Some((since, id)) = self.next_late(self.clock())
        {
            *left -= 1;
            self.timeline.head.last_late = (since, id);
            // A parent or the lifetime may leave no time for the grace period.
            if self.leases.get(id).is_some_and(|row| row.deadline > since) {
                self.record_lease(EventKind::Late, id, Nanos::ZERO, draft);
            }
            if draft.effort.is_spent() {
                return false;
            }
        }
        true
    }

    fn next_late(&self, now: Nanos) -> Option<(Nanos, LeaseId)> {
        let next = self.leases.next_ttl_end(self.timeline.head.last_late);
        next.filter(|(since, _)| *since <= now && self.has_timeline())
    }

    fn record_lease(&mut self, kind: EventKind, id: LeaseId, duration: Nanos, draft: &mut Draft) {
        let lease = self.describe_living(id, draft);
        self.record_event(TimelineEvent { lease, duration, ..TimelineEvent::new(kind) }, draft);
    }
}
