//! Grants, renews and revokes leases on any server: through `tenure.v1` if the cluster has it, and through etcd's API if not.

use std::{collections::HashMap, time::Duration};

use super::{
    Grant, LEASES_PER_REQUEST_MAX, NewLease, RevokeResponse,
    abandoned::{ReleaseOnDrop, lifespan},
    needs_secret,
};
use crate::{
    channel::Client,
    error::{ClientError, Reason},
    lease_id::LeaseId,
};

impl Client {
    /// Grants a lease on any server. On etcd, its TTL is rounded up to whole seconds, and it has nothing else. A reserved or
    /// holder-only lease fails there.
    #[doc(hidden)]
    pub async fn grant_any(&self, lease: NewLease) -> Result<Grant, ClientError> {
        let id = LeaseId(lease.id);
        let ttl = Duration::from_millis(lease.ttl_ms);
        let is_protected = lease.reserved || needs_secret(&lease);
        match self.grant_lease(lease).await {
            Err(error) if error.needs_upgrade() && !is_protected => self.grant_as(id, ttl).await,
            granted => granted,
        }
    }

    /// Grants a lease that is not renewed, on any server. On etcd, it has only its TTL, rounded up to whole seconds. If
    /// it has an ID and exists already, it is the result.
    pub async fn grant_anywhere(&self, lease: NewLease) -> Result<LeaseId, ClientError> {
        let id = LeaseId(lease.id);
        match self.grant_any(lease).await {
            Err(error) if error.reason() == Some(Reason::LeaseExists) => Ok(id),
            granted => Ok(granted?.id),
        }
    }

    /// Renews any number of leases once, on any server. The result has the order of `ids`, and lacks the leases that do not exist.
    pub async fn renew_any(&self, ids: &[LeaseId]) -> Result<Vec<Grant>, ClientError> {
        let mut renewed = Vec::new();
        for batch in ids.chunks(LEASES_PER_REQUEST_MAX) {
            match self.renew_leases(batch).await {
                Err(error) if error.needs_upgrade() => {
                    for &id in batch {
                        renewed.extend(if_found(self.keep_alive_once(id).await)?);
                    }
                }
                found => {
                    let mut found: HashMap<_, _> = found?.into_iter().map(|one| (one.id, one)).collect();
                    renewed.extend(batch.iter().filter_map(|id| found.remove(id)));
                }
            }
        }
        Ok(renewed)
    }

    /// Ends a lease as its holder, on any server. It is no error if the lease has ended already.
    ///
    /// If the cluster does not answer or denies the permission, or if the future is dropped, the client keeps trying in the background,
    /// until the lease would have expired. A child without a TTL has no such limit.
    pub async fn release_any(&self, grant: &Grant, reason: &str) -> Result<(), ClientError> {
        let client = if grant.uses_etcd_api { self.clone() } else { grant.holder(self) };
        let lifespan = lifespan(grant.lease.ttl_ms, grant.lease.grace_ms);
        ReleaseOnDrop { client, ids: vec![grant.id], reason: reason.to_owned(), lifespan }.release().await
    }

    /// Like [`Client::revoke_all`], on any server. etcd keeps no reason, and needs a request for each lease. So that an error does not
    /// hide what was revoked before it, `answered` gets the IDs and the response of each request.
    pub async fn revoke_any<'a>(
        &self,
        ids: &'a [LeaseId],
        reason: &str,
        mut answered: impl FnMut(&'a [LeaseId], RevokeResponse),
    ) -> Result<(), ClientError> {
        match self.revoke_all(ids, reason).await {
            Err(error) if error.needs_upgrade() => {
                for one in ids.chunks(1) {
                    let response = match if_found(self.revoke(one[0]).await)? {
                        Some(revoked) => RevokeResponse { header: revoked.header, not_found: Vec::new() },
                        None => RevokeResponse { header: None, not_found: vec![one[0].0] },
                    };
                    answered(one, response);
                }
            }
            response => answered(ids, response?),
        }
        Ok(())
    }
}

fn if_found<T>(result: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match result {
        Err(ClientError::LeaseNotFound { .. }) => Ok(None),
        result => result.map(Some),
    }
}
