use std::sync::Arc;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Wake, Waker};

use tenure_proto::codec::SmallCodec;
use tenure_replica::Input;
use tenure_replica::effect::{Answer, Failure};
use tenure_state::applied::Reply;
use tenure_state::command::Write;
use tenure_state::ids::Revision;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tonic::codec::Codec as _;
use tonic::codegen::http;
use tonic::{Code, Streaming};

use super::*;
use crate::edge::fake::{CLUSTER, Fake, MEMBER, TEST_TIMEOUT, header, within};

type Request = Result<pb::LeaseKeepAliveRequest, Status>;

/// Requests as a client sends them, one at a time.
struct Requests(mpsc::UnboundedReceiver<Request>);

impl Stream for Requests {
    type Item = Request;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<Option<Request>> {
        self.0.poll_recv(cx)
    }
}

fn requests() -> (mpsc::UnboundedSender<Request>, Requests) {
    let (sender, receiver) = mpsc::unbounded_channel();
    (sender, Requests(receiver))
}

type Responses = Streaming<pb::LeaseKeepAliveResponse>;

/// The responses as a client reads them.
fn stream(fake: &Fake, requests: impl Stream<Item = Request> + Unpin + Send + 'static) -> Responses {
    let body =
        KeepAlive::new(fake.ctx.clone().into(), requests, (fake.ctx.renewers.stream(None), Pacer::new(None)));
    let decoder = SmallCodec::<pb::LeaseKeepAliveRequest, pb::LeaseKeepAliveResponse>::default().decoder();
    Streaming::new_response(decoder, body, http::StatusCode::OK, None, None)
}

fn ask(id: i64) -> Request {
    Ok(pb::LeaseKeepAliveRequest { id })
}

/// A loop where leases with positive IDs exist and have 2.5 s left. Also returns the batches that it received.
fn renewing() -> (Fake, Arc<Mutex<Vec<Vec<i64>>>>) {
    let batches = Arc::new(Mutex::new(Vec::new()));
    let seen = batches.clone();
    let fake = Fake::new(move |input| {
        let Input::Renew { ids, .. } = input else { panic!("only renewals, not {input:?}") };
        seen.lock().expect("no test panics with it").push(ids.iter().map(|id| id.0).collect());
        let left = |id: LeaseId| (id.0 > 0).then(|| Nanos::from_millis(2_500));
        let renewed = ids.into_iter().map(|id| Renewed { id, remaining: left(id), is_whole: true }).collect();
        Some(Ok((header(9), Answer::Renewed(renewed))))
    });
    (fake, batches)
}

#[tokio::test]
async fn waiting_requests_become_one_batch_with_all_answers_ready_at_once() {
    let (fake, batches) = renewing();
    let (sender, requests) = requests();
    for id in [5, -3, 5, 8] {
        sender.send(ask(id)).expect("the stream is open");
    }
    let mut stream = stream(&fake, requests);
    let first = within(stream.next()).await.expect("an answer").expect("no error");
    let header = pb::ResponseHeader { cluster_id: CLUSTER, member_id: MEMBER, revision: 9, raft_term: 3 };
    assert_eq!(first, pb::LeaseKeepAliveResponse { header: Some(header), id: 5, ttl: 2 });
    let mut cx = TaskContext::from_waker(Waker::noop());
    for (id, ttl) in [(-3, 0), (5, 2), (8, 2)] {
        let Poll::Ready(Some(Ok(answer))) = Pin::new(&mut stream).poll_next(&mut cx) else {
            panic!("the answer to {id} is not there at once")
        };
        assert_eq!((answer.id, answer.ttl), (id, ttl));
    }
    assert!(Pin::new(&mut stream).poll_next(&mut cx).is_pending());
    assert_eq!(*batches.lock().expect("no panic"), [[5, -3, 5, 8]]);

    // The missing lease did not end the stream.
    sender.send(ask(1)).expect("the stream is open");
    assert_eq!(within(stream.next()).await.expect("an answer").expect("no error").id, 1);
}

