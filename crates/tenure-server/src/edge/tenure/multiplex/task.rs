//! Runs one multiplexed call, and passes its result to the stream.
//!
//! Each call has its own task, as an ordinary call has. If the stream polled its calls, they would stop whenever the client does not read.
//! They would then miss their deadlines, and block the memory and the places in queues that calls of other clients wait for.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::stream;
use http_body_util::BodyExt;
use tenure_proto::leases as pb;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{Instant, timeout};
use tonic::body::Body;
use tonic::codegen::http::request::Parts;
use tonic::codegen::http::{self, HeaderMap};
use tonic::{Response, Status};

use super::methods::Methods;
use super::request::{Supported, Template};
use crate::calls::deadline::{self, Deadline};
use crate::calls::response_memory::{Delivery, Held};
use crate::calls::{Dispatcher, Sent, observe};
use crate::edge::tenure::key_wait::KeyWait;
use crate::edge::{Context, encoded_body, gate, large};

/// Longer responses are sent in parts.
const PART_BYTES_MAX: usize = 16 << 10;
/// A small response waits behind at most this many parts in the queue of its stream. The last part of a response does not count.
const QUEUED_PARTS_MAX: usize = 4;

/// What the tasks of one stream share.
pub(super) struct Runner {
    ctx: Context,
    pub(super) dispatcher: Dispatcher,
    template: Template,
    methods: Methods,
    /// Bounded by the unanswered calls, and by `queued_parts`.
    outputs: mpsc::UnboundedSender<Output>,
    /// It is fair, so large responses alternate.
    queued_parts: Arc<Semaphore>,
}

/// A result, or a part of it, on its way to the stream.
pub(super) struct Output {
    pub(super) result: pb::CallResult,
    pub(super) delivery: Option<Arc<Delivery>>,
    _queued: Option<OwnedSemaphorePermit>,
}

impl Runner {
    pub(super) fn new(
        ctx: Context,
        dispatcher: Dispatcher,
        template: Template,
    ) -> (Runner, mpsc::UnboundedReceiver<Output>) {
        let (outputs, receiver) = mpsc::unbounded_channel();
        let queued_parts = Arc::new(Semaphore::new(QUEUED_PARTS_MAX));
        (Runner { methods: Methods::new(&ctx), ctx, dispatcher, template, outputs, queued_parts }, receiver)
    }

    pub(super) async fn run(self: Arc<Runner>, mut call: Supported) {
        let id = call.call.id;
        if let Err(status) = self.serve(&mut call).await {
            self.send(Output { result: failed(id, &status), delivery: None, _queued: None });
        }
    }

    async fn serve(&self, call: &mut Supported) -> Result<(), Status> {
        let mut head = self.template.head(call)?;
        let call = &mut call.call;
        if let Some(wait) = call.wait_for.take() {
            Box::pin(self.wait(wait, &head, call)).await?;
        }
        let request = mem::take(&mut call.request);
        let counted = self.dispatcher.begin_multiplexed(&mut head);
        let deadline = match call.timeout_ms {
            0 => Deadline::Never,
            ms => Deadline::In(Duration::from_millis(ms)),
        };
        let served = gate::pass(&self.ctx, &mut head, request.len(), deadline, |head, user| {
            counted.count_received(request.len());
            self.methods.call(&self.ctx, head, request, user)
        });
        let responding = match served.await {
            Ok(response) if is_small(&response) => {
                let (metadata, response, extensions) = response.into_parts();
                counted.succeed(response.len(), &extensions);
                let mut result = pb::CallResult { id: call.id, response, ..Default::default() };
                add_headers(&mut result, metadata.as_ref());
                self.send(Output { result, delivery: None, _queued: None });
                return Ok(());
            }
            other => {
                let response = other.and_then(with_body).unwrap_or_else(Status::into_http);
                Box::pin(self.respond(call.id, observe(response, Some(counted), &self.dispatcher.reading)))
            }
        };
        responding.await
    }

