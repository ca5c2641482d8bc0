//! A client that leaks watches, streams or connections is refused, and other clients continue.

use futures_util::stream::{self, StreamExt as _};
use tenure_proto::etcdserverpb::kv_client::KvClient;
use tenure_proto::etcdserverpb::lease_client::LeaseClient;
use tenure_proto::etcdserverpb::watch_client::WatchClient;
use tenure_proto::etcdserverpb::{self as pb, watch_request::RequestUnion};
use tenure_proto::v3electionpb::LeaderRequest;
use tenure_proto::v3electionpb::election_client::ElectionClient;
use tenure_proto::v3lockpb::LockRequest;
use tenure_proto::v3lockpb::lock_client::LockClient;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use crate::served::{Served, put, put_of, within};

/// The budget for clients is half of it.
const MEMORY_BYTES: usize = 16 << 20;

async fn start() -> Served {
    Served::start_with(&[&format!("--memory-limit-bytes={MEMORY_BYTES}")]).await
}

/// A new connection of the client that leaks.
async fn connect(served: &Served) -> Channel {
    let endpoint = Channel::from_shared(format!("http://{}", served.address())).expect("a URL");
    endpoint.user_agent("leaky").expect("a name").connect().await.expect("the server listens")
}

fn request(request: RequestUnion) -> pb::WatchRequest {
    pb::WatchRequest { request_union: Some(request), ..Default::default() }
}

fn create() -> pb::WatchRequest {
    request(RequestUnion::CreateRequest(pb::WatchCreateRequest { key: "k".into(), ..Default::default() }))
}

async fn next<M>(stream: &mut Streaming<M>) -> M {
    within(stream.message()).await.expect("no error").expect("a message")
}

/// Keeps what `open` returns until it is refused, which must happen before the memory is full at `bytes` each.
async fn leak<T>(what: &str, bytes: usize, open: impl AsyncFn() -> Result<T, Status>) -> Vec<T> {
    let mut leaked = Vec::new();
    while leaked.len() * bytes < MEMORY_BYTES {
        match within(open()).await {
            Ok(opened) => leaked.push(opened),
            Err(status) => {
                assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
                assert!(status.message().contains(&format!("no memory for another {what} of")), "{status}");
                return leaked;
            }
        }
    }
    panic!("no {what} is refused")
}

/// Another client connects, locks, renews and watches.
async fn check_others_continue(served: &Served) {
    let channel = served.connect().await;
    let id = served.grant(600).await;
    LockClient::new(channel.clone()).lock(LockRequest { name: "l".into(), lease: id }).await.expect("a lock");
    let mut lease = LeaseClient::new(channel.clone());
    let renewals = lease.lease_keep_alive(stream::iter([pb::LeaseKeepAliveRequest { id }])).await;
    assert_eq!(next(&mut renewals.expect("a stream").into_inner()).await.ttl, 600);
    let events = WatchClient::new(channel).watch(stream::iter([create()])).await;
    assert!(!next(&mut events.expect("a stream").into_inner()).await.canceled);
}

#[tokio::test]
async fn leaked_watches_are_refused_in_order_and_the_others_on_their_stream_continue() {
    const COUNT: i64 = MEMORY_BYTES as i64 >> 11;
    let served = start().await;
    let channel = connect(&served).await;
    let (ask, asked) = mpsc::unbounded_channel();
    let numbered = |watch_id| {
        let create = pb::WatchCreateRequest { key: "k".into(), watch_id, ..Default::default() };
        request(RequestUnion::CreateRequest(create))
    };
    let requests = stream::iter(1..=COUNT).map(numbered).chain(UnboundedReceiverStream::new(asked));
    let mut responses =
        WatchClient::new(channel.clone()).watch(requests).await.expect("a stream").into_inner();
    let is_refusal =
        |response: &pb::WatchResponse| response.cancel_reason.contains("code = ResourceExhausted");
    let mut refusal_count = 0;
    for watch_id in 1..=COUNT {
        let response = next(&mut responses).await;
        refusal_count += usize::from(is_refusal(&response));
        assert!(is_refusal(&response) || !response.canceled && response.watch_id == watch_id, "{response:?}");
    }
    assert!(refusal_count > 0);
    // Unread responses have taken memory too, so there is room again for some watches.
    loop {
        ask.send(create()).expect("it is open");
        if is_refusal(&next(&mut responses).await) {
            break;
        }
    }
    check_others_continue(&served).await;

    let alone = WatchClient::new(channel.clone()).watch(stream::iter([create()])).await;
    let alone = within(async { alone?.into_inner().message().await }).await;
    assert_eq!(alone.expect_err("it has no other watch").code(), Code::ResourceExhausted);
    put(&mut KvClient::new(channel), "other", "its own calls continue too").await;

    for watch_id in 1..=100 {
        ask.send(request(RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id })))
            .expect("it is open");
        assert!(next(&mut responses).await.canceled);
    }
    ask.send(create()).expect("it is open");
    assert!(!next(&mut responses).await.canceled);
}

