//! Reads one slice of the [timeline](crate::timeline): as much as fits into a turn. The server then asks for the next one, so the replica
//! keeps nothing between slices.

mod selector;

use std::sync::Arc;

use tenure_state::timeline::TimelineEvent;
use tenure_state::{Kept, State};

use self::selector::Selector;
use crate::timeline::{Cursor, Event, Filter, Kind, Scan, Slice};

pub(super) struct TimelineRead {
    pub(super) scan: Scan,
    pub(super) filter: Arc<Filter>,
    pub(super) user: Option<Arc<str>>,
}

impl TimelineRead {
    pub(super) fn slice(&self, state: &State, looks: &mut usize) -> Slice {
        let Scan { after, before, oldest_first } = self.scan;
        let end = Cursor { ended: state.last_ended(), event: state.last_event() };
        let before = before.min(end);
        let mut selector = Selector::new(state, self.user.as_deref(), &self.filter);
        let (events, next) = if oldest_first {
            let leases = state.kept_after(after.ended).take_while(|kept| kept.lease.number <= before.ended);
            let others = state.events_after(after.event).take_while(|event| event.number <= before.event);
            self.merge(leases, others, after, &mut selector, *looks)
        } else {
            let leases =
                state.ended_before(before.ended + 1).take_while(|kept| kept.lease.number > after.ended);
            let others = state.events_before(before.event + 1).take_while(|event| event.number > after.event);
            self.merge(leases, others, before, &mut selector, *looks)
        };
        *looks = looks.saturating_sub(1 + selector.looks);
        Slice { events, next, end, gaps: state.timeline_gaps(), history_id: state.history_id() }
    }

    /// Both tables start at `cursor`. Returns the selected events, and where to continue.
    fn merge<'a>(
        &self,
        mut leases: impl Iterator<Item = &'a Kept>,
        mut others: impl Iterator<Item = &'a Arc<TimelineEvent>>,
        mut cursor: Cursor,
        selector: &mut Selector<'_>,
        looks_max: usize,
    ) -> (Vec<Event>, Option<Cursor>) {
        let oldest_first = self.scan.oldest_first;
        let past = |number: u64| if oldest_first { number } else { number - 1 };
        let needs_leases = Kind::OF_ENDED.iter().any(|kind| self.filter.kinds.contains(kind));
        let mut next_lease = leases.next().filter(|_| needs_leases);
        let mut next_other = others.next();
        let mut events = Vec::new();
        while selector.looks < looks_max {
            let selected = if let Some(Kept { lease, .. }) = next_lease
                && next_other.is_none_or(|other| (lease.number <= other.last_ended) == oldest_first)
            {
                next_lease = leases.next();
                cursor.ended = past(lease.number);
                selector.ended(lease, cursor.event)
            } else if let Some(other) = next_other {
                next_other = others.next();
                cursor.event = past(other.number);
                selector.other(other)
            } else {
                return (events, None);
            };
            if let Some(event) = selected {
                events.push(event);
            }
        }
        (events, Some(cursor))
    }
}