#[tokio::test]
async fn a_renewal_lasts_for_at_least_a_second() {
    let fake = Fake::new(|input| {
        let renewed = |id, ms| Renewed { id, remaining: Some(Nanos::from_millis(ms)), is_whole: true };
        Some(match input {
            Input::Renew { ids, .. } => {
                let left = |id: LeaseId| if id.0 % 2 == 0 { 100 } else { 5_000 };
                let renewed = ids.into_iter().map(|id| renewed(id, left(id))).collect();
                Ok((header(9), Answer::Renewed(renewed)))
            }
            Input::Write { write: Write::Renew(renewal), .. } => {
                let ids = vec![LeaseId(2), LeaseId(4)];
                assert_eq!(*renewal, Renewal { ids: ids.clone(), ttl: None, at_least: SECOND });
                // The second one ends with its parent.
                let renewed = vec![renewed(ids[0], 1_000), renewed(ids[1], 300)];
                Ok((
                    header(9),
                    Answer::Applied(Reply::Renewed {
                        renewed,
                        ttl_changes: Vec::new(),
                        revision: Revision(9),
                    }),
                ))
            }
            other => panic!("only renewals, not {other:?}"),
        })
    });
    let requests = tokio_stream::iter((1..=4).map(ask));
    let answers: Vec<_> = within(stream(&fake, requests).collect::<Result<_, _>>()).await.expect("no error");
    let told: Vec<_> = answers.iter().map(|answer| (answer.id, answer.ttl)).collect();
    assert_eq!(told, [(1, 5), (2, 1), (3, 5), (4, 1)]);
}

#[tokio::test]
async fn a_client_that_is_done_gets_its_last_answers_and_a_good_end() {
    let (fake, batches) = renewing();
    let (sender, requests) = requests();
    sender.send(ask(1)).expect("the stream is open");
    sender.send(ask(2)).expect("the stream is open");
    drop(sender);
    let mut stream = stream(&fake, requests);
    let mut answered = Vec::new();
    while let Some(answer) = within(stream.next()).await {
        answered.push(answer.expect("no error").id);
    }
    assert_eq!(answered, [1, 2]);
    assert_eq!(batches.lock().expect("no panic").len(), 1);
    assert!(within(stream.next()).await.is_none(), "it stays ended");
}

/// A loop that reports the pace of each batch, and answers it when the test says so.
fn paced() -> (Fake, std::sync::mpsc::Receiver<Pace>, std::sync::mpsc::Sender<()>) {
    let (told, paces) = std::sync::mpsc::channel();
    let (go_on, wait) = std::sync::mpsc::channel::<()>();
    let fake = Fake::new(move |input| {
        let Input::Renew { ids, pace, .. } = input else { panic!("only renewals, not {input:?}") };
        told.send(pace).expect("the test listens");
        wait.recv_timeout(TEST_TIMEOUT).expect("the test goes on");
        let renewed = ids.into_iter().map(|id| Renewed { id, remaining: None, is_whole: false }).collect();
        Some(Ok((header(9), Answer::Renewed(renewed))))
    });
    (fake, paces, go_on)
}

#[tokio::test]
async fn a_client_that_does_not_wait_for_answers_counts_as_flowing() {
    let (fake, paces, go_on) = paced();
    let (sender, requests) = requests();
    let mut stream = stream(&fake, requests);
    let mut cx = TaskContext::from_waker(Waker::noop());
    for id in [1, 2] {
        sender.send(ask(id)).expect("the stream is open");
        assert!(Pin::new(&mut stream).poll_next(&mut cx).is_pending());
    }
    for (id, pace) in [(1, Pace::Unknown), (2, Pace::Flowing)] {
        go_on.send(()).expect("the loop waits");
        assert_eq!(within(stream.next()).await.expect("an answer").expect("no error").id, id);
        assert_eq!(paces.recv_timeout(TEST_TIMEOUT), Ok(pace));
    }
}

