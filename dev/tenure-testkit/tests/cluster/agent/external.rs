//! Writes to Consul's catalog, for nodes and services without an agent.

use serde_json::{Value, json};
use tenure_agent::services::{self, Services};
use tenure_client::KeyRange;
use tenure_testkit::{TestAgent, TestCluster, eventually, simulate};
use tokio::time::sleep;

use super::{HOUR, SECOND, all_are, ids, instances, keys, register, wait_for_ids, with_ttl};

const REGISTER: &str = "/v1/catalog/register";
const DEREGISTER: &str = "/v1/catalog/deregister";

fn web(node: &str, id: &str) -> Value {
    json!({"Node": node, "Address": "10.0.0.1", "Service": {"Service": "web", "ID": id, "Port": 80}})
}

fn check(id: &str, service_id: &str, status: &str) -> Value {
    json!({"Node": "ext", "SkipNodeUpdate": true, "Check": {"Name": id, "ServiceID": service_id, "Status": status}})
}

async fn write(agent: &TestAgent, body: Value) {
    assert_eq!(agent.put(REGISTER, body).await.json(), true);
}

async fn remove(agent: &TestAgent, body: Value) {
    assert_eq!(agent.put(DEREGISTER, body).await.json(), true);
}

async fn assert_nothing_remains(cluster: &TestCluster) {
    for prefix in ["/services/", "/maintenance/", "/consul/external/", "/consul/node-records/ext"] {
        assert_eq!(keys(cluster, prefix).await, []);
    }
}

#[test]
fn an_external_instance_outlives_its_agent_and_follows_its_node() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        write(&cluster.agent("a").await, web("Ext", "pg/1")).await;
        cluster.kill("a");
        sleep(100 * SECOND).await;
        assert!(all_are(&cluster, "healthy").await);

        let agent = cluster.agent("b").await;
        let before = keys(&cluster, "/services/").await;
        write(&agent, web("EXT", "pg/1")).await;
        assert_eq!(keys(&cluster, "/services/").await, before);

        write(&agent, json!({"node": "ext", "address": "db.test", "NodeMeta": {"a": "b"}, "WriteRequest": {"Token": "t"}})).await;
        write(&agent, json!({"Node": "ext", "Address": "10.9.9.9", "SkipNodeUpdate": true})).await;
        let entry = agent.get("/v1/health/service/web").await.json()[0].take();
        assert_eq!(
            json!([entry["Node"]["Meta"], entry["Service"]["ID"], entry["Checks"]]),
            json!([{"a": "b"}, "pg/1", []])
        );
        assert_eq!(instances(&cluster).await[0]["address"], "db.test");

        remove(&agent, json!({"Node": "ext", "ServiceID": "pg/1"})).await;
        assert!(ids(&agent, "web").await.is_empty());
        for _ in 0..2 {
            remove(&agent, json!({"Node": "ext"})).await;
            assert_eq!(agent.get("/v1/catalog/node/ext").await.json(), Value::Null);
        }
        assert_nothing_remains(&cluster).await;
    });
}

#[test]
fn written_checks_decide_the_health_in_the_next_read() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let agent = cluster.agent("a").await;
        for (path, body, passing) in [
            (REGISTER, web("ext", "1"), &["1"][..]),
            (REGISTER, web("ext", "2"), &["1", "2"]),
            (REGISTER, check("c", "1", ""), &["2"]),
            (REGISTER, web("ext", "1"), &["2"]),
            (REGISTER, check("c", "2", "warning"), &["1"]),
            (REGISTER, check("c", "", "critical"), &[]),
            (REGISTER, web("ext", "3"), &[]),
            (REGISTER, check("d", "3", "critical"), &[]),
            (DEREGISTER, json!({"Node": "ext", "CheckID": "c"}), &["1", "2"]),
            (DEREGISTER, json!({"Node": "ext", "CheckID": "d"}), &["1", "2", "3"]),
        ] {
            agent.put(path, body.clone()).await.ok();
            assert_eq!(ids(&agent, "web?passing").await, passing, "{body}");
        }
        // An instance that an operator has removed does not return.
        Services::new(cluster.admin()).deregister("web", "1@ext").await.unwrap();
        write(&agent, check("c", "", "critical")).await;
        assert_eq!(ids(&agent, "web").await, ["2", "3"]);
        assert!(all_are(&cluster, "critical").await);
    });
}

#[test]
fn a_monitor_reads_the_definition_and_reports_in_a_transaction() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        for service_id in ["1", ""] {
            let mut body = web("ext", "1");
            let definition = json!({"tcp": "db:80", "Header": null, "Interval": "1m30s", "Timeout": 500_000_000, "TTL": "0s"});
            body["Checks"] = json!([{"CheckID": "c", "ServiceID": service_id, "Definition": definition}]);
            write(&agent, body).await;
            let mut check = agent.get("/v1/health/node/ext?consistent").await.json()[0].take();
            assert_eq!(check["Definition"], json!({"TCP": "db:80", "Interval": "90s", "Timeout": "0.5s"}));
            check["Status"] = "passing".into();
            let txn = json!([{"KV": null, "Check": {"Verb": "cas", "Check": check}}]);
            agent.put("/v1/txn", txn.clone()).await.ok();
            assert_eq!(ids(&agent, "web?passing").await, ["1"]);
            agent.put("/v1/txn", txn).await.fails(409, "index is stale");
        }
    });
}

