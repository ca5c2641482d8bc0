//! TTL checks that arrive with their instance.

use serde_json::json;
use tenure_testkit::{TestCluster, eventually, simulate};

use super::{register, wait_for_ids};

#[test]
fn all_ttl_checks_of_an_instance_must_pass() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        register(&agent, json!({"Name": "web", "Checks": [{"TTL": "1h"}, {"TTL": "1h", "CheckID": "disk"}]}))
            .await;
        agent.put("/v1/agent/check/fail/disk?note=full", json!({})).await.ok();
        agent.put("/v1/agent/check/pass/service:web:1", json!({})).await.ok();
        eventually("the failure is listed", async || {
            agent.get("/v1/health/checks/web").await.json()[1]["Output"] == "full"
        })
        .await;
        agent.put("/v1/agent/check/pass/disk", json!({})).await.ok();
        wait_for_ids(&agent, "web?passing", &["web"]).await;
        // Neither a restart nor a second registration makes the agent forget the result of the other check.
        cluster.restart("a");
        agent.wait_until_healthy().await;
        register(
            &agent,
            json!({"Name": "web", "Checks": [{"TTL": 3_600_000_000_000u64}, {"TTL": "1h", "CheckID": "disk"}]}),
        ).await;
        for (verb, passing) in [("fail", &[][..]), ("pass", &["web"])] {
            agent.put(&format!("/v1/agent/check/{verb}/disk"), json!({})).await.ok();
            wait_for_ids(&agent, "web?passing", passing).await;
        }
        let other = json!({"Name": "db", "Check": {"TTL": "1h", "CheckID": "disk"}});
        agent.put("/v1/agent/service/register", other).await.fails(409, "field CheckID");
    });
}

#[test]
fn a_maintenance_waits_for_a_registration_that_the_cluster_does_not_have_yet() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        cluster.refuse("a");
        register(&agent, json!({"Name": "web"})).await;
        cluster.heal("a");
        agent.put("/v1/agent/service/maintenance/web?enable=true", json!({})).await.ok();
        wait_for_ids(&agent, "web", &["web"]).await;
        wait_for_ids(&agent, "web?passing", &[]).await;
    });
}

#[test]
fn an_instance_that_stays_critical_is_deregistered_for_good() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        // It must not wait for the next TTL.
        register(
            &agent,
            json!({"Name": "web", "Check": {"TTL": "1h", "DeregisterCriticalServiceAfter": "300ms"}}),
        )
        .await;
        wait_for_ids(&agent, "web", &[]).await;
        eventually("the agent forgets it", async || {
            agent.get("/v1/agent/services").await.json() == json!({})
        })
        .await;
        agent.put("/v1/agent/check/pass/service:web", json!({})).await.fails(404, "Unknown check ID");
    });
}
