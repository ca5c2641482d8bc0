//! Leases from any server. If it has only etcd's API, times are whole seconds, and each lease needs a request.

use futures_util::{StreamExt, TryStreamExt, stream};
use tenure_client::{
    Client, ClientError, LeaseId, etcdserverpb::LeaseTimeToLiveResponse, leases::ListRequest,
};

use super::{ReportError, explain::find};
use crate::view;

/// Enough concurrent requests to hide the network latency, and too few to load a server.
const QUESTIONS_MAX: usize = 16;

/// A lease with its keys. On Tenure, it may have ended.
pub async fn with_keys(client: &Client, id: LeaseId) -> Result<view::Lease, ReportError> {
    let live = ListRequest { ids: vec![id.0], keys: true, ..ListRequest::default() };
    let lease = match client.list_leases(live).await.map(|mut page| page.leases.pop()) {
        Err(error) if error.needs_upgrade() => {
            in_seconds(client, &[id]).await?.pop().map(|lease| view::Lease::of_seconds(lease, true))
        }
        Ok(None) => find(client, id).await?.map(|lease| view::Lease::of(lease, true)),
        live => live?.map(|lease| view::Lease::of(lease, true)),
    };
    lease.ok_or(ReportError::UnknownLease(id))
}

/// These leases with their keys, through etcd's API. Those that have ended are left out.
pub async fn in_seconds(
    client: &Client,
    ids: &[LeaseId],
) -> Result<Vec<LeaseTimeToLiveResponse>, ClientError> {
    let answers = stream::iter(ids.to_vec()).map(|id| client.time_to_live(id, true)).buffered(QUESTIONS_MAX);
    answers
        .filter(|answer| std::future::ready(!matches!(answer, Err(ClientError::LeaseNotFound { .. }))))
        .try_collect()
        .await
}
