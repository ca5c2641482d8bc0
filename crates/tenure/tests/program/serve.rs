//! Servers as operators and scripts see them: exit codes, signals, and which files remain. Each server listens on a
//! port that the system chooses, and keeps its data in a temporary directory.

use std::{
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    os::unix::fs::{PermissionsExt, symlink},
    path::Path,
    process::{Command, Output},
};

use crate::{
    harness::{
        Endpoints, Process, ServerProcess, Signal, TENURE, WAIT_TIMEOUT, free_address, output_of, program,
        skip, succeeds, tenure, wait_for,
    },
    unoptimized,
};

const DEV: [&str; 4] = ["dev", "--listen-client-urls=http://127.0.0.1:0", "--agent-port=0", "--dns-port=0"];

fn run(arguments: &[&str]) -> Output {
    output_of(tenure(arguments))
}

/// The lines that a release build would log too.
fn log_lines(log: &str) -> impl Iterator<Item = &str> {
    log.lines().filter(|line| !line.contains(unoptimized::WARNING))
}

fn stderr(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).expect("text")
}

/// `tenure dev`, and what it printed when it was ready.
struct Dev {
    process: Process,
    address: String,
    welcome: String,
    /// Contains the server's temporary files, because a killed server cannot delete them.
    _scratch: tempfile::TempDir,
}

impl Dev {
    fn start(flags: &[&str]) -> Dev {
        Dev::start_as(tenure(&DEV).args(flags))
    }

    /// Starts a server at an address that stays free for a restart.
    fn start_at(address: &str, flags: &[&str]) -> Dev {
        Dev::start_as(tenure(&DEV).arg(format!("--listen-client-urls=http://{address}")).args(flags))
    }

    fn start_as(command: &mut Command) -> Dev {
        let scratch = tempfile::tempdir().expect("a directory");
        let process = Process::start(command.env("TMPDIR", scratch.path()));
        while !process.stdout.line().contains("Ctrl-C stops it.") {}
        let welcome = process.stdout.text();
        let address =
            welcome.split_once("http://").and_then(|(_, rest)| rest.split_once(',')).expect("a URL").0;
        Dev { address: address.to_owned(), process, welcome, _scratch: scratch }
    }

    fn get(&self, path: &str) -> String {
        let mut stream = TcpStream::connect(&self.address).expect("it serves");
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a socket");
        write!(stream, "GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").expect("a request");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("an answer");
        answer
    }
}

