//! A proxy like nginx's `grpc_pass`. It sends each call to the next member, on a new connection, and never notices that one is silent.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode, client, server};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::DuplexStream;
use tokio::net::UnixStream;
use tokio::sync::mpsc;
use tonic::body::Body;

/// What a proxy does with streams of `Calls.Multiplex`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MultiplexRoute {
    /// The member then refuses it.
    Passes,
    /// Responds with an error page.
    Missing,
    /// Never responds.
    Silent,
}

pub(crate) struct GrpcProxy {
    endpoints: Vec<String>,
    dropped_headers: &'static [&'static str],
    multiplex_route: MultiplexRoute,
    call_count: AtomicUsize,
}

impl GrpcProxy {
    pub(crate) fn new(
        endpoints: Vec<String>,
        dropped_headers: &'static [&'static str],
        multiplex_route: MultiplexRoute,
    ) -> Arc<GrpcProxy> {
        Arc::new(GrpcProxy { endpoints, dropped_headers, multiplex_route, call_count: AtomicUsize::new(0) })
    }

    pub(crate) async fn serve(
        self: Arc<Self>,
        mut connections: mpsc::UnboundedReceiver<(String, DuplexStream)>,
    ) {
        while let Some((_, connection)) = connections.recv().await {
            let proxy = Arc::clone(&self);
            let service = service_fn(move |request| {
                let proxy = Arc::clone(&proxy);
                async move {
                    Ok::<_, Infallible>(proxy.forward(request).await.unwrap_or_else(|| proxy.error_page()))
                }
            });
            let http = server::conn::http2::Builder::new(TokioExecutor::new());
            tokio::spawn(http.serve_connection(TokioIo::new(connection), service));
        }
    }

    async fn forward(&self, mut request: Request<Incoming>) -> Option<Response<Body>> {
        if request.uri().path() == "/tenure.v1.Calls/Multiplex" {
            tracing::info!(route = ?self.multiplex_route, "a stream of calls opens");
            match self.multiplex_route {
                MultiplexRoute::Passes => {}
                MultiplexRoute::Missing => return None,
                MultiplexRoute::Silent => std::future::pending().await,
            }
        }
        for name in self.dropped_headers {
            request.headers_mut().remove(*name);
        }
        let endpoint =
            &self.endpoints[self.call_count.fetch_add(1, Ordering::Relaxed) % self.endpoints.len()];
        let socket = TokioIo::new(UnixStream::connect(endpoint.trim_start_matches("unix://")).await.ok()?);
        let (mut member, connection) =
            client::conn::http2::handshake(TokioExecutor::new(), socket).await.ok()?;
        tokio::spawn(connection);
        Some(member.send_request(request).await.ok()?.map(Body::new))
    }

    /// Real proxies differ in their status.
    fn error_page(&self) -> Response<Body> {
        let statuses = [StatusCode::BAD_GATEWAY, StatusCode::INTERNAL_SERVER_ERROR];
        let status = statuses[self.call_count.load(Ordering::Relaxed) % statuses.len()];
        let mut response = Response::new(Body::new(format!("<html>{status}</html>")));
        *response.status_mut() = status;
        response
    }
}
