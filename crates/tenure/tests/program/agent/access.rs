//! Tests access control of the agent: tokens, cross-origin requests, TLS and the Unix socket.

use std::{
    fs,
    io::{Read, Write},
    os::unix::{fs::PermissionsExt, net::UnixStream},
};

use serde_json::json;
use tenure_agent::config::files::FileFormat;
use tenure_client::{Pem, Tls};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::register;
use crate::harness::{
    Agent, Endpoints, Process, Reply, Request, Server, block_on, free_address, tenure, wait_for,
};

/// Each route of the OpenAPI file as a method and a path, with what it needs. A unit test checks that the file is complete.
fn routes(agent: &Agent) -> Vec<(String, String, String)> {
    let file = FileFormat::Yaml
        .read(&agent.anonymous("GET", "/api/v1/openapi.yaml").send().ok().body)
        .expect("YAML");
    let mut routes = Vec::new();
    for (path, item) in file["paths"].as_object().expect("paths") {
        for (method, operation) in
            item.as_object().expect(path).iter().filter(|(name, _)| *name != "parameters")
        {
            let need = operation["x-needs"].as_str().expect(path).to_owned();
            let path =
                path.replace("{session}", "00000000-0000-0000-0000-000000000000").replace(['{', '}'], "");
            routes.push((method.to_uppercase(), path, need));
        }
    }
    assert!(routes.len() > 50);
    routes
}

#[test]
fn each_route_accepts_only_its_tokens() {
    let server = Server::start();
    let agent = Agent::start(&server.admin(), &["--require-tokens"]);
    let mut routes = routes(&agent);
    // The agent exits after this route.
    routes.sort_by_key(|(_, path, _)| path == "/v1/agent/leave");
    for (method, path, need) in routes {
        // As in Consul, an unknown node would get 500.
        let path = path.replace("/force-leave/node", "/force-leave/a");
        let accepted: &[&str] = match &*need {
            "Nothing" | "SessionToken" => &["none", "unknown", "read", "app", "sessions", "kv", "admin"],
            "ServiceLists" => &["none", "read", "app", "sessions", "kv", "admin"],
            "Find" => &["read", "app", "admin"],
            "App" | "OwnLogin" => &["app", "admin"],
            "Read" => &["read", "admin"],
            "Sessions" => &["sessions", "admin"],
            // The path is outside of configuration sets.
            "Keys" | "Kv" => &["kv", "admin"],
            _ => &["admin"],
        };
        // Only these needs allow changes.
        assert!(
            method == "GET" || ["App", "OwnLogin", "Sessions", "Kv", "Admin"].contains(&&*need),
            "{method} {path}"
        );
        for (caller, header) in ["none", "unknown", "read", "app", "sessions", "kv", "admin"]
            .into_iter()
            .zip(["Tenure-Token", "X-Consul-Token"].iter().cycle())
        {
            let token =
                if caller == "unknown" { "0123456789abcdefghijkl".to_owned() } else { agent.token(caller) };
            // Some routes wait for the cluster for only a second.
            let reply = wait_for(&format!("{method} {path} is available"), || {
                Some(agent.anonymous(&method, &path).header(header, &token).send())
                    .filter(|reply| reply.status != 503)
            });
            assert_eq!(
                reply.status != 403,
                accepted.contains(&caller),
                "{method} {path} as {caller}: {}",
                reply.text()
            );
            assert!(reply.status < 500, "{method} {path}: {}", reply.text());
        }
    }
    let log = agent.process.stderr.text();
    assert!(["read", "app", "sessions", "kv", "admin"].iter().all(|role| !log.contains(&agent.token(role))));
}

#[test]
fn other_websites_reach_only_the_check_of_sessions() {
    let server = Server::start();
    let agent = Agent::start(&server, &["--allow-host=agent.internal"]);
    for (method, path, need) in routes(&agent) {
        for (name, value) in
            [("Origin", "https://other.example"), ("Host", "other.example"), ("Sec-Fetch-Site", "cross-site")]
        {
            let reply = agent.request(&method, &path).header(name, value).send();
            assert_eq!(
                reply.status,
                if need == "SessionToken" { 401 } else { 403 },
                "{method} {path} with {name}"
            );
            assert!(reply.header("Set-Cookie").or(reply.header("Access-Control-Allow-Origin")).is_none());
        }
    }
    agent
        .request("GET", "/livez")
        .header("Host", "agent.internal:80")
        .header("Origin", "http://agent.internal:80")
        .send()
        .ok();
}

