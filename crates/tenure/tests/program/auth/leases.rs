//! Tests the `lease` commands on leases that a user may not change or see.

use super::{refused, start, start_with_users};
use crate::harness::Endpoints;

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