    /// Subtracts the time of the wait from the timeout of the call.
    async fn wait(&self, wait: pb::CallWait, head: &Parts, call: &mut pb::Call) -> Result<(), Status> {
        let wait = KeyWait::new(wait.key, wait.revision, wait.timeout_ms)?;
        let waiting = async {
            tokio::select! {
                biased;
                // A server that stops closes its connections before the wait could time out.
                () = self.ctx.stopped() => {}
                () = wait.run(&self.ctx, head) => {}
            }
        };
        let timeout_ms = call.timeout_ms;
        if timeout_ms == 0 {
            waiting.await;
        } else {
            let started = Instant::now();
            let _ = timeout(Duration::from_millis(timeout_ms), waiting).await;
            call.timeout_ms = timeout_ms.saturating_sub(started.elapsed().as_millis() as u64);
            if call.timeout_ms == 0 {
                return Err(deadline::exceeded());
            }
        }
        Ok(())
    }

    async fn respond(&self, id: u64, response: http::Response<Sent>) -> Result<(), Status> {
        let mut result = pb::CallResult { id, ..Default::default() };
        add_headers(&mut result, response.headers());
        let mut body = response.into_body();
        let mut prefix_left = large::PREFIX_BYTES;
        while let Some(mut data) = next_data(&mut body, &mut result).await? {
            let skipped = prefix_left.min(data.len());
            data.advance(skipped);
            prefix_left -= skipped;
            // The newest part is held back, because the last one is sent with the status.
            while !data.is_empty() {
                let earlier =
                    mem::replace(&mut result.response, data.split_to(data.len().min(PART_BYTES_MAX)));
                if !earlier.is_empty() {
                    self.send_part(id, earlier, body.delivery()).await;
                }
            }
        }
        self.send(Output { result, delivery: body.delivery(), _queued: None });
        Ok(())
    }

    async fn send_part(&self, id: u64, response: Bytes, delivery: Option<Arc<Delivery>>) {
        let queued = Arc::clone(&self.queued_parts).acquire_owned().await.expect("nothing closes it");
        let result = pb::CallResult { id, response, more: true, ..Default::default() };
        self.send(Output { result, delivery, _queued: Some(queued) });
    }

    fn send(&self, output: Output) {
        // Fails if the stream has ended.
        let _ = self.outputs.send(output);
    }
}

/// Whether the message is complete, fits into one part, and has no reserved memory.
fn is_small(response: &Response<Bytes>) -> bool {
    let extensions = response.extensions();
    response.get_ref().len() <= PART_BYTES_MAX
        && extensions.get::<large::Encoded>().is_none()
        && extensions.get::<Held>().is_none()
}

/// The response that an ordinary call would get.
fn with_body(response: Response<Bytes>) -> Result<http::Response<Body>, Status> {
    let (metadata, message, extensions) = response.into_parts();
    let prefix = Bytes::copy_from_slice(&large::prefix(message.len())?);
    let mut response = http::Response::new(encoded_body::of(stream::iter([Ok(prefix), Ok(message)])));
    *response.headers_mut() = metadata.into_headers();
    *response.extensions_mut() = extensions;
    Ok(encoded_body::unpack(response))
}

/// At the end of the body, adds its trailers to the result and returns `None`.
async fn next_data(body: &mut Sent, result: &mut pb::CallResult) -> Result<Option<Bytes>, Status> {
    let Some(frame) = body.frame().await.transpose()? else { return Ok(None) };
    if let Some(trailers) = frame.trailers_ref() {
        add_headers(result, trailers);
    }
    Ok(frame.into_data().ok())
}

/// Adds the status and the metadata in headers or trailers.
fn add_headers(result: &mut pb::CallResult, headers: &HeaderMap) {
    for (name, value) in headers {
        match name.as_str() {
            "grpc-status" if value != "0" => {
                let status = Status::from_header_map(headers).expect("the headers have a status");
                result.code = status.code() as u32;
                result.message = status.message().to_owned();
            }
            "content-type" | "grpc-status" | "grpc-message" => {}
            name => result.metadata.push(pb::CallMetadata {
                name: Bytes::copy_from_slice(name.as_bytes()),
                value: Bytes::copy_from_slice(value.as_bytes()),
            }),
        }
    }
}

pub(super) fn failed(id: u64, status: &Status) -> pb::CallResult {
    pb::CallResult {
        id,
        code: status.code() as u32,
        message: status.message().to_owned(),
        ..Default::default()
    }
}
