//! Filters, and the rows of lists. compat/programs/test_catalog_reads.py compares the answers with Consul's.

use serde_json::{Value, json};
use tenure_agent::services;
use tenure_client::{KeyRange, Put};
use tenure_testkit::{TestAgent, TestCluster, eventually, simulate};

use super::{HOUR, SECOND, ids, register, wait_for_ids, with_ttl};

/// The agent has the metadata `rack=HOST`.
async fn start(cluster: &TestCluster, host: &str) -> TestAgent {
    let agent = cluster.agent_with(host, |settings| {
        settings.ttl = 10 * SECOND;
        settings.node_meta.insert("rack".to_owned(), host.to_owned());
    });
    agent.await
}

/// Waits until the rows of a list have these values at a JSON pointer.
async fn wait_for(agent: &TestAgent, path: &str, pointer: &str, expected: Value) {
    eventually(&format!("{path} has {expected}"), async || {
        let rows = agent.get(&format!("/v1/{path}")).await.json();
        let found: Value =
            rows.as_array().expect("a list").iter().map(|row| json!(row.pointer(pointer))).collect();
        (found == expected).then_some(()).ok_or(rows.to_string())
    })
    .await;
}

#[test]
fn selections_neither_use_nor_fill_the_cache() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let a = start(&cluster, "a").await;
        let b = start(&cluster, "b").await;
        register(&a, with_ttl("1")).await;
        register(&b, with_ttl("2")).await;
        wait_for_ids(&a, "web?filter=Node.Meta.rack==b", &["2"]).await;
        for _ in 0..2 {
            assert_eq!(ids(&a, "web?node-meta=rack:b").await, ["2"]);
            assert_eq!(ids(&a, "web?filter=Service.ID==1").await, ["1"]);
            assert_eq!(ids(&a, "web?filter=Node.Meta.rack==a&consistent").await, ["1"]);
            assert_eq!(ids(&a, "web").await, ["1", "2"]);
            for query in ["filter=ServicePort==1", "node-meta=rack:c"] {
                assert_eq!(a.get(&format!("/v1/catalog/services?{query}")).await.json(), json!({}));
            }
            assert_eq!(a.get("/v1/catalog/services").await.json(), json!({"consul": [], "web": []}));
        }
        wait_for(&a, "agent/members?filter=Name!=a", "/Name", json!(["b"])).await;
        a.delete("/v1/kv/?recurse&filter=a").await.fails(400, "not supported on this route");

        // The unfiltered list of services does not change with a port.
        let waiting = a.block("/v1/catalog/services?filter=ServicePort==1").await;
        register(&b, json!({"Name": "web", "ID": "2", "Port": 1})).await;
        eventually("the query has ended", async || a.metric("waiting_requests").await == 0.0).await;
        assert_eq!(waiting.reply().await.json(), json!({"web": []}));
    });
}

#[test]
fn a_change_of_a_node_reaches_cached_responses() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let a = start(&cluster, "a").await;
        let node = |rack| json!({"Node": "x", "Address": "10.0.0.1", "NodeMeta": {"rack": rack}, "Service": {"Service": "db"}});
        a.put("/v1/catalog/register", node("1")).await.ok();
        let waiting = a.block("/v1/health/service/db").await;
        a.put("/v1/catalog/register", node("2")).await.ok();
        let entry = &a.get("/v1/health/service/db").await.json()[0];
        assert_eq!((&entry["Node"]["Meta"], &entry["Checks"]), (&json!({"rack": "2"}), &json!([])));
        assert_eq!(waiting.reply().await.json()[0], *entry);
        wait_for(&a, "agent/members", "/Name", json!(["a"])).await;
    });
}

#[test]
fn callers_cannot_select_by_data_that_they_may_not_see() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let value = r#"{"address": "10.0.0.1", "meta": {"password": "secret"}}"#;
        cluster.admin().put(Put::new("/services/web/1", value)).await.unwrap();
        let agent = cluster.agent_with("a", |settings| {
            settings.requires_tokens = true;
            settings.node_meta.insert("password".to_owned(), "secret".to_owned());
        });
        let agent = agent.await;
        for path in [
            "health/service/web?filter=s+in+Service.Meta.password",
            "health/state/any?filter=s+in+Output",
            "catalog/services?filter=password+in+ServiceMeta",
            "catalog/nodes?node-meta=password:secret",
            "agent/checks?filter=s+in+Notes",
        ] {
            agent.get(&format!("/v1/{path}")).await.fails(403, "token");
        }
    });
}

