//! The state of a lease that has not ended, and when it will end.

use std::fmt;

use serde::Serialize;
use tenure_client::{
    LeaseId,
    leases::{Claim, Lease, State},
};
use tenure_text::show::{left, ordinal, rough};

use crate::view::Text;

/// A lease that has not ended. Its text is the end of a sentence about the lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Outlook {
    #[serde(flatten)]
    pub standing: Standing,
    /// The parent of a lease without a TTL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ends_with: Option<String>,
    /// The time until the lease expires, unless it is renewed. For a late lease, this is the rest of its grace period.
    pub expires_in_ms: u64,
}

/// The state of a lease that has not ended. A *claim* is its place in the queue for a resource, such as a lock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Standing {
    /// The lease has no claims, or the user may not see them.
    Alive,
    /// The TTL ran out `late_ms` ago, and the lease is in its grace period.
    Late { late_ms: u64 },
    /// The lease was waiting, but the key of its claim was deleted.
    LostPlace,
    /// The lease is pending until it gets these resources.
    Waiting { resources: Vec<Text> },
    /// The lease is active, and holds resources or queues for them. A lease of a lock is active even while it waits.
    Claiming { places: Vec<Place> },
}

/// The worker of a pool can have thousands of claims. Texts name only this many, and JSON has all.
pub const CLAIMS_SHOWN_MAX: usize = 5;

/// A place in the queue for a resource. Nobody is ahead of the holder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Place {
    pub resource: Text,
    /// The number of claims before this one.
    pub ahead: u32,
}

impl Outlook {
    pub(super) fn of(lease: &Lease) -> Outlook {
        let resource = |claim: &Claim| Text(claim.resource.clone());
        let place = |claim: &Claim| Place { resource: resource(claim), ahead: claim.ahead };
        let standing = match (lease.state(), lease.claims.as_slice()) {
            (State::Late, _) => Standing::Late { late_ms: lease.late_ms },
            (State::Pending, []) if !lease.hidden => Standing::LostPlace,
            (_, []) => Standing::Alive,
            (State::Pending, claims) => {
                Standing::Waiting { resources: claims.iter().map(resource).collect() }
            }
            (_, claims) => Standing::Claiming { places: claims.iter().map(place).collect() },
        };
        let expires_in_ms = match lease.state() {
            State::Late => lease.grace_ms.saturating_sub(lease.late_ms),
            _ => lease.remaining_ms,
        };
        let ends_with = (lease.ttl_ms == 0).then(|| LeaseId(lease.parent).to_string());
        Outlook { standing, ends_with, expires_in_ms }
    }
}

impl fmt::Display for Outlook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Outlook { standing, ends_with, expires_in_ms } = self;
        match ends_with {
            Some(parent) => write!(f, "{standing}; it will end with its parent, lease {parent}"),
            None => write!(f, "{standing}; it will expire in {} unless it is renewed", left(*expires_in_ms)),
        }
    }
}

impl fmt::Display for Standing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Standing::Alive => f.write_str("has not ended"),
            Standing::Late { late_ms } => {
                write!(f, "has not been renewed in time and is {} late", rough(*late_ms))
            }
            Standing::LostPlace => f.write_str(
                "has not ended, but lost its place in the queue, because the key of its claim was deleted",
            ),
            Standing::Waiting { resources } => write!(f, "has not ended and waits for {}", and(resources)),
            Standing::Claiming { places } => write!(f, "has not ended and {}", and(places)),
        }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.ahead {
            0 => write!(f, "holds {}", self.resource),
            ahead => write!(f, "is {} in the queue for {}", ordinal(ahead.saturating_add(1)), self.resource),
        }
    }
}

fn and(parts: &[impl ToString]) -> String {
    let more = (parts.len() > CLAIMS_SHOWN_MAX).then(|| format!("{} more", parts.len() - CLAIMS_SHOWN_MAX));
    Vec::from_iter(parts.iter().take(CLAIMS_SHOWN_MAX).map(ToString::to_string).chain(more)).join(" and ")
}
