//! The files of the console, `tenure console`, and the routes that keep pages up to date. console/test has the tests in a browser.

use serde_json::{Value, json};

use super::all_pages;
use crate::harness::{Agent, Endpoints, Server, wait_for};

#[test]
fn the_files_need_no_token_and_have_a_strict_policy() {
    let server = Server::start();
    let agent = Agent::start(&server.admin(), &["--require-tokens"]);
    let get = |path: &str| agent.anonymous("GET", path);
    for path in ["/", "/ui"] {
        assert_eq!(get(path).send().header("Location"), Some("ui/"));
    }
    let page = get("/ui/").send().ok();
    assert!(page.text().contains("main.js"));
    assert!(page.header("Content-Security-Policy").expect("a policy").starts_with("default-src 'none';"));
    let script = get("/ui/main.js").send().ok();
    assert_eq!(script.header("Content-Type"), Some("text/javascript; charset=utf-8"));
    let tag = script.header("ETag").expect("a tag");
    assert_eq!(get("/ui/main.js").header("If-None-Match", tag).send().status, 304);
    assert_eq!(get("/ui/").header("If-None-Match", tag).send().status, 200);
    for path in ["/ui/missing.js", "/ui/lib", "/ui/..%2ftest%2fharness.js"] {
        get(path).send().fails(404, "no such file");
    }

    assert_eq!(get("/api/v1/agent").send().json(), json!({"role": null}));
    assert_eq!(
        get("/api/v1/agent").header("Tenure-Token", &agent.token("read")).send().json()["role"],
        "read"
    );
}

#[test]
fn a_version_changes_only_with_its_topic() {
    let server = Server::start();
    let (admin, agent) = (server.admin(), Agent::start(&server.admin(), &["--require-tokens"]));
    let version = |topic: &str| agent.get(&format!("/api/v1/changes?{topic}")).json();
    let [keys, leases, quiet] = ["prefix=a/", "leases", "prefix=b/"].map(version);
    admin.done(&["put", "a/1", "x"]);
    wait_for("the keys have another version", || version("prefix=a/") != keys);
    admin.done(&["lease", "grant", "1h"]);
    wait_for("the leases have another version", || version("leases") != leases);
    assert_eq!(version("prefix=b/"), quiet);

    // Above the limit, a watch ends, which looks like a change.
    (0..256).for_each(|number| drop(version(&format!("prefix={number}"))));
    assert_ne!(version("prefix=b/"), quiet);
    let sessions = agent.anonymous("GET", "/api/v1/changes?prefix=/sessions/");
    sessions.header("Tenure-Token", &agent.token("read")).send().fails(403, "web sessions");
}

#[test]
fn an_override_ends_only_if_it_is_the_one_that_the_caller_saw() {
    let server = Server::start();
    let agent = Agent::start(&server.admin(), &[]);
    for workers in 1..=3 {
        agent.put("/api/v1/config/shop", json!({"workers": workers})).ok();
    }
    let versions = all_pages(&agent, "/api/v1/config/shop/history?newest_first");
    assert_eq!(versions.iter().map(|one| one["version"].clone()).collect::<Value>(), json!([3, 2, 1]));

    let path = "/api/v1/config/shop/overrides/workers";
    let [old, new] = [8, 9].map(|value| agent.put(path, json!({"value": value, "for": "1h"})).json());
    let end =
        |seen: &Value| agent.delete(&format!("{path}?lease={}", seen["lease"].as_str().expect("an ID")));
    let items = || agent.get("/api/v1/config/shop?consistent").json();
    assert_eq!((end(&old).status, items()), (412, json!({"workers": 9})));
    assert_eq!((end(&new).status, items()), (200, json!({"workers": 3})));
    agent.delete(&format!("{path}?lease=new")).fails(400, "parameter lease");

    let path = "/api/v1/config/shop/overrides";
    agent.put("/api/v1/config/shop", json!({"//a": 1})).ok();
    agent.put(&format!("{path}?item=//a"), json!({"value": 2, "for": "1h"})).ok();
    assert_eq!(items(), json!({"//a": 2}));
    agent.delete(&format!("{path}?item=//a")).ok();
    agent.delete(path).fails(400, "parameter item: is missing");
}
