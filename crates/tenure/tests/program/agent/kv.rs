//! Consul's KV store: keys, lists, blocking queries and transactions.

use std::thread;

use serde_json::{Value, json};

use crate::harness::{Agent, Endpoints, Reply, Server};

/// Whether the write has taken effect.
#[track_caller]
pub(super) fn put(agent: &Agent, path: &str, value: &str) -> bool {
    agent.request("PUT", &format!("/v1/kv/{path}")).body(value).send().json() == true
}

#[track_caller]
pub(super) fn entry(agent: &Agent, key: &str) -> Value {
    agent.get(&format!("/v1/kv/{key}")).json()[0].clone()
}

/// The query has a prefix and a `?`.
#[track_caller]
pub(super) fn names(agent: &Agent, query: &str) -> Value {
    let reply = agent.get(&format!("/v1/kv/{query}&keys"));
    if reply.status == 404 { json!([]) } else { reply.json() }
}

pub(super) fn txn(agent: &Agent, operations: impl IntoIterator<Item = Value>) -> Reply {
    agent.put("/v1/txn", operations.into_iter().map(|operation| json!({"KV": operation})).collect())
}

#[test]
fn keys_are_keys_of_the_cluster_with_its_revisions() {
    let server = Server::start();
    let (one, other) = (Agent::start(&server, &[]), Agent::start(&server, &["--node=b"]));
    assert!(put(&one, "app/gr%C3%BC%C3%9Fe%20%3F", "hello"));
    let stored = &server.json(&["get", "/consul/kv/app/grüße ?"])["kvs"][0];
    let revision = &stored["mod_revision"];
    let expected = json!({
        "Key": "app/grüße ?", "Value": "aGVsbG8=", "Flags": 0, "LockIndex": 0, "CreateIndex": revision, "ModifyIndex": revision,
    });
    assert_eq!((entry(&other, "app/gr%C3%BC%C3%9Fe%20%3F"), &stored["value"]), (expected, &json!("hello")));

    server.done(&["put", "/consul/kv/k", "from the cluster"]);
    assert_eq!(one.get("/v1/kv/k?raw").text(), "from the cluster");
    for flags in [u64::MAX, 0] {
        assert!(put(&one, &format!("k?flags={flags}"), ""));
        let written = entry(&other, "k");
        assert_eq!((&written["Flags"], &written["Value"]), (&json!(flags), &Value::Null));
        assert!(put(&other, &format!("k?flags={flags}"), ""));
        assert_eq!(entry(&one, "k"), written, "the same value keeps its index");
        assert_eq!(one.get("/v1/kv/k?stale").index(), written["ModifyIndex"]);
    }
}

#[test]
fn cas_loses_no_update() {
    let server = Server::start();
    let agents = [Agent::start(&server, &[]), Agent::start(&server, &["--node=b"])];
    let agent = &agents[0];
    assert!(!put(agent, "n?cas=1", "0") && put(agent, "n?cas=0", "0") && !put(agent, "n?cas=0", "1"));
    let increment = |agent: &Agent| loop {
        let old = agent.get("/v1/kv/n?raw");
        let new = old.text().parse::<u32>().expect("a number") + 1;
        if put(agent, &format!("n?cas={}", old.index()), &new.to_string()) {
            return;
        }
    };
    thread::scope(|scope| {
        for (at, agent) in agents.iter().cycle().take(8).enumerate() {
            scope.spawn(move || {
                for round in 0..5 {
                    increment(agent);
                    // These share requests to the cluster.
                    assert!(
                        put(agent, "same", &format!("{at}"))
                            && put(agent, &format!("own/{at}"), &round.to_string())
                    );
                    assert_eq!(agent.get(&format!("/v1/kv/own/{at}?raw")).text(), round.to_string());
                }
            });
        }
    });
    let last = agent.get("/v1/kv/n?raw");
    assert_eq!(last.text(), "40");
    let delete = |index: u64| agent.delete(&format!("/v1/kv/n?cas={index}")).json();
    assert_eq!([0, last.index() - 1, last.index(), 1].map(delete), [false, false, true, true]);
}

