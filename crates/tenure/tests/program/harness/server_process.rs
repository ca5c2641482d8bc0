//! One run of `tenure serve` on a given directory, which may fail to start.

use std::{
    ffi::OsStr,
    path::Path,
    process::{Command, ExitStatus},
};

use rustix::process::Signal;
use tenure_client::Client;

use super::{
    endpoints::Endpoints,
    process::{Process, is_stopped},
    program::{TENURE, program, tenure},
    wait::wait_for,
};

/// Small files, frequent checkpoints, cheap passwords, and a port that the system chooses. Later flags replace these.
const FLAGS: [&str; 6] = [
    "--listen-client-urls=http://127.0.0.1:0",
    "--wal-segment-bytes=1048576",
    "--wal-spare-segments=1",
    "--ballast-bytes=1048576",
    "--checkpoint-interval=100ms",
    "--bcrypt-cost=4",
];

/// Saves time in tests that do not depend on the disk: no fsync, and checkpoints at the normal interval.
pub(super) const LIGHT: [&str; 2] = ["--unsafe-no-fsync", "--checkpoint-interval=5s"];

pub struct ServerProcess(Process);

impl ServerProcess {
    pub fn spawn(dir: &Path, flags: &[&str]) -> ServerProcess {
        ServerProcess::spawn_as(tenure(&[]), dir, flags)
    }

    /// Starts the program through a wrapper such as strace, which gets it as an argument.
    pub fn spawn_under(wrapper: &[&str], dir: &Path, flags: &[&str]) -> ServerProcess {
        ServerProcess::spawn_as(program(wrapper[0], &[&wrapper[1..], &[TENURE]].concat()), dir, flags)
    }

    /// Adds `serve` and the flags to a command, such as another build of the program.
    pub fn spawn_as(mut command: Command, dir: &Path, flags: &[impl AsRef<OsStr>]) -> ServerProcess {
        ServerProcess(Process::start(command.args(["serve", "--data-dir"]).arg(dir).args(FLAGS).args(flags)))
    }

    /// Starts etcd, and waits until it serves.
    pub(super) fn etcd(path: &OsStr, dir: &Path, endpoint: &str) -> ServerProcess {
        let mut command = program(path, &["--unsafe-no-fsync", "--listen-peer-urls=http://127.0.0.1:0"]);
        command.args(["--listen-client-urls", endpoint, "--advertise-client-urls", endpoint]);
        let server = ServerProcess(Process::start(command.arg("--data-dir").arg(dir)));
        server.wait_for("ready to serve client requests");
        server
    }

    /// Waits until the server is ready. Returns its log if it exits instead.
    pub fn serves(&mut self) -> Result<Client, String> {
        wait_for("the server is ready or exits", || match self.url() {
            Some(url) => Some(Ok(url.client())),
            None => (!self.is_running()).then(|| Err(self.0.stderr.rest())),
        })
    }

    fn url(&self) -> Option<String> {
        let line = self.find("ready to serve client requests")?;
        line.split_once("url=")?.1.split(' ').next().map(str::to_owned)
    }

    /// Like `serves`, for a start that must succeed.
    #[track_caller]
    pub fn must_serve(&mut self) -> Client {
        self.serves().unwrap_or_else(|_| panic!("the server does not start"))
    }

    /// Returns the first line of the log that contains the text.
    pub fn find(&self, text: &str) -> Option<String> {
        self.0.stderr.find(text)
    }

    /// Waits until the log contains the text.
    #[track_caller]
    pub fn wait_for(&self, text: &str) {
        self.0.stderr.wait_for(text);
    }

    pub fn log(&self) -> String {
        self.0.stderr.text()
    }

    pub fn is_running(&mut self) -> bool {
        self.0.is_running()
    }

    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// Makes the server hang. The kernel still accepts connections.
    pub fn pause(&self) {
        self.0.signal(Signal::STOP);
        wait_for("the server has stopped", || is_stopped(self.id()));
    }

    pub fn resume(&self) {
        self.0.signal(Signal::CONT);
    }

    /// Sends SIGKILL.
    pub fn kill(mut self) {
        self.0.kill();
    }

    /// Sends SIGTERM, and expects exit code 0.
    pub fn stop(mut self) {
        self.0.signal(Signal::TERM);
        assert_eq!(self.0.wait().code(), Some(0));
    }

    /// Waits until the server exits by itself. Returns its exit status and its log.
    #[track_caller]
    pub fn ends(mut self) -> (ExitStatus, String) {
        (self.0.wait(), self.0.stderr.rest())
    }
}
