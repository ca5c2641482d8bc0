//! Applies concurrent changes of one web session with about one write each.
//!
//! A write succeeds only if the session is unchanged, so N changes that compete need up to N²/2 writes. Instead, the changes of one process
//! queue, and each starts from the result of the previous one. The queue only saves work: a change that bypasses it is still correct.

use std::{
    collections::HashMap,
    pin::pin,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::{
    sync::{Mutex as AsyncMutex, MutexGuard as AsyncGuard},
    time::{sleep, timeout},
};

use super::{
    SessionId, WebSession, WebSessionError, WebSessions,
    stored::{Document, Stored},
};

/// If the queue gets no response for this long, its waiters make one attempt on their own. Otherwise, their timeouts would add up during
/// an outage, and a caller that blocks or is not polled would stop all others.
const STALL_TIME_MAX: Duration = Duration::from_secs(1);

/// The limit of the random pause after a conflict. It starts with the minimum and doubles up to the maximum.
const CONFLICT_PAUSE_MIN: Duration = Duration::from_millis(4);
const CONFLICT_PAUSE_MAX: Duration = Duration::from_millis(250);

/// What the caller has read. An update never starts from an older revision.
pub(super) struct Base {
    pub(super) id: SessionId,
    pub(super) revision: i64,
    /// If the caller has it, this saves a read.
    pub(super) stored: Option<Stored>,
}

impl WebSessions {
    /// Stores the result of `edit` under `new_id`. Returns `None` if the session has ended, or if `edit` does.
    pub(super) async fn update(
        &self,
        mut base: Base,
        new_id: SessionId,
        mut edit: impl FnMut(&Stored) -> Result<Option<Document>, WebSessionError>,
    ) -> Result<Option<WebSession>, WebSessionError> {
        let place = self.queues.enter(self.keys.session(base.id));
        let mut head = None;
        let mut pause_max = CONFLICT_PAUSE_MIN;
        loop {
            if head.is_none() {
                head = place.queue.wait().await;
            }
            let previous = head.as_mut().and_then(|result| result.take());
            let known = previous.filter(|stored| stored.session.revision >= base.revision);
            let known_revision = known.as_ref().map(|stored| stored.session.revision);
            let stored = match known.or(base.stored.take()) {
                Some(stored) => Some(stored),
                None => self.read(base.id).await?,
            };
            let Some(stored) = stored else { return Ok(None) };
            let Some(document) = edit(&stored)? else { return Ok(None) };
            let written = self.write(stored, new_id, document).await?;
            if written.as_ref().is_some_and(|written| Some(written.session.revision) == known_revision) {
                // Nothing was written, so only a read shows whether another process has changed the session since the previous result.
                continue;
            }
            if let Some(result) = &mut head {
                place.queue.response_count.fetch_add(1, Ordering::Relaxed);
                **result = written.clone().filter(|_| new_id == base.id);
            }
            if let Some(written) = written {
                return Ok(Some(written.session));
            }
            sleep(pause_max.mul_f64(rand::random())).await;
            pause_max = (2 * pause_max).min(CONFLICT_PAUSE_MAX);
        }
    }
}

/// The queues by the key of their session, each with the number of its callers. A queue exists only while it has callers.
#[derive(Debug, Default)]
pub(super) struct ChangeQueues(Mutex<HashMap<String, (Arc<ChangeQueue>, usize)>>);

#[derive(Debug, Default)]
struct ChangeQueue {
    /// The result of the previous change. The caller at the head of the queue holds the mutex.
    result: AsyncMutex<Option<Stored>>,
    response_count: AtomicU64,
}

/// Counts a caller of a queue until it is dropped.
struct Place<'a> {
    queues: &'a ChangeQueues,
    key: String,
    queue: Arc<ChangeQueue>,
}

impl ChangeQueues {
    fn enter(&self, key: String) -> Place<'_> {
        let mut all = self.all();
        let (queue, caller_count) = all.entry(key.clone()).or_default();
        *caller_count += 1;
        Place { queues: self, key, queue: Arc::clone(queue) }
    }

    fn all(&self) -> MutexGuard<'_, HashMap<String, (Arc<ChangeQueue>, usize)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ChangeQueue {
    /// Waits until the caller is at the head. Returns `None` if the queue stalls.
    async fn wait(&self) -> Option<AsyncGuard<'_, Option<Stored>>> {
        let mut lock = pin!(self.result.lock());
        loop {
            let before = self.response_count.load(Ordering::Relaxed);
            let head = timeout(STALL_TIME_MAX, &mut lock).await.ok();
            if head.is_some() || self.response_count.load(Ordering::Relaxed) == before {
                return head;
            }
        }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut all = self.queues.all();
        let (_, caller_count) = all.get_mut(&self.key).expect("it has this caller");
        *caller_count -= 1;
        if *caller_count == 0 {
            all.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_ends_with_its_last_caller() {
        let queues = ChangeQueues::default();
        let first = queues.enter("a".to_owned());
        let second = queues.enter("a".to_owned());
        drop(first);
        assert!(Arc::ptr_eq(&second.queue, &queues.enter("a".to_owned()).queue));
        drop(second);
        assert!(queues.all().is_empty());
    }
}
