//! etcd's Watch service: many watches share one bidirectional stream.
//!
//! The task that sends the responses also reads the requests, and reads them only as fast as the client reads responses. So a client that
//! only sends requests cannot make responses pile up. The *hub*, the part of the replica that distributes events, limits the events
//! that are queued for each watch. This stream reports to it what was sent.
//!
//! The service is handwritten and not generated, because its messages are [`Response`]s. Their events are encoded once and shared by all
//! streams.

mod body;
mod counted;
mod heartbeats;
mod response;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll, ready};

use bytes::Bytes;
use tenure_proto::codec::SmallCodec;
use tenure_proto::etcdserverpb as pb;
use tenure_replica::effect::{Header, WatchBatch, WatchOutput, WatchRefusal};
use tenure_replica::input::{WatchCreate, WatchInput};
use tenure_state::ids::Revision;
use tenure_state::key::KeyRange;
use tenure_state::refusal::Refusal;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::Instant;
use tokio_stream::Stream;
use tonic::body::Body;
use tonic::codec::{Codec as _, CompressionEncoding};
use tonic::codegen::{Service, http};
use tonic::metadata::GRPC_CONTENT_TYPE;
use tonic::server::NamedService;
use tonic::{Status, Streaming};

use self::body::WatchBody;
use self::counted::Counted;
use self::heartbeats::{ClientClock, Heartbeats};
use self::response::{Events, Response};
use crate::calls::caller::Caller;
use crate::client_memory::Charge;
use crate::driver::handle::WatchStream;
use crate::edge::gate::ErrorRewriter;
use crate::edge::large::{self, Weighed};
use crate::edge::{Context, MESSAGE_OVERHEAD_BYTES, errors};

/// Credit returns to the hub when there is nothing to send, or after this many bytes: a quarter of the credit of a watch.
const CREDIT_STEP_BYTES: usize = 256 * 1024;
/// Maximum number of requests that are read before other tasks get a turn.
const REQUESTS_PER_POLL: usize = 128;
/// If there is no request, this many queued responses are sent before the next check for a request, or for the stop of the server.
const UNCHECKED_MAX: usize = 32;

/// The watch ID in a response about the progress of the whole stream.
const ALL_WATCHES: i64 = -1;

/// The service for the router.
#[derive(Clone)]
pub(crate) struct WatchServer {
    ctx: Context,
}

impl WatchServer {
    pub(crate) fn new(ctx: Context) -> WatchServer {
        WatchServer { ctx }
    }
}

impl NamedService for WatchServer {
    const NAME: &'static str = "etcdserverpb.Watch";
}

impl Service<http::Request<Body>> for WatchServer {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<http::Response<Body>, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut TaskContext<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let ctx = self.ctx.clone();
        Box::pin(async move {
            if request.uri().path() != "/etcdserverpb.Watch/Watch" {
                let text = format!("unknown method {}", request.uri().path());
                return Ok(Status::unimplemented(text).into_http());
            }
            let encoding = match request.headers().get("grpc-encoding").map(http::HeaderValue::as_bytes) {
                None | Some(b"identity") => None,
                Some(b"gzip") => Some(CompressionEncoding::Gzip),
                Some(_) => {
                    return Ok(Status::unimplemented("requests may be compressed with gzip only").into_http());
                }
            };
            let request_bytes_max = ctx.limits.max_request_bytes + MESSAGE_OVERHEAD_BYTES;
            let decoder = SmallCodec::<pb::WatchResponse, pb::WatchRequest>::default().decoder();
            let caller = Caller::of(request.extensions());
            let requests =
                Streaming::new_request(decoder, request.into_body(), encoding, Some(request_bytes_max));
            let values = ctx.values();
            let mut response =
                http::Response::new(Body::new(WatchBody::new(Watching::new(ctx, caller, requests), values)));
            response.headers_mut().insert(http::header::CONTENT_TYPE, GRPC_CONTENT_TYPE);
            Ok(response)
        })
    }
}

type Packing = Pin<Box<dyn Future<Output = Result<Response, Status>> + Send>>;

