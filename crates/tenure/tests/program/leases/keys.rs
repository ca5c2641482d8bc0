//! From a key to its lease and back: `tenure explain`, and the first key of a lease without a holder. The test cluster has the faults.

use crate::harness::{Agent, Endpoints, Server, TENURE, done, program, require_programs};

/// Writes a key with a lease of etcd's API, and returns the ID.
fn register(server: &Server, key: &str) -> String {
    server.json(&["put", key, "v", "--ttl=1h"])["lease"].as_str().expect("an ID").to_owned()
}

#[test]
fn a_missing_key_leads_to_its_lease() {
    let server = Server::start();
    let key = "k/it's $(gone)";
    let id = register(&server, key);
    server.done(&["lease", "revoke", &id, "--reason=replaced"]);
    let (code, why) = server.fails(&["get", key]);
    assert!(code == 3 && why.contains(r"`tenure explain 'k/it'\''s $(gone)'`"), "{why}");
    assert!(server.fails(&["get", "k/\x1b'"]).1.contains(r"`tenure explain $'k/\x1b\''`"));

    let text = server.done(&["explain", key]);
    assert!(text.starts_with(&format!("Key {key} was deleted at ")), "{text}");
    assert!(text.contains(&format!("because its lease was revoked.\nLease {id} was revoked ")), "{text}");
    assert_eq!(server.done(&["lease", "explain", key]).lines().next(), text.lines().next());
    assert_eq!(server.done(&["explain", key, "-o", "name"]).trim(), id);
    assert!(server.done(&["explain", &id]).contains(&format!("\nFirst key: {key}\n")));
    assert_eq!(server.run(&["explain", ""]).0, Some(2));
    assert!(server.run(&["explain", "k/never"]).2.contains("/consul/kv/"));

    register(&server, key);
    let text = server.done(&["explain", key]);
    assert!(text.contains(&format!(" with its revoked lease; see `tenure explain {id}`")), "{text}");
}

#[test]
fn a_key_that_looks_like_an_id_needs_a_flag() {
    let server = Server::start();
    let (code, why) = server.fails(&["explain", "10042"]);
    assert!(code == 3 && why.contains("`tenure explain --as-key 10042`"), "{why}");

    server.done(&["put", "k/10042", "v"]);
    let (code, why) = server.fails(&["lease", "explain", "k/10042"]);
    assert!(code == 3 && why.contains("`tenure explain k/10042`"), "{why}");
    for command in [&["explain"][..], &["explain", "--as-key"], &["lease", "explain", "--as-key"]] {
        assert_eq!(server.json(&[command, &["k/10042"]].concat())["kind"], "exists");
    }
}

#[test]
fn a_lease_without_a_holder_is_shown_with_its_first_key() {
    let server = Server::start();
    let id = register(&server, "k/till\n7");
    let shows_key = |command: &[&str]| {
        let text = server.done(&[&["lease"], command].concat());
        assert!(text.ends_with(" k/till\\n7\n"), "{command:?}: {text}");
    };
    shows_key(&["ls"]);
    shows_key(&["get", &id]);
    shows_key(&["tree", &id]);
    assert_eq!(server.json(&["lease", "get", &id])["first_key"], "k/till\n7");
    server.done(&["lease", "revoke", &id]);
    shows_key(&["ls", "--ended"]);
    shows_key(&["watch", &id]);
}

#[test]
fn a_watch_has_times_on_a_terminal_and_on_request() {
    let server = Server::start();
    let id = register(&server, "k");
    server.done(&["lease", "revoke", &id]);
    let change = server.json(&["lease", "watch", &id]);
    assert_eq!(change["at"], change["end"]["at"]);
    let start = format!("{}  {id}  ", change["at"].as_str().expect("a date"));
    assert!(server.done(&["lease", "watch", &id]).starts_with(&id));
    assert!(server.done(&["lease", "watch", &id, "--times"]).starts_with(&start));
    require_programs!("script");
    let line = format!("$TENURE --endpoints {} lease watch {id}", server.endpoint);
    assert!(done(program("script", &["-qfc", &line, "/dev/null"]).env("TENURE", TENURE)).contains(&start));
}

#[test]
fn the_read_token_sees_no_secret_first_key() {
    let server = Server::start();
    let admin = server.admin();
    let id = register(&server, "k");
    for key in ["/sessions/hush", &format!("a/{}", id.trim_start_matches('0'))] {
        admin.done(&["put", key, "v", "--lease", &id]);
    }
    let agent = Agent::start(&admin, &[]);
    let read = |path: &str| agent.anonymous("GET", path).header("Tenure-Token", &agent.token("read")).send();
    for path in ["leases", &format!("leases/{id}"), "lock?name=a", "explanation?key=k"] {
        let path = format!("/api/v1/{path}");
        assert!(agent.get(&path).text().contains("hush"), "{path}");
        assert!(!read(&path).ok().text().contains("hush"), "{path}");
    }
    read("/api/v1/explanation?key=/sessions/hush").fails(403, "web sessions");
    read("/api/v1/explanation?key=").fails(400, "key");
}

/// `scripts/compat.sh` also runs this against etcd.
#[test]
fn keys_are_explained_on_any_server() {
    let server = Server::start_any();
    let id = register(&server, "k");
    assert!(server.done(&["lease", "ls"]).ends_with("  k\n"));
    assert!(server.done(&["explain", "k"]).starts_with(&format!("Key k exists, and has lease {id}.")));
    server.done(&["del", "k"]);
    assert!(server.done(&["lease", "explain", "k"]).starts_with("Key k was deleted by a client "));

    let id = register(&server, "k");
    server.done(&["lease", "revoke", &id]);
    let revision = server.json(&["put", "k2", "v"])["header"]["revision"].to_string();
    let revoked = server.json(&["explain", "k"]);
    assert!(revoked["lease_id"] == id.as_str() && revoked["by_request"] != true, "{revoked}");

    server.done(&["compact", &revision]);
    let (code, text, _) = server.run(&["explain", "k/never"]);
    assert!(code == Some(3) && text.contains(&format!("existed before revision {revision},")), "{text}");
}
