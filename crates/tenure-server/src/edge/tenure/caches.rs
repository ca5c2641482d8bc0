//! The Caches service. A *strict cache* is a client's copy of a key prefix that is never stale: the response to a write waits until the
//! cache has confirmed it, or its lease has expired.
//!
//! This service manages the prefixes that allow such caches, and receives the confirmations. The Leases service handles their leases.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use tenure_proto::leases::{self as pb, caches_server};
use tenure_replica::effect::Failure;
use tenure_state::caches::{CachePrefix, PREFIXES_MAX};
use tenure_state::key::KeyRange;
use tenure_state::refusal::Refusal;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use super::from_proto;
use crate::calls::caller::Caller;
use crate::driver::handle::Handle;
use crate::edge::{Context, errors};
use crate::telemetry::audit::Access;

/// A disallowed prefix keeps its place until the next step of the lease clock, which comes within a second. `Allow` waits for that.
const ROOM_ATTEMPTS: u8 = 8;
const ROOM_PAUSE: Duration = Duration::from_millis(250);

pub(crate) struct Caches {
    ctx: Context,
}

impl Caches {
    pub(crate) fn new(ctx: Context) -> Caches {
        Caches { ctx }
    }

    async fn set(
        &self,
        caller: &Caller,
        writer: &Handle,
        request: pb::AllowRequest,
        is_allowed: bool,
    ) -> Result<pb::AllowResponse, Status> {
        let prefix = from_proto::allow(request)?;
        caller.subject().add(Access::Cache, KeyRange::prefix(prefix.clone()));
        let mut answered = writer.allow_caches(prefix.clone(), is_allowed).await;
        for retry in 1..=ROOM_ATTEMPTS {
            if !matches!(answered, Err(Failure::Refused(Refusal::TooManyCachePrefixes)))
                || self.is_full().await
            {
                break;
            }
            tokio::time::sleep(ROOM_PAUSE).await;
            answered = writer.for_retry(retry).allow_caches(prefix.clone(), is_allowed).await;
        }
        let (header, ()) = answered.map_err(|failure| super::failure(&self.ctx, failure))?;
        Ok(pb::AllowResponse { header: Some(self.ctx.header(header)) })
    }

    /// Whether all places belong to prefixes that are still allowed, as far as the user can see.
    async fn is_full(&self) -> bool {
        self.ctx.handle.cache_prefixes().await.is_ok_and(|(_, allowed)| allowed.len() >= PREFIXES_MAX)
    }
}

#[tonic::async_trait]
impl caches_server::Caches for Caches {
    async fn allow(&self, request: Request<pb::AllowRequest>) -> Result<Response<pb::AllowResponse>, Status> {
        let writer = self.ctx.writer(&request)?;
        let (caller, request) = Caller::and_message(request);
        self.ctx.timed("Caches.Allow", &caller, 0, pin!(self.set(&caller, &writer, request, true))).await
    }

    async fn disallow(
        &self,
        request: Request<pb::AllowRequest>,
    ) -> Result<Response<pb::AllowResponse>, Status> {
        let writer = self.ctx.writer(&request)?;
        let (caller, request) = Caller::and_message(request);
        self.ctx.timed("Caches.Disallow", &caller, 0, pin!(self.set(&caller, &writer, request, false))).await
    }

    async fn list_prefixes(
        &self,
        _: Request<pb::ListPrefixesRequest>,
    ) -> Result<Response<pb::ListPrefixesResponse>, Status> {
        let (header, prefixes) = self.ctx.handle.cache_prefixes().await.map_err(errors::failure)?;
        let describe = |(CachePrefix { prefix, changed, .. }, count): (CachePrefix, usize)| pb::CachePrefix {
            prefix,
            cache_count: count as u32,
            revision: changed.0,
        };
        let prefixes = prefixes.into_iter().map(describe).collect();
        Ok(Response::new(pb::ListPrefixesResponse { header: Some(self.ctx.header(header)), prefixes }))
    }

    async fn confirm(
        &self,
        request: Request<Streaming<pb::ConfirmRequest>>,
    ) -> Result<Response<BoxStream<pb::ConfirmResponse>>, Status> {
        let ctx = Arc::new(self.ctx.clone());
        let responses = request.into_inner().then(move |request| {
            let ctx = Arc::clone(&ctx);
            async move {
                let (renewal_id, revision) = from_proto::confirm(request?)?;
                let (header, ()) = ctx.handle.confirm(renewal_id, revision).await.map_err(errors::failure)?;
                Ok(pb::ConfirmResponse { header: Some(ctx.header(header)) })
            }
        });
        Ok(Response::new(self.ctx.until_stopped(responses)))
    }
}
