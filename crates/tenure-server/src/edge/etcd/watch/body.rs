//! Watch responses as the body of an HTTP response. tonic's body would copy each message for each stream as soon as the client can take a
//! single byte. This one shares large events between all streams.

use std::pin::Pin;
use std::task::{Context as TaskContext, Poll, ready};

use bytes::{Bytes, BytesMut};
use http_body::{Body, Frame};
use tokio_stream::Stream;
use tonic::Status;
use tonic::codegen::BoxStream;

use super::response::Response;
use crate::edge::encoded_body::trailers;
use crate::edge::values::Values;

/// Short responses share a DATA frame until it has this size.
const TOGETHER_BYTES: usize = 32 * 1024;

pub(super) struct WatchBody<S> {
    responses: S,
    /// Data that can be sent.
    ready: BytesMut,
    /// The rest of a large response, which follows `ready`.
    rest: Option<BoxStream<Bytes>>,
    values: Values,
    end: End,
}

enum End {
    Open,
    /// Sent in the trailers, after all data.
    Status(Status),
    Told,
}

impl<S> WatchBody<S> {
    pub(super) fn new(responses: S, values: Values) -> WatchBody<S> {
        WatchBody { responses, ready: BytesMut::new(), rest: None, values, end: End::Open }
    }
}

impl<S: Stream<Item = Result<Response, Status>> + Unpin> WatchBody<S> {
    /// Fills `ready` with the responses that are available, up to about the size of a frame.
    fn fill(&mut self, cx: &mut TaskContext<'_>) {
        while matches!(self.end, End::Open) && self.rest.is_none() && self.ready.len() < TOGETHER_BYTES {
            match Pin::new(&mut self.responses).poll_next(cx) {
                Poll::Ready(Some(response)) => {
                    match response.and_then(|response| response.write(&mut self.ready, &self.values)) {
                        Ok(rest) => self.rest = rest,
                        Err(status) => self.end = End::Status(status),
                    }
                }
                Poll::Ready(None) => self.end = End::Status(Status::ok("")),
                Poll::Pending => return,
            }
        }
    }
}

impl<S: Stream<Item = Result<Response, Status>> + Unpin> Body for WatchBody<S> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut TaskContext<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        loop {
            this.fill(cx);
            if !this.ready.is_empty() {
                return Poll::Ready(Some(Ok(Frame::data(this.ready.split().freeze()))));
            }
            let Some(rest) = &mut this.rest else { break };
            match ready!(rest.as_mut().poll_next(cx)) {
                Some(Ok(data)) => return Poll::Ready(Some(Ok(Frame::data(data)))),
                Some(Err(status)) => (this.rest, this.end) = (None, End::Status(status)),
                None => this.rest = None,
            }
        }
        match std::mem::replace(&mut this.end, End::Told) {
            End::Open => {
                this.end = End::Open;
                Poll::Pending
            }
            End::Status(status) => Poll::Ready(Some(trailers(&status))),
            End::Told => Poll::Ready(None),
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(self.end, End::Told)
    }
}
