//! Tests the commands that show who held a lock earlier, and why they no longer do.

use super::holding;
use crate::harness::{Endpoints, Server};

#[test]
fn the_history_and_the_message_of_a_loss_name_the_lease() {
    let server = Server::start();
    assert_eq!(server.done(&["lock", "history", "a"]), "");
    server.done(&["lock", "run", "a", "--holder=one", "--", "true"]);
    let (mut broken, _) = holding(&server, "sleep 1000", &["--holder=two"]);
    let lease = server.done(&["lock", "who", "a", "-o", "name"]);
    server.done(&["lock", "break", "a", "--reason=hangs"]);
    broken.stderr.wait_for(&format!("the command was killed (lease {})", lease.trim()));
    broken.wait();
    let _holder = holding(&server, "sleep 1000", &["--holder=three"]);

    let table = server.done(&["lock", "history", "a"]);
    assert_eq!(table.lines().count(), 4, "{table}");
    for (row, (holder, outcome)) in
        table.lines().skip(1).zip([("three", "still held"), ("two", ": hangs"), ("one", "released")])
    {
        assert!(row.contains(holder) && row.ends_with(outcome), "{table}");
    }
    assert_eq!(server.json(&["lock", "history", "a"])[1]["lease"], lease.trim());
}

#[test]
fn the_name_of_a_lock_stands_for_its_newest_holder() {
    let server = Server::start();
    let explained = |name| server.done(&["lease", "explain", name, "-o", "name"]);
    // The last name is also a hex number.
    for (name, code) in [("a/nightly", 2), ("a", 3)] {
        assert_eq!(server.fails(&["lease", "explain", name]).0, code);
        server.done(&["lock", "run", name, "--", "true"]);
        let lease = server.done(&["lock", "run", name, "--", "printenv", "TENURE_LEASE"]);
        assert_eq!(explained(name), lease);
        let revision = server.json(&["put", "b", "1"])["header"]["revision"].to_string();
        server.done(&["compact", &revision]);
        assert_eq!(explained(name), lease);
    }
    let _holder = holding(&server, "sleep 1000", &[]);
    assert_eq!(explained("a"), server.done(&["lock", "who", "a", "-o", "name"]));
    let lease = server.done(&["lease", "grant", "1h", "--id=0xa", "-o", "name"]);
    assert_eq!(explained("a"), lease);
}
