//! Silences or cuts single gRPC streams, as a proxy does that has lost its member. The connection and its other streams keep working.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use hyper::HeaderMap;
use hyper::body::{Body, Frame};
use tonic::Status;

/// The responses that members are sending, the oldest first.
#[derive(Clone, Default)]
pub(crate) struct Streams(Arc<Mutex<Table>>);

#[derive(Default)]
struct Table {
    open: BTreeMap<u64, Stream>,
    last_id: u64,
}

struct Stream {
    host: String,
    path: String,
    is_silent: bool,
    /// Ends the stream.
    cut: Option<Status>,
    waker: Option<Waker>,
}

/// The body of a response. It sends nothing while its stream is silent.
pub(crate) struct Silenceable {
    body: tonic::body::Body,
    /// What the member has sent during the silence. The length of a test limits it.
    held: VecDeque<Option<Result<Frame<Bytes>, Status>>>,
    streams: Streams,
    id: u64,
}

impl Streams {
    pub(crate) fn add(&self, host: String, path: String, body: tonic::body::Body) -> Silenceable {
        let mut table = self.table();
        table.last_id += 1;
        let id = table.last_id;
        table.open.insert(id, Stream { host, path, is_silent: false, cut: None, waker: None });
        Silenceable { body, held: VecDeque::new(), streams: self.clone(), id }
    }

    /// Silences the oldest working stream whose path ends with `method`. Returns whether there is one.
    pub(crate) fn silence(&self, host: &str, method: &str) -> bool {
        let matches = |stream: &&mut Stream| stream.is(host, method) && !stream.is_silent;
        let mut table = self.table();
        let Some(stream) = table.open.values_mut().find(matches) else { return false };
        stream.is_silent = true;
        true
    }

    /// Ends all streams whose path ends with `method`. Returns whether there is one.
    pub(crate) fn cut(&self, host: &str, method: &str, status: &Status) -> bool {
        for stream in self.table().open.values_mut().filter(|stream| stream.is(host, method)) {
            stream.cut = Some(status.clone());
            stream.wake();
        }
        self.count(host, method) > 0
    }

    pub(crate) fn count(&self, host: &str, method: &str) -> usize {
        self.table().open.values().filter(|stream| stream.is(host, method)).count()
    }

    pub(crate) fn resume(&self, host: &str) {
        for stream in self.table().open.values_mut().filter(|stream| stream.host == host) {
            stream.is_silent = false;
            stream.wake();
        }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.0.lock().expect("a panic ends the process")
    }
}

impl Stream {
    fn is(&self, host: &str, method: &str) -> bool {
        self.host == host && self.path.ends_with(method)
    }

    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

impl Body for Silenceable {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Silenceable { body, held, streams, id } = &mut *self;
        if let Some(stream) = streams.table().open.get_mut(id) {
            stream.waker = Some(cx.waker().clone());
            if let Some(status) = &stream.cut {
                let mut trailers = HeaderMap::new();
                return Poll::Ready(Some(
                    status.add_header(&mut trailers).map(|()| Frame::trailers(trailers)),
                ));
            }
            if stream.is_silent {
                // A member starts multiplexed calls only while its response is read. They must take effect, so that a repeat would show.
                while stream.path.ends_with("/Multiplex")
                    && held.back().is_none_or(|last| matches!(last, Some(Ok(frame)) if frame.is_data()))
                    && let Poll::Ready(next) = Pin::new(&mut *body).poll_frame(cx)
                {
                    held.push_back(next);
                }
                return Poll::Pending;
            }
        }
        held.pop_front().map_or_else(|| Pin::new(body).poll_frame(cx), Poll::Ready)
    }

    fn is_end_stream(&self) -> bool {
        self.held.is_empty() && self.body.is_end_stream()
    }
}

impl Drop for Silenceable {
    fn drop(&mut self) {
        self.streams.table().open.remove(&self.id);
    }
}
