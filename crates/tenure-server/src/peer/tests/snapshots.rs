//! Tests of snapshots on real sockets, with another end that disconnects, sends invalid data, or refuses the snapshot.

use tenure_replica::disk::row::{self, Head, RowKey};
use tenure_replica::disk::snapshot::Writer;
use tenure_replica::disk::wal::Origin;
use tenure_replica::effect::Checkpoint;

use super::*;
use crate::peer::snapshot::Part;

/// A snapshot of member `of`, whose cluster has just been created.
pub(super) fn stream(of: u64) -> Vec<u8> {
    let Checkpoint { meta, term, membership, changes } = Checkpoint::first(vec![member(1, "http://a:1")]);
    let origin = Origin { cluster: CLUSTER, member: of };
    let head = Head { meta, term, row_count: 3 + changes.len() as u64 };
    let mut out = Vec::new();
    let mut writer = Writer::begin(&mut out);
    writer.row(&RowKey::Format.encode(), &row::encode_format(origin, row::OLDEST_FORMAT), &mut out);
    writer.row(&RowKey::Head.encode(), &row::encode_head(&head), &mut out);
    writer.row(&RowKey::Membership.encode(), &row::encode_membership(&membership), &mut out);
    for change in &changes {
        let value = row::encode_change(change).unwrap();
        writer.row(&RowKey::of(change).encode(), &value, &mut out);
    }
    writer.end(&mut out);
    out
}

/// Node 1, and the place where it receives snapshots.
fn taker(dir: &std::path::Path) -> (Node, Arc<Incoming>) {
    taker_that_waits(dir, Duration::from_secs(30))
}

fn taker_that_waits(dir: &std::path::Path, snapshot_stall_max: Duration) -> (Node, Arc<Incoming>) {
    let (listener, url) = listener();
    taker_on(listener, dir, Me { snapshot_stall_max, ..me(1, &url) })
}

pub(super) fn taker_on(listener: TcpListener, dir: &std::path::Path, me: Me) -> (Node, Arc<Incoming>) {
    let origin = Origin { cluster: CLUSTER, member: me.member.0 };
    let incoming = Incoming::new(&tenure_storage::Dir::open(dir).unwrap(), 1 << 26, true, origin).unwrap();
    (Node::start_taking(listener, me, Arc::clone(&incoming)), incoming)
}

/// Connects to node 1 as member `from`, to send its snapshot number `snapshot` on connection `epoch`.
fn call(node: &Node, from: u64, snapshot: u64, epoch: u64) -> (Raw, pb::answer::Answer) {
    let purpose = pb::Purpose::Snapshot.into();
    Raw::call(node, &pb::Hello { purpose, snapshot, ..hello(from, 1, epoch) })
}

/// Like [`call`], but the snapshot must be accepted. Also returns how many bytes node 1 already has.
fn calls(node: &Node, from: u64, snapshot: u64, epoch: u64) -> (Raw, usize) {
    match call(node, from, snapshot, epoch) {
        (raw, pb::answer::Answer::Hello(hello)) => (raw, usize::try_from(hello.have_bytes).unwrap()),
        (_, answer) => panic!("{answer:?}"),
    }
}

fn is_taken(raw: &mut Raw) -> bool {
    matches!(raw.answer(), Some(pb::answer::Answer::Taken(_)))
}

/// Closes this half of the connection, and waits until the other end has noticed.
fn breaks_off(mut raw: Raw) {
    raw.stream.shutdown(std::net::Shutdown::Write).unwrap();
    assert_eq!(raw.take(), None);
}