/// A requested watch without a response.
struct Asked {
    range: KeyRange,
    may_fragment: bool,
    charge: Charge,
}

/// A watch stream: turns requests and outputs of the hub into responses.
pub(crate) struct Watching<R> {
    ctx: Context,
    /// `None` after the client has closed its side. Its watches continue.
    requests: Option<R>,
    asks: WatchStream,
    outputs: UnboundedReceiver<WatchOutput>,
    stopped: Pin<Box<dyn Future<Output = ()> + Send + Sync>>,
    counted: Counted,
    /// `None` until the client asks for them.
    heartbeats: Option<Heartbeats>,
    /// The responses come in this order.
    asked: VecDeque<Asked>,
    /// The error for a watch that has got no memory. It follows the responses to `asked`, and no request is read until then.
    refused: Option<Status>,
    fragmented: BTreeSet<i64>,
    /// A large batch of events that the helper thread is encoding.
    packing: Option<Packing>,
    /// The rest of a fragmented response.
    rest: Option<Response>,
    /// The watch and the credit of the response that is being sent.
    sending: Option<(i64, usize)>,
    /// Credit by watch that was used and not returned to the hub yet.
    sent: BTreeMap<i64, usize>,
    sent_bytes: usize,
    /// How many queued responses may still be sent before the next check.
    unchecked_left: usize,
    ended: bool,
}

impl<R: Stream<Item = Result<pb::WatchRequest, Status>> + Unpin> Watching<R> {
    pub(crate) fn new(ctx: Context, caller: Arc<Caller>, requests: R) -> Watching<R> {
        let (asks, outputs) = ctx.handle.watch();
        Watching {
            requests: Some(requests),
            asks,
            outputs,
            stopped: ctx.stopped(),
            counted: Counted::new(caller),
            heartbeats: None,
            asked: VecDeque::new(),
            refused: None,
            fragmented: BTreeSet::new(),
            packing: None,
            rest: None,
            sending: None,
            sent: BTreeMap::new(),
            sent_bytes: 0,
            unchecked_left: 0,
            ended: false,
            ctx,
        }
    }

    /// Reads a request and passes it on. `Ready` if there was one.
    fn poll_request(&mut self, cx: &mut TaskContext<'_>) -> Poll<Result<(), Status>> {
        let (Some(requests), None) = (&mut self.requests, &self.refused) else { return Poll::Pending };
        match Pin::new(requests).poll_next(cx) {
            Poll::Pending => Poll::Pending,
            Poll::Ready(Some(Ok(request))) => {
                self.request(request);
                Poll::Ready(Ok(()))
            }
            Poll::Ready(Some(Err(status))) => {
                self.ctx.stream_failures.received("watch", &status);
                let error_rewriter = ErrorRewriter {
                    is_txn: false,
                    is_starting: false,
                    request_bytes_max: self.ctx.limits.max_request_bytes,
                };
                Poll::Ready(Err(error_rewriter.of(&status).unwrap_or(status)))
            }
            Poll::Ready(None) => {
                self.requests = None;
                Poll::Pending
            }
        }
    }

