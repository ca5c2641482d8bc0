//! The middleware around each gRPC service. Before a call, it authenticates the client, applies the rate limit, and checks metadata
//! such as `grpc-timeout` and `hasleader`. It also rewrites tonic's own errors, such as for oversized messages, into those of etcd.

use std::convert::Infallible;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};
use std::time::Duration;

use futures_util::FutureExt as _;
use tenure_replica::Lag;
use tenure_replica::input::ClientTimeout;
use tenure_state::ids::Nanos;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::NamedService;
use tonic::{Code, Status};

use super::admission::admit;
use super::errors::{self, Invalid};
use super::leader::{self, Loss, UntilLeaderLoss};
use super::{Context, MESSAGE_OVERHEAD_BYTES, encoded_body, lag, large, logout, permission, write_id};
use crate::calls::CLIENT_VERSION;
use crate::calls::caller::Caller;
use crate::calls::deadline::Deadline;
use crate::driver::handle::{self, Handle};
use crate::driver::leaderless::Leaderless;
use crate::driver::logins::Login;
use crate::driver::published_status::PublishedStatus;
use crate::edge::capabilities;

/// The request timeout is longer than this. So the replica need not know a shorter timeout of a client.
const SHORT_TIMEOUT: Duration = Duration::from_secs(5);
/// With the value `true`, the call is refused if there has been no leader for an election timeout, and a stream ends after three.
static REQUIRE_LEADER: http::HeaderName = http::HeaderName::from_static("hasleader");
/// With the value `true`, the call is refused if this member is left behind. Other calls are accepted until it is stuck, because their
/// client may know no other member.
static FAILOVER: http::HeaderName = http::HeaderName::from_static("tenure-failover");

/// The only methods that a learner serves. `Range` must also be serializable, which the KV service checks.
const LEARNERS_SERVE: [&str; 5] = [
    "/etcdserverpb.KV/Range",
    "/tenure.v1.Clients/List",
    "/tenure.v1.Upgrades/Status",
    "/etcdserverpb.Maintenance/Status",
    "/etcdserverpb.Maintenance/Snapshot",
];

/// A service with these checks.
#[derive(Clone)]
pub(super) struct Gate<S> {
    /// For clients who have not logged in.
    service: S,
    /// Makes the service that acts on behalf of a user.
    make: fn(Context) -> S,
    /// Shared, because the router clones a service for each request.
    ctx: Arc<Context>,
}

impl<S> Gate<S> {
    pub(super) fn new(make: fn(Context) -> S, ctx: Arc<Context>) -> Gate<S> {
        Gate { service: make(Context::clone(&ctx)), make, ctx }
    }
}

impl<S: NamedService> NamedService for Gate<S> {
    const NAME: &'static str = S::NAME;
}

type Response = http::Response<Body>;

impl<S> Service<http::Request<Body>> for Gate<S>
where
    S: Service<http::Request<Body>, Response = Response, Error = Infallible> + Clone + Send + 'static,
    S::Future: Unpin + Send,
{
    type Response = Response;
    type Error = Infallible;
    type Future = GateFuture<S::Future>;

    fn poll_ready(&mut self, cx: &mut TaskContext<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<Body>) -> GateFuture<S::Future> {
        let is_auth_enabled = self.ctx.auth.is_enabled();
        let ctx = &self.ctx;
        let make = self.make;
        let mut serve = |request: http::Request<Body>| {
            if is_auth_enabled {
                return Ok(Serving::Later(Box::pin(serve_as_user(Arc::clone(ctx), make, request))));
            }
            admit(ctx, None, request.headers(), request.extensions())
                .map(|()| Serving::Directly(self.service.call(request)))
        };
        let method = request.uri().path();
        let headers = request.headers();
        let error_rewriter = ErrorRewriter::new(ctx, method, headers);
        let (deadline, refusal) = match Deadline::of(headers) {
            Ok(deadline) => (deadline, refusal(ctx, method, headers)),
            Err(status) => (Deadline::Never, Some(status)),
        };
        let timeout = client_timeout(ctx, deadline.timeout(), headers);
        let receipts = write_id::wants_count(headers).then(|| Arc::clone(ctx.handle.published_status()));
        let state = if refusal.is_some() {
            State::Refused(refusal)
        } else if is_stuck_watch(ctx, method) {
            State::Passed(Serving::Later(Box::pin(async { Ok(lag::refuse_watch().await.into_http()) })))
        } else if is_true(headers, &REQUIRE_LEADER) {
            let loss = leader::loss(ctx, method, error_rewriter.is_starting);
            serve(request).map_or_else(State::refused, |call| State::Led(call, Some(loss)))
        } else if lag::is_watch(method) {
            let loss: Loss = Box::pin(lag::end_of_watch(ctx, false));
            serve(request).map_or_else(State::refused, |call| State::Led(call, Some(loss)))
        } else {
            serve(request).map_or_else(State::refused, State::Passed)
        };
        GateFuture { state, timeout, deadline, error_rewriter, receipts }
    }
}

