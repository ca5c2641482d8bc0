//! Runs the commands of users: those of `lock`, `elect`, `pool`, `cron`, `service`, checks and `config watch`.
//!
//! ```text
//! tenure            renews the lease, and passes on signals
//! ├─ 2 probes       tell which signals have reached the command directly
//! └─ supervisor     adopts all processes of the command; has its own session
//!    └─ command     stays in the process group of tenure, so terminals and pipelines work
//! ```
//!
//! `tenure` and the supervisor both know the command's deadline. Each kills the command if the other one is killed, or cannot run in time.
//! If `tenure` was killed, the supervisor then ends its lease.
//!
//! Only Linux lets the supervisor adopt orphans. Other systems find them by their process group. So there, the command shares the group of
//! the supervisor, unless it needs the terminal. The supervisor reads the whole process table to find them.
//!
//! Details that docs/guides/locks.md leaves out:
//!
//! - A command never starts under a lock that is lost or at risk.
//! - A signal for `tenure` alone goes to the command, but not to its children. If the command has created its own process group, `tenure`
//!   forwards group signals to it. SIGSTOP, SIGTTIN, SIGTTOU, SIGPIPE and SIGCHLD are not passed on.
//! - Signals that are ignored when `tenure` starts are also ignored in the command, except SIGPIPE.
//! - Without `/bin/sh`, there are no probes. Then signals that do not come from the terminal may arrive twice.
//! - If a command pauses only itself, `tenure` keeps renewing. Blocked output delays neither renewals nor the stopping of a command.
//! - `tenure` leaves alone the processes that it has inherited, such as the logger of a start script. But if the supervisor is killed,
//!   `tenure` cannot tell the command's processes from other orphans. So it kills all orphans that started after the supervisor.

pub mod args;
pub mod init;
mod kill;
pub mod processes;
mod protocol;
mod relay;
mod signal_probes;
mod signals;
mod supervise;
mod sys;
mod tally;
mod witness;

use std::{
    ffi::{OsStr, OsString},
    io::{self, Write},
    os::{fd::AsRawFd, unix::net, unix::process::ExitStatusExt},
    process::ExitStatus,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use rustix::{
    io::{FdFlags, fcntl_setfd},
    process::Signal,
    termios::{OptionalActions, Termios, tcgetattr, tcsetattr},
};
use tenure_client::witness::ReleaseToken;
use tokio::{
    io::{AsyncBufReadExt, BufReader, Lines},
    net::{
        UnixStream,
        unix::{OwnedReadHalf, OwnedWriteHalf},
    },
    process,
    sync::watch,
    time::{Instant, sleep, sleep_until},
};

use self::{
    kill::Killer,
    processes::Process,
    protocol::{Deadline, Order, Report},
    relay::Relay,
    signal_probes::SignalProbes,
};
pub use self::{
    signals::{Signals, die_if_interrupted, die_of, is_nohup, is_stop},
    supervise::supervise,
    tally::Tally,
    witness::Witness,
};
use crate::{os, print};

/// How long processes may take to end after SIGTERM, if no lock is held for them.
pub const LEFTOVERS_MAX: Duration = Duration::from_secs(10);

/// The deadline is checked more often as it gets closer.
const TICK_MIN: Duration = Duration::from_millis(5);
const TICK_MAX: Duration = Duration::from_millis(500);

/// What happens to processes that outlive their command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Leftovers {
    /// The processes get SIGTERM, and as much time as they need.
    Await,
    /// The processes get SIGTERM, and SIGKILL after 10 s.
    Kill,
    /// The processes keep running, like a daemon that a script has restarted.
    Keep,
}

/// Returns how long a command may still run.
type TimeLeft = Box<dyn Fn() -> Duration>;

