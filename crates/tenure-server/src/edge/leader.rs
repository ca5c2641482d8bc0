//! Calls that require a leader (`hasleader`). As on etcd, new calls are refused after an election timeout without a leader, and open
//! streams end with `no leader` after three, because opening a stream again costs more than repeating a call. A member that is left behind does
//! both at once.

use std::pin::Pin;
use std::task::{Context as TaskContext, Poll, ready};

use http_body::{Body as HttpBody, Frame, SizeHint};
use tokio::sync::watch;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Bytes, http};

use super::errors;
use crate::leaderless::Leaderless;

/// The body of a response that ends if there is no leader.
pub(super) struct WhileLed {
    body: Body,
    lost: Pin<Box<dyn Future<Output = Leaderless> + Send>>,
    ended: bool,
}

impl WhileLed {
    pub(super) fn new(body: Body, mut leaderless: watch::Receiver<Leaderless>) -> WhileLed {
        let lost = Box::pin(async move {
            let state = leaderless.wait_for(|now| *now >= Leaderless::EndsStreams).await.map(|now| *now);
            match state {
                Ok(state) => state,
                // The server is stopping, and the stream ends with the error for that.
                Err(_) => std::future::pending().await,
            }
        });
        WhileLed { body, lost, ended: false }
    }
}

impl HttpBody for WhileLed {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut TaskContext<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.ended {
            return Poll::Ready(None);
        }
        if let Poll::Ready(state) = self.lost.as_mut().poll(cx) {
            self.ended = true;
            let mut trailers = http::HeaderMap::new();
            errors::leaderless(state).add_header(&mut trailers)?;
            return Poll::Ready(Some(Ok(Frame::trailers(trailers))));
        }
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        self.ended = frame.is_none();
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.ended || self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::default()
    }
}
