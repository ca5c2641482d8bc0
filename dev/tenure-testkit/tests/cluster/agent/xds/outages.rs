//! xDS clients keep their endpoints during outages and restarts, and at their end (V7, V8).

use std::fs;
use std::time::Duration;

use serde_json::json;
use tenure_client::Put;
use tenure_testkit::{SMALL_QUOTA, TestAgent, TestCluster, simulate};
use tenure_xds::Kind;
use tokio::time::{Instant, sleep};

use super::client::Ads;
use super::endpoints::{GRACE, delete, follow_web, put, xds_agent};
use crate::agent::{SECOND, keys, register, wait_for_ids, with_ttl};

const OWN: &str = "127.0.0.1:8080 HEALTHY 1";
const OTHER: &str = "127.0.0.2:8080 HEALTHY 1";

/// Long enough for an agent to finish its start, or to notice an outage.
const SHORT: Duration = Duration::from_secs(12);

/// Longer than the TTL and the grace period.
const LONG: Duration = Duration::from_secs(70);

/// The agents `a` and `b` each have an instance. The client is connected to `a`.
async fn start(size: usize) -> (TestCluster, TestAgent, Ads) {
    let cluster = TestCluster::start_with(size, &[SMALL_QUOTA]).await;
    let (agent, address) = xds_agent(&cluster, "a").await;
    let other = cluster.agent_with("b", |settings| {
        settings.address = Some("127.0.0.2".into());
        settings.grace = GRACE;
    });
    let other = other.await;
    register(&agent, with_ttl("1")).await;
    register(&other, with_ttl("2")).await;
    wait_for_ids(&agent, "web?passing", &["1", "2"]).await;
    let mut ads = follow_web(address).await;
    assert_eq!(ads.next().await.endpoints("web"), [OWN, OTHER]);
    sleep(SHORT).await;
    (cluster, agent, ads)
}

async fn assert_quiet(ads: &mut Ads, time: Duration) {
    assert_eq!(ads.next_within(time).await.map(|update| update.endpoints("web")), None);
}

#[test]
fn without_a_quorum_only_own_instances_change_even_after_a_restart() {
    simulate(async || {
        let (cluster, agent, mut ads) = start(3).await;
        ["m2", "m3"].into_iter().for_each(|member| cluster.kill(member));
        assert_quiet(&mut ads, SHORT).await;
        cluster.restart("a");
        ads.reconnect().await;
        assert_eq!(ads.next().await.endpoints("web"), [OWN, OTHER]);
        agent.put("/v1/agent/service/deregister/1", json!({})).await.ok();
        assert_eq!(ads.next().await.endpoints("web"), [OTHER]);
        ["m2", "m3"].into_iter().for_each(|member| cluster.restart(member));
        assert_quiet(&mut ads, 2 * SHORT).await;
    });
}

#[test]
fn an_agent_without_a_copy_sends_nothing() {
    simulate(async || {
        let (cluster, agent, ads) = start(1).await;
        cluster.kill("a");
        cluster.refuse("a");
        fs::remove_dir_all(agent.state_file("copy")).unwrap();
        cluster.restart("a");
        let mut ads = follow_web(ads.address).await;
        let mut clusters = Ads::connect(ads.address).await;
        clusters.subscribe(Kind::Clusters, &[]);
        assert_quiet(&mut ads, LONG).await;
        assert_eq!(clusters.next_within(SECOND).await, None);
        cluster.heal("a");
        assert_eq!(ads.next().await.endpoints("web"), [OWN, OTHER]);
        assert_eq!(clusters.next().await.names, ["web"]);
    });
}

#[test]
fn an_older_copy_serves_only_new_clients_and_new_names() {
    for is_saved in [false, true] {
        simulate(async move || {
            let (cluster, _agent, mut ads) = start(1).await;
            ads.address = xds_agent(&cluster, "c").await.1;
            sleep(2 * SECOND).await;
            cluster.partition("c");
            put(&cluster, "web/3", "127.0.0.3:80").await;
            let newest = ads.next().await.endpoints("web");
            if is_saved {
                cluster.restart("c");
            }
            ads.reconnect().await;
            assert_quiet(&mut ads, SHORT).await;
            assert_eq!(follow_web(ads.address).await.next().await.endpoints("web"), [OWN, OTHER]);
            ads.subscribe(Kind::Endpoints, &["db", "web"]);
            assert_eq!(ads.next().await.names, ["db"]);
            // That response has not lowered the version.
            ads.reconnect().await;
            assert_quiet(&mut ads, 5 * SECOND).await;
            cluster.heal("c");
            assert_eq!(ads.next().await.endpoints("web"), newest);
        });
    }
}

#[test]
fn instances_that_expired_in_an_outage_get_time_to_return() {
    for returns in [true, false] {
        simulate(async move || {
            let (cluster, agent, mut ads) = start(1).await;
            ["a", "b"].into_iter().for_each(|host| cluster.partition(host));
            assert_quiet(&mut ads, LONG).await;
            assert!(keys(&cluster, "/services/").await.is_empty());
            cluster.heal("a");
            agent.wait_until_healthy().await;
            let ended_at = Instant::now();
            if returns {
                cluster.heal("b");
                return assert_quiet(&mut ads, LONG).await;
            }
            assert_eq!(ads.next().await.endpoints("web"), [OWN]);
            assert_eq!(ended_at.elapsed().as_secs_f32().round(), 15.0);
        });
    }
}

