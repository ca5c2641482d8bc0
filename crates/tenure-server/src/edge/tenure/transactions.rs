//! Transactions on a stream. Each message becomes a call of `KV.Txn`, so logins, limits, metrics and the audit log need no code here. The
//! stream itself is not counted.

use std::pin::Pin;

use bytes::Bytes;
use futures_util::stream;
use http_body::Frame;
use http_body_util::{BodyExt, Full};
use tenure_proto::etcdserverpb::TxnResponse;
use tenure_proto::leases as pb;
use tenure_proto::leases::transactions_server::{self, TransactionsServer};
use tonic::codec::CompressionEncoding;
use tonic::codegen::{BoxStream, http};
use tonic::{Code, Request, Response, Status, Streaming};

use super::key_wait::KeyWait;
use crate::calls::{Dispatcher, Sent, request_memory};
use crate::edge::{Context, encoded_body, errors, large};

const TXN: &str = "/etcdserverpb.KV/Txn";
/// This metadata is about the stream, not about its transactions.
const OF_STREAM: [&str; 2] = ["grpc-encoding", "hasleader"];
/// Larger messages would have to count towards the memory for requests.
const MESSAGE_BYTES_MAX: usize = request_memory::FREE_BYTES as usize;

pub(crate) struct Transactions {
    ctx: Context,
}

impl Transactions {
    pub(crate) fn server(ctx: Context) -> TransactionsServer<Transactions> {
        TransactionsServer::new(Transactions { ctx })
            .accept_compressed(CompressionEncoding::Gzip)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
    }
}

#[tonic::async_trait]
impl transactions_server::Transactions for Transactions {
    async fn run(
        &self,
        request: Request<Streaming<pb::RunRequest>>,
    ) -> Result<Response<BoxStream<TxnResponse>>, Status> {
        let (metadata, mut extensions, requests) = request.into_parts();
        let dispatcher = extensions.remove().expect("each call of this method gets a dispatcher");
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
    requests: Streaming<pb::RunRequest>,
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
            let pb::RunRequest { txn, wait_for } =
                self.requests.message().await?.ok_or_else(|| Status::ok(""))?;
            let txn = txn.ok_or_else(|| Status::invalid_argument("tenure: the request has no txn"))?;
            if let Some(pb::KeyChange { key, revision, timeout_ms }) = wait_for {
                KeyWait::new(key, revision, timeout_ms)?.run(&self.ctx, &self.head).await;
            }
            Ok::<_, Status>(txn)
        };
        let txn = tokio::select! {
            biased;
            () = &mut self.stopped => return Err(errors::stopped()),
            txn = due => txn?,
        };
        let body = Full::new(large::encode(&txn)?);
        // It can be much larger than its encoding, and the call may wait.
        drop(txn);
        let Ok(response) = self.dispatcher.call(http::Request::from_parts(self.head.clone(), body)).await;
        check(response.headers())?;
        Ok(response.into_body())
    }
}

/// Returns the error in the headers or trailers of a response.
fn check(headers: &http::HeaderMap) -> Result<(), Status> {
    let code = headers.get(Status::GRPC_STATUS).filter(|code| Code::from_bytes(code.as_bytes()) != Code::Ok);
    code.and_then(|_| Status::from_header_map(headers)).map_or(Ok(()), Err)
}
