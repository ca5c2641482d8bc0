//! The commands `user`, `role` and `auth`.

use serde_json::json;

use super::{refused, start};
use crate::harness::{Endpoints, run_with_input};

#[test]
fn users_are_added_shown_changed_and_deleted() {
    let server = start(&[]);
    assert_eq!(server.done(&["user", "add", "ann:secret"]), "User ann created\n");
    let (_, out, _) =
        run_with_input(server.command(&["user", "add", "bob", "--interactive=false"]), "secret\n");
    assert_eq!(out, "User bob created\n");
    let cert = server.json(&["user", "add", "a:b", "--no-password"]);
    assert_eq!((&cert["user"], cert.get("role")), (&json!("a:b"), None));
    assert_eq!(server.done(&["user", "list"]), "a:b\nann\nbob\n");
    assert_eq!(server.json(&["user", "list"])["users"], json!(["a:b", "ann", "bob"]));

    server.done(&["role", "add", "dev"]);
    server.done(&["role", "grant-permission", "dev", "read", "config"]);
    server.done(&["role", "grant-permission", "dev", "readwrite", "dev/", "--prefix"]);
    let granted = server.json(&["user", "grant-role", "ann", "dev"]);
    assert_eq!((&granted["user"], &granted["role"]), (&json!("ann"), &json!("dev")));
    assert_eq!(server.done(&["user", "get", "ann"]), "User: ann\nRoles: dev\n");
    assert_eq!(server.done(&["user", "get", "ann", "-o", "name"]), "dev\n");
    let table = "User: ann\nRoles: dev\n\nROLE  PERMISSION  KEY     RANGE\ndev   read        config  \n\
                 dev   readwrite   dev/    prefix\n";
    let shown = server.done(&["user", "get", "ann", "--detail"]);
    assert_eq!(shown.replace("config\n", "config  \n"), table);
    let detail = json!([{"role": "dev", "permissions": [
        {"permission": "read", "key": "config", "range_end": ""},
        {"permission": "readwrite", "key": "dev/", "range_end": "dev0"},
    ]}]);
    assert_eq!(server.json(&["user", "get", "ann", "--detail"])["detail"], detail);
    assert_eq!(server.done(&["user", "revoke-role", "ann", "dev"]), "Role dev is revoked from user ann\n");
    let (_, out, _) =
        run_with_input(server.command(&["user", "passwd", "ann", "--interactive=false"]), "new\n");
    assert_eq!(out, "Password updated\n");
    assert_eq!(server.done(&["user", "delete", "ann", "-o", "name"]), "ann\n");

    for (arguments, expected, why) in [
        (&["user", "get", "ann"][..], 3, "user name not found\nhint: `tenure user list` shows the users\n"),
        (&["user", "delete", "ann"], 3, "user name not found\n"),
        (&["user", "add", "bob:x"], 4, "user name already exists\n"),
        (&["user", "grant-role", "bob", "ops"], 3, "role name not found\nhint: `tenure role list` shows"),
        (&["user", "revoke-role", "bob", "dev"], 4, "role is not granted to the user\n"),
    ] {
        let (code, said) = refused(&server, arguments);
        assert_eq!(code, Some(expected), "{arguments:?}");
        assert!(said.starts_with(&format!("error: etcdserver: {why}")), "{arguments:?}: {said}");
    }
}

