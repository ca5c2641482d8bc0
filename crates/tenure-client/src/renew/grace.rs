//! Gets a lease back in its grace period, after its holder has given it up.

use std::time::Duration;

use tokio::time;

use super::{
    api::{Api, Terms},
    loss::Loss,
};
use crate::{
    claim_key::{claim_key, deletion},
    clock::Deadline,
    error::ClientError,
    leases::ListRequest,
};

/// An outage can begin a third of the TTL after the last renewal. So the lease survives one of half its TTL plus its grace period, if an
/// attempt and the pause after it take no more than a sixth.
const ATTEMPTS_PER_TTL: u32 = 8;
const PAUSES_PER_TTL: u32 = 24;
const PATIENCE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Renews the lease until that succeeds and its claims are gone. Returns its new TTL and deadline.
pub(super) async fn recover(
    terms: &Terms,
    api: &mut Api,
    is_healthy: impl Fn() -> bool,
) -> Result<(Duration, Deadline), ClientError> {
    let patience = (terms.ttl / ATTEMPTS_PER_TTL).max(PATIENCE_MIN);
    loop {
        if is_healthy() {
            match api.renew(terms.id, patience).await {
                Ok(Ok(renewed)) => {
                    let deadline = Deadline::new(renewed.sent_at, renewed.remaining);
                    // The rest of the time is for the next renewal.
                    match time::timeout(deadline.remaining() / 2, delete_claims(terms)).await {
                        Ok(Ok(())) => return Ok((renewed.remaining, deadline)),
                        Ok(Err(error)) if !error.is_transient() => return Err(error),
                        _ => {}
                    }
                }
                Ok(Err(Loss::Gone { id })) => return Err(ClientError::LeaseNotFound { id }),
                Err(error @ ClientError::OtherCluster { .. }) if api.is_nowhere() => return Err(error),
                _ => {}
            }
        }
        time::sleep((terms.ttl / PAUSES_PER_TTL).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

/// The holder has stopped its work, so its locks must pass on.
async fn delete_claims(Terms { client, id, .. }: &Terms) -> Result<(), ClientError> {
    let listed = client.list_leases(ListRequest { ids: vec![id.0], ..ListRequest::default() }).await?;
    let lease = listed.leases.first().ok_or(ClientError::LeaseNotFound { id: *id })?;
    if lease.hidden {
        return Err(ClientError::permission_denied());
    }
    for claim in &lease.claims {
        client.txn(deletion(claim_key(&claim.resource, *id), claim.token)).await?;
    }
    Ok(())
}