    fn request(&mut self, request: pb::WatchRequest) {
        use pb::watch_request::RequestUnion;
        if request.client_clock_ms > 0 {
            let clock = ClientClock { ms: request.client_clock_ms, read_at: Instant::now() };
            match &mut self.heartbeats {
                Some(heartbeats) => heartbeats.set_clock(clock),
                None => self.heartbeats = Some(Heartbeats::start(&self.ctx, self.counted.caller(), clock)),
            }
        }
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => {
                let may_fragment = create.fragment;
                let paced_id =
                    Some(create.watch_id).filter(|id| *id != 0 && create.paced && self.heartbeats.is_some());
                let create = watch_create(create);
                match self.counted.charge(&create.range) {
                    Ok(charge) => {
                        self.asked.push_back(Asked { range: create.range.clone(), may_fragment, charge });
                        self.asks.send(WatchInput::Create(create));
                        paced_id.into_iter().for_each(|id| self.asks.send(WatchInput::Pace { id }));
                    }
                    Err(status) => self.refused = Some(status),
                }
            }
            Some(RequestUnion::CancelRequest(cancel)) => {
                self.asks.send(WatchInput::Cancel { id: cancel.watch_id });
            }
            Some(RequestUnion::ProgressRequest(_)) => self.asks.send(WatchInput::Progress),
            // As on etcd, unknown requests are ignored.
            None => {}
        }
    }

    /// Converts an output of the hub to a response.
    fn respond(&mut self, output: WatchOutput) -> Response {
        match output {
            WatchOutput::Created { id, revision } => {
                let asked = self.asked.pop_front().expect("the hub answers what was asked");
                self.counted.created(id, asked.charge);
                if asked.may_fragment {
                    self.fragmented.insert(id);
                }
                self.message(id, revision, |message| message.created = true)
            }
            WatchOutput::Refused { why, revision } => {
                let Asked { range, .. } = self.asked.pop_front().expect("the hub answers what was asked");
                // Clients ping a stream with an empty range.
                if let WatchRefusal::Forbidden(why) = why
                    && !range.is_empty()
                {
                    self.counted.refused(Some(range), why);
                }
                let reason = match why {
                    WatchRefusal::Forbidden(why) => errors::in_text(&errors::refusal(why)),
                    why => why.to_string(),
                };
                self.refusal(revision, reason)
            }
            WatchOutput::Forbidden { id, why, revision } => {
                self.counted.refused(None, why);
                self.forget(id);
                self.message(id, revision, |message| {
                    message.canceled = true;
                    message.cancel_reason = errors::in_text(&errors::refusal(why));
                })
            }
            WatchOutput::Cancelled { id, revision } => {
                self.forget(id);
                self.message(id, revision, |message| message.canceled = true)
            }
            WatchOutput::Compacted { id, compacted } => {
                self.forget(id);
                // As on etcd, this response does not have the current revision.
                self.message(id, Revision::ZERO, |message| {
                    message.canceled = true;
                    message.compact_revision = compacted.0;
                })
            }
            WatchOutput::Progress { id, revision } => {
                let heartbeats = self.heartbeats.as_mut().filter(|_| id == ALL_WATCHES);
                let heartbeat = heartbeats.and_then(|heartbeats| heartbeats.take(&self.ctx, revision));
                self.message(id, revision, |message| message.heartbeat = heartbeat)
            }
            WatchOutput::Events { id, revision, batch, prev, bytes } => {
                self.sending = Some((id, bytes));
                let events = Some(Events::prepare(batch, prev, bytes, &self.ctx.response_memory.encoded));
                self.first_fragment(Response { events, ..self.message(id, revision, |_| ()) })
            }
        }
    }

    fn refusal(&self, revision: Revision, reason: String) -> Response {
        self.message(-1, revision, |message| {
            message.created = true;
            message.canceled = true;
            message.cancel_reason = reason;
        })
    }

    /// Refuses a watch for lack of memory. A stream without other watches ends, so that its client gets the code of the error.
    fn refuse(&self, status: Status) -> Result<Response, Status> {
        if self.counted.is_empty() {
            Err(status)
        } else {
            Ok(self.refusal(Revision::ZERO, errors::in_text(&status)))
        }
    }

    /// Lets the helper thread prepare a large batch.
    fn begin_packing(&mut self, response: Response, batch: Arc<WatchBatch>, prev: bool, bytes: usize) {
        self.sending = Some((response.head.watch_id, bytes));
        let memory = Arc::clone(&self.ctx.response_memory);
        let pack = move |batch| Response {
            events: Some(Events::prepare(batch, prev, bytes, &memory.encoded)),
            ..response
        };
        self.packing = Some(Box::pin(Weighed::new(batch, bytes).map(pack)));
    }

    fn first_fragment(&mut self, mut response: Response) -> Response {
        if self.fragmented.contains(&response.head.watch_id) {
            self.rest = response.split_off(self.ctx.limits.max_request_bytes + MESSAGE_OVERHEAD_BYTES);
        }
        response
    }

    fn forget(&mut self, id: i64) {
        self.fragmented.remove(&id);
        self.counted.ended(id);
    }

    fn message(&self, id: i64, revision: Revision, fill: impl FnOnce(&mut pb::WatchResponse)) -> Response {
        let header = Some(self.ctx.header(Header { revision, term: self.ctx.handle.term() }));
        let mut head = pb::WatchResponse { header, watch_id: id, ..Default::default() };
        fill(&mut head);
        Response { head, events: None }
    }

    /// Called when the next response is requested, which means that the last one was sent.
    fn count_sent(&mut self) {
        if let Some((id, bytes)) = self.sending.take() {
            *self.sent.entry(id).or_default() += bytes;
            self.sent_bytes += bytes;
            if self.sent_bytes >= CREDIT_STEP_BYTES {
                self.give_back();
            }
        }
    }

    fn give_back(&mut self) {
        self.sent_bytes = 0;
        if !self.sent.is_empty() {
            self.asks.credit(std::mem::take(&mut self.sent));
        }
    }

    fn poll_response(&mut self, cx: &mut TaskContext<'_>) -> Poll<Result<Response, Status>> {
        self.unchecked_left = self.unchecked_left.saturating_sub(1);
        let checks = self.unchecked_left == 0;
        if checks && self.stopped.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(errors::stopped()));
        }
        if let Some(packing) = &mut self.packing {
            self.rest = Some(ready!(packing.as_mut().poll(cx))?);
            self.packing = None;
        }
        if let Some(rest) = self.rest.take() {
            return Poll::Ready(Ok(self.first_fragment(rest)));
        }
        self.count_sent();
        // Reads one request per response; the comment at the top of the file says why.
        for _ in 0..REQUESTS_PER_POLL {
            let request = if checks { self.poll_request(cx)? } else { Poll::Pending };
            if let Some(status) = self.refused.take_if(|_| self.asked.is_empty()) {
                return Poll::Ready(self.refuse(status));
            }
            if checks && self.heartbeats.as_mut().is_some_and(|heartbeats| heartbeats.poll_due(cx)) {
                self.asks.send(WatchInput::Heartbeat);
            }
            if checks && request.is_pending() {
                self.unchecked_left = self.outputs.len().min(UNCHECKED_MAX);
            }
            match self.outputs.poll_recv(cx) {
                Poll::Ready(Some(WatchOutput::Events { id, revision, batch, prev, bytes }))
                    if large::is_large(bytes) && batch.already_packed().is_none() =>
                {
                    self.begin_packing(self.message(id, revision, |_| ()), batch, prev, bytes);
                    return self.poll_response(cx);
                }
                Poll::Ready(Some(WatchOutput::Forbidden { why: Refusal::UserEmpty, .. })) => {
                    return Poll::Ready(Err(errors::login_needed()));
                }
                Poll::Ready(Some(output)) => return Poll::Ready(Ok(self.respond(output))),
                Poll::Ready(None) => return Poll::Ready(Err(errors::stopped())),
                Poll::Pending => self.give_back(),
            }
            if request.is_pending() {
                return Poll::Pending;
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

impl<R: Stream<Item = Result<pb::WatchRequest, Status>> + Unpin> Stream for Watching<R> {
    type Item = Result<Response, Status>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        if this.ended {
            return Poll::Ready(None);
        }
        let response = this.poll_response(cx);
        this.ended = matches!(response, Poll::Ready(Err(_)));
        response.map(Some)
    }
}

pub(super) fn watch_create(create: pb::WatchCreateRequest) -> WatchCreate {
    use pb::watch_create_request::FilterType;
    let filters = |filter: FilterType| create.filters.contains(&filter.into());
    // This is the lowest possible key, so it means the same as no key.
    let key = if create.key.is_empty() { Bytes::from_static(&[0]) } else { create.key.clone() };
    WatchCreate {
        id: create.watch_id,
        range: KeyRange::new(key, create.range_end.clone()),
        start: create.start_revision,
        puts: !filters(FilterType::Noput),
        deletes: !filters(FilterType::Nodelete),
        prev: create.prev_kv,
        progress: create.progress_notify,
    }
}