#[test]
fn a_snapshot_is_taken_whole_or_not_at_all() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, incoming) = taker(dir.path());
    let whole = stream(2);
    // The first transfer breaks without an end and starts again. The second one ends too early.
    let (mut raw, _) = calls(&node, 2, 1, 1);
    raw.put(&whole[..200]);
    drop(raw);
    let (mut raw, there) = calls(&node, 2, 2, 2);
    assert_eq!(there, 0);
    raw.put(&whole[..200]);
    raw.put(&[]);
    let why = raw.refusal().why;
    assert!(why.contains("it ends after 200 bytes"), "{why}");
    // The snapshot belongs to another member than the caller.
    let (mut raw, _) = calls(&node, 2, 3, 3);
    raw.put(&stream(3));
    raw.put(&[]);
    let why = raw.refusal().why;
    assert!(why.contains("belongs to member 0000000000000003"), "{why}");
    // A corrupt frame, and one that is too long.
    for (number, frame) in
        [(4, &[4, 0, 0, 0, 1, 2, 3, 4, 1, 2, 3, 4][..]), (5, &[0, 0, 0, 1, 0, 0, 0, 0][..])]
    {
        let (mut raw, _) = calls(&node, 2, number, number);
        raw.stream.write_all(frame).unwrap();
        let why = raw.refusal().why;
        assert!(why.contains("checksum") || why.contains("exceeds the maximum"), "{why}");
    }
    assert!(!dir.path().join("incoming").exists(), "what came in part is kept");
    // The whole snapshot in small pieces, while one from another member is refused.
    let (mut raw, _) = calls(&node, 2, 6, 6);
    let (_second, answer) = call(&node, 3, 1, 1);
    assert!(refusal(answer).why.contains("receiving another snapshot"));
    for piece in whole.chunks(50) {
        raw.put(piece);
    }
    raw.put(&[]);
    assert!(is_taken(&mut raw));
    node.expect(Heard::Snapshot(1));
    // No other snapshot is accepted until the replica has decided about this one.
    let (_second, answer) = call(&node, 2, 7, 7);
    assert!(refusal(answer).why.contains("receiving another snapshot"));
    drop(incoming.take());
    calls(&node, 2, 8, 8);
    assert_eq!(node.metric("etcd_network_snapshot_receive_success"), 1.0);
}

#[test]
fn a_snapshot_whose_connection_breaks_goes_on_behind_what_is_there() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, incoming) = taker(dir.path());
    let whole = stream(2);
    let (mut raw, _) = calls(&node, 2, 9, 1);
    raw.put(&whole[..100]);
    raw.put(&whole[100..150]);
    // An incomplete piece does not count.
    raw.stream.write_all(&[100, 0, 0, 0]).unwrap();
    breaks_off(raw);
    let (mut raw, there) = calls(&node, 2, 9, 2);
    assert_eq!(there, 150);
    raw.put(&whole[150..170]);
    // A new connection replaces one that is not known to be broken. An older one that arrives late is refused.
    let (mut newer, there) = calls(&node, 2, 9, 4);
    assert!(there == 150 || there == 170);
    let (_late, answer) = call(&node, 2, 9, 3);
    assert!(refusal(answer).why.contains("newer connection"));
    newer.put(&whole[there..]);
    newer.put(&[]);
    assert!(is_taken(&mut newer));
    node.expect(Heard::Snapshot(1));
    assert!(raw.refusal().why.contains("newer connection"));
    drop(incoming.take());
    // A transfer that is complete cannot be resumed.
    let (_late, there) = calls(&node, 2, 9, 5);
    assert_eq!(there, 0);
}

#[test]
fn an_interrupted_snapshot_does_not_block_others() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, _incoming) = taker(dir.path());
    // An interrupted transfer gives way to a new one from the same sender, and to one from another member.
    let (mut raw, _) = calls(&node, 2, 1, 1);
    raw.put(&stream(2)[..150]);
    breaks_off(raw);
    let (mut raw, there) = calls(&node, 2, 2, 2);
    assert_eq!(there, 0);
    let (_late, answer) = call(&node, 2, 1, 3);
    assert!(refusal(answer).why.contains("newer connection"));
    raw.put(&stream(2)[..150]);
    breaks_off(raw);
    let (mut raw, there) = calls(&node, 3, 1, 1);
    assert_eq!(there, 0);
    raw.put(&stream(3));
    raw.put(&[]);
    assert!(is_taken(&mut raw));
    node.expect(Heard::Snapshot(1));
}

