//! Transactions on a stream. Each message becomes a call of `KV.Txn`, so logins, limits, metrics and the audit log need no code here. The
//! stream itself is not counted.

use std::convert::Infallible;
use std::future::ready;
use std::pin::Pin;
use std::task::{Context as TaskContext, Poll};

use bytes::Bytes;
use futures_util::stream;
use http_body::Frame;
use http_body_util::{BodyExt, Full};
use tenure_proto::codec::SmallCodec;
use tenure_proto::etcdserverpb::TxnResponse;
use tenure_proto::leases as pb;
use tonic::body::Body;
use tonic::codec::CompressionEncoding;
use tonic::codegen::{BoxFuture, BoxStream, Service, http};
use tonic::server::{Grpc, NamedService};
use tonic::{Code, Request, Response, Status, Streaming};

use super::key_wait::KeyWait;
use crate::calls::{Dispatcher, Sent, request_memory};
use crate::edge::{Context, encoded_body, errors, large};

const RUN: &str = "/tenure.v1.Transactions/Run";
const TXN: &str = "/etcdserverpb.KV/Txn";
/// This metadata is about the stream, not about its transactions.
const OF_STREAM: [&str; 2] = ["grpc-encoding", "hasleader"];
/// Larger messages would have to count towards the memory for requests.
const MESSAGE_BYTES_MAX: usize = request_memory::FREE_BYTES as usize;

/// A [`pb::RunRequest`] whose transaction is still encoded. Only its call decodes it, within the decode budget.
#[derive(prost::Message)]
struct RunRequest {
    /// Protobuf allows a message in several parts. Joining their bytes merges them.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    txn: Vec<Bytes>,
    #[prost(message, optional, tag = "2")]
    wait_for: Option<pb::KeyChange>,
}

/// The service is handwritten, because it has its own [`RunRequest`].
#[derive(Clone)]
pub(crate) struct Transactions {
    ctx: Context,
}

impl NamedService for Transactions {
    const NAME: &'static str = pb::transactions_server::SERVICE_NAME;
}

impl Service<http::Request<Body>> for Transactions {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut TaskContext<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if request.uri().path() != RUN {
            let text = format!("unknown method {}", request.uri().path());
            return Box::pin(ready(Ok(Status::unimplemented(text).into_http())));
        }
        let service = self.clone();
        let run = tower::service_fn(move |request| ready(service.run(request)));
        let mut grpc = Grpc::new(SmallCodec::default())
            .accept_compressed(CompressionEncoding::Gzip)
            .max_decoding_message_size(MESSAGE_BYTES_MAX);
        Box::pin(async move { Ok(grpc.streaming(run, request).await) })
    }
}

impl Transactions {
    pub(crate) fn new(ctx: Context) -> Transactions {
        Transactions { ctx }
    }

    fn run(
        &self,
        request: Request<Streaming<RunRequest>>,
    ) -> Result<Response<BoxStream<TxnResponse>>, Status> {
        let (metadata, mut extensions, requests) = request.into_parts();
        let dispatcher: Dispatcher = extensions.remove().expect("each call of this method gets a dispatcher");
        dispatcher.connection.require_direct()?;
        let (mut head, ()) = http::Request::default().into_parts();
        head.uri = http::Uri::from_static(TXN);
        head.headers = metadata.into_headers();
        head.extensions = extensions;
        for name in OF_STREAM {
            head.headers.remove(name);
        }
        let ctx = self.ctx.clone();
        let stopped = self.ctx.stopped();
        let running = Box::new(Running { ctx, stopped, dispatcher, head, requests, response: None });
        let data =
            stream::try_unfold(running, async |mut running| Ok(Some((running.next().await?, running))));
        Ok(encoded_body::respond(encoded_body::of(data)))
    }
}

/// One stream.
struct Running {
    ctx: Context,
    stopped: Pin<Box<dyn Future<Output = ()> + Send + Sync>>,
    dispatcher: Dispatcher,
    /// What all its calls have in common.
    head: http::request::Parts,
    requests: Streaming<RunRequest>,
    /// The rest of the current response.
    response: Option<Sent>,
}

impl Running {
    /// Returns the next bytes of a response, or the status that ends the stream.
    async fn next(&mut self) -> Result<Bytes, Status> {
        loop {
            let Some(response) = &mut self.response else {
                self.response = Some(self.call().await?);
                continue;
            };
            match response.frame().await.transpose()?.map(Frame::into_data) {
                Some(Ok(data)) => return Ok(data),
                Some(Err(frame)) => frame.trailers_ref().map_or(Ok(()), check)?,
                None => self.response = None,
            }
        }
    }

    async fn call(&mut self) -> Result<Sent, Status> {
        let due = async {
            let RunRequest { txn, wait_for } =
                self.requests.message().await?.ok_or_else(|| Status::ok(""))?;
            let body = body_of(txn)?;
            if let Some(pb::KeyChange { key, revision, timeout_ms }) = wait_for {
                KeyWait::new(key, revision, timeout_ms)?.run(&self.ctx, &self.head).await;
            }
            Ok::<_, Status>(body)
        };
        let body = tokio::select! {
            biased;
            () = &mut self.stopped => return Err(errors::stopped()),
            body = due => body?,
        };
        let Ok(response) = self.dispatcher.call(http::Request::from_parts(self.head.clone(), body)).await;
        check(response.headers())?;
        Ok(response.into_body())
    }
}

/// The body of the call for a transaction.
fn body_of(parts: Vec<Bytes>) -> Result<Full<Bytes>, Status> {
    if parts.is_empty() {
        return Err(Status::invalid_argument("tenure: the request has no txn"));
    }
    let len = parts.iter().map(Bytes::len).sum();
    let mut body = Vec::with_capacity(large::PREFIX_BYTES + len);
    body.extend(large::prefix(len)?);
    for part in parts {
        body.extend_from_slice(&part);
    }
    Ok(body.into())
}

/// Returns the error in the headers or trailers of a response.
fn check(headers: &http::HeaderMap) -> Result<(), Status> {
    let code = headers.get(Status::GRPC_STATUS).filter(|code| Code::from_bytes(code.as_bytes()) != Code::Ok);
    code.and_then(|_| Status::from_header_map(headers)).map_or(Ok(()), Err)
}
