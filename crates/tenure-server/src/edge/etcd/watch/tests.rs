//! Tests of the watch stream. A channel takes the place of the client, and the test that of the hub.

mod wire;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Wake, Waker};

use bytes::{Buf, BytesMut};
use http_body_util::BodyExt;
use prost::Message;
use tenure_mailbox::{Receiver, mailbox};
use tenure_proto::mvccpb;
use tenure_replica::effect::{WatchBatch, WatchRefusal};
use tenure_replica::input::Input;
use tenure_state::ids::{LeaseId, MemberId, RevisionAt};
use tenure_state::record::{Event, Record};
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Code;

use super::*;
use crate::config::identity::Identity;
use crate::driver::handle::Handle;
use crate::driver::to_loop::ToLoop;
use crate::edge::Limits;
use crate::edge::fake;
use crate::edge::fake::within;
use crate::telemetry::log_limiter::LogLimiter;

type Requests = UnboundedReceiverStream<Result<pb::WatchRequest, Status>>;

/// A stream and both of its ends.
struct Pair {
    watching: Watching<Requests>,
    client: Option<mpsc::UnboundedSender<Result<pb::WatchRequest, Status>>>,
    hub: mpsc::UnboundedSender<WatchOutput>,
    to_loop: Receiver<ToLoop>,
    stop: tokio::sync::watch::Sender<bool>,
}

/// The context of member 2 of cluster 1, and the sender that stops it.
fn context(handle: Handle) -> (Context, tokio::sync::watch::Sender<bool>) {
    let identity = Identity {
        cluster: 1,
        member: MemberId(2),
        name: "a".into(),
        peer_urls: Vec::new(),
        client_urls: Vec::new(),
    };
    let (stop, stopping) = tokio::sync::watch::channel(false);
    let limits = Limits { max_request_bytes: 1000, ..Limits::default() };
    let identity = Arc::new(identity);
    let ctx = Context {
        handle,
        identity,
        members: crate::driver::members::channel(MemberId(2)).1,
        is_joinable: true,
        forecast: Arc::default(),
        limits,
        stopping,
        lag: tokio::sync::watch::channel(tenure_replica::Lag::None).1,
        leaderless: tokio::sync::watch::channel(Default::default()).1,
        storage: None,
        slow_log: Arc::new(LogLimiter::per_second()),
        refusal_log: Arc::new(LogLimiter::per_minute()),
        response_memory: fake::response_memory(),
        stream_failures: fake::stream_failures(),
        renewers: Arc::default(),
        clients: Arc::default(),
        client_samples: Arc::default(),
        hosts_answered: Arc::default(),
        auth: fake::auth(),
        snapshots: Arc::new(tokio::sync::Semaphore::new(1)),
        confirmations: Arc::default(),
        long_scans: Arc::default(),
        started_at: tokio::time::Instant::now(),
    };
    (ctx, stop)
}

fn pair() -> Pair {
    let (sender, mut to_loop) = mailbox();
    let (ctx, stop) = context(Handle::new(sender));
    ctx.handle.observe_term(3);
    let (client, requests) = mpsc::unbounded_channel();
    let watching = Watching::new(ctx, Arc::default(), UnboundedReceiverStream::new(requests));
    let hub = match to_loop.try_recv() {
        Some(ToLoop::OpenWatch { outputs, .. }) => outputs,
        _ => panic!("a stream opens first"),
    };
    Pair { watching, client: Some(client), hub, to_loop, stop }
}

impl Pair {
    fn ask(&self, request: pb::watch_request::RequestUnion) {
        let request = pb::WatchRequest { request_union: Some(request), ..Default::default() };
        self.client.as_ref().expect("the client still talks").send(Ok(request)).expect("it is listened to");
    }

    fn create(&self, create: pb::WatchCreateRequest) {
        self.ask(pb::watch_request::RequestUnion::CreateRequest(create));
    }

    fn tell(&self, output: WatchOutput) {
        self.hub.send(output).expect("the edge listens");
    }

