//! Finds out whether a signal was sent only to `tenure`, or also to the processes around it.
//!
//! Ctrl-C, `kill %1` and systemd reach the command by themselves, so `tenure` must not pass these signals on. The kernel does not tell who
//! else got a signal. So two idle processes, the probes, report the signals that they get: one in the process group of `tenure`, and one
//! outside. They are shells and not this program, because `kill $(pidof tenure)` must miss them, just as it misses the command.

use std::{future::pending, process::Stdio, time::Duration};

use rustix::process::Signal;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines},
    process::{Child, ChildStdin, ChildStdout, Command},
    time::{Instant, timeout},
};

use super::{processes::Process, signals};

const SHELL: &str = "/bin/sh";

/// Prints the number of each signal, and echoes empty lines. `read` fails at the end of the input, but also after a signal.
const SCRIPT: &str = r#"for n in $SIGNALS; do trap "echo $n; hit=1" $n; done
while :; do hit=; if read -r line; then echo; elif [ -z "$hit" ]; then exit; fi; done"#;

const ANSWER_MAX: Duration = Duration::from_secs(2);

/// `tenure` notices a signal at most this much later than the probe's report.
const REPORT_AGE_MAX: Duration = Duration::from_millis(500);

/// To whom a signal was sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SignalScope {
    Tenure,
    /// The process group of `tenure`, which has this ID.
    Group(i32),
    /// All processes below `tenure`, too.
    All,
}

impl SignalScope {
    fn of(is_seen_inside: bool, is_seen_outside: bool) -> SignalScope {
        match (is_seen_inside, is_seen_outside) {
            (false, _) => SignalScope::Tenure,
            (true, false) => SignalScope::Group(Process::own().group),
            (true, true) => SignalScope::All,
        }
    }

    pub fn includes(self, process: &Process) -> bool {
        self == SignalScope::All || self == SignalScope::Group(process.group)
    }
}

pub struct SignalProbes {
    inside: SignalProbe,
    outside: SignalProbe,
}

impl SignalProbes {
    pub async fn start() -> SignalProbes {
        let inside = SignalProbe::start(&mut Command::new(SHELL));
        let outside = SignalProbe::start(Command::new(SHELL).process_group(0));
        let mut probes = SignalProbes { inside, outside };
        probes.catch_up().await;
        // The command does not exist yet, so it has missed these.
        probes.inside.seen.clear();
        probes.outside.seen.clear();
        probes
    }

    /// Records signals as they are reported. Never completes. Cancel-safe.
    pub async fn listen(&mut self) {
        tokio::join!(self.inside.listen(), self.outside.listen());
        pending().await
    }

    /// Who else got a signal that `tenure` has received at this time. Each report counts for one signal.
    pub async fn take(&mut self, signal: Signal, received_at: Instant) -> SignalScope {
        self.catch_up().await;
        let is_guessed = self.inside.shell.is_none() && may_be_from_terminal(signal);
        SignalScope::of(
            self.inside.take(signal, received_at) || is_guessed,
            self.outside.take(signal, received_at),
        )
    }

    /// Who has just got a signal that `tenure` has not handled yet.
    pub async fn peek(&mut self, signal: Signal) -> SignalScope {
        let now = Instant::now();
        self.catch_up().await;
        SignalScope::of(self.inside.find(signal, now).is_some(), self.outside.find(signal, now).is_some())
    }

    pub async fn stop(self) {
        for mut shell in self.inside.shell.into_iter().chain(self.outside.shell) {
            // It fails if the shell has already ended.
            let _ = shell.process.kill().await;
        }
    }

    /// Waits for the reports of all signals that were sent before this call.
    async fn catch_up(&mut self) {
        tokio::join!(self.inside.catch_up(), self.outside.catch_up());
    }
}

struct SignalProbe {
    /// `None` if the system has no shell, or if it was killed.
    shell: Option<Shell>,
    /// Limited by `REPORT_AGE_MAX`.
    seen: Vec<(i32, Instant)>,
}

struct Shell {
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
    process: Child,
}

impl Shell {
    fn start(command: &mut Command) -> Option<Shell> {
        let numbers: Vec<_> = signals::passed_on().map(|signal| signal.as_raw().to_string()).collect();
        // The variable keeps the script out of the output of `ps`.
        command.args(["-c", r#"eval "$SIGNAL_PROBE""#]);
        command.env_clear().env("SIGNAL_PROBE", SCRIPT).env("SIGNALS", numbers.join(" "));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut process = command.kill_on_drop(true).spawn().ok()?;
        let output = BufReader::new(process.stdout.take()?).lines();
        Some(Shell { input: process.stdin.take()?, output, process })
    }
}

impl SignalProbe {
    fn start(shell: &mut Command) -> SignalProbe {
        SignalProbe { shell: Shell::start(shell), seen: Vec::new() }
    }

    async fn listen(&mut self) {
        while self.shell.is_some() {
            self.read_to_empty_line().await;
        }
    }

    async fn catch_up(&mut self) {
        if let Some(shell) = &mut self.shell
            && shell.input.write_all(b"\n").await.is_ok()
        {
            let _ = timeout(ANSWER_MAX, self.read_to_empty_line()).await;
        }
    }

    fn find(&self, signal: Signal, received_at: Instant) -> Option<usize> {
        self.seen
            .iter()
            .position(|(number, at)| *number == signal.as_raw() && *at + REPORT_AGE_MAX >= received_at)
    }

    fn take(&mut self, signal: Signal, received_at: Instant) -> bool {
        self.find(signal, received_at).map(|index| self.seen.remove(index)).is_some()
    }

    async fn read_to_empty_line(&mut self) {
        while let Some(shell) = &mut self.shell {
            let Ok(Some(line)) = shell.output.next_line().await else { break };
            let Ok(number) = line.parse() else { return };
            self.seen.retain(|(_, at)| at.elapsed() <= REPORT_AGE_MAX + ANSWER_MAX);
            self.seen.push((number, Instant::now()));
        }
        self.shell = None;
    }
}

/// The best guess without a probe.
fn may_be_from_terminal(signal: Signal) -> bool {
    [Signal::INT, Signal::QUIT, Signal::TSTP, Signal::WINCH].contains(&signal)
        && Process::own().is_in_foreground
}