#[test]
fn a_sender_that_says_nothing_more_is_given_up_and_then_what_it_sent() {
    let dir = tempfile::tempdir().unwrap();
    let (node, _incoming) = taker_that_waits(dir.path(), Duration::from_millis(100));
    let (mut raw, _) = calls(&node, 2, 1, 1);
    raw.put(&stream(2)[..150]);
    assert_eq!(raw.take(), None);
    let until = Instant::now() + TEST_TIMEOUT;
    while dir.path().join("incoming").exists() {
        assert!(Instant::now() < until, "it is kept for ever");
        thread::sleep(Duration::from_millis(1));
    }
    let until = Instant::now() + TEST_TIMEOUT;
    while node.metric("etcd_network_snapshot_receive_failures") < 1.0 {
        assert!(Instant::now() < until, "it is not counted");
        thread::sleep(Duration::from_millis(1));
    }
}

#[test]
fn a_slow_link_is_not_taken_for_a_stalled_one() {
    const STALL_MAX: Duration = Duration::from_secs(1);
    let dir = tempfile::tempdir().unwrap();
    let (mut node, incoming) = taker_that_waits(dir.path(), STALL_MAX);
    let whole = stream(2);
    let mut framed = Vec::new();
    frame::put(&mut framed, &whole);
    frame::put(&mut framed, &[]);
    for number in 1.. {
        let (mut raw, _) = calls(&node, 2, number, number);
        let began = Instant::now();
        let mut longest = Duration::ZERO;
        let mut wrote = began;
        for bytes in framed.chunks(framed.len().div_ceil(50)) {
            thread::sleep(STALL_MAX / 25);
            // If the transfer was given up, the test fails below.
            let _ = raw.stream.write_all(bytes);
            longest = longest.max(wrote.elapsed());
            wrote = Instant::now();
        }
        assert!(began.elapsed() > STALL_MAX);
        // If the machine itself paused for so long, the test cannot tell this from a stalled link, and tries again.
        if longest > STALL_MAX / 2 {
            continue;
        }
        assert!(is_taken(&mut raw));
        node.expect(Heard::Snapshot(1));
        return drop(incoming.take());
    }
}

/// Asks node 1 to send these parts to member 2, whose end the test controls.
fn sends(parts: Vec<Part>) -> (Node, Raw, TcpListener) {
    sends_with(parts.into_iter(), |_| {})
}

fn sends_with(
    mut parts: impl Iterator<Item = Part> + Send + 'static,
    change: impl FnOnce(&mut Me),
) -> (Node, Raw, TcpListener) {
    let node = Node::start_with(1, change);
    let (listener, url) = listener();
    node.peers.members(vec![member(1, &node.url), member(2, &url)]);
    let (messages, _) = accept(&listener, 2);
    node.peers.send_snapshot(
        MemberId(2),
        Box::new(move |sender| {
            thread::spawn(move || parts.all(|part| sender.blocking_send(part).is_ok()));
        }),
    );
    // The connection for messages stays open.
    let (raw, hello) = accept(&listener, 2);
    assert_eq!(hello.purpose(), pb::Purpose::Snapshot);
    std::mem::forget(messages);
    (node, raw, listener)
}

/// Accepts the connection on which node 1 resumes a snapshot, and reports that `have_bytes` bytes are there.
fn goes_on(listener: &TcpListener, have_bytes: u64) -> (Raw, pb::Hello) {
    let mut raw = Raw::new(listener.accept().unwrap().0);
    let hello = pb::Hello::decode(raw.take().unwrap()).unwrap();
    assert_eq!(hello.purpose(), pb::Purpose::Snapshot);
    let answer = me(2, "").hello(MemberId(hello.from), hello.epoch, pb::Purpose::Snapshot);
    say(&mut raw, pb::answer::Answer::Hello(pb::Hello { have_bytes, ..answer }));
    (raw, hello)
}

