//! A range whose response is sent while it is read. The next page is requested only when the client has taken the chunks before it, so a
//! slow client delays only itself.
//!
//! If the request names a sort target, the whole range is read and sorted first, so that the chunks together equal the response to a unary
//! range. etcd 3.7 sorts each chunk separately and continues after its last key. So it returns some keys twice, and misses others.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};

use futures_util::TryStreamExt as _;
use tenure_replica::effect::{Header, RangePage};
use tenure_replica::input::Consistency;
use tenure_state::applied::{RangeReply, Shown};
use tenure_state::command::{Range, SortTarget};
use tenure_state::ids::Revision;
use tenure_state::range::shown;
use tenure_state::record::Record;
use tokio_stream::Stream;
use tonic::Status;
use tonic::body::Body;

use super::gathered::{Gathered, Gathering, RECORD_BYTES};
use crate::calls::response_memory::Held;
use crate::driver::handle::Pages;
use crate::edge::etcd::outline::Outline;
use crate::edge::etcd::pieces::Pieces;
use crate::edge::large::Weighed;
use crate::edge::{Context, encoded_body, errors};

/// Number of keys in the first chunk. The size of later chunks adapts, so that they approach the maximum size of a request.
const FIRST_CHUNK_KEYS: usize = 10;

/// Maximum size of a record's numbers and of the lengths of its fields.
const RECORD_OVERHEAD_BYTES: usize = 60;

/// A page, and the memory that is reserved for it.
type Page = Result<(Header, RangePage, Option<Held>), Status>;
type NextPage = Pin<Box<dyn Future<Output = (Box<Pages<RangePage>>, Page)> + Send>>;

pub(super) struct RangeStream {
    ctx: Context,
    range: Range,
    shown: Shown,
    pages: Source,
    stopped: Pin<Box<dyn Future<Output = ()> + Send + Sync>>,
    /// Read, but not sent yet.
    waiting: VecDeque<Arc<Record>>,
    /// Size of the records in `waiting`. The last page is not counted, because after it no chunk has to wait for more.
    waiting_bytes: usize,
    /// Number of keys that the limit still allows.
    keys_left: usize,
    chunk_keys: usize,
    header: Option<Header>,
    /// Number of all keys in the range. Known from the last page on.
    count: Option<i64>,
    held: Option<Held>,
}

enum Source {
    Idle(Box<Pages<RangePage>>),
    Reading(NextPage),
    /// The last chunk or an error was sent.
    Over,
}

impl RangeStream {
    pub(super) fn new(ctx: &Context, range: Range, consistency: Consistency) -> RangeStream {
        let limited = usize::try_from(range.limit).ok().filter(|limit| *limit > 0);
        RangeStream {
            shown: shown(&range),
            pages: Source::Idle(Box::new(ctx.handle.range(range.clone(), consistency))),
            stopped: ctx.stopped(),
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            keys_left: if range.count_only { 0 } else { limited.unwrap_or(usize::MAX) },
            chunk_keys: FIRST_CHUNK_KEYS,
            header: None,
            count: None,
            held: None,
            ctx: ctx.clone(),
            range,
        }
    }

    pub(super) fn into_body(self) -> Body {
        let values = self.ctx.values();
        let pieces =
            move |chunk| std::future::ready(Pieces::new(values.clone(), chunk).map(Pieces::into_stream));
        encoded_body::of(self.and_then(pieces).try_flatten())
    }

    fn bytes_of(&self, record: &Record) -> usize {
        let value_bytes = if self.shown == Shown::All { record.value.len() } else { 0 };
        record.key.len() + value_bytes + RECORD_OVERHEAD_BYTES
    }

    fn take_in(&mut self, header: Header, page: RangePage) {
        self.header.get_or_insert_with(|| super::range_header(header, page.at, &self.range));
        self.count = page.count;
        let mut records = page.records;
        records.truncate(self.keys_left);
        self.keys_left -= records.len();
        if self.count.is_none() {
            self.waiting_bytes += records.iter().map(|record| self.bytes_of(record)).sum::<usize>();
        }
        if self.waiting.is_empty() {
            // A sorted range comes in one page, which may be long.
            self.waiting = records.into();
        } else {
            self.waiting.extend(records);
        }
    }

    /// Whether a chunk can be sent: either more chunks will surely follow it, or the last page has been read.
    fn has_chunk(&self) -> bool {
        self.count.is_some()
            || self.waiting.len() > self.chunk_keys
            || self.waiting_bytes > self.ctx.limits.max_request_bytes
    }

