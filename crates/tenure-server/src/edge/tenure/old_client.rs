//! Reports refused renewals to Rust clients that do not know `KeepAliveResponse.refused`.
//!
//! Such a client treats a refused lease as ended. That is safe, except in the two calls that [`OldClient`] names: they would report a
//! success. So the server fails these calls with `permission denied`. [`rust_client`] recognizes these clients.

use std::time::Duration;

use tenure_replica::input::{Consistency, LeaseQuery};
use tenure_state::ids::LeaseId;
use tenure_state::refusal::Refusal;
use tokio::sync::Notify;
use tonic::Status;
use tonic::metadata::MetadataMap;

use crate::compat::rust_client;
use crate::edge::{Context, errors};

/// `renew_leases` closes its stream right after the request. Programs with their own stream on the client's channel do not.
const CLOSE_WAIT: Duration = Duration::from_millis(200);

pub(super) enum OldClient {
    /// `Client::renew_leases`, which lists the leases afterwards, and takes those that exist for renewed.
    Once,
    /// A stream that requires a leader. The touch of a web session opens one, and ignores the exceptions.
    Stream,
}

impl OldClient {
    pub(super) fn of(metadata: &MetadataMap) -> Option<OldClient> {
        let is_old = !rust_client::reads_refused_renewals(metadata.as_ref());
        is_old.then(|| if metadata.contains_key("hasleader") { OldClient::Stream } else { OldClient::Once })
    }

    /// Fails if the client would miss a refusal in the first response. `closed` is notified when the client closes the stream.
    pub(super) async fn check(
        self,
        ctx: &Context,
        id_count: usize,
        refused: &[i64],
        closed: &Notify,
    ) -> Result<(), Status> {
        let would_miss = match (self, refused) {
            (_, []) => false,
            (OldClient::Once, _) => tokio::time::timeout(CLOSE_WAIT, closed.notified()).await.is_ok(),
            // Not for other leases: their holders retry, and would open a new connection after each error.
            (OldClient::Stream, &[id]) if id_count == 1 => may_be_web_session(ctx, LeaseId(id)).await?,
            (OldClient::Stream, _) => false,
        };
        if would_miss { Err(errors::refusal(Refusal::PermissionDenied)) } else { Ok(()) }
    }
}

async fn may_be_web_session(ctx: &Context, id: LeaseId) -> Result<bool, Status> {
    let query = LeaseQuery { ids: vec![id], limit: 1, is_brief: true, ..LeaseQuery::default() };
    let (_, page) =
        ctx.handle.lease_table(query, Consistency::Serializable).await.map_err(errors::failure)?;
    Ok(page.live.iter().any(|lease| lease.row.terms.details().forget))
}
