//! Breaks a lock: deletes the key of its holder, for example at an operator's request, and stores a reason that the holder can read.

use bytes::Bytes;
use tenure_proto::{leases::BreakRequest, limits::TEXT_BYTES_MAX};
use tonic::Code;

use super::queue::key_of_reason;
use crate::{
    channel::{Client, Rules},
    claim_key::{claim_key, deletion},
    error::ClientError,
    kv::{Get, Put},
    lease_id::LeaseId,
    leases::{NewLease, leases},
};

/// How long a reason is kept. It has a lease of its own: on the holder's lease, it would change which permissions a renewal needs.
const REASON_TTL_MS: u64 = 60_000;

/// The result of [`Client::break_lock`].
#[derive(Debug)]
#[non_exhaustive]
pub struct BrokenLock {
    /// Why the reason could not be stored for the holder: the store is full, or a permission is missing. The lock was broken anyway.
    pub reason_error: Option<ClientError>,
}

impl Client {
    /// Takes a lock from the holder with this lease and token; see [`Client::lock_queue`]. The holder keeps its lease and its other locks.
    /// `reason` may be empty. If it has at most 256 bytes, the lease remembers it in [`Lease::broken`](crate::leases::Lease::broken).
    ///
    /// Returns `None` if this claim no longer exists. A later holder is never affected.
    pub async fn break_lock(
        &self,
        lock: &[u8],
        lease: LeaseId,
        token: i64,
        reason: &str,
    ) -> Result<Option<BrokenLock>, ClientError> {
        // Keys that do not exist have the create revision 0.
        if token <= 0 {
            return Ok(None);
        }
        let resource = Bytes::copy_from_slice(lock);
        let request =
            BreakRequest { resource, lease: lease.0, token, reason: reason.to_owned(), reason_lease: 0 };
        let mut reason_error = None;
        if !reason.is_empty() {
            match self.break_with_reason(request.clone()).await {
                Err(error)
                    if matches!(error.code(), Some(Code::ResourceExhausted | Code::PermissionDenied)) =>
                {
                    reason_error = Some(error);
                }
                is_broken => return Ok(is_broken?.then_some(BrokenLock { reason_error })),
            }
        }
        Ok(self.send_break(request).await?.then_some(BrokenLock { reason_error }))
    }

    async fn break_with_reason(&self, request: BreakRequest) -> Result<bool, ClientError> {
        let holder = "reason of a broken lock".to_owned();
        let lease = NewLease { ttl_ms: REASON_TTL_MS, holder, forget: true, ..NewLease::default() };
        let reason_lease = self.grant_anywhere(lease).await?.0;
        self.send_break(BreakRequest { reason_lease, ..request }).await
    }

    /// Uses one revision, so that a holder that notices the deletion finds the reason. Returns whether the claim existed.
    async fn send_break(&self, request: BreakRequest) -> Result<bool, ClientError> {
        if request.reason.len() <= TEXT_BYTES_MAX {
            let send = |channel| {
                let request = request.clone();
                async move { leases(channel).r#break(request).await }
            };
            match self.unary(Rules::WRITE_WITH_ID, send).await {
                Err(error) if error.needs_upgrade() => {}
                answer => return Ok(answer?.broken),
            }
        }
        let BreakRequest { resource, lease, token, reason, reason_lease } = request;
        let mut txn = deletion(claim_key(&resource, LeaseId(lease)), token);
        if reason_lease != 0 {
            txn = txn.then(Put::new(key_of_reason(&resource, token), reason).lease(LeaseId(reason_lease)));
        }
        Ok(self.txn(txn).await?.succeeded)
    }

    /// The reason with which a lock was taken from the holder of this token. It is kept for a minute.
    pub async fn break_reason(&self, lock: &[u8], token: i64) -> Result<Option<String>, ClientError> {
        let stored = self.get(Get::key(key_of_reason(lock, token))).await?.kvs;
        Ok(stored.first().map(|reason| String::from_utf8_lossy(&reason.value).into_owned()))
    }
}
