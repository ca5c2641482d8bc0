//! Used by both ends of a connection between members: socket options, and functions that read and write frames with timeouts.

use std::io;
use std::time::Duration;

use bytes::BytesMut;
use prost::Message as _;
use socket2::{SockRef, TcpKeepalive};
use tenure_proto::peer as pb;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::frame;
use crate::os;

/// The shortest interval of the kernel, which counts in seconds.
const KEEPALIVE: Duration = Duration::from_secs(1);
/// Space in the buffer for each read.
const READ_BYTES: usize = 64 << 10;

/// Sends data without delay, and detects a dead link within about `dead_after`, even if the connection is idle.
pub(super) fn prepare(stream: &TcpStream, dead_after: Duration) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let socket = SockRef::from(stream);
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE))?;
    os::set_ack_timeout(&socket, dead_after)
}

/// Limits the unsent data in the kernel's buffer, so that writes are as slow as the link.
pub(super) fn limit_unsent(stream: &TcpStream, bytes: u32) -> io::Result<()> {
    os::limit_unsent(&SockRef::from(stream), bytes)
}

/// How long a connection may seem alive after its other end has disappeared, if [`prepare`] was called for it. The kernel sends a probe
/// every [`KEEPALIVE`], and gives up at the second one at the earliest.
pub(super) fn seems_alive_max(dead_after: Duration) -> Duration {
    dead_after.max(2 * KEEPALIVE) + 2 * KEEPALIVE
}

/// Reads until a frame is complete; `None` at the end of the stream.
pub(super) async fn read_frame<R: AsyncRead + Unpin>(
    stream: &mut R,
    arrived: &mut BytesMut,
    max: usize,
) -> io::Result<Option<bytes::Bytes>> {
    loop {
        if let Some(body) = frame::take(arrived, max).map_err(invalid)? {
            return Ok(Some(body));
        }
        if read_some(stream, arrived).await? == 0 {
            return Ok(None);
        }
    }
}

/// Like [`read_frame`], but fails with [`io::ErrorKind::TimedOut`] if no data arrives for `stall_max`.
pub(super) async fn read_moving_frame<R: AsyncRead + Unpin>(
    stream: &mut R,
    arrived: &mut BytesMut,
    max: usize,
    stall_max: Duration,
) -> io::Result<Option<bytes::Bytes>> {
    loop {
        if let Some(body) = frame::take(arrived, max).map_err(invalid)? {
            return Ok(Some(body));
        }
        let silent = |_| io::Error::new(io::ErrorKind::TimedOut, "nothing more came");
        if timeout(stall_max, read_some(stream, arrived)).await.map_err(silent)?? == 0 {
            return Ok(None);
        }
    }
}

pub(super) async fn read_some<R: AsyncRead + Unpin>(
    stream: &mut R,
    arrived: &mut BytesMut,
) -> io::Result<usize> {
    arrived.reserve(READ_BYTES);
    stream.read_buf(arrived).await
}

/// Reads an [`pb::Answer`]; `None` at the end of the stream.
pub(super) async fn read_answer<R: AsyncRead + Unpin>(
    stream: &mut R,
    arrived: &mut BytesMut,
) -> io::Result<Option<pb::answer::Answer>> {
    let Some(body) = read_frame(stream, arrived, super::hello::ANSWER_BYTES_MAX).await? else {
        return Ok(None);
    };
    let answer = pb::Answer::decode(body).map_err(invalid)?.answer;
    answer.map(Some).ok_or_else(|| invalid("an answer that this version does not know"))
}

/// Fails with [`io::ErrorKind::TimedOut`] if the other end takes no data for `stall_max`.
pub(super) async fn write_all<W: AsyncWrite + Unpin>(
    stream: &mut W,
    mut bytes: &[u8],
    stall_max: Duration,
) -> io::Result<()> {
    while !bytes.is_empty() {
        let written = timeout(stall_max, stream.write(bytes)).await.map_err(|_| stalled())??;
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        bytes = &bytes[written..];
    }
    // TLS may keep the last part.
    timeout(stall_max, stream.flush()).await.map_err(|_| stalled())?
}

pub(super) async fn write_frame<W: AsyncWrite + Unpin>(
    stream: &mut W,
    message: &impl prost::Message,
    stall_max: Duration,
) -> io::Result<()> {
    let mut out = Vec::new();
    frame::put(&mut out, &message.encode_to_vec());
    write_all(stream, &out, stall_max).await
}

fn stalled() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "it takes nothing any more")
}

pub(super) fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
