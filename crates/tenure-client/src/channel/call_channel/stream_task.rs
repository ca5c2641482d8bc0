//! The task of one stream of `Calls.Multiplex`. It opens the stream, passes on its responses, and has its only timer. The HTTP/2 library
//! takes the requests directly from the state of the stream, so they do not pass through this task.

use std::{
    error::Error,
    pin::Pin,
    task::{Context, Poll},
};

use tenure_proto::leases::{MultiplexRequest, calls_client::CallsClient};
use tokio::time::{self, Instant};
use tokio_stream::StreamExt;
use tonic::Status;

use super::{CallChannel, stream::Stream, stream_set::SharedStreams};
use crate::{error::Explanation, panics::log};

/// Dropping it ends the stream, so no call waits for a runtime that has shut down.
pub(super) struct StreamTask {
    pub(super) streams: SharedStreams,
    pub(super) number: u64,
}

impl StreamTask {
    /// The channel must have no login, because it would apply to all calls.
    pub(super) async fn run(self, channel: CallChannel) {
        let ended = tokio::select! {
            biased;
            received = self.receive(channel) => Some(received.err().unwrap_or_else(|| "the server ended the stream".to_owned())),
            () = self.check_time() => None,
        };
        let now = Instant::now();
        let mut streams = self.streams.lock();
        let stream = streams.by_number.remove(&self.number).expect("only this task removes the stream");
        let has_failed = !stream.is_closed() || (ended.is_some() && stream.call_count() > 0);
        if has_failed {
            streams.backoff.note_failure(now);
        } else if ended.is_some() && stream.call_count_max.is_some() {
            streams.backoff.note_success(now);
        }
        drop(streams);
        let why = ended.as_deref().unwrap_or("the stream is silent");
        stream.end(why, now);
        if has_failed {
            log!(debug, why, "calls are not multiplexed for a while");
        }
    }

    async fn receive(&self, channel: CallChannel) -> Result<(), String> {
        let calls = Requests { streams: self.streams.clone(), number: self.number };
        let requests = tokio_stream::once(MultiplexRequest::default()).chain(calls);
        let response = CallsClient::new(channel).multiplex(requests).await.map_err(describe)?;
        let mut messages = response.into_inner();
        while let Some(message) = messages.message().await.map_err(describe)? {
            self.with_stream(|stream| stream.receive(message, Instant::now()))?;
        }
        Ok(())
    }

    /// Returns when the stream must be reset.
    async fn check_time(&self) {
        while let Some(next) = self.with_stream(|stream| stream.check_time(Instant::now())) {
            time::sleep_until(next).await;
        }
    }

    fn with_stream<T>(&self, work: impl FnOnce(&mut Stream) -> T) -> T {
        work(self.streams.lock().by_number.get_mut(&self.number).expect("only this task removes the stream"))
    }
}

impl Drop for StreamTask {
    fn drop(&mut self) {
        let stream = self.streams.lock().by_number.remove(&self.number);
        if let Some(stream) = stream {
            stream.end("the runtime of the connection has shut down", Instant::now());
        }
    }
}

/// Leaves out the message of a server, which users could take for the answer to their call.
fn describe(status: Status) -> String {
    status.source().map_or_else(
        || format!("the stream ended with the status {:?}", status.code()),
        |error| Explanation::of_root_cause(error).to_string(),
    )
}

struct Requests {
    streams: SharedStreams,
    number: u64,
}

impl tokio_stream::Stream for Requests {
    type Item = MultiplexRequest;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<MultiplexRequest>> {
        let mut streams = self.streams.lock();
        streams
            .by_number
            .get_mut(&self.number)
            .map_or(Poll::Ready(None), |stream| stream.poll_request(context))
    }
}
