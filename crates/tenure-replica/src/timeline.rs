//! The queries and answers with which the server asks what has happened. The *timeline* merges two tables of the state: the ended leases,
//! and the other events. The server reads it in slices, and groups the events itself.

use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use tenure_state::State;
use tenure_state::applied::{EndCause, EndedLease};
use tenure_state::ids::{HistoryId, LeaseId, Nanos, Revision};
use tenure_state::timeline::{EventKind, Gap, TimelineEvent};

use crate::key_prefixes::KeyPrefixes;
use crate::name_part::NamePart;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Expired,
    Revoked,
    Released,
    /// From the table of other events.
    Other(EventKind),
}

impl Kind {
    pub const OF_ENDED: [Kind; 3] = [Kind::Expired, Kind::Revoked, Kind::Released];

    pub fn all() -> impl Iterator<Item = Kind> {
        Kind::OF_ENDED.into_iter().chain(EventKind::ALL.map(Kind::Other))
    }

    pub fn named(name: &str) -> Option<Kind> {
        Kind::all().find(|kind| kind.name() == name)
    }

    pub(crate) fn of_end(cause: &EndCause) -> Kind {
        match cause {
            EndCause::NotRenewed | EndCause::LifetimeOver | EndCause::ParentExpired => Kind::Expired,
            EndCause::Revoked { .. } | EndCause::Exited { .. } | EndCause::ParentRevoked => Kind::Revoked,
            EndCause::Released { .. } => Kind::Released,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Kind::Expired => "expired",
            Kind::Revoked => "revoked",
            Kind::Released => "released",
            Kind::Other(kind) => kind.name(),
        }
    }

    /// Whether it follows when renewals stop.
    pub fn is_of_silence(self) -> bool {
        matches!(self, Kind::Expired | Kind::Other(EventKind::Late))
    }

    /// Whether it says that a lease has changed its state.
    pub fn is_of_lease(self) -> bool {
        match self {
            Kind::Expired | Kind::Revoked | Kind::Released => true,
            Kind::Other(kind) => matches!(kind, EventKind::Late | EventKind::Recovered),
        }
    }
}

/// A point between two events: for each table, the number of the last row before it. It means the same on all members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    pub ended: u64,
    pub event: u64,
}

impl Cursor {
    pub const END: Cursor = Cursor { ended: u64::MAX, event: u64::MAX };

    #[must_use]
    pub fn min(self, other: Cursor) -> Cursor {
        Cursor { ended: self.ended.min(other.ended), event: self.event.min(other.event) }
    }

    #[must_use]
    pub fn max(self, other: Cursor) -> Cursor {
        Cursor { ended: self.ended.max(other.ended), event: self.event.max(other.event) }
    }

    /// Whether it is after `other` in at least one table.
    pub fn exceeds(self, other: Cursor) -> bool {
        self.ended > other.ended || self.event > other.event
    }

    /// The number in the table that has this kind.
    pub fn number(self, kind: Kind) -> u64 {
        if let Kind::Other(_) = kind { self.event } else { self.ended }
    }
}

/// A part of the timeline, and the direction in which to read it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Scan {
    pub after: Cursor,
    pub before: Cursor,
    pub oldest_first: bool,
}

impl Scan {
    /// Where it continues.
    pub fn cursor(&self) -> Cursor {
        if self.oldest_first { self.after } else { self.before }
    }

    pub fn skip_to(&mut self, cursor: Cursor) {
        if self.oldest_first {
            self.after = self.after.max(cursor);
        } else {
            self.before = self.before.min(cursor);
        }
    }
}

/// All conditions must hold. Empty ones are ignored, except for `kinds`.
#[derive(Clone, Debug)]
pub struct Filter {
    pub kinds: Vec<Kind>,
    pub unix_ms: RangeInclusive<u64>,
    pub name: NamePart,
    /// The lease whose ID is the text of `name`. Its events match `name` too.
    pub named_lease: LeaseId,
    pub lease: LeaseId,
    pub key: Bytes,
    pub key_prefix: Bytes,
    pub key_prefixes: Option<KeyPrefixes>,
    /// Keys with these prefixes count as keys that the user may not read.
    pub hidden_prefixes: Vec<Bytes>,
}

impl Filter {
    pub fn of_kinds(kinds: Vec<Kind>) -> Filter {
        Filter {
            kinds,
            unix_ms: 0..=u64::MAX,
            name: NamePart::default(),
            named_lease: LeaseId::NONE,
            lease: LeaseId::NONE,
            key: Bytes::new(),
            key_prefix: Bytes::new(),
            key_prefixes: None,
            hidden_prefixes: Vec::new(),
        }
    }
}

/// What one turn has found.
#[derive(Debug)]
pub struct Slice {
    pub events: Vec<Event>,
    /// Where the scan continues. `None` if it is complete.
    pub next: Option<Cursor>,
    /// After the newest event of the whole timeline.
    pub end: Cursor,
    /// All gaps of the whole timeline.
    pub gaps: Vec<Gap>,
    pub history_id: Option<HistoryId>,
}

/// An event as one user sees it.
#[derive(Debug)]
pub struct Event {
    pub kind: Kind,
    /// Directly after it.
    pub end: Cursor,
    /// On the lease clock.
    pub at: Nanos,
    pub unix_ms: u64,
    pub lease: Option<SeenLease>,
    /// `None` for the end of a lease.
    pub details: Option<Arc<TimelineEvent>>,
}

impl Event {
    /// Directly before it.
    pub fn start(&self) -> Cursor {
        match self.kind {
            Kind::Other(_) => Cursor { event: self.end.event - 1, ..self.end },
            _ => Cursor { ended: self.end.ended - 1, ..self.end },
        }
    }

    /// Its lease, if the user can see that it had been renewed.
    pub fn renewed_lease(&self) -> Option<&EndedLease> {
        self.visible_lease().filter(|lease| lease.renewed_at().is_some_and(|at| at != lease.granted_at))
    }

    /// Its lease, unless that is hidden.
    pub fn visible_lease(&self) -> Option<&EndedLease> {
        match &self.lease {
            Some(SeenLease { lease, is_hidden: false }) => Some(lease),
            _ => None,
        }
    }
}

/// A lease with only the keys that the user may read.
#[derive(Debug)]
pub struct SeenLease {
    pub lease: Arc<EndedLease>,
    /// The user may learn only these keys, its state and its times.
    pub is_hidden: bool,
}

impl SeenLease {
    pub(crate) fn of(state: &State, user: Option<&str>, lease: &Arc<EndedLease>) -> SeenLease {
        SeenLease { lease: state.with_seen_keys(user, lease), is_hidden: !state.sees_ended(user, lease) }
    }
}

/// The last change of a key. `LastChangeResponse` in `events.proto` describes the fields.
#[derive(Debug, Default)]
pub struct LastChange {
    pub exists: bool,
    pub revision: Revision,
    pub unix_ms: u64,
    pub not_before_unix_ms: u64,
    pub not_after_unix_ms: u64,
    pub put_revision: Revision,
    pub put_unix_ms: u64,
    pub lease: LeaseId,
    pub ended: Option<SeenLease>,
    pub is_deleted_by_request: bool,
    pub compacted: Revision,
    pub ended_known_since_unix_ms: u64,
    /// The lease clock of this answer.
    pub clock: Nanos,
}
