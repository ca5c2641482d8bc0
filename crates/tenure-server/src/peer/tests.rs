//! Tests of [`Peers`] on real sockets, some with a faulty other end.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::sync::OnceLock;
use std::time::Instant;

use bytes::{Bytes, BytesMut};
use prost::Message as _;
use tenure_mailbox::{Receiver, mailbox};
use tenure_proto::peer as pb;
use tenure_replica::{Input, formats};

use super::ask::{Known, ask_members};
use super::*;
use crate::driver::outgoing::tests::append;

mod called_back;
mod copies;
mod lives;
mod replicas;
mod snapshots;

/// Maximum wait for an expected event. Much longer than it takes.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);
const CLUSTER: u64 = 0xc1;

fn me(id: u64, url: &str) -> Me {
    Me {
        cluster: CLUSTER,
        member: MemberId(id),
        incarnation: 1,
        life: 1,
        peer_urls: vec![url.to_owned()],
        seed_urls: Vec::new(),
        heartbeat: Duration::from_millis(100),
        election_timeout: Duration::from_secs(1),
        snapshot_stall_max: Duration::from_secs(30),
        round_trip_every: Duration::MAX,
        entry_format: formats::NEWEST,
        holds_formats: false,
        tls: None,
    }
}

fn member(id: u64, url: &str) -> Member {
    Member {
        id: MemberId(id),
        name: format!("m{id}"),
        peer_urls: vec![url.to_owned()],
        client_urls: vec!["http://c:1".to_owned()],
        is_learner: id == 3,
    }
}

fn named(index: u64) -> Message {
    Message::Fingerprint { index, form: 1, fingerprint: 7 }
}

fn large(bytes: usize) -> Message {
    Message::Forward { entries: vec![Bytes::from(vec![5; bytes])] }
}

#[derive(Debug, PartialEq)]
enum Heard {
    Connected(u64),
    Lost {
        member: u64,
        refused: bool,
    },
    From(u64, Message),
    Halt(String),
    /// A snapshot with this applied index.
    Snapshot(u64),
    SnapshotSent {
        to: u64,
        ok: bool,
    },
}

/// A member without a replica. The test reads the messages to its loop.
struct Node {
    peers: Peers,
    inbox: Receiver<ToLoop>,
    heard: std::collections::VecDeque<Heard>,
    url: String,
}

/// For members that receive no snapshots.
fn nowhere() -> Arc<Incoming> {
    let origin = tenure_replica::disk::wal::Origin { cluster: CLUSTER, member: 0 };
    let deleted = tenure_storage::Dir::open(tempfile::tempdir().unwrap().path()).unwrap();
    Incoming::new(&deleted, 1 << 26, true, origin).unwrap()
}

fn listener() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    (listener, url)
}

/// A URL that refuses connections. The port stays bound while the tests run, so nothing else can listen there.
fn nobody() -> &'static str {
    static NOBODY: OnceLock<(socket2::Socket, String)> = OnceLock::new();
    let (_, url) = NOBODY.get_or_init(|| {
        let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
        socket.bind(&std::net::SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
        let address = socket.local_addr().unwrap().as_socket().unwrap();
        (socket, format!("http://{address}"))
    });
    url
}

impl Node {
    fn start(id: u64) -> Node {
        Node::start_with(id, |_| {})
    }

    fn start_with(id: u64, change: impl FnOnce(&mut Me)) -> Node {
        let (listener, url) = listener();
        let mut me = me(id, &url);
        change(&mut me);
        Node::start_on(listener, me)
    }

    fn start_on(listener: TcpListener, me: Me) -> Node {
        Node::start_taking(listener, me, nowhere())
    }

    fn start_taking(listener: TcpListener, me: Me, incoming: Arc<Incoming>) -> Node {
        listener.set_nonblocking(true).unwrap();
        let url = me.peer_urls[0].clone();
        let (to_loop, inbox) = mailbox();
        let metrics = Arc::new(Metrics::new(me.member, 0, false));
        let peers =
            Peers::start(me, vec![PeerListener { listener, tls: None }], to_loop, incoming, metrics).unwrap();
        Node { peers, inbox, heard: std::collections::VecDeque::new(), url }
    }

