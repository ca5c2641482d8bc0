//! Reads all leases, or the keys on one, in pages. The answer waits for the end of an unfinished entry.

use std::sync::Arc;

use bytes::Bytes;
use tenure_state::State;
use tenure_state::applied::{Change, LeaseRow};
use tenure_state::ids::{LeaseId, Nanos};

use super::PAGE;
use crate::effect::{Answer, TimeToLive};
use crate::listed::Listed;

/// A list that is being read.
pub(super) enum ListRead {
    /// All leases that the user may see. The pages before `end` have not been read yet.
    Leases { user: Option<Arc<str>>, end: usize, list: Listed<LeaseId, Nanos> },
    /// The keys of a lease. Those after `last` have not been read yet. `clock` is the lease clock at the time of the request.
    Keys { user: Option<Arc<str>>, id: LeaseId, clock: Nanos, last: Option<Bytes>, list: Listed<Bytes, ()> },
    /// One lease without its keys, which only waits.
    Lease { id: LeaseId, clock: Nanos },
}

impl ListRead {
    pub(super) fn leases(user: Option<Arc<str>>) -> ListRead {
        ListRead::Leases { user, end: usize::MAX, list: Listed::default() }
    }

    pub(super) fn keys(user: Option<Arc<str>>, id: LeaseId, clock: Nanos) -> ListRead {
        ListRead::Keys { user, id, clock, last: None, list: Listed::default() }
    }

    /// Forgets what was read.
    pub(super) fn restart(&mut self) {
        *self = match self {
            ListRead::Leases { user, .. } => ListRead::leases(user.take()),
            ListRead::Keys { user, id, clock, .. } => ListRead::keys(user.take(), *id, *clock),
            ListRead::Lease { .. } => return,
        };
    }

    /// Takes note of what was applied.
    pub(super) fn note(&mut self, changes: &[Change]) {
        match self {
            ListRead::Leases { list, .. } => {
                list.changes.extend(changes.iter().filter_map(|change| match change {
                    Change::Lease(row) => Some((row.terms.id, Some(row.deadline))),
                    Change::LeaseGone(id) => Some((*id, None)),
                    _ => None,
                }))
            }
            ListRead::Keys { id, list, .. } => {
                list.changes.extend(changes.iter().filter_map(|change| match change {
                    Change::Record(record) => {
                        let is_on_it = !record.is_tombstone() && record.lease == *id;
                        Some((record.key.clone(), is_on_it.then_some(())))
                    }
                    _ => None,
                }))
            }
            ListRead::Lease { .. } => {}
        }
    }

    /// Reads a page. Returns the answer after the last one, but not in the middle of an entry: its changes are not known yet.
    pub(super) fn advance(&mut self, state: &State) -> Option<Answer> {
        match self {
            ListRead::Leases { user, end, list } => {
                let is_visible = |id: &LeaseId| state.sees(user.as_deref(), *id);
                list.found.reserve(if list.found.is_empty() { state.lease_count() } else { 0 });
                if let Some((next, page)) = state.lease_page(*end) {
                    list.found.extend(page.filter(|(id, _)| is_visible(id)));
                    *end = next;
                    return None;
                }
                (!state.is_in_entry()).then(|| {
                    list.changes.retain(|(id, _)| is_visible(id));
                    Answer::Leases(std::mem::take(list))
                })
            }
            ListRead::Keys { user, id, clock, last, list } => {
                let is_visible = |key: &Bytes| state.sees_key(user.as_deref(), key);
                list.found.reserve(if list.found.is_empty() { state.lease_key_count(*id) } else { 0 });
                let page = state.lease_keys_page(*id, last.as_ref(), PAGE.records);
                if let Some(key) = page.last() {
                    *last = Some(key.clone());
                    list.found.extend(page.into_iter().filter(is_visible).map(|key| (key, ())));
                    return None;
                }
                (!state.is_in_entry()).then(|| {
                    list.changes.retain(|(key, _)| is_visible(key));
                    let keys = std::mem::take(list);
                    let lease = state.lease_timing(*id);
                    Answer::TimeToLive(lease.map(|row| TimeToLive {
                        ttl: row.terms.ttl,
                        remaining: remaining(&row, (*clock).max(state.clock())),
                        keys,
                    }))
                })
            }
            ListRead::Lease { id, clock } => (!state.is_in_entry()).then(|| {
                Answer::TimeToLive(time_to_live(state, None, *id, false, (*clock).max(state.clock())))
            }),
        }
    }
}

/// The answer for a lease with few keys.
pub(super) fn time_to_live(
    state: &State,
    user: Option<&str>,
    id: LeaseId,
    keys: bool,
    clock: Nanos,
) -> Option<TimeToLive> {
    let row = state.lease_timing(id)?;
    Some(TimeToLive {
        ttl: row.terms.ttl,
        remaining: remaining(&row, clock),
        keys: if keys {
            state
                .lease_keys(id)
                .into_iter()
                .filter(|key| state.sees_key(user, key))
                .map(|key| (key, ()))
                .collect()
        } else {
            Listed::default()
        },
    })
}

fn remaining(row: &LeaseRow, clock: Nanos) -> Nanos {
    row.usable_until().saturating_sub(clock).min(row.terms.ttl)
}

/// The prefixes that allow strict caches, and that a user may read.
pub(super) fn cache_prefixes(state: &State, user: Option<&str>) -> Answer {
    let allowed = state
        .cache_prefixes()
        .iter()
        .filter(|known| known.is_allowed && state.sees_prefix(user, &known.prefix));
    Answer::CachePrefixes(
        allowed.map(|known| (known.clone(), state.caches_of(&known.prefix).len())).collect(),
    )
}
