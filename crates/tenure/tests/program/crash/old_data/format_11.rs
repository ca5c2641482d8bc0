//! Checks that the server, the commands and the agent understand the features that the folder `format-11` adds.

use std::{
    fs,
    path::{Path, PathBuf},
};

use data_encoding::HEXLOWER;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::{BACKUPS, assert_keeps_every_field, extract, old_data, run, text, token, unpack};
use crate::harness::{Endpoints, Request, Server, free_address, require_programs, wait_for};

const HISTORY_ID: &str = "27f6b84d402629f6";

#[test]
fn the_directory_and_the_export_keep_every_field() {
    require_programs!("tar", "gzip");
    assert_keeps_every_field(&folder(), "expected.jsonl");
}

#[test]
fn commands_read_the_directory_and_the_backups() {
    require_programs!("tar", "gzip");
    // All was written twice: before the backups, and after them.
    let server = start_on_directory();
    assert_has_round(&server, 1);
    assert_has_round(&server, 2);
    for backup in BACKUPS.map(|name| folder().join(name)) {
        assert_eq!(status_of(&backup)["history_id"], HISTORY_ID);
        let restore =
            |data: &Path| drop(run(&["snapshot", "restore", text(&backup), "--data-dir", text(data)]));
        assert_has_round(&start_on(restore), 1);
    }
}

fn assert_has_round(server: &Server, round: usize) {
    let shows = |command: &[&str], words: &[&str]| {
        let shown = server.done(command);
        let has_all = |line: &str| words.iter().all(|word| line.contains(word));
        assert!(shown.lines().any(has_all), "{command:?} lacks {words:?}:\n{shown}");
    };
    let sessions = &lines("sessions.jsonl")[round - 1];
    let [plain, shop] = ["plain", "shop"].map(|name| sessions[name].as_str().expect("a token"));
    shows(&["session", "get", "--no-namespace", "--", plain], &["alice", "茶"]);
    shows(&["session", "get", "--namespace=shop", "--", shop], &["alice", "xxx"]);
    shows(&["service", "get", "db"], &[&format!("db-{round}@rds-{round}"), "5432", "slow"]);
    shows(&["service", "get", "web"], &["web-3@node-3", "late"]);
    shows(&["cron", "ls"], &[&format!("job-{round}"), "exit code 3"]);
    shows(&["lease", "ls"], &[&format!("00a{round}"), "late", &format!("late-{round}")]);
    let set = server.done(&["config", "export", &format!("edge-{round}"), "--format=json"]);
    assert_is_edge(&set);
}

/// The order of the names counts.
fn assert_is_edge(set: &str) {
    assert_eq!(
        set.replace(char::is_whitespace, ""),
        r#"{"rules":{"/staff/**":"login","/**":"public"},"banner":"none","workers":10,"zone":"b","area":"a"}"#
    );
}

#[test]
fn events_keep_their_positions_and_details() {
    require_programs!("tar", "gzip");
    let all = ["events", "--kind=all", "--ungrouped", "--show-secrets", "--limit=1000"];
    let found = start_on_directory().json(&all);
    let found = found["entries"].as_array().expect("a list");
    let expected = lines("events.jsonl");
    assert!(found.len() >= expected.len(), "{found:?}");
    for (old, new) in expected.iter().zip(found.iter().rev()) {
        // The sentence is not stored.
        for (field, value) in old.as_object().expect("an object").iter().filter(|(field, _)| *field != "text")
        {
            assert_eq!(new[field], *value, "{field} of {old}");
        }
    }
}

#[test]
fn repeated_writes_are_not_applied_again() {
    require_programs!("tar", "gzip");
    let server = start_on_directory();
    let address = server.endpoints().replace("http://", "");
    for write in lines("writes.jsonl") {
        let [id, path] = ["id", "path"].map(|field| write[field].as_str().expect("text"));
        let reply =
            Request::new(&address, "POST", path).header("Tenure-Write-Id", id).json(&write["body"]).send();
        assert!(reply.status != 400, "{write}: {}", reply.text());
    }
    assert_eq!(server.done(&["get", "-p", "once/", "-o", "name"]), "once/1/kept\nonce/2/kept\n");
    let leases = server.done(&["lease", "ls", "-o", "name"]);
    assert!(!leases.contains("00000000000000e"), "{leases}");
}

