//! Blocking queries for services, and deregistrations after a restart.

use serde_json::json;
use tenure_testkit::{TestCluster, simulate};
use tokio::time::sleep;

use super::{SECOND, register, with_ttl};

#[test]
fn a_change_ends_only_the_blocked_queries_for_its_service() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        // Its node joins in this time.
        sleep(SECOND).await;
        let web = agent.block("/v1/health/service/web?passing").await;
        let db = agent.block("/v1/health/service/db").await;
        let names = agent.block("/v1/catalog/services").await;
        let mut events = agent.events("/api/v1/services/web").await;
        assert_eq!(events.event().await, json!([]));
        register(&agent, with_ttl("1")).await;
        assert_eq!(
            (web.reply().await.json()[0]["Service"]["ID"].clone(), names.reply().await.json()),
            (json!("1"), json!({"consul": [], "web": []}))
        );
        assert_eq!(events.event().await[0]["id"], "1@a");

        let names = agent.block("/v1/catalog/services").await;
        let states = agent.block("/v1/health/state/any").await;
        agent.put("/v1/agent/check/fail/service:1", json!({})).await.ok();
        assert_eq!(
            (states.reply().await.json()[0]["Status"].clone(), events.event().await[0]["state"].clone()),
            (json!("critical"), json!("critical"))
        );
        // Had these been woken before, they would not show `db`.
        register(&agent, json!({"Name": "db"})).await;
        assert_eq!(db.reply().await.json()[0]["Service"]["ID"], "db");
        assert_eq!(names.reply().await.json(), json!({"consul": [], "db": [], "web": []}));

        let index = agent.get("/v1/health/service/db").await.index();
        assert_eq!(agent.get(&format!("/v1/health/service/db?index={index}&wait=10ms")).await.index(), index);
        // An index of another agent must not block.
        assert_eq!(agent.get(&format!("/v1/health/service/db?index={}", u64::MAX)).await.index(), index);
    });
}
