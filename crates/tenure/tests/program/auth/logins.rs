//! Commands that run longer than their tokens are valid.

use std::process::Stdio;

use super::{refused, start, start_with_users};
use crate::harness::{Endpoints, Process, Server, run_with_input, wait_for};

#[test]
fn long_running_commands_log_in_again() {
    let prefixes = ["jobs/", "/services/", "/maintenance/", "/sessions"];
    let server = start_with_users(&["--auth-token-ttl=1"], &prefixes);
    let start =
        |arguments: &[&str]| Process::start(server.user("ann").command(arguments).stdin(Stdio::piped()));
    let script = "echo runs; read line; echo $line";
    let mut lock = start(&["lock", "run", "jobs/a", "--ttl", "6s", "--", "sh", "-c", script]);
    assert_eq!(lock.stdout.line(), "runs");
    let service = ["service", "register", "web", "--id=a", "--address=127.0.0.1", "--ttl=6s"];
    let mut service = start(&[&service[..], &["--", "sh", "-c", script]].concat());
    assert_eq!(service.stdout.line(), "runs");
    server.user("ann").done(&["put", "jobs/k", "1"]);
    let watch = start(&["watch", "jobs/k", "--rev=1", "-o", "json"]);
    assert!(watch.stdout.line().contains("jobs/k"));

    // It is renewed every two seconds, and each token is valid for one. So with the third line, all tokens have expired.
    let lease = server.user("ann").done(&["lease", "grant", "6s", "-o", "name"]);
    let lease = lease.trim();
    let renewals = start(&["lease", "keep-alive", lease]);
    for _ in 0..3 {
        assert_eq!(renewals.stdout.line(), format!("lease {lease} kept alive, 6s left"));
    }
    server.user("ann").done(&["put", "jobs/k", "2"]);
    assert!(watch.stdout.line().contains("jobs/k"));
    assert!(server.user("ann").done(&["lock", "who", "jobs/a"]).contains("jobs/a"));
    assert!(server.user("ann").done(&["service", "get", "web"]).contains("127.0.0.1"));
    for process in [&mut lock, &mut service] {
        process.write_line("ends");
        assert_eq!(process.stdout.line(), "ends");
        assert!(process.wait().success());
    }
    let log = server.process().log();
    assert!(!log.contains("did not log in"), "all of them do: {log}");
    // Both have given up their leases.
    assert_eq!(refused(&server.user("ann"), &["lock", "who", "jobs/a"]).0, Some(3));
    assert_eq!(server.user("ann").done(&["service", "ls", "-o", "name"]), "");
}

#[test]
fn sessions_of_visitors_are_kept_by_a_user() {
    let server = start_with_users(&[], &["/web-sessions/shop/"]);
    // Their --user is the visitor.
    let token = server.user("ann").done(&["session", "--namespace=shop", "create", "alice", "-o", "name"]);
    assert!(server.user("ann").done(&["session", "--namespace=shop", "ls", "alice"]).contains("  alice  "));
    let (code, _, said) =
        run_with_input(server.user("ann").command(&["session", "--namespace=shop", "get"]), &token);
    assert_eq!(code, Some(0), "{said}");
    assert_eq!(
        server.user("ann").done(&["session", "--namespace=shop", "end", "--user", "alice"]),
        "ended 1 session of alice\n"
    );
    assert_eq!(refused(&server, &["session", "--namespace=shop", "ls", "alice"]).0, Some(1));
}

/// A command that holds a lock until it loses it.
fn hold(server: &Server, user: &str) -> Process {
    let script = "echo runs; while :; do sleep 0.1; done";
    let holder = server.user(user).spawn(&["lock", "run", "jobs/a", "--ttl", "3s", "--", "sh", "-c", script]);
    assert_eq!(holder.stdout.line(), "runs");
    holder
}

/// Returns the error output of the command, and why its lease ended.
fn lost(server: &Server, mut holder: Process) -> (String, String) {
    assert_eq!(holder.wait().code(), Some(75));
    let said = holder.stderr.rest();
    // The command can end before its lease.
    let lease = wait_for("the lease ends", || {
        let ended = server.user("root").done(&["lease", "ls", "--ended", "-o", "name"]);
        ended.lines().next().map(str::to_owned)
    });
    (said, server.user("root").done(&["lease", "explain", &lease]))
}

#[test]
fn a_holder_that_loses_its_permission_learns_why_the_lock_is_lost() {
    let server = start_with_users(&[], &["jobs/"]);
    let holder = hold(&server, "ann");
    server.user("root").done(&["user", "revoke-role", "ann", "staff"]);
    let (said, why) = lost(&server, holder);
    assert!(said.contains("renewals are refused: etcdserver: permission denied"), "{said}");
    assert!(why.contains("refused: user ann may not write the keys of the lease."), "{why}");
    server.process().wait_for(r#"permission denied user=ann missing=""#);
}

#[test]
fn a_new_password_ends_a_watch_but_no_lock() {
    let server = start_with_users(&[], &["jobs/"]);
    let root = server.user("root");
    let mut holder = hold(&server, "ann");
    root.done(&["put", "jobs/k", "before"]);
    let mut watch = server.user("ann").spawn(&["watch", "jobs/k", "--rev=1"]);
    watch.stdout.wait_for("before");
    let await_renewals = |count| {
        let renewals = || server.metric(r#"grpc_server_msg_sent_total{grpc_method="KeepAlive""#);
        let goal = renewals() + count;
        wait_for("the lock is renewed", || renewals() >= goal);
    };
    let change_and_put = |password| {
        let change = root.command(&["user", "passwd", "ann", "--interactive=false"]);
        assert_eq!(run_with_input(change, password).0, Some(0));
        root.done(&["put", "jobs/k", &format!("after {password}")]);
    };
    change_and_put("ann");
    watch.stdout.wait_for("after ann");
    await_renewals(2.0);
    change_and_put("other");
    assert_eq!(watch.wait().code(), Some(1));
    assert!(!watch.stdout.text().contains("other"));
    await_renewals(4.0);
    assert!(holder.is_running(), "{}", holder.stderr.text());
}

#[test]
fn clients_with_a_wrong_login_are_found_before_logins_are_required() {
    let server = start(&[]);
    server.user("eve").done(&["put", "k", "v"]);
    server.done(&["user", "add", "ann:ann"]);
    for user in ["ann:ann", "ann:typo", "amm:ann"] {
        assert_eq!(server.done(&["put", "k", "v", "--user", user]), "OK\n");
    }
    let would_fail = "WARN a login would fail if authentication were enabled: ";
    server
        .process()
        .wait_for(&format!("{would_fail}the user does not exist or has no password client=127.0.0.1:"));
    let log = server.process().log();
    assert!(log.contains(&format!("{would_fail}the password is wrong user=ann client=127.0.0.1:")), "{log}");
    assert_eq!(log.matches(would_fail).count(), 2, "{log}");
}

#[test]
fn clients_that_do_not_log_in_can_be_found() {
    let server = start(&[]);
    let holder = hold(&server, "");
    server.add_users(&["jobs/"]);
    let (_, why) = lost(&server, holder);
    assert!(why.contains("because its renewals were refused: the client was not logged in."), "{why}");
    server.process().wait_for("refused a request, because the client did not log in client=127.0.0.1:");
}
