//! Sends the small calls of a busy connection on a stream of `Calls.Multiplex`, where they share frames and system calls.
//!
//! This is only a transport for single attempts: `unary.rs` still has the timeouts, retries and failover. No call waits for a stream. If
//! none takes it, `CallChannel` sends an ordinary call. clients/spec/multiplexing.md has the rules.

use std::{fmt, sync::Arc};

use tokio::{runtime, sync::oneshot, time::Instant};

use super::{
    CallChannel,
    backoff::Backoff,
    stream::{NewCall, Reply},
    stream_set::{CallId, SharedStreams},
    stream_task::StreamTask,
};

/// Belongs to one connection. Dropping it closes its streams.
pub(crate) struct Multiplexer {
    streams: SharedStreams,
    channel: CallChannel,
    /// It runs the connection. The runtime of a caller could stop while other callers still need the stream.
    runtime: runtime::Handle,
}

impl Multiplexer {
    /// Call it on the runtime that has opened the channel.
    pub(crate) fn new(channel: CallChannel, backoff: Arc<Backoff>) -> Multiplexer {
        Multiplexer { streams: SharedStreams::new(backoff), channel, runtime: runtime::Handle::current() }
    }

    /// It builds the call only if a stream is open. Dropping the future cancels the call.
    pub(super) async fn call(&self, build: impl FnOnce() -> Option<NewCall>) -> Reply {
        let now = Instant::now();
        if !self.prepare(now) {
            return None;
        }
        let (caller, reply) = oneshot::channel();
        let id = build().and_then(|new| self.streams.lock().add(new, caller, now))?;
        let mut guard = CancelOnDrop { streams: &self.streams, id: Some(id) };
        let reply = reply.await.expect("a stream answers all its calls before it ends");
        guard.id = None;
        reply
    }

    /// Opens a stream in the background if one is due. Returns whether one accepts calls now.
    fn prepare(&self, now: Instant) -> bool {
        let mut streams = self.streams.lock();
        let opened = streams.open_if_busy(now);
        let accepts_calls = streams.accepts_calls(now);
        // A runtime that has shut down drops the task at once, which needs the lock.
        drop(streams);
        if let Some(number) = opened {
            self.runtime
                .spawn(StreamTask { streams: self.streams.clone(), number }.run(self.channel.clone()));
        }
        accepts_calls
    }
}

impl Drop for Multiplexer {
    fn drop(&mut self) {
        self.streams.lock().close(Instant::now());
    }
}

/// Without the calls, which have tokens.
impl fmt::Debug for Multiplexer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Multiplexer").finish_non_exhaustive()
    }
}

struct CancelOnDrop<'a> {
    streams: &'a SharedStreams,
    id: Option<CallId>,
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.streams.lock().cancel(id);
        }
    }
}
