//! Situations in which a failing instance must not be listed as healthy.

use std::{fs, net::TcpListener};

use serde_json::{Value, json};

use super::{ids, register, wait_for_ids, with_ttl};
use crate::harness::{Agent, Endpoints, Server, wait_for};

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
