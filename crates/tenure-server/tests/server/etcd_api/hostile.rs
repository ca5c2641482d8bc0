//! Requests that only a broken or hostile client sends. The server must answer them and continue to serve others.

use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use tenure_proto::etcdserverpb as pb;
use tokio_stream::StreamExt;
use tonic::Code;

use crate::served::{Served, check, del, get, nest, op_put, put, put_of, then, within};

const MAX_REQUEST_BYTES: usize = 1_572_864;

fn put_of_bytes(bytes: usize) -> pb::PutRequest {
    pb::PutRequest { key: "k".into(), value: vec![b'v'; bytes].into(), ..Default::default() }
}

#[tokio::test]
async fn requests_are_accepted_up_to_the_size_limit() {
    let served = Served::start().await;
    let mut kv = served.kv();
    let largest = MAX_REQUEST_BYTES - 50;
    kv.put(put_of_bytes(largest)).await.expect("it just fits");
    let request = pb::RangeRequest { key: "k".into(), ..Default::default() };
    assert_eq!(kv.range(request).await.expect("a range").into_inner().kvs[0].value.len(), largest);
    for bytes in [MAX_REQUEST_BYTES, MAX_REQUEST_BYTES + 100, MAX_REQUEST_BYTES + 500 * 1024] {
        check(kv.put(put_of_bytes(bytes)).await, Code::InvalidArgument, "etcdserver: request is too large");
    }
    for bytes in [MAX_REQUEST_BYTES + 512 * 1024, 9 << 20] {
        let status = kv.put(put_of_bytes(bytes)).await.expect_err("no message is that large");
        assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
    }
    assert_eq!(put(&mut kv, "k", "v").await, 3, "the connection goes on");
}

#[tokio::test]
async fn deeply_nested_transactions_exceed_the_operation_limit() {
    let served = Served::start().await;
    for depth in [30, 100, 1_000] {
        let mut txn = pb::TxnRequest::default();
        for _ in 0..depth {
            let op = pb::RequestOp { request: Some(pb::request_op::Request::RequestTxn(txn)) };
            txn = pb::TxnRequest { success: vec![op], ..Default::default() };
        }
        match depth {
            30 => drop(served.kv().txn(txn).await.expect("a transaction")),
            _ => {
                let text = "etcdserver: too many operations in txn request";
                check(served.kv().txn(txn).await, Code::InvalidArgument, text);
            }
        }
    }
}

/// 74,088 operations are within etcd's limit for nested ones, and take half of the maximum size of a request.
#[tokio::test]
async fn the_largest_transaction_is_validated() {
    let served = Served::start().await;
    let mut names = (0u32..).map(|number| Bytes::copy_from_slice(&number.to_be_bytes()));
    let mut next = || names.next().expect("there are plenty");
    let first = next();
    let mut leaf = || {
        let deletion = |key| del(pb::DeleteRangeRequest { key, ..Default::default() });
        nest(then((0..21).flat_map(|_| [op_put(next(), ""), deletion(next())]).collect()))
    };
    let mut ops: Vec<_> = (0..42).map(|_| nest(then((0..42).map(|_| leaf()).collect()))).collect();
    // This error is found last, and no operation is applied.
    ops.extend([op_put(first.clone(), ""), op_put(first, "")]);
    let text = "etcdserver: duplicate key given in txn request";
    check(served.kv().txn(then(ops)).await, Code::InvalidArgument, text);
}

#[tokio::test]
async fn transactions_that_would_block_others_for_long_are_refused_with_their_limit() {
    let served = Served::start().await;
    let nested = |op: pb::RequestOp, counts: &[usize]| {
        then(vec![counts.iter().fold(op, |op, count| nest(then(vec![op; *count])))])
    };
    let puts =
        (0..10).map(|batch| nest(then((0..100).map(|key| op_put(format!("k{batch}/{key}"), "")).collect())));
    served.kv().txn(then(puts.collect())).await.expect("a transaction");
    let range = pb::RangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        limit: 1,
        sort_order: 2,
        ..Default::default()
    };
    let read = pb::RequestOp { request: Some(pb::request_op::Request::RequestRange(range)) };

    served.kv().txn(nested(read.clone(), &[10, 10])).await.expect("a transaction");
    let text = "tenure: a transaction that writes or is nested may compare and read up to 1000000 keys; read in a \
                separate request";
    check(served.kv().txn(nested(read.clone(), &[40, 40])).await, Code::InvalidArgument, text);
    let text = "tenure: a transaction may have up to 20000 operations and comparisons, including nested ones";
    check(served.kv().txn(nested(read, &[40, 40, 20])).await, Code::InvalidArgument, text);
}

