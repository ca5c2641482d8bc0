//! Breaks a lock: takes it from its holders by deleting their keys from its queue. Their leases stay, because a holder may use its
//! lease for other things.

use std::str::FromStr;

use bytes::Bytes;
use tenure_client::{Client, ClientError, LeaseId, leases::Lease, limits::TEXT_BYTES_MAX};

use super::{read_queue, without_holder};
use crate::ReportError;

/// The holders that lose a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// The holder with this fencing token. Use the token that the user saw: if the holder has changed since, nothing happens.
    Token(i64),
    /// The holder that joined the queue first.
    Oldest,
    /// All current holders of a shared lock or a semaphore.
    All,
}

/// The text that a holder gets when its lock is broken. The default is empty.
#[derive(Debug, Clone, Default)]
pub struct Reason(String);

/// The error for a [`Reason`] that is longer than 256 bytes.
#[derive(Debug, thiserror::Error)]
#[error("must be at most {TEXT_BYTES_MAX} bytes")]
pub struct ReasonTooLong;

impl FromStr for Reason {
    type Err = ReasonTooLong;

    fn from_str(text: &str) -> Result<Reason, ReasonTooLong> {
        if text.len() > TEXT_BYTES_MAX { Err(ReasonTooLong) } else { Ok(Reason(text.to_owned())) }
    }
}

/// The result of [`break_lock`].
#[derive(Debug)]
pub struct Broken {
    /// The holders that lost the lock, the oldest first. There is at least one.
    pub taken: Vec<Taken>,
    /// The holders that were not the target.
    pub spared_count: usize,
}

/// A holder that has lost the lock.
#[derive(Debug)]
pub struct Taken {
    /// The holder's lease, as it was before the lock was broken.
    pub lease: Lease,
    /// Why the holder does not get the reason: the store is full, or a permission is missing.
    pub reason_error: Option<ClientError>,
}

/// Takes a lock from its holders. A holder that has acquired it meanwhile keeps it.
pub async fn break_lock(
    client: &Client,
    name: &Bytes,
    target: Target,
    reason: &Reason,
) -> Result<Broken, ReportError> {
    let mut holders = holders(client, name).await?;
    let holder_count = holders.len();
    match target {
        Target::Token(token) => holders.retain(|(_, held)| *held == token),
        Target::Oldest => holders.truncate(1),
        Target::All => {}
    }
    let spared_count = holder_count - holders.len();

    let mut taken = Vec::new();
    for (lease, token) in holders {
        let broken = client.break_lock(name, LeaseId(lease.id), token, &reason.0).await?;
        taken.extend(broken.map(|broken| Taken { lease, reason_error: broken.reason_error }));
    }
    match target {
        _ if !taken.is_empty() => Ok(Broken { taken, spared_count }),
        Target::Token(token) => Err(ReportError::HolderChanged { lock: name.clone(), token }),
        Target::Oldest | Target::All => Err(ReportError::Released { lock: name.clone() }),
    }
}

/// The holders with their tokens, the oldest first. Fails if there is none.
async fn holders(client: &Client, name: &Bytes) -> Result<Vec<(Lease, i64)>, ReportError> {
    let held = |lease: Lease| {
        let claim = lease.claims.iter().find(|claim| claim.resource == name)?;
        let token = (claim.ahead == 0).then_some(claim.token)?;
        Some((lease, token))
    };
    let holders: Vec<_> = read_queue(client, name).await?.leases.into_iter().filter_map(held).collect();
    if holders.is_empty() { Err(without_holder(client, name).await) } else { Ok(holders) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_of_a_reason_is_in_bytes() {
        assert!("ä".repeat(128).parse::<Reason>().is_ok());
        let error = format!("{}x", "ä".repeat(128)).parse::<Reason>().expect_err("257 bytes");
        assert_eq!(error.to_string(), "must be at most 256 bytes");
    }
}
