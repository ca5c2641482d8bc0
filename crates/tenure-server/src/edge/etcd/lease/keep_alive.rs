//! A stream of lease renewals. This is the hot path. All waiting requests of a stream become one batch. Its responses are ready at the same
//! time, so they are encoded and sent together. A batch needs no task, only a boxed future.
//!
//! While a batch is processed, the stream continues to read requests. Clients send each renewal in its own frame, and h2 closes a
//! connection with thousands of small unread frames, because it takes them for an attack.

mod response;

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};

use bytes::Bytes;
use futures_util::stream::FuturesOrdered;
use http_body::{Body, Frame};
use tenure_proto::etcdserverpb as pb;
use tenure_replica::effect::Header;
use tenure_replica::input::Pace;
use tenure_state::applied::Renewed;
use tenure_state::command::Renewal;
use tenure_state::ids::{LeaseId, Nanos};
use tenure_state::refusal::Refusal;
use tokio_stream::Stream;
use tonic::Status;
use tonic::codegen::http::HeaderMap;

use crate::driver::handle::Renewals;
use crate::driver::to_loop::Answered;
use crate::edge::gate::ErrorRewriter;
use crate::edge::{Context, audit_refused_renewals, errors};
use crate::renewals::pacer::Pacer;
use crate::renewals::renewers::Renewing;

/// Maximum number of renewals in a batch. It also limits the requests that one poll reads.
const BATCH_MAX: usize = 4096;
/// Maximum number of renewals that wait for the next batches: half a MiB of IDs. Beyond it, the stream stops reading.
const WAITING_MAX: usize = 65_536;

const SECOND: Nanos = Nanos::from_secs(1);

type Next = Poll<Option<Result<Frame<Bytes>, Status>>>;
type Batch = Pin<Box<dyn Future<Output = Answered<Renewals>> + Send>>;

/// This API cannot say that less than a second is left. So the renewal of a shorter lease lasts for a second.
async fn renew(ctx: Arc<Context>, ids: Vec<LeaseId>, pace: Pace) -> Answered<Renewals> {
    let (header, Renewals { mut renewed, refused, ttl_changes }) = ctx.handle.renew(ids, pace).await?;
    let is_short = |renewed: &Renewed| renewed.remaining.is_some_and(|remaining| remaining < SECOND);
    let ids: Vec<LeaseId> =
        renewed.iter().filter(|renewed| is_short(renewed)).map(|renewed| renewed.id).collect();
    if ids.is_empty() {
        return Ok((header, Renewals { renewed, refused, ttl_changes }));
    }
    let renewal = Renewal { ids, ttl: None, at_least: SECOND }.validate().expect("it has no new TTL");
    let (header, longer) = ctx.handle.renew_as(renewal).await?;
    for (short, longer) in renewed.iter_mut().filter(|renewed| is_short(renewed)).zip(longer.renewed) {
        *short = longer;
    }
    Ok((header, Renewals { renewed, refused, ttl_changes }))
}

/// Responds to all renewals in `requests` in order. The body ends without an error once the requests have ended and all have a response.
///
/// A refused renewal gets a TTL of 0, because a response cannot carry an error. But if it is the only request so far, the call fails as on
/// etcd: `KeepAliveOnce` of etcd's clients looks like that, and would report that the lease does not exist.
pub(super) struct KeepAlive<R> {
    ctx: Arc<Context>,
    requests: R,
    renewing: Renewing,
    /// The status for the trailers once the requests have ended; `None` while the client can send more.
    ended: Option<Status>,
    /// One at a time, except in a burst of periodic renewals, or if the client has stated a delay.
    batches: FuturesOrdered<Batch>,
    /// Renewals that were read, for the next batches.
    waiting: VecDeque<LeaseId>,
    pacer: Pacer,
    stopped: Pin<Box<dyn Future<Output = ()> + Send + Sync>>,
    has_responded: bool,
    /// The trailers were sent.
    is_over: bool,
}

