//! Tests commands that `tenure` runs for a user in an interactive terminal.

use std::process::Stdio;

use super::LOCK;
use crate::harness::{Endpoints, Process, Server, TENURE, program, skip, succeeds};

/// Runs a script of bash in a new terminal, with `$LOCKED` to put in front of commands. `None` if this machine cannot.
fn in_terminal(server: &Server, script: &str) -> Option<Process> {
    if !succeeds(&["script", "-qec", "/bin/bash -c true", "/dev/null"]) {
        skip("it needs script(1) and bash");
        return None;
    }
    let mut command = program("script", &["-qec", script, "/dev/null"]);
    command.env("LOCKED", format!("{TENURE} --endpoints {} {LOCK} --", server.endpoints()));
    Some(Process::start(command.env("SHELL", "/bin/bash").stdin(Stdio::piped())))
}

#[test]
fn a_command_reads_from_the_terminal_and_ctrl_c_stops_its_script() {
    let server = Server::start();
    let Some(mut terminal) = in_terminal(&server, "$LOCKED sed s/ping/pong/; echo continued") else { return };
    terminal.stdout.wait_for("acquired");
    terminal.write_line("ping");
    terminal.stdout.wait_for("pong");
    terminal.write_line("\x03");
    assert!(!terminal.stdout.rest().contains("continued"));
}

#[test]
fn the_terminal_is_restored_after_a_command_is_killed() {
    let server = Server::start();
    let script = "stty -g; $LOCKED sh -c 'stty -echo; echo ready; sleep 600'; stty -g";
    let Some(terminal) = in_terminal(&server, script) else { return };
    let before = terminal.stdout.line();
    terminal.stdout.wait_for("ready");
    server.done(&["lock", "break", "a"]);
    assert_eq!(terminal.stdout.rest().lines().last(), Some(before.as_str()));
}
