//! The server's side of `Calls.Multiplex`: deadlines, waits, cancellations and limits, with a plain gRPC client.

use std::time::{Duration, Instant};

use prost::Message;
use tenure_client::{Get, etcdserverpb as pb};
use tenure_proto::leases::calls_client::CallsClient;
use tenure_proto::leases::{Call, CallMetadata, CallWait, MultiplexRequest};
use tenure_testkit::{TestCluster, simulate};
use tokio::time::sleep;
use tonic::Code;

use crate::promises::{QUICK, channel, put_when_possible};

fn put(key: &'static str) -> Call {
    let request = pb::PutRequest { key: key.into(), ..Default::default() }.encode_to_vec().into();
    Call { method: "/etcdserverpb.KV/Put".into(), request, ..Default::default() }
}

fn after(key: &'static str, timeout_ms: u32, call: Call) -> Call {
    Call { wait_for: Some(CallWait { key: key.into(), revision: 1, timeout_ms }), ..call }
}

fn flagged(name: &'static str, call: Call) -> Call {
    Call { metadata: vec![CallMetadata { name: name.into(), value: "true".into() }], ..call }
}

/// Sends one message to `m1`, with IDs from 1. Returns the code of each call, and its duration in tenths of a second.
async fn run(cluster: &TestCluster, calls: Vec<Call>, cancel: Vec<u64>) -> Vec<(Code, u128)> {
    let calls = calls.into_iter().zip(1..).map(|(call, id)| Call { id, ..call }).collect();
    let mut client = CallsClient::new(channel(cluster, "m1").await);
    let mut request = tonic::Request::new(tokio_stream::once(MultiplexRequest { calls, cancel }));
    // The calls must not inherit it.
    request.set_timeout(Duration::from_millis(100));
    let started = Instant::now();
    let mut responses = client.multiplex(request).await.expect("a stream").into_inner();
    let mut results = Vec::new();
    while let Some(message) = responses.message().await.expect("no error") {
        results
            .extend(message.results.into_iter().map(|result| (result, started.elapsed().as_millis() / 100)));
    }
    results.sort_by_key(|(result, _)| result.id);
    results.into_iter().map(|(result, took)| (Code::from_i32(result.code.cast_signed()), took)).collect()
}

#[test]
fn a_wait_ends_with_a_change_its_timeout_the_deadline_or_a_cancellation() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let calls = vec![
            after("never", 700, put("unwritten")),
            Call { timeout_ms: 200, ..after("never", 700, put("unwritten")) },
            after("a", 1_000, put("b")),
            Call { timeout_ms: u64::MAX, ..after("never", 300, put("a")) },
            put("c"),
        ];
        let expected =
            [(Code::Cancelled, 0), (Code::DeadlineExceeded, 2), (Code::Ok, 3), (Code::Ok, 3), (Code::Ok, 0)];
        assert_eq!(run(&cluster, calls, vec![1, 1, 99]).await, expected);
        sleep(Duration::from_secs(2)).await;
        assert!(cluster.admin().get(Get::key("unwritten")).await.expect("a read").kvs.is_empty());
    });
}

/// The fsync takes longer than the request timeout of the server.
#[test]
fn each_call_waits_for_a_slow_disk_until_its_own_deadline() {
    simulate(async || {
        let cluster = TestCluster::start_with(1, &QUICK).await;
        put_when_possible(&cluster.admin(), "before").await;
        cluster.slow_disk("m1", Duration::from_millis(6500));
        let calls = vec![
            Call { timeout_ms: 400, ..put("a") },
            Call { timeout_ms: 500, ..after("never", 300, put("a")) },
            Call { timeout_ms: 60_000, ..put("a") },
            put("a"),
        ];
        let results = run(&cluster, calls, Vec::new()).await;
        assert_eq!(results[..2], [(Code::DeadlineExceeded, 4), (Code::DeadlineExceeded, 5)]);
        assert_eq!([results[2].0, results[3].0], [Code::Ok, Code::Unavailable]);
    });
}

#[test]
fn a_call_that_requires_a_leader_fails_at_once_without_a_quorum() {
    simulate(async || {
        let cluster = TestCluster::start_with(3, &QUICK).await;
        cluster.kill("m2");
        cluster.kill("m3");
        sleep(Duration::from_secs(3)).await;
        let range = pb::RangeRequest { key: "a".into(), serializable: true, ..Default::default() };
        let request = range.encode_to_vec().into();
        let read = Call { method: "/etcdserverpb.KV/Range".into(), request, ..Default::default() };
        let calls = vec![flagged("hasleader", read.clone()), read];
        assert_eq!(run(&cluster, calls, Vec::new()).await, [(Code::Unavailable, 0), (Code::Ok, 0)]);
    });
}

#[test]
fn the_request_rate_applies_to_each_call_except_releases() {
    simulate(async || {
        let cluster = TestCluster::start_with(1, &["--max-client-request-rate=1"]).await;
        let txn = Call { method: "/etcdserverpb.KV/Txn".into(), ..Default::default() };
        let calls = [vec![txn.clone(); 20], vec![flagged("tenure-release", txn)]].concat();
        let results = run(&cluster, calls, Vec::new()).await;
        assert_eq!([0, 19, 20].map(|index| results[index].0), [Code::Ok, Code::ResourceExhausted, Code::Ok]);
    });
}
