//! Remembers how long responses have recently waited for strict caches. Such a wait does not make a request slow.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tenure_state::ids::Nanos;

use crate::clock::Monotonic;

/// A wait is needed only until its response is sent. This many responses can wait at the same time.
const WAITS_MAX: usize = 10_000;

#[derive(Debug)]
pub(crate) struct RecentWaits {
    clock: Monotonic,
    /// Oldest first. Each is longer than all later ones.
    waits: Mutex<VecDeque<Wait>>,
}

#[derive(Debug)]
struct Wait {
    ended_at: Nanos,
    took: Nanos,
}

impl Default for RecentWaits {
    fn default() -> RecentWaits {
        RecentWaits { clock: Monotonic::start(), waits: Mutex::default() }
    }
}

impl RecentWaits {
    /// A wait ends now.
    pub(crate) fn note(&self, took: Nanos) {
        self.note_at(self.clock.now(), took);
    }

    fn note_at(&self, ended_at: Nanos, took: Nanos) {
        let mut waits = self.lock();
        let longer_count = waits.partition_point(|wait| wait.took > took);
        waits.truncate(longer_count);
        if waits.len() == WAITS_MAX {
            waits.pop_front();
        }
        waits.push_back(Wait { ended_at, took });
    }

    /// The longest wait that has ended within this time before now. A request that took this time has not waited longer.
    pub(crate) fn longest_within(&self, time: Nanos) -> Nanos {
        self.longest_since(self.clock.now().saturating_sub(time))
    }

    fn longest_since(&self, since: Nanos) -> Nanos {
        let waits = self.lock();
        waits.get(waits.partition_point(|wait| wait.ended_at < since)).map_or(Nanos::ZERO, |wait| wait.took)
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Wait>> {
        // Each change of the list is complete, even if a thread panicked.
        self.waits.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_waits_that_ended_during_a_request_count() {
        let waits = RecentWaits::default();
        for (ended_at, took) in [(10, 1), (20, 9), (30, 2), (40, 5), (50, 3)] {
            waits.note_at(Nanos(ended_at), Nanos(took));
        }
        assert_eq!([0, 20, 21, 41, 51].map(|since| waits.longest_since(Nanos(since)).0), [9, 9, 5, 3, 0]);
        (0..2 * WAITS_MAX as u64).for_each(|number| waits.note_at(Nanos(number), Nanos(u64::MAX - number)));
        assert_eq!(waits.lock().len(), WAITS_MAX);
    }
}
