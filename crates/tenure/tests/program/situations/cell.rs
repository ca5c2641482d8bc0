//! One cell of the test matrix: a long-running command in one situation, such as an outage. Has the checks that apply to all commands.

use std::{
    os::unix::process::{CommandExt, ExitStatusExt},
    path::PathBuf,
    time::Duration,
};

use rustix::process::{Pid, kill_process_group};
use serde_json::json;
use tempfile::TempDir;
use tenure_client::LeaseId;

use super::{script::Script, store::Store};
use crate::harness::{Pipe, Process, Signal, TENURE, program, wait_for};

/// The signals that ask a program to stop, and not, for example, to reload.
const STOP_SIGNALS: [Signal; 3] = [Signal::TERM, Signal::INT, Signal::QUIT];

pub struct Row {
    /// The arguments, for a shell. `$NAME` and `$LEASE` belong to this command alone. `sh script` runs [`Script`].
    pub line: &'static str,
    pub role: Role,
    /// Causes work for the command, and returns whether it was done. It is repeated until it was.
    pub works: fn(&Cell) -> bool,
    pub on_signal: OnSignal,
}

/// Commands with the same role make the same promises.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Role {
    Holder,
    /// Waits for a lock that a rival holds.
    Waiter,
    Renewer,
    Job,
    /// A job whose first run lasts as long as the test.
    LongJob,
    Instance,
    CheckedInstance,
    /// An agent. Its instance stays in the list when it stops.
    InstanceAgent,
    /// Shows the current state of any cluster at its endpoints.
    Reader,
    ConfigReader,
    /// Follows one cluster, and may skip changes.
    ClusterWatch,
    /// Follows one cluster, and skips no change.
    KeyWatch,
}

impl Row {
    /// The value of `$NAME`.
    pub fn name(&self, number: i64) -> String {
        format!("{:?}-{number:03}", self.role).to_lowercase()
    }

    /// The option of `role allow` that the command needs.
    pub fn feature(&self) -> &'static str {
        match self.role {
            Role::Job | Role::LongJob => "--job",
            Role::Instance | Role::CheckedInstance | Role::InstanceAgent | Role::Reader => "--service",
            Role::ConfigReader => "--config",
            Role::Holder | Role::Waiter | Role::Renewer | Role::ClusterWatch | Role::KeyWatch => "--lock",
        }
    }

    pub fn only_reads(&self) -> bool {
        matches!(self.role, Role::Reader | Role::ConfigReader | Role::ClusterWatch | Role::KeyWatch)
    }
}

pub enum OnSignal {
    /// The script gets the signal. Once the script has exited, `tenure` exits with this code.
    Forwards(i32),
    /// Exit code 0.
    Succeeds,
    /// The same, but SIGHUP only reloads its files.
    Reloads,
    /// A shell reports 128 plus the number of the signal.
    Dies,
}

#[derive(Clone, Copy)]
pub enum To {
    Process,
    Group,
}

#[derive(Clone, Copy)]
pub struct Setup {
    pub member_count: usize,
    pub ttl: Duration,
    /// A command that starts `tenure`.
    pub wrapper: &'static str,
    /// The user with whose password the commands log in.
    pub user: Option<&'static str>,
}

pub struct Cell {
    pub row: &'static Row,
    pub name: String,
    /// The IDs after this one are free for this cell too.
    pub lease: LeaseId,
    /// Counts the changes that the command had to follow.
    pub round: i64,
    /// The command has exited as expected.
    pub is_finished: bool,
    pub store: Store,
    pub script: Script,
    process: Process,
    /// Standard output and standard error.
    pub output: Pipe,
    dir: TempDir,
}

