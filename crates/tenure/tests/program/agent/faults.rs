//! Restarts, outages, a full store and limited users. The table of situations has further faults.

use std::fs;

use serde_json::{Value, json};

use super::{ids, register, submit, wait_for_ids, with_ttl};
use crate::harness::{Agent, Endpoints, SMALL_QUOTA, Server, Signal, fill_store, free_store, wait_for};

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
fn the_instances_of_a_dead_agent_become_critical_and_return_unless_they_were_deregistered() {
    let server = Server::start();
    let (mut agent, other) =
        (Agent::start(&server, &["--ttl=5s", "--grace=1h"]), Agent::start(&server, &["--node=b"]));
    ["1", "2", "3"].into_iter().for_each(|id| register(&agent, with_ttl(id)));
    wait_until_registered(&agent, 3.0);
    agent.process.signal(Signal::TERM);
    agent.process.wait();
    wait_for_ids(&other, "web?passing", &[]);
    assert_eq!(other.get("/v1/health/service/web").json()[0]["Checks"][0]["Status"], "critical");
    other.put("/v1/agent/service/deregister/web/2", json!({})).ok();
    server.done(&["lease", "revoke", keys(&server)[1]["lease"].as_str().expect("a lease")]);
    fs::write(agent.state_file("instances/damaged.json"), "{").expect("a file");
    agent.restart();
    agent.process.stderr.wait_for("damaged.json");
    wait_until_registered(&agent, 2.0);
    wait_for_ids(&other, "web", &["1", "3"]);
    wait_for_ids(&other, "web?passing", &["1", "3"]);
}

#[test]
fn during_an_outage_reads_come_from_the_last_copy_and_registrations_wait() {
    let mut server = Server::start();
    let agent = Agent::start(&server, &["--ttl=10m"]);
    register(&agent, with_ttl("1"));
    wait_for_ids(&agent, "web", &["1"]);
    server.done(&["config", "set", "shop", "workers", "4"]);
    agent.get("/api/v1/config/shop").ok();
    server.kill();
    let newcomer = Agent::launch(&server, &["--node=b"]);
    newcomer.get("/v1/health/service/web").fails(503, "cannot connect");
    submit(&newcomer, with_ttl("2"));

    for path in ["/v1/health/service/web?passing", "/v1/kv/config/shop/workers"] {
        let old = wait_for("the copy is old", || {
            Some(agent.get(path).ok()).filter(|reply| reply.header("X-Consul-KnownLeader") == Some("false"))
        });
        assert!(old.header("X-Consul-LastContact").and_then(|age| age.parse::<u64>().ok()) >= Some(10_000));
        assert_eq!(old.json().as_array().map(Vec::len), Some(1));
    }
    assert_ne!(agent.get("/api/v1/config/shop").ok().header("Tenure-Age-Ms"), Some("0"));
    agent.get("/v1/health/service/web?consistent").fails(503, "cannot connect");
    assert_eq!((agent.get("/health").status, agent.get("/livez").status), (503, 200));

    server.restart();
    for agent in [&agent, &newcomer] {
        agent.wait_until_healthy();
        wait_for_ids(agent, "web?passing", &["1", "2"]);
    }
}

#[test]
fn reports_and_deregistrations_during_an_outage_arrive_later() {
    let mut server = Server::start();
    let mut agent = Agent::start(&server, &["--ttl=1h"]);
    ["1", "2"].into_iter().for_each(|id| register(&agent, with_ttl(id)));
    wait_until_registered(&agent, 2.0);
    agent.put("/v1/agent/service/maintenance/2?enable=true", json!({})).ok();
    server.kill();
    agent.put("/v1/agent/check/fail/service:1", json!({})).ok();
    agent.restart();
    agent.put("/v1/agent/service/deregister/2", json!({})).ok();
    server.restart();
    agent.wait_until_healthy();
    wait_for_ids(&agent, "web", &["1"]);
    wait_for_ids(&agent, "web?passing", &[]);
    wait_for("the maintenance has ended", || {
        server.json(&["get", "--prefix", "/maintenance/web/"])["count"] == 0
    });
}

#[test]
fn a_full_store_refuses_writes_and_keeps_reads() {
    let server = Server::start_with(&[SMALL_QUOTA]);
    let agent = Agent::start(&server, &[]);
    register(&agent, with_ttl("1"));
    wait_for_ids(&agent, "web", &["1"]);
    fill_store(&server);
    agent.put("/api/v1/config/shop", json!({"a": 1})).fails(507, "space exceeded");
    agent.request("POST", "/api/v1/sessions").send().fails(507, "space exceeded");
    submit(&agent, with_ttl("2"));
    agent.process.stderr.wait_for("space exceeded");
    assert_eq!(ids(&agent, "web?passing"), ["1"]);
    free_store(&server);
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