#[test]
fn dev_serves_prints_a_welcome_and_deletes_its_data() {
    let mut server = Dev::start(&[]);
    assert!(server.get("/health").ends_with(r#"{"health":"true","reason":""}"#));
    assert!(server.get("/metrics").contains("\netcd_server_is_leader 1\n"));
    assert!(server.welcome.contains(&format!("http://{}/metrics", server.address)), "{}", server.welcome);
    let dir = server
        .welcome
        .split_once("Data is in ")
        .and_then(|(_, rest)| rest.split_once(' '))
        .expect("a path")
        .0;
    let dir = dir.to_owned();
    assert!(Path::new(&dir).is_dir());

    let endpoint = format!("--endpoints={}", server.address);
    assert!(run(&[&endpoint, "put", "k", "v"]).status.success());
    let got = run(&[&endpoint, "get", "k", "-o", "json"]);
    assert!(String::from_utf8_lossy(&got.stdout).contains("\"v\""), "{got:?}");

    server.process.signal(Signal::TERM);
    assert_eq!(server.process.wait().code(), Some(0));
    assert!(!Path::new(&dir).exists(), "a temporary directory goes with its server");
    let more = server.process.stdout.rest();
    assert_eq!(more.trim(), "", "nothing but the welcome is printed");
}

#[test]
fn dev_starts_an_agent_on_a_free_port_if_its_own_is_taken() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = taken.local_addr().expect("it is bound").port().to_string();
    let dev = Dev::start(&["--agent-port", &port, "--dns-port", &port]);
    let line = dev.welcome.split_once("The agent listens on http://").expect("an agent").1;
    let agent = line.split_once(',').expect("an address").0;
    assert!(!line.contains(&format!(":{port},")) && !line.contains(&format!(":{port} ")), "{line}");
    crate::harness::Request::new(agent, "PUT", "/v1/agent/service/register")
        .body(r#"{"Name": "web"}"#)
        .send()
        .ok();
    wait_for("the server has the instance", || {
        run(&["--endpoints", &dev.address, "service", "get", "web"]).status.success()
    });
    assert!(!Dev::start(&["--no-agent"]).welcome.contains("agent"));
}

/// A Kubernetes volume: root owns the mount point, and the server may write to it only through its group.
#[test]
fn a_server_with_only_the_rights_of_a_group_starts_on_a_mount_point_of_root() {
    let as_user = ["--reuid=4711", "--regid=4711", "--groups=4712", TENURE];
    if !succeeds(&[&["setpriv"], &as_user[..], &["version"]].concat()) {
        return skip("it needs root and setpriv, and other users must be able to run the program");
    }
    let volume = tempfile::tempdir().expect("a directory");
    let data = volume.path().join("data");
    std::fs::create_dir_all(data.join("lost+found")).expect("a directory");
    let set_mode = |path: &Path, mode| {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).expect("it is ours");
    };
    set_mode(volume.path(), 0o755);
    set_mode(&data.join("lost+found"), 0o700);
    std::os::unix::fs::chown(&data, None, Some(4712)).expect("root may");
    set_mode(&data, 0o2775);
    let data_dir = format!("--data-dir={}", data.display());
    let small = ["--wal-segment-bytes=1048576", "--wal-spare-segments=0", "--ballast-bytes=0"];
    for has_data in [false, true] {
        let mut server = Dev::start_as(program("setpriv", &as_user).args(DEV).arg(&data_dir).args(small));
        let endpoint = format!("--endpoints={}", server.address);
        let client = |arguments: &[&str]| run(&[&[endpoint.as_str()], arguments].concat());
        if has_data {
            assert_eq!(client(&["get", "k", "--value-only"]).stdout, b"v\n", "the data is there");
        }
        assert!(client(&["put", "k", "v"]).status.success());
        server.process.signal(Signal::TERM);
        assert_eq!(server.process.wait().code(), Some(0));
        let log = server.process.stderr.rest();
        assert!(log.contains("(user 0, group 4712, mode 775)"), "{log}");
    }
}

#[test]
fn sighup_stops_a_server_except_under_nohup() {
    let dir = |server: &Dev| {
        let (_, rest) = server.welcome.split_once("Data is in ").expect("a path");
        Path::new(rest.split_once(' ').expect("a path").0).to_owned()
    };
    let mut server = Dev::start(&[]);
    server.process.signal(Signal::HUP);
    assert_eq!(server.process.wait().code(), Some(0));
    assert!(!dir(&server).exists(), "a temporary directory goes with its server");

    let mut server = Dev::start_as(program("nohup", &[TENURE]).args(DEV));
    server.process.signal(Signal::HUP);
    // The server still answers requests, and SIGTERM stops it.
    assert!(server.get("/health").ends_with(r#"{"health":"true","reason":""}"#));
    server.process.signal(Signal::TERM);
    assert_eq!(server.process.wait().code(), Some(0));
    assert!(!dir(&server).exists());
}

/// Simulates a service manager such as systemd with `Type=notify`. systemd uses an abstract socket, others use a file.
#[test]
fn the_service_manager_is_told_when_it_serves_and_when_it_stops() {
    use std::os::unix::net::{SocketAddr, UnixDatagram};

    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("notify");
    let mut managers = vec![(UnixDatagram::bind(&file).expect("a socket"), file.display().to_string())];
    if !cfg!(feature = "portable") {
        let name = format!("tenure-test-{}", std::process::id());
        let address = <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(&name);
        let address = address.expect("a name");
        managers.push((UnixDatagram::bind_addr(&address).expect("a socket"), format!("@{name}")));
    }
    for (manager, name) in managers {
        manager.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a socket");
        let hears = || {
            let mut state = [0; 64];
            let length = manager.recv(&mut state).expect("it says something");
            String::from_utf8_lossy(&state[..length]).into_owned()
        };
        let mut server = Dev::start_as(tenure(&DEV).env("NOTIFY_SOCKET", &name));
        assert_eq!(hears(), "READY=1", "{name}");
        server.process.signal(Signal::TERM);
        assert_eq!(hears(), "STOPPING=1", "{name}");
        assert_eq!(server.process.wait().code(), Some(0));
    }
    // Without a listener on the socket, the server logs a warning and works anyway.
    let mut server = Dev::start_as(tenure(&DEV).env("NOTIFY_SOCKET", dir.path().join("nobody")));
    assert!(server.get("/health").contains("true"));
    server.process.signal(Signal::TERM);
    assert_eq!(server.process.wait().code(), Some(0));
    let said = server.process.stderr.rest();
    assert!(said.contains("cannot send READY=1 to the service manager"), "{said}");
}

/// The system clears a huge page completely when it is first used, which blocks the server's loop. Systems without the
/// setting have no such line in the status.
#[test]
#[cfg_attr(feature = "portable", ignore = "only Linux has the setting")]
fn a_server_takes_no_huge_pages() {
    let running = Dev::start(&[]);
    let status = std::fs::read_to_string(format!("/proc/{}/status", running.process.id())).expect("it runs");
    let line = status.lines().find_map(|line| line.strip_prefix("THP_enabled:"));
    assert!(line.is_none_or(|enabled| enabled.trim() == "0"), "{line:?}");
}

#[test]
fn a_server_stops_although_watches_and_connections_are_open() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut server = Dev::start(&["--data-dir", dir.path().to_str().expect("text")]);
    let watch = server.address.spawn(&["watch", "-p", "", "--rev", "1"]);
    // A connection that never sends a request.
    let _silent = TcpStream::connect(&server.address).expect("it serves");
    server.address.done(&["put", "seen", "v"]);
    watch.stdout.wait_for("seen");
    server.process.signal(Signal::INT);
    assert_eq!(server.process.wait().code(), Some(0));
}

#[test]
fn writes_survive_a_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path().to_str().expect("text");
    let mut server = Dev::start(&["--data-dir", dir]);
    let endpoint = format!("--endpoints={}", server.address);
    assert!(run(&[&endpoint, "put", "k", "kept"]).status.success());
    server.process.signal(Signal::KILL);
    assert_eq!(server.process.wait().code(), None);
    let server = Dev::start(&["--data-dir", dir]);
    let got = run(&[&format!("--endpoints={}", server.address), "get", "k"]);
    assert!(String::from_utf8_lossy(&got.stdout).contains("kept"), "{got:?}");
}

#[test]
fn wrong_flags_are_named_and_exit_with_2() {
    for (arguments, text) in [
        (&["serve", "--nmae", "x"][..], "did you mean --name?"),
        (&["dev", "--prot", "1"], "did you mean --port?"),
        (&["dev", "--heartbeat-interval=soon"], "must be a whole number"),
        (&["serve", "--listen-client-urls=https://127.0.0.1:0"], "set --cert-file and --key-file"),
        (
            &[
                "serve",
                "--listen-client-urls=https://127.0.0.1:0",
                "--cert-file=/nowhere",
                "--key-file=/nowhere",
            ],
            "--cert-file /nowhere: cannot read the file",
        ),
        (&["serve", "--initial-cluster=a=http://a:1,b=http://b:1"], "couldn't find local name"),
    ] {
        let output = run(arguments);
        assert_eq!(output.status.code(), Some(2), "{arguments:?}: {}", stderr(&output));
        assert!(stderr(&output).contains(text), "{arguments:?}: {}", stderr(&output));
        assert!(output.stdout.is_empty());
    }
}

#[test]
fn help_and_version_are_no_errors() {
    for verb in ["serve", "dev"] {
        let output = run(&[verb, "--help"]);
        assert_eq!(output.status.code(), Some(0));
        let text = String::from_utf8(output.stdout).expect("text");
        assert!(text.contains("--listen-client-urls"), "{text}");
        assert!(text.contains(&format!("Usage: tenure {verb} [flags]")), "{text}");
        assert_eq!(String::from_utf8_lossy(&run(&["help", verb]).stdout), text, "help {verb}");
    }
    let output = run(&["serve", "--version"]);
    let text = String::from_utf8(output.stdout).expect("text");
    let starts: Vec<_> = text.lines().filter_map(|line| Some(line.split_once(": ")?.0)).collect();
    assert_eq!(starts, ["etcd Version", "Git SHA", "Go Version", "Go OS/Arch"]);
    let output = run(&["--help"]);
    let text = String::from_utf8(output.stdout).expect("text");
    assert!(text.contains("  serve ") && text.contains("  dev "), "{text}");
}

#[test]
fn dev_does_not_delete_a_data_directory_from_the_environment() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("kept");
    std::fs::create_dir(&path).expect("a directory");
    std::fs::write(path.join("letters.txt"), "dear").expect("a file");
    let output = output_of(tenure(&DEV).env("TENURE_DATA_DIR", &path));
    assert_eq!(output.status.code(), Some(1), "{}", stderr(&output));
    assert!(stderr(&output).contains(&format!("{} is not empty", path.display())), "{}", stderr(&output));
    assert!(path.join("letters.txt").exists());
}

