//! Closes connections that send nothing, flood the server, do not read their responses, whose headers exceed the memory for clients, or
//! whose client is gone.
//!
//! The HTTP/2 library keeps only one PING and one SETTINGS in memory at a time. So a flood of them does not use up memory, but can keep a
//! core busy, because the library does not count them. This file examines the bytes that are read, but only to find where frames begin and
//! what kinds they have. A frame that the library answers with an error counts like one without content.

pub(crate) mod fuzzed;

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

use super::authority::Requests;
use super::frame::{CONTINUATION, DATA, END_STREAM, HEAD_BYTES, HEADERS, Head, PREFACE};
use crate::calls::response_memory::{Reading, Unread};
use crate::client_memory::{Account, Charge, Use};
use crate::http::HTTP1_BUFFER_BYTES;

/// Maximum number of frames without content (such as PINGs) that a client can send at once. etcd's Go client measures the bandwidth with a
/// PING per round trip while it receives much data. [`WRITTEN_PER_FRAME_BYTES`] allows for these.
const IDLE_FRAMES_MAX: u32 = 10_000;
/// Number of such frames that a client can send per second on average.
const IDLE_FRAMES_PER_SECOND: u64 = 1_000;
/// For each of these bytes that the server sends, the client may send another such frame. Even the shortest response, that to a renewal,
/// has twice this size with its frame heads. Go's client may end such a call with a reset and a PING. The response to a PING has only 17
/// bytes, so PINGs do not pay for themselves.
const WRITTEN_PER_FRAME_BYTES: usize = 32;

/// How long a call may continue after `look_for_end` has found the end. `echo … | nc` sends an extra line break, closes its side, and
/// still reads the response.
const HUNG_UP_WAIT: Duration = Duration::from_secs(2);

/// The charge for a connection covers headers up to this size.
const HEADER_BYTES_FREE: usize = 2 << 10;
/// The HTTP library copies larger headers into buffers that double in size.
const BUFFER_BYTES_PER_HEADER_BYTE: usize = 3;

/// A socket whose traffic is examined.
pub(super) struct Guarded<S> {
    inner: S,
    requests: Requests,
    frames: Frames,
    socket_state: Arc<SocketState>,
    has_written: bool,
    /// Whether the HTTP library waits for data, and so notices the end of the connection.
    is_awaited: bool,
    /// A byte that was read while it did not.
    ahead: Option<u8>,
}

/// The state that the socket shares with its guard.
#[derive(Default)]
struct SocketState {
    /// The client has sent enough to begin a request or a handshake. Those have their own timeouts.
    opened: AtomicBool,
    flooding: AtomicBool,
    /// The client has closed its side, but the HTTP library does not know it.
    hung_up: AtomicBool,
    /// See [`Frames::header_bytes_max`].
    header_bytes_max: AtomicUsize,
    reading: Arc<Reading>,
}

/// Why a connection is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Misbehaviour {
    Silent,
    Flooding,
    /// The client does not read a large response.
    Unread,
    HungUp,
    /// The buffers for its headers do not fit into the client's share of the memory.
    OverBudget,
}

/// Resolves when the connection must be closed. It must be polled after the connection, in the same task.
pub(super) struct Guard {
    socket_state: Arc<SocketState>,
    opening: Option<Pin<Box<Sleep>>>,
    closing: Option<Pin<Box<Sleep>>>,
    unread: Unread,
    buffers: Option<Buffers>,
}

/// The memory that large headers take before the server sees their request. The HTTP library keeps it until the connection ends.
struct Buffers {
    account: Arc<Account>,
    header_bytes: usize,
    charge: Charge,
}

impl Buffers {
    /// Returns whether the account allows it.
    fn grow_for(&mut self, header_bytes: usize) -> bool {
        if header_bytes <= self.header_bytes {
            return true;
        }
        self.header_bytes = header_bytes;
        self.charge = Charge::default();
        let bytes = (header_bytes * BUFFER_BYTES_PER_HEADER_BYTE) as u64;
        self.account.charge(Use::Headers, bytes).map(|charge| self.charge = charge).is_ok()
    }
}

/// Timeouts for a client.
#[derive(Clone, Copy)]
pub(super) struct Waits {
    /// Maximum time until the client begins a request or a handshake.
    pub(super) opening: Duration,
    /// Maximum time without reading while a large response waits.
    pub(super) unread: Duration,
}

impl Default for Waits {
    fn default() -> Waits {
        Waits { opening: Duration::from_secs(30), unread: Duration::from_secs(30) }
    }
}

