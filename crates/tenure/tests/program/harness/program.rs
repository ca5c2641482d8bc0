//! Builds commands that do not depend on the shell that started the tests, and runs them to their end.

use std::{
    borrow::BorrowMut,
    ffi::OsStr,
    io::{self, Write},
    process::{Command, Output, Stdio},
    thread,
};

use super::{
    certificates::APP,
    process::Process,
    secured::{DIAL_TIMEOUT, is_secured},
    signals,
};

/// The path of the program that was built with these tests.
pub const TENURE: &str = env!("CARGO_BIN_EXE_tenure");

pub fn tenure(arguments: &[&str]) -> Command {
    program(TENURE, arguments)
}

/// A command without input, without our environment variables, and without ignored signals. In the secured pass, it has
/// the certificate of the limited user.
pub fn program(name: impl AsRef<OsStr>, arguments: &[&str]) -> Command {
    signals::reset_for_children();
    let mut command = Command::new(name);
    command.args(arguments).stdin(Stdio::null()).env("USER", "tester");
    for (name, _) in std::env::vars() {
        if ["ETCD_", "ETCDCTL_", "TENURE_"].iter().any(|prefix| name.starts_with(prefix)) {
            command.env_remove(name);
        }
    }
    // The agent of one test must not become the witness of another.
    command.env("TENURE_AGENT_SOCKET", "off");
    if is_secured() {
        command.envs(APP.variables()).env("TENURE_DIAL_TIMEOUT", format!("{DIAL_TIMEOUT:?}"));
    }
    command
}

/// Returns the exit code, standard output and standard error.
#[track_caller]
pub fn run(command: impl BorrowMut<Command>) -> (Option<i32>, String, String) {
    let mut process = Process::start(command);
    (process.wait().code(), process.stdout.rest(), process.stderr.rest())
}

#[track_caller]
pub fn run_with_input(mut command: Command, input: &str) -> (Option<i32>, String, String) {
    let (reader, mut writer) = io::pipe().expect("a pipe");
    let input = input.to_owned();
    // The result does not matter, because a command may exit without reading.
    thread::spawn(move || writer.write_all(input.as_bytes()));
    run(command.stdin(reader))
}

/// Runs a command that must succeed. Returns its standard output.
#[track_caller]
pub fn done(command: impl BorrowMut<Command>) -> String {
    let mut process = Process::start(command);
    let status = process.wait();
    assert!(status.success(), "{status}: {}", process.stderr.rest());
    process.stdout.rest()
}

/// Like [`Command::output`], but with a deadline, and only for text.
#[track_caller]
pub fn output_of(command: impl BorrowMut<Command>) -> Output {
    let mut process = Process::start(command);
    Output {
        status: process.wait(),
        stdout: process.stdout.rest().into(),
        stderr: process.stderr.rest().into(),
    }
}