    /// `None` after [`TEST_TIMEOUT`].
    fn hear(&mut self) -> Option<Heard> {
        while self.heard.is_empty() {
            match self.inbox.recv_timeout(TEST_TIMEOUT).ok()? {
                ToLoop::PeerConnected { member, outgoing, .. } => {
                    self.peers.connected(member, outgoing);
                    self.heard.push_back(Heard::Connected(member.0));
                }
                ToLoop::FromPeer { inputs, .. } => self.heard.extend(inputs.into_iter().map(heard)),
                ToLoop::Tell(input) => self.heard.push_back(heard(input)),
                ToLoop::Halt { why, .. } => self.heard.push_back(Heard::Halt(why)),
                _ => unreachable!("peers tell nothing else"),
            }
        }
        self.heard.pop_front()
    }

    fn expect(&mut self, expected: Heard) {
        assert_eq!(self.hear(), Some(expected));
    }

    /// Two events that can come in any order.
    fn expect_both(&mut self, one: Heard, other: Heard) {
        let both = [self.hear(), self.hear()];
        assert!(both.contains(&Some(one)) && both.contains(&Some(other)), "{both:?}");
    }

    fn send(&mut self, to: u64, message: Message) {
        self.peers.send(MemberId(to), message);
        self.peers.flush();
    }

    fn metric(&self, name: &str) -> f64 {
        let text = self.peers.metrics.render(None, &[]);
        let samples = text.lines().filter(|line| line.starts_with(&format!("{name}{{")));
        samples.filter_map(|line| line.rsplit_once(' ')?.1.parse::<f64>().ok()).sum()
    }
}

fn heard(input: Input) -> Heard {
    match input {
        Input::Peer { from, message } => Heard::From(from.0, message),
        Input::PeerLost { member, refused } => Heard::Lost { member: member.0, refused },
        Input::Snapshot(snapshot) => Heard::Snapshot(snapshot.state.applied()),
        Input::SnapshotSent { to, ok } => Heard::SnapshotSent { to: to.0, ok },
        other => unreachable!("{other:?}"),
    }
}

fn pair() -> (Node, Node) {
    let mut a = Node::start(1);
    let mut b = Node::start(2);
    let members = vec![member(1, &a.url), member(2, &b.url)];
    a.peers.members(members.clone());
    a.expect(Heard::Connected(2));
    b.peers.members(members);
    b.expect(Heard::Connected(1));
    (a, b)
}

/// One end of a connection, controlled by the test.
struct Raw {
    stream: TcpStream,
    arrived: BytesMut,
}

impl Raw {
    fn connect(node: &Node) -> Raw {
        Raw::new(TcpStream::connect(node.url.strip_prefix("http://").unwrap()).unwrap())
    }

    fn new(stream: TcpStream) -> Raw {
        stream.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
        Raw { stream, arrived: BytesMut::new() }
    }

    /// Sends a hello and reads the answer.
    fn call(node: &Node, hello: &pb::Hello) -> (Raw, pb::answer::Answer) {
        let mut raw = Raw::connect(node);
        raw.put(&hello.encode_to_vec());
        let answer = raw.answer().expect("an answer");
        (raw, answer)
    }

    fn put(&mut self, body: &[u8]) {
        let mut out = Vec::new();
        frame::put(&mut out, body);
        self.stream.write_all(&out).unwrap();
    }

    fn send(&mut self, message: Message) {
        self.put(&message.encode());
    }