impl<S> Guarded<S> {
    pub(super) fn new(inner: S, waits: Waits) -> (Guarded<S>, Guard) {
        let socket_state = Arc::new(SocketState::default());
        let opening = Some(Box::pin(sleep(waits.opening)));
        let unread = Unread::new(socket_state.reading.clone(), waits.unread);
        let guard =
            Guard { socket_state: socket_state.clone(), opening, closing: None, unread, buffers: None };
        (
            Guarded {
                inner,
                requests: Requests::default(),
                frames: Frames::new(),
                socket_state,
                has_written: false,
                is_awaited: false,
                ahead: None,
            },
            guard,
        )
    }
}

impl<S> Guarded<S> {
    fn written(&mut self, result: &Poll<io::Result<usize>>, bufs: &[io::IoSlice<'_>]) {
        let Poll::Ready(Ok(mut bytes)) = *result else { return self.requests.streams.blocked() };
        self.has_written = true;
        self.socket_state.reading.written();
        self.frames.written(bytes);
        if !self.frames.is_http2 {
            return;
        }
        for buf in bufs {
            let part = &buf[..bytes.min(buf.len())];
            bytes -= part.len();
            (0..self.requests.streams.written(part)).for_each(|_| self.frames.spend());
        }
        self.look_for_flood();
    }

    fn look_for_flood(&self) {
        if self.frames.is_flood() || self.requests.streams.is_flood() {
            self.socket_state.flooding.store(true, Ordering::Relaxed);
        }
    }
}

impl Guard {
    /// Counts the buffers for large headers in this account.
    pub(super) fn charging(self, account: Arc<Account>) -> Guard {
        let buffers = Buffers { account, header_bytes: HEADER_BYTES_FREE, charge: Charge::default() };
        Guard { buffers: Some(buffers), ..self }
    }

