//! Blocking queries for Consul's keys, also under faults.

use serde_json::{Value, json};
use tenure_client::{Delete, Put};
use tenure_testkit::{TestAgent, TestCluster, eventually, simulate};

/// Whether the write has taken effect.
pub(super) async fn put(agent: &TestAgent, path: &str, value: &str) -> bool {
    agent.request("PUT", &format!("/v1/kv/{path}")).body(value).send().await.json() == true
}

pub(super) async fn entry(agent: &TestAgent, key: &str) -> Value {
    agent.get(&format!("/v1/kv/{key}")).await.json()[0].clone()
}

pub(super) async fn txn_count(cluster: &TestCluster) -> f64 {
    cluster.metric("m1", r#"grpc_server_started_total{grpc_method="Txn""#).await
}

#[test]
fn the_queries_that_one_change_wakes_share_a_read() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let mut queries = Vec::new();
        for _ in 0..100 {
            queries.push(agent.block("/v1/kv/k?raw").await);
        }
        let before = txn_count(&cluster).await;
        cluster.admin().put(Put::new("/consul/kv/k", "new")).await.unwrap();
        for query in queries {
            assert_eq!(query.reply().await.text(), "new");
        }
        assert_eq!(txn_count(&cluster).await - before, 1.0);
    });
}

#[test]
fn a_query_blocks_until_its_own_keys_change() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let one = cluster.agent("a").await;
        let other = cluster.agent("b").await;
        let key = one.block("/v1/kv/a/1?raw").await;
        let list = one.block("/v1/kv/a/?keys").await;
        assert!(put(&other, "b", "x").await && put(&other, "a/1", "new").await);
        assert_eq!([key.reply().await.text(), list.reply().await.text()], ["new", r#"["a/1"]"#]);

        assert!(put(&other, "a/2", "x").await);
        for path in ["a/1?raw", "a/?recurse", "a/?keys&separator=/", "a/3?raw"] {
            let before = one.get(&format!("/v1/kv/{path}")).await;
            assert!(put(&other, "b", path).await);
            let after = other.get(&format!("/v1/kv/{path}&index={}&wait=50ms", before.index())).await;
            assert_eq!((after.index(), after.text()), (before.index(), before.text()), "{path}");
        }

        // No watch of this agent sees the deletion.
        let third = cluster.agent("c").await;
        let before = one.get("/v1/kv/a?recurse").await.index();
        cluster.admin().delete(Delete::key("/consul/kv/a/1")).await.unwrap();
        let after = third.get(&format!("/v1/kv/a?keys&index={before}")).await;
        assert!(after.index() > before && after.json() == json!(["a/2"]));
        assert_eq!(third.get(&format!("/v1/kv/a/1?index={before}")).await.status, 404);
        // Such an index comes from Consul, or from an older agent.
        assert!(third.get("/v1/kv/a/2?index=1700000000000").await.ok().index() <= before);
    });
}

#[test]
fn a_query_with_an_older_index_hides_no_change_from_another() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let before = agent.get("/v1/kv/a").await.index();
        assert!(put(&agent, "a", "x").await);
        let during = agent.get("/v1/kv/a").await.index();
        agent.delete("/v1/kv/a").await.ok();
        assert_eq!(agent.get(&format!("/v1/kv/a?index={before}&wait=200ms")).await.status, 404);
        assert!(agent.get(&format!("/v1/kv/a?index={during}")).await.index() > during);
    });
}

#[test]
fn queries_see_the_changes_of_a_cluster_that_has_replaced_the_first() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        for n in 0..50 {
            assert!(put(&agent, "a", &n.to_string()).await);
        }
        let waiting = agent.block("/v1/kv/a?raw").await;
        assert!(put(&agent, "a", "old").await);
        waiting.reply().await.ok();
        cluster.replace_data();
        eventually("the agent to block again", async || {
            let reply = agent.get("/v1/kv/a").await;
            reply.status == 404
                && agent.get(&format!("/v1/kv/a?index={}&wait=1s", reply.index())).await.status == 404
        })
        .await;
        let waiting = agent.block("/v1/kv/a?raw").await;
        assert!(put(&agent, "a", "new").await);
        assert_eq!(waiting.reply().await.text(), "new");
    });
}

#[test]
fn a_waiting_query_learns_that_the_data_was_replaced() {
    // Before and after its watch has started.
    for seconds in [0, 1] {
        simulate(async move || {
            let cluster = TestCluster::start(1).await;
            let agent = cluster.agent("a").await;
            for n in 0..50 {
                assert!(put(&agent, "a", &n.to_string()).await);
            }
            let waiting = agent.block("/v1/kv/a?raw").await;
            if seconds > 0 {
                tokio::time::sleep(seconds * super::SECOND).await;
            }
            cluster.replace_data();
            assert_eq!(waiting.reply().await.status, 404);
        });
    }
}

#[test]
fn keys_work_while_a_member_hangs() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let agent = cluster.agent("a").await;
        for (at, member) in cluster.members().iter().enumerate() {
            let waiting = agent.block("/v1/kv/k?raw&stale").await;
            cluster.pause(member);
            eventually("the write succeeds", async || {
                agent.request("PUT", "/v1/kv/k").body(at.to_string()).send().await.status == 200
            })
            .await;
            assert_eq!(waiting.reply().await.text(), at.to_string());
            cluster.resume(member);
        }
    });
}

#[test]
fn no_query_fails_while_a_member_behind_a_proxy_has_no_leader() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        cluster.proxy("proxy", &[]);
        let endpoints = cluster.endpoints("a", &["proxy"]);
        let client =
            move || tenure_client::Client::new(&endpoints, tenure_client::Options::default()).unwrap();
        let agent = cluster.launch_agent("a", client, |_| {});
        agent.wait_until_healthy().await;
        let waiting = agent.block("/v1/kv/k?raw").await;
        let (leader, followers) = (cluster.leader().await, cluster.followers().await);
        cluster.partition_from(followers[0], leader);
        cluster.partition_from(followers[0], followers[1]);
        tokio::time::sleep(20 * super::SECOND).await;
        assert!(put(&agent, "k", "v").await);
        assert_ne!(waiting.reply().await.status, 500);
        assert!(!cluster.log("a").contains("cannot use the cluster"));
    });
}

#[test]
fn of_two_large_transactions_that_share_one_key_exactly_one_is_applied() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let one = cluster.agent("a").await;
        let other = cluster.agent("b").await;
        // 88 comparisons are the most that fit on one path of the cluster's transaction.
        for count in [88, 89, 128] {
            let create = async |agent: &TestAgent, name: &str| {
                let keys = (1..count)
                    .map(|number| format!("{count}/{name}{number}"))
                    .chain([format!("{count}/shared")]);
                agent
                    .put("/v1/txn", keys.map(|key| json!({"KV": {"Verb": "cas", "Key": key}})).collect())
                    .await
                    .status
            };
            let (first, second) = tokio::join!(create(&one, "a"), create(&other, "b"));
            assert_eq!([first.min(second), first.max(second)], [200, 409]);
            assert_eq!(
                one.get(&format!("/v1/kv/{count}/?keys")).await.json().as_array().unwrap().len(),
                count
            );
        }
    });
}
