//! Configuration sets as Consul's keys during an outage.

use serde_json::json;
use tenure_agent::config;
use tenure_client::Login;
use tenure_testkit::{TestAgent, TestCluster, simulate};

use super::kv::put;

#[test]
fn sets_need_neither_the_cluster_nor_a_permission_for_other_keys() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let shop = config::ConfigSet::new(&cluster.admin(), "shop").unwrap();
        shop.put(&config::Author::default(), "workers", json!(4)).await.unwrap();
        let allowed = ["shop", "common"].map(|set| config::key_ranges(Some(set)).unwrap());
        let ann = cluster.add_user("ann", allowed.concat()).await;
        let agents = [
            cluster.agent_as("a", ann, |_| {}).await,
            cluster.agent_as("b", Login::password("root", "root"), |_| {}).await,
        ];
        let statuses = async |agent: &TestAgent| {
            let mut statuses = Vec::new();
            for path in ["shop/?recurse", "shop?recurse", "common/?recurse", "common?recurse", "common/a"] {
                statuses.push(agent.get(&format!("/v1/kv/config/{path}")).await.status);
            }
            statuses
        };
        for agent in &agents {
            assert_eq!(statuses(agent).await, [200, 200, 404, 404, 404]);
        }
        assert!(put(&agents[1], "config/web/data", "x").await);
        agents[1].get("/v1/kv/config/web/?recurse").await.ok();
        cluster.kill("m1");
        assert_eq!(statuses(&agents[1]).await, [200, 200, 404, 404, 404]);
        assert_eq!(agents[1].get("/v1/kv/config/web/?recurse").await.status, 500);
    });
}
