//! Grants, renews and revokes leases on any server: through `tenure.v1` if the cluster has it, and through etcd's API if not.

use std::{collections::HashMap, ops::RangeInclusive, time::Duration};

use tenure_proto::etcdserverpb::ResponseHeader;

use crate::{
    channel::Client,
    clock::Deadline,
    error::{ClientError, Reason},
    lease::{Grant, LeaseId},
    leases::{
        Granted, LEASES_PER_REQUEST_MAX, NewLease, RevokeResponse,
        abandoned::{ReleaseOnDrop, lifespan},
        needs_secret,
    },
    renew::keep_alive::{Check, KeepAlive},
};

/// A lease that was just granted or renewed, through either API.
#[derive(Debug, Clone, PartialEq)]
pub struct AnyGrant {
    grant: Grant,
    details: Option<Box<Granted>>,
}

impl AnyGrant {
    /// The ID of the lease.
    pub fn id(&self) -> LeaseId {
        self.grant.id
    }

    /// The time that the server gave the lease.
    pub fn ttl(&self) -> Duration {
        self.grant.ttl
    }

    /// The holder can rely on the lease until this deadline without a renewal.
    pub fn deadline(&self) -> Deadline {
        self.grant.deadline
    }

    /// The header of the server's response, with the cluster ID and the revision.
    pub fn header(&self) -> ResponseHeader {
        self.grant.header
    }

    /// The lease as `tenure.v1` describes it. `None` if etcd's API was used.
    pub fn details(&self) -> Option<&Granted> {
        self.details.as_deref()
    }
}

impl From<Grant> for AnyGrant {
    fn from(grant: Grant) -> AnyGrant {
        AnyGrant { grant, details: None }
    }
}

impl From<Granted> for AnyGrant {
    fn from(granted: Granted) -> AnyGrant {
        let ttl = Duration::from_millis(granted.lease.remaining_ms);
        let grant = Grant { id: granted.id(), ttl, deadline: granted.deadline, header: granted.header };
        AnyGrant { grant, details: Some(Box::new(granted)) }
    }
}

impl Client {
    /// Grants a lease on any server. On etcd, its TTL is rounded up to whole seconds, and it has nothing else. A reserved or
    /// holder-only lease fails there.
    pub async fn grant_any(&self, lease: NewLease) -> Result<AnyGrant, ClientError> {
        let id = LeaseId(lease.id);
        let ttl = Duration::from_millis(lease.ttl_ms);
        let is_protected = lease.reserved || needs_secret(&lease);
        match self.grant_lease(lease).await {
            Err(error) if error.needs_upgrade() && !is_protected => {
                self.grant_as(id, ttl).await.map(AnyGrant::from)
            }
            granted => granted.map(AnyGrant::from),
        }
    }

    /// Like [`Client::grant_any`], for a lease that is not renewed. If it has an ID and exists already, it is the result.
    pub async fn grant_anywhere(&self, lease: NewLease) -> Result<LeaseId, ClientError> {
        let id = LeaseId(lease.id);
        match self.grant_any(lease).await {
            Err(error) if error.reason() == Some(Reason::LeaseExists) => Ok(id),
            granted => Ok(granted?.id()),
        }
    }

    /// Renews any number of leases once, on any server. The result has the order of `ids`, and lacks the leases that do not exist.
    pub async fn renew_any(&self, ids: &[LeaseId]) -> Result<Vec<AnyGrant>, ClientError> {
        let mut renewed = Vec::new();
        for batch in ids.chunks(LEASES_PER_REQUEST_MAX) {
            match self.renew_leases(batch).await {
                Err(error) if error.needs_upgrade() => {
                    for &id in batch {
                        renewed.extend(if_found(self.keep_alive_once(id).await)?.map(AnyGrant::from));
                    }
                }
                found => {
                    let mut found: HashMap<_, _> = found?.into_iter().map(|one| (one.id(), one)).collect();
                    renewed.extend(batch.iter().filter_map(|id| found.remove(id)).map(AnyGrant::from));
                }
            }
        }
        Ok(renewed)
    }

    /// Renews a lease in the background, with [`Client::hold`] or [`Client::keep_alive`].
    pub fn hold_any(&self, grant: &AnyGrant) -> KeepAlive {
        self.hold_any_while(grant, None, None)
    }

    pub(crate) fn hold_any_while(
        &self,
        grant: &AnyGrant,
        adapt: Option<RangeInclusive<Duration>>,
        check: Option<Check>,
    ) -> KeepAlive {
        match &grant.details {
            Some(granted) => self.hold_while(granted, adapt, check),
            None => self.keep_alive_while(&grant.grant, check),
        }
    }

    /// Ends a lease as its holder, on any server. It is no error if the lease has ended already.
    ///
    /// If the cluster does not answer or denies the permission, or if the future is dropped, the client keeps trying in the background,
    /// until the lease would have expired. A child without a TTL has no such limit.
    pub async fn release_any(&self, grant: &AnyGrant, reason: &str) -> Result<(), ClientError> {
        let (client, lifespan) = match grant.details() {
            Some(granted) => (granted.holder(self), lifespan(granted.lease.ttl_ms, granted.lease.grace_ms)),
            None => (self.clone(), grant.ttl()),
        };
        ReleaseOnDrop { client, ids: vec![grant.id()], reason: reason.to_owned(), lifespan }.release().await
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
