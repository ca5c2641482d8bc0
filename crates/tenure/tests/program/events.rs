//! Tests the output of `tenure events`, and the tokens of its route. The test cluster has the tests of the route under faults.

use serde_json::Value;
use tenure_client::{LeaseId, leases::NewLease};

use crate::harness::{Agent, Endpoints, Server, Signal, block_on};

/// Revokes a lease that has this key and no holder, and returns its ID.
fn revoke_key(server: &impl Endpoints, key: &str) -> String {
    let id =
        block_on(async { server.client().grant_anywhere(long_lease()).await }).expect("a lease").to_string();
    server.done(&["put", key, "v", "--lease", &id]);
    server.done(&["lease", "revoke", &id, "--reason", "gone"]);
    id
}

fn long_lease() -> NewLease {
    NewLease { ttl_ms: 3_600_000, ..NewLease::default() }
}

#[test]
fn the_table_has_the_newest_last_and_masks_secrets() {
    let server = Server::start();
    let id = revoke_key(&server, "k/\x1b[2J");
    server.done(&["config", "set", "shop", "password", "old"]);
    server.done(&["config", "set", "shop", "password", "hunter2", "--for", "1h", "--create"]);
    let table = server.done(&["events", "--since", "1 hour ago", "--kind", "revoked,override"]);
    let [_, revoked, set] = table.lines().collect::<Vec<_>>()[..] else { panic!("{table}") };
    assert!(revoked.contains(&format!(r"lease {id} with key k/\u{{1b}}[2J was revoked")), "{table}");
    assert!(set.contains(r#"override password = "••••••••" was set in shop for "#), "{table}");
    for format in ["table", "json", "yaml", "name"] {
        let all = server.done(&["events", "-o", format]);
        assert!(all.contains(&id) && !all.contains("hunter2") && !all.contains('\x1b'), "{all}");
    }
    assert_eq!(server.json(&["events", "--show-secrets"])["entries"][0]["value"], "hunter2");
    assert_eq!(server.done(&["events", "--name", "K/", "-o", "name"]).trim(), id);
    assert_eq!(server.done(&["events", "--kind", "revoked", "--until", "1h"]), "");
    assert!(server.run(&["events", "--name", "nobody"]).2.contains("--kind all"));

    for (flags, why) in [
        (["--kind", "expird"], "did you mean expired?"),
        (["--since", "soon"], "use an age"),
        (["--since=1h", "--until=2h"], "ends before it begins"),
        (["--follow", "--until=2h"], "cannot be used with"),
    ] {
        let (code, said) = server.fails(&[&["events"], &flags[..]].concat());
        assert!(code == 2 && said.contains(why), "{said}");
    }
}

#[test]
fn a_group_can_be_listed_across_pages() {
    let server = Server::start();
    let ids = block_on(async {
        let client = server.admin().client();
        let ids: Vec<_> = (1..=1100).map(LeaseId).collect();
        let leases = ids.iter().map(|id| NewLease { id: id.0, ..long_lease() });
        client.grant_all(leases.collect()).await.expect("leases");
        client.revoke_all(&ids, "drained").await.expect("a revocation");
        ids
    });
    let events =
        |flags: &[&str]| server.admin().run(&[&["events", "--kind=revoked,released"], flags].concat());
    let (_, table, said) = events(&[]);
    assert!(table.contains("1100 leases were") && said.contains("--ungrouped"), "{table}{said}");
    let (_, names, said) = events(&["-o=name", "--limit=1050"]);
    assert!(names.lines().count() == 1050 && said.contains("raise --limit"), "{said}");
    let mut listed: Vec<LeaseId> =
        events(&["-o=name", "--limit=5000"]).1.lines().map(|id| id.parse().expect("an ID")).collect();
    listed.sort();
    assert_eq!(listed, ids);
}

#[test]
fn following_survives_an_outage_and_can_be_resumed() {
    let mut server = Server::start_durable(&[]);
    let command = ["events", "-f", "--kind=revoked", "--ungrouped", "-o=json", "--command-timeout=5s"];
    let parse = |line: String| serde_json::from_str::<Value>(&line).expect("JSON");
    revoke_key(&server, "k/1");
    let follower = server.spawn(&command);
    let first = parse(follower.stdout.line());
    assert_eq!(first["name"], "k/1");
    server.kill();
    follower.stderr.wait_for("reconnecting");
    follower.signal(Signal::STOP);
    server.restart();
    revoke_key(&server, "k/2");
    follower.signal(Signal::CONT);
    revoke_key(&server, "k/3");
    let position = first["position"].as_str().expect("a position");
    let resumed = server.spawn(&[&command[..], &["--limit=1", "--after", position]].concat());
    for key in ["k/2", "k/3"] {
        assert_eq!(parse(follower.stdout.line())["name"], key);
        assert_eq!(parse(resumed.stdout.line())["name"], key);
    }
}

#[test]
fn the_read_token_neither_sees_nor_finds_hidden_keys() {
    let server = Server::start();
    let agent = Agent::start(&server.admin(), &[]);
    revoke_key(&server.admin(), "/sessions/hidden/1");
    revoke_key(&server.admin(), "/sessions/hidden/2");
    let get = |role, query: &str| {
        let request = agent.anonymous("GET", &format!("/api/v1/events?{query}"));
        request.header("Tenure-Token", &agent.token(role)).send().json()
    };
    for query in ["", "ungrouped", "name=hidden"] {
        assert!(get("admin", query).to_string().contains("/hidden"), "{query}");
        assert!(!get("read", query).to_string().contains("/hidden"), "{query}");
    }
    assert_eq!(get("read", "name=hidden")["entries"], serde_json::json!([]));
}
