//! Decides which leases, and which of their keys, a user may see in responses. Applying entries does not depend on it.
//!
//! A lease is *hidden* from a user who may not see it. Its state and times are no secret, because etcd's API tells them to all users. The name
//! of a key needs read permission even on the user's own lease, because others can attach keys.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::Need;
use crate::State;
use crate::applied::{EndedKey, EndedLease};
use crate::claim::{claim_key, queue_of, resource_of};
use crate::command::{Access, LeaseDetails, LeaseTerms};
use crate::ids::LeaseId;
use crate::key::KeyRange;
use crate::refusal::Refusal;

impl State {
    /// Whether a user may see a lease: their own, and those whose keys they may read.
    ///
    /// A lease without keys is shown only to its user, if that is known. Unless it is reserved, all who know its ID can revoke it.
    pub fn may_see(&self, user: Option<&str>, lease: LeaseId) -> Result<(), Refusal> {
        self.may(user, || Vec::from([Need::See(lease)]))
    }

    /// Like [`State::may_see`], but records no denial. For lists.
    pub fn sees(&self, user: Option<&str>, lease: LeaseId) -> bool {
        self.has(user, Need::See(lease))
    }

    /// Whether no lease can be hidden from a user.
    pub fn sees_all(&self, user: Option<&str>) -> bool {
        self.has(user, Need::Root)
    }

    /// Whether a user may read all keys in the queue for a resource.
    pub fn sees_queue(&self, user: Option<&str>, resource: &[u8]) -> bool {
        self.check(user, || Vec::from([Need::Read(queue_of(resource))])).is_ok()
    }

    /// Whether a user may read all keys with a prefix.
    pub fn sees_prefix(&self, user: Option<&str>, prefix: &Bytes) -> bool {
        self.has(user, Need::Read(KeyRange::prefix(prefix.clone())))
    }

    /// Like [`State::sees`], for a lease that has ended. Only some of its keys may be known.
    pub fn sees_ended(&self, user: Option<&str>, lease: &EndedLease) -> bool {
        if user == Some(&lease.terms.details().user) {
            return self.check(user, Vec::new).is_ok();
        }
        let needs = || {
            let is_bare = lease.key_count == 0 && !lease.terms.details().user.is_empty();
            let is_known = lease.key_count == lease.keys.len() as u64 && !is_bare;
            let names = lease.keys.iter().map(|key| Need::Read(KeyRange::One(key.key.clone())));
            if is_known { names.collect() } else { Vec::from([Need::Root]) }
        };
        self.check(user, needs).is_ok()
    }

    /// Whether a user may learn the name of a key.
    pub fn sees_key(&self, user: Option<&str>, key: &Bytes) -> bool {
        self.check(user, || Vec::from([Need::Read(KeyRange::One(key.clone()))])).is_ok()
    }

    /// The same for a claim of a lease. Its user knows the resource that it was granted with, and needs the fencing token.
    pub fn sees_claim(&self, user: Option<&str>, terms: &LeaseTerms, resource: &[u8]) -> bool {
        let details = terms.details();
        let needs = || Vec::from([Need::Read(KeyRange::One(claim_key(resource, terms.id)))]);
        (user == Some(&details.user) && details.resource == resource) || self.check(user, needs).is_ok()
    }

    /// Whether a lease has a key with this prefix that a user may read. Skips the keys between permissions, because there may be very many.
    pub fn sees_key_with(&self, user: Option<&str>, lease: LeaseId, prefix: &[u8]) -> bool {
        let first_from =
            |start: &[u8]| self.leases.key_from(lease, start).filter(|key| key.starts_with(prefix));
        let mut next = first_from(prefix);
        if next.is_none() || self.has(user, Need::Root) {
            return next.is_some();
        }
        let Some(user) = user.and_then(|name| self.auth.user(name)) else { return false };
        while let Some(key) = next
            && self.auth.reach(user, Access::Read, key).is_none()
        {
            next = self.auth.readable_after(user, key).and_then(first_from);
        }
        next.is_some()
    }

    /// Removes the note about a broken claim if the user may not see that claim.
    pub fn hide_broken(&self, user: Option<&str>, terms: &mut LeaseTerms) {
        if self.is_broken_hidden(user, terms) {
            *terms = terms.clone().with(LeaseDetails { broken: None, ..terms.details().clone() });
        }
    }

    fn is_broken_hidden(&self, user: Option<&str>, terms: &LeaseTerms) -> bool {
        let broken = terms.details().broken.as_ref();
        broken.is_some_and(|broken| !self.sees_claim(user, terms, &broken.resource))
    }

    /// An ended lease without the keys whose names a user may not learn.
    pub fn with_seen_keys(&self, user: Option<&str>, lease: &Arc<EndedLease>) -> Arc<EndedLease> {
        let is_seen = |EndedKey { key, .. }: &EndedKey| {
            self.sees_key(user, key)
                || resource_of(key, lease.terms.id)
                    .is_some_and(|resource| self.sees_claim(user, &lease.terms, &resource))
        };
        let mut seen = Arc::clone(lease);
        if !lease.keys.iter().all(is_seen) {
            Arc::make_mut(&mut seen).keys.retain(is_seen);
        }
        if self.is_broken_hidden(user, &lease.terms) {
            self.hide_broken(user, &mut Arc::make_mut(&mut seen).terms);
        }
        seen
    }
}