    /// The next chunk. It has at least one key if there is any, and otherwise as many as its limits allow.
    fn cut_chunk(&mut self) -> RangeReply {
        let chunk_bytes_max = self.ctx.limits.max_request_bytes;
        let mut kvs = Vec::with_capacity(self.chunk_keys.min(self.waiting.len()));
        let mut chunk_bytes = 0;
        while let Some(record) = self.waiting.front() {
            let record_bytes = self.bytes_of(record);
            let is_full = kvs.len() == self.chunk_keys || chunk_bytes + record_bytes > chunk_bytes_max;
            if is_full && !kvs.is_empty() {
                break;
            }

            chunk_bytes += record_bytes;
            kvs.extend(self.waiting.pop_front());
        }
        self.waiting_bytes = self.waiting_bytes.saturating_sub(chunk_bytes);
        let is_small = kvs.len() == self.chunk_keys && chunk_bytes <= chunk_bytes_max / 2;
        self.chunk_keys = if is_small { self.chunk_keys * 2 } else { kvs.len().max(1) };
        RangeReply { records: kvs, shown: self.shown, revision: Revision::ZERO, count: 0, more: false }
    }

    fn next_chunk(&mut self) -> Outline {
        let mut chunk = self.cut_chunk();
        if let (true, Some(count), Some(header)) = (self.waiting.is_empty(), self.count, self.header) {
            self.pages = Source::Over;

            chunk.count = count;
            chunk.more = !self.range.count_only && self.range.limit > 0 && count > self.range.limit;
            return Outline::range_chunk(Some(self.ctx.header(header)), chunk);
        }
        Outline::range_chunk(None, chunk)
    }

    fn fail(&mut self, status: Status) -> Poll<Option<<RangeStream as Stream>::Item>> {
        self.pages = Source::Over;
        Poll::Ready(Some(Err(status)))
    }
}

/// Reads all pages and merges them into a single sorted one.
async fn sorted_page(ctx: &Context, pages: &mut Pages<RangePage>, range: Range) -> Page {
    // The limit on the size of a message applies only to chunks.
    let mut call = Gathering::new(ctx, usize::MAX);
    let mut gathered = Gathered::new(range);
    let mut first = None;
    loop {
        let (header, page) = pages.next().await.map_err(errors::failure)?;
        let header = *first.get_or_insert(header);
        gathered.add(page.records, &mut call).await?;
        if let Some(count) = page.count {
            let reply = gathered.finish(page.at, count, &mut call.weight).await?;
            let held = ctx.response_memory.take(call.bytes).await?;
            return Ok((
                header,
                RangePage { records: reply.take().0.records, at: page.at, count: Some(count) },
                held,
            ));
        }
    }
}

impl Drop for RangeStream {
    fn drop(&mut self) {
        let bytes = self.waiting.len() * RECORD_BYTES;
        drop(Weighed::new(std::mem::take(&mut self.waiting), bytes));
    }
}

impl Stream for RangeStream {
    type Item = Result<Outline, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<Option<Self::Item>> {
        loop {
            match std::mem::replace(&mut self.pages, Source::Over) {
                Source::Over => return Poll::Ready(None),
                Source::Idle(pages) if self.has_chunk() => {
                    self.pages = Source::Idle(pages);
                    return Poll::Ready(Some(Ok(self.next_chunk())));
                }
                Source::Idle(mut pages) => {
                    let sorted = (self.range.sort.target != SortTarget::Key)
                        .then(|| (self.ctx.clone(), self.range.clone()));
                    let next = async move {
                        let page = match sorted {
                            Some((ctx, range)) => sorted_page(&ctx, &mut pages, range).await,
                            None => pages
                                .next()
                                .await
                                .map(|(header, page)| (header, page, None))
                                .map_err(errors::failure),
                        };
                        (pages, page)
                    };
                    self.pages = Source::Reading(Box::pin(next));
                }
                Source::Reading(mut next) => match next.as_mut().poll(cx) {
                    Poll::Ready((pages, Ok((header, page, held)))) => {
                        self.held = held;
                        self.pages = Source::Idle(pages);
                        self.take_in(header, page);
                    }
                    Poll::Ready((_, Err(status))) => return self.fail(status),
                    Poll::Pending if self.stopped.as_mut().poll(cx).is_ready() => {
                        return self.fail(errors::stopped());
                    }
                    Poll::Pending => {
                        self.pages = Source::Reading(next);
                        return Poll::Pending;
                    }
                },
            }
        }
    }
}

#[cfg(test)]
mod tests;