#[test]
fn two_signals_in_quick_succession_count_as_one() {
    let mut server = Dev::start(&[]);
    // Two different signals, because the system may merge two equal ones.
    server.process.signal(Signal::TERM);
    server.process.signal(Signal::INT);
    assert_eq!(server.process.wait().code(), Some(0), "{}", server.process.stderr.rest());
}

#[test]
fn an_endpoint_without_grpc_is_reported() {
    let metrics = free_address();
    let _server = Dev::start(&[&format!("--listen-metrics-urls=http://{metrics}")]);
    for verb in [&["get", "k"][..], &["watch", "k"], &["lease", "grant", "5"]] {
        let output = output_of(tenure(verb).args(["--endpoints", &metrics]));
        assert_eq!(output.status.code(), Some(69), "{verb:?}: {}", stderr(&output));
        let text = format!("http://{metrics} is not a gRPC endpoint");
        assert!(stderr(&output).contains(&text), "{verb:?}: {}", stderr(&output));
    }
}

#[test]
fn a_watch_says_once_that_its_server_is_lost_and_once_that_it_is_back() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().to_str().expect("text");
    let address = free_address();
    let mut server = Dev::start_at(&address, &["--data-dir", path]);
    let mut watch = address.spawn(&["watch", "k", "--rev", "1", "--progress"]);
    address.done(&["put", "k", "v"]);
    watch.stdout.wait_for("k = v");
    server.process.signal(Signal::TERM);
    server.process.wait();
    let line = watch.stderr.line();
    assert!(line.starts_with("lost the connection (") && line.ends_with("); reconnecting"), "{line}");
    while !watch.stderr.line().contains("Connection refused") {}
    let _server = Dev::start_at(&address, &["--data-dir", path]);
    assert_eq!(watch.stderr.line(), "reconnected; no events were missed");
    address.done(&["put", "k", "w"]);
    watch.stdout.wait_for("k = w");
    watch.kill();
    assert_eq!(watch.stderr.rest(), "", "said once");
}