fn say(raw: &mut Raw, answer: pb::answer::Answer) {
    raw.put(&pb::Answer { answer: Some(answer) }.encode_to_vec());
}

#[test]
fn a_snapshot_was_sent_when_the_other_end_says_so() {
    let pieces = || (0..50).map(|n| Part::Piece(vec![n; 1000].into())).collect::<Vec<_>>();
    let taken = pb::answer::Answer::Taken(pb::Taken {});
    let refused =
        pb::answer::Answer::Refusal(pb::Refusal { why: "no space".to_owned(), ..pb::Refusal::default() });

    let (mut node, mut raw, _listener) = sends(pieces().into_iter().chain([Part::End]).collect());
    node.expect(Heard::Connected(2));
    for n in 0..50 {
        assert_eq!(raw.take().unwrap(), vec![n; 1000]);
    }
    assert!(raw.take().unwrap().is_empty());
    say(&mut raw, taken.clone());
    node.expect(Heard::SnapshotSent { to: 2, ok: true });

    // The other end refuses the snapshot after its end, or before.
    for end in [vec![Part::End], vec![]] {
        let (mut node, mut raw, _listener) = sends(pieces().into_iter().chain(end).collect());
        node.expect(Heard::Connected(2));
        raw.take().unwrap();
        say(&mut raw, refused.clone());
        node.expect(Heard::SnapshotSent { to: 2, ok: false });
    }
    // If the snapshot cannot be read completely, no end is sent.
    let broken = Part::Broken("it broke".to_owned());
    let (mut node, mut raw, _listener) = sends(pieces().into_iter().chain([broken]).collect());
    node.expect(Heard::Connected(2));
    while let Some(piece) = raw.take() {
        assert!(!piece.is_empty(), "this would be an end");
    }
    node.expect(Heard::SnapshotSent { to: 2, ok: false });
    // The same holds if the reading thread has ended.
    let (mut node, _raw, _listener) = sends(Vec::new());
    node.expect(Heard::Connected(2));
    node.expect(Heard::SnapshotSent { to: 2, ok: false });
    assert_eq!(node.metric("etcd_network_snapshot_send_failures"), 1.0);
}

#[test]
fn a_connection_that_breaks_costs_only_what_was_under_way_on_it() {
    let taken = pb::answer::Answer::Taken(pb::Taken {});
    let pieces = (0..50).map(|n| Part::Piece(vec![n; 1000].into()));
    let (mut node, mut raw, listener) = sends_with(pieces.chain([Part::End]), |_| {});
    node.expect(Heard::Connected(2));
    for n in 0..20 {
        assert_eq!(raw.take().unwrap(), vec![n; 1000]);
    }
    drop(raw);
    let (raw, first) = goes_on(&listener, 18_000);
    // The connection breaks again, before a piece was sent.
    drop(raw);
    let (mut raw, second) = goes_on(&listener, 18_000);
    assert!(first.snapshot > 0 && first.snapshot == second.snapshot && first.epoch < second.epoch);
    for n in 18..50 {
        assert_eq!(raw.take().unwrap(), vec![n; 1000]);
    }
    assert!(raw.take().unwrap().is_empty());
    // It also breaks after the end was sent.
    drop(raw);
    let (mut raw, _) = goes_on(&listener, 50_000);
    assert!(raw.take().unwrap().is_empty());
    say(&mut raw, taken);
    node.expect(Heard::SnapshotSent { to: 2, ok: true });
}

