//! The process between `tenure` and a command. It kills the command if `tenure` ends or does not extend the deadline. It is also
//! their [witness](super::witness).
//!
//! On Linux, it is a subreaper, so all processes of the command stay below it. They have ended exactly when it has no children. The kernel
//! tells that even for processes that `/proc` hides.

use std::{
    fs::File,
    io::{self, Read},
    os::{
        fd::AsFd,
        unix::{net::UnixStream, process::ExitStatusExt},
    },
    process::{Command, ExitStatus, Stdio},
    sync::Arc,
    thread,
    time::Duration,
};

use anyhow::{Result, anyhow};
use rustix::{
    event::{PollFd, PollFlags, poll},
    io::{Errno, ioctl_fionbio},
    process::{
        Pid, Resource, Rlimit, Signal, WaitOptions, getpid, getrlimit, kill_process, setrlimit, setsid, wait,
    },
};
use tenure_client::witness::ReleaseToken;

use super::{
    args::Supervise,
    kill::Killer,
    processes,
    protocol::{Deadline, Order, Report},
    signals, sys, tally,
    witness::{self, Parent},
};
use crate::{
    duration::show,
    exit::{self, Failure},
    global::Global,
    os, print,
};

/// The exit codes of shells.
const NOT_FOUND: u8 = 127;
const NOT_EXECUTABLE: u8 = 126;

/// Timeouts do not count the time in which the machine is suspended, so deadlines are checked at least this often.
const SLEEP_MAX: Duration = Duration::from_millis(250);

pub fn supervise(args: &Supervise, global: &Global) -> Result<()> {
    let parent = args.parent.map(sys::take_inherited).transpose()?.map(Parent);
    let tally = args.tally.map(sys::take_inherited).transpose()?;
    print::notes::detach()?;
    os::adopt_orphans()?;
    let control = File::from(match args.control {
        Some(number) => sys::take_inherited(number)?,
        None => io::stdin().as_fd().try_clone_to_owned()?,
    });
    ioctl_fionbio(&control, true)?;
    let (exits, on_exit) = UnixStream::pair()?;
    exits.set_nonblocking(true)?;
    signal_hook::low_level::pipe::register(Signal::CHILD.as_raw(), on_exit)?;

    let mut supervisor = Supervisor { control, exits, deadline: None, token: None, status: None };
    let mut other_commands = None;
    let status = if args.command.is_empty() {
        other_commands = tally.map(|tally| thread::spawn(|| tally::have_all_ended(tally)));
        while supervisor.read_orders() {
            supervisor.sleep(None);
        }
        Ok(ExitStatus::default())
    } else {
        let status = supervisor.start(args).map(|command| supervisor.run(command, args));
        tally.into_iter().for_each(tally::count_end);
        status
    };
    Report::Ended.write(&supervisor.control);
    if let Some(parent) = parent
        && let Some(token) = supervisor.abandoned_token()
        && parent.has_exited(&supervisor.control)
        && other_commands.is_none_or(|counter| counter.join().unwrap_or(false))
    {
        witness::report_exit(global, token);
    }
    exit::like(status?)
}

struct Supervisor {
    control: File,
    /// Becomes readable on SIGCHLD.
    exits: UnixStream,
    deadline: Option<Deadline>,
    token: Option<ReleaseToken>,
    /// `None` while the command itself runs.
    status: Option<ExitStatus>,
}

impl Supervisor {
    fn start(&mut self, args: &Supervise) -> Result<Pid> {
        let (program, arguments) = args.command.split_first().expect("the caller has checked that");
        let mut command = Command::new(program);
        command.args(arguments);
        if args.control.is_none() {
            command.stdin(Stdio::null());
        }
        if args.open_files_max.is_some() {
            setrlimit(
                Resource::Nofile,
                Rlimit { current: args.open_files_max, ..getrlimit(Resource::Nofile) },
            )?;
        }
        // No signal may end this process. The command inherits ignored signals, but not handlers.
        for signal in signals::passed_on().filter(|signal| !sys::is_ignored(*signal)) {
            signal_hook::flag::register(signal.as_raw(), Arc::default())?;
        }
        if !self.may_run() {
            return Err(Failure::Silent(exit::LEASE_LOST).into());
        }
        let child = command.spawn().map_err(|error| {
            print::error(&anyhow!("cannot run {}: {error}", program.display()));
            let is_missing = error.kind() == io::ErrorKind::NotFound;
            Failure::Silent(if is_missing { NOT_FOUND } else { NOT_EXECUTABLE })
        })?;
        // Now SIGKILL and SIGSTOP for the process group miss this process. This fails if it already leads its own group, as for checks.
        let _ = setsid();
        Report::Started { id: child.id().cast_signed() }.write(&self.control);
        Ok(Pid::from_child(&child))
    }

