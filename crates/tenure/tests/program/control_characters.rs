//! Text from other users cannot control the terminal, and scripts still get values unchanged.

use crate::harness::{Endpoints, Server};

const TEXT: &str = "x\x1b[2J\r\u{9b}1m\x07y";

#[test]
fn no_output_or_error_contains_control_characters() {
    let server = Server::start();
    let lease = server.done(&["lease", "grant", "1h", "--on", TEXT, "--holder", TEXT, "-o", "name"]);
    server.done(&["put", "key", TEXT]);
    server.done(&["user", "add", TEXT, "--no-password"]);
    server.done(&["role", "add", TEXT]);
    let commands: [&[&str]; 9] = [
        &["get", "key"],
        &["user", "grant-role", TEXT, TEXT],
        &["user", "get", TEXT],
        &["user", "list"],
        &["role", "list"],
        &["lease", "get", lease.trim()],
        &["lease", "grant", "1h", "--on", TEXT, "--if-free"],
        &["member", "remove", TEXT],
        &["txn", "-f", TEXT],
    ];
    for command in commands {
        for format in ["table", "name", "json", "yaml"] {
            let (_, out, said) = server.run(&[command, &["-o", format]].concat());
            let all = out + &said;
            assert!(!all.contains(|one: char| one.is_control() && one != '\n'), "{command:?}: {all:?}");
            assert!(format != "table" || all.contains("[2J"), "{command:?}: {all:?}");
        }
    }
}

#[test]
fn a_name_cannot_pose_as_two() {
    let server = Server::start();
    server.done(&["user", "add", "ann\nroot", "--no-password"]);
    assert_eq!(server.done(&["user", "list"]), "ann\\nroot\n");
}

#[test]
fn scripts_get_values_unchanged() {
    let server = Server::start();
    let value = format!("{TEXT}\n\\z");
    server.done(&["put", "key", &value]);
    server.done(&["config", "set", "app", "item", &value]);
    assert_eq!(server.done(&["get", "key", "--value-only"]), format!("{value}\n"));
    assert_eq!(server.done(&["config", "get", "app", "item"]), format!("{value}\n"));
}