/// A command that has not started yet.
#[must_use]
pub struct Options<'a> {
    command: &'a [OsString],
    leftovers: Leftovers,
    time_left: Option<TimeLeft>,
    has_own_group: bool,
    witness: Option<&'a Witness>,
    tally: Option<&'a Tally>,
    open_files_max: Option<u64>,
    supervisor: process::Command,
}

impl<'a> Options<'a> {
    pub fn env(mut self, name: &str, value: impl AsRef<OsStr>) -> Self {
        self.supervisor.env(name, value);
        self
    }

    /// Kills the command when no time is left, even if this process is paused then. `time_left` is called again and again.
    pub fn deadline(mut self, time_left: impl Fn() -> Duration + 'static) -> Self {
        self.time_left = Some(Box::new(time_left));
        self
    }

    /// Lets the supervisor end the lease of [`Witness::client`] if this process is killed.
    pub fn witness(mut self, witness: &'a Witness) -> Self {
        self.witness = Some(witness);
        self
    }

    /// Gives the command this soft limit, instead of that of this process.
    pub fn open_files_max(mut self, limit: Option<u64>) -> Self {
        self.open_files_max = limit;
        self
    }

    /// For one of several commands under the same lease, instead of [`Options::witness`].
    pub fn tally(mut self, tally: &'a Tally) -> Self {
        self.tally = Some(tally);
        self
    }

    /// Keeps the command out of the process group of `tenure`, so that [`Child::hold_stop`] also works for signals to that group. It has
    /// no effect in the foreground, where the command may need the terminal.
    pub fn own_group(mut self, has_own_group: bool) -> Self {
        self.has_own_group = has_own_group;
        self
    }

    /// A program that cannot be run is reported, and ends with code 126 or 127, as in a shell.
    ///
    /// Cancel-safe: the command starts in the last poll.
    pub async fn start(self) -> Result<Child> {
        let Options {
            command,
            leftovers,
            time_left,
            has_own_group,
            witness,
            tally,
            open_files_max,
            mut supervisor,
        } = self;
        ensure!(
            time_left.is_none() || processes::are_visible(),
            "cannot supervise the command, because {}",
            os::WHY_INVISIBLE
        );
        // Notes about the command come before its own output.
        let (probes, ()) = tokio::join!(SignalProbes::start(), print::notes::written());
        os::adopt_orphans()?;

        if (has_own_group || !os::ADOPTS_ORPHANS) && !Process::own().is_in_foreground {
            supervisor.process_group(0);
        }
        let terminal = tcgetattr(io::stdin()).ok().filter(|_| Process::own().is_in_foreground);
        let (mut ours, theirs) = net::UnixStream::pair()?;
        let mut tokens = witness.map_or_else(|| watch::channel(None).1, |witness| witness.tokens.subscribe());
        // Unlike arguments, the socket hides the token from other users.
        ours.write_all(
            &Order { deadline: time_left.as_ref().map(Deadline::after), token: *tokens.borrow_and_update() }
                .to_bytes(),
        )?;
        ours.set_nonblocking(true)?;
        let (reports, control) = UnixStream::from_std(ours)?.into_split();
        fcntl_setfd(&theirs, FdFlags::empty())?;
        supervisor.arg("supervise").arg(format!("--control={}", theirs.as_raw_fd()));
        let _own_process = witness.and_then(|witness| witness.add_args(&mut supervisor));
        let _tally = tally.map(|tally| tally.count_start(&mut supervisor)).transpose()?;
        supervisor.args(open_files_max.map(|limit| format!("--open-files-max={limit}")));
        supervisor.args(match leftovers {
            Leftovers::Await => None,
            Leftovers::Kill => Some(format!("--kill-leftovers-after-ms={}", LEFTOVERS_MAX.as_millis())),
            Leftovers::Keep => Some("--keep-leftovers".to_owned()),
        });
        sys::ignore_in(&mut supervisor, signals::ignored());
        let handle = supervisor.arg("--").args(command).spawn().context("cannot start the supervisor")?;

        let supervisor = Process::with_id(handle.id().expect("nothing has waited for it").cast_signed());
        Ok(Child {
            relay: Relay::start(supervisor.id, probes),
            supervisor,
            handle,
            reports: BufReader::new(reports).lines(),
            control: Some(control),
            time_left,
            tokens,
            tick_at: Instant::now(),
            killer: Killer::default(),
            terminal,
            status: None,
            received: Vec::new(),
            holds_stop: false,
            is_overdue: false,
            has_ended: false,
        })
    }
}

