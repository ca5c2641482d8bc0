//! `lock run` under another `lock run`.

use std::process::Command;

use crate::harness::{Endpoints, Process, Proxy, Server, TENURE, is_alive, program, run};

/// A shell script in which `$T` is the program.
fn script(server: &impl Endpoints, text: &str) -> Command {
    let mut command = program("sh", &["-c", text]);
    command.env("T", TENURE).env("TENURE_ENDPOINTS", server.endpoints());
    command
}

/// Holds `a`. Also returns the variables of its command, as assignments for a shell.
fn outer(server: &Server) -> (Process, String) {
    let tell = "echo TENURE_LOCK=a TENURE_LEASE=$TENURE_LEASE TENURE_TOKEN=$TENURE_TOKEN; exec sleep 1000";
    let outer = server.spawn(&["lock", "run", "a", "--", "sh", "-c", tell]);
    let variables = outer.stdout.line();
    (outer, variables)
}

#[test]
fn a_nested_command_runs_at_once_at_any_depth_and_leaves_the_lock_held() {
    let server = Server::start();
    let inner = "$T lock run b -- $T lock run a -- $T lock run a -- $T lock run b -- printenv TENURE_TOKEN";
    let text = format!("$T lock run a -- sh -c '{inner}; $T lock ls -o name; exit 7'");
    let (code, out, said) = run(script(&server, &text));
    assert_eq!((code, out.as_str()), (Some(7), "3\na\n"), "{said}");
    assert_eq!(said.matches("re-entered a, token 2\n").count(), 2, "{said}");
}

#[test]
fn a_nested_request_that_needs_more_than_the_outer_lock_is_refused() {
    for (outer, codes) in [("", [0, 0, 0, 0]), ("--shared", [4, 0, 4, 4]), ("--permits 1", [4, 4, 0, 4])] {
        let server = Server::start();
        for (inner, expected) in ["", "--shared", "--permits 1", "--permits 2"].into_iter().zip(codes) {
            let text = format!("$T lock run a {outer} -- $T lock run a {inner} -- true");
            let (code, _, said) = run(script(&server, &text));
            assert_eq!(code, Some(expected), "{text}: {said}");
        }
    }
}

#[test]
fn an_ephemeral_semaphore_is_listed_and_reentered_and_leaves_no_key() {
    let server = Server::start();
    let take = "$T lock run a --permits 2 --ephemeral --";
    let (code, out, said) =
        run(script(&server, &format!("{take} env TENURE_TOKEN=0 {take} {take} $T lock ls -o json")));
    assert_eq!((code, said.matches("re-entered").count()), (Some(0), 1), "{said}");
    let locks: serde_json::Value = serde_json::from_str(&out).expect("JSON");
    assert_eq!(locks[0]["holders"], 2, "{out}");
    for (inner, expected) in [
        ("", 4),
        ("--permits 2", 4),
        ("--permits 3 --ephemeral", 4),
        ("--ephemeral", 2),
        ("--shared --ephemeral", 2),
    ] {
        let (code, _, said) = run(script(&server, &format!("{take} $T lock run a {inner} -- true")));
        assert_eq!(code, Some(expected), "{inner}: {said}");
    }
    assert_eq!(server.run(&["get", "a"]).0, Some(3));
}

#[test]
fn after_a_resize_a_surplus_holder_and_a_new_command_can_use_the_old_number() {
    let server = Server::start();
    let take = "$T lock run a --permits 2 --";
    let text = format!("{take} env TENURE_TOKEN=0 {take} sh -c '$T put a 1 && {take} true' && {take} true");
    let (code, _, said) = run(script(&server, &text));
    assert_eq!((code, said.matches("re-entered").count()), (Some(0), 1), "{said}");
}

#[test]
fn a_nested_command_does_not_shorten_the_ttl() {
    let server = Server::start();
    let text = "$T lock run a --ttl 1h -- $T lock run a --ttl 1s --adapt 1s..2s -- $T lease ls -o json";
    let (_, out, said) = run(script(&server, text));
    let leases: serde_json::Value = serde_json::from_str(&out).expect(&said);
    assert_eq!(leases[0]["ttl_ms"], 3_600_000, "{out}");
}

#[test]
fn variables_that_do_not_name_the_holder_give_no_lock() {
    let server = Server::start();
    let (_earlier, stale) = outer(&server);
    server.done(&["lock", "break", "a"]);
    let (_holder, current) = outer(&server);
    let try_with =
        |variables: &str| run(script(&server, &format!("{variables} $T lock run a --wait 0s -- true"))).0;
    for wrong in [&stale, &format!("{current} TENURE_TOKEN=0"), "TENURE_OUTER_LOCKS=,:,x"] {
        assert_eq!(try_with(wrong), Some(124), "{wrong}");
    }
    assert_eq!(try_with(&current), Some(0));
}

/// The inner commands are no descendants of the outer process, so it cannot stop them.
#[test]
fn an_inner_command_stops_when_it_is_cut_off_or_the_lock_is_broken() {
    let server = Server::start();
    let (_outer, variables) = outer(&server);
    for is_cut_off in [true, false] {
        let proxy = Proxy::to(&server.endpoint);
        let text = format!("exec env {variables} $T lock run a --ttl 1h -- sh -c 'echo $$; exec sleep 1000'");
        let mut inner = Process::start(script(&proxy, &text));
        let command = inner.stdout.line().parse().expect("a process ID");
        if is_cut_off {
            proxy.set_paused(true);
        } else {
            server.done(&["lock", "break", "a"]);
        }
        assert_eq!(inner.wait().code(), Some(75));
        assert!(!is_alive(command));
    }
}
