//! Consul's sessions, and the keys that they hold.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

use serde_json::{Value, json};

use super::kv::{entry, names, put, txn};
use crate::harness::{Agent, Endpoints, Server, wait_for};

#[track_caller]
fn create(agent: &Agent, terms: Value) -> String {
    agent.put("/v1/session/create", terms).json()["ID"].as_str().expect("an ID").to_owned()
}

#[track_caller]
fn acquire(agent: &Agent, key: &str, session: &str) -> bool {
    put(agent, &format!("{key}?acquire={session}"), session)
}

#[track_caller]
fn destroy(agent: &Agent, session: &str) {
    assert_eq!(agent.put(&format!("/v1/session/destroy/{session}"), json!({})).json(), true);
}

#[track_caller]
fn exists(agent: &Agent, session: &str) -> bool {
    agent.get(&format!("/v1/session/info/{session}")).json() != json!([])
}

fn lease(session: &str) -> String {
    session.replace('-', "")[..16].to_owned()
}

#[test]
fn a_session_is_a_lease_with_twice_its_ttl() {
    let server = Server::start();
    let (one, other) = (Agent::start(&server, &[]), Agent::start(&server, &["--node=b"]));
    let listed = other.block("/v1/session/node/A");
    let id = create(&one, json!({"name": "billing", "ttl": "300.0s", "lockdelay": 5}));
    let sessions = listed.reply().json();
    let index = &sessions[0]["CreateIndex"];
    let expected = json!([{
        "ID": id, "Name": "billing", "Node": "a", "LockDelay": 5_000_000_000u64, "Behavior": "release", "TTL": "300.0s",
        "NodeChecks": ["serfHealth"], "ServiceChecks": null, "CreateIndex": index, "ModifyIndex": index,
    }]);
    assert_eq!(sessions, expected);
    assert_eq!(other.put(&format!("/v1/session/renew/{id}"), json!({})).json(), expected);
    assert_eq!(
        (one.get("/v1/session/list").json(), one.get("/v1/session/node/b").json()),
        (expected, json!([]))
    );
    let leases = server.json(&["lease", "ls", "--holder=consul session on a: billing"]);
    assert_eq!((&leases[0]["id"], &leases[0]["ttl_ms"]), (&json!(lease(&id)), &json!(600_000)));

    // An ID with the same lease is not the session.
    destroy(&other, &format!("{}000000000000", &id[..24]));
    assert!(exists(&one, &id));
    (0..2).for_each(|_| destroy(&other, &id));
    other.put(&format!("/v1/session/renew/{id}"), json!({})).fails(404, "not found");
    one.request("PUT", &format!("/v1/kv/k?acquire={id}")).send().fails(500, "invalid session");
    assert!(server.done(&["lease", "explain", &lease(&id)]).contains("the session was destroyed"));
}

#[test]
fn wrong_sessions_get_consuls_errors() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    for (terms, status, text) in [
        (json!({"TTL": "9s"}), 500, "Invalid Session TTL '9000000000', must be between [10s=24h0m0s]"),
        (json!({"TTL": "25h"}), 500, "Invalid Session TTL"),
        (json!({"TTL": "soon"}), 500, "Session TTL 'soon' invalid"),
        (json!({"Behavior": "keep"}), 500, "Invalid Behavior setting 'keep'"),
        (json!({"Node": "elsewhere"}), 500, "Missing node registration"),
        (json!({"Checks": ["disk"]}), 500, "Missing check 'disk' registration"),
        (json!({"LockDelay": -1}), 400, "field LockDelay"),
        (json!({"LockDealy": "1s"}), 400, "did you mean LockDelay?"),
    ] {
        agent.put("/v1/session/create", terms).fails(status, text);
    }
    agent.get("/v1/session/info/abc").fails(500, "UUID must be 36 characters");
    assert_eq!(agent.get("/v1/session/list").json(), json!([]));
    create(&agent, json!({"Name": "ü".repeat(1000), "TTL": "0s", "Checks": []}));
}

