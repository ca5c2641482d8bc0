//! The JSON output for leases and locks.

use serde::Serialize;
use tenure_client::{
    LeaseId, claim_key,
    etcdserverpb::{LeaseTimeToLiveResponse, ResponseHeader},
    leases::{self, Cause, State},
};
use tenure_text::show::date;

use super::{Header, Text, lease_text};

/// One lease. As in etcd, `left` is -1 if the lease does not exist. Both times are in seconds.
#[derive(Debug, Clone, Serialize)]
pub struct Lease {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub header: Option<Header>,
    /// The ID, as 16 hex digits.
    pub id: String,
    /// The granted TTL, in seconds.
    pub ttl: i64,
    /// The remaining time in seconds, or -1 if the lease has ended or never existed.
    pub left: i64,
    /// `None` if they were not requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys: Option<Vec<Text>>,
    /// Names a lease that has no holder: its lowest key, of which Tenure returns up to 256 bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_key: Option<Text>,
    /// `None` if the server knows only etcd's API.
    #[serde(flatten)]
    pub details: Option<LeaseDetails>,
}

/// What `tenure.v1` says about a lease. Numbers and texts that are not set are left out.
#[derive(Debug, Clone, Serialize)]
pub struct LeaseDetails {
    /// One of the names in [`LEASE_STATES`], or `unknown`.
    pub state: &'static str,
    pub ttl_ms: u64,
    pub left_ms: u64,
    /// How long ago the TTL ran out, if the lease is late.
    #[serde(skip_serializing_if = "is_zero")]
    pub late_ms: u64,
    /// How long the lease stays late after its TTL has run out, before it expires.
    #[serde(skip_serializing_if = "is_zero")]
    pub grace_ms: u64,
    /// The lease ends this long after its grant, even if it is renewed. 0 means no limit.
    #[serde(skip_serializing_if = "is_zero")]
    pub lifetime_ms: u64,
    /// The name that the client gave for the holder.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub holder: String,
    /// The ID of the parent lease. This lease ends when its parent ends.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
    /// Its places in the queues for resources, such as locks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub claims: Vec<Claim>,
    pub key_count: u32,
    pub granted_at: String,
    /// The address of the connection that renews it, if the answering member knows it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub renewed_from: String,
    /// The user for whom it is reserved. Empty if it is not reserved.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reserved_for: String,
    /// Whether details are missing because the user may not see them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub hidden: bool,
    /// `None` until the lease has ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub end: Option<End>,
    /// It has claims, but holds none of their resources.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub waiting: bool,
    /// Whether renewals need the holder's secret.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub holder_only: bool,
    /// The prefix of which its holder has a strict cache.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cache_prefix: Option<Text>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broken: Option<Broken>,
}

/// The last lock that was taken from a lease.
#[derive(Debug, Clone, Serialize)]
pub struct Broken {
    pub resource: Text,
    /// The fencing token with which the lease held the lock.
    pub token: i64,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The user who broke the lock.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub by: String,
    pub at: String,
}

/// A lock that is held.
#[derive(Debug, Clone, Serialize)]
pub struct Lock {
    pub name: Text,
    /// The ID of the first holder's lease, in hex.
    pub lease: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub holder: String,
    /// The fencing token of the first holder.
    pub token: i64,
    /// How many hold the lock. More than one do if it is shared or a semaphore.
    pub holders: usize,
    /// How many others wait for it.
    pub waiting: usize,
}

/// The place in the queue for a resource.
#[derive(Debug, Clone, Serialize)]
pub struct Claim {
    pub resource: Text,
    pub key: Text,
    /// The fencing token, which is the create revision of the key.
    pub token: i64,
    /// The number of claims before this one. `None` if the lease has ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ahead: Option<u32>,
}

/// When and why a lease ended.
#[derive(Debug, Clone, Serialize)]
pub struct End {
    /// `not_renewed`, `revoked`, `parent_ended`, `lifetime_over` or `unknown`.
    pub cause: &'static str,
    /// The text that the client gave when it revoked the lease.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The user who revoked the lease.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub revoked_by: String,
    /// The machine on which a witness saw its process exit.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub exited_on: String,
    pub revision: i64,
    pub at: String,
    /// Its holder revoked it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub released: bool,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// Converts a remaining time to seconds as etcd's API shows it: rounded down, but never to 0, which would mean that the lease has
/// expired.
pub fn seconds_left(left_ms: u64) -> u64 {
    (left_ms / 1000).max(1)
}

impl Lease {
    /// Converts a lease of Tenure's API. `with_keys` says whether the names of its keys were requested.
    pub fn of(lease: leases::Lease, with_keys: bool) -> Lease {
        let left = match lease.end {
            None => seconds_left(lease.remaining_ms.min(lease.ttl_ms)).cast_signed(),
            Some(_) => -1,
        };
        Lease {
            header: None,
            id: LeaseId(lease.id).to_string(),
            ttl: lease.ttl_ms.div_ceil(1000).cast_signed(),
            left,
            // A watch does not return the names of the keys.
            keys: (with_keys && (lease.key_count == 0 || !lease.keys.is_empty()))
                .then(|| lease.keys.iter().cloned().map(Text).collect()),
            first_key: first_key(&lease),
            details: Some(lease.into()),
        }
    }

    /// A lease that does not exist.
    pub fn missing(id: LeaseId, with_keys: bool) -> Lease {
        Lease {
            header: None,
            id: id.to_string(),
            ttl: 0,
            left: -1,
            keys: with_keys.then(Vec::new),
            first_key: None,
            details: None,
        }
    }

    /// Sets the header of the response that returned the lease.
    pub fn with_header(self, header: Option<ResponseHeader>) -> Lease {
        Lease { header: header.map(|header| Some(header).into()), ..self }
    }

