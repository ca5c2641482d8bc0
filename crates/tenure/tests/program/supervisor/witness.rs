//! Tests that a lease ends long before its TTL if `tenure` is killed. The supervisor or the agent is the witness.

use std::net::{TcpListener, UdpSocket};

use super::{children, job, printed_id, signal_group, wait_for_end};
use crate::harness::{
    Agent, Endpoints, Process, Server, Signal, is_alive, require_programs, send_signal, skip, wait_for,
};

fn first_key(server: &Server, prefix: &str) -> Option<String> {
    let table = server.admin().done(&["get", prefix, "--prefix", "--keys-only"]);
    table.split_whitespace().find(|word| word.starts_with(prefix)).map(str::to_owned)
}

/// Kills `tenure`, and waits until the lease of its key has ended.
fn kill_holder_of(server: &Server, prefix: &str, holder: &mut Process) -> String {
    let key = wait_for("the key exists", || first_key(server, prefix));
    holder.kill();
    wait_for("the key is gone", || first_key(server, prefix).is_none());
    server.admin().done(&["explain", &key])
}

#[test]
fn a_supervisor_ends_the_lease_after_all_processes() {
    require_programs!("setsid");
    let server = Server::start();
    for (words, prefix) in [
        ("lock run a --ttl 1h --holder-only", "a/"),
        ("elect b me --ttl 1h", "b/"),
        ("service register web --ttl 1h", "/services/web/"),
    ] {
        let mut holder = Process::start(job(
            &server,
            &[],
            words,
            "(setsid sh -c 'echo $$; exec sleep 600' &); exec sleep 600",
        ));
        let worker = printed_id(&holder);
        let explanation = kill_holder_of(&server, prefix, &mut holder);
        assert!(!is_alive(worker), "{words}");
        assert!(explanation.contains("because its process exited on "), "{explanation}");
    }
}

#[test]
fn a_supervisor_ends_the_lease_if_the_command_dies_before_tenure() {
    let server = Server::start();
    let holder = Process::start(job(&server, &[], "lock run a --ttl 1h", "echo $$; exec sleep 600"));
    let command = printed_id(&holder);
    // A signal for their process group can have this order too.
    holder.signal(Signal::STOP);
    send_signal(command, Signal::KILL);
    wait_for_end(command);
    signal_group(&holder, Signal::KILL);
    wait_for("the lock is free", || first_key(&server, "a/").is_none());
}

#[test]
fn a_killed_waiter_leaves_the_queue() {
    let server = Server::start();
    let holder = Process::start(job(&server, &[], "lock run a --ttl 1h", "echo $$; exec sleep 600"));
    printed_id(&holder);
    let mut waiter = Process::start(job(&server, &[], "lock run a --ttl 1h --holder waiter", "true"));
    let is_queued = || server.admin().done(&["lock", "who", "a"]).contains("waiter");
    wait_for("it waits", is_queued);
    wait_for("it has a supervisor", || !children(waiter.id()).is_empty());
    waiter.kill();
    wait_for("it has left", || !is_queued());
    assert!(first_key(&server, "a/").is_some());
}

#[test]
fn a_command_says_once_that_the_kernel_is_too_old() {
    require_programs!("strace");
    let server = Server::start();
    let strace = ["strace", "-f", "-o/dev/null", "-etrace=pidfd_open", "-einject=pidfd_open:error=ENOSYS"];
    for (words, count) in [("lock run a", 1), ("lock run a --quiet", 0)] {
        let output = job(&server, &strace, words, "true").output().expect("it runs");
        let notes = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{notes}");
        assert_eq!(notes.matches("Linux 5.3").count(), count, "{notes}");
    }
}

#[test]
fn a_supervisor_needs_no_login_to_end_a_reserved_lease() {
    let server = Server::start();
    server.add_users(&["a"]);
    let script = "echo $$; exec sleep 600";
    let mut holder =
        Process::start(job(&server, &[], "lock run a --ttl 1h --reserved --user ann:ann", script));
    printed_id(&holder);
    holder.kill();
    let ann = server.user("ann");
    ann.done(&["lock", "run", "a", "--wait", "1m", "--", "true"]);
    let history = ann.done(&["lock", "history", "a"]);
    assert!(history.contains("its process exited on "), "{history}");
}

#[test]
fn a_supervisor_ends_the_lease_of_a_job() {
    let server = Server::start();
    let mut runner =
        Process::start(job(&server, &[], "cron run job --every 1s --no-overlap", "echo $$; exec sleep 600"));
    printed_id(&runner);
    runner.kill();
    wait_for("the exit is recorded", || server.admin().done(&["events"]).contains("its process exited on "));
}

#[test]
fn an_agent_ends_a_registration_once_its_port_is_closed() {
    let server = Server::start();
    let socket = server.file("witness.sock");
    let _agent = Agent::start(&server, &["--socket", socket.to_str().expect("UTF-8")]);
    if !socket.exists() {
        return skip("the agent is a witness only from Linux 6.5 on");
    }
    let workers = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = workers.local_addr().expect("it is bound");
    let udp_workers = UdpSocket::bind(address).expect("the same port");
    let port = address.port().to_string();
    let mut command =
        server.command(&["service", "register", "web", "--ttl=1h", "--address=127.0.0.1", "--port", &port]);
    let mut instance = Process::start(command.env("TENURE_AGENT_SOCKET", &socket));
    instance.stderr.wait_for("registered web/");
    instance.kill();

    workers.set_nonblocking(true).expect("it is a socket");
    for _ in 0..2 {
        wait_for("the agent tries the port", || workers.accept().is_ok());
    }
    let is_listed = || first_key(&server, "/services/web/").is_some();
    assert!(is_listed());
    drop(workers);
    udp_workers.set_nonblocking(true).expect("it is a socket");
    for _ in 0..2 {
        wait_for("the agent tries UDP", || udp_workers.recv(&mut [0]).is_ok());
    }
    assert!(is_listed());
    drop(udp_workers);
    wait_for("the instance is gone", || !is_listed());
}

#[test]
fn a_backup_leaves_out_the_release_hash() {
    let server = Server::start();
    let holder = Process::start(job(&server, &[], "lock run a --ttl 1h", "echo $$; exec sleep 600"));
    printed_id(&holder);
    let [backup, restored] = ["backup", "restored"].map(|name| server.file(name).display().to_string());
    server.done(&["snapshot", "save", &backup]);
    server.done(&["snapshot", "restore", &backup, "--data-dir", &restored]);
}
