//! Tests that any number of harmless HTTP/2 frames leaves a connection open, and that a flood of errors closes it.

use super::super::frame::{DATA, END_STREAM, HEAD_BYTES, HEADERS, Head, RESET};
use super::*;

const GOAWAY: u8 = 7;
const END_HEADERS: u8 = 4;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let head = Head { payload_bytes: payload.len(), kind, flags, stream: stream.to_be_bytes() };
    [&head.write(), payload].concat()
}

fn begin(stream: u32, path: &str) -> Vec<u8> {
    let fields = [b"\x83\x86\x04", &[path.len() as u8][..], path.as_bytes(), b"\x0f\x10\x10application/grpc"];
    frame(HEADERS, END_HEADERS, stream, &fields.concat())
}

fn open(running: &Running) -> TcpStream {
    let mut socket = TcpStream::connect(address(&running.urls[0])).expect("a connection");
    socket.set_read_timeout(Some(TEST_TIMEOUT)).expect("a time");
    socket.set_nodelay(true).expect("a socket");
    socket.write_all(&[PREFACE, SETTINGS].concat()).expect("it is open");
    socket
}

/// Sends the frames, and reads until a frame of this kind arrives on the stream.
fn exchange(socket: &mut TcpStream, frames: &[Vec<u8>], kind: u8, stream: u32) {
    socket.write_all(&frames.concat()).expect("it is open");
    loop {
        let mut head = [0; HEAD_BYTES];
        socket.read_exact(&mut head).expect("a frame");
        let head = Head::read(&head);
        let mut payload = vec![0; head.payload_bytes];
        socket.read_exact(&mut payload).expect("its payload");
        assert!(head.kind != GOAWAY, "at stream {stream}: {}", payload.escape_ascii());
        if (head.kind, head.stream_id()) == (kind, stream) {
            return;
        }
    }
}

/// Sends a call with these frames before its message, and waits for the response.
fn call_with(socket: &mut TcpStream, stream: u32, frames: Vec<u8>) {
    let message = frame(DATA, END_STREAM, stream, b"\0\0\0\0\0");
    exchange(socket, &[begin(stream, "/etcdserverpb.KV/Range"), frames, message], DATA, stream);
}

/// grpc-java does this when a program closes a watch.
#[test]
fn messages_after_a_cancellation_close_no_connection() {
    let running = start(&[URL]);
    let mut socket = open(&running);
    for stream in (1..).step_by(4).take(1500) {
        let cancelled = [
            begin(stream, "/etcdserverpb.KV/RangeStream"),
            frame(RESET, 0, stream, &[0, 0, 0, 8]),
            frame(DATA, 0, stream, b"x").repeat(30),
        ];
        socket.write_all(&cancelled.concat()).expect("it is open");
        call_with(&mut socket, stream + 2, Vec::new());
    }
}

#[test]
fn messages_for_a_call_that_the_server_has_ended_close_no_connection() {
    let running = start(&[URL]);
    let mut socket = open(&running);
    for stream in (1..).step_by(4).take(40) {
        exchange(&mut socket, &[begin(stream, "/unknown.Service/Method")], RESET, stream);
        call_with(&mut socket, stream + 2, frame(DATA, 0, stream, b"x").repeat(1000));
    }
}

#[test]
fn empty_frames_close_no_connection() {
    let running = start(&[URL]);
    let mut socket = open(&running);
    for stream in (1..).step_by(2).take(200) {
        call_with(&mut socket, stream, frame(DATA, 0, stream, b""));
    }
}

#[test]
fn floods_of_errors_close_the_connection() {
    let running = start(&[URL]);
    let last = u32::MAX >> 1;
    let floods: [fn(u32) -> Vec<u8>; 3] = [
        |stream| frame(DATA, 0, stream, b"x"),
        |stream| frame(DATA, 0, stream, b""),
        // The method must not be set twice.
        |stream| frame(HEADERS, END_HEADERS | END_STREAM, stream, b"\x83\x83"),
    ];
    for (number, flood) in floods.into_iter().enumerate() {
        let mut socket = open(&running);
        call_with(&mut socket, last, Vec::new());
        let mut sender = socket.try_clone().expect("a descriptor");
        let sending = std::thread::spawn(move || {
            let batch = |first| (first..).step_by(2).take(1000).flat_map(flood).collect::<Vec<u8>>();
            // Fails when the server closes the connection.
            (1..last).step_by(2000).try_for_each(|first| sender.write_all(&batch(first)))
        });
        read_to_end(socket);
        assert!(sending.join().expect("no panic").is_err());
        assert_eq!(sample(&running.metrics, "tenure_connections_flooding_total"), number as f64 + 1.0);
    }
}
