//! Runs long work on backups with a progress bar, and lets it delete its files when a signal arrives.

use std::{
    ops::ControlFlow,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use anyhow::Result;
use tenure_storage::backup::{OnProgress, Pass};

use crate::{
    child::{Signals, die_of},
    print::progress::Progress,
};

/// A signal ends the process when the work has returned, and a second one at once.
pub fn run<T: Send + 'static>(work: impl FnOnce(OnProgress<'_>) -> Result<T> + Send + 'static) -> Result<T> {
    let stop = Arc::new(AtomicBool::new(false));
    let must_stop = Arc::clone(&stop);
    let work = move || {
        let mut progress = Progress::new("");
        work(&mut |Pass { verb, bytes, total }| {
            progress.verb = verb;
            progress.show(bytes, total);
            if must_stop.load(Ordering::Relaxed) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })
    };
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let mut signals = Signals::catch()?;
        let mut work = tokio::task::spawn_blocking(work);
        let signal = tokio::select! {
            done = &mut work => return done?,
            signal = signals.next() => signal,
        };
        stop.store(true, Ordering::Relaxed);
        tokio::select! {
            done = work => done?.map_err(|_| die_of(signal)),
            signal = signals.next() => Err(die_of(signal)),
        }
    })
}