    /// The next response, decoded as a client would do it.
    async fn next(&mut self) -> pb::WatchResponse {
        let response = within(self.watching.next()).await.expect("the stream goes on").expect("no error");
        let mut bytes = BytesMut::new();
        if let Some(mut rest) =
            response.write(&mut bytes, &self.watching.ctx.values()).expect("it fits into a message")
        {
            while let Some(piece) = rest.next().await {
                bytes.extend_from_slice(&piece.expect("no error"));
            }
        }
        assert_eq!((bytes.get_u8(), bytes.get_u32() as usize), (0, bytes.len()));
        pb::WatchResponse::decode(bytes).expect("it is a WatchResponse")
    }

    /// Polls the stream until it waits.
    async fn settle(&mut self) {
        let waits =
            std::future::poll_fn(|cx| Poll::Ready(Pin::new(&mut self.watching).poll_next(cx).is_pending()));
        assert!(waits.await, "nothing was to be sent");
    }

    fn asked(&mut self) -> Vec<WatchInput> {
        let asked = std::iter::from_fn(|| self.to_loop.try_recv()).flat_map(|message| match message {
            ToLoop::Tell(Input::Watch { request, .. }) => vec![request],
            ToLoop::Credit { read, .. } => {
                read.into_iter().map(|(id, bytes)| WatchInput::Credit { id, bytes }).collect()
            }
            _ => panic!("only watch requests"),
        });
        asked.collect()
    }
}

fn header(revision: i64) -> Option<pb::ResponseHeader> {
    Some(pb::ResponseHeader { cluster_id: 1, member_id: 2, revision, raft_term: 3 })
}

fn put(revision: i64, value_bytes: usize, prev: bool) -> Event {
    let record = |revision| Record {
        key: Bytes::from_static(b"k"),
        value: vec![b'v'; value_bytes].into(),
        create: Revision(2),
        at: RevisionAt { main: Revision(revision), sub: 0 },
        version: revision - 1,
        lease: LeaseId(7),
    };
    Event { record: Arc::new(record(revision)), prev: prev.then(|| Arc::new(record(revision - 1))) }
}

fn events(id: i64, events: Vec<Event>, prev: bool, bytes: usize) -> WatchOutput {
    let revision = events.last().expect("events").record.at.main;
    WatchOutput::Events { id, revision, batch: Arc::new(WatchBatch::new(events)), prev, bytes }
}

#[tokio::test]
async fn requests_are_passed_on_in_order_as_the_hub_reads_them() {
    let mut pair = pair();
    pair.create(pb::WatchCreateRequest { key: "a".into(), range_end: "b".into(), ..Default::default() });
    pair.create(pb::WatchCreateRequest {
        range_end: vec![0].into(),
        start_revision: -3,
        progress_notify: true,
        filters: vec![0, 1],
        prev_kv: true,
        watch_id: 9,
        ..Default::default()
    });
    pair.ask(pb::watch_request::RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id: 4 }));
    pair.ask(pb::watch_request::RequestUnion::ProgressRequest(pb::WatchProgressRequest {}));
    pair.client
        .as_ref()
        .expect("open")
        .send(Ok(pb::WatchRequest { request_union: None, ..Default::default() }))
        .expect("open");
    pair.settle().await;

    let asked = pair.asked();
    let [first, second, cancel, progress] = &asked[..] else { panic!("four requests, not {asked:?}") };
    let WatchInput::Create(first) = first else { panic!("{first:?}") };
    assert_eq!(first.range, KeyRange::new("a".into(), "b".into()));
    assert!(
        first.puts && first.deletes && !first.prev && !first.progress && first.id == 0 && first.start == 0
    );
    let WatchInput::Create(second) = second else { panic!("{second:?}") };
    // An empty key stands for the lowest one.
    assert_eq!(second.range, KeyRange::From(vec![0].into()));
    assert!(!second.puts && !second.deletes && second.prev && second.progress);
    assert_eq!((second.id, second.start), (9, -3));
    assert!(matches!(cancel, WatchInput::Cancel { id: 4 }));
    assert!(matches!(progress, WatchInput::Progress));
}

