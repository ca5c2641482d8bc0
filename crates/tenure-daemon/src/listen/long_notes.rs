//! Wraps an HTTP connection to truncate and percent-encode the URL parameters with which a service reports a check's result, such as a
//! stack trace in `/v1/agent/check/fail/ID?note=`.
//!
//! hyper refuses a URL above 64 KiB, or with characters such as `"`, before any handler sees it. The failure would be lost, and the
//! instance would stay healthy.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use percent_encoding::percent_encode_byte;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

const REPORT: &[u8] = b"PUT /v1/agent/check/";

/// It has room for the longest output that is stored, even if all of it is percent-encoded.
const PARAMETER_BYTES_MAX: usize = 16 * 1024;

/// A note that is not encoded can contain `&`, and then looks like many parameters.
const QUERY_BYTES_MAX: usize = 2 * PARAMETER_BYTES_MAX;

pub(super) struct LongNotes<S> {
    pub(super) stream: S,
    /// Set it after each request. Only the line that follows is examined, so bodies never change.
    pub(super) expects_request: Arc<AtomicBool>,
    state: ParserState,
    /// What remains of the last read. Encoding can make it three times as long as the buffer.
    unread: Bytes,
}

/// The part of the request line that the next byte belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ParserState {
    /// After this many bytes of [`REPORT`].
    Start(usize),
    Path,
    /// After this many bytes of the query, and of its last parameter.
    Query(usize, usize),
    Elsewhere,
}

impl ParserState {
    /// Adds what stands for the byte to `kept`.
    fn pass(&mut self, byte: u8, kept: &mut Vec<u8>) {
        let is_plain = byte.is_ascii_alphanumeric() || b"%&=+-._~".contains(&byte);
        *self = match (*self, byte) {
            (ParserState::Start(count), _) if byte == REPORT[count] && count + 1 == REPORT.len() => {
                ParserState::Path
            }
            (ParserState::Start(count), _) if byte == REPORT[count] => ParserState::Start(count + 1),
            (ParserState::Start(_) | ParserState::Elsewhere, _) | (_, b' ' | b'\r' | b'\n') => {
                ParserState::Elsewhere
            }
            (ParserState::Path, b'?') => ParserState::Query(0, 0),
            (ParserState::Path, _) => ParserState::Path,
            (ParserState::Query(QUERY_BYTES_MAX.., _), _) => return,
            (ParserState::Query(all, _), b'&') => ParserState::Query(all + 1, 0),
            (ParserState::Query(_, PARAMETER_BYTES_MAX..), _) => return,
            (ParserState::Query(all, last), _) if is_plain => ParserState::Query(all + 1, last + 1),
            (ParserState::Query(all, last), _) => {
                *self = ParserState::Query(all + 3, last + 3);
                return kept.extend_from_slice(percent_encode_byte(byte).as_bytes());
            }
        };
        kept.push(byte);
    }

    /// Returns what replaces the bytes, or `None` if they stay as they are.
    fn rewrite(&mut self, bytes: &[u8]) -> Option<Vec<u8>> {
        let mut read = 0;
        let mut kept = Vec::new();
        while read < bytes.len() && *self != ParserState::Elsewhere {
            self.pass(bytes[read], &mut kept);
            read += 1;
        }
        (kept != bytes[..read]).then(|| [&kept, &bytes[read..]].concat())
    }
}

impl<S> LongNotes<S> {
    pub(super) fn new(stream: S) -> LongNotes<S> {
        LongNotes {
            stream,
            expects_request: Arc::default(),
            state: ParserState::Start(0),
            unread: Bytes::new(),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for LongNotes<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context,
        buffer: &mut ReadBuf,
    ) -> Poll<io::Result<()>> {
        if self.expects_request.swap(false, Ordering::Relaxed) {
            self.state = ParserState::Start(0);
        }
        let start = buffer.filled().len();
        // To return no bytes would mean the end of the stream.
        while self.unread.is_empty() {
            ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
            let Some(rewritten) = self.state.rewrite(&buffer.filled()[start..]) else {
                return Poll::Ready(Ok(()));
            };
            self.unread = rewritten.into();
            buffer.set_filled(start);
        }
        let len = self.unread.len().min(buffer.remaining());
        buffer.put_slice(&self.unread.split_to(len));
        Poll::Ready(Ok(()))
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
                let mut state = ParserState::Start(0);
                let mut kept = Vec::new();
                for chunk in request(path, 30_000).into_bytes().chunks(chunk_len) {
                    kept.extend(state.rewrite(chunk).unwrap_or_else(|| chunk.to_vec()));
                }
                assert!(kept == request(path, len).as_bytes(), "{path} in chunks of {chunk_len}");
            }
        }
    }
}
