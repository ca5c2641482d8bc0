//! Records when a call last sent or received data, to tell a slow transfer from a stalled call. A large message can take many seconds, and
//! the client must not retry the call meanwhile.

use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::{self, Instant};

/// The client cannot see when a request arrives, so it assumes this rate.
const SENT_BYTES_PER_SECOND: usize = 64 << 10;

/// A response that has begun may pause for this long, for example because packets were lost.
const RESPONSE_PAUSE_MAX: Duration = Duration::from_secs(3);

/// The traffic of a call and its copies.
#[derive(Debug, Default)]
pub(crate) struct Activity(Mutex<Times>);

#[derive(Debug, Default, Clone, Copy)]
struct Times {
    /// When the last large request should have arrived.
    sent_by: Option<Instant>,
    received_at: Option<Instant>,
}

impl Activity {
    pub(super) fn note_sent(&self, bytes: usize) {
        if let seconds @ 1.. = bytes / SENT_BYTES_PER_SECOND {
            self.times().sent_by = Some(Instant::now() + Duration::from_secs(seconds as u64));
        }
    }

    pub(super) fn note_received(&self) {
        self.times().received_at = Some(Instant::now());
    }

    pub(super) fn received_at(&self) -> Option<Instant> {
        self.times().received_at
    }

    /// Whether a message has begun to arrive after this time, and has not stalled.
    pub(super) fn is_receiving(&self, after: Instant) -> bool {
        self.received_at().is_some_and(|at| at > after && at.elapsed() < RESPONSE_PAUSE_MAX)
    }

    /// Waits for `pause`, and longer while a message is on its way.
    pub(super) async fn silence(&self, pause: Duration) {
        time::sleep(pause).await;
        loop {
            let Times { sent_by, received_at } = *self.times();
            match sent_by.map(|at| at + pause).max(received_at.map(|at| at + RESPONSE_PAUSE_MAX)) {
                Some(end) if end > Instant::now() => time::sleep_until(end).await,
                _ => return,
            }
        }
    }

    fn times(&self) -> MutexGuard<'_, Times> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