#[tokio::test]
async fn answers_look_as_those_of_etcd() {
    let mut pair = pair();
    for _ in 0..4 {
        pair.create(pb::WatchCreateRequest { key: "a".into(), ..Default::default() });
    }
    pair.settle().await;
    let revision = Revision(8);

    pair.tell(WatchOutput::Created { id: 0, revision });
    let created = pb::WatchResponse { header: header(8), created: true, ..Default::default() };
    assert_eq!(pair.next().await, created);

    for (why, text) in [
        (WatchRefusal::EmptyRange, "mvcc: watcher range is empty"),
        (WatchRefusal::DuplicateId, "mvcc: duplicate watch ID provided on the WatchStream"),
        (WatchRefusal::NegativeStart, "etcdserver: mvcc: required revision has been compacted"),
    ] {
        pair.tell(WatchOutput::Refused { why, revision });
        let refused = pb::WatchResponse {
            header: header(8),
            watch_id: -1,
            created: true,
            canceled: true,
            cancel_reason: text.into(),
            ..Default::default()
        };
        assert_eq!(pair.next().await, refused);
    }

    pair.tell(WatchOutput::Progress { id: -1, revision });
    let progress = pb::WatchResponse { header: header(8), watch_id: -1, ..Default::default() };
    assert_eq!(pair.next().await, progress);

    pair.tell(WatchOutput::Compacted { id: 5, compacted: Revision(6) });
    let compacted = pb::WatchResponse {
        header: header(0),
        watch_id: 5,
        canceled: true,
        compact_revision: 6,
        ..Default::default()
    };
    assert_eq!(pair.next().await, compacted);

    pair.tell(WatchOutput::Cancelled { id: 6, revision });
    let cancelled =
        pb::WatchResponse { header: header(8), watch_id: 6, canceled: true, ..Default::default() };
    assert_eq!(pair.next().await, cancelled);
}

#[tokio::test]
async fn events_are_packed_once_and_their_credit_given_back_when_they_are_out() {
    let mut pair = pair();
    let batch = Arc::new(WatchBatch::new(vec![put(3, 5, true)]));
    for id in [1, 2, 1] {
        let batch = Arc::clone(&batch);
        let revision = Revision(3);
        pair.tell(WatchOutput::Events { id, revision, batch, prev: true, bytes: 100 });
    }
    let shown = to_event(&put(3, 5, true), true);
    for id in [1, 2, 1] {
        let wanted = pb::WatchResponse {
            header: header(3),
            watch_id: id,
            events: vec![shown.clone()],
            ..Default::default()
        };
        assert_eq!(pair.next().await, wanted);
    }
    assert!(pair.asked().is_empty(), "the last one may not be out yet");
    pair.settle().await;
    let credits = pair.asked();
    assert!(
        matches!(
            credits[..],
            [WatchInput::Credit { id: 1, bytes: 200 }, WatchInput::Credit { id: 2, bytes: 100 }]
        ),
        "{credits:?}"
    );

    let never = batch.packed(|| panic!("they were packed before"));
    assert!(!never.is_empty());
}

/// Each stream gets data as soon as its client can take a single byte. If large events were copied, many clients that do not read would use
/// much memory.
#[tokio::test]
async fn all_streams_share_the_bytes_of_large_events() {
    let mut long = put(3, 5, false);
    Arc::make_mut(&mut long.record).value = vec![b'v'; 100_000].into();
    let batch = Arc::new(WatchBatch::new(vec![long]));
    let mut places = Vec::new();
    for _ in 0..2 {
        let pair = pair();
        let batch = Arc::clone(&batch);
        pair.tell(WatchOutput::Events { id: 1, revision: Revision(3), batch, prev: false, bytes: 100 });
        let values = pair.watching.ctx.values();
        let mut body = WatchBody::new(pair.watching, values);
        let mut next = async || {
            let frame = body.frame().await.expect("the stream goes on").expect("no error");
            frame.into_data().expect("no trailers yet")
        };
        assert!(next().await.len() < 100, "what comes before the events");
        places.push(next().await.as_ptr());
    }
    assert_eq!(places[0], places[1]);
}

fn to_event(event: &Event, prev: bool) -> mvccpb::Event {
    crate::edge::etcd::to_proto::event(event, prev).expect("its values are inline")
}

#[tokio::test]
async fn a_request_is_read_during_a_long_run_of_events() {
    let mut pair = pair();
    for revision in 3..200 {
        pair.tell(events(1, vec![put(revision, 1, false)], false, 1));
    }
    pair.next().await;
    pair.create(pb::WatchCreateRequest::default());
    for _ in 0..UNCHECKED_MAX {
        pair.next().await;
    }
    assert!(matches!(pair.asked()[..], [WatchInput::Create(_)]));
}