#[test]
fn a_watch_fails_if_the_data_was_replaced() {
    let address = free_address();
    let mut server = Dev::start_at(&address, &[]);
    let mut watch = address.spawn(&["watch", "k", "--rev", "1"]);
    address.done(&["put", "k", "old"]);
    watch.stdout.wait_for("k = old");
    server.process.signal(Signal::TERM);
    server.process.wait();
    let _server = Dev::start_at(&address, &[]);
    watch.stderr.wait_for("the data was replaced");
    assert_eq!(watch.wait().code(), Some(1));
}

#[test]
fn a_watch_fails_if_another_history_has_passed_its_revision() {
    let address = free_address();
    let mut server = Dev::start_at(&address, &[]);
    let mut watch = address.spawn(&["watch", "k", "--rev", "1"]);
    address.done(&["put", "k", "old"]);
    watch.stdout.wait_for("k = old");
    watch.signal(Signal::STOP);
    server.process.kill();
    let _server = Dev::start_at(&address, &[]);
    for value in ["missed", "new"] {
        address.done(&["put", "k", value]);
    }
    watch.signal(Signal::CONT);
    watch.stderr.wait_for("the data was replaced");
    assert_eq!(watch.wait().code(), Some(1));
    assert!(!watch.stdout.text().contains("new"));
}

#[test]
fn a_failed_start_exits_with_1_and_the_reason() {
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("--listen-client-urls=http://{}", taken.local_addr().expect("an address"));
    let output = run(&["dev", &url]);
    assert_eq!(output.status.code(), Some(1), "{}", stderr(&output));
    assert!(stderr(&output).contains("the port is in use"), "{}", stderr(&output));
    assert!(stderr(&output).trim_end().ends_with("choose another port with --port"), "{}", stderr(&output));
    assert_eq!(log_lines(&stderr(&output)).count(), 1, "said once: {}", stderr(&output));

    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path().to_str().expect("text");
    let output = run(&["serve", &url, "--data-dir", dir]);
    assert!(stderr(&output).trim_end().ends_with("with --listen-client-urls"), "{}", stderr(&output));
    let _server = Dev::start(&["--data-dir", dir]);
    let output = run(&["serve", "--listen-client-urls=http://127.0.0.1:0", "--data-dir", dir]);
    assert_eq!(output.status.code(), Some(1), "{}", stderr(&output));
    assert!(stderr(&output).contains("is in use by"), "{}", stderr(&output));
}

