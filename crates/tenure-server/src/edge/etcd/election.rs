//! etcd's Election service. The leader is the oldest candidate in the queue.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::{self, TryStreamExt as _};
use tenure_proto::v3electionpb::{self as pb, election_server};
use tenure_replica::effect::{Failure, Header, WatchOutput};
use tenure_replica::input::{Consistency, WatchCreate, WatchInput};
use tenure_state::claim::queue_of;
use tenure_state::command::Range;
use tenure_state::ids::{LeaseId, Revision};
use tenure_state::key::KeyRange;
use tenure_state::record::Record;
use tokio::sync::mpsc;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use super::outline::Outline;
use super::pieces::{IN_FLIGHT_BYTES, Pieces};
use super::queue::{self, Claim};
use crate::calls::caller::Caller;
use crate::driver::handle::WatchStream;
use crate::edge::admission::Release;
use crate::edge::{Context, encoded_body, errors};
use crate::telemetry::audit::Access;

pub(crate) struct Election {
    ctx: Context,
}

impl Election {
    pub(crate) fn new(ctx: Context) -> Election {
        Election { ctx }
    }
}

fn leader_key(leader: Option<pb::LeaderKey>) -> Result<pb::LeaderKey, Status> {
    leader.ok_or_else(|| Status::unknown("\"leader\" field must be provided"))
}

#[tonic::async_trait]
impl election_server::Election for Election {
    async fn campaign(
        &self,
        request: Request<pb::CampaignRequest>,
    ) -> Result<Response<pb::CampaignResponse>, Status> {
        let (caller, pb::CampaignRequest { name, lease, value }) = Caller::and_message(request);
        let (place, header) = Claim::acquire(&self.ctx, &caller, name.clone(), LeaseId(lease), value).await?;
        caller.subject().revision = Some(place.token);
        let leader = pb::LeaderKey { name, key: place.key.clone(), rev: place.token.0, lease: place.lease.0 };
        Ok(Response::new(pb::CampaignResponse {
            header: Some(self.ctx.header(header)),
            leader: Some(leader),
        }))
    }

    async fn proclaim(
        &self,
        request: Request<pb::ProclaimRequest>,
    ) -> Result<Response<pb::ProclaimResponse>, Status> {
        let (caller, pb::ProclaimRequest { leader, value }) = Caller::and_message(request);
        let pb::LeaderKey { key, rev, lease, .. } = leader_key(leader)?;
        caller.subject().add(Access::Put, KeyRange::One(key.clone()));
        let proclaimed = queue::put_if(&self.ctx, &key, Revision(rev), LeaseId(lease), value).await?;
        let header = proclaimed.ok_or_else(|| Status::unknown("election: not leader"))?;
        caller.subject().revision = Some(header.revision);
        Ok(Response::new(pb::ProclaimResponse { header: Some(self.ctx.header(header)) }))
    }

    async fn leader(
        &self,
        request: Request<pb::LeaderRequest>,
    ) -> Result<Response<pb::LeaderResponse>, Status> {
        let found = leader_of(&self.ctx, &request.into_inner().name).await.map_err(queue::failed)?;
        let (header, Some(leader)) = found else { return Err(Status::unknown("election: no leader")) };
        let held = self.ctx.response_memory.take(leader.value.len().min(IN_FLIGHT_BYTES)).await?;
        let mut response = pieces(&self.ctx, header, leader)?.into_response().await?;
        if let Some(held) = held {
            response.extensions_mut().insert(held);
        }
        Ok(response)
    }

    async fn observe(
        &self,
        request: Request<pb::LeaderRequest>,
    ) -> Result<Response<BoxStream<pb::LeaderResponse>>, Status> {
        let observer = Observer {
            ctx: self.ctx.clone(),
            name: request.into_inner().name,
            last: Revision::ZERO,
            watch: None,
            ready: VecDeque::new(),
        };
        let messages = self.ctx.until_stopped(stream::try_unfold(observer, Observer::next));
        Ok(encoded_body::respond(encoded_body::of(messages.map_ok(Pieces::into_stream).try_flatten())))
    }

