//! HTTP pages on the same ports as gRPC: version, health, metrics and the JSON gateway. This file also separates gRPC calls from other requests.

use std::convert::Infallible;
use std::fmt::Write;
use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::header::{self, HeaderName, HeaderValue};
use hyper::{Method, Request, Response, StatusCode, Version};
use tenure_replica::effect::{Failure, Status};
use tenure_replica::input::Consistency;

use self::gateway::Gateway;
use crate::calls::caller::Connection;
use crate::calls::decode_budget::DecodeBudget;
use crate::calls::request_memory::RequestMemory;
use crate::calls::response_memory::{Reading, ResponseMemory};
use crate::calls::services::Services;
use crate::calls::{self, Dispatcher, Sent};
use crate::client_memory::{Account, ClientMemory};
use crate::config::identity::{ETCD_CLUSTER_VERSION, ETCD_VERSION};
use crate::driver::handle::Handle;
use crate::renewals::idleness::ConnectionAnswered;
use crate::renewals::renewers::ClientAddress;
use crate::telemetry::audit::Audit;
use crate::telemetry::metrics::Metrics;
use crate::tls::{CertifiedName, ClientCertificate, Tls};

pub(crate) mod gateway;
mod health;

/// Maximum time that a scrape of the metrics waits for the replica.
const SCRAPE_WAIT: Duration = Duration::from_secs(1);

/// Maximum size of the headers of an HTTP/1.1 request, and of the buffer for its body.
pub(crate) const HTTP1_BUFFER_BYTES: usize = 64 << 10;

/// The state for HTTP requests. All connections share it.
pub(crate) struct Http {
    /// `/metrics` reports when the certificates of these listeners expire.
    pub(crate) tls: Vec<Arc<Tls>>,
    pub(crate) handle: Handle,
    pub(crate) audit: Arc<Audit>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) client_memory: Arc<ClientMemory>,
    pub(crate) request_memory: Arc<RequestMemory>,
    pub(crate) response_memory: Arc<ResponseMemory>,
    /// Maximum duration of a health check.
    pub(crate) request_timeout: Duration,
    pub(crate) cors: Vec<String>,
    pub(crate) host_whitelist: Vec<String>,
    pub(crate) started: Instant,
}

/// Handles the requests of one listener, gRPC or not.
#[derive(Clone)]
pub(crate) struct Router {
    /// `None` if only metrics and health are served.
    api: Option<Api>,
    http: Arc<Http>,
    decode_budget: DecodeBudget,
}

/// The API, as one connection uses it.
#[derive(Clone)]
struct Api {
    dispatcher: Dispatcher,
    gateway: Option<Gateway>,
    answered: ConnectionAnswered,
    /// Who the client is, if its certificate says so.
    name: Option<CertifiedName>,
}

impl Router {
    pub(crate) fn new(services: Services, gateway: Option<Gateway>, http: Arc<Http>) -> Router {
        Router { api: Some(Api::new(services, gateway, &http)), http, decode_budget: DecodeBudget::default() }
    }

    /// For `--listen-metrics-urls`.
    pub(crate) fn metrics_only(http: Arc<Http>) -> Router {
        Router { api: None, http, decode_budget: DecodeBudget::default() }
    }

    /// A copy with its own decode budget, for another serving thread.
    pub(crate) fn for_thread(&self) -> Router {
        Router { decode_budget: DecodeBudget::default(), ..self.clone() }
    }

    /// The same for one connection.
    pub(crate) fn on(
        &self,
        reading: Arc<Reading>,
        client: Option<SocketAddr>,
        certificate: Option<ClientCertificate>,
    ) -> Router {
        let label = certificate.as_ref().map(|certificate| Arc::clone(&certificate.label));
        let connection = Arc::new(Connection::new(
            client,
            label,
            Arc::clone(&self.http.audit),
            self.decode_budget.clone(),
        ));
        let api = self.api.clone().map(|api| Api {
            dispatcher: Dispatcher { reading, connection, ..api.dispatcher },
            answered: ConnectionAnswered::default(),
            name: certificate.and_then(|certificate| certificate.common_name),
            ..api
        });
        Router { api, http: self.http.clone(), decode_budget: self.decode_budget.clone() }
    }

