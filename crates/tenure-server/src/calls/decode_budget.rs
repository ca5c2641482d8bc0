//! Keeps a burst of requests from blocking a serving thread. Calls with a single request wait here before they are decoded, whether they
//! are ordinary, multiplexed or JSON. So do transactions on a stream. Renewals and gRPC puts never wait.
//!
//! 16 KiB can hold thousands of leases or operations, which take milliseconds to decode. A runtime runs its tasks in order, so a renewal
//! would wait behind hundreds of such requests. The budget admits only a few of them each time that the runtime polls its sockets.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::task::yield_now;

/// Requests up to this size never wait. Decoding one cannot cost much more than the rest of its call.
pub(crate) const FREE_BYTES: usize = 1 << 10;
/// How much is admitted between two polls. A larger request is admitted alone.
const BUDGET_BYTES: usize = 64 << 10;
/// Limits the memory of waiting requests. Further requests are admitted at once: while the thread decodes them, it reads no more.
const QUEUE_BYTES_MAX: usize = 32 << 20;

/// The connections of one serving thread share it.
#[derive(Clone)]
pub(crate) struct DecodeBudget {
    /// Admits waiting requests in order of arrival.
    bytes: Arc<Semaphore>,
    queue_bytes: Arc<Semaphore>,
}

impl Default for DecodeBudget {
    fn default() -> DecodeBudget {
        DecodeBudget {
            bytes: Arc::new(Semaphore::new(BUDGET_BYTES)),
            queue_bytes: Arc::new(Semaphore::new(QUEUE_BYTES_MAX)),
        }
    }
}

impl DecodeBudget {
    /// Waits until a complete request of this size may be decoded.
    pub(crate) async fn admit(&self, bytes: usize) {
        if bytes <= FREE_BYTES {
            return;
        }
        let cost = bytes.min(BUDGET_BYTES) as u32;
        if let Ok(permit) = Arc::clone(&self.bytes).try_acquire_many_owned(cost) {
            tokio::spawn(release_after_poll(permit));
            return;
        }
        let Ok(queued) = Arc::clone(&self.queue_bytes).try_acquire_many_owned(bytes as u32) else { return };
        // A separate task acquires the permit. If a client stops reading, its stream is not polled, and would hold the permit forever.
        let acquired = Arc::clone(&self.bytes).acquire_many_owned(cost);
        let (mut admit, admitted) = oneshot::channel();
        tokio::spawn(async move {
            let permit = tokio::select! {
                biased;
                () = admit.closed() => return,
                permit = acquired => permit.expect("nothing closes it"),
            };
            drop(queued);
            if admit.send(()).is_ok() {
                release_after_poll(permit).await;
            }
        });
        // Fails only if the runtime stops.
        let _ = admitted.await;
    }
}

async fn release_after_poll(_permit: OwnedSemaphorePermit) {
    // tokio polls the sockets before it resumes a task that has yielded.
    yield_now().await;
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::unix::net::UnixStream;
    use std::pin::pin;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use futures_util::FutureExt;
    use tokio::task::JoinSet;
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn sockets_are_served_during_a_burst() {
        let (mut client, server) = UnixStream::pair().unwrap();
        server.set_nonblocking(true).unwrap();
        let server = tokio::net::UnixStream::from_std(server).unwrap();
        let budget = DecodeBudget::default();
        let admitted_count = Arc::new(AtomicUsize::new(0));
        let mut burst = JoinSet::new();
        for _ in 0..256 {
            let (budget, admitted_count) = (budget.clone(), Arc::clone(&admitted_count));
            burst.spawn(async move {
                budget.admit(BUDGET_BYTES).await;
                admitted_count.fetch_add(1, Ordering::Relaxed);
            });
        }
        let served = tokio::spawn(async move {
            client.write_all(b"renewal").unwrap();
            server.readable().await.unwrap();
            admitted_count.load(Ordering::Relaxed)
        });
        let ahead_count = served.await.unwrap();
        assert!(ahead_count < 8, "{ahead_count} requests came first");
        burst.join_all().await;
    }

    #[tokio::test]
    async fn only_requests_above_the_budget_wait() {
        let budget = DecodeBudget::default();
        let sizes = [BUDGET_BYTES / 2, BUDGET_BYTES / 2, FREE_BYTES + 1, FREE_BYTES];
        let is_admitted = sizes.map(|bytes| budget.admit(bytes).now_or_never().is_some());
        assert_eq!(is_admitted, [true, true, false, true]);
    }

    #[tokio::test]
    async fn a_full_queue_holds_no_more_requests() {
        let budget = DecodeBudget::default();
        budget.admit(BUDGET_BYTES).await;
        let mut queued = pin!(budget.admit(QUEUE_BYTES_MAX));
        assert!(queued.as_mut().now_or_never().is_none());
        assert!(budget.admit(BUDGET_BYTES).now_or_never().is_some());
        queued.await;
        assert_eq!(budget.queue_bytes.available_permits(), QUEUE_BYTES_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_is_cancelled_or_not_polled_blocks_no_other() {
        let budget = DecodeBudget::default();
        budget.admit(2 * BUDGET_BYTES).await;
        assert!(budget.admit(2 * BUDGET_BYTES).now_or_never().is_none());
        let mut stalled = pin!(budget.admit(2 * BUDGET_BYTES));
        assert!(stalled.as_mut().now_or_never().is_none());
        timeout(Duration::from_secs(1), budget.admit(2 * BUDGET_BYTES)).await.unwrap();
    }
}
