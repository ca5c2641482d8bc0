//! Tests health checks that are registered separately from a service, checks of a node, and the health routes for an agent's own
//! instances.

use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
};

use serde_json::{Value, json};

use super::{ids, register, wait_for_ids, with_ttl};
use crate::harness::{Agent, Endpoints, Server, Signal, wait_for};

#[track_caller]
fn put(agent: &Agent, path: &str) {
    agent.put(&format!("/v1/agent/{path}"), json!({})).ok();
}

#[track_caller]
fn add(agent: &Agent, check: Value) {
    agent.put("/v1/agent/check/register", check).ok();
}

/// The status of each check of the agent, by its ID.
fn own(agent: &Agent) -> Value {
    let checks = agent.get("/v1/agent/checks").json();
    let status = |(id, check): (&String, &Value)| (id.clone(), check["Status"].clone());
    Value::Object(checks.as_object().expect("an object").iter().map(status).collect())
}

/// The state as libraries and older agents see it.
#[track_caller]
fn wait_for_state(server: &Server, state: &str) {
    wait_for(&format!("the instance is {state}"), || {
        server.json(&["service", "get", "web"])[0]["state"] == state
    });
}

#[test]
fn registering_again_keeps_the_checks_unless_it_replaces_them() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    register(&agent, json!({"Name": "web", "Check": {"TTL": "1h", "Status": "passing"}}));
    put(&agent, "check/fail/service:web");
    add(&agent, json!({"Name": "open", "ServiceID": "web", "TTL": "1h", "Status": "passing"}));
    register(&agent, json!({"Name": "web", "Tags": ["blue"]}));
    assert_eq!(own(&agent), json!({"service:web": "critical", "open": "passing"}));
    wait_for_ids(&agent, "web?tag=blue", &["web"]);
    assert!(ids(&agent, "web?passing").is_empty());

    let replace = |check: Value| {
        agent
            .put("/v1/agent/service/register?replace-existing-checks", json!({"Name": "web", "Check": check}))
            .ok()
    };
    replace(json!({"CheckID": "open", "TTL": "1h"}));
    assert_eq!(own(&agent), json!({"open": "passing"}));
    wait_for_state(&server, "healthy");
    // A new check has not passed yet, even if the instance was healthy.
    replace(json!({"CheckID": "new", "TTL": "1h"}));
    wait_for_state(&server, "critical");
}

#[test]
fn wrong_checks_are_refused() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    register(&agent, with_ttl("1"));
    for (check, status, why) in [
        (json!({"TTL": "1h"}), 400, "field Name: is missing"),
        (json!({"Name": "a"}), 400, "needs exactly one of"),
        (json!({"Name": "a", "TTL": "1h", "Tll": "1h"}), 400, "did you mean TTL?"),
        (json!({"Name": "a", "Args": ["true"], "Interval": "1s"}), 400, "commands never run from a request"),
        (json!({"Name": "a", "AliasService": "1"}), 400, "AliasService: is not supported"),
        (json!({"Name": "_node_maintenance", "TTL": "1h"}), 400, "is reserved"),
        (json!({"Name": "a".repeat(1025), "TTL": "1h"}), 400, "1024 bytes"),
        (json!({"Name": "a", "TTL": "1h", "ServiceID": "2"}), 404, "ServiceID \"2\" does not exist"),
        (json!({"Name": "service:1", "TTL": "1h"}), 409, "is a check of the instance \"1\""),
    ] {
        agent.put("/v1/agent/check/register", check).fails(status, why);
    }
    assert_eq!(own(&agent), json!({"service:1": "passing"}));
    let numbered = |number: usize| json!({"Name": number.to_string(), "TTL": "1h"});
    (0..17).for_each(|number| add(&agent, numbered(number)));
    assert_eq!(agent.metric("instances"), 1.0);
}

#[test]
fn the_status_code_tells_the_health_of_own_instances() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    ["a/1", "a/2"].into_iter().for_each(|id| register(&agent, with_ttl(id)));
    let get = |path: &str| agent.get(&format!("/v1/agent/health/service/{path}"));
    for (change, code, status) in [
        ("check/pass/service:a/1", 200, "passing"),
        ("check/warn/service:a/1", 429, "warning"),
        ("service/maintenance/a/1?enable=true", 503, "maintenance"),
        ("check/deregister/_service_maintenance:a/1", 429, "warning"),
        ("check/fail/service:a/1", 503, "critical"),
        ("maintenance?enable=true", 503, "maintenance"),
        ("check/deregister/_node_maintenance", 503, "critical"),
    ] {
        put(&agent, change);
        for path in ["id/a/1?format=text", "name/web?format=text"] {
            wait_for(&format!("{path} follows {change}"), || {
                let reply = get(path);
                (reply.status, &*reply.text()) == (code, status)
            });
        }
    }
    let found = get("id/a/2").json();
    assert_eq!(json!([found["AggregatedStatus"], found["Service"]["ID"]]), json!(["passing", "a/2"]));
    assert_eq!([get("id/a/3").status, get("name/db").status], [404, 404]);
}