    pub(crate) fn connection(&self) -> Option<Arc<Connection>> {
        Some(Arc::clone(&self.api.as_ref()?.dispatcher.connection))
    }

    pub(crate) fn client_memory(&self) -> &Arc<ClientMemory> {
        &self.http.client_memory
    }

    /// Sets who pays for the watches and multiplexed calls of this connection.
    pub(crate) fn charge_to(&self, account: &Arc<Account>) {
        if let Some(api) = &self.api {
            api.dispatcher.connection.charge_to(account);
        }
    }
}

impl hyper::service::Service<Request<Incoming>> for Router {
    type Response = Response<RouterBody>;
    type Error = Infallible;
    type Future = Answering;

    /// gRPC calls take a short path: after a look at the headers, their service handles them.
    fn call(&self, request: Request<Incoming>) -> Answering {
        if let Some(api) = &self.api
            && is_grpc(&request)
            && self.http.foreign_origin(&request).is_none()
        {
            return Answering::Grpc(api.call(request));
        }
        let Router { api, http, .. } = self.clone();
        Answering::Http(Box::pin(async move { http.answer(api, request).await }))
    }
}

impl Api {
    fn new(services: Services, gateway: Option<Gateway>, http: &Http) -> Api {
        let dispatcher = Dispatcher {
            services,
            metrics: Arc::clone(&http.metrics),
            request_memory: Arc::clone(&http.request_memory),
            reading: Arc::default(),
            connection: Arc::default(),
        };
        Api { dispatcher, gateway, answered: ConnectionAnswered::default(), name: None }
    }

    /// Makes a gRPC call on behalf of the client.
    fn call<B>(&self, mut request: Request<B>) -> calls::Calling
    where
        B: Body<Data = Bytes> + Unpin + Send + 'static,
        B::Error: Into<tonic::codegen::StdError>,
    {
        // Other calls do not need these, and an extension costs an allocation.
        if request.uri().path().ends_with("KeepAlive") {
            request.extensions_mut().insert(self.answered.clone());
            if let Some(address) = self.dispatcher.connection.address() {
                request.extensions_mut().insert(ClientAddress(address));
            }
        }
        if let Some(name) = &self.name {
            request.extensions_mut().insert(name.clone());
        }
        self.dispatcher.call(request)
    }
}

fn is_grpc<B>(request: &Request<B>) -> bool {
    let content = request.headers().get(header::CONTENT_TYPE);
    request.version() == Version::HTTP_2
        && content.is_some_and(|content| content.as_bytes().starts_with(b"application/grpc"))
}

pub(crate) enum Answering {
    Grpc(calls::Calling),
    Http(Pin<Box<dyn Future<Output = Response<RouterBody>> + Send>>),
}

impl Answering {
    /// Answers with an error, in the protocol of the request.
    pub(crate) fn refusal(request: Request<Incoming>, status: &tonic::Status) -> Answering {
        let response = if is_grpc(&request) { grpc_error(status) } else { gateway::refuse(request, status) };
        Answering::Http(Box::pin(std::future::ready(response)))
    }
}

impl Future for Answering {
    type Output = Result<Response<RouterBody>, Infallible>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match self.get_mut() {
            Answering::Grpc(calling) => {
                Pin::new(calling).poll(cx).map_ok(|response| response.map(RouterBody::Grpc))
            }
            Answering::Http(answer) => answer.as_mut().poll(cx).map(Ok),
        }
    }
}

/// The body of any response.
pub(crate) enum RouterBody {
    Grpc(Sent),
    Plain(Full<Bytes>),
    Chunks(gateway::Chunks),
}

impl Body for RouterBody {
    type Data = Bytes;
    type Error = tonic::codegen::StdError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        match self.get_mut() {
            RouterBody::Grpc(body) => Pin::new(body).poll_frame(cx).map_err(Into::into),
            RouterBody::Plain(body) => Pin::new(body).poll_frame(cx).map_err(|never| match never {}),
            RouterBody::Chunks(body) => Pin::new(body).poll_frame(cx).map_err(Into::into),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            RouterBody::Grpc(body) => body.is_end_stream(),
            RouterBody::Plain(body) => body.is_end_stream(),
            RouterBody::Chunks(_) => false,
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            RouterBody::Grpc(body) => body.size_hint(),
            RouterBody::Plain(body) => body.size_hint(),
            RouterBody::Chunks(_) => SizeHint::default(),
        }
    }
}

