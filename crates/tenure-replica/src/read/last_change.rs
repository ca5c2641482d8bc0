//! Finds out when and why a key was last changed. The history has the revision of the change, and the lease of the key. The ended leases
//! tell whether the end of this lease was the cause, and outlast a compaction. Their dates also limit the dates of the revisions between
//! them.

use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use tenure_state::applied::EndedLease;
use tenure_state::ids::{Nanos, Revision};
use tenure_state::record::Event;
use tenure_state::{FIRST_POSITION, Fact, Kept, Sketch, State};

use super::revision_times::RevisionTimes;
use crate::timeline::{LastChange, SeenLease};

pub(super) struct LastChangeRead {
    key: Bytes,
    user: Option<Arc<str>>,
    found: LastChange,
    /// The ended leases before this number have not been searched yet.
    before: u64,
    /// A lease with the ID of the key's lease has existed after the change, and is not one that the cluster forgets.
    has_lease_survived: bool,
}

impl LastChangeRead {
    pub(super) fn new(
        key: Bytes,
        user: Option<Arc<str>>,
        state: &State,
        times: &RevisionTimes,
        clock: Nanos,
    ) -> LastChangeRead {
        let mut found =
            state.last_change(&key).map(|change| from_history(&change, times)).unwrap_or_default();
        found.compacted = state.compacted().max(Revision::ZERO);
        found.clock = clock.max(state.clock());
        let is_complete = if found.revision == Revision::ZERO {
            found.compacted == Revision::ZERO
        } else {
            found.unix_ms > 0 && (found.exists || found.is_deleted_by_request)
        };
        let has_lease_survived = state.lease_terms(found.lease).is_some_and(|terms| !terms.details().forget);
        LastChangeRead {
            key,
            user,
            found,
            before: if is_complete { 0 } else { u64::MAX },
            has_lease_survived,
        }
    }

    /// Looks at some ended leases, newest first. Returns the answer once it is complete.
    pub(super) fn advance(&mut self, state: &State, looks: &mut usize) -> Option<Box<LastChange>> {
        let is_compacted = self.found.revision == Revision::ZERO;
        let mut directory = Sketch::default();
        if let Some(end) = self.key.iter().rposition(|byte| *byte == b'/') {
            directory.add(Fact::Below(&self.key[..end]));
        }
        for Kept { sketch, lease, .. } in state.ended_before(self.before) {
            if *looks == 0 {
                self.before = lease.number + 1;
                return None;
            }
            *looks -= 1;
            let is_cause = if is_compacted {
                sketch.may_have(directory) && self.had_compacted_key(lease)
            } else {
                self.is_cause(lease)
            };
            if is_cause {
                self.found.ended = Some(SeenLease::of(state, self.user.as_deref(), lease));
                return Some(self.finish(state, lease.number));
            }
            if !is_compacted && !self.note_neighbour(lease) {
                return Some(self.finish(state, lease.number));
            }
        }
        Some(self.finish(state, FIRST_POSITION))
    }

    fn had_compacted_key(&self, lease: &EndedLease) -> bool {
        lease.revision <= self.found.compacted && lease.had_key(&self.key)
    }

    /// The revision tells leases with the same ID apart.
    fn is_cause(&self, lease: &EndedLease) -> bool {
        let found = &self.found;
        !found.exists
            && lease.revision == found.revision
            && lease.key_count > 0
            && (lease.terms.id == found.lease || lease.had_key(&self.key))
    }

    /// Learns from a lease that is not the cause. Returns whether an older one can still be the cause.
    fn note_neighbour(&mut self, lease: &EndedLease) -> bool {
        let found = &mut self.found;
        if lease.revision.0 >= found.revision.0 {
            self.has_lease_survived |= lease.terms.id == found.lease;
            if lease.unix_ms > 0 && (found.not_after_unix_ms == 0 || lease.unix_ms < found.not_after_unix_ms)
            {
                found.not_after_unix_ms = lease.unix_ms;
            }
            return true;
        }
        found.not_before_unix_ms = found.not_before_unix_ms.max(lease.unix_ms);
        // If several leases end in one revision, those without keys have the previous revision.
        lease.key_count == 0 && lease.revision.next() == found.revision
    }

    /// The search has stopped at the lease with this number.
    fn finish(&mut self, state: &State, number: u64) -> Box<LastChange> {
        let mut found = Box::new(mem::take(&mut self.found));
        match &found.ended {
            Some(SeenLease { lease, .. }) if lease.revision == found.revision && lease.unix_ms > 0 => {
                found.unix_ms = lease.unix_ms;
            }
            // If ended leases are missing, one of them may be the cause, and the survivor may only have reused its ID.
            None if !found.exists && self.has_lease_survived && state.reaches_ended(number) => {
                found.is_deleted_by_request = true;
            }
            _ => {}
        }
        if found.unix_ms > 0 {
            found.not_before_unix_ms = 0;
            found.not_after_unix_ms = 0;
        }
        if !state.reaches_ended(FIRST_POSITION) {
            found.ended_known_since_unix_ms = state.ended_after(0).next().map_or(0, |oldest| oldest.unix_ms);
        }
        found
    }
}

fn from_history(Event { record, prev }: &Event, times: &RevisionTimes) -> LastChange {
    let revision = record.at.main;
    let exists = !record.is_tombstone();
    let (not_before_unix_ms, not_after_unix_ms) = times.around(revision);
    let unix_ms = times.unix_ms(revision);
    let mut change = LastChange {
        exists,
        revision,
        unix_ms,
        not_before_unix_ms,
        not_after_unix_ms,
        ..LastChange::default()
    };
    if let Some(put) = if exists { Some(record) } else { prev.as_ref() } {
        change.put_revision = put.at.main;
        change.put_unix_ms = times.unix_ms(put.at.main);
        change.lease = put.lease;
        change.is_deleted_by_request = !exists && put.lease.is_none();
    }
    change
}