#[test]
fn an_agent_that_logs_in_shows_no_details_without_a_token() {
    let server = Server::start();
    server.add_users(&[]);
    let agent = Agent::start(&server.user("root"), &[]);
    register(
        &agent,
        json!({"Name": "web", "Tags": ["blue"], "Meta": {"key": "secret"}, "Check": {"TTL": "1h"}}),
    );
    agent.put("/v1/agent/check/pass/service:web?note=secret", json!({})).ok();
    agent.put("/v1/agent/service/maintenance/web?enable=true&reason=secret", json!({})).ok();
    let disk = json!({"Name": "disk", "Notes": "secret", "TTL": "1h", "Status": "passing"});
    agent.put("/v1/agent/check/register", disk).ok();
    let own = |request: Request| request.send().text().contains("secret");
    let path = "/v1/agent/health/service/id/web";
    assert!(own(agent.request("GET", path)) && !own(agent.anonymous("GET", path)));
    let lists = [
        "health/service/web",
        "health/checks/web",
        "health/state/any",
        "catalog/service/web",
        "agent/services",
        "agent/checks",
    ];
    for path in lists.map(|list| format!("/v1/{list}")) {
        // The second response could come from a cache.
        assert!(agent.get(&path).ok().text().contains("secret"), "{path}");
        agent.anonymous("GET", &path).send().fails(403, "app or read");
    }
    agent
        .anonymous("GET", &format!("/v1/kv/config/shop/a?token={}", agent.token("app")))
        .send()
        .fails(403, "in the header");
    agent
        .anonymous("GET", "/metrics")
        .header("Authorization", &format!("Bearer {}", agent.token("read")))
        .send()
        .ok();
}

#[test]
fn an_agent_without_a_login_needs_no_token_but_obeys_a_known_one() {
    let server = Server::start_open(&[]);
    let agent = Agent::start(&server, &["--cert=", "--key="]);
    let write = || agent.anonymous("PUT", "/api/v1/key?key=a");
    write().send().ok();
    write().header("X-Consul-Token", "left over from Consul").send().ok();
    write().header("Tenure-Token", &agent.token("read")).send().fails(403, "not the read token");
}

#[test]
fn the_read_token_sees_no_keys_of_web_sessions_without_a_namespace() {
    let server = Server::start();
    let agent = Agent::start(&server.admin(), &[]);
    let (id, lease) =
        ("0123456789abcdef0123456789abcdef", server.admin().done(&["lease", "grant", "1h", "-o", "name"]));
    let lease = lease.trim();
    for key in [format!("/sessions/{id}"), format!("/sessions-by-user/alice/{id}")] {
        server.admin().done(&["put", &key, "{}", "--lease", lease]);
    }
    server.admin().done(&["put", "/t", "after the sessions"]);
    let read = |path: &str| {
        agent.anonymous("GET", &format!("/api/v1/{path}")).header("Tenure-Token", &agent.token("read")).send()
    };
    for path in ["keys", "keys?prefix=/&separator=ice", &format!("leases/{lease}")] {
        assert!(agent.get(&format!("/api/v1/{path}")).text().contains("alice"), "{path}");
    }
    for path in [
        "keys",
        "keys?prefix=/&separator=ice",
        "leases",
        &format!("leases/{lease}"),
        &format!("leases/{lease}/explanation"),
    ] {
        let text = read(path).ok().text();
        assert!(!text.contains("alice") && !text.contains(id), "{path}: {text}");
    }
    assert_eq!(read("keys").json()[0]["key"], "/t");
    let searches = [
        "keys?prefix=/sessions/",
        "leases?key_prefix=/sessions-by-user/a",
        "lock?name=/sessions",
        "lock/history?name=/sessions",
        "locks?prefix=/sessions/",
        "leases?resource=/sessions",
    ];
    for path in searches.into_iter().chain([&*format!("key?key=/sessions/{id}")]) {
        read(path).fails(403, "web sessions");
    }
}

#[test]
fn the_read_token_sees_no_keys_of_a_namespace() {
    let server = Server::start();
    let agent = Agent::start(&server.admin(), &[]);
    let session = agent
        .request("POST", "/api/v1/namespaces/shop/sessions")
        .json(&json!({"user": "alice"}))
        .send()
        .json();
    let read = |path: &str| agent.anonymous("GET", path).header("Tenure-Token", &agent.token("read")).send();
    for path in ["/api/v1/keys", &format!("/api/v1/leases/{}", session["lease"].as_str().expect("a lease"))] {
        assert!(agent.get(path).text().contains("alice"), "{path}");
        assert!(!read(path).ok().text().contains("/web-sessions/"), "{path}");
    }
    read("/api/v1/keys?prefix=/web-sessions/shop/").fails(403, "web sessions");
}