/// Does for a multiplexed call what [`Gate`] does for an ordinary one. If authentication is on, `serve` gets the handle of the user.
pub(super) async fn pass<M, F: Future<Output = Result<tonic::Response<M>, Status>>>(
    ctx: &Context,
    head: &mut http::request::Parts,
    request_bytes: usize,
    mut deadline: Deadline,
    serve: impl FnOnce(&mut http::request::Parts, Option<Handle>) -> F,
) -> Result<tonic::Response<M>, Status> {
    let error_rewriter = ErrorRewriter::new(ctx, head.uri.path(), &head.headers);
    let timeout = client_timeout(ctx, deadline.timeout(), &head.headers);
    let wants_count = write_id::wants_count(&head.headers);
    let mut serving = pin!(async {
        refusal(ctx, head.uri.path(), &head.headers).map_or(Ok(()), Err)?;
        let handle = if ctx.auth.is_enabled() {
            Some(Box::pin(permission::check(ctx, head)).await?)
        } else {
            admit(ctx, None, &head.headers, &head.extensions)?;
            None
        };
        let caller = Caller::of(&head.extensions);
        caller.wait_to_decode(request_bytes).await;
        serve(head, handle).await
    });
    let served = poll_fn(|cx| match handle::within(timeout, || serving.as_mut().poll(cx)) {
        Poll::Pending => deadline.poll(cx).map(Err),
        ready => ready,
    });
    let mut result = served.await.map_err(|status| error_rewriter.of(&status).unwrap_or(status));
    if wants_count && let Some(count) = ctx.handle.published_status().receipt_count() {
        let metadata = result.as_mut().map_or_else(Status::metadata_mut, tonic::Response::metadata_mut);
        metadata.as_mut().insert(&write_id::RECEIPT_COUNT, count.into());
    }
    result
}

/// Why this member refuses a call, whoever makes it.
fn refusal(ctx: &Context, method: &str, headers: &http::HeaderMap) -> Option<Status> {
    let is_text = |value: &http::HeaderValue| std::str::from_utf8(value.as_bytes()).is_ok();
    if let Some(misplaced) = write_id::misplaced(method, headers) {
        Some(misplaced)
    } else if ctx.members.is_learner() && !LEARNERS_SERVE.contains(&method) {
        Some(errors::learner())
    } else if headers.get(&CLIENT_VERSION).is_some_and(|version| !is_text(version)) {
        Some(Invalid::ApiVersion.into())
    } else if is_true(headers, &FAILOVER) && *ctx.lag.borrow() >= Lag::LeftBehind {
        Some(errors::left_behind())
    } else if lag::is_watch(method)
        && ctx.handle.published_status().lacks_data()
        && !is_stuck_watch(ctx, method)
    {
        Some(errors::starting())
    } else {
        // Calls are not refused during an election. It takes only some milliseconds, but clients reconnect at this moment, and would give
        // up if they were refused.
        let lacks_leader =
            is_true(headers, &REQUIRE_LEADER) && *ctx.leaderless.borrow() >= Leaderless::RefusesCalls;
        (lacks_leader && !is_stuck_watch(ctx, method)).then(errors::no_leader)
    }
}

/// Such a call is refused after a pause.
fn is_stuck_watch(ctx: &Context, method: &str) -> bool {
    lag::is_watch(method) && *ctx.lag.borrow() == Lag::Stuck
}

fn is_true(headers: &http::HeaderMap, name: &http::HeaderName) -> bool {
    headers.get(name).is_some_and(|value| value == "true")
}

fn client_timeout(ctx: &Context, sent: Option<Duration>, headers: &http::HeaderMap) -> ClientTimeout {
    match sent {
        // A write waits for the first lock after a restore only if its client waits that long.
        Some(timeout) if timeout > SHORT_TIMEOUT || ctx.handle.published_status().do_locks_wait() => {
            ClientTimeout::After(u64::try_from(timeout.as_nanos()).map_or(Nanos::MAX, Nanos))
        }
        None if capabilities::wants_fail_fast(headers) => ClientTimeout::FailFast,
        Some(_) | None => ClientTimeout::Unknown,
    }
}

/// A request that has passed the checks or was refused.
pub(super) struct GateFuture<F> {
    state: State<F>,
    /// When it has passed, the call is dropped with its unfinished work. A write that was proposed may still be applied.
    deadline: Deadline,
    timeout: ClientTimeout,
    error_rewriter: ErrorRewriter,
    /// Set if the response gets the count of receipts.
    receipts: Option<Arc<PublishedStatus>>,
}

enum State<F> {
    Refused(Option<Status>),
    Passed(Serving<F>),
    /// The response ends when this member has not followed a leader for too long.
    Led(Serving<F>, Option<Loss>),
}

impl<F> State<F> {
    fn refused(status: Status) -> State<F> {
        State::Refused(Some(status))
    }
}

/// A call of the service.
enum Serving<F> {
    Directly(F),
    /// The call waits before it is served or refused: for example, to find out who calls.
    Later(Pin<Box<dyn Future<Output = Result<Response, Infallible>> + Send>>),
}

