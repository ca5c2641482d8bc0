//! Tests that the audit log has each change of a client, or marks the gap.

use std::fs;

use serde_json::{Value, json};

use super::{Log, op};
use crate::harness::{
    APP, Cluster, Endpoints, MEMBER, Request, Server, ServerProcess, Signal, done, free_port, send_signal,
    tenure,
};

/// A request to the JSON gateway.
fn call(server: &Server, path: &str, body: Value) -> Request {
    Request::new(server.endpoint.trim_start_matches("http://"), "POST", path).json(&body)
}

fn hex(id: i64) -> String {
    format!("{id:016x}")
}

#[test]
fn only_renewals_that_change_a_ttl_have_a_line() {
    let log = Log::new();
    let server = Server::start_open(&[&log.flag()]);
    let secret = "only-the-holder-knows-this";
    let leases = json!([
        {"id": 1, "ttl_ms": 600_000},
        {"id": 2, "ttl_ms": 900_000},
        {"id": 3, "ttl_ms": 600_000, "holder_only": true, "secret": secret},
    ]);
    call(&server, "/tenure/v1/leases/grant", json!({"leases": leases})).send().ok();
    for ttl_ms in [0, 900_000, 900_000] {
        let request = json!({"ids": [1, 2, 3, 4], "ttl_ms": ttl_ms, "secret": secret});
        call(&server, "/tenure/v1/leases/keepalive", request).send().ok();
    }
    call(&server, "/v3/lease/revoke", json!({"ID": 1})).send().ok();
    log.find(json!({"method": "Lease/LeaseRevoke"}));
    let lines = log.lines().into_iter().filter(|line| line["method"] == "Leases/KeepAlive");
    let changes: Vec<_> = lines.map(|line| json!([line["leases"], line["ttl_ms"], line["result"]])).collect();
    assert_eq!(changes, [3, 1].map(|id| json!([[hex(id)], 900_000, "OK"])));
    let counted = call(&server, "/tenure/v1/leases/list", json!({"counts": true})).send().json();
    assert_eq!(counted["totals"]["renewed"], "9");
}

#[test]
fn a_certificate_is_named_without_users() {
    let log = Log::new();
    let url = format!("https://127.0.0.1:{}", free_port());
    let flags = [MEMBER.flags("--"), vec![log.flag(), format!("--listen-client-urls={url}")]].concat();
    let server = ServerProcess::spawn_as(tenure(&[]), &log.0.path().join("data"), &flags);
    server.wait_for("ready to serve");
    let mut put = tenure(&["--endpoints", &url, "put", "k", "v"]);
    put.envs(APP.variables());
    done(put);
    log.find(json!({"method": "KV/Put", "user": null, "certificate": "app"}));
}

#[test]
fn each_write_of_a_lock_call_has_a_line() {
    let log = Log::new();
    let server = Server::start_open(&[&log.flag()]);
    // The name is `job`.
    let lock = |lease: i64| call(&server, "/v3/lock/lock", json!({"name": "am9i", "lease": lease}));
    let queue = |lease: i64| {
        call(&server, "/v3/lease/grant", json!({"ID": lease, "TTL": 600})).send().ok();
        let waiting = lock(lease).start();
        let line =
            log.find(json!({"change": "join the queue", "keys": [op("put", &format!("job/{lease}"))]}));
        (waiting, line["revision"].clone())
    };
    let held = lock(0).send().json();
    drop(queue(1));
    log.find(json!({"change": "leave the queue", "keys": [op("delete", "job/1")], "result": "OK"}));

    let (_second, token) = queue(2);
    let request = json!({"resource": "am9i", "lease": 2, "token": token, "reason_lease": 1});
    call(&server, "/tenure/v1/leases/break", request).send().ok();
    let notice = &log.find(json!({"method": "Leases/Break"}))["keys"][1];
    assert!(notice["op"] == "put" && notice["key"].to_string().contains("broken"), "{notice}");

    let _waiting = [queue(3), queue(4)];
    call(&server, "/v3/lock/unlock", json!({"key": held["key"]})).send().ok();
    log.find(json!({"method": "Lock/Unlock", "change": "revoke the lease", "result": "OK"}));
    send_signal(server.process().id(), Signal::TERM);
    assert_ne!(log.find(json!({"change": null, "keys": [op("put", "job/4")]}))["result"], "OK");
}

#[test]
fn a_start_marks_a_gap_unless_the_last_run_was_logged_to_its_end() {
    let log = Log::new();
    let flag = log.flag();
    let mut cluster = Cluster::start(1, &[]);
    // Each run begins with a rotation.
    let gaps_of_run = |cluster: &mut Cluster, flags: &[&str]| {
        let _ = fs::remove_file(log.path());
        cluster.restart_with(0, flags);
        cluster.done(&["put", "k", "v"]);
        log.find(json!({"method": "KV/Put"}));
        log.lines().iter().filter_map(|line| line.get("gap").cloned()).collect::<Vec<_>>()
    };
    cluster.stop(0);
    assert_eq!(gaps_of_run(&mut cluster, &[&flag]), ["not_recorded"]);
    cluster.kill(0);
    assert_eq!(gaps_of_run(&mut cluster, &[&flag]), ["crash"]);
    cluster.stop(0);
    assert_eq!(gaps_of_run(&mut cluster, &[&flag]), [""; 0]);
    cluster.stop(0);
    cluster.restart(0);
    cluster.stop(0);
    assert_eq!(gaps_of_run(&mut cluster, &[&flag]), ["not_recorded"]);
    cluster.stop(0);
    assert_eq!(gaps_of_run(&mut cluster, &[&flag, "--audit-prefixes=k"]), ["settings_changed"]);
}

#[test]
fn a_mark_does_not_continue_a_torn_line() {
    let log = Log::new();
    let mut server = log.server(&[]);
    server.kill();
    // Only the line break is missing, so that the test can parse the line.
    fs::write(log.path(), "{}").expect("a file");
    server.restart();
    assert_eq!(log.find(json!({"gap": "crash"})).get("dropped"), Some(&Value::Null));
    server.replace(&[]);
    log.find(json!({"gap": "not_recorded"}));
}

#[test]
fn a_crash_is_also_marked_in_a_pipe() {
    let mut server = Server::start_with(&["--audit-log=stderr"]);
    server.restart();
    server.process().wait_for(r#""gap":"crash""#);
}

#[test]
#[cfg(target_os = "linux")]
fn lines_that_a_full_disk_has_cost_at_a_stop_are_marked_at_the_next_start() {
    let log = Log::new();
    std::os::unix::fs::symlink("/dev/full", log.path()).expect("a link");
    let mut cluster = Cluster::start(1, &[&log.flag()]);
    cluster.done(&["put", "k", "v"]);
    cluster.stop(0);
    cluster.restart(0);
    cluster.wait_for(0, "the audit log drops lines");
    fs::remove_file(log.path()).expect("it exists");
    log.find(json!({"gap": "crash"}));
}