/// The command line that health checks put in front of their commands. A check ends when its standard input is closed.
pub fn supervisor_of_checks() -> Vec<OsString> {
    vec![os::own_program(), "supervise".into(), "--kill-leftovers-after-ms=0".into(), "--".into()]
}

/// What happened to a command.
#[derive(Debug, Clone, Copy)]
pub enum Event {
    /// A signal that would have ended `tenure` was passed on, or is held.
    Signal(Signal),
    /// The command has exited, but processes that it started still run.
    Leftovers,
    /// All processes have ended. This is the status of the command itself.
    Ended(ExitStatus),
}

/// A running command, with all processes that it starts. Dropping this value kills them.
///
/// Keep calling [`Child::next`] or [`Child::wait`], which pass on signals and extend the deadline.
#[must_use]
pub struct Child {
    supervisor: Process,
    handle: process::Child,
    reports: Lines<BufReader<OwnedReadHalf>>,
    /// `None` once the command is to be killed.
    control: Option<OwnedWriteHalf>,
    relay: Relay,
    time_left: Option<TimeLeft>,
    tokens: watch::Receiver<Option<ReleaseToken>>,
    tick_at: Instant,
    killer: Killer,
    /// The terminal's settings before the command. A command that is killed cannot restore them.
    terminal: Option<Termios>,
    status: Option<ExitStatus>,
    /// The signals that [`Child::wait_or_stop`] has passed on.
    received: Vec<Signal>,
    holds_stop: bool,
    is_overdue: bool,
    has_ended: bool,
}