    /// `None` at the end of the stream.
    fn take(&mut self) -> Option<Bytes> {
        loop {
            if let Some(body) = frame::take(&mut self.arrived, 1 << 20).unwrap() {
                return Some(body);
            }
            let mut bytes = [0; 4096];
            match self.stream.read(&mut bytes) {
                Ok(0) => return None,
                Ok(read) => self.arrived.extend_from_slice(&bytes[..read]),
                Err(error) if error.kind() == io::ErrorKind::ConnectionReset => return None,
                Err(error) => panic!("nothing comes, and the stream does not end: {error}"),
            }
        }
    }

    fn answer(&mut self) -> Option<pb::answer::Answer> {
        self.take().map(|body| pb::Answer::decode(body).unwrap().answer.unwrap())
    }

    fn refusal(&mut self) -> pb::Refusal {
        // The member may ask for a connection first, because it cannot reach this end.
        let mut answers = std::iter::from_fn(|| self.answer());
        let answer = answers.find(|answer| !matches!(answer, pb::answer::Answer::CallBack(_)));
        refusal(answer.expect("a refusal, and not the end"))
    }
}

fn refusal(answer: pb::answer::Answer) -> pb::Refusal {
    match answer {
        pb::answer::Answer::Refusal(refusal) => refusal,
        other => panic!("{other:?}"),
    }
}

fn is_hello(answer: &pb::answer::Answer) -> bool {
    matches!(answer, pb::answer::Answer::Hello(_))
}

/// The hello of a member that cannot be dialed.
fn hello(from: u64, to: u64, epoch: u64) -> pb::Hello {
    me(from, nobody()).hello(MemberId(to), epoch, pb::Purpose::Messages)
}

/// Answers as member `id` and leaves the connection to the test.
fn accept(listener: &TcpListener, id: u64) -> (Raw, pb::Hello) {
    let mut raw = Raw::new(listener.accept().unwrap().0);
    let hello = pb::Hello::decode(raw.take().unwrap()).unwrap();
    let answer = me(id, "").hello(MemberId(hello.from), hello.epoch, pb::Purpose::Messages);
    raw.put(&pb::Answer { answer: Some(pb::answer::Answer::Hello(answer)) }.encode_to_vec());
    (raw, hello)
}

#[test]
fn messages_arrive_in_the_order_that_they_were_sent_in() {
    let (mut a, mut b) = pair();
    for index in 0..2000 {
        a.send(2, named(index));
        b.send(1, named(index));
        if index % 500 == 0 {
            a.send(2, large((3 << 20) + index as usize));
        }
    }
    // Short messages may overtake long ones. Otherwise the order stays the same.
    let mut short = 0;
    let mut long = 0;
    while short < 2000 || long < 2000 {
        let Some(Heard::From(1, message)) = b.hear() else { panic!("nothing more came") };
        if message == named(short) {
            short += 1;
        } else {
            assert!(message == large((3 << 20) + long as usize), "{short} and {long} are next");
            long += 500;
        }
    }
    for index in 0..2000 {
        a.expect(Heard::From(2, named(index)));
    }
    assert!(a.metric("etcd_network_peer_sent_bytes_total") > f64::from(12 << 20));
    assert!(b.metric("etcd_network_peer_received_bytes_total") > f64::from(12 << 20));
    assert_eq!(a.metric("etcd_network_active_peers"), 1.0);
    assert_eq!(a.metric("etcd_network_peer_sent_failures_total"), 0.0);
}

#[test]
fn an_ended_process_and_a_lost_connection_are_distinguished() {
    let (mut a, b) = pair();
    let url = b.url.clone();
    b.peers.stop();
    a.expect(Heard::Lost { member: 2, refused: true });
    a.send(2, named(1));
    assert_eq!(a.metric("etcd_network_peer_sent_failures_total"), 1.0);

    // The member starts again.
    let again = TcpListener::bind(url.strip_prefix("http://").unwrap()).unwrap();
    let mut b = Node::start_on(again, Me { incarnation: 2, ..me(2, &url) });
    a.expect(Heard::Connected(2));
    a.send(2, named(2));
    // It knows no members yet, and dials back.
    b.expect_both(Heard::Connected(1), Heard::From(1, named(2)));

    let (listener, url) = listener();
    a.peers.members(vec![member(1, &a.url), member(2, &b.url), member(3, &url)]);
    drop(accept(&listener, 3));
    a.expect(Heard::Connected(3));
    let (raw, hello) = accept(&listener, 3);
    a.expect(Heard::Lost { member: 3, refused: false });
    a.expect(Heard::Connected(3));
    drop(raw);
    let (_raw, again) = accept(&listener, 3);
    assert!(again.epoch > hello.epoch);
}

