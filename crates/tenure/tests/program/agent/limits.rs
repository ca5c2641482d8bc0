//! Requests above the limits are refused, and slow clients delay nobody.

use std::{io::Write, net::TcpStream};

use serde_json::json;

use super::{ids, register, wait_for_ids, with_ttl};
use crate::harness::{Agent, Server, wait_for};

#[test]
fn large_requests_and_further_instances_are_refused() {
    let server = Server::start();
    let agent = Agent::start(&server, &["--max-instances=1"]);
    let large = json!({"Name": "web", "Tags": ["a".repeat(2 << 20)]});
    agent.put("/v1/agent/service/register", large).fails(413, "limit of 512 KiB");
    agent.put("/api/v1/config/shop", json!({"a": "b".repeat(600_000)})).fails(413, "the limit is 524288");
    agent.request("PUT", "/api/v1/key?key=k").body(vec![0; 4 << 20]).send().fails(413, "limit of 3072 KiB");
    agent.request("PUT", "/api/v1/key?key=k").body(vec![0; 3 << 20]).send().fails(413, "");
    agent.get("/api/v1/keys?limit=1001").fails(400, "parameter limit: must be from 1 to 1000");
    register(&agent, with_ttl("1"));
    register(&agent, with_ttl("1"));
    agent.put("/v1/agent/service/register", with_ttl("2")).fails(429, "--max-instances");
}

#[test]
fn waits_leave_connections_for_other_requests() {
    let server = Server::start();
    let agent = Agent::start(&server, &["--max-connections=25"]);
    // The index of a service without instances would grow when the agent stores its node.
    register(&agent, with_ttl("1"));
    wait_for_ids(&agent, "web", &["1"]);
    let path = format!("/v1/health/service/web?index={}", agent.get("/v1/health/service/web").index());
    let blocked: Vec<_> = (0..20).map(|_| agent.request("GET", &path).start()).collect();
    wait_for("all queries are blocked", || agent.get("/metrics").text().contains("waiting_requests 20"));
    agent.get(&path).fails(429, "20 requests wait");

    wait_for("a connection is refused", || {
        // If an earlier connection still counts, it frees its place after these were refused. So each attempt has new ones.
        let _idle = Vec::from_iter((0..10).map(|_| TcpStream::connect(&agent.address).expect("it listens")));
        agent.get("/livez").text().contains("raise its --max-connections")
    });
    drop(blocked);
    wait_for("closed connections no longer count", || {
        agent.get("/metrics").text().contains("waiting_requests 0")
    });
}

#[test]
fn clients_that_do_not_read_or_write_delay_nobody() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    let tag = "a".repeat(60_000);
    register(&agent, json!({"Name": "web", "ID": "large", "Tags": [tag]}));
    wait_for_ids(&agent, "web", &["large"]);
    // The responses exceed the buffers of the sockets.
    let request = format!("GET /v1/health/service/web HTTP/1.1\r\nHost: {}\r\n\r\n", agent.address);
    let half = format!(
        "PUT /v1/agent/service/register HTTP/1.1\r\nHost: {}\r\nContent-Length: 9\r\n\r\n{{",
        agent.address
    );
    let _stuck = [request.repeat(300), half, "GET /".to_owned()].map(|text| {
        let mut stream = TcpStream::connect(&agent.address).expect("it listens");
        stream.write_all(text.as_bytes()).expect("the buffer has room");
        stream
    });
    let _unread = agent.events("/api/v1/services/web");
    let blocked = agent.block("/v1/health/service/web");
    register(&agent, with_ttl("1"));
    assert_eq!(blocked.reply().json().as_array().map(Vec::len), Some(2));
    assert_eq!(ids(&agent, "web"), ["1", "large"]);
}
