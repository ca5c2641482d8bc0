//! Blocking queries for the definition of an instance.

use serde_json::json;
use tenure_testkit::{TestCluster, eventually, simulate};

use super::register;

#[test]
fn a_query_with_the_hash_of_an_instance_waits_for_its_change() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let with_hash = async || {
            let reply = agent.get("/v1/agent/service/web").await;
            let hash = reply.header("X-Consul-ContentHash").expect("a hash").to_owned();
            assert_eq!(reply.json()["ContentHash"], hash);
            format!("/v1/agent/service/web?hash={hash}")
        };
        let block = async || {
            let pending = agent.request("GET", &with_hash().await).start();
            eventually("the query is blocked", async || agent.metric("waiting_requests").await > 0.0).await;
            pending
        };
        register(&agent, json!({"Name": "web", "Port": 1})).await;
        assert_eq!(agent.get(&format!("{}&wait=10ms", with_hash().await)).await.json()["Port"], 1);
        let waiting = block().await;
        register(&agent, json!({"Name": "db"})).await;
        register(&agent, json!({"Name": "web", "Port": 2})).await;
        assert_eq!(waiting.reply().await.json()["Port"], 2);
        let waiting = block().await;
        agent.put("/v1/agent/service/deregister/web", json!({})).await.ok();
        waiting.reply().await.fails(404, "Unknown service ID");
    });
}
