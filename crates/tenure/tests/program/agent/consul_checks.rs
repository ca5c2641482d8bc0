//! Warnings, timeouts and redirects of the checks that the agent runs, and IDs that are defined twice.

use std::{
    fs,
    io::{BufRead, BufReader, Write},
    net::TcpListener,
    sync::Arc,
    thread,
};

use rustls::{ServerConfig, ServerConnection, StreamOwned, crypto::ring, pki_types::PrivateKeyDer};
use serde_json::{Value, json};

use super::{checks::serve, register, wait_for_ids};
use crate::harness::{Agent, Endpoints, Server, Signal, WAIT_TIMEOUT, wait_for};

fn start(server: &Server, file: &Value, flags: &[&str]) -> Agent {
    let path = server.file("services.json");
    fs::write(&path, file.to_string()).expect("a file");
    Agent::start(server, &[&[&*format!("--services={}", path.display())], flags].concat())
}

#[track_caller]
fn wait_for_check(agent: &Agent, id: &str, status: &str, output: &str) {
    wait_for(&format!("{id} is {status} with {output:?}"), || {
        let check = &agent.get("/v1/agent/checks").json()[id];
        (check["Status"] == status && check["Output"] == output).then_some(()).ok_or(check.to_string())
    });
}

/// A check that runs the shell commands in a file, and a function that replaces them.
fn scripted(server: &Server) -> (Value, impl Fn(&str)) {
    let [path, part] = ["script", "part"].map(|name| server.file(name));
    let check = json!({"name": "disk", "args": ["sh", path], "interval": "100ms", "failures_before_critical": 1_000_000});
    let write =
        move |text: &str| fs::write(&part, text).and_then(|()| fs::rename(&part, &path)).expect("a file");
    write("true");
    (check, write)
}

#[test]
fn exit_code_1_of_a_node_check_keeps_instances_and_sessions_and_one_timeout_is_critical() {
    let server = Server::start();
    let (mut check, write) = scripted(&server);
    check["timeout"] = "5s".into();
    let agent = start(&server, &json!({"check": check, "service": {"name": "web"}}), &[]);
    wait_for_ids(&agent, "web?passing", &["web"]);
    agent.put("/v1/session/create", json!({"Checks": ["disk"]})).ok();
    write("echo nearly full; exit 1");
    wait_for_check(&agent, "disk", "warning", "nearly full");
    wait_for_ids(&agent, "web?passing", &[]);
    assert_eq!(server.json(&["service", "get", "web"])[0]["state"], "healthy");
    assert_ne!(agent.get("/v1/session/list").json(), json!([]));
    write("sleep 1000");
    wait_for_check(&agent, "disk", "critical", "no result within 5s");
    wait_for("the session has ended", || agent.get("/v1/session/list").json() == json!([]));
}

#[test]
fn a_long_name_and_long_notes_in_a_file_come_back_whole() {
    let server = Server::start();
    let (name, notes) = ("n".repeat(300), "ü".repeat(5000));
    let check = json!({"name": name, "notes": notes, "ttl": "1h", "status": "passing"});
    let agent = start(&server, &json!({"service": {"name": "web", "check": check}}), &[]);
    wait_for_ids(&agent, "web?passing", &["web"]);
    let listed = &agent.get("/v1/health/checks/web").json()[0];
    assert_eq!([&listed["Name"], &listed["Notes"]], [&json!(name), &json!(notes)]);
}

#[test]
fn failures_before_warning_needs_no_flag() {
    for is_of_node in [true, false] {
        let server = Server::start();
        let (mut check, write) = scripted(&server);
        check["failures_before_warning"] = 2.into();
        let (id, file) = if is_of_node {
            ("disk", json!({"check": check}))
        } else {
            ("service:web", json!({"service": {"name": "web", "checks": [check]}}))
        };
        let agent = start(&server, &file, &[]);
        wait_for_check(&agent, id, "passing", "");
        write("exit 2");
        wait_for_check(&agent, id, "warning", "exit status: 2");
    }
}

/// Answers one request with 200. It refuses a client that offers only other protocols.
fn serve_tls(protocol: &str) -> String {
    let own = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
    let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    #[expect(deprecated, reason = "as in the client")]
    let mut config = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()
        .and_then(|builder| builder.with_no_client_auth().with_single_cert(vec![own.cert.der().clone()], key))
        .expect("valid");
    config.alpn_protocols = vec![protocol.into()];
    let connection = ServerConnection::new(Arc::new(config)).expect("valid");
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("it is bound").to_string();
    thread::spawn(move || {
        let mut stream = StreamOwned::new(connection, listener.accept()?.0);
        BufReader::new(&mut stream).lines().map_while(Result::ok).find(String::is_empty);
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
    });
    address
}

