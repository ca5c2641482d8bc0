//! Calls that require a leader (`hasleader`). As on etcd, new calls are refused after an election timeout without a leader, and open
//! streams end with `no leader` after three, because opening a stream again costs more than repeating a call. Watches also end if this
//! member cannot follow its leader.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll, ready};

use http_body::{Body as HttpBody, Frame, SizeHint};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Bytes, http};

use super::{Context, errors, lag};
use crate::calls::CLIENT_VERSION;
use crate::driver::leaderless::Leaderless;

/// etcd's Go client gives its watches or leases up if these fail with `no leader`. They cannot on a member of etcd that is starting,
/// because it serves nothing before it has a leader.
const SPARED_AT_START: [&str; 3] =
    ["/etcdserverpb.Watch/Watch", "/etcdserverpb.Lease/LeaseKeepAlive", "/etcdserverpb.Auth/Authenticate"];

/// Resolves with the error that ends a response.
pub(super) type Loss = Pin<Box<dyn Future<Output = Status> + Send>>;

/// Whether the call gets [`errors::starting`] instead of `no leader`. Other clients than etcd's, which sends its version, rely on
/// the usual text.
pub(super) fn is_spared(ctx: &Context, method: &str, headers: &http::HeaderMap) -> bool {
    ctx.handle.published_status().is_starting()
        && SPARED_AT_START.contains(&method)
        && headers.contains_key(&CLIENT_VERSION)
}

pub(super) fn loss(ctx: &Context, method: &str, is_spared: bool) -> Loss {
    let mut leaderless = ctx.leaderless.clone();
    let spared = is_spared.then(|| Arc::clone(ctx.handle.published_status()));
    let has_no_leader = async move {
        if leaderless.wait_for(|now| *now >= Leaderless::EndsStreams).await.is_err() {
            // The server is stopping, and the stream ends with the error for that.
            std::future::pending::<()>().await;
        }
        if spared.is_some_and(|published_status| published_status.is_starting()) {
            errors::starting()
        } else {
            errors::no_leader()
        }
    };
    if !lag::is_watch(method) {
        return Box::pin(has_no_leader);
    }
    let lags = lag::end_of_watch(ctx, true);
    Box::pin(async move {
        tokio::select! {
            biased;
            status = has_no_leader => status,
            status = lags => status,
        }
    })
}

/// The body of a response that ends with a [`Loss`].
pub(super) struct UntilLeaderLoss {
    body: Body,
    loss: Loss,
    ended: bool,
}

impl UntilLeaderLoss {
    pub(super) fn new(body: Body, loss: Loss) -> UntilLeaderLoss {
        UntilLeaderLoss { body, loss, ended: false }
    }
}

impl HttpBody for UntilLeaderLoss {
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
