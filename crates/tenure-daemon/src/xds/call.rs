//! One gRPC call to the xDS port: reads its requests, and writes its responses and its status.

use std::{future::poll_fn, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use h2::{RecvStream, SendStream, server::SendResponse};
use hyper::{HeaderMap, Request, Response, StatusCode, header::CONTENT_TYPE};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use tenure_xds::{
    RequestError, framing,
    proto::{DiscoveryRequest, DiscoveryResponse},
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};
use tonic::{Code, Status};

const GRPC: &str = "application/grpc";

/// What gRPC requires to be percent-encoded in the message of a status. tonic also encodes spaces, and Envoy logs them undecoded.
const ENCODED: &AsciiSet = &CONTROLS.add(b'%');

/// A call fails if its client reads nothing of a response for this long.
const STALL_MAX: Duration = Duration::from_secs(30);

/// Each call may buffer this much outside the total, so that large requests cannot keep small ones out.
const UNCOUNTED_BYTES: usize = 16 << 10;

/// Limits the size of a request, and the total of those that all calls have not decoded yet.
pub(super) struct RequestLimit {
    bytes_max: usize,
    total_bytes_max: usize,
    free_bytes: Arc<Semaphore>,
}

impl RequestLimit {
    pub(super) fn new(bytes_max: usize, total_bytes_max: usize) -> RequestLimit {
        RequestLimit { bytes_max, total_bytes_max, free_bytes: Arc::new(Semaphore::new(total_bytes_max)) }
    }

    fn reserve(&self, bytes: usize) -> Result<OwnedSemaphorePermit, RequestError> {
        let permit =
            Arc::clone(&self.free_bytes).try_acquire_many_owned(bytes.saturating_sub(UNCOUNTED_BYTES) as u32);
        permit.map_err(|_| RequestError::Full {
            what: "bytes in pending requests",
            count_max: self.total_bytes_max,
        })
    }
}

pub(super) struct Call {
    pub(super) request: Request<RecvStream>,
    /// At most one request, and one frame of HTTP/2.
    received: BytesMut,
    reserved: Option<OwnedSemaphorePermit>,
    sender: SendStream<Bytes>,
}

impl Call {
    /// Refuses requests other than gRPC. This also keeps websites out, because browsers do not let them send its content type.
    pub(super) fn accept(request: Request<RecvStream>, mut respond: SendResponse<Bytes>) -> Option<Call> {
        let content_type = request.headers().get(CONTENT_TYPE);
        let is_grpc = content_type.is_some_and(|value| value == GRPC || value == "application/grpc+proto");
        let head = match is_grpc {
            true => Response::builder().header(CONTENT_TYPE, GRPC),
            false => Response::builder().status(StatusCode::UNSUPPORTED_MEDIA_TYPE),
        };
        let sender = respond.send_response(head.body(()).expect("the header is valid"), !is_grpc).ok()?;
        is_grpc.then(|| Call { request, received: BytesMut::new(), reserved: None, sender })
    }

    /// Returns the length for [`Call::decode`], or `None` after the client's last request. Cancelling it loses no data.
    pub(super) async fn receive(&mut self, limit: &RequestLimit) -> Result<Option<usize>, Status> {
        let body = self.request.body_mut();
        loop {
            drop(self.reserved.take());
            self.reserved = Some(limit.reserve(self.received.len()).map_err(refusal)?);
            if let Some(len) = framing::request_len(&self.received, limit.bytes_max).map_err(refusal)? {
                return Ok(Some(len));
            }
            let data = match body.data().await {
                Some(data) => data.map_err(|_| gone())?,
                None if self.received.is_empty() => return Ok(None),
                None => return Err(refusal(RequestError::Malformed)),
            };
            self.received.extend_from_slice(&data);
            body.flow_control().release_capacity(data.len()).map_err(|_| gone())?;
        }
    }

    pub(super) fn decode(&mut self, len: usize) -> Result<DiscoveryRequest, Status> {
        self.reserved = None;
        framing::decode(&mut self.received, len).map_err(refusal)
    }

    pub(super) async fn send(&mut self, response: DiscoveryResponse) -> Result<(), Status> {
        for mut piece in framing::encode(response) {
            while !piece.is_empty() {
                let len = self.reserve(piece.len()).await?;
                self.sender.send_data(piece.split_to(len), false).map_err(|_| gone())?;
            }
        }
        Ok(())
    }

    /// Waits until the client has room for some of these bytes, and returns for how many.
    async fn reserve(&mut self, len: usize) -> Result<usize, Status> {
        let stalled = |_| Status::deadline_exceeded(format!("the client has read nothing for {STALL_MAX:?}"));
        self.sender.reserve_capacity(len);
        while self.sender.capacity() == 0 {
            let grown = timeout(STALL_MAX, poll_fn(|context| self.sender.poll_capacity(context)));
            grown.await.map_err(stalled)?.and_then(Result::ok).ok_or_else(gone)?;
        }
        Ok(self.sender.capacity().min(len))
    }

    pub(super) fn finish(mut self, status: &Status) {
        let mut trailers = HeaderMap::new();
        let message = utf8_percent_encode(status.message().trim(), ENCODED).to_string();
        trailers.insert("grpc-status", i32::from(status.code()).into());
        trailers.insert("grpc-message", message.parse().expect("it is printable ASCII"));
        // It fails only if the client has gone.
        let _ = self.sender.send_trailers(trailers);
    }
}

pub(super) fn refusal(error: RequestError) -> Status {
    let code = match error {
        RequestError::TooLarge { .. } | RequestError::TooManyNames { .. } | RequestError::Full { .. } => {
            Code::ResourceExhausted
        }
        RequestError::Compressed => Code::Unimplemented,
        RequestError::Malformed | RequestError::NoType => Code::InvalidArgument,
    };
    Status::new(code, error.to_string())
}

fn gone() -> Status {
    Status::cancelled("the client has closed the stream")
}
