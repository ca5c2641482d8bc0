//! Registrations and service files are read as Consul reads them.

use std::fs;

use serde_json::json;

use super::{register, wait_for_ids};
use crate::harness::{Agent, Endpoints, Server, Signal, is_secured};

#[test]
fn the_files_of_consul_load() {
    let server = Server::start();
    server.allow(&["--service=mail"]);
    let dir = server.file("services");
    fs::create_dir_all(dir.join("folder.json")).expect("a directory");
    for (name, text) in [
        ("acl.hcl", r#"acl { default_policy = "deny" }"#),
        ("acl_off.json", r#"{"acl": {"enabled": false}}"#),
        ("null.json", "null"),
        ("empty.hcl", ""),
        ("comment.hcl", "# none yet"),
        ("empty.json", ""),
        ("object.json", "{}"),
        ("db.json", r#"{"service": {"name": "db", "weights": [{"warning": 0}], "meta": [{"a": "b"}]}}"#),
        (
            "web.hcl",
            r#"service { "name" = "web", weights { passing = 5 }
                 check { args = ["sh", "-c", "test ${UNSET:-1} = 1"] shell = "/none" interval = "1h" } }"#,
        ),
    ] {
        fs::write(dir.join(name), text).expect("a file");
    }
    let agent = Agent::start(&server, &[&format!("--services={}", dir.display())]);
    wait_for_ids(&agent, "web?passing", &["web"]);
    let services = agent.get("/v1/agent/services").json();
    assert_eq!(services["web"]["Weights"], json!({"Passing": 5, "Warning": 1}));
    assert_eq!(services["db"]["Weights"], json!({"Passing": 1, "Warning": 0}));
    assert_eq!(services["db"]["Meta"], json!({"a": "b"}));

    let consul = |text: &str| {
        fs::write(dir.join("consul.hcl"), text).expect("a file");
        agent.process.signal(Signal::HUP);
    };
    consul(r#"data_dir = "/var/lib/consul" encrypt = "s3cret" service { name = "mail" }"#);
    wait_for_ids(&agent, "mail", &["mail"]);
    assert!(agent.process.stderr.wait_for("data_dir, encrypt").contains("have no effect"));
    assert_eq!(agent.process.stderr.find("s3cret"), None);
    consul(r#"service { name = "mail" check { ttl = "soon" } }"#);
    assert!(!agent.process.stderr.wait_for("Check.TTL: use a duration").contains("has no effect"));
    consul(r#"servce { name = "mail" }"#);
    agent.process.stderr.wait_for("field servce: is unknown; did you mean service?");
    if !is_secured() {
        consul("acl { enabled = true }");
        agent.process.stderr.wait_for("acl.default_policy: restricts access");
    }
}

#[test]
fn requests_can_have_nulls_and_the_typical_kind() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    let web = json!({"Name": "web", "Kind": "typical", "Tags": ["a", null], "Meta": {"b": null}, "Weights": {"Passing": 5}});
    register(&agent, web);
    let listed = &agent.get("/v1/catalog/service/web").json()[0];
    assert_eq!(
        json!(["ServiceKind", "ServiceTags", "ServiceMeta", "ServiceWeights"].map(|name| &listed[name])),
        json!(["", ["a", ""], {"b": ""}, {"Passing": 5, "Warning": 0}])
    );
    let proxy = json!({"Name": "web", "Kind": "connect-proxy"});
    agent.put("/v1/agent/service/register", proxy).fails(400, "field Kind: Consul Connect");
    let script = json!({"Name": "web", "Check": {"Script": "true", "Shell": "bash", "Interval": "1s"}});
    agent.put("/v1/agent/service/register", script).fails(400, "field Check.Shell: is not supported");
}