    async fn resign(
        &self,
        request: Request<pb::ResignRequest>,
    ) -> Result<Response<pb::ResignResponse>, Status> {
        let (caller, request) = Caller::and_message(request);
        let pb::LeaderKey { key, rev, .. } = leader_key(request.leader)?;
        self.ctx.admit_release(&caller, || Release::of_key(&key)).await?;
        caller.subject().add(Access::Delete, KeyRange::One(key.clone()));
        let header = queue::leave(&self.ctx, &caller, &key, Revision(rev)).await?;
        caller.subject().revision = Some(header.revision);
        Ok(Response::new(pb::ResignResponse { header: Some(self.ctx.header(header)) }))
    }
}

fn pieces(ctx: &Context, header: Header, leader: Arc<Record>) -> Result<Pieces, Status> {
    Pieces::new(ctx.values(), Outline::leader(ctx.header(header), leader))
}

/// The oldest key in the queue.
async fn leader_of(ctx: &Context, name: &[u8]) -> Result<(Header, Option<Arc<Record>>), Failure> {
    let mut pages = ctx.handle.range(Range::plain(queue_of(name)), Consistency::Linearizable);
    let mut oldest: Option<Arc<Record>> = None;
    loop {
        let (header, page) = pages.next().await?;
        oldest = oldest.into_iter().chain(page.records).min_by_key(|record| record.create);
        if page.count.is_some() {
            return Ok((Header { revision: page.at, ..header }, oldest));
        }
    }
}

/// Reports each leader and each value that it proclaims.
struct Observer {
    ctx: Context,
    name: Bytes,
    /// The revision that wrote the value in the last report.
    last: Revision,
    /// Of the leader's key, or of the queue if there is no leader. `None` if the leader must be looked up.
    watch: Option<(WatchStream, mpsc::UnboundedReceiver<WatchOutput>)>,
    ready: VecDeque<(Header, Arc<Record>)>,
}

impl Observer {
    async fn next(mut self) -> Result<Option<(Pieces, Observer)>, Status> {
        loop {
            if let Some((header, leader)) = self.ready.pop_front() {
                return Ok(Some((pieces(&self.ctx, header, leader)?, self)));
            }
            let Some((stream, outputs)) = &mut self.watch else {
                self.look_up().await?;
                continue;
            };
            match outputs.recv().await {
                Some(WatchOutput::Created { .. } | WatchOutput::Progress { .. }) => {}
                Some(WatchOutput::Events { id, revision, batch, bytes, .. }) => {
                    stream.send(WatchInput::Credit { id, bytes });
                    let header = Header { revision, term: self.ctx.handle.term() };
                    for event in &batch.events {
                        // A new key in an empty queue may not be the oldest.
                        if event.record.is_tombstone() || event.record.version == 1 {
                            self.watch = None;
                            break;
                        }
                        self.last = event.record.at.main;
                        self.ready.push_back((header, Arc::clone(&event.record)));
                    }
                }
                // For example, because the revision was compacted.
                Some(_) => self.watch = None,
                None => return Err(errors::stopped()),
            }
        }
    }

    async fn look_up(&mut self) -> Result<(), Status> {
        let (header, leader) = leader_of(&self.ctx, &self.name).await.map_err(queue::failed)?;
        let range = match leader {
            Some(leader) => {
                if leader.at.main != self.last {
                    self.last = leader.at.main;
                    self.ready.push_back((header, Arc::clone(&leader)));
                }
                KeyRange::One(leader.key.clone())
            }
            None => queue_of(&self.name),
        };
        let (stream, outputs) = self.ctx.handle.watch();
        stream.send(WatchInput::Create(WatchCreate {
            id: 0,
            range,
            start: header.revision.next().0,
            puts: true,
            deletes: true,
            prev: false,
            progress: false,
        }));
        self.watch = Some((stream, outputs));
        Ok(())
    }
}