#[tokio::test]
async fn a_renewal_does_not_wait_behind_a_periodic_one() {
    let (fake, paces, go_on) = paced();
    let (sender, requests) = requests();
    let mut stream = stream(&fake, requests);
    sender.send(ask(1)).expect("the stream is open");
    go_on.send(()).expect("the loop waits");
    within(stream.next()).await.expect("an answer").expect("no error");
    assert_eq!(paces.recv_timeout(TEST_TIMEOUT), Ok(Pace::Unknown));
    // The stream must be idle for at least this long.
    tokio::time::sleep(std::time::Duration::from_millis(40)).await;
    for id in [1, 2] {
        sender.send(ask(id)).expect("the stream is open");
        assert!(Pin::new(&mut stream).poll_next(&mut TaskContext::from_waker(Waker::noop())).is_pending());
    }
    assert!(matches!(paces.recv_timeout(TEST_TIMEOUT), Ok(Pace::Periodic { .. })));
    go_on.send(()).expect("the loop waits");
    assert_eq!(paces.recv_timeout(TEST_TIMEOUT), Ok(Pace::Flowing), "it was sent before the first response");
    go_on.send(()).expect("the loop waits");
    for id in [1, 2] {
        assert_eq!(within(stream.next()).await.expect("an answer").expect("no error").id, id);
    }
}

#[tokio::test]
async fn more_than_a_batch_is_several() {
    let (fake, batches) = renewing();
    let (sender, requests) = requests();
    let count = BATCH_MAX as i64 + 10;
    for id in 1..=count {
        sender.send(ask(id)).expect("the stream is open");
    }
    drop(sender);
    let mut stream = stream(&fake, requests);
    // A tokio channel returns at most 128 messages per poll. The network has no such limit.
    tokio::task::unconstrained(async {
        for id in 1..=count {
            assert_eq!(within(stream.next()).await.expect("an answer").expect("no error").id, id);
        }
        assert!(within(stream.next()).await.is_none());
    })
    .await;
    let sizes: Vec<usize> = batches.lock().expect("no panic").iter().map(Vec::len).collect();
    assert_eq!(sizes, [BATCH_MAX, 10]);
}

/// Many requests at once. Counts how many were read.
struct Flood {
    read: Arc<AtomicUsize>,
    count: usize,
}

impl Stream for Flood {
    type Item = Request;

    fn poll_next(self: Pin<&mut Self>, _: &mut TaskContext<'_>) -> Poll<Option<Request>> {
        match self.read.load(Ordering::Relaxed) {
            read if read == self.count => Poll::Pending,
            read => {
                self.read.store(read + 1, Ordering::Relaxed);
                Poll::Ready(Some(ask(read as i64)))
            }
        }
    }
}

/// Whether the waker was called.
#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Polls until the stream no longer wakes itself.
fn poll_while_woken(stream: &mut Responses) {
    let woken = Arc::new(Woken::default());
    let waker = Waker::from(Arc::clone(&woken));
    loop {
        assert!(Pin::new(&mut *stream).poll_next(&mut TaskContext::from_waker(&waker)).is_pending());
        if !woken.0.swap(false, Ordering::Relaxed) {
            return;
        }
    }
}

#[tokio::test]
async fn a_flood_is_read_as_far_as_there_is_room_while_nothing_is_answered() {
    let silent = Fake::new(|_| None);
    let read = Arc::new(AtomicUsize::new(0));
    let mut stream = stream(&silent, Flood { read: Arc::clone(&read), count: usize::MAX });
    poll_while_woken(&mut stream);
    assert_eq!(read.load(Ordering::Relaxed), BATCH_MAX + WAITING_MAX, "a batch, and what waits behind it");
}