#[tokio::test]
async fn a_long_run_of_events_gives_credit_back_on_its_way() {
    let mut pair = pair();
    for revision in 3..6 {
        pair.tell(events(1, vec![put(revision, 1, false)], false, CREDIT_STEP_BYTES));
    }
    pair.next().await;
    pair.next().await;
    assert!(matches!(pair.asked()[..], [WatchInput::Credit { id: 1, bytes: CREDIT_STEP_BYTES }]));
}

#[tokio::test]
async fn a_watch_that_asked_for_it_gets_large_responses_in_pieces() {
    let mut pair = pair();
    for fragment in [true, false] {
        pair.create(pb::WatchCreateRequest { key: "a".into(), fragment, ..Default::default() });
    }
    pair.settle().await;
    pair.asked();
    for id in 0..2 {
        pair.tell(WatchOutput::Created { id, revision: Revision(2) });
        pair.next().await;
    }

    let limit = 1000 + MESSAGE_OVERHEAD_BYTES;
    let large: Vec<Event> = [limit / 2, limit / 3, limit / 2, 2 * limit, 1]
        .into_iter()
        .zip(3..)
        .map(|(bytes, revision)| put(revision, bytes, false))
        .collect();
    pair.tell(events(0, large.clone(), false, CREDIT_STEP_BYTES));
    pair.tell(events(1, large.clone(), false, 88));

    let mut got = Vec::new();
    for (count, fragment) in [(2, true), (1, true), (1, true), (1, false)] {
        let piece = pair.next().await;
        assert_eq!((piece.events.len(), piece.fragment), (count, fragment));
        assert_eq!((piece.watch_id, &piece.header), (0, &header(7)));
        assert!(piece.events.len() == 1 || piece.encoded_len() < limit);
        got.extend(piece.events);
    }
    assert!(pair.asked().is_empty(), "the last piece may not be out yet");
    let whole = pair.next().await;
    assert_eq!((whole.watch_id, whole.fragment), (1, false));
    assert_eq!(got, whole.events, "the pieces are the whole");
    pair.settle().await;
    assert!(matches!(
        pair.asked()[..],
        [WatchInput::Credit { id: 0, bytes: CREDIT_STEP_BYTES }, WatchInput::Credit { id: 1, bytes: 88 }]
    ));

    // A single event is never split, whatever its size, nor is a response that fits.
    pair.tell(events(0, vec![put(9, 2 * limit, false)], false, 1));
    assert!(!pair.next().await.fragment);
    pair.tell(events(0, vec![put(10, 9, false), put(11, 9, false)], false, 1));
    let small = pair.next().await;
    assert_eq!((small.events.len(), small.fragment), (2, false));
}

#[tokio::test]
async fn each_watch_is_fragmented_only_if_it_requested_it() {
    let mut pair = pair();
    let revision = Revision(2);
    let large = || events(0, vec![put(3, 2000, false), put(4, MESSAGE_OVERHEAD_BYTES, false)], false, 1);
    for fragment in [true, false, true, false, true, false] {
        pair.create(pb::WatchCreateRequest { key: "a".into(), fragment, ..Default::default() });
    }
    pair.settle().await;
    // Three watches requested fragments: one was refused, one cancelled, and one ended by a compaction. Later watches must not inherit
    // this.
    pair.tell(WatchOutput::Refused { why: WatchRefusal::EmptyRange, revision });
    pair.next().await;
    for end in
        [WatchOutput::Cancelled { id: 0, revision }, WatchOutput::Compacted { id: 0, compacted: revision }]
    {
        pair.tell(WatchOutput::Created { id: 0, revision });
        pair.next().await;
        pair.tell(large());
        assert!(!pair.next().await.fragment);
        pair.tell(WatchOutput::Cancelled { id: 0, revision });
        pair.next().await;
        pair.tell(WatchOutput::Created { id: 0, revision });
        pair.next().await;
        pair.tell(large());
        assert!(pair.next().await.fragment);
        assert!(!pair.next().await.fragment);
        pair.tell(end);
        pair.next().await;
    }
    pair.tell(WatchOutput::Created { id: 0, revision });
    pair.next().await;
    pair.tell(large());
    assert!(!pair.next().await.fragment);
}