#[test]
fn a_failure_counts_however_long_its_output_is() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    ["1", "2"].into_iter().for_each(|id| register(&agent, with_ttl(id)));
    agent
        .put(
            "/v1/agent/check/update/service:1",
            json!({"Output": "€\n".repeat(1 << 20), "Status": "critical"}),
        )
        .ok();

    // The long request is the second one on its connection.
    let mut stream = TcpStream::connect(&agent.address).expect("it listens");
    for path in
        ["pass/service:2".to_owned(), format!("fail/service:2?note={}", "%E2%82%AC%0A".repeat(100_000))]
    {
        let (host, token) = (&agent.address, agent.token("app"));
        let request =
            format!("PUT /v1/agent/check/{path} HTTP/1.1\r\nHost: {host}\r\nTenure-Token: {token}\r\n\r\n");
        stream.write_all(request.as_bytes()).expect("it reads");
        let (mut head, mut byte) = (Vec::new(), [0]);
        while !head.ends_with(b"\r\n\r\n") {
            stream.read_exact(&mut byte).expect("a response");
            head.extend(byte);
        }
        assert!(head.starts_with(b"HTTP/1.1 200"), "{}", String::from_utf8_lossy(&head));
    }
    wait_for_ids(&agent, "web?passing", &[]);
    for check in agent.get("/v1/health/checks/web").json().as_array().expect("a list") {
        assert_eq!(check["Output"], "€\n".repeat(1023) + "…");
    }
}

#[test]
fn files_declare_checks_as_in_consul_and_keep_those_of_requests() {
    let server = Server::start();
    let dir = server.file("services");
    fs::create_dir(&dir).expect("a directory");
    let write = |name: &str, text: &str| fs::write(dir.join(name), text).expect("a file");
    let checks = |disk_of: &str| {
        let disk = json!({"name": "disk", "service_id": disk_of, "args": ["true"], "interval": "1h"});
        json!({"check": {"id": "queue", "name": "Queue", "service_id": "web/1", "ttl": "1h"}, "checks": [disk]})
    };
    write("a.json", &checks("web/1").to_string());
    write("b.hcl", "service {\n  name = \"web\"\n  id = \"web/1\"\n  check {\n    ttl = \"1h\"\n  }\n}\n");
    write("old.json", r#"{"service": {"name": "db", "connect": {"sidecar_service": {}}}}"#);
    let mut agent = Agent::start(&server, &[&format!("--services={}", dir.display())]);
    assert!(agent.process.stderr.wait_for("a setting has no effect").contains("Connect.SidecarService"));
    add(&agent, json!({"Name": "open", "ServiceID": "web/1", "TTL": "1h"}));
    let command = json!({"Name": "a", "ServiceID": "web/1", "Args": ["true"], "Interval": "1s"});
    agent.put("/v1/agent/check/register", command).fails(400, "commands never run");
    put(&agent, "check/pass/queue");
    let expected =
        json!({"service:web/1": "critical", "queue": "passing", "disk": "passing", "open": "critical"});
    wait_for("the command has passed", || own(&agent) == expected);

    for (text, why) in [
        ("check {\n name = \"a\"\n service_id = \"b\"\n ttl = \"1h\"\n}", "no file declares the ID"),
        ("check {\n name = \"disk\"\n ttl = \"1h\"\n}", "is also declared in"),
    ] {
        write("new.hcl", text);
        agent.process.signal(Signal::HUP);
        agent.process.stderr.wait_for(why);
    }
    fs::remove_file(dir.join("new.hcl")).expect("a file");
    // The check moves from the instance to the node.
    write("a.json", &checks("").to_string());
    agent.restart();
    agent.wait_until_healthy();
    wait_for("the command has passed", || own(&agent) == expected);
    assert_eq!(agent.get("/v1/agent/checks").json()["disk"]["ServiceID"], "");
}
