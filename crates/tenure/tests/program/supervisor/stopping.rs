//! Tests that all processes of a user's command have ended before another client can get its lock.

use std::{
    io::{self, Write},
    process::Stdio,
};

use super::{LOCK, job, printed_id, signal_group, status};
use crate::harness::{
    Endpoints, Process, Proxy, Server, Signal, is_alive, require_programs, run, send_signal, skip, succeeds,
    tenure, wait_for, without_strace,
};

/// Prints the IDs of the supervisor and of a worker. The worker has its own session, has lost its parent, and ignores SIGTERM.
/// It takes the name `$NAME`, and continues if only its child is killed.
const DAEMON: &str = r#"echo $PPID; ($SETSID sh -c 'trap "" TERM; echo $$; printf %s "$NAME" > /proc/$$/comm; while [ $((n += 1)) -le 60 ]; do sleep 10; done' &); exec sleep 600"#;

struct Holder {
    tenure: Process,
    supervisor: u32,
    proxy: Proxy,
}

/// Causes a fault, and checks that the worker has ended when the next command starts.
fn next_holder_is_alone_after(fault: impl FnOnce(&Holder)) -> Process {
    let server = Server::start();
    let proxy = Proxy::to(&server.endpoints());
    // Linux cuts this name in the middle of a character.
    let name = "резервная-копия";
    let tenure = Process::start(job(&proxy, &[], "lock run a --ttl 6s", DAEMON).env("NAME", name));
    let (supervisor, worker) = (printed_id(&tenure), printed_id(&tenure));
    wait_for("the worker has its name", || status(worker, "Name").starts_with("рез"));
    let holder = Holder { tenure, supervisor, proxy };
    fault(&holder);
    let is_gone = format!("! grep -s '^State:.[^ZX]' /proc/{worker}/status");
    let (code, state, _) = run(job(&server, &[], LOCK, &is_gone));
    assert_eq!(code, Some(0), "{state}");
    holder.tenure
}

#[test]
fn a_command_is_killed_if_renewals_are_not_answered() {
    require_programs!("setsid");
    let mut tenure = next_holder_is_alone_after(|holder| holder.proxy.set_paused(true));
    assert_eq!(tenure.wait().code(), Some(75));
}

#[test]
fn a_command_is_killed_if_the_process_group_is_killed() {
    require_programs!("setsid");
    next_holder_is_alone_after(|holder| signal_group(&holder.tenure, Signal::KILL));
}

#[test]
fn a_command_is_killed_if_the_process_group_stays_paused() {
    require_programs!("setsid");
    for signal in [Signal::STOP, Signal::TSTP] {
        let mut tenure = next_holder_is_alone_after(|holder| signal_group(&holder.tenure, signal));
        signal_group(&tenure, Signal::CONT);
        tenure.stderr.wait_for("the command was killed");
        assert_eq!(tenure.wait().code(), Some(75));
    }
}

#[test]
fn leftovers_are_killed_if_tenure_is_killed_after_sigterm() {
    require_programs!("setsid");
    next_holder_is_alone_after(|holder| {
        holder.tenure.signal(Signal::TERM);
        holder.tenure.stderr.wait_for("waiting for processes that it has started");
        holder.tenure.signal(Signal::KILL);
    });
}

#[test]
fn a_command_is_killed_if_its_supervisor_is_killed() {
    require_programs!("setsid");
    let mut tenure = next_holder_is_alone_after(|holder| send_signal(holder.supervisor, Signal::KILL));
    assert_eq!(tenure.wait().code(), Some(128 + 9));
    tenure.stderr.wait_for("the supervisor has ended");
}

#[test]
fn a_command_is_killed_although_its_supervisor_is_paused() {
    require_programs!("setsid");
    let mut tenure = next_holder_is_alone_after(|holder| {
        send_signal(holder.supervisor, Signal::STOP);
        holder.proxy.set_paused(true);
    });
    assert_eq!(tenure.wait().code(), Some(75));
}

#[test]
fn a_command_is_killed_although_standard_error_is_blocked() {
    let server = Server::start();
    let (_unread, blocked) = io::pipe().expect("a pipe");
    let mut command = job(&server, &[], LOCK, "echo $$; exec cat /dev/zero >&2");
    let mut tenure = Process::start_redirected(command.stdout(Stdio::piped()).stderr(blocked));
    let writer = printed_id(&tenure);
    wait_for("the pipe is full", || {
        status(writer, "Name") == "cat" && status(writer, "State").starts_with('S')
    });
    server.done(&["lock", "break", "a"]);
    assert_eq!(tenure.wait().code(), Some(75));
    assert!(!is_alive(writer));
}

#[test]
fn a_supervisor_does_not_start_a_command_after_its_deadline() {
    let mut command = tenure(&["supervise", "--", "echo", "started"]);
    let (input, mut orders) = io::pipe().expect("a pipe");
    // The deadline is 1 ms after the boot, and there is no token.
    orders.write_all([1_u64, 0, 0, 0].map(u64::to_ne_bytes).as_flattened()).expect("a pipe has room");
    assert_eq!(run(command.stdin(input)), (Some(75), String::new(), String::new()));
}

#[test]
fn a_command_is_killed_on_a_system_without_pidfd() {
    require_programs!("setsid");
    if without_strace() {
        return;
    }
    let server = Server::start();
    let old_kernel = ["strace", "-D", "-f", "-o", "/dev/null", "-e", "inject=pidfd_open:error=ENOSYS"];
    let mut tenure = Process::start(job(&server, &old_kernel, LOCK, DAEMON));
    let (_, worker) = (printed_id(&tenure), printed_id(&tenure));
    server.done(&["lock", "break", "a"]);
    assert_eq!(tenure.wait().code(), Some(75));
    assert!(!is_alive(worker));
}

#[test]
fn a_process_that_cannot_be_killed_is_reported_and_awaited() {
    let may_not_kill = ["setpriv", "--bounding-set=-kill"];
    let can_switch = succeeds(&[&may_not_kill[..], &["setpriv", "--reuid=65534", "true"]].concat());
    if !rustix::process::geteuid().is_root() || !can_switch {
        return skip("it needs root and setpriv");
    }
    let server = Server::start();
    let other_user = "exec setpriv --reuid=65534 sh -c 'echo $$; exec sleep 600'";
    let mut tenure = Process::start(job(&server, &may_not_kill, LOCK, other_user));
    let worker = printed_id(&tenure);
    server.done(&["lock", "break", "a"]);
    let warning = tenure.stderr.wait_for("THE COMMAND IS STILL RUNNING");
    assert!(warning.contains(&format!("process {worker} ")), "{warning}");
    assert!(tenure.is_running() && tenure.stderr.find("was killed").is_none());
    send_signal(worker, Signal::KILL);
    assert_eq!(tenure.wait().code(), Some(75));
}
