//! etcd's KV service.

mod gathered;
mod range_stream;
mod respond;

use std::pin::pin;

use prost::Message;
use tenure_proto::etcdserverpb::{self as pb, kv_server};
use tenure_replica::effect::{Header, RangePage};
use tenure_replica::input::Consistency;
use tenure_state::applied::{OpReply, RangeReply, TxnReply};
use tenure_state::command::{Op, Range, Txn};
use tenure_state::ids::{LeaseId, Revision};
use tenure_state::key::KeyRange;
use tenure_state::range::{finish, shown, sorts_by_value};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use self::gathered::{Gathered, Gathering, Weight};
use self::range_stream::RangeStream;
use super::from_proto::{self, TxnPath};

use crate::calls::ReadOnly;
use crate::calls::caller::Caller;
use crate::calls::response_memory::FREE_BYTES;
use crate::driver::handle::{Handle, Pages};
use crate::edge::admission::Release;
use crate::edge::errors::{self, Invalid};
use crate::edge::large::Weighed;
use crate::edge::{Context, encoded_body};
use crate::telemetry::audit::Access;

/// What etcd's log adds to a request. It counts towards the maximum size of a request.
const ENVELOPE_BYTES: usize = 20;

pub(crate) struct Kv {
    ctx: Context,
}

impl Kv {
    pub(crate) fn new(ctx: Context) -> Kv {
        Kv { ctx }
    }

    /// Refuses a request that would be too large for the log.
    fn fits(&self, request_bytes: usize) -> Result<(), Invalid> {
        if request_bytes + ENVELOPE_BYTES > self.ctx.limits.max_request_bytes {
            Err(Invalid::TooLarge)
        } else {
            Ok(())
        }
    }

    async fn read(
        &self,
        range: Range,
        consistency: Consistency,
    ) -> Result<Response<pb::RangeResponse>, Status> {
        let mut pages = self.ctx.handle.range(range.clone(), consistency);
        let (answered, page) = pages.next().await.map_err(errors::failure)?;
        let header = self.ctx.header(range_header(answered, page.at, &range));
        let mut weight = Weight::new(self.ctx.limits.reply_bytes_max);
        // Nearly all responses are small. They need none of what the others need. Too large ones are refused after bounds and limits.
        let is_small = weight.add(&page.records, shown(&range)).is_ok() && weight.bytes() <= FREE_BYTES;
        match page.count {
            Some(count) if is_small && !sorts_by_value(&range) => {
                let (records, more) = finish(page.records, &range);
                let reply = RangeReply { revision: page.at, records, count, more, shown: shown(&range) };
                respond::to_read(&self.ctx, header, reply, weight).await
            }
            _ => Box::pin(self.collect(range, header, page, pages)).await,
        }
    }

    /// Reads the other pages of a range. They are separate, so that a long range does not block other requests.
    async fn collect(
        &self,
        range: Range,
        header: pb::ResponseHeader,
        mut page: RangePage,
        mut pages: Pages<RangePage>,
    ) -> Result<Response<pb::RangeResponse>, Status> {
        let mut call = Gathering::new(&self.ctx, self.ctx.limits.reply_bytes_max);
        let mut gathered = Gathered::new(range);
        loop {
            gathered.add(page.records, &mut call).await?;
            if let Some(count) = page.count {
                let (reply, _) = gathered.finish(page.at, count, &mut call.weight).await?.take();
                return respond::to_read(&self.ctx, header, reply, call.weight).await;
            }
            page = pages.next().await.map_err(errors::failure)?.1;
        }
    }

    async fn txn(
        &self,
        writer: &Handle,
        caller: &Caller,
        request: pb::TxnRequest,
        path: TxnPath,
    ) -> Result<Response<pb::TxnResponse>, Status> {
        let request_bytes = request.encoded_len();
        let txn = from_proto::txn(request, self.ctx.limits.max_txn_ops, request_bytes)?;
        let audited = {
            let mut subject = caller.subject();
            subject.add_txn(&txn, if caller.is_audited() { usize::MAX } else { 1 });
            subject.is_read = !subject.has_writes();
            (caller.is_audited() && !subject.is_read).then(|| Txn::clone(&txn))
        };
        match path {
            TxnPath::Read(consistency) => self.read_txn(txn.into_inner(), consistency).await,
            TxnPath::Write => {
                self.fits(request_bytes)?;
                let (header, reply) = writer.txn(txn).await.map_err(errors::failure)?;
                if let Some(txn) = audited {
                    caller.subject().applied(&txn, &reply);
                }
                respond::to_write(&self.ctx, self.ctx.header(header), reply).await
            }
        }
    }

    /// Evaluates a read-only transaction page by page, like a range.
    async fn read_txn(
        &self,
        txn: Txn,
        consistency: Consistency,
    ) -> Result<Response<pb::TxnResponse>, Status> {
        let mut pages = self.ctx.handle.read_txn(txn.clone(), consistency);
        let mut call = Gathering::new(&self.ctx, self.ctx.limits.reply_bytes_max);
        let mut responses = Weighed::new(Vec::new(), 0);
        let mut begun: Option<Gathered> = None;
        loop {
            let (header, page) = pages.next().await.map_err(errors::failure)?;
            let branch = txn.branch(page.succeeded);
            for part in page.ranges {
                let mut gathered = begun.take().unwrap_or_else(|| match &branch[responses.get().len()] {
                    Op::Range(range) => Gathered::new(range.clone()),
                    other => unreachable!("a transaction that only reads has no {other:?}"),
                });
                gathered.add(part.records, &mut call).await?;
                let Some(count) = part.count else {
                    begun = Some(gathered);
                    continue;
                };
                let (reply, bytes) = gathered.finish(page.at, count, &mut call.weight).await?.take();
                responses.grow(bytes).push(OpReply::Range(reply));
            }
            if page.done {
                let header = self.ctx.header(Header { revision: page.at, ..header });
                let reply =
                    TxnReply { revision: page.at, succeeded: page.succeeded, responses: responses.take().0 };
                return respond::to_read(&self.ctx, header, reply, call.weight).await;
            }
        }
    }
}

