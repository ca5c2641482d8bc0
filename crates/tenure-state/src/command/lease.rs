//! The parts of commands that concern leases.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::ids::{LeaseId, Nanos, ReleaseHash, Revision};

/// What a lease is granted with. It goes unchanged from the request through the log into the row of the lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseTerms {
    /// Never [`LeaseId::NONE`]: the server chooses an ID if the client did not.
    pub id: LeaseId,
    /// Zero in a child without a deadline of its own, which ends with its parent.
    pub ttl: Nanos,
    /// [`LeaseId::NONE`] in the root of a tree. All leases granted through etcd's API are roots.
    pub parent: LeaseId,
    /// `None` if they are all empty. Most leases have none, so they take no memory.
    pub details: Option<Arc<LeaseDetails>>,
}

/// What only `tenure.v1` can grant a lease with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaseDetails {
    /// The name that the client gave for the holder. Only for display.
    pub holder: String,
    /// The user who asked for it. Apply takes it from the entry. Empty if the entry names none.
    pub user: String,
    /// The resource that it queues for. Empty if there is none.
    pub resource: Bytes,
    /// How much longer than its TTL it keeps its keys.
    pub grace: Nanos,
    /// The lease ends this long after the grant, even if it is renewed. Zero is no limit.
    pub lifetime: Nanos,
    /// Whether to omit the lease from the list of ended leases.
    pub forget: bool,
    /// Whether only `user` and the role `root` may renew the lease, revoke it, and attach keys.
    pub reserved: bool,
    /// If it is set, renewals must name this ID instead of the lease's own. It is derived from a secret, so only the holder knows it.
    pub renewal_id: LeaseId,
    /// The prefix of which its holder has a [strict cache](crate::caches).
    pub cache_prefix: Option<Arc<[u8]>>,
    /// Lets an [`Exit`] end the lease.
    pub release_hash: Option<ReleaseHash>,
    /// The last claim that was taken from it. Unlike the other details, this is not from the grant.
    pub broken: Option<Arc<Broken>>,
}

impl LeaseDetails {
    /// The size of all texts. It counts against the quota, and in the limits for waiting requests and rows.
    pub fn text_bytes(&self) -> usize {
        let LeaseDetails { holder, user, resource, cache_prefix, release_hash, broken, .. } = self;
        let broken =
            broken.as_ref().map_or(0, |broken| broken.resource.len() + broken.reason.len() + broken.by.len());
        let hash = release_hash.map_or(0, |hash| hash.0.len());
        holder.len()
            + user.len()
            + resource.len()
            + cache_prefix.as_deref().map_or(0, <[u8]>::len)
            + hash
            + broken
    }

    /// Whether one of the fields is set that members know since [`super::STRICT_FORMAT`].
    pub fn needs_strict_format(&self) -> bool {
        self.is_holder_only() || self.cache_prefix.is_some() || self.broken.is_some()
    }

    pub fn is_holder_only(&self) -> bool {
        !self.renewal_id.is_none()
    }
}

static NO_DETAILS: LeaseDetails = LeaseDetails {
    holder: String::new(),
    user: String::new(),
    resource: Bytes::new(),
    grace: Nanos::ZERO,
    lifetime: Nanos::ZERO,
    forget: false,
    reserved: false,
    renewal_id: LeaseId::NONE,
    cache_prefix: None,
    release_hash: None,
    broken: None,
};

impl LeaseTerms {
    /// The terms of a lease that has only an ID and a TTL.
    pub const fn new(id: LeaseId, ttl: Nanos) -> LeaseTerms {
        LeaseTerms { id, ttl, parent: LeaseId::NONE, details: None }
    }

    #[must_use]
    pub fn with(self, details: LeaseDetails) -> LeaseTerms {
        LeaseTerms { details: (details != NO_DETAILS).then(|| Arc::new(details)), ..self }
    }

    pub fn details(&self) -> &LeaseDetails {
        self.details.as_deref().unwrap_or(&NO_DETAILS)
    }

    /// Whether it is the lease of a strict cache.
    pub fn is_cache(&self) -> bool {
        self.details().cache_prefix.is_some()
    }

    /// Whether it has no deadline of its own, and ends with its parent.
    pub fn is_untimed(&self) -> bool {
        self.ttl.is_zero() && !self.parent.is_none()
    }

    /// When its lifetime is over, if it was granted at this time.
    pub fn lifetime_end(&self, granted_at: Nanos) -> Nanos {
        match &self.details {
            Some(details) if !details.lifetime.is_zero() => granted_at + details.lifetime,
            _ => Nanos::MAX,
        }
    }
}

/// A lease of [`super::Write::GrantAll`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewLease {
    pub terms: LeaseTerms,
    /// The value of its claim, if it has a resource.
    pub claim: Bytes,
    /// Refuse the lease if another one holds its resource.
    pub only_if_free: bool,
    /// Keys with their values. They are written and attached to the lease.
    pub keys: Vec<(Bytes, Bytes)>,
}

impl NewLease {
    /// A lease without keys.
    pub fn new(terms: LeaseTerms) -> NewLease {
        NewLease { terms, claim: Bytes::new(), only_if_free: false, keys: Vec::new() }
    }
}

/// What [`super::Write::Renew`] does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Renewal {
    pub ids: Vec<LeaseId>,
    /// The new TTL of the leases, never zero. `None` keeps the old ones.
    pub ttl: Option<Nanos>,
    /// The renewal lasts at least this long, even if the TTL is shorter.
    pub at_least: Nanos,
}

/// Renewals and expiry in one entry. Renewals come first, so a lease that is renewed in time does not expire.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseStep {
    /// In ascending order, each once.
    pub renew: Vec<LeaseId>,
    /// How many leases and keys may end in this entry. If a tree of leases is due, at least that one ends, whatever its size.
    pub limit: u32,
    /// Whether leases may end in this entry: only in the last of several chunks, and not right after a pause of the leader.
    pub may_expire: bool,
}

/// What [`super::Write::Exit`] does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exit {
    pub id: LeaseId,
    /// A lease without this hash counts as missing.
    pub release_hash: ReleaseHash,
    /// Where the process ran. Only for display.
    pub machine: String,
}

/// What [`super::Write::Break`] does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Break {
    pub resource: Bytes,
    pub lease: LeaseId,
    /// A claim with another fencing token stays.
    pub token: Revision,
    /// The reason that the client gave. Only for display.
    pub reason: String,
    /// The lease for the key that tells the holder the reason. Without one, there is no such key.
    pub reason_lease: LeaseId,
}

/// A claim that somebody has taken from its lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broken {
    pub resource: Bytes,
    pub token: Revision,
    pub reason: String,
    /// The user who did it. Empty if the entry names none.
    pub by: String,
    /// On the lease clock.
    pub at: Nanos,
}
