//! `service register`: it runs a service and keeps it registered while it runs.

use std::os::unix::process::CommandExt;

use rustix::process::{Pid, kill_process_group};
use tenure_agent::services::{Instance, Services, State};

use super::listed;
use crate::harness::{Endpoints, Process, Server, Signal, block_on, send_signal};

/// Waits until the service has exactly these instances.
fn lists(server: &Server, states: &[State]) -> Vec<Instance> {
    block_on(listed(&Services::new(server.client()), "web", states))
}

/// Whether the service has no instances now.
fn is_empty(server: &Server) -> bool {
    block_on(Services::new(server.client()).list(Some("web"))).expect("a list").is_empty()
}

/// Runs a shell script as the service `web`. Returns when it is registered.
fn register(server: &Server, more: &[&str], script: &str) -> Process {
    let command: &[&str] = if script.is_empty() { &[] } else { &["--", "sh", "-c", script] };
    let register = ["service", "register", "web", "--id", "a", "--address", "127.0.0.1"];
    let registered = server.spawn(&[&register, more, command].concat());
    assert_eq!(registered.stderr.line(), "registered web/a at 127.0.0.1");
    registered
}

#[test]
fn a_service_leaves_the_list_when_it_ends() {
    let server = Server::start();
    // It ends by itself after a signal that it decides about, and one that it does not.
    let script = "trap 'echo reloaded' HUP; trap 'exit 9' TERM; echo ready; while :; do sleep 0.05; done";
    let mut web = register(&server, &["--drain=0"], script);
    assert_eq!(web.stdout.line(), "ready");
    lists(&server, &[State::Healthy]);
    web.signal(Signal::HUP);
    assert_eq!(web.stdout.line(), "reloaded");
    web.signal(Signal::TERM);
    assert_eq!(web.wait().code(), Some(9));
    assert!(is_empty(&server));

    // It is killed.
    let mut web = register(&server, &[], "echo $$; exec sleep 1000");
    let process = web.stdout.line().parse().expect("a process ID");
    send_signal(process, Signal::KILL);
    assert_eq!(web.wait().code(), Some(128 + 9));
    assert!(is_empty(&server));
    assert_eq!(server.run(&["service", "register", "web", "--", "no-such-program"]).0, Some(127));
}

#[test]
fn a_paused_process_is_late_and_then_leaves_the_list() {
    let server = Server::start();
    let web = register(&server, &["--ttl", "1s", "--grace", "3s"], "exec sleep 1000");
    lists(&server, &[State::Healthy]);
    web.signal(Signal::STOP);
    lists(&server, &[State::Late]);
    let (code, _, said) = server.run(&["service", "get", "web", "--healthy"]);
    assert_eq!(
        (code, said.as_str()),
        (Some(3), "error: web has no healthy instance, but 1 in other states\n")
    );
    lists(&server, &[]);
}

#[test]
fn a_deregistered_service_keeps_running_and_is_not_registered_again() {
    let server = Server::start();
    let mut web =
        register(&server, &["--ttl", "1s", "--drain=0"], "trap 'exit 9' TERM; while :; do sleep 0.05; done");
    assert_eq!(server.run(&["service", "deregister", "web", "a"]).1, "web/a: deregistered\n");
    assert_eq!(web.stderr.line(), "web/a was deregistered; the service keeps running");
    assert!(web.is_running());
    assert!(is_empty(&server));
    web.signal(Signal::TERM);
    assert_eq!(web.wait().code(), Some(9));
    let (code, _, said) = server.run(&["service", "deregister", "web", "a"]);
    assert_eq!((code, said.as_str()), (Some(3), "error: web has no instance a\n"));
}

#[test]
fn the_last_registration_of_an_instance_counts() {
    let server = Server::start();
    let mut first = register(&server, &["--ttl", "1s", "--tag", "old", "--drain=0"], "exec sleep 1000");
    let mut second = register(&server, &["--tag", "new", "--drain=0"], "exec sleep 1000");
    let said = first.stderr.line();
    assert!(said.starts_with("another process has registered web/a; use --id"), "{said}");
    first.signal(Signal::TERM);
    first.wait();
    let web = lists(&server, &[State::Healthy]);
    assert_eq!(web[0].record.tags, ["new"]);
    second.signal(Signal::TERM);
    second.wait();
}

#[test]
fn an_external_service_is_registered_until_the_command_is_interrupted() {
    let server = Server::start();
    let mut web = register(&server, &[], "");
    web.signal(Signal::INT);
    assert_eq!(web.wait().code(), Some(0));
    assert!(is_empty(&server));
    let mut web = register(&server, &["--ttl", "1s"], "");
    server.run(&["service", "deregister", "web", "a"]);
    assert_eq!(web.wait().code(), Some(75));
}