#[test]
fn roles_have_permissions_for_keys_and_ranges() {
    let server = start(&[]);
    assert_eq!(server.done(&["role", "add", "dev"]), "Role dev created\n");
    let grant = |arguments: &[&str]| {
        server.done(&[&["role", "grant-permission", "dev"], arguments].concat());
    };
    grant(&["read", "config"]);
    grant(&["write", "config"]);
    grant(&["readwrite", "dev/", "--prefix"]);
    grant(&["read", "a", "c"]);
    grant(&["read", "x", "--from-key"]);
    let rows: Vec<Vec<String>> = server
        .done(&["role", "get", "dev"])
        .lines()
        .map(|line| line.split_whitespace().map(str::to_owned).collect())
        .collect();
    let expected = [
        "PERMISSION KEY RANGE",
        "read a up to c",
        "write config",
        "readwrite dev/ prefix",
        "read x from key",
    ];
    assert_eq!(rows.iter().map(|row| row.join(" ")).collect::<Vec<_>>(), expected);
    let revoked = server.done(&["role", "revoke-permission", "dev", "dev/", "--prefix"]);
    assert_eq!(revoked, "Permission of range [dev/, dev0) is revoked from role dev\n");
    server.done(&["role", "revoke-permission", "dev", "a", "c"]);
    let dev = server.json(&["role", "get", "dev"]);
    let left = json!([
        {"permission": "write", "key": "config", "range_end": ""},
        {"permission": "read", "key": "x", "range_end": "\0"},
    ]);
    assert_eq!((&dev["role"], &dev["permissions"]), (&json!("dev"), &left));
    let (code, said) = refused(&server, &["role", "revoke-permission", "dev", "x"]);
    assert!(code == Some(4) && said.contains("with --prefix or --from-key if they are a range"), "{said}");
    assert_eq!(server.json(&["role", "list"])["roles"], json!(["dev"]));
    assert_eq!(server.done(&["role", "delete", "dev"]), "Role dev deleted\n");
    assert_eq!(refused(&server, &["role", "get", "dev"]).0, Some(3));
    server.done(&["role", "add", "ops"]);
    let (code, said) = refused(&server, &["role", "grant-permission", "ops", "read", "b", "a"]);
    assert!(code == Some(2) && said.contains("after its start"), "{said}");
    for (key, note) in [("app/", "for a single key; "), ("app/*", "to select a prefix, use: app/ --prefix")] {
        let (code, _, said) = server.run(&["role", "grant-permission", "ops", "read", key]);
        assert!(code == Some(0) && said.contains(note), "{said}");
    }
    server.done(&["role", "add", "root"]);
    assert!(server.done(&["role", "get", "root"]).contains("all keys\n"));
}

#[test]
fn once_enabled_all_commands_need_a_login_and_do_what_the_user_may() {
    let server = start(&[]);
    let (code, said) = refused(&server, &["auth", "enable"]);
    assert!(code == Some(4) && said.contains("`tenure user add root`"), "{said}");
    server.done(&["user", "add", "root:root"]);
    server.done(&["user", "add", "ann:ann"]);
    let (_, out, said) = server.run(&["auth", "enable"]);
    assert_eq!(out, "Authentication Enabled\n");
    assert!(said.contains("Commands need --user"));
    assert_eq!(server.done(&["auth", "status", "-o", "name"]), "enabled\n");
    assert_eq!(server.user("root").json(&["auth", "status"])["enabled"], json!(true));
    assert_eq!(server.user("root").done(&["auth", "enable"]), "Authentication Enabled\n");

    for (user, arguments, why) in [
        ("", &["get", "k"][..], "user name is empty\nhint: the cluster requires a login: set --user"),
        ("", &["user", "list"], "user name is empty\n"),
        ("bob", &["get", "k"], "authentication failed, invalid user ID or password\nhint: check --user"),
        ("ann", &["get", "k"], "permission denied\nhint: you need read permission for k;"),
        ("ann", &["put", "k", "v"], "permission denied\n"),
        ("ann", &["auth", "disable"], "permission denied\n"),
        ("ann", &["user", "get", "root"], "permission denied\n"),
        ("ann", &["compact", "1"], "permission denied\n"),
    ] {
        let (code, said) = refused(&server.user(user), arguments);
        assert_eq!(code, Some(1), "{arguments:?}: {said}");
        assert!(said.starts_with(&format!("error: etcdserver: {why}")), "{user}: {arguments:?}: {said}");
    }
    let (_, said) = refused(&server.user("ann"), &["watch", "k"]);
    let why = "error: the server ended the watch: etcdserver: permission denied\nhint: you need read";
    assert!(said.starts_with(why), "{said}");
    assert_eq!(server.user("root").done(&["put", "k", "v"]), "OK\n");
    // Writing needs no read permission.
    server.user("root").done(&["role", "add", "writer"]);
    server.user("root").done(&["role", "grant-permission", "writer", "write", "w"]);
    server.user("root").done(&["user", "grant-role", "ann", "writer"]);
    assert_eq!(server.user("ann").done(&["put", "w", "v"]), "OK\n");
    assert_eq!(refused(&server.user("ann"), &["put", "w", "v", "--prev-kv"]).0, Some(1));
    assert_eq!(server.done(&["get", "k", "--user", "root:root", "-o", "name"]), "k\n");
    assert_eq!(server.done(&["get", "k", "--user=root", "--password=root", "-o", "name"]), "k\n");
    assert_eq!(server.user("ann").done(&["user", "get", "ann"]), "User: ann\nRoles: writer\n");
    // Whether a member is healthy does not depend on the user.
    let health = server.user("ann").json(&["endpoint", "health"]);
    assert_eq!((&health[0]["health"], health[0].get("error")), (&json!(true), None));
    assert_eq!(server.user("root").done(&["auth", "disable"]), "Authentication Disabled\n");
    assert_eq!(server.done(&["get", "k", "-o", "name"]), "k\n");
}
