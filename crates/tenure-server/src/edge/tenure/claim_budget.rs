//! Limits the size of the *claims* in one response to `Grant` or `KeepAlive`. A claim is a lease's place in the queue for a lock.
//!
//! A small request can name the same lease or holder 10,000 times, and the response repeats all of its claims each time. So the size of
//! the store does not limit the response.

use tenure_proto::leases as pb;
use tonic::Status;

/// The limit for the claims in one response: enough for 10,000 leases with dozens of claims each.
const BYTES_MAX: usize = 32 << 20;
/// Approximate memory for a claim, without the name of its resource.
const CLAIM_BYTES: usize = 48;

#[derive(Default)]
pub(super) struct ClaimBudget {
    pub(super) used_bytes: usize,
}

impl ClaimBudget {
    /// Counts one copy of each lease. Call this before making the copies.
    pub(super) fn spend<'a>(
        &mut self,
        leases: impl IntoIterator<Item = &'a pb::Lease>,
    ) -> Result<(), Status> {
        for claim in leases.into_iter().flat_map(|lease| &lease.claims) {
            self.used_bytes += CLAIM_BYTES + claim.resource.len();
            if self.used_bytes > BYTES_MAX {
                return Err(Status::resource_exhausted(format!(
                    "tenure: the request was applied, but the claims in its response exceed {BYTES_MAX} bytes; send \
                     fewer leases per request"
                )));
            }
        }
        Ok(())
    }
}