#[test]
fn a_stopping_service_is_critical_but_a_reloading_one_is_healthy() {
    let server = Server::start();
    let script = "trap 'echo signal' HUP USR1 USR2 TERM; echo ready; while :; do sleep 0.05; done";
    let web = register(&server, &["--ttl", "1m", "--stopping-for", "1h"], script);
    assert_eq!(web.stdout.line(), "ready");
    for signal in [Signal::HUP, Signal::USR1, Signal::USR2] {
        web.signal(signal);
        assert_eq!(web.stdout.line(), "signal");
    }
    // The repair shows what it is after all these signals.
    server.done(&["del", "/services/web/a"]);
    web.stderr.wait_for("its key was deleted");
    lists(&server, &[State::Healthy]);
    web.signal(Signal::TERM);
    assert_eq!(lists(&server, &[State::Critical])[0].record.output, "stopping");
}

#[test]
fn a_service_that_survives_a_stop_signal_is_healthy_again() {
    let server = Server::start();
    let flags = ["--drain=0", "--stopping-for", "500ms", "--check", "command=true"];
    let web = register(&server, &flags, "trap '' INT; echo ready; exec sleep 1000");
    assert_eq!(web.stdout.line(), "ready");
    web.signal(Signal::INT);
    web.stderr.wait_for("has not stopped");
    lists(&server, &[State::Healthy]);
}

/// Prints its process ID, and then the signals that it gets.
const ECHO: &str = r#"for s in HUP TERM; do trap "echo $s" $s; done; trap 'exit 9' USR1; echo $$; while :; do sleep 0.05; done"#;

#[test]
fn a_draining_service_gets_only_the_second_stop_signal() {
    let server = Server::start();
    for is_for_group in [false, true] {
        let mut command =
            server.command(&["service", "register", "web", "--drain=1h", "--", "sh", "-c", ECHO]);
        let mut web = Process::start(command.process_group(0));
        let group = Pid::from_raw(web.id().cast_signed()).expect("a process ID");
        let stop = || {
            if is_for_group {
                kill_process_group(group, Signal::TERM).expect("it exists")
            } else {
                web.signal(Signal::TERM)
            }
        };
        web.stdout.line();
        lists(&server, &[State::Healthy]);
        stop();
        assert_eq!(lists(&server, &[State::Critical])[0].record.output, "stopping");
        web.signal(Signal::HUP);
        assert_eq!(web.stdout.line(), "HUP");
        stop();
        assert_eq!(web.stdout.line(), "TERM");
        web.signal(Signal::USR1);
        assert_eq!((web.wait().code(), &*web.stdout.rest()), (Some(9), ""));
        assert!(!web.stderr.rest().contains("KillMode"));
    }
}

#[test]
fn a_service_drains_by_default_and_ctrl_c_is_no_mistake() {
    let server = Server::start();
    let mut web = register(&server, &[], "echo $$; exec sleep 1000");
    let service = web.stdout.line().parse().expect("a process ID");
    web.signal(Signal::INT);
    web.stderr.wait_for("draining for 2s");
    send_signal(service, Signal::TERM);
    web.wait();
    assert!(!web.stderr.rest().contains("KillMode"));
}

#[test]
fn workers_without_a_port_have_their_own_ids() {
    let server = Server::start();
    let workers = [(); 2].map(|()| server.spawn(&["service", "register", "web"]));
    let listed = lists(&server, &[State::Healthy, State::Healthy]);
    for worker in &workers {
        assert!(listed.iter().any(|one| one.id.ends_with(&format!("-pid{}", worker.id()))), "{listed:?}");
    }
}

#[test]
fn each_drain_ends_without_the_cluster() {
    let server = Server::start();
    let web = register(&server, &["--drain=200ms", "--stopping-for=100ms"], ECHO);
    web.stdout.line();
    drop(server);
    for _ in 0..2 {
        web.signal(Signal::TERM);
        while !web.stderr.line().contains("draining for 200ms") {}
        assert_eq!(web.stdout.line(), "TERM");
        while !web.stderr.line().contains("has not stopped") {}
    }
}

#[test]
fn a_drain_ends_with_its_service_and_needs_one() {
    let server = Server::start();
    let mut web = register(&server, &["--drain=1h"], "echo $$; exec sleep 1000");
    let service = web.stdout.line().parse().expect("a process ID");
    web.signal(Signal::TERM);
    web.stderr.wait_for("draining");
    send_signal(service, Signal::TERM);
    web.stderr.wait_for("KillMode=mixed");
    web.wait();
    assert!(is_empty(&server));
    assert_eq!(server.run(&["service", "register", "web", "--drain=1s"]).0, Some(2));
}
