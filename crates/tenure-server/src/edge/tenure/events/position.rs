//! Positions in the timeline, which clients get as text and send back. A position has only replicated numbers, so all members accept it.

use std::fmt;

use tenure_replica::timeline::{Cursor, Kind};
use tenure_state::ids::{COUNT_MAX, HistoryId};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Position {
    /// A restored cluster uses the same numbers for other events.
    pub(super) history_id: Option<HistoryId>,
    pub(super) cursor: Cursor,
    /// Groups of different kinds can overlap, and a page has whole groups. So for these kinds, the reader has passed `cursor`, and has
    /// already got the event with this number.
    pub(super) delivered: Vec<(Kind, u64)>,
}

impl Position {
    pub(super) fn at(history_id: Option<HistoryId>, cursor: Cursor) -> Position {
        Position { history_id, cursor, delivered: Vec::new() }
    }

    pub(super) fn parse(text: &str) -> Option<Position> {
        let number = |text: &str| text.parse().ok().filter(|number: &u64| *number < COUNT_MAX);
        let mut parts = text.split('-');
        let history_id = Some(HistoryId(u64::from_str_radix(parts.next()?, 16).ok()?)).filter(|id| id.0 != 0);
        let cursor = Cursor { ended: number(parts.next()?)?, event: number(parts.next()?)? };
        let mut position = Position::at(history_id, cursor);
        while let Some(name) = parts.next() {
            position.note_delivered(Kind::named(name)?, number(parts.next()?)?);
        }
        Some(position)
    }

    pub(super) fn note_delivered(&mut self, kind: Kind, number: u64) {
        self.delivered.retain(|(other, _)| *other != kind);
        self.delivered.push((kind, number));
    }

    /// Whether it belongs to the timeline with this ID and this end. A cluster has no ID at first.
    pub(super) fn is_in(&self, history_id: Option<HistoryId>, end: Cursor) -> bool {
        (self.history_id.is_none() || self.history_id == history_id) && !self.cursor.exceeds(end)
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.history_id.unwrap_or(HistoryId(0)), self.cursor.ended, self.cursor.event)?;
        self.delivered.iter().try_for_each(|(kind, number)| write!(f, "-{}-{number}", kind.name()))
    }
}
