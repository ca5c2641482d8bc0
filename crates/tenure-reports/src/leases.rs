//! Reads leases from Tenure or etcd. Tenure lists them with all details in its *lease table*. With only etcd's API, times are whole
//! seconds, and each lease needs a request.

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use tenure_client::{
    Client, ClientError, LeaseId,
    etcdserverpb::{LeaseTimeToLiveResponse, ResponseHeader},
    leases::{Lease, ListRequest},
};

use super::{ReportError, explain::find};
use crate::view;

/// How many leases are read concurrently: enough to hide the network latency, and too few to load a server.
const CONCURRENT_READS_MAX: usize = 16;

/// A lease that has not ended; see [`live`].
#[derive(Debug, Clone)]
pub struct Live {
    pub header: Option<ResponseHeader>,
    pub view: view::Lease,
    /// The row of the lease table. `None` if the server has only etcd's API.
    pub row: Option<Lease>,
}

/// Reads a lease that has not ended. If there is none, the result is `None` from the lease table, and
/// [`ClientError::LeaseNotFound`] from etcd's API.
pub async fn live(client: &Client, id: LeaseId, with_keys: bool) -> Result<Option<Live>, ClientError> {
    let request = ListRequest { ids: vec![id.0], keys: with_keys, ..ListRequest::default() };
    let mut page = match client.list_leases(request).await {
        Err(error) if error.needs_upgrade() => {
            let lease = client.time_to_live(id, with_keys).await?;
            return Ok(Some(Live {
                header: lease.header,
                view: view::Lease::of_seconds(lease, with_keys),
                row: None,
            }));
        }
        page => page?,
    };
    let live = |row: Lease| Live {
        header: page.header,
        view: view::Lease::of(row.clone(), with_keys),
        row: Some(row),
    };
    Ok(page.leases.pop().map(live))
}

/// A lease with its keys. On Tenure, it may have ended.
pub async fn with_keys(client: &Client, id: LeaseId) -> Result<view::Lease, ReportError> {
    let lease = match live(client, id, true).await {
        Err(ClientError::LeaseNotFound { .. }) => None,
        Ok(None) => find(client, id).await?.map(|lease| view::Lease::of(lease, true)),
        live => live?.map(|live| live.view),
    };
    lease.ok_or(ReportError::UnknownLease(id))
}

/// Falls back to etcd's API after `request` has failed with `error`: returns the IDs that it asks for, for [`in_seconds`].
///
/// Returns `error` if the server has the lease table, or if the request has a condition other than IDs.
pub async fn ids_instead(
    client: &Client,
    request: &ListRequest,
    error: ClientError,
) -> Result<Vec<LeaseId>, ClientError> {
    let conditions = ListRequest {
        ids: Vec::new(),
        keys: false,
        by_time_left: false,
        limit: 0,
        page: Bytes::new(),
        ..request.clone()
    };
    if !error.needs_upgrade() || conditions != ListRequest::default() {
        return Err(error);
    }
    if request.ids.is_empty() {
        client.leases().await
    } else {
        Ok(request.ids.iter().copied().map(LeaseId).collect())
    }
}

/// These leases with their keys, through etcd's API. Those that have ended are left out.
pub async fn in_seconds(
    client: &Client,
    ids: &[LeaseId],
) -> Result<Vec<LeaseTimeToLiveResponse>, ClientError> {
    let answers =
        stream::iter(ids.to_vec()).map(|id| client.time_to_live(id, true)).buffered(CONCURRENT_READS_MAX);
    answers
        .filter(|answer| std::future::ready(!matches!(answer, Err(ClientError::LeaseNotFound { .. }))))
        .try_collect()
        .await
}
