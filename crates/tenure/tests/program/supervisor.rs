//! How `tenure` runs the commands of users, as docs/guides/locks.md describes it.

mod leftovers;
mod signals;
mod stopping;
mod terminal;
// Only Linux proves that a process has exited.
#[cfg(not(feature = "portable"))]
mod witness;

use std::{fs, os::unix::process::CommandExt, process::Command};

use rustix::process::{Pid, kill_process_group};

use crate::harness::{Endpoints, Process, Signal, TENURE, is_alive, program, wait_for};

/// The TTL is long enough for a very busy machine.
const LOCK: &str = "lock run a --ttl 1m";

/// Lets a process leave its group, if the system can still track it then.
const SETSID: &str = if cfg!(feature = "portable") { "" } else { "setsid" };

/// `WRAPPER tenure WORDS -- sh -c SCRIPT` in its own process group, as a shell starts a job.
fn job(server: &impl Endpoints, wrapper: &[&str], words: &str, script: &str) -> Command {
    let mut command = program("env", wrapper);
    command.args([TENURE, "--endpoints", &server.endpoints()]).args(words.split(' '));
    command.args(["--", "sh", "-c", script]).env("SETSID", SETSID).process_group(0);
    command
}

/// Reads a process ID that the command has printed.
fn printed_id(process: &Process) -> u32 {
    process.stdout.line().parse().expect("a process ID")
}

fn signal_group(leader: &Process, signal: Signal) {
    let group = Pid::from_raw(leader.id().cast_signed()).expect("a process ID");
    kill_process_group(group, signal).expect("the group exists");
}

/// A line of `/proc/ID/status`. It is empty if the process does not exist.
fn status(process: u32, name: &str) -> String {
    let status = fs::read(format!("/proc/{process}/status")).unwrap_or_default();
    let status = String::from_utf8_lossy(&status);
    status
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(":\t"))
        .unwrap_or_default()
        .to_owned()
}

fn children(parent: u32) -> Vec<u32> {
    let all = fs::read_dir("/proc").expect("it is mounted").flatten();
    let ids = all.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    ids.filter(|id| status(*id, "PPid") == parent.to_string()).collect()
}

#[track_caller]
fn wait_for_end(process: u32) {
    wait_for("the process ends", || !is_alive(process));
}
