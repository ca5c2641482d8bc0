//! Queues within a process, one for each name of a lock. Tasks get their turns in the order of their calls.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError, Weak},
};

use bytes::Bytes;
use tokio::sync::{Mutex as Turns, OwnedMutexGuard};

/// A task's turn. Dropping it starts the turn of the next task.
pub(crate) type Turn = OwnedMutexGuard<()>;

#[derive(Default)]
pub(crate) struct LocalQueues(Mutex<Queues>);

#[derive(Default)]
struct Queues {
    by_name: HashMap<Bytes, Weak<Turns<()>>>,
    /// At this size, unused queues are removed. It is twice the size after the last removal, so each new name pays for two checks.
    len_max: usize,
}

impl LocalQueues {
    /// The names must be sorted, so that tasks do not wait for each other.
    pub(crate) async fn turns(&self, names: &[Bytes]) -> Vec<Turn> {
        let mut turns = Vec::new();
        for name in names {
            turns.push(self.queue(name).lock_owned().await);
        }
        turns
    }

    /// `None` if it is another task's turn.
    pub(crate) fn try_turns(&self, names: &[Bytes]) -> Option<Vec<Turn>> {
        names.iter().map(|name| self.queue(name).try_lock_owned().ok()).collect()
    }

    fn queue(&self, name: &Bytes) -> Arc<Turns<()>> {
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
        let queues = LocalQueues::default();
        let turn = |name: u32| queues.try_turns(&[name.to_string().into()]);
        let len = || queues.0.lock().expect("no panic").by_name.len();
        let held: Vec<_> = (0..1000).map(turn).collect();
        let mut removal_count = 0;
        for name in 1000..11_000 {
            let before = len();
            drop(turn(name));
            removal_count += usize::from(len() <= before);
            assert!(len() <= 2 * held.len());
        }
        assert_eq!(removal_count, 10);
        assert!(turn(0).is_none(), "it is still held");
    }
}
