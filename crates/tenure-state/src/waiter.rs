//! Applies the second half of `Write::Enqueue`: grants a *marker* for each claim that has to wait.
//!
//! A marker is a lease without keys whose holder names the claim. The member that serves the waiting call renews it, so the leader can tell
//! when that member has failed. The claim and its marker are in one entry, because the member can fail between two.

use alloc::format;
use alloc::vec::Vec;

use crate::State;
use crate::claim::{queue_of, resource_of};
use crate::command::{LeaseDetails, LeaseTerms};
use crate::fingerprint::Mix;
use crate::ids::{LeaseId, Nanos, Revision};
use crate::record::Record;
use crate::write::Draft;

/// The marker of the claim of `lease` that has this fencing token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    pub lease: LeaseId,
    pub token: Revision,
}

impl Marker {
    /// The holder continues with `LEASE/TOKEN` of the claim.
    pub const HOLDER_PREFIX: &str = "(waiting call) ";
    /// Long, so that the leader notices missing renewals well before the marker expires.
    pub const TTL: Nanos = Nanos::from_secs(600);

    /// A repeated call at another member computes the same ID, and so renews the marker of the first call.
    pub fn id(self) -> LeaseId {
        let mut mix = Mix::new();
        mix.word(self.lease.0.cast_unsigned());
        mix.word(self.token.0.cast_unsigned());
        LeaseId(mix.finish().cast_signed() & i64::MAX | 1)
    }

    /// `None` if the lease is no marker.
    pub fn of(terms: &LeaseTerms) -> Option<Marker> {
        let (lease, token) = terms.details().holder.strip_prefix(Marker::HOLDER_PREFIX)?.split_once('/')?;
        let lease = LeaseId(u64::from_str_radix(lease, 16).ok()?.cast_signed());
        Some(Marker { lease, token: Revision(token.parse().ok()?) }).filter(|marker| marker.id() == terms.id)
    }

    pub fn terms(self) -> LeaseTerms {
        let holder = format!("{}{:016x}/{}", Marker::HOLDER_PREFIX, self.lease.0, self.token.0);
        let details = LeaseDetails { holder, forget: true, ..LeaseDetails::default() };
        LeaseTerms::new(self.id(), Marker::TTL).with(details)
    }
}

impl State {
    /// Follows the transaction of the entry. The quota does not refuse markers, because the claims exist by now.
    pub(crate) fn mark_waiters(&mut self, user: Option<&str>, at: Nanos, draft: &mut Draft) {
        let created = draft.events.iter().filter(|event| event.prev.is_none()).map(|event| &event.record);
        let waiting = created.filter(|record| self.is_waiting(record, draft.revision()));
        let markers: Vec<Marker> =
            waiting.map(|claim| Marker { lease: claim.lease, token: claim.create }).collect();
        for marker in markers {
            // Only a client that has chosen this ID for a lease of its own can cause a refusal.
            let _ = self.apply_grant(&marker.terms(), user, at, draft);
        }
    }

    /// A restore and a forced recovery end these. The old cluster may have given the lock to the waiter, which then must keep its claim.
    pub(crate) fn markers(&self) -> Vec<LeaseId> {
        let mut ids = self.leases.list();
        ids.retain(|id| self.leases.terms(*id).and_then(Marker::of).is_some());
        ids
    }

    /// Whether a new key is a claim in a queue that has other keys.
    fn is_waiting(&self, record: &Record, now: Revision) -> bool {
        resource_of(&record.key, record.lease).is_some_and(|resource| {
            let queue = queue_of(&resource);
            self.mvcc.keys_in(&queue, None, now).filter_map(|(_, record)| record).nth(1).is_some()
        })
    }
}