#[test]
fn rows_show_the_identity_of_the_node_and_empty_addresses() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = start(&cluster, "a").await;
        for (id, address) in [("1", ""), ("2", "127.0.0.1"), ("3", "::1")] {
            register(&agent, json!({"Name": "web", "ID": id, "Address": address})).await;
        }
        let path = "health/service/web";
        let id = &agent.get("/v1/agent/self").await.json()["Config"]["NodeID"];
        wait_for(&agent, path, "/Node/ID", json!([id, id, id])).await;
        wait_for(&agent, path, "/Node/Address", json!(vec!["127.0.0.1"; 3])).await;
        wait_for(&agent, path, "/Service/Address", json!(["", "127.0.0.1", "::1"])).await;
    });
}

#[test]
fn a_dead_node_is_critical_as_soon_as_one_kind_of_its_leases_runs_out() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let a = start(&cluster, "a").await;
        start(&cluster, "b").await;
        let c = cluster.agent_with("c", |settings| {
            settings.ttl = HOUR;
            settings.critical_after = Some(10 * SECOND);
        });
        register(&c.await, with_ttl("1")).await;
        wait_for(
            &a,
            "health/state/passing?filter=CheckID==serfHealth",
            "/Node",
            json!(["a", "b", "c", "m1"]),
        )
        .await;
        cluster.kill("b");
        cluster.kill("c");
        wait_for(&a, "health/state/critical?filter=CheckID==serfHealth", "/Node", json!(["b", "c"])).await;
        wait_for(&a, "health/node/b", "/Output", json!(["Agent not live or unreachable"])).await;
        wait_for(&a, "health/service/web", "/Checks/0/Status", json!(["critical"])).await;
        wait_for(&a, "catalog/nodes?node-meta=rack:b", "/Node", json!(["b"])).await;

        a.put("/v1/catalog/register", json!({"Node": "x", "Address": "10.0.0.1"})).await.ok();
        for (query, expected) in
            [("", json!(["alive", "alive"])), ("?all", json!(["failed", "alive", "alive", "external"]))]
        {
            let rows = a.get(&format!("/api/v1/nodes{query}")).await.json();
            assert_eq!(
                Value::from_iter(rows.as_array().unwrap().iter().map(|row| row["state"].clone())),
                expected
            );
        }
    });
}

#[test]
fn the_service_consul_has_the_members_that_answer() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let a = start(&cluster, "a").await;
        let path = "health/service/consul?passing";
        wait_for(&a, path, "/Node/Node", json!(cluster.members())).await;
        assert_eq!(a.get("/v1/catalog/services").await.json(), json!({"consul": []}));
        let index = a.get(&format!("/v1/{path}")).await.index();
        let waiting = a.block(&format!("/v1/{path}")).await;
        cluster.pause("m3");
        assert!(waiting.reply().await.index() > index);
        wait_for(&a, path, "/Node/Node", json!(["m1", "m2"])).await;
        wait_for(&a, "health/state/critical", "/Node", json!(["m3"])).await;
        cluster.resume("m3");
        wait_for(&a, path, "/Node/Node", json!(cluster.members())).await;
    });
}

#[test]
fn an_agent_does_not_select_by_metadata_that_it_may_not_read() {
    for (prefix, status) in [("/other/", 403), ("/consul/nodes/", 403), ("/consul/", 200)] {
        simulate(async move || {
            let cluster = TestCluster::start(1).await;
            let ranges = [services::key_ranges(None).unwrap(), vec![KeyRange::prefix(prefix)]].concat();
            let agent = cluster.agent_as("a", cluster.add_user("a", ranges).await, |_| {}).await;
            for path in [
                "health/service/web?filter=Node.Meta.rack!=a",
                "catalog/services?filter=rack+in+NodeMeta",
                "health/state/any?node-meta=rack:a",
            ] {
                assert_eq!(agent.get(&format!("/v1/{path}")).await.status, status, "{prefix} {path}");
            }
            agent.get("/v1/health/service/web?filter=Service.Meta.rack!=a").await.ok();
        });
    }
}

#[test]
fn a_large_pattern_is_refused_for_a_long_text() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let a = start(&cluster, "a").await;
        let node = json!({"Node": "x", "Address": "10.0.0.1", "Service": {"Service": "db"}, "NodeMeta": {"long": "a".repeat(20_000)}});
        a.put("/v1/catalog/register", node).await.ok();
        a.get("/v1/health/service/db?filter=Node.Meta.long+matches+%60b%7B900%7D%60")
            .await
            .fails(400, "too large for the texts");
        assert_eq!(ids(&a, "db?filter=Node.Meta.long+matches+a").await, ["db"]);
    });
}
