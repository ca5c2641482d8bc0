//! Queues the tasks of one process that want the same lock or cache key, without contacting the cluster. Each name has a fair mutex, so
//! tasks proceed in the order of their calls.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError, Weak},
};

use bytes::Bytes;
use tokio::sync::OwnedMutexGuard;

/// The tasks that want one name. The mutex of tokio wakes them in FIFO order.
pub(crate) type LocalQueue<T> = tokio::sync::Mutex<T>;

/// Held by the task at the front of a queue. Dropping it lets the next task proceed.
pub(crate) type QueueGuard<T = ()> = OwnedMutexGuard<T>;

/// One queue for each name that is in use. Its tasks share a `T`.
#[derive(Default)]
pub(crate) struct LocalQueues<T = ()>(Mutex<Queues<T>>);

#[derive(Default)]
struct Queues<T> {
    by_name: HashMap<Bytes, Weak<LocalQueue<T>>>,
    /// At this size, unused queues are removed. It is twice the size after the last removal, so each new name pays for two checks.
    len_max: usize,
}

impl<T: Default> LocalQueues<T> {
    /// Waits until the caller is at the front of the queue for each name. The names must be sorted, to prevent deadlocks.
    pub(crate) async fn acquire(&self, names: &[Bytes]) -> Vec<QueueGuard<T>> {
        let mut guards = Vec::new();
        for name in names {
            guards.push(self.queue(name).lock_owned().await);
        }
        guards
    }

    /// Does not wait. Returns `None` if another task is in one of the queues.
    pub(crate) fn try_acquire(&self, names: &[Bytes]) -> Option<Vec<QueueGuard<T>>> {
        names.iter().map(|name| self.queue(name).try_lock_owned().ok()).collect()
    }

    fn queue(&self, name: &Bytes) -> Arc<LocalQueue<T>> {
        let mut queues = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Queues { by_name, len_max } = &mut *queues;
        if let Some(queue) = by_name.get(name).and_then(Weak::upgrade) {
            return queue;
        }
        if by_name.len() >= *len_max {
            by_name.retain(|_, queue| queue.strong_count() > 0);
            *len_max = 2 * by_name.len();
            // `retain` takes as long as the capacity is large.
            by_name.shrink_to(*len_max);
        }
        let queue = Arc::default();
        by_name.insert(name.clone(), Arc::downgrade(&queue));
        queue
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unused_queues_are_removed_without_checking_all_for_each_new_name() {
        let queues = LocalQueues::<()>::default();
        let acquire_one = |name: u32| queues.try_acquire(&[name.to_string().into()]);
        let len = || queues.0.lock().expect("no panic").by_name.len();
        let held: Vec<_> = (0..1000).map(acquire_one).collect();
        let mut removal_count = 0;
        for name in 1000..11_000 {
            let before = len();
            drop(acquire_one(name));
            removal_count += usize::from(len() <= before);
            assert!(len() <= 2 * held.len());
        }
        assert_eq!(removal_count, 10);
        assert!(acquire_one(0).is_none(), "it is still held");
    }
}