#[test]
fn a_server_on_a_damaged_directory_exits_with_65() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().to_str().expect("text");
    let mut server = Dev::start(&["--data-dir", path]);
    server.process.signal(Signal::TERM);
    assert_eq!(server.process.wait().code(), Some(0));
    std::fs::write(dir.path().join("identity"), "garbage").expect("a file");
    let output = run(&["serve", "--listen-client-urls=http://127.0.0.1:0", "--data-dir", path]);
    assert_eq!(output.status.code(), Some(65), "{}", stderr(&output));
    assert!(stderr(&output).contains("is damaged"), "{}", stderr(&output));
}

#[test]
fn a_failing_start_gives_a_directory_no_identity() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().to_str().expect("text");
    let mut server = Dev::start(&["--data-dir", path]);
    let endpoint = format!("--endpoints={}", server.address);
    assert!(run(&[&endpoint, "put", "k", "v"]).status.success());
    server.process.signal(Signal::TERM);
    server.process.wait();
    let identity = dir.path().join("identity");
    let start = |more: &[&str]| {
        let arguments = ["serve", "--listen-client-urls=http://127.0.0.1:0", "--data-dir", path];
        run(&[&arguments, more].concat())
    };
    let others = "--initial-cluster-token=other";
    let sound = std::fs::read(&identity).expect("it is there");
    std::fs::remove_file(&identity).expect("it is there");
    for more in [&[others][..], &[]] {
        let output = start(more);
        assert_eq!(output.status.code(), Some(65), "{}", stderr(&output));
        assert!(stderr(&output).contains("identity is missing"), "{}", stderr(&output));
        assert!(!identity.exists());
    }
    let output = run(&["check", path]);
    assert_eq!(output.status.code(), Some(65), "{}", stderr(&output));
    let text = String::from_utf8_lossy(&output.stdout);
    let (put_back, remove) = (text.find("put it back"), text.find("remove this member"));
    assert!(put_back.is_some() && put_back < remove, "the best advice comes first: {text}");
    assert!(text.contains("number of starts unknown") && !text.contains("0 times"), "{text}");
    let output = run(&["export", path]);
    assert_eq!(output.status.code(), Some(65), "{}", stderr(&output));
    assert!(stderr(&output).contains("1 keys, 0 leases"), "{}", stderr(&output));
    std::fs::write(&identity, sound).expect("a file");
    Dev::start(&["--data-dir", path]);
}

#[test]
fn a_start_logs_the_recovered_state_and_a_truncated_record() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().to_str().expect("text");
    let mut server =
        Dev::start(&["--data-dir", path, "--wal-segment-bytes=1048576", "--wal-spare-segments=0"]);
    let endpoint = format!("--endpoints={}", server.address);
    assert!(run(&[&endpoint, "put", "k", "v", "--ttl", "1h"]).status.success());
    server.process.signal(Signal::TERM);
    server.process.wait();
    let log = server.process.stderr.rest();
    // Slow requests are normal on a busy machine.
    let is_slow = |line: &str| line.contains("slow request") || line.contains("took long");
    let wrong: Vec<_> = log_lines(&log).filter(|line| !is_slow(line)).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
    // Damage the last record of the log. Its segment is new, without remains of older records.
    let segment = dir.path().join("log/0000000000000001.wal");
    let mut bytes = std::fs::read(&segment).expect("a file");
    let last = bytes.iter().rposition(|byte| *byte != 0).expect("records");
    bytes[last] ^= 1;
    std::fs::write(&segment, bytes).expect("a file");

    let mut server = Dev::start(&["--data-dir", path, "--log-level=info", "--quota-backend-bytes=500"]);
    let endpoint = format!("--endpoints={}", server.address);
    for _ in 0..2 {
        assert!(!run(&[&endpoint, "put", "large", &"v".repeat(500)]).status.success());
    }
    server.process.signal(Signal::KILL);
    server.process.wait();
    let log = server.process.stderr.rest();
    let line = |what: &str| {
        let lines: Vec<_> = log.lines().filter(|line| line.contains(what)).collect();
        assert_eq!(lines.len(), 1, "{what}: {log}");
        lines[0]
    };
    let cut = line("removed an incomplete record at the end of the log");
    assert!(cut.contains("WARN") && cut.contains("file=log/") && cut.contains("bytes="), "{cut}");
    assert!(line("entries_to_replay=").contains("checkpoint_revision="));
    let ready = line("ready to serve client requests");
    assert!(ready.contains("revision=2 ") && ready.contains("leases=1"), "{ready}");
    let full = line("NOSPACE is on");
    assert!(full.contains("WARN") && full.contains("quota_bytes=500"), "{full}");
    assert!(full.contains("logical_bytes=280"), "{full}");
}

