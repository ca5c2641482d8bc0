//! Tests the long-running commands `lease ls --watch`, `lease watch` and `lease keepalive`.

use serde_json::Value;

use super::{grant, revoker};
use crate::harness::{Endpoints, Process, Server, TENURE, free_address, program, require_programs, wait_for};

fn next_json(process: &Process) -> Value {
    serde_json::from_str(&process.stdout.line()).expect("JSON")
}

#[test]
fn a_live_list_counts_down_in_a_pipe_and_on_a_terminal() {
    let server = Server::start();
    let id = grant(&server, &["50s", "--holder", "node-3"]);
    let list = ["lease", "ls", "--watch", "--holder", "node-3"];
    let lists = Process::start(server.command(&list).args(["-o", "json"]));
    let left = |list: Value| list[0]["left_ms"].as_u64().expect("a number");
    let (first, second) = (left(next_json(&lists)), left(next_json(&lists)));
    assert!(second < first && first <= 50_000, "{first} {second}");

    let table = server.spawn(&list);
    for _ in 0..2 {
        assert!(table.stdout.line().starts_with("LEASE "));
        assert!(table.stdout.line().starts_with(&id));
        assert_eq!(table.stdout.line(), "");
    }

    assert_eq!(free_address().run(&list).0, Some(69));

    // `script` provides the terminal.
    require_programs!("script");
    let line = format!("stty rows 4; exec $TENURE --endpoints {} lease ls --watch", server.endpoint);
    for _ in 0..3 {
        grant(&server, &["50s"]);
    }
    let mut terminal = program("script", &["-qfc", &line, "/dev/null"]);
    terminal.env("TENURE", TENURE).env("TERM", "xterm").env("NO_COLOR", "1");
    let terminal = Process::start(&mut terminal);
    assert_eq!(terminal.stdout.line().trim_start_matches("\u{1b}[?7l").split(' ').next(), Some("LEASE"));
    terminal.stdout.line();
    assert!(terminal.stdout.line().starts_with("There are more leases."));
    let next = terminal.stdout.line();
    assert!(next.contains("\u{1b}[3F\u{1b}[J") && next.contains("LEASE "), "{next:?}");
}

#[test]
fn a_watch_prints_each_change_of_a_lease() {
    let server = Server::start();
    let watch = server.spawn(&["lease", "watch", "-o", "json"]);
    // Only a change shows that the watch has begun.
    wait_for("the watch prints a change", || {
        grant(&server, &["1h"]);
        !watch.stdout.text().is_empty()
    });
    let first = grant(&server, &["1h", "--on", "locks/a", "--holder", "one"]);
    while next_json(&watch)["id"] != first.as_str() {}
    let second = grant(&server, &["1h", "--on", "locks/a", "--holder", "two"]);
    let waits = next_json(&watch);
    assert_eq!((&waits["id"], &waits["state"]), (&second.as_str().into(), &"pending".into()), "{waits}");
    server.done(&["lease", "revoke", &first, "--reason", "done"]);
    let mut changes = [next_json(&watch), next_json(&watch)];
    changes.sort_by_key(|change| change["state"].to_string());
    assert_eq!((&changes[0]["id"], &changes[0]["state"]), (&second.as_str().into(), &"active".into()));
    assert_eq!((&changes[1]["id"], &changes[1]["end"]["reason"]), (&first.as_str().into(), &"done".into()));

    // A later watch continues before the end.
    let position = waits["position"].to_string();
    let lines = server.done(&["lease", "watch", "--after", &position, "--count", "1"]);
    let expected = format!("{first}  revoked  one  was revoked by {} with the reason \"done\"\n", revoker());
    assert_eq!(lines, expected);
    let ids = server.done(&["lease", "watch", &first, "--after", &position, "--count", "1", "-o", "name"]);
    assert_eq!(ids.trim(), first);
}

#[test]
fn a_keepalive_renews_in_milliseconds_and_says_why_the_lease_was_lost() {
    let server = Server::start();
    let id = grant(&server, &["8500ms"]);
    let mut keepalive = server.spawn(&["lease", "keepalive", &id]);
    // Longer than the TTL.
    for _ in 0..6 {
        assert_eq!(keepalive.stdout.line(), format!("lease {id} kept alive, 8s500ms left"));
    }
    server.done(&["lease", "revoke", &id, "--reason", "for a test"]);
    assert_eq!(keepalive.wait().code(), Some(75));
    let expected =
        format!("lease {id} lost: it was revoked by {} with the reason \"for a test\"\n", revoker());
    assert_eq!(keepalive.stderr.rest(), expected);
    let (code, why) = server.fails(&["lease", "keepalive", &id]);
    assert!(code == 3 && why.contains("not found"), "{why}");
}

#[test]
fn a_watch_of_given_leases_begins_with_their_state_and_ends_with_them() {
    let server = Server::start();
    let first = grant(&server, &["1h", "--on", "locks/a", "--holder", "one"]);
    let second = grant(&server, &["1h", "--on", "locks/a", "--holder", "two"]);
    let mut watch = server.spawn(&["lease", "watch", &first, &second]);
    assert!(watch.stdout.line().starts_with(&format!("{first}  active ")));
    assert!(watch.stdout.line().starts_with(&format!("{second}  pending")));
    server.done(&["lease", "revoke", &second, &first]);
    assert!(watch.wait().success());
    assert!(server.done(&["lease", "watch", &first]).starts_with(&format!("{first}  revoked")));
    assert_eq!(server.fails(&["lease", "watch", "1234"]).0, 3);
}

#[test]
fn a_keepalive_says_that_the_lifetime_was_over() {
    let server = Server::start();
    let id = grant(&server, &["8s", "--lifetime", "8500ms"]);
    let mut keepalive = server.spawn(&["lease", "keepalive", &id]);
    assert_eq!(keepalive.wait().code(), Some(75));
    assert_eq!(
        keepalive.stderr.rest(),
        format!("lease {id} lost: it expired, because its lifetime of 8s500ms was over\n")
    );
}