#[test]
fn a_snapshot_begins_anew_where_the_other_end_has_lost_it() {
    // More data than is kept for resuming.
    let pieces = || (0..100).map(|n| Part::Piece(vec![n; 256 << 10].into())).chain([Part::End]);
    for have_bytes in [0, 256 << 10, 90 * (256 << 10) + 1, u64::MAX] {
        let (mut node, mut raw, listener) = sends_with(pieces(), |_| {});
        node.expect(Heard::Connected(2));
        for _ in 0..90 {
            raw.take().unwrap();
        }
        drop(raw);
        let _again = goes_on(&listener, have_bytes);
        node.expect(Heard::SnapshotSent { to: 2, ok: false });
    }
    // A small snapshot is kept completely.
    let (mut node, mut raw, listener) = sends_with(pieces().take(10).chain([Part::End]), |_| {});
    node.expect(Heard::Connected(2));
    raw.take().unwrap();
    drop(raw);
    let (mut raw, _) = goes_on(&listener, 0);
    while !raw.take().unwrap().is_empty() {}
    say(&mut raw, pb::answer::Answer::Taken(pb::Taken {}));
    node.expect(Heard::SnapshotSent { to: 2, ok: true });
}

#[test]
fn a_stalled_receiver_is_called_again_and_given_up_in_the_end() {
    let endless = std::iter::repeat_with(|| Part::Piece(vec![7; 256 << 10].into()));
    let (mut node, _stalls, listener) =
        sends_with(endless, |me| me.snapshot_stall_max = Duration::from_millis(300));
    node.expect(Heard::Connected(2));
    let (_stalls_too, hello) = goes_on(&listener, 0);
    assert!(hello.snapshot > 0);
    // Data that only reaches the buffers of the kernels does not keep the transfer alive.
    node.expect(Heard::SnapshotSent { to: 2, ok: false });
}

#[test]
fn a_receiver_that_answers_calls_but_reads_nothing_is_given_up_too() {
    let endless = std::iter::repeat_with(|| Part::Piece(vec![7; 256 << 10].into()));
    let (mut node, _stalls, listener) =
        sends_with(endless, |me| me.snapshot_stall_max = Duration::from_millis(300));
    node.expect(Heard::Connected(2));
    thread::spawn(move || {
        let mut calls = Vec::new();
        loop {
            calls.push(goes_on(&listener, 0));
        }
    });
    node.expect(Heard::SnapshotSent { to: 2, ok: false });
}

#[test]
fn no_snapshot_is_sent_to_an_unknown_member() {
    let mut node = Node::start(1);
    node.peers.members(vec![member(1, &node.url)]);
    node.peers.send_snapshot(MemberId(9), Box::new(|_| panic!("there is nowhere to send it")));
    node.expect(Heard::SnapshotSent { to: 9, ok: false });
}

#[test]
fn a_snapshot_given_up_by_its_sender_does_not_block_others_forever() {
    for round in 0..20 {
        let dir = tempfile::tempdir().unwrap();
        let (mut node, incoming) = taker(dir.path());
        let (mut raw, _) = calls(&node, 2, 1, 1);
        raw.put(&stream(2));
        raw.put(&[]);
        // The sender does not wait for the confirmation, because it has restarted or timed out, and sends another snapshot.
        let until = Instant::now() + Duration::from_secs(10);
        let mut epoch = 2;
        loop {
            match call(&node, 2, epoch, epoch) {
                (_, pb::answer::Answer::Hello(_)) => break,
                (_, answer) => {
                    let why = refusal(answer).why;
                    assert!(why.contains("receiving another snapshot"), "{why}");
                    // The replica discards the snapshot.
                    if let Ok(ToLoop::Tell(Input::Snapshot(_))) =
                        node.inbox.recv_timeout(Duration::from_millis(100))
                    {
                        drop(incoming.take());
                    }
                }
            }
            assert!(
                Instant::now() < until,
                "round {round}: the place is taken, and nobody was told of a snapshot"
            );
            epoch += 1;
        }
    }
}
