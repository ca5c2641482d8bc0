//! Tests access to configuration sets through the agent's implementation of Consul's KV API.

use serde_json::{Value, json};

use super::kv::{entry, names, put, txn};
use crate::harness::{Agent, Endpoints, Server};

const SHOP: &str = "/api/v1/config/shop";

fn pairs(list: Value) -> Value {
    list.as_array().expect("a list").iter().map(|pair| json!([pair["Key"], pair["Value"]])).collect()
}

#[test]
fn items_are_keys_in_the_form_of_properties() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    let items =
        json!({"log": {"level": "info", "file": ""}, "no": [], "secret": null, "to": ["a", {"port": 4}]});
    agent.put(SHOP, items).ok();
    assert_eq!(
        pairs(agent.get("/v1/kv/config/shop/?recurse").json()),
        json!([
            ["config/shop/log.file", ""],
            ["config/shop/log.level", "aW5mbw=="],
            ["config/shop/secret", ""],
            ["config/shop/to[0]", "YQ=="],
            ["config/shop/to[1].port", "NA=="]
        ])
    );
    for (item, value) in [("log/level", "info"), ("to%5B1%5D.port", "4"), ("to", r#"["a",{"port":4}]"#)] {
        assert_eq!(agent.get(&format!("/v1/kv/config/shop/{item}?raw&consistent")).ok().text(), value);
    }
    assert_eq!(names(&agent, "config/shop/l?separator=."), json!(["config/shop/log."]));
    assert_eq!(names(&agent, "config/shop?separator=.")[0], "config/shop/log.");
    for path in ["config/shop/other", "config/common/?recurse", "other/key"] {
        let missing = agent.get(&format!("/v1/kv/{path}"));
        assert!(
            missing.status == 404 && missing.index() > 0 && missing.header("X-Consul-LastContact").is_some(),
            "{path}"
        );
    }
}

#[test]
fn a_set_hides_and_protects_its_folder() {
    let server = Server::start();
    let agent = Agent::start(&server.admin(), &["--require-tokens"]);
    for key in ["config/shop/data", "config/shop.yml", "config/other/data", "z"] {
        assert!(put(&agent, key, "x"));
    }
    for set in [SHOP, "/api/v1/config/shop,prod"] {
        agent.put(set, json!({"workers": 4})).ok();
    }
    let of_sets = ["config/shop,prod/workers", "config/shop/workers"];
    assert_eq!(
        names(&agent, "?"),
        json!(["config/other/data", of_sets[0], "config/shop.yml", of_sets[1], "z"])
    );
    assert_eq!(names(&agent, "config/shop?"), json!([of_sets[0], "config/shop.yml", of_sets[1]]));
    assert_eq!(names(&agent, "?separator=/"), json!(["config/", "z"]));

    let as_app = |path| {
        agent
            .anonymous("GET", &format!("/v1/kv/config/{path}"))
            .header("X-Consul-Token", &agent.token("app"))
            .send()
    };
    for path in ["?keys", "other/data", "other/?recurse", "shop.yml", "shop.yml?recurse"] {
        as_app(path).fails(403, "kv or admin token");
    }

    let refused = agent.request("PUT", "/v1/kv/config/shop/workers").send();
    assert_eq!(refused.header("Allow"), Some("GET"));
    refused.fails(405, "tenure config set");
    agent.delete("/v1/kv/config/shop/?recurse").fails(405, "tenure config set");
    txn(&agent, [json!({"Verb": "set", "Key": "config/shop/new"})]).fails(405, "tenure config set");
    agent.delete("/v1/kv/config/o?recurse").ok();
    agent.delete(SHOP).ok();
    assert_eq!(names(&agent, "config/?"), json!([of_sets[0], "config/shop.yml", "config/shop/data"]));
}

#[test]
fn all_agents_have_the_same_index_for_a_set() {
    let server = Server::start();
    let one = Agent::start(&server, &[]);
    one.get("/v1/kv/config/shop/workers");
    one.put(SHOP, json!({"workers": 4})).ok();
    let published = server.json(&["get", "/config/shop"])["kvs"][0]["mod_revision"].clone();
    assert!(put(&one, "later", "x"));
    for agent in [&one, &Agent::start(&server, &["--node=b"])] {
        assert_eq!(entry(agent, "config/shop/workers")["ModifyIndex"], published);
    }

    let path = format!("{SHOP}/overrides/workers");
    one.put(&path, json!({"value": 8, "for": "1h"})).ok();
    let (before, waiting) =
        (one.get("/v1/kv/config/shop/workers").index(), one.block("/v1/kv/config/shop/workers?raw"));
    one.delete(&path).ok();
    let after = waiting.reply();
    assert!(after.index() > before && after.text() == "4");
}

/// Spring waits for `APP,PROFILE` first, which is usually empty.
#[test]
fn any_change_ends_the_wait_for_a_prefix() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    server.done(&["config", "set", "shop", "workers", "4"]);
    let before = agent.get("/v1/kv/config/shop/?recurse").index();
    let [empty, one, all] = ["common/?recurse", "shop/workers?raw", "shop?recurse"]
        .map(|path| agent.block(&format!("/v1/kv/config/{path}")));
    server.done(&["config", "set", "shop", "workers", "8"]);
    assert_eq!((empty.reply().status, one.reply().text()), (404, "8".to_owned()));
    assert_eq!(all.reply().json()[0]["Value"], "OA==");
    let changed = agent.get("/v1/kv/config/shop/?recurse").index();
    assert!(changed > before);

    // Spring refreshes its beans if the index changes.
    let [other, created] =
        ["shop", "common"].map(|set| agent.block(&format!("/v1/kv/config/{set}/?recurse")));
    server.done(&["config", "set", "common", "a", "1"]);
    assert_eq!((other.reply().index(), created.reply().status), (changed, 200));

    server.allow(&["--config=web"]);
    let empty = agent.block("/v1/kv/config/web/?recurse");
    assert!(put(&agent, "config/web.yml", "a: 1"));
    assert_eq!(empty.reply().status, 404);
}
