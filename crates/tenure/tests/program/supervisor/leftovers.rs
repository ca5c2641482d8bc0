//! Processes that outlive their command, and processes that no command has started.

use std::{fs, os::unix::process::ExitStatusExt};

use super::{LOCK, SETSID, children, job, printed_id, signal_group, status, wait_for_end};
use crate::harness::{Endpoints, Process, Server, Signal, is_alive, require_programs, send_signal, wait_for};

/// A start script that prints the ID of its background process.
const WITH_LOGGER: [&str; 4] = ["sh", "-c", r#"sleep 600 >&- 2>&- & echo $!; exec "$@""#, "-"];

#[test]
fn leftovers_of_a_job_are_killed_and_the_job_runs_again() {
    let server = Server::start();
    let script = "trap '' TERM; sleep 600 & echo $!";
    let tenure = Process::start(job(&server, &[], "cron run job --every *\t*\t*\t*\t*\t*", script));
    let (first, _second) = (printed_id(&tenure), printed_id(&tenure));
    assert!(!is_alive(first));
    tenure.stderr.wait_for("killing processes that still run 10s after the command");
}

#[test]
fn late_and_paused_leftovers_do_not_keep_the_lock() {
    let server = Server::start();
    for script in [
        "(trap 'sleep 0.2; sleep 600 & exit' TERM; echo ready; while :; do sleep 0.05; done) & wait",
        "sh -c 'trap exit TERM; (sleep 0.2; echo ready) & kill -STOP $$' & wait",
    ] {
        let mut tenure = Process::start(job(&server, &[], LOCK, script));
        assert_eq!(tenure.stdout.line(), "ready");
        signal_group(&tenure, Signal::TERM);
        assert_eq!(tenure.wait().code(), Some(128 + 15), "{script}");
    }
}

#[test]
fn a_daemon_that_a_reload_has_started_keeps_running() {
    let server = Server::start();
    server.done(&["config", "set", "shop", "workers", "4"]);
    let mut tenure = Process::start(job(&server, &[], "config watch shop", "sleep 600 >&- 2>&- & echo $!"));
    let daemon = printed_id(&tenure);
    let adopter = if cfg!(feature = "portable") { 1 } else { tenure.id() };
    wait_for("it is adopted", || status(daemon, "PPid") == adopter.to_string());
    wait_for("the supervisor has ended", || children(tenure.id()).iter().all(|child| *child == daemon));
    tenure.signal(Signal::TERM);
    assert_eq!(tenure.wait().signal(), Some(Signal::TERM.as_raw()));
    assert!(is_alive(daemon));
    send_signal(daemon, Signal::KILL);
}

#[test]
fn all_processes_of_a_check_end_with_it() {
    require_programs!("setsid");
    let server = Server::start();
    for (name, rest, is_killed) in [
        ("exits", "true", false),
        ("times-out", "wait,timeout=3s", false),
        ("is-paused", "while :; do kill -STOP 0; done,timeout=3s", false),
        ("loses-tenure", "wait,timeout=10m", true),
    ] {
        let file = server.file(name);
        let check = format!("command={SETSID} sleep 600 & echo $! >>{}; sleep 0.1; {rest}", file.display());
        let mut tenure = server.spawn(&["service", "register", name, "--check", &check]);
        let worker =
            wait_for("the check runs", || fs::read_to_string(&file).ok()?.lines().next()?.parse().ok());
        if is_killed {
            tenure.kill();
        }
        wait_for_end(worker);
    }
}

#[test]
fn an_inherited_child_outlives_the_command() {
    let server = Server::start();
    for script in ["sleep 600 &", "kill -9 $PPID; sleep 600"] {
        let mut tenure = Process::start(job(&server, &WITH_LOGGER, LOCK, script));
        let logger = printed_id(&tenure);
        tenure.wait();
        assert!(is_alive(logger), "{script}");
        send_signal(logger, Signal::KILL);
    }
}

#[test]
fn inherited_and_adopted_children_do_not_stay_zombies() {
    let server = Server::start();
    let mut tenure = Process::start(job(&server, &WITH_LOGGER, LOCK, "(sleep 600 & echo $!); sleep 600"));
    for child in [printed_id(&tenure), printed_id(&tenure)] {
        send_signal(child, Signal::KILL);
        wait_for("it leaves the process table", || status(child, "State").is_empty());
    }
    assert!(tenure.is_running());
}