#[tokio::test]
async fn requests_that_waited_behind_a_batch_are_batched_too() {
    let (told, sizes) = std::sync::mpsc::channel();
    let (go_on, wait) = std::sync::mpsc::channel::<()>();
    let fake = Fake::new(move |input| {
        let Input::Renew { ids, .. } = input else { panic!("only renewals, not {input:?}") };
        told.send(ids.len()).expect("the test listens");
        wait.recv_timeout(TEST_TIMEOUT).expect("the test goes on");
        let renewed = ids.into_iter().map(|id| Renewed { id, remaining: None, is_whole: false }).collect();
        Some(Ok((header(9), Answer::Renewed(renewed))))
    });
    let requests = Flood { read: Arc::default(), count: 3 * BATCH_MAX };
    let mut stream = stream(&fake, requests);
    poll_while_woken(&mut stream);
    (0..3).for_each(|_| go_on.send(()).expect("the loop waits"));
    tokio::task::unconstrained(async {
        for id in 0..3 * BATCH_MAX as i64 {
            assert_eq!(within(stream.next()).await.expect("an answer").expect("no error").id, id);
        }
    })
    .await;
    assert_eq!(sizes.try_iter().collect::<Vec<_>>(), [BATCH_MAX; 3]);
}

#[tokio::test]
async fn a_failure_ends_the_stream_with_its_status() {
    for (failure, text) in
        [(Failure::NoLeader, "etcdserver: no leader"), (Failure::Stopped, "etcdserver: server stopped")]
    {
        let fake = Fake::failing(failure);
        let (sender, requests) = requests();
        sender.send(ask(1)).expect("the stream is open");
        let mut stream = stream(&fake, requests);
        let status = within(stream.next()).await.expect("an end").expect_err("an error");
        assert_eq!((status.code(), status.message()), (Code::Unavailable, text));
        assert!(within(stream.next()).await.is_none());
    }
}

#[tokio::test]
async fn a_broken_request_is_told_after_the_answers_before_it() {
    let (fake, _) = renewing();
    let (sender, requests) = requests();
    sender.send(ask(1)).expect("the stream is open");
    sender.send(Err(Status::internal("broken"))).expect("the stream is open");
    let mut stream = stream(&fake, requests);
    assert_eq!(within(stream.next()).await.expect("an answer").expect("no error").id, 1);
    assert_eq!(within(stream.next()).await.expect("an end").expect_err("an error").message(), "broken");
    assert!(within(stream.next()).await.is_none());
}

#[tokio::test]
async fn a_message_that_is_too_large_is_refused_in_the_words_of_etcd() {
    let (fake, _) = renewing();
    let (sender, requests) = requests();
    let by_tonic = "Error, decoded message length too large: found 9 bytes, the limit is: 5 bytes";
    sender.send(Err(Status::out_of_range(by_tonic))).expect("the stream is open");
    let mut stream = stream(&fake, requests);
    let status = within(stream.next()).await.expect("an end").expect_err("an error");
    assert_eq!(status.code(), Code::ResourceExhausted);
    assert!(status.message().starts_with("grpc: received message larger than max ("), "{status}");
}

#[tokio::test]
async fn an_idle_stream_and_one_that_waits_end_when_the_server_stops() {
    for asked in [0, 1] {
        let waiting = Fake::new(|_| None);
        let (sender, requests) = requests();
        for id in 0..asked {
            sender.send(ask(id)).expect("the stream is open");
        }
        let mut stream = stream(&waiting, requests);
        assert!(Pin::new(&mut stream).poll_next(&mut TaskContext::from_waker(Waker::noop())).is_pending());
        waiting.stop();
        let status = within(stream.next()).await.expect("an end").expect_err("an error");
        assert_eq!((status.code(), status.message()), (Code::Unavailable, "etcdserver: server stopped"));
        assert!(within(stream.next()).await.is_none());
    }
}