#[test]
fn tokens_are_private_files_that_survive_a_restart_or_are_given() {
    let server = Server::start();
    let given = server.file("token");
    fs::write(&given, "\u{feff}\"a-token-from-windows\"\r\n").expect("a file");
    let flag = format!("--app-token-file={}", given.display());
    let mut agent = Agent::start(&server, &["--require-tokens", &flag]);
    let admin = agent.token("admin");
    assert_eq!(
        fs::metadata(agent.state_file("tokens/admin")).expect("a file").permissions().mode() & 0o777,
        0o600
    );
    agent.restart();
    assert_eq!(agent.token("admin"), admin);
    agent
        .anonymous("GET", "/v1/kv/config/shop/a")
        .header("X-Consul-Token", "a-token-from-windows")
        .send()
        .fails(403, "not the app token");

    let dir = format!("--state-dir={}", server.file("state").display());
    let fails = |flags: &[&str]| server.fails(&[&["agent", "--listen=0", "--dns=off"], flags].concat());
    assert!(fails(&[&dir, &flag, &flag.replace("app", "read")]).1.contains("must differ"));
    fs::write(&given, "short").expect("a file");
    let (code, said) = fails(&[&dir, &flag]);
    assert!(code == 2 && said.contains("at least 16"), "{said}");
    assert!(
        fails(&[&format!("--state-dir={}", agent.state_file("").display())]).1.contains("another agent uses")
    );
    assert!(fails(&[&dir, "--listen", &agent.address]).1.contains("another program listens"));
    assert!(fails(&[&dir, "--listen=0.0.0.0:0"]).1.contains("--allow-plain-http"));
}

#[test]
fn it_also_serves_a_unix_socket_and_tls() {
    let server = Server::start();
    let (socket, secure) = (server.file("agent.sock"), free_address());
    let file = |name: &str| server.file(name).display().to_string();
    let cert = |words: &[&str]| server.run(&[&["cert"], words, &["--dir", &file("")]].concat());
    for words in [&["init"][..], &["agent", "web-1=web-1.example"], &["agent", "web-1", "--renew"]] {
        assert_eq!(cert(words).0, Some(0), "{words:?}");
    }
    assert!(cert(&["member", "web-1", "--renew"]).2.contains("not the certificate of a member"));
    let of_client = [
        "agent",
        "--state-dir",
        &file("state"),
        "--tls-cert",
        &file("root.pem"),
        "--tls-key",
        &file("root.key"),
    ];
    assert!(server.fails(&of_client).1.contains("`tenure cert agent`"));
    let (certificate, key) = (file("web-1.pem"), file("web-1.key"));
    let (unix, https) = (format!("--listen=unix:{}", socket.display()), format!("--listen=https://{secure}"));
    let mut agent = Agent::launch(&server, &[&unix, &https, "--tls-cert", &certificate, "--tls-key", &key]);
    // The first process leaves its socket behind.
    agent.restart();
    assert_eq!(fs::metadata(&socket).expect("a socket").permissions().mode() & 0o777, 0o660);
    let (request, mut response) = (Request::new("any.name", "GET", "/livez").bytes(), Vec::new());
    let mut stream = UnixStream::connect(&socket).expect("it listens");
    stream.write_all(&request).and_then(|()| stream.read_to_end(&mut response)).expect("a response");
    Reply::parse(&response).ok();

    response.clear();
    block_on(async {
        let stream = tokio::net::TcpStream::connect(&secure).await.expect("it listens");
        let mut stream = Tls::default()
            .ca(Pem::file(file("ca.pem")))
            .connect_http1(stream, "127.0.0.1")
            .await
            .expect("a valid certificate");
        stream.write_all(&request).await.expect("it reads");
        stream.read_to_end(&mut response).await.expect("a response");
    });
    Reply::parse(&response).ok();
}

#[test]
fn a_unix_socket_of_the_cluster_counts_as_a_credential() {
    let server = Server::start();
    let (address, state) = (free_address(), server.file("state"));
    let socket = format!("--endpoints=unix:{},{}", server.file("socket").display(), free_address());
    let flags =
        [&socket, "agent", "--dns=off", "--listen", &address, "--state-dir", state.to_str().expect("text")];
    let agent = Process::start(tenure(&flags));
    agent.stderr.wait_for("callers need tokens");
    Request::new(&address, "GET", "/api/v1/config/shop").send().fails(403, "token");
}
