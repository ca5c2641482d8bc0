//! Dead agents, outages and a full store.

use std::fs;

use serde_json::json;
use tenure_agent::config;
use tenure_client::{Client, LeaseId, Options};
use tenure_testkit::{SMALL_QUOTA, TestAgent, TestCluster, eventually, simulate};

use super::{HOUR, SECOND, ids, keys, register, wait_for_ids, wait_for_log, with_ttl};

async fn wait_until_registered(agent: &TestAgent, count: f64) {
    eventually("all instances are registered", async || {
        (agent.metric("instances").await, agent.metric("unregistered_instances").await) == (count, 0.0)
    })
    .await;
}

#[test]
fn the_instances_of_a_dead_agent_become_critical_and_return_unless_they_were_deregistered() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster
            .agent_with("a", |settings| {
                settings.ttl = 5 * SECOND;
                settings.grace = HOUR;
            })
            .await;
        let other = cluster.agent("b").await;
        for id in ["1", "2", "3"] {
            register(&agent, with_ttl(id)).await;
        }
        wait_until_registered(&agent, 3.0).await;
        agent.stop().await;
        cluster.kill("a");
        wait_for_ids(&other, "web?passing", &[]).await;
        assert_eq!(other.get("/v1/health/service/web").await.json()[0]["Checks"][0]["Status"], "critical");
        other.put("/v1/agent/service/deregister/web/2@a", json!({})).await.ok();
        let lease = LeaseId(keys(&cluster, "/services/web/").await[1].lease);
        cluster.admin().revoke(lease).await.unwrap();
        fs::write(agent.state_file("instances/damaged.json"), "{").expect("a file");
        cluster.restart("a");
        agent.wait_until_listening().await;
        wait_for_log(&cluster, "a", "damaged.json").await;
        wait_until_registered(&agent, 2.0).await;
        wait_for_ids(&other, "web", &["1", "3"]).await;
        wait_for_ids(&other, "web?passing", &["1", "3"]).await;
    });
}

#[test]
fn during_an_outage_reads_come_from_the_last_copy_and_registrations_wait() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent_with("a", |settings| settings.ttl = 600 * SECOND).await;
        register(&agent, with_ttl("1")).await;
        wait_for_ids(&agent, "web", &["1"]).await;
        let shop = config::ConfigSet::new(&cluster.admin(), "shop").unwrap();
        shop.put(&config::Author::default(), "workers", json!(4)).await.unwrap();
        agent.get("/api/v1/config/shop").await.ok();
        cluster.kill("m1");
        let endpoints = cluster.endpoints("b", cluster.members());
        let client = move || Client::new(&endpoints, Options::default()).unwrap();
        let newcomer = cluster.launch_agent("b", client, |_| {});
        newcomer.wait_until_listening().await;
        newcomer.get("/v1/health/service/web").await.fails(503, "cannot connect");
        register(&newcomer, with_ttl("2")).await;

        for path in ["/v1/health/service/web?passing", "/v1/kv/config/shop/workers"] {
            let old = eventually("the copy is old", async || {
                Some(agent.get(path).await.ok())
                    .filter(|reply| reply.header("X-Consul-KnownLeader") == Some("false"))
            })
            .await;
            assert!(
                old.header("X-Consul-LastContact").and_then(|age| age.parse::<u64>().ok()) >= Some(10_000)
            );
            assert_eq!(old.json().as_array().map(Vec::len), Some(1));
        }
        assert_ne!(agent.get("/api/v1/config/shop").await.ok().header("Tenure-Age-Ms"), Some("0"));
        agent.get("/v1/health/service/web?consistent").await.fails(500, "cannot connect");
        assert_eq!((agent.get("/health").await.status, agent.get("/livez").await.status), (503, 200));

        cluster.restart("m1");
        for agent in [&agent, &newcomer] {
            agent.wait_until_healthy().await;
            wait_for_ids(agent, "web?passing", &["1", "2"]).await;
        }
    });
}

#[test]
fn reports_and_deregistrations_during_an_outage_arrive_later() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent_with("a", |settings| settings.ttl = HOUR).await;
        for id in ["1", "2"] {
            register(&agent, with_ttl(id)).await;
        }
        wait_until_registered(&agent, 2.0).await;
        agent.put("/v1/agent/service/maintenance/2?enable=true", json!({})).await.ok();
        cluster.kill("m1");
        agent.put("/v1/agent/check/fail/service:1", json!({})).await.ok();
        cluster.restart("a");
        agent.wait_until_listening().await;
        agent.put("/v1/agent/service/deregister/2", json!({})).await.ok();
        cluster.restart("m1");
        agent.wait_until_healthy().await;
        wait_for_ids(&agent, "web", &["1"]).await;
        wait_for_ids(&agent, "web?passing", &[]).await;
        eventually("the maintenance has ended", async || {
            keys(&cluster, "/maintenance/web/").await.is_empty()
        })
        .await;
    });
}

#[test]
fn a_full_store_refuses_writes_and_keeps_reads() {
    simulate(async || {
        let cluster = TestCluster::start_with(1, &[SMALL_QUOTA]).await;
        let agent = cluster.agent("a").await;
        register(&agent, with_ttl("1")).await;
        wait_for_ids(&agent, "web", &["1"]).await;
        cluster.fill_store().await;
        agent.put("/api/v1/config/shop", json!({"a": 1})).await.fails(507, "space exceeded");
        agent.request("POST", "/api/v1/namespaces/shop/sessions").send().await.fails(507, "space exceeded");
        register(&agent, with_ttl("2")).await;
        wait_for_log(&cluster, "a", "space exceeded").await;
        assert_eq!(ids(&agent, "web?passing").await, ["1"]);
        cluster.free_store().await;
        wait_for_ids(&agent, "web?passing", &["1", "2"]).await;
    });
}
