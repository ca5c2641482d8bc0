//! Support for tests with a paused clock: `#[tokio::test(start_paused = true)]`.
//!
//! In such a test, the clock jumps to the next timer whenever all tasks wait. So an hour takes no time, and all times are exact.
//! The clock also jumps while a task waits for a socket or a process, so the test must replace all I/O.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use tokio::time::Instant;

/// Records when something happens, in milliseconds since its creation. Clones share the record.
#[derive(Debug, Clone)]
pub struct Timeline {
    began: Instant,
    marks: Arc<Mutex<Vec<u64>>>,
}

impl Default for Timeline {
    fn default() -> Timeline {
        Timeline::new()
    }
}

impl Timeline {
    pub fn new() -> Timeline {
        Timeline { began: Instant::now(), marks: Arc::default() }
    }

    pub fn now_ms(&self) -> u64 {
        self.began.elapsed().as_millis() as u64
    }

    /// Records the current time, and returns the number of earlier marks. A fake can choose its answer by this number.
    pub fn mark(&self) -> usize {
        let mut marks = self.marks.lock().expect("no test has panicked");
        marks.push(self.now_ms());
        marks.len() - 1
    }

    pub fn marks_ms(&self) -> Vec<u64> {
        self.marks.lock().expect("no test has panicked").clone()
    }

    /// Lets all other tasks run until this time.
    pub async fn advance_to(&self, ms: u64) {
        tokio::time::sleep_until(self.began + Duration::from_millis(ms)).await;
    }
}
