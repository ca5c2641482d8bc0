//! Transactions on a stream.

use std::time::{Duration, Instant};

use prost::Message;
use tenure_proto::codec::SmallCodec;
use tenure_proto::etcdserverpb as pb;
use tenure_proto::leases::transactions_client::TransactionsClient;
use tenure_proto::leases::{KeyChange, RunRequest};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::client::Grpc;
use tonic::codec::CompressionEncoding;
use tonic::metadata::AsciiMetadataValue;
use tonic::{Code, Request, Status, Streaming};

use crate::gateway::until;
use crate::served::{Served, TEST_TIMEOUT, check, op_delete, op_put, op_range, put, then, within};

/// If all of these waits ran to their timeouts, a test would miss its deadline.
pub(super) const WAIT_COUNT: u64 = TEST_TIMEOUT.as_secs() + 1;

pub(super) struct Run {
    requests: mpsc::UnboundedSender<RunRequest>,
    responses: Streaming<pb::TxnResponse>,
}

impl Run {
    pub(super) async fn open(served: &Served, token: Option<AsciiMetadataValue>) -> Run {
        let (requests, receiver) = mpsc::unbounded_channel();
        let mut request = Request::new(UnboundedReceiverStream::new(receiver));
        if let Some(token) = token {
            request.metadata_mut().insert("token", token);
        }
        let opened = TransactionsClient::new(served.channel()).run(request).await;
        Run { requests, responses: opened.expect("a stream").into_inner() }
    }

    fn send(&self, op: pb::RequestOp, wait_for: Option<KeyChange>) {
        self.requests.send(RunRequest { txn: Some(then(vec![op])), wait_for }).expect("it is open");
    }

    async fn next(&mut self) -> Result<pb::TxnResponse, Status> {
        Ok(within(self.responses.message()).await?.expect("a response"))
    }

    /// Returns the revision of the response.
    pub(super) async fn ask(
        &mut self,
        op: pb::RequestOp,
        wait_for: Option<KeyChange>,
    ) -> Result<i64, Status> {
        self.send(op, wait_for);
        Ok(self.next().await?.header.expect("a header").revision)
    }
}

pub(super) fn change(key: &'static str, revision: i64) -> KeyChange {
    KeyChange { key: key.into(), revision, timeout_ms: 1_000 }
}

#[tokio::test]
async fn messages_run_in_order_and_count_as_calls() {
    let served = Served::start().await;
    served.fill_large(1).await;
    let mut run = Run::open(&served, None).await;
    for op in [op_put("a", "1"), op_range("a"), op_range("large/0")] {
        run.send(op, None);
    }
    run.next().await.expect("a put");
    for key in ["a", "large/0"] {
        let called = served.kv().txn(then(vec![op_range(key)])).await.expect("a read").into_inner();
        assert_eq!(run.next().await.expect("a read"), called);
    }
    drop(run.requests);
    assert_eq!(within(run.responses.message()).await.expect("no error"), None);
    let labels = r#"grpc_code="OK",grpc_method="Txn",grpc_service="etcdserverpb.KV",grpc_type="unary""#;
    until(&served, &format!("grpc_server_handled_total{{{labels}}} 5")).await;
}

#[tokio::test]
async fn an_error_ends_the_stream_before_later_messages() {
    let served = Served::start().await;
    let txn = |op| RunRequest { txn: Some(then(vec![op])), wait_for: None };
    let wait = |change| RunRequest { wait_for: Some(change), ..txn(op_put("a", "")) };
    for (request, text) in [
        (txn(op_put("", "")), "etcdserver: key is not provided"),
        (txn(op_put("a", vec![0; 16 << 10])), "the limit is: 16384 bytes"),
        (RunRequest::default(), "the request has no txn"),
        (wait(change("", 1)), "wait_for needs a key"),
        (wait(change("a", 0)), "a positive revision"),
        (wait(KeyChange { timeout_ms: 0, ..change("a", 1) }), "from 1 to 1000"),
        (wait(KeyChange { timeout_ms: 1_001, ..change("a", 1) }), "from 1 to 1000"),
    ] {
        let mut run = Run::open(&served, None).await;
        run.requests.send(request).expect("it is open");
        let error = run.ask(op_put("later", ""), None).await.expect_err(text);
        assert!(error.message().contains(text), "{error}");
    }
    assert_eq!(served.keys().await, [""; 0]);
}

