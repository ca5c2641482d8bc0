//! Converts the response of a gRPC call to JSON: one object, or a stream with one line for each message.

use std::future::poll_fn;
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use futures_util::stream::{self, BoxStream, Stream, StreamExt as _};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use hyper::{HeaderMap, Response, StatusCode};
use tonic::{Code, Status};

use super::errors;
use super::routes::Route;
use super::to_json::{self, Converter};
use crate::calls::Sent;
use crate::calls::deadline::Deadline;
use crate::calls::response_memory::{Delivery, FREE_BYTES, Reading, ResponseMemory};
use crate::edge::large::{self, PREFIX_BYTES};
use crate::http::{JSON, RouterBody, plain, with_type};

/// A large message is converted in pieces of this size. Other calls run between them.
const PIECE_BYTES: usize = 32 << 10;

/// The JSON of the smallest events is up to this many times as long as their protobuf.
const JSON_FACTOR_MAX: usize = 8;

const LINE_OPEN: &str = "{\"result\":";
const LINE_CLOSE: &str = "}\n";

/// A body whose frames become HTTP chunks. In a stream, each is exactly one message, because some clients parse each chunk alone. Only a
/// message that exceeds the whole budget takes several.
pub(in crate::http) type Chunks = StreamBody<BoxStream<'static, Result<Frame<Bytes>, Status>>>;

/// The messages of a response. Its frames may split them anywhere.
pub(super) struct Messages {
    body: Sent,
    route: &'static Route,
    reading: Arc<Reading>,
    /// The rest of the last frame.
    unread: Bytes,
    memory: Arc<ResponseMemory>,
    /// The large message that is partly converted.
    begun: Option<Converter>,
}

impl Messages {
    /// Fails if the call has failed before its first message.
    pub(super) fn of(
        response: Response<Sent>,
        route: &'static Route,
        reading: Arc<Reading>,
        memory: Arc<ResponseMemory>,
    ) -> Result<Messages, Status> {
        check(response.headers())?;
        Ok(Messages { body: response.into_body(), route, reading, unread: Bytes::new(), memory, begun: None })
    }

    pub(super) async fn unary(mut self) -> Result<Response<RouterBody>, Status> {
        let mut json = self.begin("").await?.ok_or_else(|| Status::internal("the call has no response"))?;
        if self.begun.is_none() {
            self.finish().await?;
            return Ok(plain(StatusCode::OK, JSON, self.body.carry(json.into())));
        }
        self.convert(&mut json, PIECE_BYTES).await?;
        // An error aborts the response.
        let rest = stream::try_unfold(self, async |mut messages| {
            if messages.begun.is_none() {
                return messages.finish().await.map(|()| None);
            }
            let mut json = Vec::new();
            messages.convert(&mut json, PIECE_BYTES).await?;
            Ok(Some((messages.body.carry(json.into()), messages)))
        });
        Ok(chunked(StatusCode::OK, stream::iter([Ok(json.into())]).chain(rest)))
    }

    /// A call ends with its trailers.
    async fn finish(&mut self) -> Result<(), Status> {
        while self.fill().await? {
            self.unread.clear();
        }
        Ok(())
    }

    /// Waits for the first message, because an error before it sets the HTTP status. A later error is the last line.
    pub(super) async fn stream(mut self, mut deadline: Deadline) -> Result<Response<RouterBody>, Status> {
        let first = self.line(&mut deadline).await?;
        let open = first.is_some().then_some((self, deadline));
        let rest = stream::unfold(open, |open| async {
            let (mut messages, mut deadline) = open?;
            match messages.line(&mut deadline).await {
                Ok(line) => Some((line?, Some((messages, deadline)))),
                Err(status) => Some((errors::line(&status).into(), None)),
            }
        });
        Ok(chunked(StatusCode::OK, stream::iter(first).chain(rest).map(Ok)))
    }

    /// The next line of a stream. If the client does not read it, its connection is closed.
    async fn line(&mut self, deadline: &mut Deadline) -> Result<Option<Bytes>, Status> {
        tokio::select! {
            biased;
            over = poll_fn(|cx| deadline.poll(cx)) => Err(over),
            line = self.next_line() => line,
        }
    }

