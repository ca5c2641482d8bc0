//! Checks that data of earlier versions opens without loss. `old_data/README.md` lists the contents of each folder.

mod format_11;
mod format_8;

use std::{
    fs,
    path::{Path, PathBuf},
    time::Instant,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use tenure_client::{
    Client, Get, KeyRange, LeaseId, Login, Notice, Watch, leases::ListRequest, mvccpb::KeyValue,
};

use crate::harness::{
    Endpoints, Request, Server, ServerProcess, block_on, done, free_address, in_time, program,
    require_programs, tenure, wait_for,
};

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
    extract(&folder.join("data.tar.gz"), parent);
}

fn extract(archive: &Path, parent: &Path) {
    done(program("tar", &["-xzf", text(archive), "-C", text(parent)]));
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
    // A store that was never compacted reports -1, and begins at revision 1.
    let compacted = compacted.max(1);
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
    require_programs!("tar", "gzip");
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
        let (when_saved, ended) = block_on(async {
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
            let ended = client.list_leases(ListRequest { ended: true, ..ListRequest::default() }).await;
            (keys_at(&client, saved).await, ended.expect("it serves").leases)
        });
        let has_ended = |row: &Value| ended.iter().any(|lease| row["id"] == format!("{:016x}", lease.id));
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
            assert!(leases.iter().all(|lease| expected.contains(lease) || has_ended(lease)), "{leases:?}");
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

/// Calls `check` with a server on the data directory, and then with one on each backup.
fn on_each_store(folder: &Path, check: impl Fn(&Server, Option<&str>)) {
    let mut server = Server::start_durable(&[]);
    for backup in [None].into_iter().chain(BACKUPS.map(Some)) {
        server.kill();
        let data = server.data_dir();
        fs::remove_dir_all(&data).expect("a directory");
        match backup {
            None => unpack(folder, data.parent().expect("a temporary directory")),
            Some(name) => {
                drop(run(&["snapshot", "restore", text(&folder.join(name)), "--data-dir", text(&data)]))
            }
        }
        server.restart();
        assert!(server.fails(&["get", "counter"]).1.contains("requires a login"), "{backup:?}");
        check(&server, backup);
    }
}

/// Asserts that a command of `root` prints a line with all these words.
fn shows(server: &Server, command: &[&str], words: &[&str]) {
    let shown = server.done(&[&[format!("--user=root:{PASSWORD}").as_str()], command].concat());
    let has_all = |line: &str| words.iter().all(|word| line.contains(word));
    assert!(shown.lines().any(has_all), "{command:?} lacks {words:?}:\n{shown}");
}

fn token(file: &Path) -> String {
    fs::read_to_string(file).expect("a file").trim().to_owned()
}

#[test]
fn commands_read_what_those_of_formats_5_and_6_wrote() {
    require_programs!("tar", "gzip");
    for (name, maintained) in [("format-5", ["web", "web-2"]), ("format-6", ["db", "db-3"])] {
        let folder = old_data().join(name);
        let session = token(&folder.join("session-token"));
        on_each_store(&folder, |server, backup| {
            eprintln!("{name}, from {backup:?}");
            shows(server, &["user", "get", "alice"], &["dev"]);
            shows(server, &["session", "get", "--no-namespace", &session], &["alice", "tea"]);
            shows(server, &["config", "get", "shop"], &["log.level", "debug", "lost orders"]);
            shows(server, &["config", "get", "shop"], &["log.format", "json", "common"]);
            shows(server, &["config", "history", "shop"], &["more orders", "workers"]);
            shows(server, &["service", "get", "web"], &["web-1", "healthy", "192.0.2.1:8080"]);
            shows(server, &["service", "get", maintained[0]], &[maintained[1], "maintenance", "new disk"]);
            shows(server, &["cron", "ls"], &["report", "Europe/Berlin", "exit code 3"]);
            shows(server, &["lock", "who", "locks/invoices"], &["billing@node-1", "active"]);
            if name == "format-6" {
                has_the_additions_of_format_6(server);
                if backup.is_none() {
                    has_what_only_the_directory_of_format_6_has(server, &folder);
                }
            }
        });
    }
}

fn has_the_additions_of_format_6(server: &Server) {
    shows(server, &["config", "get", "shop"], &["banner", "sale", "winter sale"]);
    shows(server, &["lease", "get", "0xd1"], &["reserved", "for alice"]);
    shows(server, &["lease", "get", "0xc2"], &["state", "late"]);
    for holders in [
        ["leaders/mailer", "mailer-1"],
        ["locks/etcd", "4c0d359250aa2b5f"],
        ["locks/nightly", "first"],
        ["locks/payroll", "alice@node-1"],
        ["locks/prices", "reader-1 and 1 more"],
        ["locks/tapes", "tape-1 and 1 more"],
    ] {
        shows(server, &["lock", "ls"], &holders);
    }
}

/// Backups have neither logins nor ended leases.
fn has_what_only_the_directory_of_format_6_has(server: &Server, folder: &Path) {
    let login = format!("--auth-jwt-token={}", token(&folder.join("login-token")));
    assert_eq!(server.done(&["get", "app/note", "--value-only", &login]).trim(), "hello");
    assert!(server.fails(&["get", "last", &login]).1.contains("permission denied"));
    shows(server, &["lease", "ls", "--ended"], &["00e2", "revoked", "leaver", "machine replaced"]);
    shows(server, &["lease", "ls", "--ended"], &["00e1", "expired", "sleeper"]);

    let dir = tempfile::tempdir().expect("a directory");
    extract(&folder.join("agent.tar.gz"), dir.path());
    let (state, services) = (dir.path().join("agent/state"), dir.path().join("agent/services.yaml"));
    let [admin, app, read, sessions] =
        ["admin", "app", "read", "sessions"].map(|role| (role, token(&state.join("tokens").join(role))));
    let (address, root) = (free_address(), format!("--user=root:{PASSWORD}"));
    let files = ["--state-dir", text(&state), "--services", text(&services)];
    let flags = [
        "agent",
        "--listen",
        &address,
        "--dns=0",
        "--address=192.0.2.7",
        "--ttl=8760h",
        "--grace=30s",
        &root,
    ];
    let agent = server.spawn(&[&flags[..], &files].concat());
    agent.stderr.wait_for("the agent is listening");
    let get =
        |path: &str, token: &str| Request::new(&address, "GET", path).header("Tenure-Token", token).send();
    wait_for("the agent is healthy", || get("/health", &admin.1).status == 200);
    for (role, token) in [&admin, &app, &read, &sessions] {
        assert_eq!(get("/api/v1/agent", token).json()["role"], *role);
    }
    let checks = get("/v1/agent/checks", &admin.1).json();
    assert_eq!(checks.as_object().expect("an object").len(), 5);
    for (id, status, output) in [
        ("_service_maintenance:db-3", "critical", ""),
        ("disk", "passing", ""),
        ("lag", "warning", "behind"),
        ("service:db-2", "critical", "down"),
        ("service:web-2", "passing", ""),
    ] {
        let check = &checks[id];
        assert_eq!([&check["Node"], &check["Status"], &check["Output"]], ["node-1", status, output], "{id}");
    }
    for (id, status, lease) in [
        ("db-1", "warning", "2171b16532a4b962"),
        ("db-2", "critical", "595a3556242f51b3"),
        ("db-3", "maintenance", "6921dbfdc159fbac"),
        ("mail", "passing", "19c1099d9ac63a67"),
        ("web-2", "passing", "7c0afcbbcefcf00c"),
    ] {
        assert_eq!(
            get(&format!("/v1/agent/health/service/id/{id}?format=text"), &admin.1).text(),
            status,
            "{id}"
        );
        shows(server, &["lease", "ls"], &[lease, "active", &format!("/{id}@node-1")]);
    }
    let web = get("/v1/agent/service/web-2", &admin.1).json();
    assert_eq!([&web["Weights"]["Passing"], &web["TaggedAddresses"]["wan"]["Port"]], [3, 80]);
    shows(
        server,
        &["session", "get", "--no-namespace", "--", &token(&folder.join("session-token"))],
        &["alice"],
    );
    assert_eq!(get("/api/v1/sessions?user=alice", &admin.1).json()[0]["user"], "alice");
}

#[test]
fn the_directory_and_the_export_of_format_6_keep_every_field() {
    require_programs!("tar", "gzip");
    assert_keeps_every_field(&old_data().join("format-6"), "export.jsonl");
}

/// Checks the data directory, and an import of the export. [`rows`] has only the fields of all versions.
fn assert_keeps_every_field(folder: &Path, export: &str) {
    let dir = tempfile::tempdir().expect("a directory");
    let file = folder.join(export);
    let imported = dir.path().join("imported");
    unpack(folder, dir.path());
    run(&["import", text(&file), "--data-dir", text(&imported)]);
    let old = fs::read_to_string(&file).expect("a file");
    let without_passwords = old.replace(r#"password":true"#, r#"password":false"#);
    for (data, old) in [(dir.path().join("data"), old), (imported, without_passwords)] {
        let new = run(&["export", text(&data)]);
        assert_eq!(new.lines().count(), old.lines().count());
        for (old, new) in old.lines().zip(new.lines()) {
            let [old, new]: [Value; 2] = [old, new].map(|line| line.parse().expect("JSON"));
            for (field, value) in old.as_object().expect("an object") {
                assert_eq!(new[field], *value, "{field} of {old} in {}", data.display());
            }
        }
    }
}
