//! Tests the tools that find and limit busy clients: `tenure top`, its route in the agent, the rate limit, and the log of slow requests.

use serde_json::{Value, json};

use crate::harness::{Agent, Cluster, Endpoints, Request, Server, wait_for};

fn top(cluster: &impl Endpoints, flags: &[&str]) -> Value {
    cluster.json(&[&["top", "--interval=200ms"], flags].concat())
}

/// These fields of the rows of one program.
fn rows(top: &Value, program: &str, fields: &[&str]) -> Value {
    let clients = top["clients"].as_array().expect("a list").iter();
    let of_program = clients.filter(|row| row["program"].as_str().is_some_and(|name| name.contains(program)));
    of_program.map(|row| fields.iter().map(|field| row[field].clone()).collect::<Value>()).collect()
}

/// A put through the gateway, on a connection of its own. Returns its HTTP status.
fn put_as(server: &Server, program: &str) -> u16 {
    let request = Request::new(server.endpoint.trim_start_matches("http://"), "POST", "/v3/kv/put");
    request.header("User-Agent", program).json(&json!({"key": "aw==", "value": "dg=="})).send().status
}

#[test]
fn watches_and_live_leases_count_for_their_clients() {
    let server = Server::start();
    let mut watch = server.spawn(&["watch", "k"]);
    let leases = [(); 3].map(|()| server.done(&["lease", "grant", "1h", "-o", "name"]));
    let _holder = server.spawn(&["lock", "run", "a", "--", "sleep", "600"]);
    let counts = |program| rows(&top(&server, &[]), program, &["connections", "watches", "leases"]);
    wait_for("the watch counts", || counts("(tenure watch)") == json!([[1, 1, 0]]));
    wait_for("the lock counts", || counts("(tenure lock)")[0][2] == 1);
    // Its connections are closed, but its leases live.
    wait_for("the grants count", || counts("(tenure lease)") == json!([[0, 0, 3]]));

    let busiest = top(&server, &["--sort=leases", "--limit=1"]);
    assert_eq!(rows(&busiest, "", &["address", "leases"]), json!([["127.0.0.1", 3]]));
    assert!(busiest["more"].as_u64() >= Some(3), "{busiest}");

    server.done(&["lease", "revoke", leases[0].trim()]);
    watch.kill();
    wait_for("the revoked lease is gone", || counts("(tenure lease)") == json!([[0, 0, 2]]));
    wait_for("the watcher is gone", || counts("(tenure watch)") == json!([]));
}

#[test]
fn a_program_that_connects_for_each_request_is_one_client_and_its_name_stays_text() {
    let server = Server::start_open(&[]);
    let mut top = server.spawn(&["top", "--watch", "--interval=500ms"]);
    let is_listed = |line: &&str| line.contains(r"cron\tjob\u{9b}");
    wait_for("it is listed", || {
        put_as(&server, "cron\tjob\u{9b}") == 200 && top.stdout.text().lines().any(|line| is_listed(&line))
    });
    top.kill();
    for table in top.stdout.text().split("\n\n") {
        assert!(table.lines().filter(is_listed).count() <= 1, "{table}");
    }
}

#[test]
fn only_root_sees_the_clients_of_other_users() {
    let server = Server::start_with(&["--bcrypt-cost=4"]);
    server.add_users(&["k"]);
    let _watches = ["root", "ann"].map(|user| server.user(user).spawn(&["watch", "k"]));
    let users = |user| rows(&top(&server.user(user), &[]), "(tenure watch)", &["user", "watches"]);
    wait_for("root sees both", || {
        users("root")
            .as_array()
            .is_some_and(|rows| rows.contains(&json!(["ann", 1])) && rows.contains(&json!(["root", 1])))
    });
    let seen = rows(&top(&server.user("ann"), &[]), "", &["user"]);
    assert_eq!(seen, json!([["ann"], ["ann"]]));
    assert!(!server.process().log().contains("permission denied"));
}

#[test]
fn it_shows_all_members_that_answer_also_without_a_leader() {
    let mut cluster = Cluster::start(3, &[]);
    let members = |top: &Value| rows(top, "(tenure top)", &["member"]);
    wait_for("all members are listed", || {
        members(&top(&cluster, &["--sort=watches"])) == json!([["n1"], ["n2"], ["n3"]])
    });
    let agent = Agent::start(&cluster, &[]);
    wait_for("the agent sees itself", || {
        rows(&agent.get("/api/v1/clients?sort=bytes").json(), "(tenure agent)", &[]) != json!([])
    });
    agent.get("/api/v1/clients?sort=size").fails(400, "must be requests, bytes");
    agent.get("/api/v1/clients?limit=0").fails(400, "between 1 and 10000");

    cluster.kill(1);
    cluster.pause(2);
    let top = top(&cluster, &[]);
    assert_eq!(members(&top), json!([["n1"]]));
    assert_eq!(
        [&top["missing"][0]["member"], &top["missing"][1]["member"]].map(|name| name == "n2" || name == "n3"),
        [true; 2]
    );
}

#[test]
fn a_client_over_its_rate_is_refused_but_renews_and_others_are_served() {
    let server = Server::start_open(&["--max-client-request-rate=1"]);
    wait_for("it is limited", || put_as(&server, "noisy") == 429);
    assert_eq!(put_as(&server, "quiet"), 200);
    server.process().wait_for("exceeds --max-client-request-rate");
    assert!(server.metric("tenure_requests_limited_total") >= 1.0);

    let lease = server.done(&["lease", "grant", "1h", "-o", "name"]);
    let id = i64::from_str_radix(lease.trim(), 16).expect("an ID");
    let address = server.endpoint.trim_start_matches("http://");
    for _ in 0..20 {
        put_as(&server, "noisy");
        for (path, body) in [
            ("/v3/lease/keepalive", json!({"ID": id})),
            ("/tenure/v1/leases/keepalive", json!({"ids": [id]})),
        ] {
            let renewed =
                Request::new(address, "POST", path).header("User-Agent", "noisy").json(&body).send().json();
            assert!(renewed["result"]["header"].is_object(), "{renewed}");
        }
    }
    let top = server.spawn(&["top", "--watch", "-o", "json"]);
    wait_for("top shows the refusals", || {
        put_as(&server, "noisy");
        let samples = top.stdout.text();
        let mut samples = samples.lines().filter_map(|line| serde_json::from_str(line).ok());
        samples.any(|top| rows(&top, "noisy", &["limited_per_second"])[0][0].as_f64() > Some(0.0))
    });
}

#[test]
fn the_line_of_a_slow_request_has_the_client_and_its_keys() {
    let server = Server::start_with(&["--bcrypt-cost=4", "--warning-unary-request-duration=1ns"]);
    server.add_users(&["orders/"]);
    server.user("ann").done(&["del", "--prefix", "orders/"]);
    let line = server.process().find("request=DeleteRange").expect("it is logged");
    for part in ["client=127.0.0.1:", "user=ann", "(tenure del)", r#"keys="orders/ --prefix""#] {
        assert!(line.contains(part), "{line}");
    }
}

#[test]
fn wrong_flags_are_refused() {
    let server = Server::start();
    for (flag, text) in [
        ("--interval=0s", "between 100ms and 1m"),
        ("--sort=size", "must be requests"),
        ("--limit=0", "1..=10000"),
    ] {
        let (code, said) = server.fails(&["top", flag]);
        assert!(code == 2 && said.contains(text), "{said}");
    }
}