    async fn next_line(&mut self) -> Result<Option<Bytes>, Status> {
        let begun = if self.begun.is_some() { Some(Vec::new()) } else { self.begin(LINE_OPEN).await? };
        let Some(mut json) = begun else { return Ok(None) };
        let mut held = None;
        if let Some(len) = self.begun.as_ref().map(|converter| converter.missing) {
            let len_max = (len * JSON_FACTOR_MAX).min(self.memory.bytes_max);
            let mut reserved = self.memory.json_lines.take(len_max).await;
            json.reserve_exact((len + len / 2).min(len_max + PIECE_BYTES * JSON_FACTOR_MAX));
            self.convert(&mut json, len_max).await?;
            reserved.shrink_to(json.capacity());
            held = Some(reserved);
        }
        if self.begun.is_none() {
            json.extend(LINE_CLOSE.as_bytes());
        }
        Ok(Some(Arc::new(Delivery::new(held, self.reading.clone())).carry(large::shared(json))))
    }

    /// The next message as JSON after `open`. If it is large, this only begins it.
    async fn begin(&mut self, open: &str) -> Result<Option<Vec<u8>>, Status> {
        let Some(prefix) = self.take(PREFIX_BYTES).await? else { return Ok(None) };
        let len = (&prefix[1..]).get_u32() as usize;
        let mut json = Vec::from(open);
        if len > FREE_BYTES {
            self.begun = Some(Converter::begin(self.route.response, len, &mut json));
        } else {
            json.reserve(len + len / 2 + 256);
            to_json::convert(&self.take(len).await?.ok_or_else(incomplete)?, self.route.response, &mut json);
        }
        Ok(Some(json))
    }

    /// Continues the message that has begun, until it ends or `json` has this length.
    async fn convert(&mut self, json: &mut Vec<u8>, len_max: usize) -> Result<(), Status> {
        while json.len() < len_max
            && let Some(mut converter) = self.begun.take()
        {
            converter
                .add(&self.take(converter.missing.min(PIECE_BYTES)).await?.ok_or_else(incomplete)?, json);
            self.begun = (converter.missing > 0).then_some(converter);
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// The next `len` bytes. `None` if the call ends before.
    async fn take(&mut self, len: usize) -> Result<Option<Bytes>, Status> {
        let mut joined = Vec::new();
        while joined.len() + self.unread.len() < len {
            joined.extend_from_slice(&std::mem::take(&mut self.unread));
            if !self.fill().await? {
                return Ok(None);
            }
        }
        let last = self.unread.split_to(len - joined.len());
        if joined.is_empty() {
            return Ok(Some(last));
        }
        joined.extend_from_slice(&last);
        Ok(Some(joined.into()))
    }

    /// Reads the next frame. Returns `false` if the call has ended without an error.
    async fn fill(&mut self) -> Result<bool, Status> {
        match self.body.frame().await.transpose()?.map(Frame::into_data) {
            Some(Ok(data)) => self.unread = data,
            Some(Err(last)) => return last.trailers_ref().map_or(Ok(()), check).map(|()| false),
            None => return Ok(false),
        }
        Ok(true)
    }
}

fn incomplete() -> Status {
    Status::internal("the response is incomplete")
}

/// The response if a stream fails before its first message. It is chunked too, because some clients can read nothing else here.
pub(super) fn failed_stream(status: &Status) -> Response<RouterBody> {
    chunked(errors::http_status(status.code()), stream::iter([Ok(errors::line(status).into())]))
}

fn chunked(
    status: StatusCode,
    lines: impl Stream<Item = Result<Bytes, Status>> + Send + 'static,
) -> Response<RouterBody> {
    let chunks = lines.map(|line| line.map(Frame::data));
    with_type(status, JSON, RouterBody::Chunks(StreamBody::new(chunks.boxed())))
}

/// Fails if the headers or trailers have an error.
fn check(headers: &HeaderMap) -> Result<(), Status> {
    Status::from_header_map(headers).filter(|status| status.code() != Code::Ok).map_or(Ok(()), Err)
}
