//! Which endpoints and clusters xDS clients get for the registered instances, and how soon.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::json;
use tenure_agent::services::{self, Service, Services};
use tenure_client::authpb::permission::Type;
use tenure_client::{Delete, Put};
use tenure_testkit::{TestAgent, TestCluster, simulate};
use tenure_xds::Kind;
use tokio::time::{Instant, sleep};

use super::client::{Ads, free_address};
use crate::agent::{SECOND, register, wait_for_ids, wait_for_log, with_ttl};

/// Short enough for instances to be removed within a test.
pub(super) const GRACE: Duration = Duration::from_secs(30);

pub(super) async fn xds_agent(cluster: &TestCluster, host: &str) -> (TestAgent, SocketAddr) {
    let address = free_address();
    (
        cluster
            .agent_with(host, |settings| {
                settings.xds = Some(address);
                settings.grace = GRACE;
            })
            .await,
        address,
    )
}

pub(super) async fn follow_web(address: SocketAddr) -> Ads {
    let mut ads = Ads::connect(address).await;
    ads.subscribe(Kind::Endpoints, &["web"]);
    ads
}

/// Writes an instance without a lease.
pub(super) async fn put(cluster: &TestCluster, name: &str, value: &'static str) {
    cluster.admin().put(Put::new(format!("/services/{name}"), value)).await.expect("the cluster works");
}

pub(super) async fn delete(cluster: &TestCluster, name: &str) {
    cluster.admin().delete(Delete::key(format!("/services/{name}"))).await.expect("the cluster works");
}

#[test]
fn checks_and_maintenance_decide_health_and_weight() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let (agent, address) = xds_agent(&cluster, "a").await;
        let mut instance = with_ttl("1");
        instance["Weights"] = json!({"Passing": 7, "Warning": 2});
        register(&agent, instance).await;
        let mut ads = follow_web(address).await;
        assert_eq!(ads.next().await.endpoints("web"), ["127.0.0.1:8080 HEALTHY 7"]);
        for (path, expected) in [
            ("check/warn/service:1", " HEALTHY 2"),
            ("check/fail/service:1", " UNHEALTHY"),
            ("check/pass/service:1", " HEALTHY 7"),
            ("check/fail/service:1?note=stopping", " DRAINING"),
            ("check/pass/service:1", " HEALTHY 7"),
            ("service/maintenance/1?enable=true", " DRAINING"),
            ("service/maintenance/1?enable=false", " HEALTHY 7"),
            ("maintenance?enable=true", " DRAINING"),
        ] {
            agent.put(&format!("/v1/agent/{path}"), json!({})).await.ok();
            let endpoints = ads.next().await.endpoints("web");
            assert!(endpoints[0].contains(expected), "{path}: {endpoints:?}");
        }
    });
}

#[test]
fn a_stopping_instance_drains() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let (agent, address) = xds_agent(&cluster, "a").await;
        let web = Service { id: Some("1".into()), port: Some(80), ..Service::new("web", "127.0.0.1") };
        let registration = Services::new(cluster.client("b")).register(web).unwrap();
        wait_for_ids(&agent, "web?passing", &["1"]).await;
        let mut ads = follow_web(address).await;
        ads.next().await;
        registration.set_stopping(true);
        assert_eq!(ads.next().await.endpoints("web"), ["127.0.0.1:80 DRAINING 1"]);
    });
}

