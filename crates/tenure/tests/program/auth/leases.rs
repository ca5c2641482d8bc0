//! Reserved and hidden leases in the commands of `lease`, and releases without a permission.

use std::time::Duration;

use super::{refused, start, start_with_users};
use crate::harness::{Endpoints, block_on, eventually};

#[test]
fn another_user_finds_a_reserved_lease_but_cannot_change_it() {
    let server = start_with_users(&[], &["a/"]);
    let (root, ann) = (server.user("root"), server.user("ann"));
    let granted = root.done(&["lease", "grant", "1h", "--id=7", "--reserved"]);
    assert_eq!(granted, "lease 0000000000000007 granted, ttl 1h, reserved for root\n");
    for arguments in [
        &["lease", "revoke", "7"][..],
        &["lease", "keep-alive", "--once", "7"],
        &["put", "a/1", "v", "--lease=7"],
    ] {
        let (_, said) = refused(&ann, arguments);
        assert!(said.contains("permission denied"), "{arguments:?}: {said}");
    }
    assert_eq!(ann.json(&["lease", "get", "7"])["hidden"], true);
    root.done(&["lease", "revoke", "7"]);
    assert!(root.done(&["lease", "explain", "7"]).contains("was revoked by user root, who gave no reason."));
    assert!(ann.done(&["lease", "explain", "7"]).starts_with("Lease 0000000000000007 was revoked.\n"));
}

#[test]
fn a_lease_that_cannot_be_reserved_is_not_granted() {
    for (flags, why) in
        [(&[][..], "while authentication is enabled"), (&["--announce-oldest-format"], "older version")]
    {
        let server = start(flags);
        let (_, said) = refused(&server, &["lease", "grant", "1h", "--reserved"]);
        assert!(said.contains(why), "{said}");
        assert_eq!(server.done(&["lease", "ls", "-o", "name"]), "");
    }
}

#[test]
fn a_release_that_is_refused_is_repeated() {
    let server = start_with_users(&[], &["a/"]);
    let root = server.user("root");
    block_on(async {
        let (ann, admin) = (server.user("ann").client(), root.client());
        let open =
            async || ann.session("tester").ttl(Duration::from_secs(3600)).open().await.expect("a session");
        let (kept, closed) = (open().await, open().await);
        let released = kept.lock("a/1").acquire().await.expect("it is free");
        let _held = closed.lock("a/2").acquire().await.expect("it is free");
        root.done(&["user", "revoke-role", "ann", "staff"]);
        assert!(released.release().await.expect_err("refused").is_permission_denied());
        assert!(closed.close().await.expect_err("refused").is_permission_denied());
        assert!(kept.lock("a/1").acquire().await.is_err(), "it does not wait for the release");
        root.done(&["user", "grant-role", "ann", "staff"]);
        for name in ["a/1", "a/2"] {
            eventually("it is free", async || admin.first_holder(name).await.expect("an answer").is_none())
                .await;
        }
    });
}
