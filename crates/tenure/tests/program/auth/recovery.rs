//! `auth recover`: the way back in if root's password is lost.

use super::{refused, start_with_users};
use crate::harness::{Endpoints, Server, run_with_input};

#[test]
fn write_access_to_the_data_directory_allows_a_new_password_for_root() {
    let server = start_with_users(&[], &[]);
    let dir = server.data_dir();
    let recover = |server: &Server, more: &[&str]| {
        let path = dir.to_str().expect("text");
        let mut command = server.command(&["auth", "recover", "--interactive=false", "--data-dir", path]);
        command.args(more);
        run_with_input(command, "new\n")
    };
    let (code, out, _) = recover(&server, &[]);
    assert_eq!((code, out.as_str()), (Some(0), "Password updated\n"));
    assert!(!dir.join("root-token").exists());
    assert_eq!(refused(&server.user("root"), &["get", "k"]).0, Some(1));
    server.done(&["put", "k", "v", "--user=root", "--password=new"]);

    // The directory must be that of the member.
    let other = start_with_users(&[], &[]);
    let (code, _, said) = recover(&other, &[]);
    assert_eq!(code, Some(4), "{said}");
    assert!(said.contains(&format!("{} is not the member that uses", other.endpoint)), "{said}");
    assert!(!dir.join("root-token").exists());
    other.user("root").done(&["put", "k", "v"]);

    let (_, out, _) = recover(&server, &["--disable"]);
    assert_eq!(out, "Authentication Disabled\n");
    server.done(&["get", "k"]);
}