#[test]
fn a_possibly_stale_backup_says_so_and_is_restored() {
    let backup = folder().join("stale.db");
    let status = status_of(&backup);
    assert_eq!(
        [&status["possibly_stale"], &status["history_id"]],
        [&json!(true), &json!("3f6de2cf9741b50a")]
    );
    let server =
        start_on(|data| drop(run(&["snapshot", "restore", text(&backup), "--data-dir", text(data)])));
    assert_eq!(server.done(&["get", "survivor", "--value-only"]).trim(), "yes");
}

#[test]
fn agents_serve_their_saved_copies_and_continue_with_their_instances() {
    require_programs!("tar", "gzip");
    let dir = tempfile::tempdir().expect("a directory");
    extract(&folder().join("agent.tar.gz"), dir.path());
    let mut server = start_on_directory();
    for (number, status, grace, lease) in
        [(1, "passing", "30s", "603179d885ad4077"), (2, "warning", "72h", "6c9fd6c36e874ef8")]
    {
        let state = dir.path().join(format!("agent/node-{number}"));
        move_copy(&state, &server.endpoints());
        server.kill();
        let (address, own) = (free_address(), format!("--address=192.0.2.{number}"));
        let agent = server.spawn(&[
            "agent",
            "--listen",
            &address,
            "--dns=0",
            &own,
            "--ttl=8760h",
            "--grace",
            grace,
            "--state-dir",
            text(&state),
        ]);
        agent.stderr.wait_for("serving the saved copy");
        let admin = token(&state.join("tokens/admin"));
        let get = |path: &str| Request::new(&address, "GET", path).header("Tenure-Token", &admin).send();
        assert_eq!(get("/v1/health/service/db?stale").json()[1]["Node"]["Node"], "rds-2");
        assert_is_edge(&get("/api/v1/config/edge-1").ok().text());

        server.restart();
        wait_for("the agent is healthy", || get("/health").status == 200);
        assert_eq!(get("/v1/agent/checks").json()[format!("service:web-{number}")]["Status"], status);
        // The agent reads the members of the cluster apart from the services, and repeats that once a second.
        wait_for("the member is a node", || !get("/v1/catalog/node/default").json().is_null());
        let nodes = get("/v1/catalog/nodes").json();
        let nodes: Vec<_> = nodes.as_array().expect("a list").iter().map(|node| &node["Node"]).collect();
        assert_eq!(nodes, ["default", "node-1", "node-2", "node-3", "rds-1", "rds-2"]);
        assert!(server.done(&["lease", "ls", "-o", "name"]).contains(lease));
    }
}

/// An agent uses only a copy from its own endpoints, and the server of a test has a random port.
fn move_copy(state: &Path, endpoint: &str) {
    let file = state.join("copy/manifest");
    let old = fs::read_to_string(&file).expect("a file");
    let [format, record, _checksum] = old.lines().collect::<Vec<_>>()[..] else { panic!("{old}") };
    let record = record.replace("http://127.0.0.1:2379", endpoint) + "\n";
    fs::write(file, format!("{format}\n{record}sha256 {}\n", HEXLOWER.encode(&Sha256::digest(&record))))
        .expect("a file");
}

fn folder() -> PathBuf {
    old_data().join("format-11")
}

fn lines(file: &str) -> Vec<Value> {
    let text = fs::read_to_string(folder().join(file)).expect("a file");
    text.lines().map(|line| line.parse().expect("JSON")).collect()
}

fn status_of(backup: &Path) -> Value {
    run(&["snapshot", "status", text(backup), "-o", "json"]).parse().expect("JSON")
}

fn start_on_directory() -> Server {
    start_on(|data| unpack(&folder(), data.parent().expect("a temporary directory")))
}

/// Starts a server on the data directory that `create` writes.
fn start_on(create: impl FnOnce(&Path)) -> Server {
    let mut server = Server::start_open(&[]);
    server.kill();
    fs::remove_dir_all(server.data_dir()).expect("a directory");
    create(&server.data_dir());
    server.restart();
    server
}
