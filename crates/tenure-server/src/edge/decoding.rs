//! Decodes and checks large requests on a helper thread. This can take long, because 2 MB can hold a million empty operations. On the
//! serving thread, it would delay all other clients of that thread.
//!
//! The serving thread decodes requests of medium size, within its [`decode_budget`].

use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use futures_util::FutureExt;
use http_body::Frame;
use http_body_util::BodyExt;
use tokio::task::spawn_blocking;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::server::NamedService;

use super::{errors, large};
use crate::calls::caller::Caller;
use crate::calls::decode_budget;

/// The generated methods whose request is a stream. Each of its messages is decoded where it arrives.
const STREAMS: [&str; 3] =
    ["/etcdserverpb.Lease/LeaseKeepAlive", "/tenure.v1.Leases/KeepAlive", "/tenure.v1.Caches/Confirm"];

type Response = http::Response<Body>;

/// A generated service whose large requests are decoded by the helper thread.
#[derive(Clone)]
pub(super) struct Decoding<S> {
    service: S,
    /// The service refuses larger messages without decoding them.
    message_bytes_max: usize,
}

impl<S> Decoding<S> {
    pub(super) fn new(service: S, message_bytes_max: usize) -> Decoding<S> {
        Decoding { service, message_bytes_max }
    }
}

impl<S: NamedService> NamedService for Decoding<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<http::Request<Body>> for Decoding<S>
where
    S: Service<
            http::Request<Body>,
            Response = Response,
            Error = Infallible,
            Future = BoxFuture<Response, Infallible>,
        > + Clone
        + Send
        + 'static,
{
    type Response = Response;
    type Error = Infallible;
    type Future = BoxFuture<Response, Infallible>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if STREAMS.contains(&request.uri().path()) {
            return self.service.call(request);
        }
        let message_bytes_max = self.message_bytes_max;
        let mut request = request.map(|rest| Arriving { arrived: VecDeque::new(), rest });
        // Nearly all requests are small, and arrive with their headers.
        if request.body_mut().size(message_bytes_max).now_or_never() == Some(Size::Small) {
            return self.service.call(request.map(Body::new));
        }
        let mut service = self.service.clone();
        Box::pin(async move {
            let size = request.body_mut().size(message_bytes_max).await;
            match size {
                Size::Small => {}
                Size::Medium(bytes) => {
                    request.body_mut().complete(bytes).await;
                    let caller = Caller::of(request.extensions());
                    caller.wait_to_decode(bytes).await;
                }
                Size::Large => request.body_mut().complete(message_bytes_max).await,
            }
            let request = request.map(Body::new);
            if size != Size::Large {
                return service.call(request).await;
            }
            let begun = spawn_blocking(move || {
                let mut call = service.call(request);
                // If the call is pending, it is polled again below, with a real waker.
                let polled = call.as_mut().poll(&mut Context::from_waker(Waker::noop()));
                (call, polled)
            });
            match begun.await {
                Ok((_, Poll::Ready(response))) => response,
                Ok((call, Poll::Pending)) => call.await,
                Err(_) => Ok(errors::stopped().into_http()),
            }
        })
    }
}

/// How much the service must decode.
#[derive(Clone, Copy, PartialEq)]
enum Size {
    /// Also for a message that the service refuses without decoding it.
    Small,
    Medium(usize),
    /// Also for a compressed message, whose size is unknown until it is decompressed.
    Large,
}

/// The body of a request, and the part that has arrived.
struct Arriving {
    arrived: VecDeque<Result<Frame<Bytes>, Status>>,
    rest: Body,
}

impl Arriving {
    /// Waits for the next frame. Returns `false` if there is none.
    async fn next(&mut self) -> bool {
        let frame = self.rest.frame().await;
        let is_ok = matches!(frame, Some(Ok(_)));
        self.arrived.extend(frame);
        is_ok
    }

    fn data(&self) -> impl Iterator<Item = &Bytes> {
        self.arrived.iter().filter_map(|frame| frame.as_ref().ok()?.data_ref())
    }

    /// Judges the message by its prefix. It can be asked again.
    async fn size(&mut self, message_bytes_max: usize) -> Size {
        while self.data().map(Bytes::len).sum::<usize>() < large::PREFIX_BYTES {
            if !self.next().await {
                return Size::Small;
            }
        }
        let mut prefix = self.data().flatten().take(large::PREFIX_BYTES).copied();
        let is_compressed = prefix.next() != Some(0);
        let bytes = prefix.fold(0, |bytes, byte| bytes << 8 | usize::from(byte));
        if bytes > message_bytes_max {
            Size::Small
        } else if is_compressed || large::is_large(bytes) {
            Size::Large
        } else if bytes > decode_budget::FREE_BYTES {
            Size::Medium(bytes)
        } else {
            Size::Small
        }
    }

    /// Waits until the whole request has arrived. If it is longer than a request can be, the service refuses it.
    async fn complete(&mut self, message_bytes_max: usize) {
        let mut bytes = self.data().map(Bytes::len).sum::<usize>();
        while bytes <= large::PREFIX_BYTES + message_bytes_max && self.next().await {
            let last = self.arrived.back().and_then(|frame| frame.as_ref().ok()?.data_ref());
            bytes += last.map_or(0, Bytes::len);
        }
    }
}

impl http_body::Body for Arriving {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        match self.arrived.pop_front() {
            Some(frame) => Poll::Ready(Some(frame)),
            None => Pin::new(&mut self.rest).poll_frame(cx),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.arrived.is_empty() && self.rest.is_end_stream()
    }
}

#[cfg(test)]
mod tests;
