//! Applies `Write::GrantAll`: grants a batch of leases, each with its keys and its claim (its place in the queue for a lock). A large batch
//! takes several turns.

use alloc::sync::Arc;
use alloc::vec::{self, Vec};
use core::mem;

use crate::State;
use crate::applied::{Change, Granted, Reply};
use crate::bugs::Bug;
use crate::claim::{claim_key, queue_of};
use crate::command::{LeaseDetails, LeaseTerms, NewLease, Put, PutLease, Valid};
use crate::ids::Nanos;
use crate::refusal::Refusal;
use crate::write::Draft;

/// The [effort](crate::effort) of adding a lease to its indexes.
const GRANT_UNITS: usize = 2;

/// A batch that is being granted.
pub(crate) struct Granting {
    leases: vec::IntoIter<Valid<NewLease>>,
    user: Option<Arc<str>>,
    at: Nanos,
    results: Vec<Result<Granted, Refusal>>,
}

impl Granting {
    pub(crate) fn new(leases: Vec<Valid<NewLease>>, user: Option<Arc<str>>, at: Nanos) -> Granting {
        let results = Vec::with_capacity(leases.len());
        Granting { leases: leases.into_iter(), user, at, results }
    }

    /// Returns the reply once each lease is granted or refused.
    pub(crate) fn advance(&mut self, state: &mut State, draft: &mut Draft) -> Option<Reply> {
        while !draft.effort.is_spent()
            && let Some(lease) = self.leases.next()
        {
            draft.effort.spend(GRANT_UNITS);
            self.results.push(state.grant_with_keys(&lease, self.user.as_deref(), self.at, draft));
        }
        (self.leases.len() == 0)
            .then(|| Reply::GrantAll { results: mem::take(&mut self.results), revision: draft.revision() })
    }
}

impl State {
    pub(crate) fn apply_grant(
        &mut self,
        terms: &LeaseTerms,
        user: Option<&str>,
        at: Nanos,
        draft: &mut Draft,
    ) -> Result<Reply, Refusal> {
        let terms = granted_to(user, terms);
        let LeaseTerms { id, ttl, .. } = terms;
        draft.changes.push(Change::Lease(self.leases.grant(terms, at)?));
        Ok(Reply::Grant { id, ttl, revision: draft.revision() })
    }

    /// Grants a lease, its claim and its keys in a revision of their own. Changes nothing if it refuses.
    fn grant_with_keys(
        &mut self,
        lease: &NewLease,
        user: Option<&str>,
        at: Nanos,
        draft: &mut Draft,
    ) -> Result<Granted, Refusal> {
        let NewLease { terms, claim, only_if_free, keys } = lease;
        if terms.details().reserved && !self.auth.is_enabled() {
            return Err(Refusal::AuthNotEnabled);
        }
        let terms = granted_to(user, terms);
        let LeaseTerms { id, ttl, .. } = terms;
        if let Some(row) = self.leases.get(id) {
            // The note about a broken claim is not from the grant. A first attempt can lack the hash, because of an older member.
            let release_hash = terms.details().release_hash;
            let details = LeaseDetails { broken: None, release_hash, ..row.terms.details().clone() };
            let is_same = row.terms.with(details) == terms;
            return if is_same { Ok(Granted { id, ttl, existed: true }) } else { Err(Refusal::LeaseDiffers) };
        }
        self.leases.depth_below(terms.parent)?;
        self.admit_cache(&terms)?;
        let resource = &terms.details().resource;
        if *only_if_free && self.is_held(resource, draft) {
            return Err(Refusal::ResourceHeld);
        }
        let claim = (!resource.is_empty()).then(|| (claim_key(resource, id), claim.clone()));
        // It would keep its old place in the queue.
        if claim.as_ref().is_some_and(|(key, _)| self.mvcc.latest(key).is_some()) {
            return Err(Refusal::ClaimExists);
        }
        draft.changes.push(Change::Lease(self.leases.grant(terms.clone(), at)?));
        for (key, value) in claim.into_iter().chain(keys.iter().cloned()) {
            let put = Put { key, value: Some(value), lease: PutLease::Set(id), prev: false };
            self.try_put(&put, draft).expect("a put with a value and a living lease is never refused");
            if self.bugs.has(Bug::KeysInTwoRevisions) {
                draft.next_revision();
            }
        }
        if !self.bugs.has(Bug::GrantsShareRevision) {
            draft.next_revision();
        }
        Ok(Granted { id, ttl, existed: false })
    }

    /// Whether a key queues for a resource, including those that this entry wrote.
    fn is_held(&self, resource: &[u8], draft: &mut Draft) -> bool {
        if self.bugs.has(Bug::HeldCountsAsFree) {
            return false;
        }
        self.mvcc.keys_in(&queue_of(resource), None, draft.revision()).any(|(_, record)| {
            draft.effort.spend(1);
            record.is_some_and(|record| self.blocks(resource, record))
        })
    }
}

/// The terms with the user who asked for the lease. The user comes from the entry, so that clients cannot name another one.
fn granted_to(user: Option<&str>, terms: &LeaseTerms) -> LeaseTerms {
    match user {
        Some(user) => terms.clone().with(LeaseDetails { user: user.into(), ..terms.details().clone() }),
        None => terms.clone(),
    }
}
