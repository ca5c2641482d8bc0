//! Collects events into the entries of one page. Events of one kind about leases form a *group* while they follow each other closely. Other
//! kinds between them do not split the group, and neither does the end of the page.

use tenure_replica::input::PAGE_BYTES_MAX;
use tenure_replica::timeline::{Cursor, Event, Kind};
use tenure_state::ids::Nanos;

use super::from_proto::Query;
use super::position::Position;
use super::to_proto::entry_bytes_max;

/// The bounds of [`allowed_pause`].
const PAUSE_MIN: Nanos = Nanos::from_secs(1);
const PAUSE_MAX: Nanos = Nanos::from_secs(10);
/// Clients usually renew a lease this often.
const RENEWALS_PER_TTL: u64 = 3;
/// The longest group. Otherwise, a busy cluster would have one endless entry.
const SPAN_MAX: Nanos = Nanos::from_secs(60);

pub(super) struct Page {
    /// The events of each entry, in the order of reading.
    pub(super) entries: Vec<Vec<Event>>,
    pub(super) event_count: usize,
    /// An upper bound for the size of the entries in the response.
    pub(super) bytes: usize,
    /// The last group of each kind.
    groups: Vec<Group>,
    start: Position,
    /// Where the next page starts. It is set by the first event that does not fit.
    next: Option<Cursor>,
    limit: usize,
    is_grouped: bool,
    oldest_first: bool,
}

struct Group {
    kind: Kind,
    /// In [`Page::entries`].
    index: usize,
    first_at: Nanos,
    last_at: Nanos,
    /// The pause that its last event allows.
    pause: Nanos,
    /// An event of its kind was left for the next page.
    is_closed: bool,
}

/// How long a group may pause before and after this event. Clients that die together had renewed at different times, so their leases run
/// out over one renewal interval. That does not count if no group could span this interval.
fn allowed_pause(event: &Event) -> Nanos {
    event
        .renewed_lease()
        .map(|lease| Nanos(lease.terms.ttl.0 / RENEWALS_PER_TTL))
        .filter(|interval| event.kind.is_of_silence() && *interval <= SPAN_MAX)
        .map_or(PAUSE_MIN, |interval| interval.clamp(PAUSE_MIN, PAUSE_MAX))
}

impl Group {
    /// Whether an event at this time that allows this pause belongs to it.
    fn accepts(&self, at: Nanos, pause: Nanos) -> bool {
        !self.is_closed
            && at.0.abs_diff(self.last_at.0) <= pause.max(self.pause).0
            && at.0.abs_diff(self.first_at.0) <= SPAN_MAX.0
    }
}

impl Page {
    pub(super) fn new(query: &Query, start: Position) -> Page {
        let Query { limit, is_grouped, oldest_first, .. } = *query;
        Page {
            entries: Vec::new(),
            event_count: 0,
            bytes: 0,
            groups: Vec::new(),
            start,
            next: None,
            limit,
            is_grouped,
            oldest_first,
        }
    }

    /// Offers the next event. Returns false if no further event can belong to this page.
    pub(super) fn add(&mut self, event: Event) -> bool {
        if !self.start.delivered.is_empty() && self.was_delivered(&event) {
            return true;
        }
        let Event { kind, at, .. } = event;
        let pause = allowed_pause(&event);
        if let Some(group) = self.groups.iter_mut().find(|group| group.kind == kind) {
            if group.accepts(at, pause) {
                group.pause = pause;
                group.last_at = at;
                self.entries[group.index].push(event);
                self.event_count += 1;
                return true;
            }
            group.is_closed = true;
        }
        if self.is_full() || !self.has_room_for(&event) {
            self.next.get_or_insert(self.cursor_at(&event));
            return self.groups.iter().any(|group| group.accepts(at, PAUSE_MAX));
        }
        if self.is_grouped && kind.is_of_lease() {
            self.groups.retain(|group| group.kind != kind);
            self.groups.push(Group {
                kind,
                index: self.entries.len(),
                first_at: at,
                last_at: at,
                pause,
                is_closed: false,
            });
        }
        self.bytes += entry_bytes_max(&event);
        self.entries.push(vec![event]);
        self.event_count += 1;
        true
    }

    fn has_room_for(&self, event: &Event) -> bool {
        self.entries.is_empty()
            || (self.entries.len() < self.limit && self.bytes + entry_bytes_max(event) <= PAGE_BYTES_MAX)
    }

    fn was_delivered(&self, event: &Event) -> bool {
        let cursor = self.cursor_at(event);
        self.start
            .delivered
            .iter()
            .any(|&(kind, number)| kind == event.kind && self.is_ahead(cursor, kind, number))
    }

    /// The cursor from which this event is read next.
    fn cursor_at(&self, event: &Event) -> Cursor {
        if self.oldest_first {
            event.start().max(self.start.cursor)
        } else {
            event.end.min(self.start.cursor)
        }
    }

    /// Whether a reader at this cursor has yet to pass the event with this number.
    fn is_ahead(&self, cursor: Cursor, kind: Kind, number: u64) -> bool {
        (number > cursor.number(kind)) == self.oldest_first
    }

    pub(super) fn is_full(&self) -> bool {
        self.next.is_some()
    }

    /// The number of events in the groups that can still grow.
    pub(super) fn growing_count(&self) -> usize {
        self.groups.iter().filter(|group| !group.is_closed).map(|group| self.entries[group.index].len()).sum()
    }

    /// `None` on the last page.
    pub(super) fn next_page(&self) -> Option<Position> {
        let cursor = self.next?;
        let mut position = Position { cursor, ..self.start.clone() };
        for group in &self.groups {
            let last = self.entries[group.index].last().expect("an entry has an event");
            position.note_delivered(group.kind, last.end.number(group.kind));
        }
        position.delivered.retain(|&(kind, number)| self.is_ahead(cursor, kind, number));
        Some(position)
    }
}
