//! Decides which events of the timeline a user sees, and which of them match a filter. Names are compared only after the unreadable ones
//! were removed, so that a match reveals nothing.

use std::sync::Arc;

use bytes::Bytes;
use tenure_state::State;
use tenure_state::applied::{EndCause, EndedLease};
use tenure_state::ids::LeaseId;
use tenure_state::timeline::{EventKind, TimelineEvent};

use crate::timeline::{Cursor, Event, Filter, Kind, SeenLease};

/// When a client has replaced or deleted an override, it revokes its lease with one of these reasons. The lease has no key by then.
const OVERRIDE_REASONS: [&str; 2] = ["replaced by another override", "the override was ended"];

pub(super) struct Selector<'a> {
    state: &'a State,
    user: Option<&'a str>,
    sees_all: bool,
    filter: &'a Filter,
    /// The work so far.
    pub(super) looks: usize,
    /// The work for checking the permission for one key.
    key_looks: usize,
}

impl<'a> Selector<'a> {
    pub(super) fn new(state: &'a State, user: Option<&'a str>, filter: &'a Filter) -> Selector<'a> {
        let role_count = user.and_then(|name| state.auth().user(name)).map_or(0, |user| user.roles.len());
        Selector {
            state,
            user,
            sees_all: state.sees_all(user),
            filter,
            looks: 0,
            key_looks: 2 + role_count / 4,
        }
    }

    /// The end of a lease. `last_event` is the number of the other event before it.
    pub(super) fn ended(&mut self, shared: &Arc<EndedLease>, last_event: u64) -> Option<Event> {
        let lease = &**shared;
        let kind = Kind::of_end(&lease.cause);
        if !self.may_match(kind, lease.unix_ms, lease.terms.id) || is_of_override(lease) {
            return None;
        }
        let event = Event {
            kind,
            end: Cursor { ended: lease.number, event: last_event },
            at: lease.ended_at,
            unix_ms: lease.unix_ms,
            lease: Some(self.seen(shared)),
            details: None,
        };
        self.matches(&event).then_some(event)
    }

    pub(super) fn other(&mut self, other: &Arc<TimelineEvent>) -> Option<Event> {
        let kind = Kind::Other(other.kind);
        let id = other.lease.as_ref().map_or(LeaseId::NONE, |lease| lease.terms.id);
        if !self.may_match(kind, other.unix_ms, id) || !self.sees_key_of(other) {
            return None;
        }
        let event = Event {
            kind,
            end: Cursor { ended: other.last_ended, event: other.number },
            at: other.at,
            unix_ms: other.unix_ms,
            lease: other.lease.as_ref().map(|lease| self.seen(lease)),
            details: Some(Arc::clone(other)),
        };
        self.matches(&event).then_some(event)
    }

    /// The conditions that are fast, and do not depend on the user.
    fn may_match(&mut self, kind: Kind, unix_ms: u64, id: LeaseId) -> bool {
        self.looks += 1;
        let filter = self.filter;
        (filter.lease.is_none() || filter.lease == id)
            && filter.unix_ms.contains(&unix_ms)
            && filter.kinds.contains(&kind)
    }

    fn sees_key_of(&mut self, event: &TimelineEvent) -> bool {
        if event.key.is_empty() {
            return true;
        }
        self.looks += self.key_looks;
        let claimant = event.lease.as_ref().filter(|_| event.kind == EventKind::LockBroken);
        !self.has_hidden_prefix(&event.key)
            && (self.state.sees_key(self.user, &event.key)
                || claimant.is_some_and(|lease| self.state.sees_claim(self.user, &lease.terms, &event.name)))
    }

    fn has_hidden_prefix(&self, key: &[u8]) -> bool {
        self.filter.hidden_prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    fn seen(&mut self, lease: &Arc<EndedLease>) -> SeenLease {
        self.looks += lease.keys.len() / 2;
        let mut seen = if self.sees_all {
            SeenLease { lease: Arc::clone(lease), is_hidden: false }
        } else {
            self.looks += self.key_looks * (1 + lease.keys.len());
            SeenLease::of(self.state, self.user, lease)
        };
        if !self.filter.hidden_prefixes.is_empty()
            && lease.keys.iter().any(|key| self.has_hidden_prefix(&key.key))
        {
            Arc::make_mut(&mut seen.lease).keys.retain(|key| !self.has_hidden_prefix(&key.key));
            seen.is_hidden = true;
        }
        seen
    }

    fn matches(&mut self, event: &Event) -> bool {
        let Filter { name, named_lease, lease: asked, key, key_prefix, key_prefixes, .. } = self.filter;
        // As in lists of leases, a hidden lease appears only if the request names it, or the user may read one of its keys.
        if let Some(SeenLease { lease, is_hidden: true }) = &event.lease
            && event.kind.is_of_lease()
            && lease.keys.is_empty()
            && ![*asked, *named_lease].contains(&lease.terms.id)
        {
            return false;
        }
        (key.is_empty() || keys(event).any(|its| its == key))
            && (key_prefix.is_empty() || keys(event).any(|key| key.starts_with(key_prefix)))
            && key_prefixes.as_ref().is_none_or(|prefixes| keys(event).any(|key| prefixes.cover(key)))
            && (name.is_empty() || self.has_name(event))
    }

    fn has_name(&mut self, event: &Event) -> bool {
        let Filter { name: part, named_lease, .. } = self.filter;
        let mut has_part = |name: &[u8]| {
            self.looks += part.looks(name.len());
            !name.is_empty() && part.is_in(name)
        };
        event.lease.as_ref().is_some_and(|seen| seen.lease.terms.id == *named_lease)
            || event.visible_lease().is_some_and(|lease| has_part(lease.terms.details().holder.as_bytes()))
            || event.details.as_ref().is_some_and(|other| has_part(&other.name) || has_part(other.previous.as_bytes()))
            // The key of a claim starts with its resource.
            || keys(event).any(|key| has_part(key))
    }
}

fn keys(event: &Event) -> impl Iterator<Item = &Bytes> {
    let of_lease = event.lease.as_ref().map_or(&[][..], |seen| &seen.lease.keys);
    of_lease.iter().map(|key| &key.key).chain(event.details.as_ref().map(|other| &other.key))
}

/// Such a lease is no client. The events of its override describe it.
fn is_of_override(lease: &EndedLease) -> bool {
    match &lease.cause {
        EndCause::Revoked { reason } if lease.key_count == 0 => OVERRIDE_REASONS.contains(&&**reason),
        _ => lease.is_override(),
    }
}