impl<F> Future for Serving<F>
where
    F: Future<Output = Result<Response, Infallible>> + Unpin,
{
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<F::Output> {
        match &mut *self {
            Serving::Directly(call) => Pin::new(call).poll(cx),
            Serving::Later(call) => call.as_mut().poll(cx),
        }
    }
}

/// Calls a service of its own, which can do only what the user may.
async fn serve_as_user<S>(
    ctx: Arc<Context>,
    make: fn(Context) -> S,
    request: http::Request<Body>,
) -> Result<Response, Infallible>
where
    S: Service<http::Request<Body>, Response = Response, Error = Infallible>,
{
    let (parts, body) = request.into_parts();
    let (handle, login) = match authenticate(&ctx, &parts).await {
        Ok(authenticated) => authenticated,
        Err(status) => return Ok(status.into_http()),
    };
    let mut service = make(Context { handle, ..Context::clone(&ctx) });
    let response = service.call(http::Request::from_parts(parts, body)).map(|Ok(response)| response);
    Ok(match login {
        Some(login) => logout::respond(login, response).await,
        None => response.await,
    })
}

/// Returns the handle of the user, and the login if the call must end with it.
async fn authenticate(ctx: &Context, head: &http::request::Parts) -> Result<(Handle, Option<Login>), Status> {
    let settings = ctx.auth.settings();
    let handle = permission::check(ctx, head).await?;
    let Some(until) = logout::lasts_until(head.uri.path()) else { return Ok((handle, None)) };
    let login = ctx.auth.login(&handle, &head.headers, settings, until).await.map_err(errors::failure)?;
    Ok((handle, login))
}

impl<F> Future for GateFuture<F>
where
    F: Future<Output = Result<Response, Infallible>> + Unpin,
{
    type Output = Result<Response, Infallible>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<Self::Output> {
        let answered = handle::within(self.timeout, || match &mut self.state {
            State::Refused(status) => {
                let status = status.take().expect("a future is not polled after its end");
                Poll::Ready(Ok(status.into_http()))
            }
            State::Passed(service) => Pin::new(service).poll(cx).map_ok(encoded_body::unpack),
            State::Led(service, loss) => Pin::new(service).poll(cx).map_ok(|response| {
                let loss = loss.take().expect("a future is not polled after its end");
                let response = encoded_body::unpack(response);
                // A unary call has its result by now, and needs no leader to deliver it.
                if response.extensions().get::<large::Encoded>().is_some() {
                    return response;
                }
                response.map(|body| Body::new(UntilLeaderLoss::new(body, loss)))
            }),
        });
        let Poll::Ready(Ok(mut response)) = answered else {
            return self.deadline.poll(cx).map(|over| Ok(over.into_http()));
        };
        if let Some(count) = self.receipts.as_deref().and_then(PublishedStatus::receipt_count) {
            response.headers_mut().insert(&write_id::RECEIPT_COUNT, count.into());
        }
        // If an error ends a call before its first message, the response has its status as an extension.
        let better = response.extensions().get::<Status>().and_then(|status| self.error_rewriter.of(status));
        Poll::Ready(Ok(better.map_or(response, Status::into_http)))
    }
}

/// Replaces the texts of errors.
#[derive(Clone, Copy)]
pub(super) struct ErrorRewriter {
    pub(super) is_txn: bool,
    pub(super) is_starting: bool,
    pub(super) request_bytes_max: usize,
}

impl ErrorRewriter {
    fn new(ctx: &Context, method: &str, headers: &http::HeaderMap) -> ErrorRewriter {
        ErrorRewriter {
            is_txn: method.ends_with("/Txn"),
            is_starting: leader::is_spared(ctx, method, headers),
            request_bytes_max: ctx.limits.max_request_bytes,
        }
    }

    /// The error that etcd's clients need, mostly if tonic could not read a message. `None` if it is the same.
    pub(super) fn of(self, status: &Status) -> Option<Status> {
        match status.code() {
            Code::OutOfRange if status.message().contains("decoded message length too large") => {
                let max = self.request_bytes_max + MESSAGE_OVERHEAD_BYTES;
                let text = format!("grpc: received message larger than max ({max} bytes)");
                Some(Status::new(Code::ResourceExhausted, text))
            }
            Code::ResourceExhausted if status.message().contains("exceeded while decompressing message") => {
                let max = self.request_bytes_max + MESSAGE_OVERHEAD_BYTES;
                let text = format!("grpc: received message after decompression larger than max {max}");
                Some(Status::new(Code::ResourceExhausted, text))
            }
            // etcd limits the depth of a transaction by its number of operations. prost's limit is lower.
            Code::Internal if self.is_txn && status.message().contains("recursion limit reached") => {
                Some(Invalid::TooManyOps.into())
            }
            Code::Unavailable if self.is_starting && status.message() == errors::no_leader().message() => {
                Some(errors::starting())
            }
            _ => None,
        }
    }
}