    /// A lease of etcd's API.
    pub fn of_seconds(response: LeaseTimeToLiveResponse, with_keys: bool) -> Lease {
        Lease {
            header: None,
            id: LeaseId(response.id).to_string(),
            ttl: response.granted_ttl,
            left: response.ttl,
            first_key: response.keys.iter().min().cloned().map(Text),
            keys: with_keys.then(|| response.keys.into_iter().map(Text).collect()),
            details: None,
        }
    }
}

impl From<leases::Lease> for LeaseDetails {
    fn from(lease: leases::Lease) -> LeaseDetails {
        let state = lease_state(&lease);
        let is_over = lease.end.is_some();
        let claim = |claim: leases::Claim| Claim {
            key: Text(claim_key(&claim.resource, LeaseId(lease.id))),
            resource: Text(claim.resource),
            token: claim.token,
            ahead: (!is_over).then_some(claim.ahead),
        };
        LeaseDetails {
            state,
            ttl_ms: lease.ttl_ms,
            left_ms: lease.remaining_ms,
            late_ms: lease.late_ms,
            grace_ms: lease.grace_ms,
            lifetime_ms: lease.lifetime_ms,
            holder: lease.holder,
            parent: lease_text(lease.parent),
            claims: lease.claims.into_iter().map(claim).collect(),
            key_count: lease.key_count,
            granted_at: date(lease.granted_at_unix_ms),
            renewed_from: lease.renewed_from,
            reserved_for: lease.reserved_for,
            hidden: lease.hidden,
            end: lease.end.map(End::from),
            waiting: lease.waiting,
            holder_only: lease.holder_only,
            cache_prefix: (!lease.cache_prefix.is_empty()).then_some(Text(lease.cache_prefix)),
            broken: lease.broken.map(|leases::Broken { resource, token, reason, by, at_unix_ms }| Broken {
                resource: Text(resource),
                token,
                reason,
                by,
                at: date(at_unix_ms),
            }),
        }
    }
}

impl From<leases::End> for End {
    fn from(end: leases::End) -> End {
        End {
            cause: cause(&end),
            revision: end.revision,
            at: date(end.at_unix_ms),
            reason: end.reason,
            revoked_by: end.revoked_by,
            exited_on: end.exited_on,
            released: end.released,
        }
    }
}

/// The states of leases, by the names that tables, flags and parameters use.
pub const LEASE_STATES: [(&str, State); 5] = [
    ("active", State::Active),
    ("pending", State::Pending),
    ("late", State::Late),
    ("expired", State::Expired),
    ("revoked", State::Revoked),
];

/// The name of the state of a lease.
pub fn lease_state(lease: &leases::Lease) -> &'static str {
    LEASE_STATES.iter().find(|(_, state)| *state == lease.state()).map_or("unknown", |(name, _)| name)
}

/// The key that names a lease without a holder. Some responses have it only among all keys.
pub fn first_key(lease: &leases::Lease) -> Option<Text> {
    let key = if lease.first_key.is_empty() { lease.keys.first()? } else { &lease.first_key };
    lease.holder.is_empty().then(|| Text(key.clone()))
}

/// The state with this name.
pub fn lease_state_of(name: &str) -> Option<State> {
    LEASE_STATES.iter().find(|(known, _)| *known == name).map(|(_, state)| *state)
}

fn cause(end: &leases::End) -> &'static str {
    match end.cause() {
        Cause::Unspecified => "unknown",
        Cause::NotRenewed => "not_renewed",
        Cause::RevokedByClient => "revoked",
        Cause::ParentEnded => "parent_ended",
        Cause::LifetimeOver => "lifetime_over",
    }
}

/// The response to the revocation of a lease.
#[derive(Debug, Clone, Serialize)]
pub struct Revoked {
    pub header: Header,
    pub id: String,
}

impl Revoked {
    /// Creates the output from the header of the server's response, and the ID of the revoked lease.
    pub fn new(header: Option<ResponseHeader>, id: LeaseId) -> Revoked {
        Revoked { header: header.into(), id: id.to_string() }
    }
}

/// A lease with all leases below it.
#[derive(Debug, Clone, Serialize)]
pub struct LeaseTree {
    #[serde(flatten)]
    pub lease: Lease,
    pub children: Vec<LeaseTree>,
}

impl LeaseTree {
    /// Creates a tree from a lease and the trees of its child leases.
    pub fn new(lease: leases::Lease, children: Vec<LeaseTree>) -> LeaseTree {
        LeaseTree { lease: Lease::of(lease, true), children }
    }
}

/// A lease whose state has changed.
#[derive(Debug, Clone, Serialize)]
pub struct LeaseChange {
    /// Where a later watch can continue.
    pub position: u64,
    #[serde(flatten)]
    pub lease: Lease,
    /// When the lease ended, or else when the watch reported it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<String>,
}

impl LeaseChange {
    /// Describes the new state of a lease at this position of a watch on leases.
    pub fn new(position: u64, lease: leases::Lease) -> LeaseChange {
        LeaseChange { position, lease: Lease::of(lease, true), at: None }
    }
}

/// A gap in a watch on leases: changes may be missing at this point.
#[derive(Debug, Clone, Serialize)]
pub struct LostChanges {
    /// Where a later watch can continue.
    pub position: u64,
    /// Which changes may be missing: `all`, or `all but ends`.
    pub changes_missing: &'static str,
}

impl LostChanges {
    /// Describes a gap. Without `is_history_lost`, the watch has only reconnected, and still reports all leases that have ended.
    pub fn new(position: u64, is_history_lost: bool) -> LostChanges {
        LostChanges { position, changes_missing: if is_history_lost { "all" } else { "all but ends" } }
    }
}
