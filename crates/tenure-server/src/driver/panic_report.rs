//! Aborts the process if the main loop panics. If the loop was applying a log entry, it prints the index of the entry and what the
//! operator can do.
//!
//! Panics abort in release builds, so this is a panic hook. It writes to standard error itself: the thread that writes log lines ends with
//! the process.

use std::cell::Cell;
use std::io::{self, Write as _};
use std::panic::{self, AssertUnwindSafe};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Once};

use tenure_replica::entry::REMEDY;

thread_local! {
    /// Set while this thread runs a turn. Tests have several loops in one process.
    static APPLYING: Cell<Option<Arc<AtomicU64>>> = const { Cell::new(None) };
}

/// Runs a turn, with [`tenure_replica::Replica::applying`]. A panic means a broken invariant or an entry that cannot be applied. The member
/// must exit then, even if panics unwind, and must not answer anything more.
pub(super) fn abort_on_panic<T>(applying: Arc<AtomicU64>, turn: impl FnOnce() -> T) -> T {
    static HOOK: Once = Once::new();
    HOOK.call_once(add_hook);
    APPLYING.set(Some(applying));
    let result = panic::catch_unwind(AssertUnwindSafe(turn)).unwrap_or_else(|_| {
        tracing::error!("the replica's loop panicked; stopping this member");
        std::process::abort()
    });
    APPLYING.set(None);
    result
}

fn add_hook() {
    let earlier = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        earlier(info);
        let index = APPLYING.try_with(|own| own.take().map(|index| index.load(Ordering::Relaxed)));
        if let Ok(Some(index @ 1..)) = index {
            let _ = writeln!(io::stderr(), "entry {index} of the log cannot be applied. {REMEDY}");
        }
    }));
}