#[test]
fn a_member_that_stops_sends_its_last_messages_first() {
    let (mut a, mut b) = pair();
    for index in 0..1000 {
        b.send(1, named(index));
    }
    b.peers.stop();
    let mut next = 0;
    loop {
        match a.hear() {
            Some(Heard::From(2, message)) => {
                assert_eq!(message, named(next));
                next += 1;
            }
            Some(Heard::Lost { member: 2, refused }) => assert!(refused),
            other => panic!("{other:?}"),
        }
        if next == 1000 {
            return;
        }
    }
}

#[test]
fn a_member_that_takes_nothing_is_lost_and_not_refused() {
    let mut a = Node::start_with(1, |me| me.election_timeout = Duration::from_millis(200));
    let (listener, url) = listener();
    a.peers.members(vec![member(1, &a.url), member(2, &url)]);
    let (_raw, _) = accept(&listener, 2);
    a.expect(Heard::Connected(2));
    for _ in 0..30 {
        a.send(2, large(1 << 20));
    }
    a.expect(Heard::Lost { member: 2, refused: false });
    let (_raw, _) = accept(&listener, 2);
    a.expect(Heard::Connected(2));
}

#[test]
fn a_member_that_does_not_read_costs_bounded_memory_and_nobody_elses_time() {
    // The timeout is so long that the connection to the member that does not read is not lost.
    let patient = |me: &mut Me| me.election_timeout = 2 * TEST_TIMEOUT;
    let mut a = Node::start_with(1, patient);
    let mut c = Node::start_with(3, patient);
    let (deaf, url) = listener();
    let members = vec![member(1, &a.url), member(2, &url), member(3, &c.url)];
    a.peers.members(members);
    let (_raw, _) = accept(&deaf, 2);
    c.expect(Heard::Connected(1));
    a.expect_both(Heard::Connected(2), Heard::Connected(3));
    for index in 0..200 {
        a.send(2, append(1 << 20));
        a.send(2, named(index));
        a.send(3, named(index));
        c.expect(Heard::From(1, named(index)));
        assert!(a.metric("tenure_peer_queue_bytes") <= f64::from(33 << 20), "half of the room for two");
    }
    assert!(a.metric("tenure_peer_queue_full_total") > 100.0);
    // Only large messages were dropped, because some space is reserved for small ones.
    assert!(a.metric("tenure_peer_queue_full_total") < 200.0);
    assert!(a.inbox.try_recv().is_none(), "a message that was dropped is no connection that was lost");
}

#[test]
fn a_loop_that_is_behind_holds_up_the_sender() {
    let a = Node::start(1);
    let (mut raw, answer) = Raw::call(&a, &hello(2, 1, 1));
    assert!(is_hello(&answer));
    raw.stream.set_write_timeout(Some(Duration::from_secs(2))).unwrap();
    let mut body = Vec::new();
    frame::put(&mut body, &large(1 << 20).encode());
    let mut written = 0;
    while written < 300 && raw.stream.write_all(&body).is_ok() {
        written += 1;
    }
    assert!(written < 100, "{written} MiB are in the queue of a loop that takes nothing");
}