/// Sends one compressed message, which has the field `txn` once for each part.
async fn send_parts(served: &Served, method: &str, parts: Vec<Vec<u8>>) -> Result<pb::TxnResponse, Status> {
    #[derive(Message)]
    struct Parts(#[prost(bytes, repeated, tag = "1")] Vec<Vec<u8>>);

    let path = format!("/tenure.v1.Transactions/{method}").parse().expect("a path");
    let mut client = Grpc::new(served.channel()).send_compressed(CompressionEncoding::Gzip);
    client.ready().await.expect("it is connected");
    Ok(within(client.unary(Request::new(Parts(parts)), path, SmallCodec::default())).await?.into_inner())
}

#[tokio::test]
async fn a_transaction_can_be_empty_or_have_several_parts() {
    let served = Served::start().await;
    assert!(send_parts(&served, "Run", vec![Vec::new()]).await.expect("it is valid").succeeded);
    let parts = ["a", "b"].map(|key| then(vec![op_put(key, "")]).encode_to_vec());
    send_parts(&served, "Run", parts.to_vec()).await.expect("a write");
    assert_eq!(served.keys().await, ["a", "b"]);
}

#[tokio::test]
async fn a_transaction_is_not_decoded_before_its_call() {
    let served = Served::start().await;
    let error = send_parts(&served, "Run", vec![vec![0xff]]).await.expect_err("it is malformed");
    assert_eq!(error.code(), Code::Internal, "{error}");
    let labels = r#"grpc_code="Internal",grpc_method="Txn",grpc_service="etcdserverpb.KV",grpc_type="unary""#;
    until(&served, &format!("grpc_server_handled_total{{{labels}}} 1")).await;
}

#[tokio::test]
async fn another_method_is_refused() {
    let served = Served::start().await;
    let error = send_parts(&served, "Walk", vec![Vec::new()]).await.expect_err("it does not exist");
    assert_eq!(error.code(), Code::Unimplemented, "{error}");
}

#[tokio::test]
async fn a_wait_ends_with_a_put_a_deletion_or_a_compaction() {
    let served = Served::start().await;
    let (mut waiter, mut writer) = (Run::open(&served, None).await, Run::open(&served, None).await);
    let mut revision = 1;
    within(async {
        for _ in 0..WAIT_COUNT {
            for op in [op_put("a", ""), op_delete("a", "")] {
                waiter.send(op_range("a"), Some(change("a", revision)));
                revision = writer.ask(op, None).await.expect("a write");
                waiter.next().await.expect("a read");
            }
            served.compact(revision).await.expect("a compaction");
            waiter.ask(op_range("b"), Some(change("b", 1))).await.expect("a read");
        }
    })
    .await;
}

#[tokio::test]
async fn without_a_later_change_of_its_key_a_wait_lasts_until_the_timeout() {
    let served = Served::start().await;
    let written = put(&mut served.kv(), "a", "").await;
    put(&mut served.kv(), "ab", "").await;
    let mut run = Run::open(&served, None).await;
    for revision in [written, i64::MAX] {
        let started = Instant::now();
        run.ask(op_range("a"), Some(KeyChange { timeout_ms: 200, ..change("a", revision) }))
            .await
            .expect("a read");
        assert!(started.elapsed() >= Duration::from_millis(200));
    }
}

#[tokio::test]
async fn the_request_rate_applies_to_each_message() {
    let served = Served::start_with(&["--max-client-request-rate=1"]).await;
    let mut run = Run::open(&served, None).await;
    let result = first_error(async || run.ask(op_range("a"), None).await).await;
    check(result, Code::ResourceExhausted, "etcdserver: too many requests");
}

#[tokio::test]
async fn idle_and_waiting_streams_end_when_the_server_stops() {
    let mut served = Served::start().await;
    let (idle, mut waiting) = (Run::open(&served, None).await, Run::open(&served, None).await);
    (0..WAIT_COUNT).for_each(|_| waiting.send(op_range("a"), Some(change("a", 1))));
    waiting.next().await.expect("the second wait has begun");
    served.stop().await;
    for mut run in [idle, waiting] {
        check(first_error(async || run.next().await).await, Code::Unavailable, "etcdserver: server stopped");
    }
}

async fn first_error<T>(mut attempt: impl AsyncFnMut() -> Result<T, Status>) -> Result<(), Status> {
    within(async {
        loop {
            attempt().await?;
        }
    })
    .await
}
