//! Checks that data of earlier versions opens without loss. `old_data/README.md` lists the contents of each folder.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Instant,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use tenure_client::{Client, Get, KeyRange, LeaseId, Login, Notice, Watch, mvccpb::KeyValue};

use crate::harness::{Endpoints, Server, ServerProcess, block_on, done, in_time, program, tenure};

/// Of `root`, in the folders that have users.
const PASSWORD: &str = "fixture";
const BACKUPS: [&str; 2] = ["backup.tenure", "backup.db"];

fn old_data() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/program/crash/old_data")
}

fn folders() -> Vec<PathBuf> {
    let entries = fs::read_dir(old_data()).expect("the test data").map(|entry| entry.expect("a name").path());
    let folders: Vec<_> = entries.filter(|path| path.is_dir()).collect();
    assert!(!folders.is_empty());
    folders
}

/// Creates the directory `data` in `parent`.
fn unpack(folder: &Path, parent: &Path) {
    done(program("tar", &["-xzf", text(&folder.join("data.tar.gz")), "-C", text(parent)]));
}

/// Logs in if the export has users.
fn client_of(server: &mut ServerProcess, rows: &[Value]) -> Client {
    let client = server.must_serve();
    if rows.iter().all(|row| row["kind"] != "user") {
        return client;
    }
    client.with_login(Login::password("root", PASSWORD)).expect("a login")
}

fn run(arguments: &[&str]) -> String {
    done(tenure(arguments))
}

fn text(path: &Path) -> &str {
    path.to_str().expect("text")
}

/// Returns the lines and fields of an export that all versions write. The remaining milliseconds of leases with a TTL
/// are separate, because they depend on the time that has passed.
fn rows(exported: &str) -> (Vec<Value>, Vec<u64>) {
    const TERMS: [&str; 7] = ["kind", "id", "ttl_ms", "parent", "holder", "user", "resource"];
    let mut rows: Vec<Value> = exported.lines().map(|line| line.parse().expect("JSON")).collect();
    rows.retain(|row| row["kind"] != "cluster" && row["kind"] != "end");
    let mut remaining = Vec::new();
    for lease in rows.iter_mut().filter(|row| row["kind"] == "lease") {
        remaining.extend(lease["remaining_ms"].as_u64().filter(|_| lease["ttl_ms"] != 0));
        lease.as_object_mut().expect("an object").retain(|field, _| TERMS.contains(&field.as_str()));
    }
    (rows, remaining)
}

/// Formats a key as `tenure export` does.
fn exported(kv: &KeyValue) -> Value {
    let mut row = json!({
        "kind": "key",
        "key": STANDARD.encode(&kv.key),
        "value": STANDARD.encode(&kv.value),
        "create_revision": kv.create_revision,
        "mod_revision": kv.mod_revision,
        "version": kv.version,
    });
    if kv.lease != 0 {
        row["lease"] = json!(format!("{:016x}", kv.lease));
    }
    row
}

fn keys(rows: &[Value]) -> Vec<Value> {
    rows.iter().filter(|row| row["kind"] == "key").cloned().collect()
}

async fn keys_at(client: &Client, revision: i64) -> Vec<Value> {
    let found = client.get(Get::new(KeyRange::all()).revision(revision)).await.expect("it serves");
    found.kvs.iter().map(exported).collect()
}

/// Reads the keys at the last compaction, and applies all later changes to them.
async fn keys_by_history(client: &Client, compacted: i64, last: i64) -> Vec<Value> {
    let mut keys = keys_at(client, compacted).await;
    let watch = Watch::new(KeyRange::all()).start_revision(compacted + 1);
    let mut watcher = client.watch(watch).await.expect("it serves");
    let mut seen = compacted;
    while seen < last {
        let Notice::Events { events, .. } =
            in_time("an event arrives", watcher.next()).await.expect("all of it is kept")
        else {
            continue;
        };
        for event in events {
            let kv = event.kv.as_ref().expect("an event has a key");
            seen = kv.mod_revision;
            let row = exported(kv);
            keys.retain(|other| other["key"] != row["key"]);
            if kv.version > 0 {
                keys.push(row);
            }
        }
    }
    keys.sort_by_key(|row| STANDARD.decode(row["key"].as_str().expect("text")).expect("base64"));
    keys
}