impl Child {
    pub fn options(command: &[OsString], leftovers: Leftovers) -> Options<'_> {
        Options {
            command,
            leftovers,
            time_left: None,
            has_own_group: false,
            witness: None,
            tally: None,
            open_files_max: None,
            supervisor: process::Command::new(os::own_program()),
        }
    }

    /// Waits until all processes have ended. Cancel-safe.
    pub async fn wait(&mut self, signals: &mut Signals) -> ExitStatus {
        loop {
            if let Event::Ended(status) = self.next(signals).await {
                return status;
            }
        }
    }

    /// Like [`Child::wait`], for callers that run commands repeatedly. Also returns the signal after which they should exit: one that asks
    /// to stop, or one that has ended the command. Cancel-safe.
    pub async fn wait_or_stop(&mut self, signals: &mut Signals) -> (ExitStatus, Option<Signal>) {
        loop {
            match self.next(signals).await {
                Event::Signal(signal) if !self.received.contains(&signal) => self.received.push(signal),
                Event::Signal(_) | Event::Leftovers => {}
                Event::Ended(status) => {
                    let is_final =
                        |signal: &Signal| is_stop(*signal) || status.signal() == Some(signal.as_raw());
                    return (status, self.received.iter().copied().find(is_final));
                }
            }
        }
    }

    /// Cancel-safe.
    pub async fn next(&mut self, signals: &mut Signals) -> Event {
        loop {
            let event = tokio::select! {
                biased;
                () = sleep_until(self.tick_at), if self.handle.id().is_some() => {
                    self.tick();
                    None
                }
                Ok(()) = self.tokens.changed() => {
                    self.tick_at = Instant::now();
                    None
                }
                signal = signals.any() => {
                    self.relay.pass_on(signal, self.holds_stop && is_stop(signal));
                    signals::is_fatal(signal).then_some(Event::Signal(signal))
                }
                line = self.reports.next_line() => match line.ok().flatten().as_deref().and_then(Report::read) {
                    Some(report) => self.handle_report(report),
                    None => Some(Event::Ended(self.finish().await)),
                },
            };
            if let Some(event) = event {
                return event;
            }
        }
    }

    /// Sets whether new signals that ask to stop wait for [`Child::release_stop`]. Each such signal replaces the one that waits.
    pub fn hold_stop(&mut self, holds_stop: bool) {
        self.holds_stop = holds_stop;
    }

    /// Passes on the held signal, unless it has reached the command directly.
    pub fn release_stop(&self) {
        self.relay.release();
    }

    /// Sends SIGTERM to all processes that have not received it yet.
    pub fn terminate(&self) {
        self.relay.terminate();
    }

    /// Kills all processes. [`Child::wait`] tells when they have ended.
    pub fn kill(&mut self) {
        self.control = None;
        self.tick_at = Instant::now();
    }

    /// Whether the command was killed, or did not start, because its deadline had passed.
    pub fn is_overdue(&self) -> bool {
        self.is_overdue
    }

    fn handle_report(&mut self, report: Report) -> Option<Event> {
        match report {
            Report::Started { id } => self.relay.started(id),
            Report::Exited { status } => self.status = Some(ExitStatus::from_raw(status)),
            Report::Overdue => self.is_overdue = true,
            Report::Ended => {
                self.has_ended = true;
                self.tick_at = Instant::now();
            }
            Report::Leftovers => {
                print::note("the command has ended; waiting for processes that it has started");
                self.terminate();
                return Some(Event::Leftovers);
            }
        }
        None
    }

    fn tick(&mut self) {
        let mut pause = TICK_MAX;
        if let Some(control) = &self.control {
            // After the end, this process releases the lease by itself. The supervisor waits to learn that.
            let token = self.tokens.borrow().filter(|_| !self.has_ended);
            let order = Order { deadline: self.time_left.as_ref().map(Deadline::after), token };
            // If this fails, the supervisor keeps an earlier order.
            let _ = control.try_write(&order.to_bytes());
            if let Some(deadline) = order.deadline {
                pause = (deadline.remaining() / 4).clamp(TICK_MIN, TICK_MAX);
                if deadline.remaining().is_zero() {
                    self.control = None;
                }
            }
        }
        if self.control.is_none() {
            let processes = processes::below(self.supervisor.id);
            let is_late = self.time_left.as_ref().is_some_and(|left| left().is_zero());
            self.is_overdue |= is_late && processes.iter().any(|process| !process.is_zombie);
            pause = self.killer.kill(&processes);
        }
        // A paused supervisor would not report the end of the command.
        let _ = self.supervisor.signal(Signal::CONT);
        self.tick_at = Instant::now() + pause;
    }

    /// Waits for the supervisor, which has closed its socket. If it was killed, this process has adopted the command, and kills it.
    async fn finish(&mut self) -> ExitStatus {
        let killed = ExitStatus::from_raw(Signal::KILL.as_raw());
        let supervisor = self.handle.wait().await.unwrap_or(killed);
        self.relay.stop().await;
        if !self.has_ended {
            if self.control.take().is_some() {
                print::warn(&format!("the supervisor has ended ({supervisor}); killing the command"));
            }
            while let adopted = processes::adopted_from(&self.supervisor)
                && !adopted.is_empty()
            {
                let pause = self.killer.kill(&adopted);
                self.killer.warn();
                adopted.iter().for_each(Process::reap);
                sleep(pause).await;
            }
            self.has_ended = true;
        }
        if let Some(settings) = self.terminal.take()
            && self.control.is_none()
            && Process::own().is_in_foreground
        {
            let _ = tcsetattr(io::stdin(), OptionalActions::Now, &settings);
        }
        *self.status.get_or_insert(supervisor)
    }
}
