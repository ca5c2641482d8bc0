//! Situations in which a failing instance must not be listed as healthy.

use std::{fs, net::TcpListener, time::Instant};

use serde_json::{Value, json};

use super::{ids, register, wait_for_ids, with_ttl};
use crate::harness::{Agent, Endpoints, PATIENCE, Proxy, Server, Signal, wait_for};

/// An instance whose check passes at first. Its probes hang while the listener exists.
fn hanging(listener: &TcpListener, timeout: &str) -> Value {
    let url = format!("http://{}/", listener.local_addr().expect("it is bound"));
    let check = json!({"HTTP": url, "Interval": "100ms", "Timeout": timeout, "FailuresBeforeCritical": 3, "Status": "passing"});
    json!({"Name": "web", "Check": check})
}

fn all_are(server: &Server, state: &str) -> bool {
    server
        .json(&["service", "get", "web"])
        .as_array()
        .expect("a list")
        .iter()
        .all(|one| one["state"] == state)
}

/// Asks without a pause, so that it also sees an instance that is healthy only for a moment.
#[track_caller]
fn never_healthy_until_renewed(other: &Agent) {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let entries = other.get("/v1/health/service/web?consistent").json();
        let entries = entries.as_array().expect("a list");
        let is_critical = |one: &Value| (0..2).any(|check| one["Checks"][check]["Status"] == "critical");
        assert!(entries.iter().all(is_critical), "{entries:?}");
        if entries.iter().all(|one| one["Checks"][0]["Status"] == "passing") {
            return;
        }
        assert!(Instant::now() < deadline, "the leases are not renewed");
    }
}

#[test]
fn registering_again_does_not_restart_a_check() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
    wait_for("the check has failed", || {
        register(&agent, hanging(&silent, "1s"));
        let other = json!({"Name": "other", "ServiceID": "web", "TTL": "1h", "Status": "passing"});
        agent.put("/v1/agent/check/register", other).ok();
        ids(&agent, "web?passing").is_empty()
    });
    // A check that has changed does restart.
    let open = json!({"TCP": silent.local_addr().expect("it is bound").to_string(), "Interval": "1h"});
    register(&agent, json!({"Name": "web", "Check": open}));
    wait_for_ids(&agent, "web?passing", &["web"]);
}

#[test]
fn a_saved_result_of_a_probe_counts_only_after_a_short_restart() {
    let server = Server::start();
    let mut agent = Agent::start(&server, &["--ttl=1h"]);
    let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
    register(&agent, hanging(&silent, "1h"));
    for (is_long, status) in [(false, "passing"), (true, "critical"), (false, "critical")] {
        agent.process.kill();
        if is_long {
            fs::write(agent.state_file("last-run"), "1000").expect("a file");
        }
        agent.restart();
        agent.wait_until_healthy();
        assert_eq!(agent.get("/v1/agent/checks").json()["service:web"]["Status"], status);
    }
    wait_for("the cluster knows it", || all_are(&server, "critical"));
}

#[test]
fn a_failure_during_a_partition_is_served_at_once_and_reaches_the_cluster_before_a_renewal() {
    let server = Server::start();
    let proxy = Proxy::to(&server.endpoint);
    let agent = Agent::start(&proxy, &["--ttl=2s", "--grace=1h"]);
    let other = Agent::start(&server, &["--node=b"]);
    register(&agent, with_ttl("1"));
    wait_for_ids(&agent, "web?passing", &["1"]);
    proxy.set_reachable(false);
    wait_for("it is late", || all_are(&server, "late"));
    for (verb, passing) in [("fail", &[][..]), ("pass", &["1"]), ("fail", &[])] {
        agent.put(&format!("/v1/agent/check/{verb}/service:1?note=now"), json!({})).ok();
        wait_for_ids(&agent, "web?passing", passing);
    }
    assert_eq!(agent.get("/v1/health/checks/web").json()[0]["Output"], "now");
    proxy.set_reachable(true);
    never_healthy_until_renewed(&other);
    agent.put("/v1/agent/check/pass/service:1", json!({})).ok();
    [&agent, &other].into_iter().for_each(|agent| wait_for_ids(agent, "web?passing", &["1"]));
}

#[test]
fn a_ttl_that_ends_while_the_agent_is_suspended_reaches_the_cluster_before_a_renewal() {
    let server = Server::start();
    let agent = Agent::start(&server, &["--ttl=2s", "--grace=1h"]);
    let other = Agent::start(&server, &["--node=b"]);
    (0..20).for_each(|id| register(&agent, with_ttl(&id.to_string())));
    // The agent cannot take back a renewal that it has begun to send. So the suspension under test starts right after one.
    agent.process.signal(Signal::STOP);
    wait_for("all are late", || ids(&other, "web?passing&consistent").is_empty());
    agent.process.signal(Signal::CONT);
    wait_for("all are renewed", || ids(&other, "web?passing&consistent").len() == 20);
    let check = json!({"Name": "disk", "TTL": "2s", "Status": "passing"});
    agent.put("/v1/agent/check/register", check.clone()).ok();
    agent.process.signal(Signal::STOP);
    other.put("/v1/agent/check/register", check).ok();
    wait_for("the TTL has ended", || other.get("/v1/agent/checks").json()["disk"]["Status"] == "critical");
    wait_for("all are late", || all_are(&server, "late"));
    agent.process.signal(Signal::CONT);
    never_healthy_until_renewed(&other);
}

#[test]
fn a_failure_counts_whatever_its_output_contains() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    register(&agent, with_ttl("1"));
    let note = |text: &str| agent.request("PUT", &format!("/v1/agent/check/fail/service:1?note={text}"));
    let update = agent.request("PUT", "/v1/agent/check/update/service:1");
    for (request, start) in [
        (update.body(r#"{"Status":"critical","Output":"a\ud83d"}"#), "a\u{fffd}"),
        (note(r#"{"a":<b>}#1"#), r#"{"a":<b>}#1"#),
        (note(&"€".repeat(6000)), "€€"),
        (note(&"a&".repeat(100_000)), "a"),
    ] {
        agent.put("/v1/agent/check/pass/service:1", json!({})).ok();
        request.send().ok();
        let check = &agent.get("/v1/agent/checks").json()["service:1"];
        assert!(
            check["Status"] == "critical" && check["Output"].as_str().expect("a text").starts_with(start),
            "{check}"
        );
    }
}