#[test]
fn a_directory_is_checked_and_exported_while_its_server_is_down() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("data");
    let path = path.to_str().expect("text");
    let mut server = Dev::start(&["--data-dir", path]);
    let endpoint = format!("--endpoints={}", server.address);
    assert!(run(&[&endpoint, "put", "k", "v", "--ttl", "1h"]).status.success());
    for verb in ["check", "export"] {
        let output = run(&[verb, path]);
        assert_eq!(output.status.code(), Some(1), "{verb} while it runs: {}", stderr(&output));
    }
    server.process.signal(Signal::TERM);
    server.process.wait();

    let output = run(&["check", path]);
    let text = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(0), "{text}{}", stderr(&output));
    assert!(text.contains("intact: a server can start with it"), "{text}");
    let output = run(&["check", path, "-o", "json"]);
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(report["findings"], serde_json::json!([]));

    let file = dir.path().join("all.jsonl");
    let file = file.to_str().expect("text");
    let output = run(&["export", path, "--out", file]);
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    assert!(stderr(&output).contains("1 keys, 1 leases"), "{}", stderr(&output));
    let exported = std::fs::read_to_string(file).expect("the file");
    assert!(exported.contains(r#""kind":"key""#) && exported.contains(r#""kind":"lease""#), "{exported}");
    let printed = run(&["export", path]);
    assert_eq!(String::from_utf8_lossy(&printed.stdout), exported);
    assert_eq!(run(&["export", path, "--out", file]).status.code(), Some(4), "it overwrites nothing");
    assert_eq!(run(&["export", path, "--out", file, "--overwrite"]).status.code(), Some(0));
    let other = dir.path().join("other");
    let failed = run(&["export", "/nonexistent", "--out", other.to_str().expect("text")]);
    assert_eq!((failed.status.code(), other.exists()), (Some(1), false), "half a file is none");
    assert_eq!(run(&["check", "/nonexistent"]).status.code(), Some(1));
}

#[test]
fn an_insecure_public_address_causes_one_warning() {
    let server = Dev::start(&["--listen-client-urls=http://127.0.0.1:0,http://0.0.0.0:0"]);
    let mut server = server;
    server.process.signal(Signal::TERM);
    server.process.wait();
    let log = server.process.stderr.rest();
    let warnings: Vec<_> = log.lines().filter(|line| line.contains("not secure")).collect();
    assert_eq!(warnings.len(), 1, "{log}");
    for word in ["no TLS", "tenure auth enable", "--host-whitelist=*"] {
        assert!(warnings[0].contains(word), "{log}");
    }
}

/// The message about the restored connection must come before the first event, not after it.
#[test]
fn a_watch_reports_a_reconnect_before_the_next_event() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("data");
    let path = path.to_str().expect("text");
    let address = free_address();
    let mut server = Dev::start_at(&address, &["--data-dir", path]);
    let put = |value| assert_eq!(address.run(&["put", "k", value]).0, Some(0));
    // Both output streams go to one file, which shows their order.
    let seen = dir.path().join("seen");
    let file = std::fs::File::create(&seen).expect("a file");
    let mut watch = address.command(&["watch", "k", "--rev", "1"]);
    let watch = Process::start_redirected(watch.stdout(file.try_clone().expect("a descriptor")).stderr(file));
    let printed = |text: &str| {
        wait_for(&format!("{text:?} is printed"), || {
            let seen = std::fs::read_to_string(&seen).expect("text");
            if seen.contains(text) { Ok(seen) } else { Err(seen) }
        })
    };
    put("first");
    printed("k = first");
    // When the watch continues, it sees three things at once: the lost connection, the restored server and a new event.
    watch.signal(Signal::STOP);
    server.process.signal(Signal::TERM);
    server.process.wait();
    let _server = Dev::start_at(&address, &["--data-dir", path]);
    put("second");
    watch.signal(Signal::CONT);
    let all = printed("k = second");
    let at = |text: &str| all.find(text).unwrap_or_else(|| panic!("no {text}: {all}"));
    assert!(at("lost the connection") < at("reconnected") && at("reconnected") < at("k = second"), "{all}");
}