#[test]
fn a_new_name_replaces_the_old_one() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        write(&agent, web("ext", "1")).await;
        write(&agent, check("c", "1", "passing")).await;
        Services::new(cluster.admin()).start_maintenance("web", "1@ext", "disk").await.unwrap();
        let id = "11111111-2222-3333-4444-555555555555";
        write(
            &agent,
            json!({"Node": "ext", "ID": id, "Address": "db", "Service": {"Service": "shop", "ID": "1"}}),
        )
        .await;
        assert!(ids(&agent, "web").await.is_empty());
        let checks = agent.get("/v1/health/checks/shop").await.json();
        assert_eq!([&checks[0]["CheckID"], &checks[1]["Notes"]], ["c", "disk"]);

        write(&agent, json!({"Node": "new", "ID": id, "Address": "db"})).await;
        assert_nothing_remains(&cluster).await;
    });
}

#[test]
fn concurrent_writes_through_several_agents_lose_nothing() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let agents = [cluster.agent("a").await, cluster.agent("b").await, cluster.agent("c").await];
        write(&agents[0], web("ext", "0")).await;
        let body = |number: usize| match number {
            50 => check("node", "", "critical"),
            _ if number.is_multiple_of(10) => check(&number.to_string(), "0", "passing"),
            _ => web("ext", &number.to_string()),
        };
        let start = |number: usize| agents[number % 3].request("PUT", REGISTER).json(&body(number)).start();
        for pending in Vec::from_iter((1..60).map(start)) {
            pending.reply().await.ok();
        }
        assert_eq!(keys(&cluster, "/services/").await.len(), 55);
        assert!(all_are(&cluster, "critical").await);
        assert_eq!(
            agents[0].get("/v1/health/checks/web?consistent").await.json().as_array().unwrap().len(),
            4
        );
        remove(&agents[1], json!({"Node": "ext"})).await;
        assert_nothing_remains(&cluster).await;
    });
}

#[test]
fn the_node_of_an_agent_can_only_be_removed_after_it_has_failed() {
    for may_join in [true, false] {
        simulate(async move || {
            let cluster = TestCluster::start(1).await;
            let of_services = services::key_ranges(None).unwrap();
            let all = [of_services.clone(), vec![KeyRange::prefix("/consul/")]].concat();
            let login = cluster.add_user("b", if may_join { all.clone() } else { of_services }).await;
            let agent = cluster.agent_as("a", cluster.add_user("a", all).await, |_| {}).await;
            let other = cluster.agent_as("b", login, |settings| settings.grace = HOUR).await;
            register(&other, with_ttl("1")).await;
            register(&other, with_ttl("2")).await;
            wait_for_ids(&agent, "web", &["1", "2"]).await;
            for node in ["a", "B"] {
                agent.put(DEREGISTER, json!({"Node": node})).await.fails(409, "running agent");
                agent.put(REGISTER, web(node, "3")).await.fails(409, "running agent");
            }

            cluster.kill("b");
            eventually("it has failed", async || {
                agent.put(REGISTER, web("b", "3")).await.text().contains("has failed")
            })
            .await;
            remove(&agent, json!({"Node": "b", "ServiceID": "1"})).await;
            assert_eq!(ids(&agent, "web").await, ["2"]);
            remove(&agent, json!({"Node": "b"})).await;
            assert!(ids(&agent, "web").await.is_empty());
            write(&agent, web("b", "3")).await;
        });
    }
}

#[test]
fn external_instances_can_be_removed_after_an_agent_has_taken_their_node() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        write(&agent, web("ext", "1")).await;
        write(&agent, web("ext", "2")).await;
        cluster.agent("ext").await.get("/v1/catalog/nodes").await.ok();
        remove(&agent, json!({"Node": "ext", "ServiceID": "1"})).await;
        assert_eq!(ids(&agent, "web").await, ["2"]);
        cluster.kill("ext");
        eventually("it is removed", async || {
            agent.put(DEREGISTER, json!({"Node": "ext"})).await.status == 200
        })
        .await;
        assert!(ids(&agent, "web").await.is_empty());
    });
}

#[test]
fn a_refused_request_names_its_mistake_and_writes_nothing() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        for (field, value, text) in [
            ("Node", json!(""), "field Node: is missing"),
            ("Node", json!("a@b"), "must not contain @"),
            ("Address", json!(""), "SkipNodeUpdate"),
            ("Address", json!("db:80"), "without a port"),
            ("ID", json!("7"), "UUID"),
            ("Datacenter", json!("dc2"), "only dc1"),
            ("Service", json!({"ID": "1"}), "Service.Service"),
            ("Service", json!({"Service": "web", "Kind": "connect-proxy"}), "Connect"),
            ("Check", json!({"Status": "passing"}), "Check.CheckID"),
            ("Check", json!({"Name": "c", "Node": "other"}), "differs"),
            ("Check", json!({"Name": "c", "ServiceID": "2"}), "Unknown service ID"),
            ("Check", json!({"Name": "c", "Definition": {"Interval": "often"}}), "Definition.Interval"),
        ] {
            let mut body = web("ext", "1");
            body[field] = value;
            agent.put(REGISTER, body).await.fails(400, text);
        }
        // Ignoring the field would remove the whole node.
        agent.put(DEREGISTER, json!({"Node": "ext", "Service": "1"})).await.fails(400, "ServiceID");
        assert_nothing_remains(&cluster).await;
    });
}
