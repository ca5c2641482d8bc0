//! Catches the signals that are sent to `tenure`.

use std::{
    future::poll_fn,
    io,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicBool, Ordering},
    },
    task::Poll,
};

use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};

use super::{init, processes::Process, sys};
use crate::{exit, os, print};

/// The signals that a command gets from `tenure`. The others cannot be caught, or are about this process itself, such as SIGPIPE.
pub(super) fn passed_on() -> impl Iterator<Item = Signal> {
    let fatal = [
        Signal::TERM,
        Signal::INT,
        Signal::QUIT,
        Signal::HUP,
        Signal::USR1,
        Signal::USR2,
        Signal::ABORT,
        Signal::ALARM,
        Signal::VTALARM,
        Signal::PROF,
        Signal::IO,
    ];
    fatal.into_iter().chain(os::more_signals()).chain(HARMLESS)
}

/// These end no process.
const HARMLESS: [Signal; 4] = [Signal::WINCH, Signal::URG, Signal::TSTP, Signal::CONT];

/// The signals that were ignored when this process started, as SIGHUP is after `nohup`.
pub(super) fn ignored() -> &'static [Signal] {
    static IGNORED: LazyLock<Vec<Signal>> =
        LazyLock::new(|| passed_on().filter(|signal| sys::is_ignored(*signal)).collect());
    &IGNORED
}

/// Whether this process was started to outlive its terminal.
pub fn is_nohup() -> bool {
    ignored().contains(&Signal::HUP)
}

/// Whether the signal asks a program to stop, and not, for example, to reload.
pub fn is_stop(signal: Signal) -> bool {
    [Signal::TERM, Signal::INT, Signal::QUIT].contains(&signal)
}

/// Whether the signal ends `tenure` while no command runs. Scripts ignore SIGINT in all background jobs, yet use it to stop them.
pub(super) fn is_fatal(signal: Signal) -> bool {
    is_stop(signal) || !(HARMLESS.contains(&signal) || ignored().contains(&signal))
}

/// Pauses this process after SIGTSTP.
pub(super) fn suspend() {
    if !ignored().contains(&Signal::TSTP) {
        sys::raise_unhandled(Signal::TSTP);
    }
}

/// Ends this process as if it had not caught the signal. systemd takes that for a clean stop, but not the exit code 143. Only PID 1 survives
/// this call.
pub fn die_of(signal: Signal) -> anyhow::Error {
    print::notes::flush();
    sys::raise_unhandled(signal);
    exit::by_signal(signal.as_raw())
}

/// The handler itself sets this, because the runtime may report the end of the command before the signal.
static IS_INTERRUPTED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

/// After Ctrl-C, bash continues a script unless its command has died of SIGINT. It shows the same exit code in both cases.
pub fn die_if_interrupted(code: u8) {
    if IS_INTERRUPTED.load(Ordering::Relaxed)
        && code == exit::code_of_signal(Signal::INT.as_raw())
        && Process::own().is_in_foreground
    {
        sys::raise_unhandled(Signal::INT);
    }
}

pub struct Signals(Vec<(Signal, unix::Signal)>);

impl Signals {
    /// From now on, signals do not end this process by themselves. So notes and warnings no longer wait for standard error.
    pub fn catch() -> io::Result<Signals> {
        // Remember them before handlers replace them.
        ignored();
        print::notes::detach()?;
        let signals = Signals::of(passed_on())?;
        signal_hook::flag::register(Signal::INT.as_raw(), Arc::clone(&IS_INTERRUPTED))?;
        init::leave_signals_to_caller();
        Ok(signals)
    }

    /// For one of several commands that run at once, after [`Signals::catch`]. Only the caller of that pauses this process on SIGTSTP.
    pub fn for_one_of_many() -> io::Result<Signals> {
        Signals::of(passed_on().filter(|signal| *signal != Signal::TSTP))
    }

    fn of(signals: impl Iterator<Item = Signal>) -> io::Result<Signals> {
        let catch = |signal: Signal| Ok((signal, unix::signal(SignalKind::from_raw(signal.as_raw()))?));
        signals.map(catch).collect::<io::Result<_>>().map(Signals)
    }

    /// Waits for a signal that asks to stop. Cancel-safe.
    pub async fn next_stop(&mut self) -> Signal {
        self.next_if(is_stop).await
    }

    /// Waits for a signal that would have ended this process. Cancel-safe.
    pub async fn next(&mut self) -> Signal {
        self.next_if(is_fatal).await
    }

    /// Waits for a fatal signal or SIGHUP, even under `nohup`. It is for commands that reload on SIGHUP.
    pub async fn next_or_hangup(&mut self) -> Signal {
        self.next_if(|signal| signal == Signal::HUP || is_fatal(signal)).await
    }

    async fn next_if(&mut self, is_wanted: fn(Signal) -> bool) -> Signal {
        loop {
            match self.any().await {
                Signal::TSTP => suspend(),
                signal if is_wanted(signal) => return signal,
                _ => {}
            }
        }
    }

    pub(super) async fn any(&mut self) -> Signal {
        poll_fn(|context| {
            let mut all = self.0.iter_mut();
            let received =
                all.find_map(|(signal, stream)| stream.poll_recv(context).is_ready().then_some(*signal));
            received.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}
