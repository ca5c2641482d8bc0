//! Admits a few long scans of the timeline at a time. When a fleet becomes late, thousands of agents scan it. If they all shared the main
//! loop, none would finish before its timeout, and each would start again.

use tokio::sync::{Semaphore, SemaphorePermit};

const RUNNING_MAX: usize = 4;

/// The calls that wait are limited by the memory for clients.
pub(crate) struct LongScans(Semaphore);

impl Default for LongScans {
    fn default() -> LongScans {
        LongScans(Semaphore::new(RUNNING_MAX))
    }
}

impl LongScans {
    /// Scans continue in the order of these calls.
    pub(super) async fn admit(&self) -> SemaphorePermit<'_> {
        self.0.acquire().await.expect("it is never closed")
    }
}