/// The header of the response to `range`, made from its first page. If the latest revision is read, the header has exactly the revision
/// that was read.
fn range_header(answered: Header, at: Revision, range: &Range) -> Header {
    if range.revision <= 0 { Header { revision: at, ..answered } } else { answered }
}

#[tonic::async_trait]
impl kv_server::Kv for Kv {
    async fn range(&self, request: Request<pb::RangeRequest>) -> Result<Response<pb::RangeResponse>, Status> {
        let (caller, request) = Caller::and_message(request);
        caller.subject().add(Access::Get, KeyRange::new(request.key.clone(), request.range_end.clone()));
        let work = async |request: pb::RangeRequest| {
            let consistency = from_proto::consistency(request.serializable);
            if consistency == Consistency::Linearizable && self.ctx.members.is_learner() {
                return Err(errors::learner());
            }
            self.read(from_proto::range(request)?, consistency).await
        };
        self.ctx.timed("Range", &caller, request.encoded_len(), pin!(work(request))).await
    }

    async fn range_stream(
        &self,
        request: Request<pb::RangeRequest>,
    ) -> Result<Response<BoxStream<pb::RangeStreamResponse>>, Status> {
        let (caller, request) = Caller::and_message(request);
        caller.subject().add(Access::Get, KeyRange::new(request.key.clone(), request.range_end.clone()));
        let consistency = from_proto::consistency(request.serializable);
        let range = from_proto::range_stream(request)?;
        Ok(encoded_body::respond(RangeStream::new(&self.ctx, range, consistency).into_body()))
    }

    async fn put(&self, request: Request<pb::PutRequest>) -> Result<Response<pb::PutResponse>, Status> {
        let writer = self.ctx.writer(&request)?;
        let (caller, request) = Caller::and_message(request);
        caller.subject().add(Access::Put, KeyRange::One(request.key.clone()));
        if request.lease != 0 {
            caller.subject().leases.push(LeaseId(request.lease));
        }
        let request_bytes = request.encoded_len();
        let work = pin!(async {
            let put = from_proto::put(request)?;
            self.fits(request_bytes)?;
            let (header, reply) = writer.put(put).await.map_err(errors::failure)?;
            caller.subject().revision = Some(header.revision);
            respond::to_write(&self.ctx, self.ctx.header(header), reply).await
        });
        self.ctx.timed("Put", &caller, request_bytes, work).await
    }

    async fn delete_range(
        &self,
        request: Request<pb::DeleteRangeRequest>,
    ) -> Result<Response<pb::DeleteRangeResponse>, Status> {
        let writer = self.ctx.writer(&request)?;
        let (caller, request) = Caller::and_message(request);
        self.ctx.admit_release(&caller, || Release::of_delete(&request)).await?;
        caller.subject().add(Access::Delete, KeyRange::new(request.key.clone(), request.range_end.clone()));
        let request_bytes = request.encoded_len();
        let work = pin!(async {
            let delete = from_proto::delete_range(request)?;
            self.fits(request_bytes)?;
            let (header, reply) = writer.delete_range(delete).await.map_err(errors::failure)?;
            caller.subject().deleted(&reply);
            respond::to_write(&self.ctx, self.ctx.header(header), reply).await
        });
        self.ctx.timed("DeleteRange", &caller, request_bytes, work).await
    }

    async fn txn(&self, request: Request<pb::TxnRequest>) -> Result<Response<pb::TxnResponse>, Status> {
        let writer = self.ctx.writer(&request)?;
        let (caller, request) = Caller::and_message(request);
        self.ctx.admit_release(&caller, || Release::of_txn(&request)).await?;
        let request_bytes = request.encoded_len();
        let path = from_proto::txn_path(&request);
        let is_read_only = matches!(path, TxnPath::Read(_));
        let mut response = self
            .ctx
            .timed("Txn", &caller, request_bytes, pin!(self.txn(&writer, &caller, request, path)))
            .await?;
        if is_read_only {
            response.extensions_mut().insert(ReadOnly);
        }
        Ok(response)
    }

    async fn compact(
        &self,
        request: Request<pb::CompactionRequest>,
    ) -> Result<Response<pb::CompactionResponse>, Status> {
        let writer = self.ctx.writer(&request)?;
        let (caller, pb::CompactionRequest { revision, physical }) = Caller::and_message(request);
        caller.note_admin_change(format!("compact {revision}"));
        self.ctx.check_root().await?;
        // Not timed: a physical compaction takes as long as it takes to free the space.
        let compacted = writer.compact(Revision(revision), physical).await;
        let (header, ()) = compacted.map_err(errors::failure)?;
        Ok(Response::new(pb::CompactionResponse { header: Some(self.ctx.header(header)) }))
    }
}
