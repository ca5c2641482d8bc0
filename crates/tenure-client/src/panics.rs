//! Keeps panics in a program's callbacks and in its logger from ending the client's background tasks. The panic hook still reports them.

use std::panic::{AssertUnwindSafe, catch_unwind};

/// Calls code of the program. `None` if it panics.
pub(crate) fn contain<T>(call: impl FnOnce() -> T) -> Option<T> {
    catch_unwind(AssertUnwindSafe(call)).ok()
}

/// `log!(warn, …)` is `tracing::warn!(…)`, but survives a subscriber that panics, as one does that prints to a closed pipe.
macro_rules! log {
    ($level:ident, $($event:tt)+) => {{
        $crate::panics::contain(|| tracing::$level!($($event)+));
    }};
}

pub(crate) use log;