#[test]
fn of_two_connections_the_newer_one_counts() {
    let mut a = Node::start(1);
    let (mut first, answer) = Raw::call(&a, &hello(2, 1, 5));
    assert!(is_hello(&answer));
    first.send(named(1));
    a.expect(Heard::From(2, named(1)));
    let (mut second, answer) = Raw::call(&a, &hello(2, 1, 6));
    assert!(is_hello(&answer));
    // The first one may be closed already.
    let mut late = Vec::new();
    frame::put(&mut late, &named(2).encode());
    let _ = first.stream.write_all(&late);
    second.send(named(3));
    a.expect(Heard::From(2, named(3)));
    assert!(first.refusal().why.contains("newer connection"));
    assert_eq!(first.take(), None);

    for old in [4, 6] {
        let refusal = refusal(Raw::call(&a, &hello(2, 1, old)).1);
        assert!(refusal.why.contains("newer connection") && !refusal.for_good, "{refusal:?}");
    }
    second.send(named(4));
    a.expect(Heard::From(2, named(4)));
}

#[test]
fn invalid_callers_get_a_reason_and_do_not_affect_others() {
    let (mut a, mut b) = pair();
    let good = hello(3, 1, 1);
    for (hello, why) in [
        (pb::Hello { cluster: 0xc2, ..good.clone() }, "it belongs to cluster 00000000000000c2"),
        (pb::Hello { format: 2, ..good.clone() }, "it uses version 2"),
        (pb::Hello { to: 9, ..good.clone() }, "it expects member 0000000000000009"),
        (pb::Hello { from: 1, ..good.clone() }, "has the same ID as this member (0000000000000001)"),
        (pb::Hello { purpose: 77, ..good.clone() }, "does not support"),
        (pb::Hello { purpose: pb::Purpose::Snapshot.into(), ..good.clone() }, "cannot make the directory"),
    ] {
        let (mut raw, answer) = Raw::call(&a, &hello);
        let refusal = refusal(answer);
        assert!(refusal.why.contains(why) && !refusal.for_good, "{refusal:?}");
        assert_eq!(refusal.other_cluster, hello.cluster == 0xc2);
        assert_eq!(raw.take(), None);
    }
    // If the first message is not a hello, the connection is closed without an answer.
    let mut too_long = Vec::new();
    frame::put(&mut too_long, &vec![0; hello::HELLO_BYTES_MAX + 1]);
    let mut no_hello = Vec::new();
    frame::put(&mut no_hello, &[0xff; 9]);
    for garbage in [&b"GET /raft/stream HTTP/1.1\r\n\r\n"[..], &[0xff; 64], &too_long, &no_hello] {
        let mut raw = Raw::connect(&a);
        // The connection may be closed before everything is written.
        let _ = raw.stream.write_all(garbage);
        assert_eq!(raw.take(), None);
    }
    // The same happens to callers that send nothing.
    assert_eq!(Raw::connect(&a).take(), None);

    a.send(2, named(1));
    b.expect(Heard::From(1, named(1)));
    b.send(1, named(2));
    a.expect(Heard::From(2, named(2)));
}

#[test]
fn a_frame_that_is_broken_ends_its_connection_and_nothing_else() {
    let mut a = Node::start(1);
    let mut checksum = Vec::new();
    frame::put(&mut checksum, &named(2).encode());
    *checksum.last_mut().unwrap() ^= 1;
    let mut no_message = Vec::new();
    frame::put(&mut no_message, b"\xff\xff");
    let too_long = (MESSAGE_TOO_LONG).to_le_bytes().repeat(2);
    for (epoch, (broken, why)) in
        [(checksum, "checksum"), (no_message, "cannot be decoded"), (too_long, "exceeds the maximum")]
            .iter()
            .enumerate()
    {
        let (mut raw, answer) = Raw::call(&a, &hello(2, 1, epoch as u64));
        assert!(is_hello(&answer));
        raw.send(named(1));
        // Messages that arrive together with a broken frame are dropped.
        a.expect(Heard::From(2, named(1)));
        raw.stream.write_all(broken).unwrap();
        let refusal = raw.refusal();
        assert!(refusal.why.contains(why) && !refusal.for_good, "{refusal:?}");
        assert_eq!(raw.take(), None);
    }
}

const MESSAGE_TOO_LONG: u32 = tenure_replica::message::MESSAGE_BYTES_MAX as u32 + 1;

