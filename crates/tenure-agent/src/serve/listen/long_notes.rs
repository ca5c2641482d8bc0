//! A connection that cuts long parameters in the URL of a report, such as a stack trace in `/v1/agent/check/fail/ID?note=`.
//!
//! hyper refuses a URL above 64 KiB before any handler sees it. The failure would be lost, and the instance would stay healthy.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, ready},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

const REPORT: &[u8] = b"PUT /v1/agent/check/";

/// It has room for the longest output that is stored, even if all of it is percent-encoded.
const PARAMETER_BYTES_MAX: usize = 16 * 1024;

pub(super) struct LongNotes<S> {
    pub(super) stream: S,
    /// Set it after each request. Only the line that follows is examined, so bodies never change.
    pub(super) expects_request: Arc<AtomicBool>,
    place: Place,
}

/// Where the next byte is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    /// After this many bytes of [`REPORT`].
    Start(usize),
    Path,
    /// After this many bytes of a parameter.
    Parameter(usize),
    Elsewhere,
}

impl Place {
    /// Returns whether the byte is kept.
    fn pass(&mut self, byte: u8) -> bool {
        *self = match (*self, byte) {
            (Place::Start(count), _) if byte == REPORT[count] && count + 1 == REPORT.len() => Place::Path,
            (Place::Start(count), _) if byte == REPORT[count] => Place::Start(count + 1),
            (Place::Start(_) | Place::Elsewhere, _) | (_, b' ' | b'\r' | b'\n') => Place::Elsewhere,
            (Place::Path, b'?') | (Place::Parameter(_), b'&') => Place::Parameter(0),
            (Place::Path, _) => Place::Path,
            (Place::Parameter(PARAMETER_BYTES_MAX), _) => return false,
            (Place::Parameter(count), _) => Place::Parameter(count + 1),
        };
        true
    }

    /// Moves the bytes that are kept to the front, and returns their number.
    fn cut(&mut self, bytes: &mut [u8]) -> usize {
        let (mut read, mut kept) = (0, 0);
        while read < bytes.len() && *self != Place::Elsewhere {
            bytes[kept] = bytes[read];
            kept += usize::from(self.pass(bytes[read]));
            read += 1;
        }
        if kept < read {
            bytes.copy_within(read.., kept);
        }
        kept + bytes.len() - read
    }
}

impl<S> LongNotes<S> {
    pub(super) fn new(stream: S) -> LongNotes<S> {
        LongNotes { stream, expects_request: Arc::default(), place: Place::Start(0) }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for LongNotes<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context,
        buffer: &mut ReadBuf,
    ) -> Poll<io::Result<()>> {
        if self.expects_request.swap(false, Ordering::Relaxed) {
            self.place = Place::Start(0);
        }
        let start = buffer.filled().len();
        // To return no bytes would mean the end of the stream.
        loop {
            ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
            let new = &mut buffer.filled_mut()[start..];
            let (is_end, kept) = (new.is_empty(), self.place.cut(new));
            buffer.set_filled(start + kept);
            if is_end || kept > 0 {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for LongNotes<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context,
        slices: &[IoSlice],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_parameters_of_a_report_are_cut_however_the_bytes_arrive() {
        let request = |path: &str, len: usize| {
            let body = format!("PUT /v1/agent/check/fail/a?note={}", "b".repeat(20_000));
            format!("PUT /v1/{path}?{}&dc=dc1 HTTP/1.1\r\n\r\n{body}", "a".repeat(len))
        };
        for (path, len) in [("agent/check/fail/a", PARAMETER_BYTES_MAX), ("kv/a", 30_000)] {
            for chunk_len in [1, 7, 8192, 100_000] {
                let (mut place, mut kept) = (Place::Start(0), Vec::new());
                for chunk in request(path, 30_000).into_bytes().chunks_mut(chunk_len) {
                    let len = place.cut(chunk);
                    kept.extend_from_slice(&chunk[..len]);
                }
                assert!(kept == request(path, len).as_bytes(), "{path} in chunks of {chunk_len}");
            }
        }
    }
}
