//! The servers and benchmarks of a debug build say that they are unoptimized. Those of a release build do not.

use crate::harness::{Endpoints, Process, Server, Signal, tenure};

pub const WARNING: &str = "this build of Tenure is unoptimized";

#[track_caller]
fn assert_warns_once_in_a_debug_build(stderr: &str) {
    assert_eq!(stderr.matches(WARNING).count(), usize::from(cfg!(unoptimized)), "{stderr}");
}

#[test]
fn serve_warns() {
    assert_warns_once_in_a_debug_build(&Server::start().process().log());
}

#[test]
fn dev_warns() {
    let mut dev = Process::start(tenure(&["dev", "--listen-client-urls=http://127.0.0.1:0", "--no-agent"]));
    dev.stdout.wait_for("Ctrl-C stops it.");
    dev.signal(Signal::TERM);
    assert!(dev.wait().success());
    assert_warns_once_in_a_debug_build(&dev.stderr.rest());
    assert!(!dev.stdout.rest().contains(WARNING));
}

#[test]
fn bench_warns_and_other_commands_do_not() {
    let server = Server::start();
    let (code, stdout, stderr) = server.admin().run(&["bench", "put", "--total=1", "--rounds=1"]);
    assert_eq!(code, Some(0), "{stderr}");
    assert_warns_once_in_a_debug_build(&stderr);
    assert!(!stdout.contains(WARNING));

    let (_, _, stderr) = server.run(&["put", "k", "v"]);
    assert!(!stderr.contains(WARNING));
}
