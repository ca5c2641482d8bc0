//! `lock who`, `lock ls` and `lock break`.

use crate::harness::{Endpoints, Process, SMALL_QUOTA, Server, fill_store, wait_for};

fn holder(server: &impl Endpoints, arguments: &[&str]) -> Process {
    let script = ["--ttl", "60s", "--", "sh", "-c", "echo $TENURE_TOKEN; exec sleep 1000"];
    let holder = server.spawn(&[&["lock", "run"], arguments, &script].concat());
    holder.stdout.wait_for("\n");
    holder
}

/// How many are ahead of each lease that `lock who a` shows.
fn ahead(server: &Server) -> Vec<u64> {
    let leases = server.json(&["lock", "who", "a"]);
    leases
        .as_array()
        .expect("a list")
        .iter()
        .filter_map(|lease| lease["claims"][0]["ahead"].as_u64())
        .collect()
}

#[test]
fn all_holders_are_shown_and_one_or_all_can_lose_the_lock() {
    for mode in ["--shared", "--permits=5"] {
        let server = Server::start();
        let mut holders = [(); 4].map(|()| holder(&server, &["a", mode]));
        let mut waiter = server.spawn(&["lock", "run", "a", "--", "true"]);
        wait_for("four hold and one waits", || ahead(&server) == [0, 0, 0, 0, 4]);
        let token = holders[2].stdout.line();
        server.done(&["lock", "break", "a", "--token", &token]);
        assert_eq!(holders[2].wait().code(), Some(75));
        assert_eq!(server.fails(&["lock", "break", "a", "--token", &token]).0, 4);
        assert!(server.run(&["lock", "break", "a"]).2.contains("still held by 2 more"));
        assert_eq!(holders[0].wait().code(), Some(75));
        assert_eq!(server.done(&["lock", "break", "a", "--all", "--reason", "repairs"]).lines().count(), 2);
        for at in [1, 3] {
            holders[at].stderr.wait_for("a was taken away: repairs");
        }
        assert!(waiter.wait().success());
    }
}

#[test]
fn a_lock_below_the_name_is_neither_shown_nor_broken() {
    let server = Server::start();
    let _below = holder(&server, &["a/b", "--permits=2"]);
    for command in ["who", "break"] {
        assert_eq!(server.fails(&["lock", command, "a"]), (3, "error: a is free\n".to_owned()));
    }
    let _above = holder(&server, &["a"]);
    assert_eq!(ahead(&server), [0]);
    assert_eq!(server.done(&["lock", "ls", "-o", "name"]), "a\na/b\n");
    server.done(&["lock", "break", "a"]);
    assert_eq!(server.done(&["lock", "ls", "-o", "name"]), "a/b\n");
}

#[test]
fn a_lock_can_be_broken_while_the_store_is_full() {
    let server = Server::start_with(&[SMALL_QUOTA]);
    let mut holder = holder(&server, &["a"]);
    fill_store(&server);
    let (code, _, said) = server.run(&["lock", "break", "a", "--reason", "repairs"]);
    assert!(code == Some(0) && said.contains("does not get the reason"), "{said}");
    assert_eq!(holder.wait().code(), Some(75));
}

#[test]
fn only_the_reason_needs_more_than_the_permission_for_the_claims() {
    let server = Server::start();
    server.add_users(&["a", "b/"]);
    for (name, user, told) in [("a", "ann", "was taken away: repairs;"), ("b", "root", "was taken away;")] {
        let holder = holder(&server.user(user), &[name]);
        server.user("ann").done(&["lock", "break", name, "--reason", "repairs"]);
        holder.stderr.wait_for(told);
    }
}
