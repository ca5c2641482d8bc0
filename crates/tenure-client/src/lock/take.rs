//! Takes a lock from its holder, and tells the holder why.

use bytes::Bytes;
use tonic::Code;

use super::queue::{claim_key, key_of_reason};
use crate::{
    channel::Client,
    error::ClientError,
    kv::{Compare, Delete, Get, Put, Txn},
    lease::LeaseId,
    leases::NewLease,
};

/// How long a reason is kept. It has a lease of its own: on the holder's lease, it would change which permissions a renewal needs.
const REASON_TTL_MS: u64 = 60_000;

/// The result of [`Client::break_lock`].
#[derive(Debug)]
#[non_exhaustive]
pub struct BrokenLock {
    /// Why the reason could not be stored: the store is full, or a permission is missing. The lock was broken anyway.
    pub reason_error: Option<ClientError>,
}

impl Client {
    /// Takes a lock from the holder with this lease and token; see [`Client::lock_queue`]. The holder keeps its lease and its other locks.
    /// `reason` may be empty.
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
        if token == 0 {
            return Ok(None);
        }
        let key = claim_key(lock, lease);
        let deletion =
            Txn::new().when(Compare::create_revision(key.clone()).equal(token)).then(Delete::key(key));
        let mut reason_error = None;
        if !reason.is_empty() {
            match self.with_reason(deletion.clone(), key_of_reason(lock, token), reason).await {
                Err(error)
                    if matches!(error.code(), Some(Code::ResourceExhausted | Code::PermissionDenied)) =>
                {
                    reason_error = Some(error);
                }
                is_deleted => return Ok(is_deleted?.then_some(BrokenLock { reason_error })),
            }
        }
        Ok(self.txn(deletion).await?.succeeded.then_some(BrokenLock { reason_error }))
    }

    /// Uses one transaction, so that a holder that notices the deletion finds the reason.
    async fn with_reason(&self, deletion: Txn, key: Bytes, reason: &str) -> Result<bool, ClientError> {
        let holder = "reason of a broken lock".to_owned();
        let lease = NewLease { ttl_ms: REASON_TTL_MS, holder, forget: true, ..NewLease::default() };
        let put = Put::new(key, reason.to_owned()).lease(self.grant_anywhere(lease).await?);
        Ok(self.txn(deletion.then(put)).await?.succeeded)
    }

    /// The reason with which a lock was taken from the holder of this token. It is kept for a minute.
    pub async fn break_reason(&self, lock: &[u8], token: i64) -> Result<Option<String>, ClientError> {
        let stored = self.get(Get::key(key_of_reason(lock, token))).await?.kvs;
        Ok(stored.first().map(|reason| String::from_utf8_lossy(&reason.value).into_owned()))
    }
}
