//! Tells how current a cache is, without a read. An agent has thousands of caches, so it looks at their ages only when it needs them.

use std::time::Duration;

use tokio::sync::watch;

use super::{Cache, Copy};
use crate::clock::Moment;

/// The age of a cache that is not strict. It does not keep the cache running.
#[derive(Clone)]
pub struct CacheAge(watch::Receiver<Copy>);

impl Cache {
    #[doc(hidden)]
    pub fn age(&self) -> CacheAge {
        CacheAge(self.0.mirror.copy.subscribe())
    }

    /// The revision of the copy, however old that is.
    #[doc(hidden)]
    pub fn revision(&self) -> i64 {
        self.0.mirror.copy.borrow().revision
    }
}

impl CacheAge {
    /// The current value of [`Answer::age`](super::Answer::age).
    pub fn get(&self) -> Duration {
        self.0.borrow().asked_at.until(Moment::now())
    }
}