    /// Shared with the calls of the connection, which record here that they wait for the client to read.
    pub(super) fn reading(&self) -> Arc<Reading> {
        self.socket_state.reading.clone()
    }
}

impl Future for Guard {
    type Output = Misbehaviour;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Misbehaviour> {
        let Guard { socket_state, opening, closing, unread, buffers } = self.get_mut();
        let header_bytes = socket_state.header_bytes_max.load(Ordering::Relaxed);
        if buffers.as_mut().is_some_and(|buffers| !buffers.grow_for(header_bytes)) {
            return Poll::Ready(Misbehaviour::OverBudget);
        }
        if socket_state.flooding.load(Ordering::Relaxed) {
            return Poll::Ready(Misbehaviour::Flooding);
        }
        if socket_state.opened.load(Ordering::Relaxed) {
            *opening = None;
        }
        if Pin::new(unread).poll(cx).is_ready() {
            return Poll::Ready(Misbehaviour::Unread);
        }
        if socket_state.hung_up.load(Ordering::Relaxed) {
            let closing = closing.get_or_insert_with(|| Box::pin(sleep(HUNG_UP_WAIT)));
            return closing.as_mut().poll(cx).map(|()| Misbehaviour::HungUp);
        }
        match opening {
            Some(opening) => opening.as_mut().poll(cx).map(|()| Misbehaviour::Silent),
            None => Poll::Pending,
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Guarded<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        // Stops reading from a client that floods the server. The guard closes the connection in the same turn.
        if this.socket_state.flooding.load(Ordering::Relaxed) {
            return Poll::Pending;
        }
        let before = buf.filled().len();
        if let Some(byte) = this.ahead.take_if(|_| buf.remaining() > 0) {
            buf.put_slice(&[byte]);
        }
        let is_pending = this.requests.poll_read(&mut this.inner, cx, buf)?.is_pending();
        this.is_awaited = is_pending && buf.filled().len() == before;
        if this.is_awaited {
            return Poll::Pending;
        }
        this.frames.pass(&buf.filled()[before..]);
        this.socket_state.header_bytes_max.store(this.frames.header_bytes_max, Ordering::Relaxed);
        if this.frames.opened() {
            this.socket_state.opened.store(true, Ordering::Relaxed);
        }
        this.look_for_flood();
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> Guarded<S> {
    /// With HTTP/1.1, hyper stops reading if there are bytes after a request, even only a line break. Then it would not notice that the
    /// client is gone, and its watch or its place in the queue for a lock would stay.
    fn look_for_end(&mut self, cx: &mut Context<'_>) {
        if self.frames.is_http2 || self.is_awaited || self.ahead.is_some() {
            return;
        }
        let mut byte = [0];
        let mut buf = ReadBuf::new(&mut byte);
        if self.requests.poll_read(&mut self.inner, cx, &mut buf).is_ready() {
            self.ahead = buf.filled().first().copied();
            self.socket_state.hung_up.store(self.ahead.is_none(), Ordering::Relaxed);
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Guarded<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.inner).poll_write(cx, buf);
        self.written(&result, &[io::IoSlice::new(buf)]);
        result
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.inner).poll_write_vectored(cx, bufs);
        self.written(&result, bufs);
        result
    }

    /// h2 asks before the first write, and again with each write. If the first answer is "no", it collects responses of less than a KiB, and
    /// writes them together at the end of its turn. Otherwise it writes each of them by itself.
    fn is_write_vectored(&self) -> bool {
        self.has_written && self.inner.is_write_vectored()
    }

    /// hyper calls this at the end of each turn.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.look_for_end(cx);
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

/// Finds the frames in the received bytes, and counts how many frames without content the client may still send.
struct Frames {
    /// Number of received bytes. Not counted further than needed to know that the connection has opened.
    seen: usize,
    is_http2: bool,
    /// The frame head that is being read.
    head: [u8; HEAD_BYTES],
    head_len: usize,
    /// Number of missing bytes of the frame's payload.
    missing: usize,
    /// The size of the latest block of headers. For HTTP/1.1: what has arrived since the last response, as far as it is buffered.
    header_bytes: usize,
    /// The largest value that it has had.
    header_bytes_max: usize,
    free: u32,
    /// Sent bytes that have not paid for a frame yet.
    written: usize,
    flood: bool,
    refilled: Instant,
}

impl Frames {
    fn new() -> Frames {
        Frames {
            seen: 0,
            is_http2: true,
            head: [0; HEAD_BYTES],
            head_len: 0,
            missing: 0,
            header_bytes: 0,
            header_bytes_max: 0,
            free: IDLE_FRAMES_MAX,
            written: 0,
            flood: false,
            refilled: Instant::now(),
        }
    }

    fn opened(&self) -> bool {
        self.seen >= PREFACE.len() + HEAD_BYTES
    }

    fn is_flood(&self) -> bool {
        self.flood
    }

    fn written(&mut self, bytes: usize) {
        if !self.is_http2 {
            self.header_bytes = 0;
        }
        self.written += bytes;
        let earned = u32::try_from(self.written / WRITTEN_PER_FRAME_BYTES).unwrap_or(u32::MAX);
        self.written %= WRITTEN_PER_FRAME_BYTES;
        self.free = self.free.saturating_add(earned).min(IDLE_FRAMES_MAX);
    }

    fn pass(&mut self, mut data: &[u8]) {
        let opening = PREFACE.len().saturating_sub(self.seen).min(data.len());
        if opening > 0 {
            self.is_http2 &= data[..opening] == PREFACE[self.seen..self.seen + opening];
        }
        if !self.opened() {
            self.seen += data.len();
        }
        if !self.is_http2 {
            return self.set_header_bytes((self.header_bytes + data.len()).min(HTTP1_BUFFER_BYTES));
        }
        data = &data[opening..];
        while !data.is_empty() {
            let passed = if self.missing > 0 {
                let passed = self.missing.min(data.len());
                self.missing -= passed;
                passed
            } else {
                let passed = (HEAD_BYTES - self.head_len).min(data.len());
                self.head[self.head_len..self.head_len + passed].copy_from_slice(&data[..passed]);
                self.head_len += passed;
                if self.head_len == HEAD_BYTES {
                    self.head_len = 0;
                    self.frame();
                }
                passed
            };
            data = &data[passed..];
        }
    }

    /// Called when a frame head is complete.
    fn frame(&mut self) {
        const WINDOW_UPDATE: u8 = 8;
        let Head { payload_bytes, kind, flags, .. } = Head::read(&self.head);
        self.missing = payload_bytes;
        match kind {
            HEADERS => self.set_header_bytes(payload_bytes),
            CONTINUATION => self.set_header_bytes(self.header_bytes + payload_bytes),
            _ => {}
        }
        let carries = match kind {
            DATA => self.missing > 0 || flags & END_STREAM != 0,
            // WINDOW_UPDATE frames depend on what the server sends, and calls have their own limits.
            HEADERS | WINDOW_UPDATE => true,
            _ => false,
        };
        if !carries {
            self.spend();
        }
    }

    fn set_header_bytes(&mut self, bytes: usize) {
        self.header_bytes = bytes;
        self.header_bytes_max = self.header_bytes_max.max(bytes);
    }

    /// Counts a frame without content.
    fn spend(&mut self) {
        if self.flood {
            return;
        }
        if self.free == 0 {
            let now = Instant::now();
            let earned = (now - self.refilled).as_millis() as u64 * IDLE_FRAMES_PER_SECOND / 1_000;
            if earned > 0 {
                self.refilled = now;
            }
            self.free = u32::try_from(earned).unwrap_or(u32::MAX).min(IDLE_FRAMES_MAX);
        }
        match self.free.checked_sub(1) {
            Some(left) => self.free = left,
            None => self.flood = true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: u8, flags: u8, payload: usize) -> Vec<u8> {
        let mut frame =
            vec![(payload >> 16) as u8, (payload >> 8) as u8, payload as u8, kind, flags, 0, 0, 0, 0];
        frame.resize(HEAD_BYTES + payload, 6);
        frame
    }

    /// Passes all bytes in pieces of `cut` bytes.
    fn pass(wire: &[u8], cut: usize) -> Frames {
        let mut frames = Frames::new();
        wire.chunks(cut).for_each(|piece| frames.pass(piece));
        frames
    }

    #[test]
    fn frames_are_found_wherever_the_bytes_are_cut() {
        let mut wire = PREFACE.to_vec();
        for _ in 0..100 {
            wire.extend(frame(1, 4, 30));
            wire.extend(frame(0, 0, 300));
            wire.extend(frame(6, 0, 8));
            wire.extend(frame(0, 0, 0));
            wire.extend(frame(8, 0, 4));
            wire.extend(frame(0, 1, 0));
        }
        for cut in [1, 2, 3, 8, 9, 10, 23, 24, 25, 33, 100, wire.len()] {
            let frames = pass(&wire, cut);
            assert!(frames.opened() && !frames.is_flood());
            assert_eq!(IDLE_FRAMES_MAX - frames.free, 200, "cut every {cut} bytes");
        }
    }

    #[test]
    fn what_is_sent_pays_for_pings_and_other_protocols_have_no_frames() {
        let mut wire = PREFACE.to_vec();
        (0..IDLE_FRAMES_MAX).for_each(|_| wire.extend(frame(6, 0, 8)));
        let mut frames = pass(&wire, 4096);
        assert_eq!(frames.free, 0);
        frames.written(5 * WRITTEN_PER_FRAME_BYTES);
        assert_eq!(frames.free, 5);
        // A client with many small calls sends a PING and a reset for each, and gets at least three small frames for each. Surplus bytes of
        // one call count for the next.
        frames.free = 2;
        for _ in 0..IDLE_FRAMES_MAX {
            frames.pass(&[frame(6, 0, 8), frame(3, 0, 4)].concat());
            [9 + 17, 9 + 12, 9 + 12].into_iter().for_each(|bytes| frames.written(bytes));
        }
        assert!(!frames.is_flood());
        let mut http1 = b"GET / HTTP/1.1\r\nHost: x\r\n\r\n".to_vec();
        http1.extend(&wire);
        let frames = pass(&http1, 7);
        assert_eq!(frames.free, IDLE_FRAMES_MAX);
        assert!(frames.opened());
    }

    #[tokio::test]
    async fn all_kinds_of_writes_to_the_socket_pay_for_frames() {
        use tokio::io::AsyncWriteExt as _;
        let (socket, _other) = tokio::io::duplex(1 << 20);
        let (mut guarded, _guard) =
            Guarded::new(socket, Waits { opening: Duration::from_secs(600), ..Waits::default() });
        let data = [0; 3 * WRITTEN_PER_FRAME_BYTES];
        guarded.frames.free = 0;
        guarded.write_all(&data).await.expect("there is room");
        assert_eq!(guarded.frames.free, 3);
        guarded.frames.free = 0;
        let written = guarded.write_vectored(&[io::IoSlice::new(&data)]).await.expect("there is room");
        assert_eq!(guarded.frames.free as usize, written / WRITTEN_PER_FRAME_BYTES);
    }

    #[test]
    fn a_flood_begins_above_ten_thousand_pings() {
        for (count, free) in [(9_999, Some(1)), (10_000, Some(0)), (10_001, None)] {
            let wire = [PREFACE.to_vec(), frame(6, 0, 8).repeat(count)].concat();
            assert_eq!(fuzzed::free_frames(&wire, 4096, Frames::new().free), free);
        }
    }

    #[test]
    fn half_a_preface_opens_nothing() {
        for len in [0, 1, 23, 24, 32] {
            let mut wire = PREFACE.to_vec();
            wire.extend(frame(4, 0, 0));
            assert!(!pass(&wire[..len], 5).opened(), "{len}");
        }
    }
}