impl Cell {
    pub fn start(row: &'static Row, number: i64, setup: Setup, endpoints: &str, store: Store) -> Cell {
        let name = row.name(number);
        let lease = LeaseId(number << 16);
        match row.role {
            Role::Waiter => store.claim_for_rival(&name, ""),
            Role::Renewer => store.grant(lease, setup.ttl),
            Role::ConfigReader => store.put(&format!("/config/{name}"), r#"{"marker": "none"}"#),
            _ => {}
        }
        let dir = tempfile::tempdir().expect("a directory");
        let (script, output) = (Script::write(dir.path()), Pipe::open());
        // SIGQUIT must not dump a core.
        let line = format!("ulimit -c 0; exec {} \"$0\" {}", setup.wrapper, row.line);
        let process = Process::start_redirected(
            program("sh", &["-c", &line, TENURE])
                .env("TENURE_ENDPOINTS", endpoints)
                .env("TENURE_DIAL_TIMEOUT", "10s")
                .env("TENURE_COMMAND_TIMEOUT", "20s")
                .envs(setup.user.map(|user| ("TENURE_USER", format!("{user}:{user}"))))
                .env("NAME", &name)
                .env("LEASE", lease.to_string())
                .env("TTL", format!("{}s", setup.ttl.as_secs()))
                .current_dir(&dir)
                .process_group(0)
                .stdout(output.writer())
                .stderr(output.writer()),
        );
        Cell { row, name, lease, round: 0, is_finished: false, store, script, process, output, dir }
    }

    /// The command still runs, and follows a new change.
    pub fn works(&mut self) {
        self.round += 1;
        wait_for(&format!("`{}` works", self.row.line), || {
            assert!(self.process.is_running(), "`{}` has ended: {}", self.row.line, self.process.wait());
            (self.row.works)(self)
        });
        if let OnSignal::Forwards(_) = self.row.on_signal {
            self.script.runs_undisturbed();
        }
    }

    /// Makes a change, and does not wait until the command prints it.
    pub fn cause_output(&mut self) {
        self.round += 1;
        (self.row.works)(self);
    }

    /// The command reacts as its row says. If it exits, it gives up its lock or its registration.
    pub fn handles(&mut self, signal: Signal, to: To) {
        self.signal(signal, to);
        let code = match self.row.on_signal {
            OnSignal::Reloads if signal == Signal::HUP => {
                return drop(self.output.received().wait_for("reloaded"));
            }
            OnSignal::Succeeds | OnSignal::Reloads => 0,
            OnSignal::Dies => 128 + signal.as_raw(),
            OnSignal::Forwards(code) => {
                self.forwards(signal);
                if !STOP_SIGNALS.contains(&signal) {
                    return self.script.forget_signals();
                }
                self.script.exit();
                code
            }
        };
        if matches!(self.row.role, Role::Job | Role::ConfigReader) && !STOP_SIGNALS.contains(&signal) {
            // During a run, such a signal is only for the command.
            wait_for("a signal arrives between two runs", || {
                self.signal(signal, to);
                !self.process.is_running()
            });
        }
        self.exits_with(code);
        // A stopping command waits only briefly for a slow server, and then warns. The situation `sigterm` accepts no warning.
        wait_for("its key is deleted", || !self.has_key() || self.has_printed("does not answer; the"));
    }

    pub fn has_key(&self) -> bool {
        match self.row.role {
            Role::Holder => !self.queue().is_empty(),
            Role::Waiter => self.queue().len() > 1,
            Role::Instance | Role::CheckedInstance => {
                !self.store.leases_of(&format!("/services/{}/", self.name)).is_empty()
            }
            _ => false,
        }
    }

    fn forwards(&self, signal: Signal) {
        self.script.receives(&[signal]);
        // If `tenure` sent the first signal again, it would do so before it passes on this one.
        self.signal(Signal::WINCH, To::Process);
        self.script.receives(&[signal, Signal::WINCH]);
        match self.row.role {
            Role::Holder => assert_eq!(self.queue().len(), 1, "the command runs without its lock"),
            Role::Instance if STOP_SIGNALS.contains(&signal) => {
                wait_for("the stopping instance is not listed as healthy", || {
                    !self.store.is_healthy(&self.name)
                });
            }
            Role::Instance => assert!(self.store.is_healthy(&self.name), "a reload has changed its state"),
            _ => {}
        }
    }

    pub fn dies_by_sigkill(&mut self) {
        self.process.kill();
        wait_for("all processes of the command have ended", || self.script.has_ended());
        self.is_finished = true;
    }

    /// The code is what a shell reports.
    pub fn exits_with(&mut self, code: i32) {
        let status = self.process.wait();
        assert_eq!(status.code().or(status.signal().map(|signal| 128 + signal)), Some(code));
        assert!(self.script.has_ended(), "a process of the command has outlived `tenure`");
        self.is_finished = true;
    }

    pub fn signal(&self, signal: Signal, to: To) {
        match to {
            To::Process => self.process.signal(signal),
            To::Group => {
                let group = Pid::from_raw(self.process.id().cast_signed()).expect("a process ID");
                kill_process_group(group, signal).expect("the group exists");
            }
        }
    }

    /// A text that no earlier round has used.
    pub fn marker(&self) -> String {
        format!("round-{}", self.round)
    }

    pub fn publish_marker(&self) {
        self.store.put(&format!("/config/{}", self.name), &json!({"marker": self.marker()}).to_string());
    }

    pub fn has_printed(&self, text: &str) -> bool {
        self.output.received().find(text).is_some()
    }

    /// The leases that hold the lock `$NAME` or wait for it.
    pub fn queue(&self) -> Vec<LeaseId> {
        self.store.leases_of(&format!("{}/", self.name))
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }
}
