//! A stream of renewals. Several messages are processed at the same time, and answered in their order.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;

use futures_util::{Stream, StreamExt, stream};
use tenure_proto::leases as pb;
use tenure_replica::input::Pace;
use tenure_state::applied::Renewed;
use tenure_state::command::Renewal;
use tenure_state::ids::{LeaseId, Nanos};
use tokio::sync::Notify;
use tonic::Status;

use super::claim_budget::ClaimBudget;
use super::old_client::OldClient;
use super::{current, from_proto, to_proto};
use crate::edge::Context;
use crate::edge::errors::Invalid;
use crate::edge::pacer::Pacer;
use crate::edge::renewers::Renewing;
use crate::handle::Renewals;

/// How many messages are processed at the same time. They share log entries, so this makes renewals cheaper.
const MESSAGES_MAX: usize = 16;

/// The responses to `requests`. The first invalid request ends the stream.
pub(super) fn responses(
    ctx: Context,
    requests: impl Stream<Item = Result<pb::KeepAliveRequest, Status>>,
    mut renewing: Renewing,
    mut old_client: Option<OldClient>,
) -> impl Stream<Item = Result<pb::KeepAliveResponse, Status>> {
    let ctx = Arc::new(ctx);
    let pacer = Arc::new(Mutex::new(Pacer::new()));
    let closed = Arc::new(Notify::new());
    let end = stream::poll_fn({
        let closed = Arc::clone(&closed);
        move |_| {
            closed.notify_one();
            Poll::Ready(None)
        }
    });
    let renew = move |request: Result<pb::KeepAliveRequest, Status>| {
        let checked = request.and_then(from_proto::keep_alive);
        let paced = checked.map(|(ids, ttl)| (lock(&pacer).batch(1, renewing.renews(&ids)), ids, ttl));
        let (ctx, pacer) = (Arc::clone(&ctx), Arc::clone(&pacer));
        // Only the first request can be one of those calls.
        let old_client = old_client.take().map(|client| (client, Arc::clone(&closed)));
        async move {
            let (pace, ids, ttl) = paced?;
            let id_count = ids.len();
            let response = renew(&ctx, ids, ttl, pace).await;
            lock(&pacer).answered(false);
            if let (Some((client, closed)), Ok(response)) = (old_client, &response) {
                client.check(&ctx, id_count, &response.refused, &closed).await?;
            }
            response
        }
    };
    requests.chain(end).map(renew).buffered(MESSAGES_MAX)
}

/// Locks the pacer. Only the task of the stream does so.
fn lock(pacer: &Mutex<Pacer>) -> MutexGuard<'_, Pacer> {
    pacer.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn renew(
    ctx: &Context,
    ids: Vec<LeaseId>,
    ttl: Option<Nanos>,
    pace: Pace,
) -> Result<pb::KeepAliveResponse, Status> {
    let answered = match ttl {
        None => ctx.handle.renew_batch(ids, pace).await,
        Some(_) => {
            let renewal = Renewal { ids, ttl, at_least: Nanos::ZERO }.validate().map_err(Invalid::from)?;
            ctx.handle.renew_as(renewal).await
        }
    };
    let (header, Renewals { renewed: mut exceptions, refused }) =
        answered.map_err(|failure| super::failure(ctx, failure))?;
    exceptions.retain(|renewed| !renewed.is_whole);
    let living = exceptions.iter().filter(|renewed| renewed.remaining.is_some());
    let living = current(ctx, living.map(|renewed| renewed.id).collect()).await?;
    ClaimBudget::default().spend(exceptions.iter().filter_map(|renewed| living.get(&renewed.id)))?;
    let describe = |Renewed { id, remaining, .. }: Renewed| {
        // A lease that was not found may have been granted again since then.
        let lease = living.get(&id).filter(|_| remaining.is_some());
        lease.cloned().unwrap_or_else(|| to_proto::bare(id))
    };
    let exceptions = exceptions.into_iter().map(describe).collect();
    let refused = refused.into_iter().map(|id| id.0).collect();
    Ok(pb::KeepAliveResponse { header: Some(ctx.header(header)), exceptions, refused })
}

#[cfg(test)]
mod tests;