#[test]
fn a_prefix_is_plain_text() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    for key in ["a", "a,b/c", "a/", "a/b", "a/c/d", "a/c/e", "ab", "b"] {
        assert!(put(&agent, &format!("{key}?flags=1"), key));
    }
    assert_eq!(names(&agent, "a?"), json!(["a", "a,b/c", "a/", "a/b", "a/c/d", "a/c/e", "ab"]));
    assert_eq!(names(&agent, "?separator=/"), json!(["a", "a,b/", "a/", "ab", "b"]));
    assert_eq!(names(&agent, "a/?separator=/"), json!(["a/", "a/b", "a/c/"]));
    assert_eq!(
        agent.get("/v1/kv/a/c?recurse").json(),
        json!([entry(&agent, "a/c/d"), entry(&agent, "a/c/e")])
    );
    assert_eq!(agent.delete("/v1/kv/a").json(), true);
    assert_eq!(agent.delete("/v1/kv/a/?recurse").json(), true);
    assert_eq!(names(&agent, "?"), json!(["a,b/c", "ab", "b"]));
    agent.delete("/v1/kv/?recurse").ok();
    assert_eq!(server.json(&["get", "--prefix", "/consul/kv/"])["count"], 0);
}

#[test]
fn a_switch_of_a_query_can_have_any_value() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    assert!(put(&agent, "a/b", "x"));
    assert_eq!(agent.get("/v1/kv/a?keys=a&stale=None").json(), json!(["a/b"]));
    assert_eq!(agent.get("/v1/kv/a?recurse=None").json()[0]["Key"], "a/b");
    agent.delete("/v1/kv/a?recurse=None").fails(400, "use true or false");
}

#[test]
fn folders_are_listed_across_pages() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    let keys: Vec<_> = (0..1200).flat_map(|n| [format!("big/{n}"), format!("flat{n:04}")]).collect();
    for some in keys.chunks(64) {
        txn(&agent, some.iter().map(|key| json!({"Verb": "set", "Key": key, "Flags": 1}))).ok();
    }
    let expected = ["big/".to_owned()].into_iter().chain((0..1200).map(|n| format!("flat{n:04}")));
    assert_eq!(names(&agent, "?separator=/"), Value::from_iter(expected));
}

#[test]
fn a_compaction_does_not_end_the_wait_for_a_key() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    assert!(put(&agent, "a", "old") && put(&agent, "b", "1") && put(&agent, "b", "2"));
    server.done(&["compact", &agent.get("/v1/kv/b").index().to_string()]);
    let waiting = agent.block("/v1/kv/a?raw");
    assert!(put(&agent, "a", "new"));
    assert_eq!(waiting.reply().text(), "new");
}

#[test]
fn a_transaction_sees_its_own_writes_and_is_atomic() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    assert!(put(&agent, "t/old?flags=1", "x") && put(&agent, "t/kept?flags=1", "x") && put(&agent, "u", "x"));
    let reply = txn(
        &agent,
        [
            json!({"Verb": "set", "Key": "t/gone"}),
            json!({"Verb": "delete-tree", "Key": "t/"}),
            json!({"Verb": "check-not-exists", "Key": "t/old"}),
            json!({"verb": "cas", "key": "t/kept", "value": "aGk=", "index": 0}),
            json!({"Verb": "get-tree", "Key": "t"}),
            json!({"Verb": "get-tree", "Key": "u"}),
            json!({"Verb": "get-or-empty", "Key": "none"}),
        ],
    );
    let (results, kept) = (reply.json()["Results"].clone(), entry(&agent, "t/kept"));
    assert_eq!((&results[2]["KV"], &results[3]["KV"]), (&kept, &entry(&agent, "u")));
    assert_eq!((&results[1]["KV"]["Value"], &results[4]["KV"]["ModifyIndex"]), (&Value::Null, &json!(0)));
    assert_eq!((&kept["Flags"], names(&agent, "t?")), (&json!(0), json!(["t/kept"])));

    let failing = [
        json!({"Verb": "check-index", "Key": "u", "Index": 1}),
        json!({"Verb": "delete", "Key": "u"}),
        json!({"Verb": "get", "Key": "u"}),
    ];
    let failed = txn(&agent, failing);
    let errors = serde_json::from_slice::<Value>(&failed.body).expect("JSON")["Errors"].clone();
    assert_eq!((failed.status, &errors[0]["OpIndex"]), (409, &json!(0)));
    assert_eq!(errors[1], json!({"OpIndex": 2, "What": "key \"u\" doesn't exist"}));
    agent.get("/v1/kv/u").ok();
}