#[test]
fn callers_who_say_nothing_keep_nobody_out() {
    let mut a = Node::start(1);
    let mut silent: Vec<_> = (0..200).map(|_| Raw::connect(&a)).collect();
    let (mut raw, answer) = Raw::call(&a, &hello(2, 1, 1));
    assert!(is_hello(&answer));
    raw.send(named(1));
    a.expect(Heard::From(2, named(1)));
    assert_eq!(silent[0].take(), None, "the oldest had to go");
}

#[test]
fn a_member_that_was_removed_is_told_to_stop() {
    let (mut a, mut b) = pair();
    a.peers.members(vec![member(1, &a.url)]);
    let heard = b.hear();
    let Some(Heard::Halt(why)) = heard else { panic!("{heard:?}") };
    assert!(why.contains("member 0000000000000002 was removed from cluster 00000000000000c1"), "{why}");
    // A removed member that was not connected learns it when it connects.
    let refusal = refusal(Raw::call(&a, &hello(2, 1, 99)).1);
    assert!(refusal.for_good, "{refusal:?}");
    a.expect(Heard::Lost { member: 2, refused: false });
    // So does a member that was removed before this process started.
    let (mut old, answer) = Raw::call(&a, &hello(5, 1, 1));
    assert!(is_hello(&answer));
    a.peers.reject_removed(MemberId(5));
    assert!(old.refusal().unless_led);
    // A member without state reports no members. This does not remove the others.
    let (a, mut b) = pair();
    a.peers.members(Vec::new());
    b.send(1, named(1));
    let mut a = a;
    a.expect(Heard::From(2, named(1)));
}

/// The election timeout of a joining member. It asks its sponsors at this interval, and they must answer within it on a busy machine too.
const JOIN_TIMEOUT: Duration = Duration::from_millis(150);

#[test]
fn a_member_that_was_removed_before_anybody_called_it_stops() {
    let a = Node::start(1);
    let (listener, url) = listener();
    let seed_urls = vec![a.url.clone()];
    let mut joins = Node::start_on(listener, Me { seed_urls, election_timeout: JOIN_TIMEOUT, ..me(2, &url) });
    // Members that do not know the cluster cannot stop it, nor can others while they list it.
    a.peers.members(Vec::new());
    thread::sleep(15 * JOIN_TIMEOUT);
    a.peers.members(vec![member(1, &a.url), member(2, &url)]);
    joins.expect(Heard::Connected(1));
    thread::sleep(15 * JOIN_TIMEOUT);
    a.peers.members(vec![member(1, &a.url)]);
    joins.expect(Heard::Lost { member: 1, refused: false });
    let heard = joins.hear();
    let Some(Heard::Halt(why)) = heard else { panic!("{heard:?}") };
    assert!(
        why.contains("member 0000000000000002 was removed from cluster 00000000000000c1 before"),
        "{why}"
    );
}

/// Some members may not know yet that the new one was added, but they are a minority.
#[test]
fn a_member_that_joins_is_not_stopped_by_one_of_three_that_is_behind() {
    let a = Node::start(1);
    a.peers.members(vec![member(1, &a.url)]);
    let (listener, url) = listener();
    let (_silent, silent) = self::listener();
    let seed_urls = vec![a.url.clone(), silent.clone(), silent];
    let mut joins = Node::start_on(listener, Me { seed_urls, election_timeout: JOIN_TIMEOUT, ..me(2, &url) });
    // Twice as long as it would take if they were a majority.
    thread::sleep(75 * JOIN_TIMEOUT);
    a.peers.members(vec![member(1, &a.url), member(2, &url)]);
    joins.expect(Heard::Connected(1));
}

