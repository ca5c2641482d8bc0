//! Situations in which a failing instance must not be listed as healthy.

use std::time::Instant;

use serde_json::{Value, json};
use tenure_daemon::Settings;
use tenure_testkit::{TestAgent, TestCluster, eventually, simulate};

use super::{HOUR, SECOND, all_are, ids, register, wait_for_ids, with_ttl};

/// Asks without a pause, so that it also sees an instance that is healthy only for a moment.
async fn never_healthy_until_renewed(other: &TestAgent) {
    let deadline = Instant::now() + 60 * SECOND;
    loop {
        let entries = other.get("/v1/health/service/web?consistent").await.json();
        let entries = entries.as_array().expect("a list");
        let is_critical = |one: &Value| (0..2).any(|check| one["Checks"][check]["Status"] == "critical");
        assert!(entries.iter().all(is_critical), "{entries:?}");
        if entries.iter().all(|one| one["Checks"][0]["Status"] == "passing") {
            return;
        }
        assert!(Instant::now() < deadline, "the leases are not renewed");
    }
}

fn late_soon(settings: &mut Settings) {
    settings.ttl = 2 * SECOND;
    settings.grace = HOUR;
}

#[test]
fn a_failure_during_a_partition_is_served_at_once_and_reaches_the_cluster_before_a_renewal() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent_with("a", late_soon).await;
        let other = cluster.agent("b").await;
        register(&agent, with_ttl("1")).await;
        wait_for_ids(&agent, "web?passing", &["1"]).await;
        cluster.refuse("a");
        eventually("it is late", async || all_are(&cluster, "late").await).await;
        for (verb, passing) in [("fail", &[][..]), ("pass", &["1"]), ("fail", &[])] {
            agent.put(&format!("/v1/agent/check/{verb}/service:1?note=now"), json!({})).await.ok();
            wait_for_ids(&agent, "web?passing", passing).await;
        }
        assert_eq!(agent.get("/v1/health/checks/web").await.json()[0]["Output"], "now");
        cluster.heal("a");
        never_healthy_until_renewed(&other).await;
        agent.put("/v1/agent/check/pass/service:1", json!({})).await.ok();
        for agent in [&agent, &other] {
            wait_for_ids(agent, "web?passing", &["1"]).await;
        }
    });
}

#[test]
fn a_ttl_that_ends_while_the_agent_is_suspended_reaches_the_cluster_before_a_renewal() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent_with("a", late_soon).await;
        let other = cluster.agent("b").await;
        for id in 0..20 {
            register(&agent, with_ttl(&id.to_string())).await;
        }
        // The agent cannot take back a renewal that it has begun to send. So the suspension under test starts right after one.
        cluster.pause("a");
        eventually("all are late", async || ids(&other, "web?passing&consistent").await.is_empty()).await;
        cluster.resume("a");
        eventually("all are renewed", async || ids(&other, "web?passing&consistent").await.len() == 20).await;
        let check = json!({"Name": "disk", "TTL": "2s", "Status": "passing"});
        agent.put("/v1/agent/check/register", check.clone()).await.ok();
        cluster.pause("a");
        other.put("/v1/agent/check/register", check).await.ok();
        eventually("the TTL has ended", async || {
            other.get("/v1/agent/checks").await.json()["disk"]["Status"] == "critical"
        })
        .await;
        eventually("all are late", async || all_are(&cluster, "late").await).await;
        cluster.resume("a");
        never_healthy_until_renewed(&other).await;
    });
}
