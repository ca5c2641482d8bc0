//! Transactions on a stream. Each message becomes a call of `KV.Txn`, so logins, limits, metrics and the audit log need no code here. The
//! stream itself is not counted.

use std::pin::Pin;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use futures_util::stream;
use http_body::Frame;
use http_body_util::{BodyExt, Full};
use prost::Message;
use tenure_proto::etcdserverpb::{TxnRequest, TxnResponse};
use tenure_proto::leases as pb;
use tenure_proto::leases::transactions_server::{self, TransactionsServer};
use tenure_replica::effect::WatchOutput;
use tenure_replica::input::{WatchCreate, WatchInput};
use tenure_state::key::KeyRange;

use tonic::codec::CompressionEncoding;
use tonic::codegen::{BoxStream, http};
use tonic::{Code, Request, Response, Status, Streaming};

use crate::calls::{Dispatcher, Sent, request_memory};
use crate::edge::{Context, encoded_body, errors, large};

const TXN: &str = "/etcdserverpb.KV/Txn";
/// This metadata is about the stream, not about its transactions.
const OF_STREAM: [&str; 2] = ["grpc-encoding", "hasleader"];
/// Larger messages would have to count towards the memory for requests.
const MESSAGE_BYTES_MAX: usize = request_memory::FREE_BYTES as usize;
/// Longer waits need a watch, which operators can see in `tenure top`.
const WAIT_MS_MAX: u32 = 1_000;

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
            if let Some(change) = wait_for {
                let (watch, timeout) = watch_of(change)?;
                let _ = tokio::time::timeout(timeout, changed(&self.ctx, &self.head, watch)).await;
            }
            Ok::<_, Status>(txn)
        };
        let txn = tokio::select! {
            biased;
            () = &mut self.stopped => return Err(errors::stopped()),
            txn = due => txn?,
        };
        let Ok(response) =
            self.dispatcher.call(http::Request::from_parts(self.head.clone(), encode(&txn))).await;
        check(response.headers())?;
        Ok(response.into_body())
    }
}

fn watch_of(change: pb::KeyChange) -> Result<(WatchCreate, Duration), Status> {
    let pb::KeyChange { key, revision, timeout_ms } = change;
    if key.is_empty() || revision < 1 || !(1..=WAIT_MS_MAX).contains(&timeout_ms) {
        return Err(Status::invalid_argument(format!(
            "tenure: wait_for needs a key, a positive revision, and a timeout_ms from 1 to {WAIT_MS_MAX}"
        )));
    }
    let range = KeyRange::One(key);
    let start = revision.saturating_add(1);
    let watch = WatchCreate { id: 0, range, start, puts: true, deletes: true, prev: false, progress: false };
    Ok((watch, Duration::from_millis(timeout_ms.into())))
}

/// Returns when the watch has an event, or has failed.
async fn changed(ctx: &Context, head: &http::request::Parts, watch: WatchCreate) {
    let (stream, mut outputs) = if ctx.auth.is_enabled() {
        // The transaction reports a failed login.
        let Ok(Some(user)) = ctx.auth.user(&ctx.handle, &head.headers, &head.extensions).await else {
            return;
        };
        ctx.handle.of(user).watch()
    } else {
        ctx.handle.watch()
    };
    stream.send(WatchInput::Create(watch));
    while let Some(WatchOutput::Created { .. }) = outputs.recv().await {}
}

fn encode(txn: &TxnRequest) -> Full<Bytes> {
    let len = txn.encoded_len();
    let mut message = Vec::with_capacity(large::PREFIX_BYTES + len);
    message.put_u8(0);
    message.put_u32(len as u32);
    txn.encode(&mut message).expect("a vector has room");
    message.into()
}

/// Returns the error in the headers or trailers of a response.
fn check(headers: &http::HeaderMap) -> Result<(), Status> {
    let code = headers.get(Status::GRPC_STATUS).filter(|code| Code::from_bytes(code.as_bytes()) != Code::Ok);
    code.and_then(|_| Status::from_header_map(headers)).map_or(Ok(()), Err)
}
