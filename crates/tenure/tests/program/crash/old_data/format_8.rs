//! Checks that commands and the agent understand the features that the folder `format-8` adds.

use std::{fs, path::PathBuf};

use serde_json::{Value, json};

use super::{
    PASSWORD, assert_keeps_every_field, extract, old_data, on_each_store, run, shows, text, token, unpack,
};
use crate::harness::{Endpoints, Request, Server, done, free_address, require_programs, wait_for};

const TIMED_SESSION: &str = "392fb804-4fdd-9d23-32ea-e9b889efcf4f";
const ENDLESS_SESSION: &str = "3db752ab-7979-caa0-8e4b-9af2948fbef8";
const CHECKED_SESSION: &str = "5b7f7f0f-aad9-1559-cdb0-ef91990c901b";

#[test]
fn the_directory_and_the_export_keep_every_field() {
    require_programs!("tar", "gzip");
    assert_keeps_every_field(&folder(), "expected.jsonl");
}

#[test]
fn commands_read_the_directory_and_the_backups() {
    require_programs!("tar", "gzip");
    let session = token(&folder().join("django-token"));
    on_each_store(&folder(), |server, backup| {
        shows(server, &["session", "get", "--no-namespace", &session], &[r#""_auth_user_id":"7""#, "茶"]);
        shows(server, &["cache", "ls"], &["flags/"]);
        shows(server, &["config", "get", "shop"], &["workers", "4"]);
        shows(server, &["lock", "ls"], &["locks/vault-1", "keeper-1"]);
        shows(server, &["lease", "ls"], &["00b1", "pending", "stuck-1"]);
        assert_needs_secret(server, "0xa1", "fixture-secret-number-1");
        if backup.is_none() {
            assert_has_later_writes(server);
            assert_has_ended_leases(server);
        }
    });
}

/// These writes are newer than the backups.
fn assert_has_later_writes(server: &Server) {
    shows(server, &["cache", "ls"], &["/sessions/"]);
    shows(server, &["lock", "history", "locks/stuck-2"], &["stuck-2", "broken by root: hangs 2"]);
    assert_needs_secret(server, "0xa2", "fixture-secret-number-2");
    // The lease of the open cache expires seconds after the start.
    wait_for("the cache has expired", || {
        server.done(&["lease", "ls", "--ended", &as_root()]).contains("00000000000000e2")
    });
}

fn assert_has_ended_leases(server: &Server) {
    for lease in [
        ["00c1", "locks/done", "finished"],
        ["00c2", "locks/done", "finished"],
        ["00d1", "revoked", "replaced"],
        ["00d2", "revoked", "replaced"],
        ["3e73c269fd69027b", "expired", "ann: test 1"],
        ["2ec4fc4056a7926e", "expired", "ann: test 2"],
    ] {
        shows(server, &["lease", "ls", "--ended"], &lease);
    }
}

fn assert_needs_secret(server: &Server, lease: &str, secret: &str) {
    let renew = ["lease", "keepalive", lease, "--once", &as_root()];
    assert!(server.fails(&renew).1.contains("holder-only"), "{lease}");
    done(server.command(&renew).env("TENURE_LEASE_SECRET", secret));
}

#[test]
fn an_agent_continues_with_its_directory() {
    require_programs!("tar", "gzip");
    let server = start_server();
    let dir = tempfile::tempdir().expect("a directory");
    extract(&folder().join("agent.tar.gz"), dir.path());
    let state = dir.path().join("agent/state");
    let services = dir.path().join("agent/services.hcl");
    let roles = ["admin", "app", "kv", "read", "sessions"];
    let tokens = roles.map(|role| token(&state.join("tokens").join(role)));

    let address = free_address();
    let flags = ["agent", "--listen", &address, "--dns=0", "--address=192.0.2.7", "--ttl=8760h", &as_root()];
    // With another grace period, its instances would move to new leases.
    let flags = [&flags[..], &["--grace=30s"]].concat();
    let files = ["--state-dir", text(&state), "--services", text(&services)];
    let agent = server.spawn(&[&flags[..], &files].concat());
    agent.stderr.wait_for("the agent is listening");
    let get_as =
        |token: &str, path: &str| Request::new(&address, "GET", path).header("Tenure-Token", token).send();
    let get = |path: &str| get_as(&tokens[0], path);
    wait_for("the agent is healthy", || get("/health").status == 200);

    for (role, token) in roles.iter().zip(&tokens) {
        assert_eq!(get_as(token, "/api/v1/agent").json()["role"], *role);
    }
    for instance in [["136fe44b71dd72b4", "web/"], ["3f2ff64a2c2dd984", "mail/"], ["5c5d525f0278684a", "db/"]]
    {
        shows(&server, &["lease", "ls"], &instance);
    }
    assert_eq!(get("/v1/agent/service/pg/1").json()["Port"], 5432);
    assert_eq!(get("/v1/catalog/node/node-1").json()["Node"]["Node"], "node-1");
    assert_checks(&get("/v1/agent/checks").json());
    assert_sessions(&get("/v1/session/list").json());
    assert_keys(&get("/v1/kv/app/?recurse").json());
    assert_eq!(
        select(&get("/api/v1/config/shop/expired").json(), &["item", "by"]),
        json!([["workers", "ann: test 2"], ["workers", "ann: test 1"]])
    );
}

fn assert_checks(checks: &Value) {
    let checks: Value = checks.as_object().expect("an object").values().cloned().collect();
    assert_eq!(
        select(&checks, &["CheckID", "ServiceID", "Status", "Output"]),
        json!([
            ["disk", "", "passing", "roomy"],
            ["lag", "pg/1", "critical", "behind"],
            ["queue", "web-1", "warning", "long"],
            ["service:web-1:1", "web-1", "passing", ""],
            ["spool", "mail", "passing", ""],
        ])
    );
}

fn assert_sessions(sessions: &Value) {
    assert_eq!(
        select(sessions, &["ID", "TTL", "Behavior", "NodeChecks"]),
        json!([
            [TIMED_SESSION, "24h", "release", []],
            [ENDLESS_SESSION, "", "release", []],
            [CHECKED_SESSION, "", "delete", ["serfHealth", "disk"]],
        ])
    );
}

fn assert_keys(keys: &Value) {
    assert_eq!(
        select(keys, &["Key", "Value", "Flags", "LockIndex", "Session"]),
        json!([
            ["app/empty/", null, 0, 0, null],
            ["app/ephemeral", "aGVyZQ==", 0, 1, CHECKED_SESSION],
            ["app/flagged", "6Iy2", u64::MAX, 0, null],
            ["app/greeting", "aGVsbG8=", 0, 0, null],
            ["app/leader", "c2Vjb25k", 0, 2, TIMED_SESSION],
        ])
    );
}

#[test]
fn rotated_backups_are_restored_and_their_rotation_continues() {
    require_programs!("tar", "gzip");
    let dir = tempfile::tempdir().expect("a directory");
    extract(&folder().join("rotated.tar.gz"), dir.path());
    let rotated = dir.path().join("rotated");
    let backups =
        ["233338", "233352", "233437"].map(|time| rotated.join(format!("tenure_20261229T{time}Z.backup")));
    for (backup, key_count) in backups.iter().zip([3, 5, 26]) {
        let restored = dir.path().join(backup.file_name().expect("a name"));
        run(&["snapshot", "restore", text(backup), "--data-dir", text(&restored)]);
        assert_eq!(run(&["export", text(&restored)]).matches(r#""kind":"key""#).count(), key_count);
    }

    start_server().done(&[
        "snapshot",
        "rotate",
        text(&rotated),
        "--keep=2",
        "--hours=0",
        "--days=0",
        "--weeks=0",
        &as_root(),
    ]);
    assert_eq!(backups.map(|backup| backup.exists()), [false, false, true]);
}

fn folder() -> PathBuf {
    old_data().join("format-8")
}

/// Starts a server on the old data directory.
fn start_server() -> Server {
    let mut server = Server::start_durable(&[]);
    server.kill();
    let data = server.data_dir();
    fs::remove_dir_all(&data).expect("a directory");
    unpack(&folder(), data.parent().expect("a temporary directory"));
    server.restart();
    server
}

fn as_root() -> String {
    format!("--user=root:{PASSWORD}")
}

/// Returns a row with these fields for each object of an array.
fn select(objects: &Value, fields: &[&str]) -> Value {
    let row = |object: &Value| fields.iter().map(|field| object[field].clone()).collect::<Value>();
    objects.as_array().expect("an array").iter().map(row).collect()
}
