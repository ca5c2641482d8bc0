//! Takes a lock from its holder, and tells the holder why.

use bytes::Bytes;
use tenure_proto::leases::BreakRequest;
use tonic::Code;

use super::queue::key_of_reason;
use crate::{
    channel::{Client, Repeat},
    claim_key::{claim_key, deletion},
    error::ClientError,
    kv::{Compare, Get, Put, Txn},
    lease::LeaseId,
    leases::{NewLease, leases},
};

/// How long a reason is kept. It has a lease of its own: on the holder's lease, it would change which permissions a renewal needs.
const REASON_TTL_MS: u64 = 60_000;

/// How much of a reason the lease table keeps.
const REASON_BYTES_MAX: usize = 256;

/// The result of [`Client::break_lock`].
#[derive(Debug)]
#[non_exhaustive]
pub struct BrokenLock {
    /// Why the reason could not be stored for the holder: the store is full, or a permission is missing. The lock was broken anyway.
    pub reason_error: Option<ClientError>,
}

impl Client {
    /// Takes a lock from the holder with this lease and token; see [`Client::lock_queue`]. The holder keeps its lease and its other locks.
    /// `reason` may be empty. The lease remembers it in [`Lease::broken`](crate::leases::Lease::broken).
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
        let key = claim_key(lock, lease);
        // First, so that a holder that notices the deletion finds the reason.
        let reason_error = match self.leave_reason(&key, token, key_of_reason(lock, token), reason).await {
            Err(error) if matches!(error.code(), Some(Code::ResourceExhausted | Code::PermissionDenied)) => {
                Some(error)
            }
            stored => stored.map(|()| None)?,
        };
        let fitting = reason.char_indices().take_while(|(at, char)| at + char.len_utf8() <= REASON_BYTES_MAX);
        let reason = fitting.map(|(_, char)| char).collect();
        let request = BreakRequest { resource: Bytes::copy_from_slice(lock), lease: lease.0, token, reason };
        let answer = self.unary(Repeat::Never, |channel| {
            let request = request.clone();
            async move { leases(channel).r#break(request).await }
        });
        let is_broken = match answer.await {
            Err(error) if error.needs_upgrade() => self.txn(deletion(key, token)).await?.succeeded,
            answer => answer?.broken,
        };
        Ok(is_broken.then_some(BrokenLock { reason_error }))
    }

    /// Stores the reason in a key, where holders on any server look for it, if the claim exists.
    async fn leave_reason(
        &self,
        claim: &Bytes,
        token: i64,
        key: Bytes,
        reason: &str,
    ) -> Result<(), ClientError> {
        if reason.is_empty() {
            return Ok(());
        }
        let holder = "reason of a broken lock".to_owned();
        let lease = NewLease { ttl_ms: REASON_TTL_MS, holder, forget: true, ..NewLease::default() };
        let put = Put::new(key, reason.to_owned()).lease(self.grant_anywhere(lease).await?);
        self.txn(Txn::new().when(Compare::create_revision(claim.clone()).equal(token)).then(put))
            .await
            .map(drop)
    }

    /// The reason with which a lock was taken from the holder of this token. It is kept for a minute.
    pub async fn break_reason(&self, lock: &[u8], token: i64) -> Result<Option<String>, ClientError> {
        let stored = self.get(Get::key(key_of_reason(lock, token))).await?.kvs;
        Ok(stored.first().map(|reason| String::from_utf8_lossy(&reason.value).into_owned()))
    }
}
