//! Commands that meet a lease which their user may not see.

use super::{start_with_users, words};
use crate::harness::{Endpoints, Server, wait_for};

/// Grants a lease to `root`, and attaches a key that `ann` may not read.
fn grant_hidden(server: &Server, terms: &str) -> String {
    let lease = as_root(server, &format!("lease grant {terms} -o name"));
    as_root(server, &format!("put private/{lease} v --lease {lease}"));
    lease
}

fn as_root(server: &Server, line: &str) -> String {
    server.user("root").done(&words(line)).trim().to_owned()
}

#[test]
fn a_hidden_holder_is_shown_waited_for_and_broken() {
    let server = start_with_users(&[], &["a"]);
    let ann = server.user("ann");
    let holder = grant_hidden(&server, "1h --on a");
    let mut waiter = ann.spawn(&words("lock run a -- true"));
    waiter.stderr.wait_for(&format!("held by lease {holder}"));
    assert!(ann.done(&words("lock who a -o name")).starts_with(&holder));
    assert_eq!(ann.json(&words("lock ls"))[0]["lease"], holder);
    assert!(ann.done(&words("lock break a")).contains(&holder));
    assert!(waiter.wait().success());
}

#[test]
fn a_hidden_instance_becomes_late_and_can_be_deregistered() {
    let server = start_with_users(&[], &["/services/web/", "/maintenance/web/"]);
    let ann = server.user("ann");
    let watch = ann.spawn(&words("service watch web"));
    let lease = grant_hidden(&server, "3s --grace 1h");
    as_root(&server, &format!("put /services/web/a 127.0.0.1:80 --lease {lease}"));
    wait_for("it is late", || ann.done(&words("service get web")).contains("late"));
    watch.stdout.wait_for("late");
    ann.done(&words("service deregister web a"));
    as_root(&server, &format!("get private/{lease}"));
}

#[test]
fn ending_an_override_keeps_the_hidden_keys_of_its_lease() {
    let server = start_with_users(&[], &["/config"]);
    as_root(&server, "role grant-permission staff write private/ --prefix");
    as_root(&server, "config set shop workers 4");
    for author in ["root", "ann"] {
        let lease = server.user(author).done(&words("config set shop workers 8 --for 1h -o name"));
        as_root(&server, &format!("put private/k v --lease {lease}"));
        server.user("ann").done(&words("config rm shop workers --override"));
        as_root(&server, "get private/k");
    }
}

#[test]
fn a_tree_shows_the_children_of_a_hidden_parent() {
    let server = start_with_users(&[], &["a"]);
    let parent = grant_hidden(&server, "1h");
    let child = as_root(&server, &format!("lease grant 1h --parent {parent} --on a -o name"));
    assert_eq!(server.user("ann").done(&words("lease tree -o name")).trim(), child);
}
