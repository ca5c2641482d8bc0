//! Calls that require a leader (`hasleader`). As on etcd, new calls are refused after an election timeout without a leader, and open
//! streams end with `no leader` after three, because opening a stream again costs more than repeating a call. Watches also end if this
//! member cannot follow its leader.

use std::pin::Pin;
use std::task::{Context as TaskContext, Poll, ready};

use http_body::{Body as HttpBody, Frame, SizeHint};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Bytes, http};

use super::{Context, errors};
use crate::leaderless::Leaderless;

/// These streams would stay silent on a member that is left behind. Renewals time out by themselves, and often still succeed there.
const WATCHES: [&str; 3] =
    ["/etcdserverpb.Watch/Watch", "/tenure.v1.Leases/Watch", "/v3electionpb.Election/Observe"];

/// Resolves with the error that ends a response.
pub(super) type Loss = Pin<Box<dyn Future<Output = Status> + Send>>;

pub(super) fn loss(ctx: &Context, method: &str) -> Loss {
    let (mut leaderless, mut left_behind) = (ctx.leaderless.clone(), ctx.left_behind.clone());
    let (is_watch, request_timeout) = (WATCHES.contains(&method), ctx.limits.request_timeout);
    let has_no_leader =
        async move { leaderless.wait_for(|now| *now >= Leaderless::EndsStreams).await.is_ok() };
    let is_left_behind = async move {
        // This client may know no other member. So its watch gets time to deliver what a slow disk still persists.
        if *left_behind.borrow() {
            tokio::time::sleep(request_timeout).await;
        }
        left_behind.wait_for(|is_left_behind| *is_left_behind).await.is_ok()
    };
    Box::pin(async move {
        tokio::select! {
            biased;
            true = has_no_leader => errors::no_leader(),
            true = is_left_behind, if is_watch => errors::left_behind(),
            // The server is stopping, and the stream ends with the error for that.
            else => std::future::pending().await,
        }
    })
}

/// The body of a response that ends with a [`Loss`].
pub(super) struct WhileLed {
    body: Body,
    loss: Loss,
    ended: bool,
}

impl WhileLed {
    pub(super) fn new(body: Body, loss: Loss) -> WhileLed {
        WhileLed { body, loss, ended: false }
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
        if let Poll::Ready(status) = self.loss.as_mut().poll(cx) {
            self.ended = true;
            let mut trailers = http::HeaderMap::new();
            status.add_header(&mut trailers)?;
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
