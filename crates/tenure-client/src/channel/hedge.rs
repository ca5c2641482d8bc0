//! Hedged requests: if a call gets no response, the client sends copies of it on the same connection, and takes the first result.
//!
//! Behind a gRPC proxy, each call can reach another member, so one call can stall while the connection works. The earlier attempts stay
//! open, because the cluster may only be slow. On a connection that is known to have no proxy, copies would only add to the load.

use std::{future::poll_fn, iter, pin::Pin, task::Poll, time::Duration};

use super::{Client, activity::Activity, link::Link};

/// How many calls of a client may have copies at a time. A burst of calls is slow by itself, and copies would make it slower.
pub(super) const HEDGED_COUNT_MAX: usize = 64;

/// The pauses before the first copies. Two of them form a pair: a proxy with round robin sends those to different members, while single
/// copies can fall in step with other calls, and all reach the failed member.
const FIRST_PAUSES_MS: [u64; 4] = [1000, 1000, 1, 1500];

/// The next pause. Each later one is twice as long.
const LATER_PAUSE_MIN: Duration = Duration::from_secs(4);

/// The pause before the copies of a bulk read, unless half of the request timeout is shorter.
const BULK_PAUSE_MAX: Duration = Duration::from_millis(2500);

impl Client {
    /// Returns the first result, or `None` if the call should be repeated on the client's next connection. The attempts must report to
    /// `activity`. A result for which `is_overloaded` holds counts only if no other attempt is open.
    ///
    /// A *bulk* read can be expensive, so it gets only one late pair of copies.
    pub(super) async fn hedged<T, F: Future<Output = T>>(
        &self,
        link: &Link,
        activity: &Activity,
        attempt: impl FnMut() -> F,
        is_overloaded: fn(&T) -> bool,
        is_bulk: bool,
    ) -> Option<T> {
        self.while_connected(
            link,
            activity,
            self.with_copies(link, activity, attempt, is_overloaded, is_bulk),
        )
        .await
    }

    pub(super) async fn with_copies<T, F: Future<Output = T>>(
        &self,
        link: &Link,
        activity: &Activity,
        mut attempt: impl FnMut() -> F,
        is_overloaded: fn(&T) -> bool,
        is_bulk: bool,
    ) -> T {
        let later = iter::successors(Some(LATER_PAUSE_MIN), |pause| Some(pause.saturating_mul(2)));
        let usual =
            FIRST_PAUSES_MS.map(Duration::from_millis).into_iter().chain(later).take_while(|_| !is_bulk);
        let for_bulk =
            [BULK_PAUSE_MAX.min(self.shared.options.request_timeout / 2), Duration::from_millis(1)];
        let mut pauses = usual.chain(for_bulk.into_iter().filter(|_| is_bulk));
        let mut open = Vec::new();
        let mut permit = None;
        loop {
            open.push(Box::pin(attempt()));
            let pause = pauses.next();
            let copy_is_due = async {
                activity.silence(pause?).await;
                if permit.is_none() && !link.is_direct() {
                    permit = self.shared.hedged.acquire().await.ok();
                }
                (!link.is_direct()).then_some(())
            };
            tokio::select! {
                biased;
                result = first_result(&mut open, is_overloaded) => return result,
                Some(()) = copy_is_due => {}
            }
        }
    }
}

async fn first_result<T>(
    open: &mut Vec<Pin<Box<impl Future<Output = T>>>>,
    is_overloaded: fn(&T) -> bool,
) -> T {
    poll_fn(|context| {
        let mut at = 0;
        while let Some(attempt) = open.get_mut(at) {
            match attempt.as_mut().poll(context) {
                Poll::Pending => at += 1,
                Poll::Ready(result) if open.len() > 1 && is_overloaded(&result) => drop(open.remove(at)),
                ready => return ready,
            }
        }
        Poll::Pending
    })
    .await
}
