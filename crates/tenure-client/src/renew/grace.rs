//! Recovers a lease that its holder considers lost. This works during the *grace period*: an optional time after the TTL in which the
//! cluster still keeps the lease and its keys. The holder has stopped its work by then, so the recovery releases its locks.

use std::time::Duration;

use tokio::time;

use super::{
    RENEWALS_PER_TTL,
    api::{Api, RenewalParams},
    loss::Loss,
};
use crate::{
    claim_key::{claim_key, deletion},
    error::ClientError,
    lease_id::LeaseId,
    leases::{Lease, ListRequest, etcd::Renewed},
};

/// An outage can begin a third of the TTL after the last renewal. So the lease survives one of half its TTL plus its grace period, if an
/// attempt and the pause after it take no more than a sixth.
const ATTEMPTS_PER_TTL: u32 = 8;
const PAUSES_PER_TTL: u32 = 24;
const TIMEOUT_MIN: Duration = Duration::from_millis(100);
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Renews the lease, releases its locks, and renews it again. Returns the stream that worked, and the last renewal.
pub(super) async fn recover(
    params: &RenewalParams,
    is_healthy: impl Fn() -> bool,
) -> Result<(Api, Renewed), ClientError> {
    let short_timeout = (params.ttl / ATTEMPTS_PER_TTL).max(TIMEOUT_MIN);
    let long_timeout = params.ttl.max(short_timeout * 2);
    let quick = async {
        let mut api = Api::new(params);
        renew(params, &mut api, short_timeout, &is_healthy).await.map(|_| api)
    };
    // On a slow network, all attempts with the short timeout fail and drop their connection. So the slow attempts use another one.
    let slow = async {
        time::sleep(short_timeout).await;
        let client = params.client.with_request_timeout(params.client.options().request_timeout);
        let mut api = Api::new(&RenewalParams { client, ..params.clone() });
        renew(params, &mut api, long_timeout, &is_healthy).await.map(|_| api)
    };
    let mut api = tokio::select! {
        api = quick => api?,
        api = slow => api?,
    };
    let keep_renewing = async {
        loop {
            time::sleep((params.ttl / RENEWALS_PER_TTL).max(PAUSE_MIN)).await;
            if let Err(error) = renew(params, &mut api, long_timeout, &is_healthy).await {
                return error;
            }
        }
    };
    let give_up_locks = async {
        loop {
            match delete_claims(params).await {
                Err(error) if error.is_transient() => pause(params).await,
                deleted => return deleted,
            }
        }
    };
    tokio::select! {
        error = keep_renewing => return Err(error),
        deleted = give_up_locks => deleted?,
    }
    renew(params, &mut api, long_timeout, &is_healthy).await.map(|renewed| (api, renewed))
}

/// Tries until the cluster answers.
async fn renew(
    params: &RenewalParams,
    api: &mut Api,
    timeout: Duration,
    is_healthy: impl Fn() -> bool,
) -> Result<Renewed, ClientError> {
    loop {
        if is_healthy() {
            match api.renew(params.id, Duration::ZERO, timeout).await {
                Ok(Ok(renewed)) => return Ok(renewed),
                Ok(Err(Loss::Gone { id })) => return Err(ClientError::LeaseNotFound { id }),
                Err(error @ ClientError::OtherCluster { .. }) if api.is_cluster_replaced() => {
                    return Err(error);
                }
                _ => {}
            }
        }
        pause(params).await;
    }
}

async fn pause(params: &RenewalParams) {
    time::sleep((params.ttl / PAUSES_PER_TTL).clamp(PAUSE_MIN, PAUSE_MAX)).await;
}

/// The holder has stopped its work, so its locks must pass on. So must those of children without a TTL, which have its deadline.
async fn delete_claims(RenewalParams { client, id, .. }: &RenewalParams) -> Result<(), ClientError> {
    let mut leases: Vec<Lease> =
        client.lease_pages(ListRequest { ids: vec![id.0], ..ListRequest::default() }).collect().await?;
    while let Some(lease) = leases.pop() {
        if lease.hidden {
            return Err(ClientError::permission_denied(
                "read permission for all keys of the lease and its children",
            ));
        }
        for claim in &lease.claims {
            client.txn(deletion(claim_key(&claim.resource, LeaseId(lease.id)), claim.token)).await?;
        }
        let children = client.lease_pages(ListRequest { parent: lease.id, ..ListRequest::default() });
        leases.extend(children.collect().await?.into_iter().filter(|child| child.ttl_ms == 0));
    }
    Ok(())
}