/// Whether the waker was called.
#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Runs without a runtime, because tokio's channels limit how much a task may do at a time.
#[test]
fn many_requests_at_once_let_others_have_a_turn_and_are_not_forgotten() {
    let mut pair = pair();
    for _ in 0..REQUESTS_PER_POLL + 10 {
        pair.ask(pb::watch_request::RequestUnion::ProgressRequest(pb::WatchProgressRequest {}));
    }
    let woken = Arc::new(Woken::default());
    let waker = Waker::from(Arc::clone(&woken));
    let mut cx = TaskContext::from_waker(&waker);
    assert!(Pin::new(&mut pair.watching).poll_next(&mut cx).is_pending());
    assert_eq!(pair.asked().len(), REQUESTS_PER_POLL);
    assert!(woken.0.load(Ordering::Relaxed), "it comes back by itself");
    assert!(Pin::new(&mut pair.watching).poll_next(&mut cx).is_pending());
    assert_eq!(pair.asked().len(), 10);
}

#[tokio::test]
async fn a_client_that_has_closed_its_side_still_gets_events() {
    let mut pair = pair();
    pair.create(pb::WatchCreateRequest { key: "a".into(), ..Default::default() });
    pair.client = None;
    pair.settle().await;
    pair.tell(WatchOutput::Created { id: 0, revision: Revision(2) });
    assert!(pair.next().await.created);
    pair.tell(events(0, vec![put(3, 1, false)], false, 1));
    assert_eq!(pair.next().await.events.len(), 1);
}

#[tokio::test]
async fn a_stop_ends_the_stream_in_the_words_of_etcd() {
    async fn check(mut watching: Watching<Requests>) {
        let status = within(watching.next()).await.expect("a last word").expect_err("an error");
        assert_eq!((status.code(), status.message()), (Code::Unavailable, "etcdserver: server stopped"));
        assert!(within(watching.next()).await.is_none());
    }
    let stopped = pair();
    stopped.stop.send(true).expect("it is heard");
    check(stopped.watching).await;
    // The loop has ended without a message.
    let Pair { watching, hub, .. } = pair();
    drop(hub);
    check(watching).await;
}

#[tokio::test]
async fn a_request_that_cannot_be_read_ends_the_stream_and_dropping_it_closes_its_watches() {
    let mut pair = pair();
    let broken = Status::internal("failed to decode");
    pair.client.as_ref().expect("open").send(Err(broken)).expect("open");
    let status = within(pair.watching.next()).await.expect("a last word").expect_err("an error");
    assert_eq!(status.code(), Code::Internal);
    assert!(within(pair.watching.next()).await.is_none());
    let Pair { watching, mut to_loop, .. } = pair;
    drop(watching);
    let closed = std::iter::from_fn(|| to_loop.try_recv()).last();
    assert!(matches!(closed, Some(ToLoop::Tell(Input::Watch { request: WatchInput::Close, .. }))));
}

#[tokio::test]
async fn a_request_that_is_too_large_is_refused_in_the_words_of_etcd() {
    let mut pair = pair();
    let by_tonic = "Error, decoded message length too large: found 9 bytes, the limit is: 5 bytes";
    pair.client.as_ref().expect("open").send(Err(Status::out_of_range(by_tonic))).expect("open");
    let status = within(pair.watching.next()).await.expect("a last word").expect_err("an error");
    assert_eq!(status.code(), Code::ResourceExhausted);
    assert!(status.message().starts_with("grpc: received message larger than max ("), "{status}");
}

#[tokio::test]
async fn requests_are_read_no_faster_than_responses() {
    let mut pair = pair();
    for _ in 0..10 {
        pair.create(pb::WatchCreateRequest { key: "a".into(), ..Default::default() });
    }
    pair.settle().await;
    pair.asked();
    for id in 0..10 {
        pair.tell(WatchOutput::Created { id, revision: Revision(2) });
        pair.create(pb::WatchCreateRequest { key: "a".into(), ..Default::default() });
    }
    pair.next().await;
    pair.next().await;
    assert_eq!(pair.asked().len(), 2);
}
