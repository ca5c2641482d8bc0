//! Names the entry in which a member panics, and the remedy.
//!
//! Panics abort in release builds, so this is a panic hook. It writes to standard error itself: the thread that writes log lines ends with
//! the process.

use std::cell::OnceCell;
use std::io::{self, Write as _};
use std::panic;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Once};

use tenure_replica::entry::REMEDY;

thread_local! {
    /// Set in the thread of a main loop. Tests have several in one process.
    static APPLYING: OnceCell<Arc<AtomicU64>> = const { OnceCell::new() };
}

/// Call it in the thread of the main loop, with [`tenure_replica::Replica::applying`].
pub(super) fn prepare(applying: Arc<AtomicU64>) {
    static HOOK: Once = Once::new();
    APPLYING.with(|own| own.set(applying)).expect("a thread runs one loop");
    HOOK.call_once(|| {
        let earlier = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            earlier(info);
            let index = APPLYING.try_with(|own| own.get().map(|index| index.load(Ordering::Relaxed)));
            if let Ok(Some(index @ 1..)) = index {
                let _ = writeln!(io::stderr(), "entry {index} of the log cannot be applied. {REMEDY}");
            }
        }));
    });
}
