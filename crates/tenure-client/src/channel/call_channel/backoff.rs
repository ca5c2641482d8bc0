//! Remembers that a stream of `Calls.Multiplex` to an endpoint has failed, so that the client rarely tries again. etcd and older members
//! lack the method, and a proxy may cut each stream.

use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

/// The pause after a failure. It starts with the minimum and doubles up to the maximum.
const PAUSE_MIN: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_secs(3600);

/// All connections to an endpoint share it.
#[derive(Default)]
pub(crate) struct Backoff(Mutex<Option<Pause>>);

#[derive(Clone, Copy)]
struct Pause {
    length: Duration,
    until: Instant,
}

impl Backoff {
    pub(super) fn is_paused(&self, now: Instant) -> bool {
        self.pause().is_some_and(|pause| now < pause.until)
    }

    /// Streams that fail together count once.
    pub(super) fn note_failure(&self, now: Instant) {
        let mut pause = self.pause();
        if pause.is_none_or(|last| last.until <= now) {
            let length = pause.map_or(PAUSE_MIN, |last| (2 * last.length).min(PAUSE_MAX));
            *pause = Some(Pause { length, until: now + length });
        }
    }

    /// A stream has worked until its end. That does not end a current pause.
    pub(super) fn note_success(&self, now: Instant) {
        self.pause().take_if(|last| last.until <= now);
    }

    fn pause(&self) -> MutexGuard<'_, Option<Pause>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