#[test]
fn the_limits_are_consuls() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    let largest = "x".repeat(512 << 10);
    assert!(put(&agent, "big", &largest) && put(&agent, "big?flags=1", &largest));
    agent
        .request("PUT", "/v1/kv/big")
        .header("Expect", "100-continue")
        .body(largest + "x")
        .send()
        .fails(413, "is too large");

    let tree = json!({"Verb": "get-tree", "Key": "big"});
    assert_eq!(txn(&agent, vec![tree.clone(); 3]).json()["Results"][2]["KV"]["Flags"], 1);
    txn(&agent, vec![tree; 64]).fails(413, "larger than 32 MiB");
    agent.delete("/v1/kv//?recurse").fails(400, "only slashes");
    agent.get("/v1/session/info/").fails(400, "Missing session");

    let session = agent.put("/v1/session/create", json!({})).json()["ID"].clone();
    let lock = |n| json!({"Verb": "lock", "Key": format!("{n:02048}"), "Value": "x".repeat(6000), "Session": session});
    txn(&agent, (0..64).map(lock)).ok();
    txn(&agent, (0..64).map(lock)).ok();
    let lock = |n| json!({"Verb": "lock", "Key": format!("{n:01024}"), "Value": "x".repeat(2900), "Session": session});
    txn(&agent, (0..128).map(lock)).ok();
    assert!(put(&agent, &"%6b".repeat(16384), "x"));
    txn(&agent, vec![json!({"Verb": "get", "Key": "a"}); 129]).fails(413, "too many operations (129 > 128)");
    txn(&agent, [json!({"Verb": "swap", "Key": "a"})]).fails(409, "unknown KV verb");
    txn(&agent, [json!({"Verb": "set"})]).fails(409, "Must provide key");
    txn(&agent, [json!({"Verb": "set", "Key": "a\0meta"})]).fails(400, "zero byte");
    txn(&agent, [json!({"Verb": "set", "Key": "a", "Value": "!"})]).fails(400, "KV.Value: is not base64");
    agent.put("/v1/txn", json!([{"Node": {"Verb": "set"}}])).fails(400, "field Node: is not supported");
    for (path, text) in [
        ("", "Missing key name"),
        ("a?cas=0&acquire=x", "Conflicting flags"),
        ("a?cas=", "parameter cas"),
        ("a?flags=-1", "parameter flags"),
        ("a%00", "zero byte"),
        (&"k".repeat(16385), "16384 bytes"),
    ] {
        agent.request("PUT", &format!("/v1/kv/{path}")).send().fails(400, text);
    }
    agent.delete("/v1/kv/").fails(400, "Missing key name");
}

#[test]
fn the_read_token_shows_no_keys() {
    let server = Server::start();
    let agent = Agent::start(&server.admin(), &["--require-tokens"]);
    assert!(put(&agent, "secret", "x"));
    let get = |path| agent.anonymous("GET", path).header("Tenure-Token", &agent.token("read")).send();
    get("/v1/kv/?recurse").fails(403, "kv or admin token");
    get("/api/v1/key?key=/consul/kv/secret").fails(403, "admin token");
    assert_eq!(get("/api/v1/keys").json(), json!([]));
}

#[test]
fn a_user_gets_the_keys_that_it_may_use() {
    let server = Server::start();
    server.add_users(&["/consul/kv/ann/"]);
    let agent = &Agent::start(&server.user("ann"), &[]);
    thread::scope(|scope| {
        for n in 0..8 {
            scope.spawn(move || assert!(put(agent, &format!("ann/{n}"), "x")));
            scope.spawn(|| agent.request("PUT", "/v1/kv/bob").send().fails(403, "tenure role allow"));
        }
    });
    agent.get("/v1/kv/bob?index=1").fails(403, "permission denied");
    agent.put("/v1/session/create", json!({})).fails(403, "permission denied");
    server.user("root").done(&["role", "allow", "staff", "--consul"]);
    agent.put("/v1/session/create", json!({})).ok();
}