#[test]
fn data_of_earlier_versions_opens_completely() {
    for folder in folders() {
        let dir = tempfile::tempdir().expect("a directory");
        unpack(&folder, dir.path());
        let data = dir.path().join("data");
        let (expected, remaining) = rows(&fs::read_to_string(folder.join("expected.jsonl")).expect("a file"));
        let is_complete = |data: &Path| {
            let (found, left) = rows(&run(&["export", text(data)]));
            assert_eq!(found, expected, "{}", folder.display());
            left
        };
        assert_eq!(is_complete(&data), remaining, "no time passes for a server that is down");

        let backups = BACKUPS.map(|name| folder.join(name));
        let status: Value =
            serde_json::from_str(&run(&["snapshot", "status", text(&backups[0]), "-o", "json"]))
                .expect("JSON");
        let [saved, compacted] =
            ["revision", "compact_revision"].map(|field| status[field].as_i64().expect("a number"));

        let started = Instant::now();
        let mut server = ServerProcess::spawn(&data, &[]);
        let client = client_of(&mut server, &expected);
        let when_saved = block_on(async {
            let header = client.get(Get::key("none")).await.expect("it serves").header;
            let last = header.expect("a header").revision;
            assert_eq!(keys_at(&client, last).await, keys(&expected));
            assert_eq!(keys_by_history(&client, compacted, last).await, keys(&expected));
            for lease in expected.iter().filter(|row| row["kind"] == "lease") {
                let id = i64::from_str_radix(lease["id"].as_str().expect("text"), 16).expect("an id");
                let attached = client.time_to_live(LeaseId(id), true).await.expect("it lives").keys;
                let expected = expected.iter().filter(|row| row["lease"] == lease["id"]);
                let expected: Vec<_> = expected.map(|row| row["key"].clone()).collect();
                assert_eq!(
                    attached.iter().map(|key| json!(STANDARD.encode(key))).collect::<Vec<_>>(),
                    expected
                );
            }
            keys_at(&client, saved).await
        });
        server.stop();
        let passed = started.elapsed().as_millis() as u64 + 1;
        for (before, after) in remaining.iter().zip(is_complete(&data)) {
            let is_right = after <= *before && after + passed >= *before;
            assert!(is_right, "{before} ms were left of a lease, and {after} ms after {passed} ms");
        }

        for backup in backups {
            let restored = dir.path().join(backup.file_name().expect("a name"));
            run(&["snapshot", "restore", text(&backup), "--data-dir", text(&restored)]);
            let (found, _) = rows(&run(&["export", text(&restored)]));
            assert_eq!(keys(&found), when_saved, "{}", backup.display());
            let leases: Vec<_> = found.iter().filter(|row| row["kind"] == "lease").collect();
            assert_eq!(status["leases"], leases.len(), "{}", backup.display());
            assert!(leases.iter().all(|lease| expected.contains(lease)), "{leases:?}");
            let mut server = ServerProcess::spawn(&restored, &[]);
            let client = client_of(&mut server, &expected);
            assert_eq!(block_on(keys_at(&client, 0)), when_saved, "{}", backup.display());
            server.stop();
        }
    }
}

#[test]
fn exports_of_earlier_versions_are_imported() {
    for folder in folders() {
        let (dir, file) = (tempfile::tempdir().expect("a directory"), folder.join("expected.jsonl"));
        run(&["import", text(&file), "--data-dir", text(dir.path())]);
        let old =
            fs::read_to_string(&file).expect("a file").replace(r#"password":true"#, r#"password":false"#);
        let new = run(&["export", text(dir.path())]);
        assert_eq!(rows(&new).0, rows(&old).0, "{}", folder.display());
        assert_eq!(new.contains(r#""auth_enabled":true"#), old.contains(r#""name":"root""#));
    }
}

#[test]
fn commands_read_what_those_of_format_5_wrote() {
    let folder = old_data().join("format-5");
    let token = fs::read_to_string(folder.join("session-token")).expect("a file");
    let login = format!("--user=root:{PASSWORD}");
    let mut server = Server::start();
    for backup in [None].into_iter().chain(BACKUPS.map(Some)) {
        server.kill();
        let data = server.data_dir();
        fs::remove_dir_all(&data).expect("a directory");
        match backup {
            None => unpack(&folder, data.parent().expect("a temporary directory")),
            Some(name) => {
                drop(run(&["snapshot", "restore", text(&folder.join(name)), "--data-dir", text(&data)]))
            }
        }
        server.restart();
        assert!(server.fails(&["get", "counter"]).1.contains("requires a login"), "{backup:?}");
        for (command, words) in [
            (&["user", "get", "alice"][..], &["dev"][..]),
            (&["session", "get", token.trim()], &["alice", "tea"]),
            (&["config", "get", "shop"], &["log.level", "debug", "lost orders"]),
            (&["config", "get", "shop"], &["log.format", "json", "common"]),
            (&["config", "history", "shop"], &["more orders", "workers"]),
            (&["service", "get", "web"], &["web-1", "healthy", "192.0.2.1:8080"]),
            (&["service", "get", "web"], &["web-2", "maintenance", "new disk"]),
            (&["cron", "ls"], &["report", "Europe/Berlin", "exit code 3"]),
            (&["lock", "who", "locks/invoices"], &["billing@node-1", "active"]),
        ] {
            let shown = server.done(&[command, &[&login]].concat());
            let has_all = |line: &str| words.iter().all(|word| line.contains(word));
            assert!(shown.lines().any(has_all), "{backup:?}: {command:?} lacks {words:?}:\n{shown}");
        }
    }
}