#[test]
fn a_replaced_cluster_removes_only_instances_that_do_not_return() {
    simulate(async || {
        let (cluster, _agent, mut ads) = start(1).await;
        put(&cluster, "web/3", "127.0.0.3:80").await;
        ads.next().await;
        cluster.replace_data();
        assert_quiet(&mut ads, 15 * SECOND).await;
        assert_eq!(ads.next().await.endpoints("web"), [OWN, OTHER]);
        ads.reconnect().await;
        assert_eq!(ads.next().await.endpoints("web"), [OWN, OTHER]);
    });
}

#[test]
fn an_agent_that_was_down_waits_for_its_own_instances_for_a_limited_time() {
    for can_register in [true, false] {
        simulate(async move || {
            let (cluster, _agent, mut ads) = start(1).await;
            cluster.kill("a");
            sleep(LONG).await;
            cluster.fill_store().await;
            cluster.restart("a");
            ads.reconnect().await;
            assert_quiet(&mut ads, SECOND).await;
            if can_register {
                cluster.free_store().await;
            }
            let expected: &[_] = if can_register { &[OWN, OTHER] } else { &[OTHER] };
            assert_eq!(ads.next_within(10 * SECOND).await.unwrap().endpoints("web"), expected);
        });
    }
}

#[test]
fn a_restart_with_a_full_store_empties_no_service_whose_own_instance_passes() {
    simulate(async || {
        let cluster = TestCluster::start_with(1, &[SMALL_QUOTA]).await;
        let (agent, address) = xds_agent(&cluster, "a").await;
        register(&agent, json!({"Name": "web", "Port": 8080})).await;
        let mut ads = follow_web(address).await;
        assert_eq!(ads.next().await.endpoints("web"), [OWN]);
        cluster.kill("a");
        sleep(LONG).await;
        cluster.fill_store().await;
        cluster.restart("a");
        ads.reconnect().await;
        // Longer than an empty service stays a cluster.
        assert_quiet(&mut ads, 610 * SECOND).await;
        let mut clusters = Ads::connect(address).await;
        clusters.subscribe(Kind::Clusters, &[]);
        assert_eq!(clusters.next().await.names, ["web"]);
        agent.put("/v1/agent/service/deregister/web", json!({})).await.ok();
        assert!(ads.next().await.endpoints("web").is_empty());
    });
}

#[test]
fn a_mass_expiry_is_no_outage() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let admin = cluster.admin();
        let lease = admin.grant(600 * SECOND).await.unwrap().id;
        // More than the journal of a cache holds.
        for id in 0..1100 {
            admin.put(Put::new(format!("/services/web/{id}"), "127.0.0.2:8080").lease(lease)).await.unwrap();
        }
        let mut ads = follow_web(xds_agent(&cluster, "a").await.1).await;
        assert_eq!(ads.next().await.endpoints("web"), [OTHER]);
        admin.revoke(lease).await.unwrap();
        assert!(ads.next_within(SECOND).await.unwrap().endpoints("web").is_empty());
    });
}

#[test]
fn a_leader_change_delays_no_removal() {
    simulate(async || {
        let (cluster, agent, mut ads) = start(3).await;
        cluster.kill(cluster.leader().await);
        assert_quiet(&mut ads, 3 * SECOND).await;
        cluster.kill("b");
        wait_for_ids(&agent, "web?passing", &["1"]).await;
        let update = ads.next_within(SECOND / 10).await.unwrap();
        assert_eq!(update.endpoints("web"), [OWN, "127.0.0.2:8080 UNHEALTHY 1"]);
    });
}

#[test]
fn a_flapping_link_keeps_a_dead_instance_for_a_limited_time() {
    simulate(async || {
        let (cluster, _agent, mut ads) = start(1).await;
        cluster.kill("b");
        for _ in 0..4 {
            cluster.refuse("a");
            sleep(SHORT).await;
            cluster.heal("a");
            sleep(4 * SECOND).await;
        }
        let endpoints = ads.next_within(SECOND).await.unwrap().endpoints("web");
        assert!(endpoints[0] == OWN && !endpoints.contains(&OTHER.to_owned()), "{endpoints:?}");
    });
}

#[test]
fn a_service_that_is_gone_after_a_restart_is_removed_only_after_a_wait() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        put(&cluster, "web/1", "127.0.0.1:80").await;
        let mut ads = follow_web(xds_agent(&cluster, "a").await.1).await;
        ads.next().await;
        ads.subscribe(Kind::Clusters, &[]);
        while ads.next_within(SECOND).await.is_some() {}
        cluster.kill("a");
        delete(&cluster, "web/1").await;
        cluster.restart("a");
        ads.reconnect().await;
        assert_eq!(ads.next_within(9 * SECOND).await, None);
        assert!(ads.next().await.names.is_empty());
        assert!(ads.next().await.endpoints("web").is_empty());
    });
}