#[tokio::test]
async fn unknown_enum_values_are_refused_as_on_etcd() {
    let served = Served::start().await;
    let of = |sort_order, sort_target| pb::RangeRequest {
        key: "k".into(),
        sort_order,
        sort_target,
        ..Default::default()
    };
    for request in [of(3, 0), of(-1, 0), of(0, 5), of(i32::MAX, i32::MIN)] {
        check(served.kv().range(request).await, Code::InvalidArgument, "etcdserver: invalid sort option");
    }
    for alarm in [3, -1] {
        for action in [0, 1, 2, 7] {
            let request = pb::AlarmRequest { action, member_id: 1, alarm };
            assert_eq!(served.maintenance().alarm(request).await.expect("an answer").into_inner().alarms, []);
        }
    }
}

#[tokio::test]
async fn a_client_that_reads_no_responses_does_not_block_others() {
    let served = Served::start().await;
    let lease = served.grant(600).await;
    let requests = tokio_stream::iter(std::iter::repeat(pb::LeaseKeepAliveRequest { id: lease }));
    // The client sends requests without end and reads no responses. It has its own connection, because in HTTP/2 a stream that is not read
    // can use up the window that all streams of a connection share.
    let mut client = pb::lease_client::LeaseClient::new(served.connect().await);
    let unread = client.lease_keep_alive(requests).await.expect("a stream");
    served.fill_large(20).await;
    let all = pb::RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    let long = served.kv().range_stream(all).await.expect("a stream");
    for _ in 0..50 {
        put(&mut served.kv(), "k", "v").await;
    }
    drop((unread, long));
}

#[tokio::test]
async fn unread_large_responses_block_only_other_large_responses() {
    let served = Served::start_with(&["--response-memory-bytes=1048576"]).await;
    // Unlike large values, the keys of a response stay in memory.
    for byte in 1..=3 {
        served.kv().put(put_of(vec![byte; 1 << 20], "")).await.expect("it fits");
    }
    let all = || pb::RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    // A client that sends a request, but reads only the headers of the response.
    let socket = tokio::net::TcpStream::connect(served.address()).await.expect("a connection");
    let (client, connection) = h2::client::handshake(socket).await.expect("HTTP/2");
    tokio::spawn(connection);
    let request =
        hyper::Request::post("http://x/etcdserverpb.KV/Range").header("content-type", "application/grpc");
    let (unread, mut body) = client
        .ready()
        .await
        .expect("it is open")
        .send_request(request.body(()).expect("a request"), false)
        .expect("it is open");
    let mut message = vec![0];
    message.extend((all().encoded_len() as u32).to_be_bytes());
    all().encode(&mut message).expect("it grows");
    body.send_data(Bytes::from(message), true).expect("it is open");
    let unread = within(unread).await.expect("an answer");
    let mut other = served.kv();
    let large = tokio::time::timeout(Duration::from_millis(300), other.range(all())).await;
    assert!(large.is_err(), "there is no room for another one");
    assert_eq!(put(&mut other, "small", "v").await, 5);
    assert_eq!(get(&mut other, "small").await.count, 1);
    drop(unread);
    assert_eq!(other.range(all()).await.expect("there is room again").into_inner().count, 4);
}

#[tokio::test]
async fn a_thousand_half_closed_streams_end_without_errors() {
    let served = Served::start().await;
    let lease = served.grant(600).await;
    let mut streams = Vec::new();
    for _ in 0..1_000 {
        let requests = tokio_stream::once(pb::LeaseKeepAliveRequest { id: lease });
        streams.push(served.lease().lease_keep_alive(requests).await.expect("a stream").into_inner());
    }
    for stream in streams {
        let answers: Vec<_> = within(stream.collect::<Result<_, _>>()).await.expect("it ends well");
        assert_eq!(answers.len(), 1);
    }
}

#[tokio::test]
async fn the_server_supports_ten_thousand_idle_streams() {
    let served = Served::start().await;
    let lease = served.grant(600).await;
    let mut streams = Vec::new();
    for number in 0..10_000 {
        let client = if number % 1_000 == 0 { served.connect().await } else { served.channel() };
        let mut client = pb::lease_client::LeaseClient::new(client);
        streams.push(client.lease_keep_alive(tokio_stream::pending()).await.expect("a stream"));
    }
    let requests = tokio_stream::once(pb::LeaseKeepAliveRequest { id: lease });
    let mut answers = served.lease().lease_keep_alive(requests).await.expect("a stream").into_inner();
    assert_eq!(within(answers.message()).await.expect("no error").expect("an answer").id, lease);
    assert_eq!(get(&mut served.kv(), "k").await.count, 0);
}
