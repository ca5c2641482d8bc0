//! The program as scripts use it: exit codes, output streams and closed pipes. No server is needed.

use std::{
    net::TcpListener,
    process::{Command, Output, Stdio},
};

use crate::harness::{
    Endpoints, Process, Signal, TENURE, WAIT_TIMEOUT, done, free_address, output_of, program,
    require_programs, skip, succeeds, tenure, wait_for, wait_within,
};

fn run(arguments: &[&str]) -> Output {
    output_of(tenure(arguments))
}

fn stdout(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).expect("text")
}

fn stderr(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).expect("text")
}

#[test]
fn the_version_begins_as_etcds_does() {
    let output = run(&["--version"]);
    assert_eq!(output.status.code(), Some(0));
    let text = stdout(&output);
    assert_eq!(text.lines().next(), Some("etcd Version: 3.7.3"));
    let starts: Vec<_> = text.lines().filter_map(|line| Some(line.split_once(": ")?.0)).collect();
    assert_eq!(starts, ["etcd Version", "Tenure Version", "OS/Arch"]);
}

#[test]
fn version_as_json_is_one_document_without_colours() {
    let output = run(&["version", "-o", "json"]);
    let json: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(json["tenure"], env!("CARGO_PKG_VERSION"));
    assert_eq!(json["etcd"], "3.7.3");
}

#[test]
fn wrong_usage_exits_with_2_and_prints_to_standard_error() {
    for arguments in [
        &["get"][..],
        &["lease", "grant", "0"],
        &["get", ""],
        &["put", "k", "v", "--endpoints", "ftp://a"],
        &["get", "k", "--endpoints", "127.0.0.1:abc"],
        &["get", "k", "--endpoints", "127.0.0.1:-1"],
        &["status", "--endpoints", "127.0.0.1:99999"],
        &["bench", "put", "--endpoints", "127.0.0.1:99999"],
        &["put", "k", "v", "--lease", "0"],
        &["get", "k", "--cacert", "/nonexistent/ca.pem"],
        &["bench", "put", "--cert", "client.pem"],
    ] {
        let output = run(arguments);
        assert_eq!(output.status.code(), Some(2), "{arguments:?}: {}", stderr(&output));
        assert!(output.stdout.is_empty());
        assert!(!stderr(&output).is_empty());
    }
}

#[test]
fn commands_exit_with_69_and_name_the_unreachable_endpoint() {
    let port = free_address();
    for arguments in [&["get", "k"][..], &["watch", "k"], &["lease", "keepalive", "7"], &["status"]] {
        let output = output_of(tenure(arguments).env("TENURE_ENDPOINTS", &port));
        assert_eq!(output.status.code(), Some(69), "{arguments:?}: {}", stderr(&output));
        assert!(stderr(&output).contains(&port), "{}", stderr(&output));
        assert!(stderr(&output).contains("Connection refused"), "{}", stderr(&output));
    }
}

#[test]
fn etcdctls_environment_is_read_and_tenures_goes_first() {
    let port = free_address();
    let output = output_of(tenure(&["get", "k"]).env("ETCDCTL_ENDPOINTS", &port));
    assert!(stderr(&output).contains(&port));
    let output = output_of(
        tenure(&["get", "k"]).env("ETCDCTL_ENDPOINTS", "127.0.0.1:1").env("TENURE_ENDPOINTS", &port),
    );
    assert!(stderr(&output).contains(&port));
}

