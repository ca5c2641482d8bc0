//! Finds out whether a signal was sent only to `tenure`, or also to the processes around it.
//!
//! Ctrl-C, `kill %1` and systemd reach the command by themselves, so `tenure` must not pass these signals on. The kernel does not tell who
//! else got a signal. So an idle process in the same process group, the witness, reports the signals that it gets. It is a shell and not
//! this program, because `kill $(pidof tenure)` must miss it, just as it misses the command.

use std::{future::pending, process::Stdio, time::Duration};

use rustix::process::Signal;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines},
    process::{Child, ChildStdin, ChildStdout, Command},
    time::{Instant, timeout},
};

use super::{processes::Process, signals};

/// Prints the number of each signal, and echoes empty lines. `read` fails at the end of the input, but also after a signal.
const SCRIPT: &str = r#"for n in $SIGNALS; do trap "echo $n; hit=1" $n; done
while :; do hit=; if read -r line; then echo; elif [ -z "$hit" ]; then exit; fi; done"#;

const ANSWER_MAX: Duration = Duration::from_secs(2);

/// `tenure` notices a signal at most this much later than the witness's report.
const MEMORY: Duration = Duration::from_millis(500);

pub struct Witness {
    /// `None` if the system has no shell, or if it was killed.
    shell: Option<Shell>,
    /// Limited by `MEMORY`.
    seen: Vec<(i32, Instant)>,
}

struct Shell {
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
    process: Child,
}

impl Shell {
    fn start() -> Option<Shell> {
        let numbers: Vec<_> = signals::passed_on().map(|signal| signal.as_raw().to_string()).collect();
        let mut command = Command::new("/bin/sh");
        // The variable keeps the script out of the output of `ps`.
        command.args(["-c", r#"eval "$SIGNAL_WITNESS""#]);
        command.env_clear().env("SIGNAL_WITNESS", SCRIPT).env("SIGNALS", numbers.join(" "));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut process = command.kill_on_drop(true).spawn().ok()?;
        let output = BufReader::new(process.stdout.take()?).lines();
        Some(Shell { input: process.stdin.take()?, output, process })
    }
}

impl Witness {
    pub async fn start() -> Witness {
        let mut witness = Witness { shell: Shell::start(), seen: Vec::new() };
        witness.catch_up().await;
        // The command does not exist yet, so it has missed these.
        witness.seen.clear();
        witness
    }

    /// Records signals as they are reported. Never completes. Cancel-safe.
    pub async fn listen(&mut self) {
        while self.shell.is_some() {
            self.read_to_empty_line().await;
        }
        pending().await
    }

    /// Waits until the witness has reported all signals that were sent before this call.
    pub async fn catch_up(&mut self) {
        if let Some(shell) = &mut self.shell
            && shell.input.write_all(b"\n").await.is_ok()
        {
            let _ = timeout(ANSWER_MAX, self.read_to_empty_line()).await;
        }
    }

    /// Whether the process group got a signal that `tenure` has received at this time. Each report counts for one signal.
    pub fn take(&mut self, signal: Signal, received_at: Instant) -> bool {
        self.seen.retain(|(_, at)| *at + MEMORY >= received_at);
        match self.seen.iter().position(|(number, _)| *number == signal.as_raw()) {
            Some(index) => {
                self.seen.remove(index);
                true
            }
            None => self.shell.is_none() && may_be_from_terminal(signal),
        }
    }

    /// Whether the process group has just got this signal.
    pub fn has_seen(&self, signal: Signal) -> bool {
        self.seen.iter().any(|(number, at)| *number == signal.as_raw() && at.elapsed() <= MEMORY)
    }

    pub async fn stop(self) {
        if let Some(mut shell) = self.shell {
            // It fails if the shell has already ended.
            let _ = shell.process.kill().await;
        }
    }

    async fn read_to_empty_line(&mut self) {
        while let Some(shell) = &mut self.shell {
            let Ok(Some(line)) = shell.output.next_line().await else { break };
            let Ok(number) = line.parse() else { return };
            self.seen.retain(|(_, at)| at.elapsed() <= MEMORY + ANSWER_MAX);
            self.seen.push((number, Instant::now()));
        }
        self.shell = None;
    }
}

/// The best guess without a witness.
fn may_be_from_terminal(signal: Signal) -> bool {
    [Signal::INT, Signal::QUIT, Signal::TSTP, Signal::WINCH].contains(&signal)
        && Process::own().is_in_foreground
}
