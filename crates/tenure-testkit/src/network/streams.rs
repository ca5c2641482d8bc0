//! Silences single gRPC streams, as a proxy does that has lost its member. The connection and its other streams keep working.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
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
    waker: Option<Waker>,
}

/// The body of a response. It sends nothing while its stream is silent.
pub(crate) struct Silenceable {
    body: tonic::body::Body,
    streams: Streams,
    id: u64,
}

impl Streams {
    pub(crate) fn add(&self, host: String, path: String, body: tonic::body::Body) -> Silenceable {
        let mut table = self.table();
        table.last_id += 1;
        let id = table.last_id;
        table.open.insert(id, Stream { host, path, is_silent: false, waker: None });
        Silenceable { body, streams: self.clone(), id }
    }

    /// Silences the oldest working stream whose path ends with `method`. Returns whether there is one.
    pub(crate) fn silence(&self, host: &str, method: &str) -> bool {
        let matches =
            |stream: &&mut Stream| stream.host == host && stream.path.ends_with(method) && !stream.is_silent;
        let mut table = self.table();
        let Some(stream) = table.open.values_mut().find(matches) else { return false };
        stream.is_silent = true;
        true
    }

    pub(crate) fn resume(&self, host: &str) {
        for stream in self.table().open.values_mut().filter(|stream| stream.host == host) {
            stream.is_silent = false;
            if let Some(waker) = stream.waker.take() {
                waker.wake();
            }
        }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.0.lock().expect("a panic ends the process")
    }
}

impl Body for Silenceable {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Some(stream) = self.streams.table().open.get_mut(&self.id).filter(|stream| stream.is_silent) {
            stream.waker = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}

impl Drop for Silenceable {
    fn drop(&mut self) {
        self.streams.table().open.remove(&self.id);
    }
}