#[test]
fn a_command_that_times_out_exits_with_124() {
    // The kernel accepts the connection, but nothing answers.
    let silent = TcpListener::bind("127.0.0.1:0").expect("the machine has free ports");
    let endpoint = silent.local_addr().expect("it is bound").to_string();
    let output = run(&["lease", "grant", "10s", "--command-timeout", "200ms", "--endpoints", &endpoint]);
    assert_eq!(output.status.code(), Some(124));
    let text = format!(
        "error: no answer from http://{endpoint} within 200ms; the change may or may not have been made\n\
         hint: check the result before you repeat the command\n"
    );
    assert_eq!(stderr(&output), text);
    // The writes are not sent, because they first ask whether they may be repeated.
    for command in [["get", "k", "--keys-only"], ["put", "k", "v"], ["role", "add", "dev"]] {
        let output = run(&[&command[..], &["--command-timeout", "200ms", "--endpoints", &endpoint]].concat());
        assert_eq!(stderr(&output), format!("error: no answer from http://{endpoint} within 200ms\n"));
    }
}

#[test]
fn an_invalid_timeout_in_the_environment_names_its_variable() {
    for variable in
        ["TENURE_COMMAND_TIMEOUT", "ETCDCTL_COMMAND_TIMEOUT", "TENURE_DIAL_TIMEOUT", "ETCDCTL_DIAL_TIMEOUT"]
    {
        let output = output_of(tenure(&["get", "k"]).env(variable, "soon"));
        assert_eq!(output.status.code(), Some(2));
        let text = stderr(&output);
        assert!(
            text.starts_with(&format!("error: invalid {variable}=soon in the environment: use 250ms")),
            "{text}"
        );
    }
}

#[test]
fn a_missing_password_without_a_terminal_exits_with_2_and_a_hint() {
    let refused = |command: Command, why: &str| {
        let output = output_of(command);
        assert_eq!(output.status.code(), Some(2), "{}", stderr(&output));
        assert!(stderr(&output).contains(why), "{}", stderr(&output));
    };
    refused(tenure(&["get", "k", "--user", "alice"]), "set TENURE_PASSWORD");
    let mut command = tenure(&["get", "k"]);
    command.env("ETCDCTL_USER", "alice");
    refused(command, "set TENURE_PASSWORD");
    refused(tenure(&["user", "add", "alice"]), "add --interactive=false");
    refused(tenure(&["user", "passwd", "alice", "--interactive=false"]), "standard input is empty");
    for empty in [&["user", "add", "alice:"][..], &["user", "add", "alice", "--new-user-password", ""]] {
        refused(tenure(empty), "the password is empty");
    }
    refused(tenure(&["get", "k", "--auth-jwt-token", "a b"]), "invalid login");
}

#[test]
fn a_login_from_the_environment_needs_no_terminal() {
    let port = free_address();
    for (user, password) in [("alice:secret", ""), ("alice", "secret")] {
        let mut command = tenure(&["get", "k", "--endpoints", &port]);
        let output = output_of(command.env("TENURE_USER", user).env("ETCDCTL_PASSWORD", password));
        assert_eq!(output.status.code(), Some(69));
    }
}

#[test]
fn only_the_directory_of_a_member_recovers_roots_password() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().to_str().expect("text");
    let port = free_address();
    let recover = |dir: &str| run(&["auth", "recover", "--disable", "--data-dir", dir, "--endpoints", &port]);
    for (dir, why) in
        [(path, "is not the data directory of a member"), ("/nonexistent", "is not a directory")]
    {
        let output = recover(dir);
        assert_eq!(output.status.code(), Some(2));
        assert!(stderr(&output).contains(why), "{}", stderr(&output));
    }
    let token = dir.path().join("root-token");
    for name in ["identity", "root-token"] {
        std::fs::write(dir.path().join(name), "from a crashed run").expect("written");
    }
    assert_eq!(recover(path).status.code(), Some(69), "it asks the member");
    assert!(!token.exists(), "the file is deleted after an error");
}

