//! Concurrent calls on a stream. The test cluster has the tests that need faults or exact times.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use prost::Message;
use tenure_proto::etcdserverpb as pb;
use tenure_proto::leases::calls_client::CallsClient;
use tenure_proto::leases::{
    self, Call, CallMetadata, CallResult, CallWait, MultiplexRequest, MultiplexResponse,
};
use tenure_proto::multiplex::METHODS;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::codec::CompressionEncoding;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

use crate::gateway::until;
use crate::logged;
use crate::served::{Served, check, direct, get, put_of, within};

const WRITE_ID: &str = "0-0123456789abcdef0123456789abcdef";

pub(super) struct Multiplex {
    requests: mpsc::UnboundedSender<MultiplexRequest>,
    responses: Streaming<MultiplexResponse>,
    arrived: VecDeque<CallResult>,
    last_id: u64,
    max_calls: u32,
}

impl Multiplex {
    pub(super) async fn open(served: &Served) -> Multiplex {
        Multiplex::open_with(CallsClient::new(served.channel()), &[]).await.expect("a stream")
    }

    pub(super) async fn open_with(
        mut client: CallsClient<Channel>,
        metadata: &[(&'static str, &str)],
    ) -> Result<Multiplex, Status> {
        let (requests, receiver) = mpsc::unbounded_channel();
        requests.send(MultiplexRequest::default()).expect("it is open");
        let mut request = Request::new(UnboundedReceiverStream::new(receiver));
        for (name, value) in metadata {
            request.metadata_mut().insert(*name, value.parse().expect("it is ASCII"));
        }
        let mut responses = client.multiplex(request).await?.into_inner();
        let ready = within(responses.message()).await?.and_then(|first| first.ready).expect("it is ready");
        Ok(Multiplex {
            requests,
            responses,
            arrived: VecDeque::new(),
            last_id: 0,
            max_calls: ready.max_calls,
        })
    }

    /// Sends the calls in one message, with the next IDs.
    fn send(&mut self, mut calls: Vec<Call>) {
        for call in &mut calls {
            self.last_id += 1;
            call.id = self.last_id;
        }
        // Fails if the server has ended the stream.
        let _ = self.requests.send(MultiplexRequest { calls, cancel: Vec::new() });
    }

    async fn next(&mut self) -> CallResult {
        while self.arrived.is_empty() {
            let message = within(self.responses.message()).await.expect("no error").expect("a message");
            self.arrived.extend(message.results);
        }
        self.arrived.pop_front().expect("it has arrived")
    }

    pub(super) async fn ask(&mut self, call: Call) -> CallResult {
        self.send(vec![call]);
        let result = self.next().await;
        assert_eq!(result.id, self.last_id);
        result
    }
}

/// Returns all remaining messages as one, and the status of the stream.
async fn rest(responses: &mut Streaming<MultiplexResponse>) -> (MultiplexResponse, Result<(), Status>) {
    let mut all = MultiplexResponse::default();
    loop {
        match within(responses.message()).await {
            Ok(Some(message)) => all.merge(&message.encode_to_vec()[..]).expect("it is valid"),
            end => return (all, end.map(drop)),
        }
    }
}

fn call(method: &'static str, request: &impl Message) -> Call {
    Call { method: method.into(), request: request.encode_to_vec().into(), ..Default::default() }
}

fn decode<M: Message + Default>(response: Bytes) -> M {
    M::decode(response).expect("it is valid")
}

pub(super) fn write(key: impl Into<Bytes>) -> Call {
    call("/etcdserverpb.KV/Put", &put_of(key, ""))
}

fn read(key: &'static str) -> Call {
    call("/etcdserverpb.KV/Range", &pb::RangeRequest { key: key.into(), ..Default::default() })
}

pub(super) fn with(name: &'static str, value: &str, mut call: Call) -> Call {
    call.metadata.push(CallMetadata { name: name.into(), value: value.to_owned().into() });
    call
}

pub(super) fn after(key: &'static str, call: Call) -> Call {
    Call { wait_for: Some(CallWait { key: key.into(), revision: 1, timeout_ms: 1_000 }), ..call }
}

pub(super) fn status(result: &CallResult) -> Result<(), Status> {
    assert!(!result.declined);
    match Code::from_i32(result.code.cast_signed()) {
        Code::Ok => Ok(()),
        code => Err(Status::new(code, &result.message)),
    }
}

#[tokio::test]
async fn calls_are_answered_counted_and_logged_like_ordinary_ones() {
    logged::record();
    let audit = tempfile::NamedTempFile::new().expect("a file");
    let flag = format!("--audit-log={}", audit.path().display());
    let mut served = Served::start_with(&[&flag, "--warning-unary-request-duration=1ns"]).await;
    let endpoint = direct(format!("http://{}", served.address()));
    let channel = endpoint.user_agent("multiplexer").expect("it is ASCII").connect_lazy();
    let mut stream = Multiplex::open_with(CallsClient::new(channel), &[]).await.expect("a stream");
    status(&stream.ask(write("multiplexed")).await).expect("a put");
    let result = stream.ask(Call { timeout_ms: u64::MAX, ..read("multiplexed") }).await;
    let response = get(&mut served.kv(), "multiplexed").await.encode_to_vec().into();
    assert_eq!(result, CallResult { id: 2, response, ..Default::default() });

    let labels = r#"grpc_code="OK",grpc_method="Range",grpc_service="etcdserverpb.KV",grpc_type="unary""#;
    until(&served, &format!("grpc_server_handled_total{{{labels}}} 2")).await;
    until(&served, "tenure_multiplexed_calls_total 2").await;
    assert!(logged::lines_with("multiplexer").iter().any(|line| line.contains("slow request")));
    served.stop().await;
    let audit = std::fs::read_to_string(audit.path()).expect("the audit log");
    let lines: Vec<_> = audit.lines().filter(|line| line.contains("multiplexer")).collect();
    assert!(
        matches!(lines[..], [line] if line.contains("multiplexed") && line.contains("127.0.0.1")),
        "{audit}"
    );
}

#[tokio::test]
async fn a_call_that_fails_or_is_declined_affects_no_other() {
    let served = Served::start().await;
    let mut stream = Multiplex::open(&served).await;
    for (call, code, text) in [
        (write(""), Code::InvalidArgument, "etcdserver: key is not provided"),
        (Call { request: "x".into(), ..write("a") }, Code::Internal, "failed to decode"),
        (after("", write("a")), Code::InvalidArgument, "wait_for needs a key"),
        (with("token", "\n", write("a")), Code::InvalidArgument, "token has a control character"),
        (with("tenure-write-id", WRITE_ID, read("a")), Code::InvalidArgument, "does not support"),
    ] {
        let error = status(&stream.ask(call).await).expect_err(text);
        assert!(error.code() == code && error.message().contains(text), "{error}");
    }
    for method in ["", "/etcdserverpb.Watch/Watch", "/tenure.v1.Calls/Multiplex"] {
        assert!(stream.ask(call(method, &())).await.declined, "{method}");
    }
    assert!(stream.ask(with("grpc-encoding", "gzip", write("a"))).await.declined);
    assert_eq!(served.keys().await, [""; 0]);

    // Only the read of `keys` counts as received, because the gate has refused the other.
    let labels = r#"grpc_method="Range",grpc_service="etcdserverpb.KV",grpc_type="unary""#;
    until(&served, &format!("grpc_server_msg_received_total{{{labels}}} 1")).await;
}

#[tokio::test]
async fn each_method_reaches_its_service() {
    let served = Served::start().await;
    let mut stream = Multiplex::open(&served).await;
    let mut uncalled = METHODS.to_vec();
    let mut ask = async |call: Call| {
        uncalled.retain(|method| call.method != method);
        let result = stream.ask(call).await;
        status(&result).expect("the call succeeds");
        result.response
    };
    ask(write("a")).await;
    assert_eq!(decode::<pb::RangeResponse>(ask(read("a")).await).count, 1);
    assert!(decode::<pb::TxnResponse>(ask(call("/etcdserverpb.KV/Txn", &())).await).succeeded);
    let delete = pb::DeleteRangeRequest { key: "a".into(), ..Default::default() };
    ask(call("/etcdserverpb.KV/DeleteRange", &delete)).await;
    assert_eq!(served.keys().await, [""; 0]);

    ask(call("/etcdserverpb.Lease/LeaseGrant", &pb::LeaseGrantRequest { id: 1, ttl: 600 })).await;
    let query = pb::LeaseTimeToLiveRequest { id: 1, keys: false };
    let lease = ask(call("/etcdserverpb.Lease/LeaseTimeToLive", &query)).await;
    assert_eq!(decode::<pb::LeaseTimeToLiveResponse>(lease).granted_ttl, 600);
    ask(call("/etcdserverpb.Lease/LeaseRevoke", &pb::LeaseRevokeRequest { id: 1 })).await;

    let grants =
        ["/tenure.v1.Leases/Grant", "/tenure.v1.Leases/GrantReserved", "/tenure.v1.Leases/GrantHolderOnly"];
    for (method, id) in grants.into_iter().zip(2..) {
        let leases = vec![leases::NewLease { id, ttl_ms: 600_000, ..Default::default() }];
        ask(call(method, &leases::GrantRequest { leases })).await;
    }
    let revoke = leases::RevokeRequest { ids: vec![1, 2], ..Default::default() };
    let revoked: leases::RevokeResponse = decode(ask(call("/tenure.v1.Leases/Revoke", &revoke)).await);
    assert_eq!(revoked.not_found, [1]);
    let list: leases::ListResponse = decode(ask(call("/tenure.v1.Leases/List", &())).await);
    assert_eq!(list.leases.iter().map(|lease| lease.id).collect::<Vec<_>>(), [3, 4]);
    assert_eq!(uncalled, [""; 0]);
}

#[tokio::test]
async fn unread_refusals_of_leases_count_towards_the_memory_for_responses() {
    let served = Served::start().await;
    let endpoint = direct(format!("http://{}", served.address()));
    let client = CallsClient::new(endpoint.initial_stream_window_size(100).connect_lazy());
    let mut unread = Multiplex::open_with(client, &[]).await.expect("a stream");
    let leases = vec![leases::NewLease::default(); 3000];
    unread.send(vec![call("/tenure.v1.Leases/Grant", &leases::GrantRequest { leases })]);
    until(&served, "tenure_responses_held_bytes 900000").await;
    drop(unread);
    until(&served, "tenure_responses_held_bytes 0").await;
}

#[tokio::test]
async fn a_bad_message_ends_the_stream_after_the_results_of_earlier_calls() {
    let served = Served::start().await;
    for (call, text) in [
        (Call { id: 1, ..write("b") }, "the ID of a call must be higher than 1, but is 1"),
        (Call { id: 2, ..write(vec![b'b'; 16 << 10]) }, "the limit is: 16384 bytes"),
    ] {
        let mut stream = Multiplex::open(&served).await;
        stream.send(vec![write("a")]);
        let calls = vec![call, Call { id: 3, ..write("c") }];
        stream.requests.send(MultiplexRequest { calls, cancel: Vec::new() }).expect("it is open");
        let (all, end) = rest(&mut stream.responses).await;
        assert_eq!((all.results.len(), all.closing.expect("it closes").last_id), (1, 1));
        assert!(end.expect_err(text).message().contains(text), "{text}");
    }
    assert_eq!(served.keys().await, ["a"]);
}

#[tokio::test]
async fn a_write_id_belongs_to_a_call_and_compression_to_the_stream() {
    let served = Served::start().await;
    let client = CallsClient::new(served.channel())
        .send_compressed(CompressionEncoding::Gzip)
        .accept_compressed(CompressionEncoding::Gzip);
    let refused = Multiplex::open_with(client.clone(), &[("tenure-write-id", WRITE_ID)]).await.map(drop);
    check(refused, Code::InvalidArgument, "tenure: this method does not support tenure-write-id");
    let mut stream = Multiplex::open_with(client, &[]).await.expect("a stream");
    for _ in 0..2 {
        let result = stream.ask(with("tenure-write-id", WRITE_ID, write("a"))).await;
        assert_eq!(
            result.metadata,
            [CallMetadata { name: "tenure-receipt-count".into(), value: "1".into() }]
        );
    }
    assert_eq!(stream.ask(write("a")).await.metadata, []);
    assert_eq!(get(&mut served.kv(), "a").await.kvs[0].version, 2);
}

#[tokio::test]
async fn large_responses_delay_no_small_one_and_finish_after_a_half_close() {
    // Only some of the responses fit into the memory at once.
    let served = Served::start_with(&["--response-memory-bytes=1048576"]).await;
    served.fill_large(1).await;
    let mut stream = Multiplex::open(&served).await;
    stream.send([vec![read("large/0"); 10], vec![read("small")]].concat());
    drop(stream.requests);
    let (all, end) = rest(&mut stream.responses).await;
    end.expect("no error");
    assert_eq!(all.results.iter().find(|result| !result.more).expect("a result").id, 11);
    let mut responses = BTreeMap::<u64, Vec<u8>>::new();
    for part in all.results {
        responses.entry(part.id).or_default().extend_from_slice(&part.response);
    }
    let expected = get(&mut served.kv(), "large/0").await.encode_to_vec();
    assert_eq!(responses.values().filter(|response| **response == expected).count(), 10);
    until(&served, "tenure_responses_held_bytes 0").await;
}

#[tokio::test]
async fn a_client_that_does_not_read_keeps_its_deadlines_and_gains_nothing_from_more_streams() {
    let served =
        Served::start_with(&["--response-memory-bytes=1048576", "--max-concurrent-streams=100"]).await;
    served.fill_large(1).await;
    let endpoint = direct(format!("http://{}", served.address()));
    let client = CallsClient::new(endpoint.initial_stream_window_size(100).connect_lazy());
    let mut unread = Multiplex::open_with(client.clone(), &[]).await.expect("a stream");
    assert_eq!(unread.max_calls, 100);
    unread.send([vec![read("large/0"); 99], vec![Call { timeout_ms: 200, ..read("large/0") }]].concat());
    let labels = r#"grpc_method="Range",grpc_service="etcdserverpb.KV",grpc_type="unary""#;
    until(&served, &format!(r#"grpc_server_handled_total{{grpc_code="DeadlineExceeded",{labels}}} 1"#)).await;

    let mut second = Multiplex::open_with(client, &[]).await.expect("a stream");
    // On a busy machine, the expired call may have been answered first.
    second.send(vec![read("a"); 2]);
    assert!([second.next().await, second.next().await].iter().any(|result| result.declined));
    status(&Multiplex::open(&served).await.ask(read("a")).await).expect("it has another connection");
    drop(unread);
    until(&served, "tenure_responses_held_bytes 0").await;
    status(&second.ask(read("a")).await).expect("the calls have ended with their stream");
}

#[tokio::test]
async fn a_connection_with_few_streams_cannot_multiplex() {
    let served = Served::start_with(&["--max-concurrent-streams=99"]).await;
    let text = "tenure: multiplexing needs a --max-concurrent-streams of at least 100; use ordinary calls";
    check(
        Multiplex::open_with(CallsClient::new(served.channel()), &[]).await.map(drop),
        Code::FailedPrecondition,
        text,
    );
}

#[tokio::test]
async fn a_server_that_stops_leaves_no_outcome_unknown() {
    let served = Served::start().await;
    let mut idle = Multiplex::open(&served).await;
    let mut busy = Multiplex::open(&served).await;
    busy.send(vec![after("never", write("waited")), write("first")]);
    status(&busy.next().await).expect("a put");
    let writing = async {
        let mut written_count = 1;
        let mut closing = None;
        loop {
            busy.send(vec![write(busy.last_id.to_string())]);
            let Some(message) = within(busy.responses.message()).await.expect("no error") else { break };
            closing = closing.or(message.closing);
            busy.arrived.extend(message.results);
        }
        for result in &busy.arrived {
            status(result).expect("a put");
            written_count += 1;
        }
        assert_eq!(closing.expect("it closes").last_id, written_count);
        written_count
    };
    let (served, written_count) = tokio::join!(served.restart(), writing);
    assert_eq!(served.keys().await.len() as u64, written_count);
    let (all, end) = rest(&mut idle.responses).await;
    assert!(all.closing.is_some() && end.is_ok(), "{all:?} {end:?}");
}

#[tokio::test]
async fn a_connection_that_may_come_from_a_proxy_gets_no_stream_of_calls() {
    let served = Served::start().await;
    let channel = Channel::from_shared(format!("http://{}", served.address())).expect("a URL").connect_lazy();
    let calls = Multiplex::open_with(CallsClient::new(channel.clone()), &[]).await.map(drop);
    let mut transactions = leases::transactions_client::TransactionsClient::new(channel);
    for opened in [calls, transactions.run(tokio_stream::empty()).await.map(drop)] {
        let refusal = opened.expect_err("it would hide calls from the proxy");
        assert_eq!(refusal.code(), Code::FailedPrecondition);
        assert!(refusal.message().contains("without a gRPC proxy"), "{refusal}");
    }
}