impl<R> KeepAlive<R>
where
    R: Stream<Item = Result<pb::LeaseKeepAliveRequest, Status>> + Unpin,
{
    pub(super) fn new(ctx: Arc<Context>, requests: R, (renewing, pacer): (Renewing, Pacer)) -> KeepAlive<R> {
        let stopped = ctx.stopped();
        KeepAlive {
            ctx,
            requests,
            renewing,
            ended: None,
            batches: FuturesOrdered::new(),
            waiting: VecDeque::new(),
            pacer,
            stopped,
            has_responded: false,
            is_over: false,
        }
    }

    /// Reads the requests that have arrived, up to a limit.
    fn take_requests(&mut self, cx: &mut TaskContext<'_>) {
        for _ in 0..BATCH_MAX {
            if self.ended.is_some() || self.waiting.len() >= WAITING_MAX {
                return;
            }
            match Pin::new(&mut self.requests).poll_next(cx) {
                Poll::Ready(Some(Ok(request))) => self.waiting.push_back(LeaseId(request.id)),
                Poll::Ready(Some(Err(status))) => {
                    self.ctx.stream_failures.received("lease-keepalive", &status);
                    let error_rewriter = ErrorRewriter {
                        is_txn: false,
                        is_starting: false,
                        request_bytes_max: self.ctx.limits.max_request_bytes,
                    };
                    self.ended = Some(error_rewriter.of(&status).unwrap_or(status));
                }
                Poll::Ready(None) => self.ended = Some(Status::ok("")),
                Poll::Pending => return,
            }
        }
        // There may be more requests, so the stream is polled again soon.
        cx.waker().wake_by_ref();
    }

    /// Starts the next batch, if renewals wait and the batches before allow it.
    fn start_batch(&mut self) {
        let count = self.waiting.len().min(BATCH_MAX);
        if count > 0 && (self.batches.is_empty() || self.pacer.is_in_burst()) {
            let ids: Vec<LeaseId> = self.waiting.drain(..count).collect();
            let pace = self.pacer.batch(count, self.renewing.renews(&ids), None);
            self.batches.push_back(Box::pin(renew(Arc::clone(&self.ctx), ids, pace)));
        }
    }

    fn respond(&mut self, header: Header, Renewals { renewed, refused, .. }: Renewals) -> Next {
        let is_only_request =
            !self.has_responded && renewed.len() == 1 && self.waiting.is_empty() && self.batches.is_empty();
        if is_only_request && !refused.is_empty() {
            if let Some(caller) = self.renewing.caller() {
                caller.subject().leases.extend(refused);
            }
            return self.end(&errors::refusal(Refusal::PermissionDenied));
        }
        audit_refused_renewals(self.renewing.caller(), refused.into_iter());
        self.has_responded = true;
        self.pacer.answered(!self.waiting.is_empty());
        Poll::Ready(Some(Ok(Frame::data(response::encode(self.ctx.header(header), &renewed)))))
    }

    /// Ends the stream. Requests without a response do not get one.
    fn end(&mut self, status: &Status) -> Next {
        self.batches = FuturesOrdered::new();
        self.is_over = true;
        let mut trailers = HeaderMap::new();
        status.add_header(&mut trailers)?;
        Poll::Ready(Some(Ok(Frame::trailers(trailers))))
    }
}

impl<R> Body for KeepAlive<R>
where
    R: Stream<Item = Result<pb::LeaseKeepAliveRequest, Status>> + Unpin,
{
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Next {
        if self.is_over {
            return Poll::Ready(None);
        }
        self.take_requests(cx);
        self.start_batch();
        match Pin::new(&mut self.batches).poll_next(cx) {
            Poll::Ready(Some(Ok((header, renewals)))) => return self.respond(header, renewals),
            Poll::Ready(Some(Err(failure))) => return self.end(&errors::failure(failure)),
            Poll::Ready(None) => {
                if let Some(status) = self.ended.take() {
                    return self.end(&status);
                }
            }
            Poll::Pending => {}
        }
        match self.stopped.as_mut().poll(cx) {
            Poll::Ready(()) => self.end(&errors::stopped()),
            Poll::Pending => Poll::Pending,
        }
    }
}

#[cfg(test)]
mod tests;
