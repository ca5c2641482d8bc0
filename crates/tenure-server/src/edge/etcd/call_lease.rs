//! The lease that the server grants for a Lock or Campaign call without one. It is renewed while the call waits, and ends with Unlock or
//! Resign. Leases of clients are never renewed or revoked here: a client that hangs must lose its locks.

use std::time::Duration;

use tenure_replica::effect::Failure;
use tenure_replica::input::Pace;
use tenure_replica::input::{Consistency, LeaseQuery};
use tenure_state::command::{LeaseDetails, LeaseTerms, NewLease};
use tenure_state::ids::{LeaseId, Nanos};
use tokio::time::sleep;

use crate::calls::caller::Caller;
use crate::driver::handle::Handle;
use crate::edge::{errors, random_lease_id};
use crate::telemetry::audit::Subject;

/// As on etcd.
const TTL: Nanos = Nanos::from_secs(60);

/// Often enough that the caller gets the lock with most of the TTL left, and that several renewals may fail.
const RENEW_EVERY: Duration = Duration::from_secs(5);

/// Marks these leases in the replicated state, because another member can get the Unlock.
const HOLDER: &str = "(Lock or Campaign call)";

pub(super) async fn grant(handle: &Handle) -> Result<LeaseId, Failure> {
    let id = random_lease_id();
    let plain = LeaseTerms::new(id, TTL);
    let terms = plain.clone().with(LeaseDetails { holder: HOLDER.to_owned(), ..LeaseDetails::default() });
    let plain = plain.validate().expect("it has an ID and no details");
    let marked = NewLease::new(terms).validate().expect("it has an ID and no keys");
    match handle.grant_all(vec![marked]).await {
        // The log's format cannot store a holder yet. This lease expires instead of ending with Unlock.
        Err(Failure::OldMembers { .. } | Failure::FormatsHeld) => handle.grant(plain).await.map(|_| id),
        granted => {
            granted?.1.pop().expect("there is one result per lease")?;
            Ok(id)
        }
    }
}

/// Renews the lease until `wait` returns.
pub(super) async fn renew_during<T>(handle: &Handle, id: LeaseId, wait: impl Future<Output = T>) -> T {
    let renewals = async {
        loop {
            sleep(RENEW_EVERY).await;
            // If renewals keep failing, the lease expires, and the waiter notices that its key is deleted.
            let _ = handle.renew(vec![id], Pace::Stated { delay_max: Nanos::MAX }).await;
        }
    };
    tokio::select! {
        result = wait => result,
        never = renewals => never,
    }
}

/// Releases the lease of a claim that this member has just deleted, if the server granted it and it has no other claim.
///
/// Failures are ignored: the lock is released already, and the lease expires.
pub(super) async fn end(handle: &Handle, caller: &Caller, claim: &[u8]) {
    let Some(id) = lease_of(claim) else { return };
    let ids = vec![id];
    let holder = HOLDER.to_owned();
    let query = LeaseQuery { ids, holder, is_brief: true, limit: 1, ..LeaseQuery::default() };
    // This member has applied the deletion, so it need not ask the others.
    if let Ok((_, page)) = handle.lease_table(query, Consistency::Serializable).await
        && page.live.first().is_some_and(|lease| lease.claims.is_empty() && !lease.claims_omitted)
    {
        let part = caller.part(revocation(id));
        part.end(handle.release_one(id).await.map(|(header, ())| header.revision).map_err(errors::failure));
    }
}

/// Describes the end of such a lease for the audit log. It has no keys, because clients may have attached any.
pub(super) fn revocation(id: LeaseId) -> Subject {
    Subject { change: Some("revoke the lease".to_owned()), leases: vec![id], ..Subject::default() }
}

fn lease_of(claim: &[u8]) -> Option<LeaseId> {
    let digits = claim.rsplit(|byte| *byte == b'/').next()?;
    i64::from_str_radix(str::from_utf8(digits).ok()?, 16).ok().map(LeaseId)
}
