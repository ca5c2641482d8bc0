//! Tests agents that restart after signals, or whose user has few permissions. `situations.rs` and `tenure-testkit` test further faults.

use std::fs;

use serde_json::{Value, json};

use super::{register, wait_for_ids, with_ttl};
use crate::harness::{Agent, Endpoints, Server, Signal, wait_for};

fn keys(server: &Server) -> Value {
    server.json(&["get", "--prefix", "/services/web/"])["kvs"].clone()
}

fn wait_until_registered(agent: &Agent, count: f64) {
    wait_for("all instances are registered", || {
        (agent.metric("instances"), agent.metric("unregistered_instances")) == (count, 0.0)
    });
}

#[test]
fn a_restart_within_the_ttl_changes_no_key() {
    let server = Server::start();
    let mut agent = Agent::start(&server, &["--ttl=10m"]);
    for id in ["1", "2"] {
        register(&agent, json!({"Name": "web", "ID": id, "Check": {"TTL": "1h"}}));
    }
    agent.put("/v1/agent/check/pass/service:1?note=warm", json!({})).ok();
    wait_for_ids(&agent, "web?passing", &["1"]);
    wait_for("the leases are saved", || {
        let mut files = fs::read_dir(agent.state_file("instances")).expect("a directory").flatten();
        files.all(|file| fs::read_to_string(file.path()).is_ok_and(|text| !text.contains(r#""lease":null"#)))
    });
    let before = keys(&server);
    for signal in [Signal::KILL, Signal::TERM] {
        agent.process.signal(signal);
        assert_eq!(agent.process.wait().code(), (signal == Signal::TERM).then_some(0));
        agent.restart();
        wait_until_registered(&agent, 2.0);
        assert_eq!(keys(&server), before);
    }
    agent.put("/v1/agent/check/pass/service:2", json!({})).ok();
    wait_for_ids(&agent, "web?passing", &["1", "2"]);
}

#[test]
fn a_limited_user_serves_what_it_may() {
    let server = Server::start_open(&[]);
    server.done(&["role", "allow", "staff", "--service=web", "--config=shop"]);
    server.done(&["user", "add", "ann:ann", "--role=staff"]);
    server.done(&["user", "add", "root:root"]);
    server.done(&["auth", "enable"]);
    let agent = Agent::start(&server.user("ann"), &[]);
    let blocked = agent.block("/v1/health/service/web");
    register(&agent, with_ttl("1"));
    assert_eq!(blocked.reply().json()[0]["Service"]["ID"], "1");
    agent.put("/api/v1/config/shop", json!({"a": 1})).ok();
    assert_eq!(agent.get("/v1/kv/config/shop/a?raw").ok().text(), "1");

    let refusal = "the cluster refuses the agent's user";
    for path in [
        "/v1/catalog/services",
        "/v1/health/service/db",
        "/v1/kv/config/other/a",
        "/api/v1/keys",
        "/api/v1/cluster/backup",
    ] {
        agent.get(path).fails(403, refusal);
    }
    wait_for("the registration is refused", || {
        agent.put("/v1/agent/service/register", json!({"Name": "db"})).status == 403
    });
    assert_eq!(agent.metric("instances"), 1.0);
}