/// A signal must not leave the file behind, which gives access to all data.
#[test]
fn an_interrupted_recovery_deletes_its_token() {
    use std::os::unix::fs::PermissionsExt;

    let dir = tempfile::tempdir().expect("a directory");
    std::fs::write(dir.path().join("identity"), "").expect("written");
    let silent = TcpListener::bind("127.0.0.1:0").expect("the machine has free ports");
    let endpoint = silent.local_addr().expect("it is bound").to_string();
    let path = dir.path().to_str().expect("text");
    let mut child =
        endpoint.spawn(&["auth", "recover", "--disable", "--data-dir", path, "--command-timeout", "1m"]);
    // It has connected, so the file exists.
    silent.set_nonblocking(true).expect("a socket");
    let connection = wait_for("it connects", || silent.accept());
    let token = dir.path().join("root-token");
    let mode = std::fs::metadata(&token).expect("it exists").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let text = std::fs::read_to_string(&token).expect("text");
    let digits = text.strip_prefix("root.").expect("it is for root");
    assert!(digits.len() == 64 && digits.bytes().all(|digit| digit.is_ascii_hexdigit()), "{text}");
    child.signal(Signal::INT);
    assert_eq!(child.wait().code(), Some(130));
    assert!(!token.exists());
    drop(connection);
}

/// An existing file is not replaced without a flag.
#[test]
fn a_backup_replaces_a_file_only_with_overwrite() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("backup");
    std::fs::write(&file, "of last night").expect("written");
    let path = file.to_str().expect("text");
    let port = free_address();
    let output = run(&["snapshot", "save", path, "--endpoints", &port]);
    assert_eq!(output.status.code(), Some(4), "{}", stderr(&output));
    assert!(
        stderr(&output).contains("already exists; to replace it, use --overwrite"),
        "{}",
        stderr(&output)
    );
    let output = run(&["snapshot", "save", path, "--overwrite", "--endpoints", &port]);
    assert_eq!(output.status.code(), Some(69), "it asks: {}", stderr(&output));
    assert_eq!(std::fs::read_to_string(&file).expect("it is there"), "of last night");
}

#[test]
fn a_closed_output_pipe_is_not_an_error() {
    for arguments in [&["completion", "bash"][..], &["--help"], &["version"], &["--version"]] {
        let (reader, writer) = std::io::pipe().expect("the machine has free pipes");
        drop(reader);
        let mut process = Process::start_redirected(tenure(arguments).stdout(writer).stderr(Stdio::piped()));
        assert_eq!(process.wait().code(), Some(0));
        assert_eq!(process.stderr.rest(), "");
    }
}

#[test]
fn every_shell_gets_a_completion() {
    for shell in ["bash", "elvish", "fish", "powershell", "zsh"] {
        let script = stdout(&run(&["completion", shell]));
        assert!(script.contains("keepalive") && script.contains("listen-client-urls"), "{shell}");
    }
}

/// In a shell loop, an empty variable without quotes leaves `put` without a value. `put` must not read the loop's
/// remaining input as the value.
#[test]
fn commands_do_not_consume_the_input_of_a_shell_loop() {
    use std::io::{Read, Seek, SeekFrom, Write};

    let mut file = tempfile::tempfile().expect("a file");
    file.write_all(b"a 1\nb\nc 3\n").expect("written");
    for arguments in [&["put", "b"][..], &["txn"]] {
        file.seek(SeekFrom::Start(6)).expect("a position");
        let stdin = file.try_clone().expect("the same file");
        let output = output_of(tenure(arguments).stdin(stdin));
        assert_eq!(output.status.code(), Some(2), "{}", stderr(&output));
        assert!(stderr(&output).contains("while read"), "{}", stderr(&output));
        let mut rest = String::new();
        file.read_to_string(&mut rest).expect("text");
        assert_eq!(rest, "c 3\n");
    }
}

