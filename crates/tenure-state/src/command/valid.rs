//! [`Valid`]: the proof that a part of a write breaks no rule that apply relies on. A [`Write`] takes these parts only with this proof.
//!
//! The other parts need none, because apply accepts or refuses all their values. The limits of an API, such as the shortest TTL, are not
//! rules here. Entries are checked again when they are decoded, so **a stricter rule would change the result of old logs**.

mod txn;

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::ops::Deref;

use thiserror::Error;

use super::{Command, LeaseTerms, NewLease, Put, Renewal, Txn, Write};
use crate::cache_prefix;
use crate::claim::claim_key;
use crate::ids::{LeaseId, Nanos};

/// A part that its method `validate` has accepted. It cannot be changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Valid<T>(T);

impl<T> Valid<T> {
    pub fn into_inner(self) -> T {
        self.0
    }
}

impl<T> Deref for Valid<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

/// Why a part is invalid in every state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Flaw {
    #[error("key is not provided")]
    EmptyKey,
    #[error("too many operations in txn request")]
    TooManyOps,
    #[error("duplicate key given in txn request")]
    DuplicateKey,
    /// The key at this position of a new lease is an earlier one, or its claim.
    #[error("a key of a lease occurs twice")]
    RepeatedKey(usize),
    #[error("a lease has no ID")]
    NoLeaseId,
    /// The entry of [`Write::Grant`] has no place for them.
    #[error("a plain lease has details")]
    LeaseDetails,
    /// A child with this TTL would have no deadline of its own.
    #[error("the new TTL of a lease is 0")]
    ZeroTtl,
    /// See [`crate::caches`].
    #[error(
        "the lease of a cache has a TTL of at most 4 s and a secret, and no parent, resource, keys, grace period or lifetime"
    )]
    CacheTerms,
}

impl Put {
    pub fn validate(self) -> Result<Valid<Put>, Flaw> {
        if self.key.is_empty() { Err(Flaw::EmptyKey) } else { Ok(Valid(self)) }
    }
}

impl Txn {
    /// A transaction may have `ops_max` comparisons and as many operations in each branch. The length of its longest list reduces `ops_max`
    /// for its nested transactions.
    pub fn validate(self, ops_max: usize) -> Result<Valid<Txn>, Flaw> {
        self.check(ops_max).map(|()| Valid(self))
    }

    /// The command for a transaction in a log. The member that proposed it has applied its own limit on operations.
    pub fn into_command(self) -> Command {
        match self.check(usize::MAX) {
            Ok(()) => Write::Txn(Valid(self)).into(),
            Err(_) => Command::Invalid(Some(self)),
        }
    }

    /// The caller has checked that the transaction puts no empty key in the current state.
    pub(crate) fn despite_empty_keys(&self) -> Option<Valid<Txn>> {
        txn::check_duplicates(self).is_ok().then(|| Valid(self.clone()))
    }

    fn check(&self, ops_max: usize) -> Result<(), Flaw> {
        txn::check_sizes(self, ops_max, 0)?;
        txn::check_duplicates(self)
    }
}

impl LeaseTerms {
    /// For [`Write::Grant`].
    pub fn validate(self) -> Result<Valid<LeaseTerms>, Flaw> {
        if self.id.is_none() {
            return Err(Flaw::NoLeaseId);
        }
        if self.details.is_some() { Err(Flaw::LeaseDetails) } else { Ok(Valid(self)) }
    }
}

impl NewLease {
    pub fn validate(self) -> Result<Valid<NewLease>, Flaw> {
        if self.terms.id.is_none() {
            return Err(Flaw::NoLeaseId);
        }
        if self.terms.is_cache() && !self.suits_cache() {
            return Err(Flaw::CacheTerms);
        }
        let resource = &self.terms.details().resource;
        let claim =
            (!resource.is_empty() && !self.keys.is_empty()).then(|| claim_key(resource, self.terms.id));
        let mut seen: BTreeSet<_> = claim.iter().collect();
        for (position, (key, _)) in self.keys.iter().enumerate() {
            if key.is_empty() {
                return Err(Flaw::EmptyKey);
            }
            if !seen.insert(key) {
                return Err(Flaw::RepeatedKey(position));
            }
        }
        Ok(Valid(self))
    }

    fn suits_cache(&self) -> bool {
        let terms = &self.terms;
        let details = self.terms.details();
        terms.ttl <= cache_prefix::TTL_MAX
            && details.is_holder_only()
            && terms.parent.is_none()
            && details.resource.is_empty()
            && self.keys.is_empty()
            && details.grace.is_zero()
            && details.lifetime.is_zero()
    }
}

impl Renewal {
    pub fn validate(self) -> Result<Valid<Renewal>, Flaw> {
        if self.ttl == Some(Nanos::ZERO) { Err(Flaw::ZeroTtl) } else { Ok(Valid(self)) }
    }
}

impl Valid<Renewal> {
    /// The same renewal of other leases.
    #[must_use]
    pub fn of(&self, ids: Vec<LeaseId>) -> Valid<Renewal> {
        Valid(Renewal { ids, ttl: self.ttl, at_least: self.at_least })
    }
}

/// Short forms for tests and the simulator. They panic if a part is invalid.
impl Write {
    pub fn put(put: Put) -> Write {
        Write::Put(put.validate().expect("the put is valid"))
    }

    pub fn txn(txn: Txn) -> Write {
        Write::Txn(txn.validate(usize::MAX).expect("the transaction is valid"))
    }

    /// Grants a lease that has only an ID and a TTL.
    pub fn grant(id: LeaseId, ttl: Nanos) -> Write {
        Write::grant_terms(LeaseTerms::new(id, ttl))
    }

    pub fn grant_terms(terms: LeaseTerms) -> Write {
        Write::Grant(terms.validate().expect("the terms are valid"))
    }

    pub fn grant_all(leases: Vec<NewLease>) -> Write {
        Write::GrantAll(
            leases.into_iter().map(|lease| lease.validate().expect("the lease is valid")).collect(),
        )
    }

    pub fn renew(renewal: Renewal) -> Write {
        Write::Renew(renewal.validate().expect("the renewal is valid"))
    }
}