#[test]
fn a_caller_that_is_not_known_yet_is_heard_and_answered() {
    let mut a = Node::start(1);
    let mut c = Node::start(3);
    a.peers.members(vec![member(1, &a.url)]);
    c.peers.members(vec![member(1, &a.url), member(3, &c.url)]);
    c.expect(Heard::Connected(1));
    c.send(1, named(1));
    a.expect_both(Heard::Connected(3), Heard::From(3, named(1)));
    a.send(3, named(2));
    c.expect(Heard::From(1, named(2)));
    // Once it is a known member, its connections stay open.
    a.peers.members(vec![member(1, &a.url), member(3, &c.url)]);
    a.send(3, named(3));
    c.expect(Heard::From(1, named(3)));
    // An unknown member is no longer dialed after it has disconnected.
    let (listener, url) = listener();
    let hello = pb::Hello { peer_urls: vec![url], ..hello(4, 1, 1) };
    let (raw, answer) = Raw::call(&a, &hello);
    assert!(is_hello(&answer));
    let (mut back, _) = accept(&listener, 4);
    a.expect(Heard::Connected(4));
    // An unknown member cannot stop this one.
    let stop =
        pb::Refusal { why: "stop".to_owned(), for_good: true, unless_led: false, other_cluster: false };
    back.put(&pb::Answer { answer: Some(pb::answer::Answer::Refusal(stop)) }.encode_to_vec());
    a.expect(Heard::Lost { member: 4, refused: false });
    let _back = accept(&listener, 4);
    a.expect(Heard::Connected(4));
    drop(raw);
    a.expect(Heard::Lost { member: 4, refused: false });
    assert!(!a.peers.metrics.render(None, &[]).contains("Remote=\"4\""));
}

#[test]
fn a_member_that_moved_is_found() {
    let mut a = Node::start(1);
    let mut b = Node::start(2);
    let (nobody, url) = listener();
    drop(nobody);
    a.peers.members(vec![member(1, &a.url), member(2, &url)]);
    let moved = Member { peer_urls: vec![url, b.url.clone()], ..member(2, "") };
    a.peers.members(vec![member(1, &a.url), moved]);
    a.expect(Heard::Connected(2));
    a.send(2, named(1));
    loop {
        match b.hear() {
            Some(Heard::Connected(1)) => {}
            other => break assert_eq!(other, Some(Heard::From(1, named(1)))),
        }
    }
}

#[test]
fn a_joining_member_gets_the_list_of_members() {
    let a = Node::start(1);
    let (nobody, gone) = listener();
    drop(nobody);
    let error = ask_members(None, &[gone.clone(), a.url.clone()], TEST_TIMEOUT).unwrap_err().to_string();
    assert!(error.contains(&gone) && error.contains("does not know its cluster yet"), "{error}");
    let members = vec![member(1, &a.url), member(2, "http://b:1"), member(3, "http://c:1")];
    a.peers.members(members.clone());
    // The list of members may arrive after the question.
    let until = Instant::now() + TEST_TIMEOUT;
    let known = loop {
        match ask_members(None, &[gone.clone(), a.url.clone()], TEST_TIMEOUT) {
            Ok(known) => break known,
            Err(error) => assert!(Instant::now() < until, "{error}"),
        }
    };
    assert_eq!(known, Known { cluster: CLUSTER, members });
}

#[test]
fn round_trips_are_measured_without_disturbing_messages() {
    let mut a = Node::start_with(1, |me| me.round_trip_every = Duration::from_millis(1));
    let mut b = lives::knowing(2);
    a.peers.members(vec![member(1, &a.url), member(2, &b.url)]);
    a.expect(Heard::Connected(2));
    let began = Instant::now();
    while a.metric("etcd_network_peer_round_trip_time_seconds_count") < 3.0 {
        assert!(began.elapsed() < TEST_TIMEOUT, "nothing is measured");
        thread::yield_now();
    }
    assert!(a.metric("etcd_network_peer_round_trip_time_seconds_sum") > 0.0);
    a.send(2, named(1));
    while b.hear().expect("the message arrives") != Heard::From(1, named(1)) {}
    assert_eq!(a.metric("etcd_network_disconnected_peers_total"), 0.0);
}