#[test]
fn each_command_has_a_manual_page_with_its_flags_and_examples() {
    let dir = tempfile::tempdir().expect("a directory");
    let private = [("TENURE_ENDPOINTS", "hush:1"), ("TENURE_LEASE_SECRET", "hush")];
    done(tenure(&["manual", "man/man1"]).current_dir(dir.path()).envs(private));
    let page = |name: &str| {
        std::fs::read_to_string(dir.path().join(format!("man/man1/{name}.1")))
            .map(|page| page.replace('\\', ""))
    };
    let grant = page("tenure-lease-grant").expect("a page");
    assert!(
        grant.contains("--holder") && grant.contains("\n  tenure lease grant ") && !grant.contains("hush"),
        "{grant}"
    );
    let serve = page("tenure-serve").expect("a page");
    assert!(
        serve.contains("--lease-grace") && serve.contains("750ms") && !serve.contains("--endpoints"),
        "{serve}"
    );
    assert!(page("tenure").expect("a page").contains("tenure-lease(1)"));
    assert!(page("tenure-supervise").is_err() && page("tenure-help").is_err());

    let refused = output_of(tenure(&["manual", "man/man1/tenure.1"]).current_dir(dir.path()));
    assert!(
        stderr(&refused).contains("cannot write the manual pages to man/man1/tenure.1"),
        "{}",
        stderr(&refused)
    );
}

#[test]
fn an_archive_contains_the_program_licences_and_protos() {
    require_programs!(
        "bash",
        "cargo",
        "awk",
        "find",
        "gzip",
        "mktemp",
        "python3",
        "realpath",
        "sha256sum",
        "strip"
    );
    if !succeeds(&["sh", "-c", "tar --version | grep -q GNU"]) {
        return skip("GNU tar is not installed");
    }
    let dir = tempfile::tempdir().expect("a directory");
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../scripts/archive.sh");
    let mut archive = Command::new(script);
    archive.arg("--out").arg(dir.path()).env("TENURE_BIN", TENURE);
    let mut archive = Process::start(archive.env("SOURCE_DATE_EPOCH", "0").env("GZIP_LEVEL", "1"));
    wait_within(5 * WAIT_TIMEOUT, "the debug build is compressed", || !archive.is_running());
    assert!(archive.wait().success());
    let text = archive.stdout.rest();
    let file = text.split(": ").next().expect("a path");

    let listed = done(program("tar", &["--extract", "--verbose", "--file", file]).current_dir(dir.path()));
    let folder = listed.lines().next().expect("a folder");
    let names: Vec<_> = listed.lines().filter_map(|line| line.strip_prefix(folder)).collect();
    let (protos, others): (Vec<&str>, Vec<&str>) = names.iter().partition(|name| name.starts_with("proto/"));
    assert_eq!(
        others,
        ["", "LICENSE", "LICENSE-LMDB", "README.md", "THIRD-PARTY-LICENSES", "tenure", "tenure.service"]
    );
    assert!(protos.contains(&"proto/tenure/v1/leases.proto"), "{protos:?}");
    assert!(protos.contains(&"proto/etcd/header.proto"), "leases.proto imports it: {protos:?}");
    done(program(dir.path().join(folder).join("tenure"), &["version"]));
    done(program("sha256sum", &["--check", &format!("{file}.sha256")]).current_dir(dir.path()));
}

#[test]
fn only_the_main_help_describes_the_global_options() {
    assert!(done(tenure(&["--help"])).contains("TENURE_CACERT"));
    for arguments in [&["lease", "revoke", "--help"][..], &["help", "get"], &["session", "end", "-h"]] {
        let help = done(tenure(arguments));
        assert!(help.contains("--cacert,") && !help.contains("TENURE_CACERT"), "{help}");
        assert!(help.contains("-o, --output") && help.contains("\nExamples:\n"), "{help}");
    }
}

#[test]
fn the_help_groups_the_commands() {
    for arguments in [&["--help"][..], &["-h"], &["help"], &[]] {
        let (_, out, said) = crate::harness::run(tenure(arguments));
        let help = out + &said;
        assert!(
            help.contains("\n\nLease and lock commands:\n  lease  ") && !help.contains("Commands:"),
            "{help}"
        );
    }
}
