//! A session of Consul ends soon after its cause, and never at some later, unrelated event.

use std::time::Duration;

use serde_json::json;
use tenure_testkit::{TestAgent, TestCluster, eventually_within, simulate};
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);
const SWEEP_EVERY: Duration = Duration::from_secs(60);
const NODE_TTL: Duration = Duration::from_secs(10);

async fn expect_no_session(agent: &TestAgent, limit: Duration) {
    eventually_within(limit, "the session ends", async || {
        agent.get("/v1/session/list").await.json() == json!([])
    })
    .await;
}

#[test]
fn the_only_agent_ends_the_sessions_of_its_earlier_node_at_its_start() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        agent.put("/v1/session/create", json!({"TTL": "1h"})).await.ok();
        cluster.kill("a");
        sleep(NODE_TTL + SECOND).await;
        cluster.restart("a");
        agent.wait_until_healthy().await;
        expect_no_session(&agent, SECOND).await;
    });
}

#[test]
fn the_only_agent_ends_the_sessions_of_its_earlier_node_after_a_pause() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        // The agent notices either the loss of its lease or the change of the list first.
        for _ in 0..10 {
            agent.put("/v1/session/create", json!({"TTL": "1h"})).await.ok();
            cluster.pause("a");
            sleep(NODE_TTL + SECOND).await;
            cluster.resume("a");
            expect_no_session(&agent, 2 * SECOND).await;
        }
    });
}

#[test]
fn sessions_end_even_if_the_first_node_never_saw_their_node() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let first = cluster.agent_with("a", |settings| settings.ttl = 6 * NODE_TTL).await;
        first.get("/v1/catalog/nodes").await.ok();
        sleep(SECOND).await;
        cluster.refuse("a");
        cluster.agent("b").await.put("/v1/session/create", json!({"TTL": "1h"})).await.ok();
        cluster.kill("b");
        sleep(NODE_TTL + SECOND).await;
        cluster.heal("a");
        expect_no_session(&first, SWEEP_EVERY).await;
    });
}
