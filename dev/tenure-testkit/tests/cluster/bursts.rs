//! A small request does not wait until a member has decoded a burst of larger ones, whichever way they arrive.

use std::future::poll_fn;
use std::time::Duration;

use futures_util::future::join_all;
use prost::Message;
use serde_json::json;
use tenure_client::{Get, etcdserverpb as pb};
use tenure_proto::etcdserverpb::kv_client::KvClient;
use tenure_proto::leases::calls_client::CallsClient;
use tenure_proto::leases::transactions_client::TransactionsClient;
use tenure_proto::leases::{Call, MultiplexRequest, RunRequest};
use tenure_testkit::{TestCluster, simulate};
use tokio::time::sleep;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::transport::Channel;

use crate::promises::channel;

/// The sizes of the values that each connection sends. They fit into its buffer.
const BURST: [usize; 5] = [6_000, 6_000, 6_000, 6_000, 0];
const CONNECTION_COUNT: usize = 8;

/// `send` puts values of the given sizes under the key `foo`, in this order and without waiting for responses.
async fn assert_overtakes(send: impl AsyncFn(Channel, Vec<usize>)) {
    let cluster = TestCluster::start(1).await;
    let channels = join_all((0..CONNECTION_COUNT).map(|_| channel(&cluster, "m1"))).await;
    // The pause makes all requests arrive together.
    cluster.pause("m1");
    let resume = async {
        sleep(Duration::from_millis(100)).await;
        cluster.resume("m1");
    };
    tokio::join!(join_all(channels.into_iter().map(|channel| send(channel, BURST.to_vec()))), resume);
    let last = cluster.admin().get(Get::key("foo")).await.expect("a read").kvs.remove(0);
    assert_eq!(usize::try_from(last.version), Ok(BURST.len() * CONNECTION_COUNT));
    assert!(!last.value.is_empty(), "a small request was applied last");
}

fn put(bytes: usize) -> pb::TxnRequest {
    let put = pb::PutRequest { key: "foo".into(), value: vec![0; bytes].into(), ..Default::default() };
    let request = Some(pb::request_op::Request::RequestPut(put));
    pb::TxnRequest { success: vec![pb::RequestOp { request }], ..Default::default() }
}

#[test]
fn a_small_call_overtakes_a_burst() {
    let send = async |channel: Channel, sizes: Vec<usize>| {
        let call = async |bytes| KvClient::new(channel.clone()).txn(put(bytes)).await.expect("a write");
        join_all(sizes.into_iter().map(call)).await;
    };
    simulate(async move || assert_overtakes(send).await);
}

#[test]
fn a_small_multiplexed_call_overtakes_a_burst() {
    let send = async |channel: Channel, sizes: Vec<usize>| {
        let messages = sizes.into_iter().zip(1..).map(|(bytes, id)| {
            let request = put(bytes).encode_to_vec().into();
            let call = Call { id, method: "/etcdserverpb.KV/Txn".into(), request, ..Default::default() };
            MultiplexRequest { calls: vec![call], cancel: Vec::new() }
        });
        let mut stream =
            CallsClient::new(channel).multiplex(tokio_stream::iter(messages)).await.expect("a stream");
        while stream.get_mut().message().await.expect("no error").is_some() {}
    };
    simulate(async move || assert_overtakes(send).await);
}

#[test]
fn a_small_transaction_overtakes_a_burst_on_other_streams() {
    let send = async |channel: Channel, sizes: Vec<usize>| {
        let run = async |bytes| {
            let messages = tokio_stream::once(RunRequest { txn: Some(put(bytes)), wait_for: None });
            let mut stream = TransactionsClient::new(channel.clone()).run(messages).await.expect("a stream");
            stream.get_mut().message().await.expect("a write");
        };
        join_all(sizes.into_iter().map(run)).await;
    };
    simulate(async move || assert_overtakes(send).await);
}

#[test]
fn a_small_json_request_overtakes_a_burst() {
    let send = async |channel: Channel, sizes: Vec<usize>| {
        let post = async |bytes: usize| {
            // Only the JSON is large, not the message that the gateway makes of it.
            let json = json!({"key": "Zm9v", "value": if bytes == 0 { "" } else { "AAAA" }});
            let body = Body::new(format!("{json}{}", " ".repeat(bytes)));
            let request = http::Request::post("/v3/kv/put").body(body).expect("it is valid");
            let mut channel = channel.clone();
            poll_fn(|cx| channel.poll_ready(cx)).await.expect("it is connected");
            assert_eq!(channel.call(request).await.expect("a response").status(), 200);
        };
        join_all(sizes.into_iter().map(post)).await;
    };
    simulate(async move || assert_overtakes(send).await);
}