const TEXT: &str = "text/plain; charset=utf-8";
const JSON: &str = "application/json";
const GRPC: &str = "application/grpc";
const EXPOSITION: &str = "text/plain; version=0.0.4; charset=utf-8";

fn plain(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> Response<RouterBody> {
    with_type(status, content_type, RouterBody::Plain(Full::new(body.into())))
}

fn grpc_error(status: &tonic::Status) -> Response<RouterBody> {
    let mut response = plain(StatusCode::OK, GRPC, "");
    status.add_header(response.headers_mut()).expect("a text without metadata is encoded");
    response
}

fn with_type(status: StatusCode, content_type: &'static str, body: RouterBody) -> Response<RouterBody> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

impl Http {
    async fn answer<B>(&self, api: Option<Api>, request: Request<B>) -> Response<RouterBody>
    where
        B: Body<Data = Bytes> + Unpin + Send + 'static,
        B::Error: Send,
    {
        let cors = self.cors_headers(&request);
        // With HTTP/1.1, hyper adds it.
        let lacks_date = request.version() == Version::HTTP_2;
        let header_bytes: usize =
            request.headers().iter().map(|(name, value)| name.as_str().len() + value.len()).sum();
        let mut response = match self.refused(&request) {
            // hyper applies its limit only to incomplete headers, and a single read can exceed it.
            _ if header_bytes > HTTP1_BUFFER_BYTES => {
                plain(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, TEXT, "")
            }
            Some(refused) => refused,
            // Browsers ask this before a request, and HAProxy uses it as its default health check.
            None if request.method() == Method::OPTIONS => plain(StatusCode::OK, TEXT, ""),
            None => self.page(api, request).await,
        };
        for (name, value) in cors {
            response.headers_mut().insert(name, value);
        }
        if lacks_date {
            let date = httpdate::fmt_http_date(SystemTime::now());
            response.headers_mut().insert(header::DATE, date.try_into().expect("a date is ASCII"));
        }
        response
    }

    /// The origin of the web page that sends this request, if that origin is not allowed. Without this check, any page that somebody opens
    /// could reach a server that their browser can reach. A page can give its own host name the address of the server, so requests to the
    /// origin of the page are no exception.
    fn foreign_origin<'r, B>(&self, request: &'r Request<B>) -> Option<&'r HeaderValue> {
        let is_allowed = |origin: &HeaderValue| {
            self.cors.iter().any(|allowed| allowed == "*" || allowed.as_bytes() == origin.as_bytes())
        };
        request.headers().get(header::ORIGIN).filter(|origin| !is_allowed(origin))
    }

    /// Refuses web pages of other origins, and unknown host names. This protects against CSRF and DNS rebinding.
    fn refused<B>(&self, request: &Request<B>) -> Option<Response<RouterBody>> {
        if let Some(origin) = self.foreign_origin(request) {
            let text = format!("--cors does not allow requests from the origin {origin:?}\n");
            if !is_grpc(request) {
                return Some(plain(StatusCode::FORBIDDEN, TEXT, text));
            }
            return Some(grpc_error(&tonic::Status::permission_denied(text.trim_end())));
        }
        if self.host_whitelist.iter().any(|allowed| allowed == "*") {
            return None;
        }
        let header = request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
        let host = header.or_else(|| request.uri().host()).unwrap_or("");
        let name = host_name(host);
        let allowed = self.host_whitelist.iter().any(|allowed| allowed.eq_ignore_ascii_case(name));
        (!allowed).then(|| {
            plain(StatusCode::MISDIRECTED_REQUEST, TEXT, format!("{name:?} is not in --host-whitelist\n"))
        })
    }

    fn cors_headers<B>(&self, request: &Request<B>) -> Vec<(HeaderName, HeaderValue)> {
        let origin = request.headers().get(header::ORIGIN);
        let allowed = |wanted: &str| self.cors.iter().any(|origin| origin == wanted);
        let origin = if allowed("*") {
            HeaderValue::from_static("*")
        } else {
            match origin {
                Some(origin) if origin.to_str().is_ok_and(allowed) => origin.clone(),
                _ => return Vec::new(),
            }
        };
        vec![
            (header::ACCESS_CONTROL_ALLOW_ORIGIN, origin),
            (
                header::ACCESS_CONTROL_ALLOW_METHODS,
                HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE"),
            ),
            (
                header::ACCESS_CONTROL_ALLOW_HEADERS,
                HeaderValue::from_static("accept, content-type, authorization"),
            ),
        ]
    }

    async fn page<B>(&self, api: Option<Api>, request: Request<B>) -> Response<RouterBody>
    where
        B: Body<Data = Bytes> + Unpin + Send + 'static,
        B::Error: Send,
    {
        // Clients send two slashes if their endpoint ends with one.
        let path = request.uri().path();
        let path = if path.starts_with("//") { &path[1..] } else { path };
        if let Some(api @ Api { gateway: Some(gateway), .. }) = &api
            && let Some(route) = gateway::route(path)
        {
            return gateway.answer(self, api, route, request).await;
        }
        let query = request.uri().query().unwrap_or("");
        let known = matches!(path, "/version" | "/health" | "/metrics" | "/debug/vars")
            || health::is_probe(path)
            || api.is_none();
        // As on etcd, only the metrics support HEAD.
        if path == "/metrics" && request.method() == Method::HEAD {
            return plain(StatusCode::OK, EXPOSITION, "");
        }
        if known && request.method() != Method::GET {
            let mut response = plain(StatusCode::METHOD_NOT_ALLOWED, TEXT, "Method Not Allowed\n");
            response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET"));
            return response;
        }
        match path {
            "/health" => self.health(query).await,
            "/metrics" => self.scrape().await,
            path if health::is_probe(path) => self.probe(path, query).await,
            "/version" if api.is_some() => self.version(),
            "/debug/vars" if api.is_some() => self.variables(),
            _ => gateway::not_found(path),
        }
    }

    fn version(&self) -> Response<RouterBody> {
        let body = format!(
            r#"{{"etcdserver":"{ETCD_VERSION}","etcdcluster":"{ETCD_CLUSTER_VERSION}","storage":"{ETCD_CLUSTER_VERSION}"}}"#
        );
        plain(StatusCode::OK, JSON, body)
    }

    /// The page `/debug/vars`, where some users look first. It has neither the command line nor any data of the state.
    fn variables(&self) -> Response<RouterBody> {
        let tenure = env!("CARGO_PKG_VERSION");
        let uptime = self.started.elapsed().as_secs();
        let mut body = String::new();
        let _ = write!(
            body,
            "{{\n\"tenure.version\": \"{tenure}\",\n\"etcd.version\": \"{ETCD_VERSION}\",\n\"uptime_seconds\": {uptime}\n}}\n"
        );
        plain(StatusCode::OK, JSON, body)
    }

    async fn scrape(&self) -> Response<RouterBody> {
        let status = self.status(SCRAPE_WAIT).await.ok();
        let expiries: Vec<_> = self.tls.iter().flat_map(|tls| tls.expiries()).collect();
        plain(StatusCode::OK, EXPOSITION, self.metrics.render(status.as_deref(), &expiries))
    }

    async fn status(&self, wait: Duration) -> Result<Box<Status>, Failure> {
        match tokio::time::timeout(wait, self.handle.status()).await {
            Ok(answered) => answered.map(|(_, status)| status),
            Err(_) => Err(Failure::TimedOut),
        }
    }

    /// Whether this member can serve reads with this consistency.
    async fn readable(&self, consistency: Consistency) -> Result<(), Failure> {
        match tokio::time::timeout(self.request_timeout, self.handle.barrier(consistency)).await {
            Ok(answered) => answered.map(|_| ()),
            Err(_) => Err(Failure::TimedOut),
        }
    }
}

/// For the fuzz targets: parses a query like a health check.
pub(crate) fn health_parameters(query: &str) {
    health::parameters(query, "exclude").for_each(drop);
}

/// Removes the port, and the brackets of an IPv6 address.
pub(crate) fn host_name(host: &str) -> &str {
    match host.strip_prefix('[') {
        Some(bracketed) => bracketed.split(']').next().unwrap_or(bracketed),
        None => host.rsplit_once(':').map_or(host, |(name, _)| name),
    }
}

#[cfg(test)]
mod tests;