#[test]
fn watches_and_renewals_exit_if_another_cluster_takes_the_address() {
    let address = free_address();
    let mut server = Dev::start_at(&address, &[]);
    let (_, id, _) = address.run(&["lease", "grant", "30", "-o", "name"]);
    let [mut watch, mut keepalive] =
        [&["watch", "-p", "", "--rev", "1"][..], &["lease", "keepalive", id.trim()]]
            .map(|arguments| address.spawn(arguments));
    assert_eq!(address.run(&["put", "k", "v"]).0, Some(0));
    // Wait until both commands have started.
    watch.stdout.line();
    keepalive.stdout.line();
    server.process.signal(Signal::TERM);
    server.process.wait();
    let other = Dev::start_at(&address, &["--initial-cluster-token=other"]);
    assert_eq!(other.address.run(&["put", "k", "of another cluster"]).0, Some(0));

    assert_eq!(watch.wait().code(), Some(1));
    let said = watch.stderr.rest();
    let last = said.lines().last().unwrap_or_default();
    let begins = format!("error: http://{address} belongs to another cluster now: ");
    assert!(last.starts_with(&begins) && last.contains(", not "), "{said}");
    assert!(!said.contains("reconnected"), "{said}");
    assert_eq!(watch.stdout.rest(), "", "nothing of the other cluster is shown");

    assert_eq!(keepalive.wait().code(), Some(75));
    let said = keepalive.stderr.rest();
    assert!(said.contains("lost: http://") && said.contains("belongs to another cluster now"), "{said}");
}

#[test]
fn endpoints_of_two_clusters_are_named() {
    let [one, other] =
        ["one", "other"].map(|token| Dev::start(&[&format!("--initial-cluster-token={token}")]));
    for (server, value) in [(&one, "1"), (&other, "2")] {
        assert_eq!(server.address.run(&["put", "k", value]).0, Some(0));
    }
    let both = format!("{},{}", one.address, other.address);
    let (code, shown, said) = both.run(&["status"]);
    assert_eq!(code, Some(1), "the one that is shown is well, and a script must learn of the other: {said}");
    assert!(shown.contains(&one.address) && !shown.contains(&other.address), "{shown}");
    let begins = format!("http://{} belongs to another cluster: ", other.address);
    assert!(said.starts_with(&begins), "{said}");
    // The server advertises a port without a listener, because the system chose another port for it.
    assert!(said.lines().any(|line| line.starts_with("default answers, but not at http://")), "{said}");
    let (_, text, _) = both.run(&["status", "-o", "json"]);
    let json: serde_json::Value = serde_json::from_str(&text).expect("JSON");
    let strangers = json["strangers"].as_array().expect("a list");
    assert_eq!(strangers.len(), 1, "{text}");
    assert!(said.contains(strangers[0]["cluster_id"].as_str().expect("an id")), "{said} {text}");
    let (_, ids, _) = both.run(&["status", "-o", "name"]);
    assert_eq!(
        ids,
        one.address.run(&["member", "list", "-o", "name"]).1,
        "ids, as the list of members has them"
    );

    for verb in ["status", "health", "hashkv"] {
        let (code, _, said) = both.run(&["endpoint", verb]);
        assert_eq!(code, Some(1), "{verb}: {said}");
        assert!(said.starts_with("the endpoints belong to different clusters: http://"), "{verb}: {said}");
        assert_eq!(one.address.run(&["endpoint", verb]).2, "", "{verb}");
    }
}

#[test]
fn a_server_without_a_peer_port_refuses_new_members() {
    let server = Dev::start(&[]);
    for more in [&["--learner"][..], &[]] {
        let add = [&["member", "add", "n2", "--peer-urls=http://127.0.0.1:1"], more].concat();
        let (ended, _, said) = server.address.run(&add);
        assert_ne!(ended, Some(0), "{said}");
    }
    let (_, listed, _) = server.address.run(&["member", "list", "-o", "name"]);
    assert_eq!(listed.lines().count(), 1, "{listed}");
    assert_eq!(server.address.run(&["put", "k", "v"]).0, Some(0), "it goes on alone");
}

