//! Frames that arrive after the end of their call close no connection. A server sends them until it learns of a cancellation.

use std::{
    io::{self, Read, Write},
    net::TcpListener,
    thread,
};

use tenure_client::{
    Client, Options,
    etcdserverpb::{RangeRequest, kv_client::KvClient},
};
use tonic::Code;

use super::{WAIT_TIMEOUT, within};

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const PING: u8 = 6;

fn frame(kind: u8, flags: u8, stream: &[u8], payload: &[u8]) -> Vec<u8> {
    [&[0, 0, payload.len() as u8, kind, flags], stream, payload].concat()
}

/// Accepts only one connection. Refuses each call with NOT_FOUND, and then sends small frames for it.
fn serve(listener: TcpListener) -> io::Result<()> {
    let (mut socket, _) = listener.accept()?;
    drop(listener);
    socket.set_nodelay(true)?;
    socket.read_exact(&mut [0; 24])?;
    socket.write_all(&frame(SETTINGS, 0, &[0; 4], &[]))?;
    loop {
        let mut head = [0; 9];
        socket.read_exact(&mut head)?;
        let [_, high, low, kind, flags, stream @ ..] = head;
        let mut payload = vec![0; u16::from_be_bytes([high, low]).into()];
        socket.read_exact(&mut payload)?;
        socket.write_all(&match (kind, flags & 1) {
            (SETTINGS, 0) => frame(SETTINGS, 1, &stream, &[]),
            (PING, 0) => frame(PING, 1, &stream, &payload),
            (DATA, 1) => {
                let refusal = frame(HEADERS, 5, &stream, b"\x88\0\x0bgrpc-status\x015");
                [refusal, frame(DATA, 0, &stream, b"x").repeat(20)].concat()
            }
            _ => Vec::new(),
        })?;
    }
}

#[tokio::test]
async fn late_frames_close_no_connection() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let endpoint = listener.local_addr().expect("an address").to_string();
    thread::spawn(|| serve(listener));
    let options = Options { dial_timeout: WAIT_TIMEOUT, request_timeout: WAIT_TIMEOUT };
    let client = Client::new([endpoint], options).expect("a well formed endpoint");
    let mut api = KvClient::new(within(client.open_channel()).await.expect("a connection"));
    for number in 0..1200 {
        let refusal = within(api.range(RangeRequest::default())).await.expect_err("it is refused");
        assert_eq!(refusal.code(), Code::NotFound, "call {number}: {refusal:?}");
    }
}
