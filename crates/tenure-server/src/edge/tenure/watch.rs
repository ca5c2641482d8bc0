//! `Leases.Watch`: streams the leases whose state has changed. The replica reports which leases changed, and this file reads their new
//! values.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use tenure_proto::leases as pb;
use tenure_replica::effect::{LeaseChanges, LeasePage};
use tenure_replica::input::{KeyPrefixes, LeaseCursor, LeaseQuery};
use tenure_state::applied::EndedLease;
use tenure_state::ids::LeaseId;
use tokio::time::timeout;
use tonic::codegen::BoxStream;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status};

use super::to_proto::{Describer, fitting_count};
use super::{from_proto, read};
use crate::edge::{Context, errors};

/// With this metadata, a client asks for heartbeats, and the server confirms them. The client cannot send a ping on this stream.
const HEARTBEATS: &str = "tenure-heartbeats";
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);

/// An open stream. Empty conditions match all leases.
struct Watch {
    ctx: Context,
    ids: Arc<BTreeSet<LeaseId>>,
    key_prefix: Option<Bytes>,
    late_key_prefixes: Option<KeyPrefixes>,
    /// What the client has seen.
    cursor: LeaseCursor,
    /// The parts of the last changes that are not sent yet.
    ready: VecDeque<pb::WatchResponse>,
}

pub(super) fn respond(
    ctx: &Context,
    request: Request<pb::WatchRequest>,
) -> Result<Response<BoxStream<pb::WatchResponse>>, Status> {
    let wants_heartbeats = request.metadata().get(HEARTBEATS).is_some_and(|value| value == "true");
    let responses = ctx.until_stopped(responses(ctx.clone(), request.into_inner())?);
    if !wants_heartbeats {
        return Ok(Response::new(responses));
    }
    let mut response = Response::new(with_heartbeats(responses));
    response.metadata_mut().insert(HEARTBEATS, MetadataValue::from_static("true"));
    Ok(response)
}

/// A heartbeat has only the header and the position of the last response. So none precedes the first response.
fn with_heartbeats(responses: BoxStream<pb::WatchResponse>) -> BoxStream<pb::WatchResponse> {
    Box::pin(stream::unfold((responses, None), |(mut responses, heartbeat)| async move {
        let next = match heartbeat {
            Some(heartbeat) => {
                timeout(HEARTBEAT_INTERVAL, responses.next()).await.unwrap_or(Some(Ok(heartbeat)))?
            }
            None => responses.next().await?,
        };
        let heartbeat = next.as_ref().ok().map(|last| pb::WatchResponse {
            header: last.header,
            position: last.position,
            ..Default::default()
        });
        Some((next, (responses, heartbeat)))
    }))
}

fn responses(
    ctx: Context,
    request: pb::WatchRequest,
) -> Result<impl Stream<Item = Result<pb::WatchResponse, Status>>, Status> {
    let from_proto::Watched { cursor, ids, key_prefix, late_key_prefixes } = from_proto::watch(request)?;
    let watch = Watch { ctx, ids, key_prefix, late_key_prefixes, cursor, ready: VecDeque::new() };
    Ok(stream::try_unfold(watch, async |mut watch| Ok(Some((watch.next().await?, watch)))))
}

impl Watch {
    /// Waits until there is something to say.
    async fn next(&mut self) -> Result<pb::WatchResponse, Status> {
        loop {
            if let Some(response) = self.ready.pop_front() {
                return Ok(response);
            }
            let is_first = self.cursor.change.is_none();
            if is_first && self.cursor.ended > 0 {
                // The position may come from a member that has applied more than this one.
                self.ctx.barrier().await?;
            }
            let handle = &self.ctx.handle;
            let answered = match self.late_key_prefixes.clone() {
                Some(key_prefixes) => handle.lateness_changes(self.cursor.change, key_prefixes).await,
                None => {
                    handle.lease_changes(self.cursor, Arc::clone(&self.ids), self.key_prefix.clone()).await
                }
            };
            let (header, changes) = answered.map_err(errors::failure)?;
            let LeaseChanges { cursor, clock, live, passed, mut ended, hidden, is_lost } = changes;
            self.cursor = cursor;
            ended.retain(|lease| self.has_key(lease));
            // Those that ended come first, because their IDs may have been granted again.
            let page = LeasePage { clock, ended, hidden, ..LeasePage::default() };
            let mut leases = Describer::new(&self.ctx, clock).leases(&page);
            // Without IDs, the query would return all leases.
            if !live.is_empty() {
                let limit = live.len();
                let ids = live.into_iter().collect();
                let key_prefix = self.key_prefix.clone().unwrap_or_default();
                let query = LeaseQuery { ids, key_prefix, passed, limit, ..LeaseQuery::default() };
                leases.extend(read(&self.ctx, query).await?);
            }
            if is_first || is_lost || !leases.is_empty() {
                let header = Some(self.ctx.header(header));
                let position = cursor.ended;
                self.split(
                    pb::WatchResponse { header, leases, position, history_lost: is_lost },
                    &page.ended,
                );
            }
        }
    }

    /// Queues a response in parts that clients accept. Its leases start with those of `ended`.
    fn split(&mut self, mut rest: pb::WatchResponse, mut ended: &[Arc<EndedLease>]) {
        loop {
            let count = fitting_count(&rest.leases);
            if count == rest.leases.len() {
                return self.ready.push_back(rest);
            }
            ended = ended.get(count..).unwrap_or_default();
            // A client that continues at the position must get the ended leases of the later parts. Those that are not kept come last.
            let unsent = ended.first().filter(|lease| lease.number > 0);
            self.ready.push_back(pb::WatchResponse {
                header: rest.header,
                leases: rest.leases.drain(..count).collect(),
                position: unsent.map_or(rest.position, |lease| lease.number - 1),
                history_lost: std::mem::take(&mut rest.history_lost),
            });
        }
    }

    fn has_key(&self, lease: &EndedLease) -> bool {
        let prefix = self.key_prefix.as_deref().unwrap_or_default();
        prefix.is_empty() || lease.keys.iter().any(|key| key.key.starts_with(prefix))
    }
}

#[cfg(test)]
mod tests;
