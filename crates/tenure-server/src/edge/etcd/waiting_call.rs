//! Withdraws the claim of a Lock or Campaign call whose member has crashed. The client may keep renewing its lease for other purposes. So
//! the claim would reach the front of the queue, and block a lock that nobody knows to hold.
//!
//! While a call waits, its member renews the [marker](tenure_state::waiter) of the claim. The leader deletes the claim of a
//! marker that is not renewed, on the condition that the marker still exists. The member revokes the marker before it answers the call. So
//! the leader never takes a lock from a client that has been told of it.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use tenure_replica::effect::{Failure, LeaseInfo};
use tenure_replica::input::{Consistency, LeaseQuery, Pace};
use tenure_state::applied::{OpReply, TxnReply};
use tenure_state::auth::ROOT;
use tenure_state::claim::{claim_key, queue_of};
use tenure_state::command::{Compare, LeaseTerms, Op, Txn};
use tenure_state::ids::Nanos;
use tenure_state::refusal::Refusal;
use tenure_state::waiter::Marker;
use tokio::time::sleep;

use crate::driver::handle::Handle;
use crate::edge::claim_txns::{unless, withdrawal};

const RENEW_EVERY: Duration = Duration::from_secs(2);
/// It counts from the last renewal, which can be 3 s before the crash. The retry then needs up to a second to renew.
const ABANDONED_AFTER: Nanos = Nanos::from_secs(10);
const PAGE_LEN: usize = 1000;

/// Renews the marker until it is dropped. That of an adopted claim can be about to count as abandoned.
pub(super) async fn keep_alive(handle: &Handle, marker: Marker, is_adopted: bool) -> Infallible {
    if !is_adopted {
        sleep(RENEW_EVERY).await;
    }
    loop {
        // If renewals keep failing, the leader deletes the claim, and the waiter notices that.
        let _ = handle.renew(vec![marker.id()], Pace::Stated { delay_max: Nanos::from_secs(1) }).await;
        sleep(RENEW_EVERY).await;
    }
}

/// Succeeds also if there is no marker.
pub(super) async fn revoke(handle: &Handle, marker: Marker) -> Result<(), Failure> {
    match handle.release_one(marker.id()).await {
        Ok(_) | Err(Failure::Refused(Refusal::LeaseNotFound)) => Ok(()),
        Err(failure) => Err(failure),
    }
}

/// Runs on each member until it stops, but acts only on the leader.
pub(crate) async fn withdraw_abandoned_claims(handle: Handle) {
    let root = handle.of(Arc::from(ROOT));
    while let Ok((_, status)) = handle.status().await {
        if status.is_leader
            && let Err(failure) = withdraw_all(&root).await
        {
            tracing::debug!(%failure, "cannot withdraw the claims of abandoned calls now");
        }
        sleep(RENEW_EVERY).await;
    }
}

async fn withdraw_all(root: &Handle) -> Result<(), Failure> {
    let mut query = LeaseQuery {
        holder_prefix: Marker::HOLDER_PREFIX.to_owned(),
        limit: PAGE_LEN,
        ..LeaseQuery::default()
    };
    loop {
        let (_, page) = root.lease_table(query.clone(), Consistency::Serializable).await?;
        let is_abandoned =
            |marker: &&LeaseInfo| marker.usable_until + ABANDONED_AFTER <= page.clock + Marker::TTL;
        let withdrawals =
            page.live.iter().filter(is_abandoned).map(|marker| withdraw(root, &marker.row.terms));
        try_join_all(withdrawals).await?;
        if page.next.is_none() {
            return Ok(());
        }
        query.after = page.next;
    }
}

async fn withdraw(root: &Handle, terms: &LeaseTerms) -> Result<(), Failure> {
    let Some(marker) = Marker::of(terms) else { return Ok(()) };
    let user = &terms.details().user;
    let query = LeaseQuery { ids: vec![marker.lease], limit: 1, ..LeaseQuery::default() };
    let (_, page) = root.lease_table(query, Consistency::Serializable).await?;
    if let Some(claim) =
        page.live.iter().flat_map(|lease| &lease.claims).find(|claim| claim.token == marker.token)
    {
        let key = claim_key(&claim.resource, marker.lease);
        let delete = Op::Txn(Box::new(withdrawal(&key, marker.token, &queue_of(&claim.resource))));
        let is_renewed =
            Compare::of_lease(terms.id, (Marker::TTL - ABANDONED_AFTER).as_millis().cast_signed());
        let exists = Compare::of_lease(terms.id, 0);
        let txn =
            Txn { compare: vec![exists], success: vec![unless(is_renewed, delete)], failure: Vec::new() };
        // Any client can grant a lease that looks like a marker. So the deletion needs the permissions of its user.
        let owner = if user.is_empty() { root.clone() } else { root.of(Arc::from(user.as_str())) };
        match owner.txn(txn.validate(usize::MAX).expect("it has a key")).await {
            Ok((_, reply)) if is_too_late(&reply) => return Ok(()),
            Ok(_) => {
                tracing::info!(lease = %marker.lease, token = %marker.token, "withdrew the claim of a call whose member has failed")
            }
            Err(Failure::Refused(why)) => {
                tracing::warn!(lease = %marker.lease, %why, "cannot withdraw the claim of a call whose member has failed")
            }
            Err(failure) => return Err(failure),
        }
    }
    revoke(root, marker).await
}

/// Whether the marker was gone or renewed when the withdrawal was applied.
fn is_too_late(reply: &TxnReply) -> bool {
    reply.responses.first().is_none_or(|inner| matches!(inner, OpReply::Txn(inner) if inner.succeeded))
}
