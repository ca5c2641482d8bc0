//! Tests health checks that are registered through the agent's HTTP API. A unit test covers which addresses they may connect to.

use std::{
    io::{BufRead, BufReader, Write},
    net::TcpListener,
    sync::mpsc,
    thread,
};

use serde_json::json;

use super::{ids, register, wait_for_ids};
use crate::harness::{Agent, Server, WAIT_TIMEOUT, wait_for};

/// Answers each request with this text. Returns its address, and the headers of the requests.
pub(super) fn serve(response: &str) -> (String, mpsc::Receiver<String>) {
    let response = response.to_owned();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let (address, (sender, heads)) =
        (listener.local_addr().expect("it is bound").to_string(), mpsc::channel());
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            let _ = stream.write_all(response.as_bytes());
            if sender.send(head.join("\n")).is_err() {
                return;
            }
        }
    });
    (address, heads)
}

#[test]
fn an_http_check_sends_its_headers_and_stores_no_bodies() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    let (address, heads) = serve("HTTP/1.1 302 Found\r\nLocation: /other\r\nContent-Length: 6\r\n\r\nsecret");
    let headers = json!({"Host": ["shop.example"], "X-Probe": ["Zürich"]});
    let check = json!({"HTTP": format!("http://{address}/health"), "Method": "POST", "Header": headers, "Interval": "100ms",
        "DisableRedirects": true});
    register(&agent, json!({"Name": "web", "Check": check}));
    for _ in 0..2 {
        let head = heads.recv_timeout(WAIT_TIMEOUT).expect("a check");
        assert!(head.starts_with("POST /health ") && head.contains("x-probe: Zürich"), "{head}");
        assert!(head.contains("host: shop.example") && !head.contains(&address), "{head}");
    }
    wait_for("the check has failed", || {
        agent.get("/v1/health/checks/web").json()[0]["Output"] == "HTTP 302 Found"
    });
}

#[test]
fn a_hanging_check_delays_no_other() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let hanging = json!({"HTTP": format!("http://{}/", silent.local_addr().expect("it is bound")), "Interval": "1s", "Timeout": "1h"});
    register(&agent, json!({"Name": "db", "Checks": vec![hanging; 16]}));
    let (address, _heads) = serve("HTTP/1.1 204 No Content\r\n\r\n");
    let grpc = json!({"GRPC": server.endpoint.split_once("//").expect("a URL").1.replace("127.0.0.1", "localhost"), "Interval": "100ms"});
    let mut checks = vec![
        json!({"HTTP": format!("http://{address}/"), "Interval": "100ms"}),
        json!({"TCP": address, "Interval": "100ms"}),
    ];
    checks.extend(server.endpoint.starts_with("http:").then_some(grpc));
    register(&agent, json!({"Name": "web", "Checks": checks}));
    wait_for_ids(&agent, "web?passing", &["web"]);
    assert!(ids(&agent, "db?passing").is_empty());
}

#[test]
fn the_agent_shows_the_last_output_of_its_own_ttl_checks() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    register(&agent, json!({"Name": "web", "Check": {"TTL": "1h"}}));
    agent.put("/v1/agent/check/register", json!({"Name": "disk", "TTL": "1h"})).ok();
    for (id, note) in [("service:web", "a"), ("service:web", "b"), ("disk", "a"), ("disk", "b")] {
        agent.put(&format!("/v1/agent/check/pass/{id}?note={note}"), json!({})).ok();
        assert_eq!(agent.get("/v1/agent/checks").json()[id]["Output"], note);
    }
}

#[test]
fn a_check_with_the_id_of_the_lease_is_listed_once() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    register(&agent, json!({"Name": "web", "Check": {"TTL": "1h", "CheckID": "serfHealth"}}));
    wait_for_ids(&agent, "web", &["web"]);
    let checks = &agent.get("/v1/health/service/web").json()[0]["Checks"];
    assert_eq!(json!([checks[0]["Status"], checks[1]]), json!(["critical", null]));
}