    fn run(&mut self, command: Pid, args: &Supervise) -> ExitStatus {
        let grace_period = args.kill_leftovers_after_ms.map(Duration::from_millis);
        let mut has_leftovers = false;
        let mut leftovers_until = None;
        while self.reap(command) && !(args.keep_leftovers && self.status.is_some()) {
            if !self.may_run() {
                self.kill_all(command);
                break;
            }
            if self.status.is_some() && !has_leftovers {
                has_leftovers = true;
                leftovers_until = grace_period.map(|grace_period| Deadline::after(|| grace_period));
                Report::Leftovers.write(&self.control);
            }
            if leftovers_until.is_some_and(|until| until.remaining().is_zero()) {
                if let Some(grace_period) = grace_period.filter(|grace_period| !grace_period.is_zero()) {
                    print::warn(&format!(
                        "killing processes that still run {} after the command",
                        show(grace_period)
                    ));
                }
                self.kill_all(command);
                break;
            }
            self.sleep(leftovers_until);
        }
        self.status.expect("the command is one of the children that have ended")
    }

    /// Whether `tenure` still lets the command run.
    fn may_run(&mut self) -> bool {
        let is_open = self.read_orders();
        if self.deadline.is_some_and(|deadline| deadline.remaining().is_zero()) {
            Report::Overdue.write(&self.control);
            return false;
        }
        is_open
    }

    /// Returns whether more can come.
    fn read_orders(&mut self) -> bool {
        let mut message = [0; 32];
        loop {
            match self.control.read_exact(&mut message) {
                Ok(()) => Order { deadline: self.deadline, token: self.token } = Order::from_bytes(&message),
                Err(error) => return error.kind() == io::ErrorKind::WouldBlock,
            }
        }
    }

    /// Waits until `tenure` takes the token back, or closes the socket. If their process group is killed, the command can end first.
    fn abandoned_token(&mut self) -> Option<ReleaseToken> {
        while self.read_orders() && self.token.is_some() {
            let _ = poll(&mut [PollFd::new(&self.control, PollFlags::IN)], None);
        }
        self.token
    }

    /// Collects the children that have ended, and returns whether others are left.
    fn reap(&mut self, command: Pid) -> bool {
        loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some((id, status))) if id == command && self.status.is_none() => {
                    self.status = Some(ExitStatus::from_raw(status.as_raw()));
                    Report::Exited { status: status.as_raw() }.write(&self.control);
                }
                Ok(Some(_)) => {}
                Err(Errno::CHILD) => return !os::ADOPTS_ORPHANS && has_orphans(),
                Ok(None) | Err(_) => return true,
            }
        }
    }

    /// Returns after a message, the end of a child, or a deadline. It may also return earlier.
    fn sleep(&mut self, until: Option<Deadline>) {
        let left = self.deadline.into_iter().chain(until).map(Deadline::remaining).min();
        // No signal tells when an orphan ends.
        let left = if os::ADOPTS_ORPHANS || self.status.is_none() { left } else { left.or(Some(SLEEP_MAX)) };
        let timeout = left.map(|left| left.min(SLEEP_MAX).try_into().expect("it is short"));
        let mut files = [PollFd::new(&self.control, PollFlags::IN), PollFd::new(&self.exits, PollFlags::IN)];
        let _ = poll(&mut files, timeout.as_ref());
        let _ = self.exits.read(&mut [0; 64]);
    }

    fn kill_all(&mut self, command: Pid) {
        if self.status.is_none() {
            // This works even without /proc. The rounds below report errors.
            let _ = kill_process(command, Signal::KILL);
        }
        let mut killer = Killer::default();
        while self.reap(command) {
            let pause = killer.kill(&processes::below(getpid().as_raw_pid()));
            killer.warn();
            thread::sleep(pause);
        }
    }
}

fn has_orphans() -> bool {
    processes::below(getpid().as_raw_pid()).iter().any(|process| !process.is_zombie)
}
