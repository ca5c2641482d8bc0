//! Agents join the list of nodes, fail and return.

use serde_json::{Value, json};
use tenure_agent::services;
use tenure_client::leases::ListRequest;
use tenure_client::{Get, KeyRange};
use tenure_testkit::{TestAgent, TestCluster, eventually, simulate};
use tokio::time::sleep;

use super::{HOUR, SECOND, register, with_ttl};

async fn fields(agent: &TestAgent, path: &str, names: [&str; 2]) -> Value {
    let list = agent.get(path).await.json();
    list.as_array().expect("a list").iter().map(|row| json!(names.map(|name| &row[name]))).collect()
}

#[test]
fn agents_join_fail_and_return() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let one = cluster.agent_with("a", |settings| settings.address = Some("10.0.0.1".to_owned())).await;
        let other = cluster
            .agent_with("B", |settings| {
                settings.address = Some("10.0.0.2".to_owned());
                settings.ttl = 3 * SECOND;
                settings.grace = HOUR;
            })
            .await;
        let nodes = async || fields(&one, "/v1/catalog/nodes", ["Node", "Address"]).await;
        eventually("both have joined", async || {
            nodes().await == json!([["a", "10.0.0.1"], ["B", "10.0.0.2"], ["m1", "net"]])
        })
        .await;

        let waiting = one.block("/v1/catalog/node/b").await;
        register(&other, with_ttl("web-1")).await;
        assert_eq!(waiting.reply().await.json()["Services"]["web-1"]["Port"], 8080);
        assert_eq!(one.get("/v1/catalog/node-services/b").await.json()["Services"][0]["ID"], "web-1");
        assert_eq!(one.get("/v1/catalog/node/c").await.json(), Value::Null);
        assert_eq!(
            one.get("/v1/status/peers").await.json(),
            json!([one.get("/v1/status/leader").await.json()])
        );

        let lease_checks = async |state: &str| {
            let checks = one.get(&format!("/v1/health/state/{state}")).await.json();
            let of_agent = |check: &&Value| check["CheckID"] == "serfHealth" && check["Node"] != "m1";
            let found = checks.as_array().expect("a list").iter().filter(of_agent);
            found.map(|check| json!([check["Node"], check["Definition"]])).collect::<Value>()
        };
        assert_eq!(lease_checks("any").await, json!([["B", {}], ["a", {}]]));

        cluster.kill("B");
        let members = async || fields(&one, "/v1/agent/members?filter=Name!=m1", ["Name", "Status"]).await;
        eventually("it has failed", async || members().await == json!([["a", 1], ["B", 4]])).await;
        assert_eq!(lease_checks("critical").await, json!([["B", {}]]));
        assert_eq!(lease_checks("passing").await, json!([["a", {}]]));
        cluster.restart("B");
        other.wait_until_listening().await;
        eventually("it is back", async || members().await == json!([["a", 1], ["B", 1]])).await;
    });
}

#[test]
fn an_agent_that_may_not_read_sessions_joins() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let keys = [services::key_ranges(None).unwrap(), vec![KeyRange::prefix("/consul/nodes/")]].concat();
        let agent = cluster.agent_as("a", cluster.add_user("agent", keys).await, |_| {}).await;
        assert_eq!(
            fields(&agent, "/v1/catalog/nodes", ["Node", "Address"]).await,
            json!([["a", "127.0.0.1"], ["m1", "net"]])
        );
        assert_eq!(cluster.admin().get(Get::prefix("/consul/nodes/")).await.unwrap().count, 1);
    });
}

#[test]
fn a_lazy_agent_writes_nothing_until_it_has_an_instance_and_a_console_never_joins() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let lazy = cluster.agent_with("a", |settings| settings.joins_lazily = true).await;
        let console = cluster.agent_with("b", |settings| {
            settings.node = Some("a".to_owned());
            settings.instance_count_max = 0;
        });
        let console = console.await;
        console.get("/v1/catalog/nodes").await.ok();
        sleep(5 * SECOND).await;
        assert_eq!(cluster.admin().list_leases(ListRequest::default()).await.unwrap().leases, []);
        register(&lazy, with_ttl("1")).await;
        assert_eq!(
            fields(&console, "/v1/catalog/nodes", ["Node", "Address"]).await,
            json!([["a", "127.0.0.1"]])
        );
    });
}