#[test]
fn odd_instances_hide_no_others() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        for (name, value) in [
            ("web/old", r#"{"address":"127.0.0.2","port":80,"health":"critical"}"#),
            ("web/same", r#"{"address":"::ffff:127.0.0.2","port":80}"#),
            ("web/portless", r#"{"address":"127.0.0.3"}"#),
            ("web/path", r#"{"address":"/run/web","port":80}"#),
            ("web/named", "localhost:81"),
            ("WEB/six", "[::1]:80"),
            ("*/1", "127.0.0.1:80"),
        ] {
            put(&cluster, name, value).await;
        }
        let mut ads = follow_web(xds_agent(&cluster, "a").await.1).await;
        let expected = ["127.0.0.1:81 HEALTHY 1", "127.0.0.2:80 HEALTHY 1", "[::1]:80 HEALTHY 1"];
        assert_eq!(ads.next().await.endpoints("web"), expected);
        delete(&cluster, "web/old").await;
        assert_eq!(ads.next_within(40 * SECOND).await, None);
        assert_eq!(cluster.log("a").matches("xDS omits instances").count(), 1);
        ads.subscribe(Kind::Clusters, &[]);
        assert_eq!(ads.next().await.names, ["WEB", "web"]);
    });
}

#[test]
fn an_empty_service_stays_a_cluster_for_ten_minutes() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let mut ads = Ads::connect(xds_agent(&cluster, "a").await.1).await;
        ads.subscribe(Kind::Clusters, &[]);
        assert!(ads.next().await.names.is_empty());
        put(&cluster, "web/1", "127.0.0.1:80").await;
        assert_eq!(ads.next().await.names, ["web"]);
        delete(&cluster, "web/1").await;
        assert_eq!(ads.next_within(599 * SECOND).await, None);
        assert!(ads.next().await.names.is_empty());
    });
}

#[test]
fn removals_do_not_wait_for_the_history() {
    const DELAY: Duration = Duration::from_millis(200);
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        put(&cluster, "web/1", "127.0.0.1:81").await;
        put(&cluster, "web/2", "127.0.0.1:82").await;
        let (agent, address) = xds_agent(&cluster, "a").await;
        let mut ads = follow_web(address).await;
        ads.next().await;
        cluster.delay("a", DELAY);
        // The second removal arrives while the agent asks for the revision of the first.
        delete(&cluster, "web/1").await;
        sleep(DELAY / 4).await;
        delete(&cluster, "web/2").await;
        let deleted_at = Instant::now();
        assert_eq!(ads.next().await.endpoints("web"), ["127.0.0.1:82 HEALTHY 1"]);
        assert!(ads.next().await.endpoints("web").is_empty());
        assert!(deleted_at.elapsed() < DELAY + DELAY / 10, "{:?}", deleted_at.elapsed());
        wait_for_ids(&agent, "web", &[]).await;
        assert_eq!(ads.next_within(5 * SECOND).await, None);
    });
}

#[test]
fn a_limited_user_serves_its_services_and_a_lost_permission_removes_nothing() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        put(&cluster, "web/1", "127.0.0.1:81").await;
        let ranges = services::key_ranges(Some("web")).unwrap();
        let login = cluster.add_user("ann", ranges.clone()).await;
        let address = free_address();
        let agent = cluster.agent_as("a", login, |settings| settings.xds = Some(address)).await;
        let mut ads = Ads::connect(address).await;
        ads.subscribe(Kind::Clusters, &[]);
        ads.subscribe(Kind::Endpoints, &["db", "web"]);
        assert_eq!(ads.next().await.names, ["web"]);
        wait_for_log(&cluster, "a", "asks for all clusters").await;
        wait_for_log(&cluster, "a", "cannot read a service").await;

        let admin = cluster.admin();
        admin.role_delete("ann").await.unwrap();
        assert_eq!(ads.next_within(60 * SECOND).await, None);
        assert_eq!(agent.get("/v1/health/service/web").await.status, 403);
        put(&cluster, "web/1", "127.0.0.1:82").await;
        admin.role_add("ann").await.unwrap();
        for range in ranges {
            admin.role_grant_permission("ann", Type::Read, range).await.unwrap();
        }
        admin.user_grant_role("ann", "ann").await.unwrap();
        assert_eq!(ads.next().await.endpoints("web"), ["127.0.0.1:82 HEALTHY 1"]);
    });
}