#[test]
fn only_one_session_holds_a_key() {
    let server = Server::start();
    let agents = [Agent::start(&server, &[]), Agent::start(&server, &["--node=b"])];
    let is_held = AtomicBool::new(false);
    thread::scope(|scope| {
        for (agent, is_held) in agents.iter().cycle().take(6).map(|agent| (agent, &is_held)) {
            scope.spawn(move || {
                let id = create(agent, json!({}));
                for _ in 0..5 {
                    wait_for("it gets the lock", || acquire(agent, "k", &id));
                    assert!(!is_held.swap(true, Ordering::SeqCst));
                    assert!(acquire(agent, "k", &id) && entry(agent, "k")["Session"] == id);
                    is_held.store(false, Ordering::SeqCst);
                    assert!(put(agent, &format!("k?release={id}"), ""));
                    assert!(!put(agent, &format!("k?release={id}"), ""));
                }
            });
        }
    });
    assert_eq!(entry(&agents[0], "k")["LockIndex"], 30);
    assert_eq!(server.json(&["get", "--prefix", "/consul/lock-delays/"])["count"], 0);
}

#[test]
fn the_end_of_a_session_releases_or_deletes_its_keys() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    let ids = ["release", "delete"].map(|behavior| {
        let id = create(&agent, json!({"Behavior": behavior, "LockDelay": 0}));
        assert!(acquire(&agent, behavior, &id) && acquire(&agent, &format!("{behavior}d"), &id));
        assert!(put(&agent, &format!("{behavior}d?release={id}"), "stays"));
        assert!(put(&agent, &format!("{behavior}?flags=7"), "locks are advisory"));
        id
    });
    let (held, waiting) =
        (entry(&agent, "release"), ["release", "delete"].map(|key| agent.block(&format!("/v1/kv/{key}"))));
    let check = || txn(&agent, [json!({"Verb": "check-session", "Key": "release", "Session": ids[0]})]);
    check().ok();
    for id in &ids {
        assert!(put(&agent, "other", id));
        server.done(&["lease", "revoke", &lease(id)]);
    }
    let [released, deleted] = waiting.map(|query| query.reply());
    let (index, released) = (released.index(), released.json()[0].clone());
    assert_eq!(
        (&released["Value"], &released["Flags"], released.get("Session")),
        (&held["Value"], &json!(7), None)
    );
    assert!(Some(index) > held["ModifyIndex"].as_u64() && deleted.status == 404);
    check().fails(409, "failed session check");
    assert_eq!(agent.get("/v1/kv/deleted?raw").text(), "stays");

    let waiting = agent.block("/v1/kv/release?raw");
    assert!(!put(&agent, &format!("release?cas={}", held["ModifyIndex"]), "old"));
    assert!(put(&agent, &format!("release?cas={index}"), "new"));
    assert_eq!(waiting.reply().text(), "new");
    assert!(acquire(&agent, "delete", &create(&agent, json!({}))));
}

#[test]
fn the_deletion_of_a_prefix_neither_ends_nor_starts_a_lock_delay() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    let [ended, live, next] = [(); 3].map(|()| create(&agent, json!({"LockDelay": "1m"})));
    assert!(acquire(&agent, "a/due", &ended) && acquire(&agent, "a/running", &ended));
    assert!(acquire(&agent, "a/held", &live));
    destroy(&agent, &ended);
    assert!(!acquire(&agent, "a/running", &next));
    agent.delete("/v1/kv/a/?recurse").ok();
    assert_eq!(["a/due", "a/running", "a/held"].map(|key| acquire(&agent, key, &next)), [false, false, true]);
}

#[test]
fn a_transaction_can_use_the_keys_of_as_many_sessions_as_it_has_operations() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    let sessions: Vec<_> = (0..64).map(|_| create(&agent, json!({}))).collect();
    let all = |verb| {
        sessions.iter().map(move |id| json!({"Verb": verb, "Key": id, "Session": id, "Value": "eA=="}))
    };
    txn(&agent, all("lock")).ok();
    txn(
        &agent,
        all("lock")
            .map(|lock| json!({"Flags": 1, "Verb": "lock", "Key": lock["Key"], "Session": lock["Key"]})),
    )
    .ok();
    txn(&agent, all("unlock")).ok();
}

#[test]
fn the_largest_transactions_with_deleted_trees_fit_into_a_request() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    let session = create(&agent, json!({}));
    for tree_count in [1, 32] {
        assert!(put(&agent, "k-old", "x"));
        let trees = (1..=tree_count).map(|len| json!({"Verb": "delete-tree", "Key": "k".repeat(len)}));
        let (key, value) = (|n| format!("{n:k>2048}"), "eHh4".repeat(1450));
        let lock = |n| json!({"Verb": "lock", "Key": key(n), "Session": session, "Value": value});
        txn(&agent, trees.chain((tree_count..64).map(lock))).ok();
        assert_eq!(names(&agent, "k?"), json!((tree_count..64).map(key).collect::<BTreeSet<_>>()));
    }
}