#[tokio::test]
async fn a_client_that_leaks_streams_of_watches_still_connects_and_renews() {
    let served = start().await;
    let watch = WatchClient::new(connect(&served).await);
    let _leaked = leak("watch", 8 << 10, async || watch.clone().watch(stream::pending()).await).await;
    let id = served.grant(600).await;
    let mut lease = LeaseClient::new(connect(&served).await);
    let renewals = lease.lease_keep_alive(stream::iter([pb::LeaseKeepAliveRequest { id }])).await;
    assert_eq!(next(&mut renewals.expect("a stream").into_inner()).await.ttl, 600);
}

#[tokio::test]
async fn streams_end_if_their_unread_events_need_too_much_memory() {
    let served = start().await;
    let endpoint = Channel::from_shared(format!("http://{}", served.address())).expect("a URL");
    let endpoint = endpoint.user_agent("leaky").expect("a name").initial_stream_window_size(200);
    let mut watch = WatchClient::new(endpoint.connect().await.expect("the server listens"));
    let mut streams = Vec::new();
    for _ in 0..500 {
        let mut stream = watch.watch(stream::iter([create()])).await.expect("a stream").into_inner();
        next(&mut stream).await;
        streams.push(stream);
    }
    served.kv().put(put_of("k", "v".repeat(15_000))).await.expect("a put");
    check_others_continue(&served).await;
    for stream in streams.iter_mut().rev() {
        if let Err(status) = within(stream.message()).await {
            assert!(status.code() == Code::Unavailable && status.message().contains("not read"), "{status}");
            return;
        }
    }
    panic!("no stream has ended");
}

#[tokio::test]
async fn leaked_streams_are_refused() {
    let served = start().await;
    let lease = LeaseClient::new(connect(&served).await);
    let _leaked =
        leak("call", 8 << 10, async || lease.clone().lease_keep_alive(stream::pending()).await).await;
    check_others_continue(&served).await;
}

#[tokio::test]
async fn the_request_of_a_stream_counts_while_it_is_open() {
    const NAME_BYTES: usize = 64 << 10;
    let served = start().await;
    let election = ElectionClient::new(connect(&served).await);
    let request = LeaderRequest { name: vec![b'n'; NAME_BYTES].into() };
    let _leaked = leak("watch", NAME_BYTES, async || election.clone().observe(request.clone()).await).await;
    check_others_continue(&served).await;
}

#[tokio::test]
async fn leaked_connections_are_refused() {
    let served = start().await;
    let open = async || {
        let mut kv = KvClient::new(connect(&served).await);
        kv.range(pb::RangeRequest { key: "k".into(), ..Default::default() }).await.map(|_| kv)
    };
    let _leaked = leak("connection", 20 << 10, open).await;
    check_others_continue(&served).await;
}

#[tokio::test]
async fn unfinished_headers_count() {
    let value = "a".repeat(16_000);
    let http1 = format!("GET /health HTTP/1.1\r\n{}", format!("x: {value}\r\n").repeat(3)).into_bytes();
    // The preface, empty SETTINGS, and HEADERS of 16 KiB that never arrive completely.
    let frames = [0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0x40, 0, 1, 0, 0, 0, 0, 1];
    let http2 = [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", &frames[..], value.as_bytes()].concat();
    for unfinished in [http1, http2] {
        let served = start().await;
        // Without their headers, the budget would have room for all of them.
        let mut closings = JoinSet::new();
        for _ in 0..MEMORY_BYTES / 2 / (40 << 10) {
            let mut socket = TcpStream::connect(served.address()).await.expect("the server listens");
            let unfinished = unfinished.clone();
            closings.spawn(async move {
                socket.write_all(&unfinished).await?;
                socket.read_to_end(&mut Vec::new()).await
            });
        }
        assert!(within(closings.join_next()).await.is_some(), "one is closed");
    }
}

#[tokio::test]
async fn the_headers_of_http1_have_a_limit() {
    let served = start().await;
    for (kib, status) in [(63, "HTTP/1.1 200"), (64, "HTTP/1.1 431")] {
        let mut socket = TcpStream::connect(served.address()).await.expect("the server listens");
        let request = format!("GET /version HTTP/1.1\r\nx: {}\r\n\r\n", "a".repeat(kib << 10));
        socket.write_all(request.as_bytes()).await.expect("it fits into the buffers");
        let mut line = [0; 12];
        within(socket.read_exact(&mut line)).await.expect("a response");
        assert_eq!(String::from_utf8_lossy(&line), status);
    }
}
