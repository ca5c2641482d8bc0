//! The Events service, for `tenure events` and `tenure explain`. The replica selects the events that a user may see. This service groups
//! and describes them, so that this work delays no renewal.

mod from_proto;
mod listing;
mod page;
mod position;
mod shared_facts;
mod to_proto;

use std::pin::pin;

use tenure_proto::leases::{self as pb, events_server};
use tonic::{Request, Response, Status};

use super::to_proto::Describer;
use crate::calls::caller::Caller;
use crate::clock::unix_ms;
use crate::edge::Context;
use crate::edge::errors::{self, Invalid};

pub(crate) struct Events {
    ctx: Context,
}

impl Events {
    pub(crate) fn new(ctx: Context) -> Events {
        Events { ctx }
    }
}

#[tonic::async_trait]
impl events_server::Events for Events {
    async fn list(
        &self,
        request: Request<pb::ListEventsRequest>,
    ) -> Result<Response<pb::ListEventsResponse>, Status> {
        let (caller, request) = Caller::and_message(request);
        let query = from_proto::list(request, unix_ms())?;
        let waits = !query.wait.is_zero();
        let work = pin!(listing::respond(&self.ctx, query));
        if waits { work.await } else { self.ctx.timed("Events.List", &caller, 0, work).await }
    }

    async fn last_change(
        &self,
        request: Request<pb::LastChangeRequest>,
    ) -> Result<Response<pb::LastChangeResponse>, Status> {
        let (caller, pb::LastChangeRequest { key }) = Caller::and_message(request);
        if key.is_empty() {
            return Err(Invalid::EmptyKey.into());
        }
        let work = pin!(async {
            let (header, change) = self.ctx.handle.last_change(key).await.map_err(errors::failure)?;
            let mut describer = Describer::new(&self.ctx, change.clock);
            describer.has_ages = true;
            let header = Some(self.ctx.header(header));
            Ok(pb::LastChangeResponse { header, ..to_proto::last_change(&change, &describer) })
        });
        self.ctx.timed("Events.LastChange", &caller, 0, work).await
    }
}
