//! The gRPC channel that all calls of this crate use. It adds the request headers, such as the token, the timeout and the client's
//! capabilities. It also records when data arrives, so that the client can detect stalled calls and idle connections.

use std::{
    sync::{Arc, Mutex, PoisonError},
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use http_body_util::BodyExt;
use tenure_proto::capabilities;
use tonic::{
    body::Body,
    codegen::{
        BoxFuture, Service,
        http::{HeaderName, HeaderValue, Request, Response, StatusCode},
    },
    transport::{self, Channel},
};

use super::{activity::Activity, client_channel::Token, write_id::WriteId};
use crate::clock::Moment;

/// What this client supports; see [`capabilities`]. Each renewal through `tenure.v1` must therefore check the field `refused` of its response.
static CAPABILITIES: HeaderValue = HeaderValue::from_static("fail-fast,refused-renewals");
static CAPABILITIES_HEADER: HeaderName = HeaderName::from_static(capabilities::HEADER);

#[derive(Debug, Clone)]
pub(crate) struct CallChannel {
    channel: Channel,
    /// When something last arrived on the connection. All clones share it.
    heard_at: Arc<Mutex<Moment>>,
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
}

impl CallChannel {
    pub(super) fn new(channel: Channel) -> CallChannel {
        CallChannel {
            channel,
            heard_at: Arc::new(Mutex::new(Moment::now())),
            token: None,
            timeout_seconds: None,
            fails_over: false,
            is_release: false,
            write_id: None,
            activity: None,
            is_repeat: false,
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
        self.heard_at.lock().unwrap_or_else(PoisonError::into_inner).until(Moment::now())
    }

    /// The response to a request that is sent now is no older than this. A write with an ID may get the response to its first attempt.
    pub(crate) fn sent_at(&self) -> Moment {
        self.write_id.as_ref().map_or_else(Moment::now, |id| id.created_at)
    }
}

impl Service<Request<Body>> for CallChannel {
    type Response = Response<Body>;
    type Error = transport::Error;
    type Future = BoxFuture<Response<Body>, transport::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), transport::Error>> {
        self.channel.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        request.headers_mut().insert(&CAPABILITIES_HEADER, CAPABILITIES.clone());
        if let Some(token) = &self.token {
            token.add_to(&mut request);
        }
        if let Some(id) = &self.write_id {
            id.add_to(request.headers_mut());
        }
        if let Some(seconds) = self.timeout_seconds {
            let value = format!("{seconds}S").try_into().expect("digits and a letter");
            request.headers_mut().insert("grpc-timeout", value);
        }
        if self.fails_over {
            request.headers_mut().insert("tenure-failover", HeaderValue::from_static("true"));
        }
        if self.is_release {
            request.headers_mut().insert("tenure-release", HeaderValue::from_static("true"));
        }
        if let Some(activity) = self.activity.clone() {
            request = request.map(|body| observed(body, move |bytes| activity.note_sent(bytes)));
        }
        let response = self.channel.call(request);
        let heard_at = Arc::clone(&self.heard_at);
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