#[test]
fn tls_works_after_a_redirect_and_with_a_server_that_speaks_no_http() {
    let server = Server::start();
    let database = serve_tls("postgresql");
    let (moved, _heads) =
        serve(&format!("HTTP/1.1 302 Found\r\nLocation: https://{}/\r\n\r\n", serve_tls("http/1.1")));
    let checks = [
        json!({"name": "tcp", "tcp": database, "tcp_use_tls": true, "interval": "1000h", "timeout": "1h"}),
        json!({"name": "http", "http": format!("http://{moved}/"), "interval": "1000h", "timeout": "1h"}),
    ];
    let agent = start(&server, &json!({"checks": checks}), &["--check-insecure-skip-tls-verify"]);
    wait_for_check(&agent, "tcp", "passing", &format!("{database} accepts connections"));
    wait_for_check(&agent, "http", "passing", "HTTP 200 OK");
}

#[test]
fn http_checks_warn_and_follow_redirects_and_store_no_body() {
    let server = Server::start();
    let redirect =
        |to: &str| serve(&format!("HTTP/1.1 302 Found\r\nLocation: {to}\r\nContent-Length: 6\r\n\r\nsecret"));
    let (busy, heads) = serve("HTTP/1.1 429 Too Many Requests\r\nContent-Length: 6\r\n\r\nsecret");
    let (moved, _heads) = redirect(&format!("http://{}/new", busy.replace("127.0.0.1", "localhost")));
    let (endless, endless_heads) = redirect("again");
    let check = |name: &str, address: &str| {
        json!({"name": name, "http": format!("http://{address}/"), "interval": "1000h", "timeout": "1h", "method": "POST",
            "header": {"Authorization": ["a"], "X-Probe": ["1"]}, "disable_redirects": name == "disabled"})
    };
    let checks = [check("moved", &moved), check("disabled", &moved), check("endless", &endless)];
    let agent = start(&server, &json!({"checks": checks}), &[]);
    wait_for_check(&agent, "moved", "warning", "HTTP 429 Too Many Requests");
    let head = heads.recv_timeout(WAIT_TIMEOUT).expect("a check");
    assert!(
        head.starts_with("GET /new ") && head.contains("x-probe: 1") && !head.contains("authorization"),
        "{head}"
    );
    wait_for_check(&agent, "disabled", "critical", "HTTP 302 Found");
    wait_for_check(&agent, "endless", "critical", "stopped after 10 redirects");
    (0..10).for_each(|_| drop(endless_heads.recv_timeout(WAIT_TIMEOUT).expect("a request")));
}

#[test]
fn a_tcp_check_with_tls_needs_a_handshake_and_short_times_are_accepted() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = silent.local_addr().expect("it is bound");
    let plain = json!({"TCP": address, "Interval": "1ms"});
    let secure = json!({"TCP": address, "Interval": "1h", "Timeout": "100ms", "TCPUseTLS": true, "TLSSkipVerify": true});
    register(&agent, json!({"Name": "web", "Checks": [plain, secure, {"TTL": "1ms"}]}));
    wait_for_check(&agent, "service:web:1", "passing", &format!("{address} accepts connections"));
    wait_for_check(&agent, "service:web:2", "critical", "no result within 100ms");
    wait_for_check(&agent, "service:web:3", "critical", "no result within 100ms");
}

#[test]
fn exit_code_1_warns_only_in_a_check_in_consuls_format() {
    let server = Server::start();
    server.allow(&["--service=consul-format", "--service=own-syntax"]);
    let services = json!([
        {"name": "consul-format", "check": {"args": ["false"], "interval": "1h"}},
        {"name": "own-syntax", "check": "command=false,every=1h,fail=1"},
    ]);
    let agent = start(&server, &json!({"services": services}), &["--like-consul"]);
    wait_for("both have run", || {
        let checks = agent.get("/v1/agent/checks").json();
        checks["service:consul-format"]["Status"] == "warning" && checks["service:own-syntax"]["Output"] != ""
    });
    assert_eq!(agent.get("/v1/agent/checks").json()["service:own-syntax"]["Status"], "critical");
}

#[test]
fn a_request_replaces_the_service_of_a_file_but_cannot_divert_its_check() {
    let server = Server::start();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = listener.local_addr().expect("it is bound").port();
    let web = |tag: &str| json!({"name": "web", "address": "127.0.0.1", "port": port, "tags": [tag]});
    let mut first = web("first");
    first["check"] = json!({"tcp": format!(":{port}"), "interval": "1h"});
    let agent = start(&server, &json!({"service": first}), &[]);
    wait_for_ids(&agent, "web?passing&tag=first", &["web"]);
    register(&agent, web("request"));
    wait_for_ids(&agent, "web?passing&tag=request", &["web"]);
    agent
        .put("/v1/agent/service/register", json!({"Name": "web", "Address": "localhost"}))
        .fails(409, "uses the instance's address");

    fs::write(server.file("services.json"), "").expect("a file");
    agent.process.signal(Signal::HUP);
    wait_for("the checks of the file are gone", || agent.get("/v1/agent/checks").json() == json!({}));
    wait_for_ids(&agent, "web?passing&tag=request", &["web"]);
}
