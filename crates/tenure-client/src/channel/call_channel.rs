//! The gRPC channel that all calls of this crate use. It adds the request headers, such as the token, the timeout and the client's
//! capabilities. It also records when data arrives, so that the client can detect stalled calls and idle connections.
//!
//! The generated clients make ordinary calls on it. [`CallChannel::unary`] can also multiplex a call; see `multiplexer.rs`.

mod backoff;
mod multiplexer;
mod stream;
mod stream_set;
mod stream_task;

use std::{
    sync::{Arc, Mutex, PoisonError},
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use http_body_util::BodyExt;
use prost::Message;
use tenure_proto::{
    capabilities,
    codec::SmallCodec,
    leases::{Call, CallMetadata, CallWait},
    multiplex,
};
use tonic::{
    Status,
    body::Body,
    client::Grpc,
    codegen::{
        BoxFuture, Service,
        http::{HeaderName, HeaderValue, Request, Response, StatusCode, uri::PathAndQuery},
    },
    transport::{self, Channel},
};
use tower::ServiceExt;

use self::stream::{CALL_OVERHEAD_BYTES, NewCall};
use super::{MESSAGE_BYTES_MAX, activity::Activity, client_channel::Token, write_id::WriteId};
use crate::clock::Moment;

pub(super) use self::{backoff::Backoff, multiplexer::Multiplexer, stream::STREAM_SILENCE_MAX};

/// Larger requests gain little from a stream.
const MULTIPLEXED_BYTES_MAX: usize = 4 << 10;

/// What this client supports; see [`capabilities`]. Each renewal through `tenure.v1` must therefore check the field `refused` of its response.
static CAPABILITIES: HeaderValue = HeaderValue::from_static("fail-fast,refused-renewals,lock-wait");
static CAPABILITIES_HEADER: HeaderName = HeaderName::from_static(capabilities::HEADER);
static TRUE: HeaderValue = HeaderValue::from_static("true");

#[derive(Debug, Clone)]
pub(crate) struct CallChannel {
    shared: Arc<Shared>,
    pub(super) token: Option<Arc<Token>>,
    /// The value of `grpc-timeout`.
    timeout_seconds: Option<u64>,
    /// Asks a member whose disk does not keep up to refuse the request, so that another member gets it.
    pub(super) fails_over: bool,
    pub(super) is_release: bool,
    pub(super) write_id: Option<Arc<WriteId>>,
    pub(super) activity: Option<Arc<Activity>>,
    /// Another attempt of this call may have been applied, or may be applied later.
    pub(crate) is_repeat: bool,
    /// Only an attempt that may be multiplexed has it.
    pub(super) multiplexer: Option<Arc<Multiplexer>>,
}

#[derive(Debug)]
struct Shared {
    /// Each clone allocates, so only ordinary calls make one.
    channel: Channel,
    /// When something last arrived on the connection.
    heard_at: Arc<Mutex<Moment>>,
}

impl CallChannel {
    pub(super) fn new(channel: Channel) -> CallChannel {
        CallChannel {
            shared: Arc::new(Shared { channel, heard_at: Arc::new(Mutex::new(Moment::now())) }),
            token: None,
            timeout_seconds: None,
            fails_over: false,
            is_release: false,
            write_id: None,
            activity: None,
            is_repeat: false,
            multiplexer: None,
        }
    }

    /// Tells the server that the client waits for this long, unless it is 0. It adds over a second, so that the client's own timer ends
    /// the request.
    pub(super) fn waiting_for(mut self, timeout: Duration) -> CallChannel {
        /// The header has at most eight digits.
        const SECONDS_MAX: u64 = 99_999_999;
        self.timeout_seconds =
            (!timeout.is_zero()).then(|| timeout.as_secs().saturating_add(2).min(SECONDS_MAX));
        self
    }

    /// For how long nothing has arrived on the connection.
    pub(super) fn idle(&self) -> Duration {
        self.shared.heard_at.lock().unwrap_or_else(PoisonError::into_inner).until(Moment::now())
    }

    /// The response to a request that is sent now is no older than this. A write with an ID may get the response to its first attempt.
    pub(crate) fn sent_at(&self) -> Moment {
        self.write_id.as_ref().map_or_else(Moment::now, |id| id.created_at)
    }

    /// Calls one of the [`multiplex::METHODS`], on a stream if possible.
    pub(crate) async fn unary<Q, R>(
        self,
        method: &'static str,
        request: &Q,
    ) -> Result<tonic::Response<R>, Status>
    where
        Q: Message + Clone + 'static,
        R: Message + Default + 'static,
    {
        if let Some(result) = self.multiplexed(method, request, None).await {
            return result;
        }
        // Boxed, because multiplexed calls do not need this large future.
        Box::pin(async move {
            let mut grpc = Grpc::new(self).max_decoding_message_size(MESSAGE_BYTES_MAX);
            let request = tonic::Request::new(request.clone());
            grpc.unary(request, PathAndQuery::from_static(method), SmallCodec::default()).await
        })
        .await
    }

    /// `None` if the server has not started the call, and never will.
    pub(super) async fn multiplexed<R: Message + Default>(
        &self,
        method: &'static str,
        request: &impl Message,
        wait_for: Option<CallWait>,
    ) -> Option<Result<tonic::Response<R>, Status>> {
        debug_assert!(multiplex::METHODS.contains(&method), "{method} cannot be multiplexed");
        let multiplexer =
            self.multiplexer.as_ref().filter(|_| request.encoded_len() <= MULTIPLEXED_BYTES_MAX)?;
        let reply = multiplexer.call(|| self.new_call(method, request.encode_to_vec(), wait_for)).await?;
        Some(reply.and_then(|response| {
            let (metadata, encoded, extensions) = response.into_parts();
            let message = R::decode(encoded).map_err(|error| Status::internal(error.to_string()))?;
            Ok(tonic::Response::from_parts(metadata, message, extensions))
        }))
    }

    /// `None` if it fits no message, for example because of a long token.
    fn new_call(
        &self,
        method: &'static str,
        request: Vec<u8>,
        wait_for: Option<CallWait>,
    ) -> Option<NewCall> {
        let metadata = self.metadata().map(|(name, value)| CallMetadata {
            name: name.into(),
            value: Bytes::copy_from_slice(value.as_bytes()),
        });
        let call = Call {
            id: 0,
            method: method.into(),
            request: request.into(),
            timeout_ms: self.timeout_seconds.unwrap_or(0) * 1000,
            metadata: metadata.collect(),
            wait_for,
        };
        let size = call.encoded_len() + CALL_OVERHEAD_BYTES;
        let new = NewCall { call, size, activity: self.activity.clone() };
        (size <= multiplex::MESSAGE_BYTES_MAX).then_some(new)
    }

    /// The headers that differ between calls. Each must be in [`multiplex::METADATA`].
    fn metadata(&self) -> impl Iterator<Item = (&'static str, &HeaderValue)> {
        [
            self.token.as_deref().map(Token::header),
            self.write_id.as_deref().map(WriteId::header),
            self.fails_over.then_some(("tenure-failover", &TRUE)),
            self.is_release.then_some(("tenure-release", &TRUE)),
        ]
        .into_iter()
        .flatten()
    }
}

impl Service<Request<Body>> for CallChannel {
    type Response = Response<Body>;
    type Error = transport::Error;
    type Future = BoxFuture<Response<Body>, transport::Error>;

    /// The future of each call waits until the connection is ready.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), transport::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        request.headers_mut().insert(&CAPABILITIES_HEADER, CAPABILITIES.clone());
        for (name, value) in self.metadata() {
            request.headers_mut().insert(name, value.clone());
        }
        if let Some(seconds) = self.timeout_seconds {
            let value = format!("{seconds}S").try_into().expect("digits and a letter");
            request.headers_mut().insert("grpc-timeout", value);
        }
        if let Some(activity) = self.activity.clone() {
            request = request.map(|body| observed(body, move |bytes| activity.note_sent(bytes)));
        }
        let response = self.shared.channel.clone().oneshot(request);
        let heard_at = Arc::clone(&self.shared.heard_at);
        let activity = self.activity.clone();
        let hear = move || *heard_at.lock().unwrap_or_else(PoisonError::into_inner) = Moment::now();
        Box::pin(async move {
            let mut response = response.await?;
            hear();
            // A proxy has lost its server. tonic reports that as `UNAVAILABLE`, unless it first fails to decode the error page.
            if matches!(response.status().as_u16(), 500 | 502..=504) {
                // Some proxies use 500, which tonic reports as `UNKNOWN`.
                *response.status_mut() = response.status().max(StatusCode::BAD_GATEWAY);
                return Ok(response.map(|_| Body::empty()));
            }
            let note = move |_| {
                hear();
                if let Some(activity) = &activity {
                    activity.note_received();
                }
            };
            Ok(response.map(|body| observed(body, note)))
        })
    }
}

/// Calls `note` with the size of each frame.
fn observed(body: Body, note: impl Fn(usize) + Send + 'static) -> Body {
    Body::new(body.map_frame(move |frame| {
        note(frame.data_ref().map_or(0, Bytes::len));
        frame
    }))
}
