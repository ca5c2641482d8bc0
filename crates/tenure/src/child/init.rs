//! Does the work of an init process: exits on signals if `tenure` is PID 1 of a container, and reaps inherited or adopted child
//! processes.

use std::{
    io,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use rustix::process::{Signal, WaitId, WaitIdOptions, getpid, waitid};
use tokio::{
    signal::unix::{SignalKind, signal},
    time::sleep,
};

use super::{
    processes::{self, Process},
    sys,
};
use crate::exit;

/// The task that has started a child has this long to collect its status.
const REAP_AFTER: Duration = Duration::from_millis(250);

static SIGNALS_EXIT: LazyLock<Arc<AtomicBool>> = LazyLock::new(|| Arc::new(AtomicBool::new(true)));

/// Lets signals end PID 1 like any other process. The kernel drops them if PID 1 has no handler.
pub fn exit_on_signals() -> io::Result<()> {
    if getpid().is_init() {
        for signal in [Signal::TERM, Signal::INT, Signal::QUIT, Signal::HUP] {
            if !sys::is_ignored(signal) {
                let code = exit::code_of_signal(signal.as_raw()).into();
                signal_hook::flag::register_conditional_shutdown(
                    signal.as_raw(),
                    code,
                    SIGNALS_EXIT.clone(),
                )?;
            }
        }
    }
    Ok(())
}

pub(super) fn leave_signals_to_caller() {
    SIGNALS_EXIT.store(false, Ordering::SeqCst);
}

/// Removes zombies that nothing else waits for. Run it on the same thread as the tasks that start children, so that they always come first.
pub async fn reap_orphans() -> io::Result<()> {
    let mut exits = signal(SignalKind::child())?;
    let peek = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    loop {
        sleep(REAP_AFTER).await;
        if let Ok(Some(_)) = waitid(WaitId::All, peek) {
            let children = processes::children(getpid().as_raw_pid());
            sleep(REAP_AFTER).await;
            children.iter().filter(|child| child.is_zombie).for_each(Process::reap);
        }
        exits.recv().await;
    }
}
