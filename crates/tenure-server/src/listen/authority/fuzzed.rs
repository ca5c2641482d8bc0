//! For the fuzz targets and tests: reads a connection from memory.

use std::task::{Context, Poll, Waker};

use tokio::io::ReadBuf;

use super::Requests;

/// Returns what the HTTP/2 library reads from a connection that sends `wire`, if it arrives in pieces of `cut` bytes.
pub fn read(wire: &[u8], cut: usize) -> Vec<u8> {
    let mut requests = Requests::default();
    let mut socket = wire;
    let mut all = Vec::new();
    let mut piece = vec![0; cut];
    loop {
        let mut buf = ReadBuf::new(&mut piece);
        let polled = requests.poll_read(&mut socket, &mut Context::from_waker(Waker::noop()), &mut buf);
        assert!(matches!(polled, Poll::Ready(Ok(()))));
        if buf.filled().is_empty() {
            return all;
        }
        all.extend_from_slice(buf.filled());
    }
}