#[test]
fn commands_name_the_members_that_have_not_started() {
    let dir = tempfile::tempdir().expect("a directory");
    let [client, peer, second, third] = std::array::from_fn(|_| free_address());
    let _server = ServerProcess::spawn_as(
        tenure(&[]),
        &dir.path().join("n1"),
        &[
            "--name=n1".to_owned(),
            format!("--listen-client-urls=http://{client}"),
            format!("--advertise-client-urls=http://{client}"),
            format!("--listen-peer-urls=http://{peer}"),
            format!("--initial-advertise-peer-urls=http://{peer}"),
            format!("--initial-cluster=n1=http://{peer},n2=http://{second},n3=http://{third}"),
        ],
    );
    wait_for("it answers", || client.run(&["endpoint", "status"]).0 == Some(0));
    for verb in ["status", "hashkv"] {
        let (code, shown, said) = client.run(&["endpoint", verb, "--cluster"]);
        assert_eq!(code, Some(1), "{verb}: {said}");
        assert!(shown.contains(&format!("http://{client}")), "{verb}: {shown}");
        for name in ["n2", "n3"] {
            let line = format!("{name} was not asked: it has no known endpoint; has it been started?\n");
            assert!(said.contains(&line), "{verb}: {said}");
        }
    }
    // Without the other members, a backup is impossible. The error message names the alternative.
    let backup = dir.path().join("backup");
    let (code, _, said) = client.run(&["snapshot", "save", backup.to_str().expect("text")]);
    assert_eq!(code, Some(69), "{said}");
    assert!(said.contains("`tenure export`"), "{said}");
    // The peer port closes client connections without a response.
    let (code, _, said) = peer.run(&["get", "k"]);
    assert_eq!(code, Some(69), "{said}");
    assert!(said.contains("is it a peer URL?"), "{said}");
}

/// The program under the name `etcd`, with `dir` as its working directory.
fn as_etcd(dir: &Path, arguments: &[&str]) -> Command {
    let link = dir.join("etcd");
    if !link.exists() {
        symlink(TENURE, &link).expect("there is space");
    }
    let mut command = program(link, arguments);
    command.current_dir(dir);
    command
}

const SMALL: [&str; 4] = [
    "--listen-client-urls=http://127.0.0.1:0",
    "--listen-peer-urls=",
    "--wal-segment-bytes=1048576",
    "--ballast-bytes=0",
];

#[test]
fn under_the_name_etcd_it_serves_with_the_defaults_of_etcd() {
    let dir = tempfile::tempdir().expect("a directory");
    // etcd's sample file has such empty settings.
    let file = "name: n2\ndata-dir: ''\nlog-format:\n".to_owned();
    let settings = SMALL.map(|flag| format!("{}'\n", flag[2..].replacen('=', ": '", 1)));
    std::fs::write(dir.path().join("etcd.yml"), file + &settings.concat()).expect("there is space");
    for (flags, data_dir) in
        [(&[&SMALL[..], &["--name=n1"]].concat(), "n1.etcd"), (&vec!["--config-file=etcd.yml"], "n2.etcd")]
    {
        let server = Process::start(as_etcd(dir.path(), flags));
        let ready = server.stderr.wait_for("ready to serve client requests");
        assert!(ready.starts_with(r#"{"level":"info","ts":"#), "{ready}");
        assert!(dir.path().join(data_dir).join("member/identity").exists(), "{data_dir}");
    }
    let server = Process::start(as_etcd(dir.path(), &SMALL).arg("--log-format=console"));
    assert!(server.stderr.wait_for("ready to serve client requests").contains(" INFO "));
    // Under its own name, the program has another default directory.
    let mut other = tenure(&["serve", "--name=n1"]);
    other.args(SMALL).current_dir(dir.path());
    let refused = output_of(other);
    assert!(
        stderr(&refused).contains("empty in n1.tenure, although n1.etcd has data"),
        "{}",
        stderr(&refused)
    );
    assert_eq!(refused.status.code(), Some(2));
    assert!(!dir.path().join("n1.tenure").exists());
}

#[test]
fn under_the_name_etcd_it_has_a_version_but_no_proxies() {
    let dir = tempfile::tempdir().expect("a directory");
    assert!(output_of(as_etcd(dir.path(), &["--version"])).stdout.starts_with(b"etcd Version: 3.7.3\n"));
    for proxy in ["gateway", "grpc-proxy"] {
        let refused = output_of(as_etcd(dir.path(), &[proxy, "start"]));
        assert!(stderr(&refused).contains("Run etcd's own"), "{}", stderr(&refused));
        assert_eq!(refused.status.code(), Some(2));
    }
}

#[test]
fn under_the_name_etcd_it_refuses_a_skipped_restore_and_warns_of_files_outside_member() {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::create_dir_all(dir.path().join("moved/member.etcd")).expect("there is space");
    ServerProcess::spawn(&dir.path().join("flat"), &[]).must_serve();
    let start = |data_dir| as_etcd(dir.path(), &[&SMALL[..], &["--data-dir", data_dir]].concat());
    let refused = output_of(start("moved"));
    assert!(stderr(&refused).contains("would start empty, although there is"), "{}", stderr(&refused));
    assert_eq!(refused.status.code(), Some(2));
    Process::start(start("flat")).stderr.wait_for("are directly in flat");
}
