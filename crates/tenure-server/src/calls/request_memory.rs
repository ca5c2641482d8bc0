//! Limits the memory for requests that have not arrived completely, over all connections.
//!
//! A message is collected until its last byte arrives, and a client could begin any number of messages on any number of connections. So the
//! collected bytes are counted, and requests beyond the limit are refused. Each message must be complete within a certain time, so that a
//! client cannot block the memory forever.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use prometheus::{IntCounter, IntGauge};
use tokio::time::{Sleep, sleep};
use tonic::Status;

use crate::telemetry::metrics::Metrics;

/// Smaller parts of messages do not count, so that small messages in several frames are accepted even when the limit is reached. This is
/// the default maximum size of an HTTP/2 frame.
pub(crate) const FREE_BYTES: u64 = 16 * 1024;
/// How long a request may take to arrive: enough for etcd's default maximum request size at 25 KB/s.
const WAIT: Duration = Duration::from_secs(60);

/// The limit, shared by all calls.
pub(crate) struct RequestMemory {
    bytes_max: u64,
    wait: Duration,
    held: IntGauge,
    refused: IntCounter,
}

impl RequestMemory {
    pub(crate) fn new(bytes_max: u64, metrics: &Metrics) -> RequestMemory {
        RequestMemory {
            bytes_max,
            wait: WAIT,
            held: metrics.requests_held_bytes.clone(),
            refused: metrics.requests_refused.clone(),
        }
    }

    #[cfg(test)]
    pub(crate) fn waiting(self, wait: Duration) -> RequestMemory {
        RequestMemory { wait, ..self }
    }
}

/// The memory that one call uses. It is released when the call ends.
pub(crate) struct Share {
    request_memory: Arc<RequestMemory>,
    bytes: u64,
    /// Runs while a message is incomplete.
    deadline: Option<Pin<Box<Sleep>>>,
}

impl Share {
    pub(crate) fn new(request_memory: Arc<RequestMemory>) -> Share {
        Share { request_memory, bytes: 0, deadline: None }
    }

    /// Sets the size of the incomplete message to `half`. `is_another` is true if it is not the same message as before.
    pub(crate) fn hold(&mut self, half: u64, is_another: bool) -> Result<(), Status> {
        let half = if half > FREE_BYTES { half } else { 0 };
        if half == 0 && self.bytes == 0 {
            return Ok(());
        }
        let request_memory = &self.request_memory;
        request_memory.held.add(half.cast_signed() - self.bytes.cast_signed());
        let grows = half > self.bytes;
        self.bytes = half;
        if half == 0 || is_another {
            self.deadline = None;
        }
        if half == 0 {
            return Ok(());
        }
        if grows && request_memory.held.get().cast_unsigned() > request_memory.bytes_max {
            request_memory.refused.inc();
            return Err(super::over_limit());
        }
        let wait = request_memory.wait;
        self.deadline.get_or_insert_with(|| Box::pin(sleep(wait)));
        Ok(())
    }

    /// Ready if a message took too long to arrive.
    pub(crate) fn poll_late(&mut self, cx: &mut Context<'_>) -> Poll<Status> {
        let Some(deadline) = &mut self.deadline else { return Poll::Pending };
        deadline.as_mut().poll(cx).map(|()| {
            self.request_memory.refused.inc();
            Status::deadline_exceeded("the request took too long to arrive")
        })
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.request_memory.held.sub(self.bytes.cast_signed());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use tenure_state::ids::MemberId;

    use super::*;

    const LARGE: u64 = FREE_BYTES + 1;

    fn request_memory(bytes_max: u64) -> Arc<RequestMemory> {
        Arc::new(
            RequestMemory::new(bytes_max, &Metrics::new(MemberId(1), 1, false))
                .waiting(Duration::from_secs(600)),
        )
    }

    #[tokio::test]
    async fn small_messages_pass_also_when_the_limit_is_reached_and_count_for_nothing() {
        let request_memory = request_memory(LARGE);
        let mut large = Share::new(Arc::clone(&request_memory));
        large.hold(LARGE, true).expect("it just fits");
        let mut small = Share::new(Arc::clone(&request_memory));
        small.hold(FREE_BYTES, true).expect("nothing is small enough to be refused");
        assert_eq!(request_memory.held.get().cast_unsigned(), LARGE);
        assert!(small.hold(LARGE, false).is_err());
        // Requests that already use memory can keep it, as long as they do not grow.
        large.hold(LARGE, false).expect("it holds no more than before");
        assert!(large.hold(LARGE + 1, false).is_err());
        drop((small, large));
        assert_eq!((request_memory.held.get(), request_memory.refused.get()), (0, 2));
    }

    #[tokio::test]
    async fn each_incomplete_message_has_its_own_timeout() {
        let mut share = Share::new(request_memory(1 << 20));
        let deadline = |share: &Share| share.deadline.as_ref().map(|deadline| deadline.deadline());
        share.hold(LARGE, true).expect("it fits");
        let first = deadline(&share).expect("a half message has a time to come to its end");
        share.hold(LARGE + 1, false).expect("it fits");
        assert_eq!(deadline(&share), Some(first), "what comes of it buys no time");
        share.hold(LARGE, true).expect("it fits");
        assert!(deadline(&share) > Some(first), "another one has all of it");
        share.hold(0, false).expect("it is whole");
        assert_eq!(deadline(&share), None);
    }

    #[tokio::test]
    async fn who_takes_too_long_is_refused_and_counted() {
        let request_memory = RequestMemory {
            wait: Duration::ZERO,
            ..Arc::into_inner(request_memory(1 << 20)).expect("nobody else has it")
        };
        let request_memory = Arc::new(request_memory);
        let mut share = Share::new(Arc::clone(&request_memory));
        assert!(share.poll_late(&mut Context::from_waker(Waker::noop())).is_pending());
        share.hold(LARGE, true).expect("it fits");
        let late = std::future::poll_fn(|cx| share.poll_late(cx)).await;
        assert_eq!(late.code(), tonic::Code::DeadlineExceeded);
        assert_eq!(request_memory.refused.get(), 1);
    }
}
