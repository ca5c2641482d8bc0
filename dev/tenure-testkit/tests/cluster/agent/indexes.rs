//! The indexes of services and nodes, for clients that reach several agents through a load balancer.

use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::json;
use tenure_agent::services;
use tenure_client::{Delete, KeyRange, Login, Put, leases::NewLease};
use tenure_testkit::{TestAgent, TestCluster, simulate};
use tokio::time::{Instant, sleep};

use super::{SECOND, register, with_ttl};

const WEB: &str = "/v1/health/service/web?passing";
const DB: &str = "/v1/health/service/db";

async fn indexes(agent: &TestAgent) -> Vec<u64> {
    let mut indexes = Vec::new();
    for path in [
        WEB,
        DB,
        "/v1/catalog/service/none",
        "/v1/catalog/services",
        "/v1/catalog/nodes",
        "/v1/health/state/any",
    ] {
        indexes.push(agent.get(path).await.index());
    }
    indexes
}

/// Two agents that are in the list of nodes.
async fn start() -> (TestCluster, TestAgent, TestAgent) {
    let cluster = TestCluster::start(3).await;
    let a = cluster.agent("a").await;
    let b = cluster.agent("b").await;
    indexes(&a).await;
    sleep(SECOND).await;
    (cluster, a, b)
}

/// Also after a restart of `b`.
async fn assert_same(cluster: &TestCluster, a: &TestAgent, b: &TestAgent, step: &str) {
    sleep(SECOND / 10).await;
    assert_eq!(indexes(a).await, indexes(b).await, "{step}");
    cluster.restart("b");
    b.wait_until_healthy().await;
    sleep(SECOND).await;
    assert_eq!(indexes(a).await, indexes(b).await, "{step}, and a restart");
}

async fn put(cluster: &TestCluster, key: &str) -> i64 {
    cluster
        .admin()
        .put(Put::new(key.to_owned(), "10.0.0.1:80"))
        .await
        .expect("it is stored")
        .header
        .unwrap_or_default()
        .revision
}

async fn delete(cluster: &TestCluster, prefix: &'static str) {
    cluster.admin().delete(Delete::new(KeyRange::prefix(prefix))).await.expect("it is deleted");
}

#[test]
fn each_change_gives_only_its_service_a_higher_index_that_all_agents_share() {
    simulate(async || {
        let (cluster, a, b) = start().await;
        let admin = cluster.admin();
        let lease = NewLease { ttl_ms: 60_000, grace_ms: 60_000, ..NewLease::default() };
        let lease = admin.grant_lease(lease).await.unwrap().id;
        for key in ["/services/db/1", "/services/web/old-1", "/services/web/old-2"] {
            put(&cluster, key).await;
        }
        sleep(SECOND).await;
        for (step, passing_count) in [
            ("registration", 3),
            ("removal", 1),
            ("maintenance", 0),
            ("end of maintenance", 1),
            ("late", 0),
            ("recovery", 1),
            ("late", 0),
            ("expiry", 0),
        ] {
            let before = indexes(&a).await;
            let query = a.block(WEB).await;
            match step {
                "registration" => {
                    _ = admin.put(Put::new("/services/web/1", "a:1").lease(lease)).await.unwrap()
                }
                "removal" => delete(&cluster, "/services/web/old").await,
                "maintenance" => _ = put(&cluster, "/maintenance/web/1").await,
                "end of maintenance" => delete(&cluster, "/maintenance/").await,
                "recovery" => _ = admin.renew_leases(&[lease]).await.unwrap(),
                _ => sleep(60 * SECOND).await,
            }
            let reply = query.reply().await;
            let index = reply.index();
            assert_eq!(reply.json().as_array().unwrap().len(), passing_count, "{step}");
            assert!(index > before[0], "{step}");
            assert_eq!(indexes(&a).await[..3], [index, before[1], before[2]], "{step}");
            assert_eq!(a.get(&format!("{WEB}&consistent")).await.index(), index, "{step}");
            assert_same(&cluster, &a, &b, step).await;
        }
    });
}

#[test]
fn agents_agree_after_a_compaction_which_wakes_no_query() {
    simulate(async || {
        let (cluster, a, b) = start().await;
        put(&cluster, "/services/web/1").await;
        put(&cluster, "/services/web/2").await;
        sleep(SECOND).await;
        let outdated = a.get(WEB).await.index();
        delete(&cluster, "/services/web/2").await;
        sleep(SECOND).await;
        let _query = a.block(WEB).await;
        cluster.admin().compact(put(&cluster, "other").await, false).await.unwrap();
        sleep(25 * SECOND).await;
        assert_eq!(a.metric("waiting_requests").await, 1.0);
        assert_same(&cluster, &a, &b, "compaction").await;
        assert!(b.get(WEB).await.index() > outdated);
    });
}

#[test]
fn an_agent_that_lags_holds_a_query_until_it_has_something_newer() {
    simulate(async || {
        let (cluster, a, b) = start().await;
        cluster.partition("b");
        put(&cluster, "/services/web/1").await;
        put(&cluster, "/services/web/2").await;
        delete(&cluster, "/services/web/1").await;
        sleep(SECOND).await;
        let query = b.request("GET", &format!("{WEB}&index={}", a.get(WEB).await.index())).start();
        sleep(3 * SECOND).await;
        cluster.heal("b");
        sleep(30 * SECOND).await;
        put(&cluster, "/services/web/3").await;
        let reply = query.reply().await;
        let index = reply.index();
        assert_eq!(reply.json()[1]["Service"]["ID"], "3");
        sleep(SECOND).await;
        assert_eq!(index, a.get(WEB).await.index());
    });
}

#[test]
fn a_foreign_index_neither_hides_changes_nor_causes_a_busy_loop() {
    simulate(async || {
        let (_cluster, a, _) = start().await;
        let index = a.get(WEB).await.index();
        let of_older_agent = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64;
        for (seen, seconds) in [
            (of_older_agent, 0..1),
            (index + 1, 2..9),
            (index + 1000, 2..9),
            (index + 2 * of_older_agent, 2..9),
            (index + 1_000_000, 0..1),
            (10 * index, 0..1),
        ] {
            let asked_at = Instant::now();
            assert_eq!(a.get(&format!("{WEB}&index={seen}")).await.index(), index);
            assert!(seconds.contains(&asked_at.elapsed().as_secs()), "{seen}: {:?}", asked_at.elapsed());
        }
    });
}

#[test]
fn a_failure_during_an_outage_raises_the_index_and_the_agents_agree_afterwards() {
    simulate(async || {
        let (cluster, a, b) = start().await;
        register(&a, with_ttl("1")).await;
        sleep(SECOND).await;
        let before = a.get(WEB).await.index();
        let query = a.block(WEB).await;
        cluster.partition("a");
        a.put("/v1/agent/check/fail/service:1", json!({})).await.ok();
        let reply = query.reply().await;
        let index = reply.index();
        assert!(reply.json() == json!([]) && index > before);
        cluster.heal("a");
        sleep(15 * SECOND).await;
        assert!(a.get(WEB).await.index() > index);
        assert_same(&cluster, &a, &b, "outage").await;
    });
}

/// The agent can already write, but has not noticed that the outage is over.
#[test]
fn the_agents_agree_about_a_change_at_the_end_of_an_outage() {
    simulate(async || {
        let (cluster, a, b) = start().await;
        register(&a, with_ttl("1")).await;
        let changes = [
            "check/fail/service:1",
            "check/pass/service:1",
            "check/warn/service:1?note=slow",
            "maintenance?enable=true",
            "maintenance?enable=false",
        ];
        for (step, change) in (0..20).zip(changes.into_iter().cycle()) {
            cluster.partition("a");
            sleep(6 * SECOND).await;
            cluster.heal("a");
            sleep(step * SECOND / 50).await;
            a.put(&format!("/v1/agent/{change}"), json!({})).await.ok();
            sleep(5 * SECOND).await;
            assert_eq!(indexes(&a).await, indexes(&b).await, "step {step}: {change}");
        }
    });
}

#[test]
fn a_change_of_a_node_wakes_only_the_services_on_it() {
    simulate(async || {
        let (cluster, a, b) = start().await;
        let node = |rack| json!({"Node": "x", "Address": "10.0.0.1", "NodeMeta": {"rack": rack}, "Service": {"Service": "web"}});
        a.put("/v1/catalog/register", node("1")).await.ok();
        sleep(SECOND).await;
        let web = a.block(WEB).await;
        let _db = a.block(DB).await;
        b.put("/v1/catalog/register", node("2")).await.ok();
        assert_eq!(web.reply().await.json()[0]["Node"]["Meta"]["rack"], "2");
        assert_same(&cluster, &a, &b, "metadata").await;
        a.put("/v1/catalog/deregister", json!({"Node": "x"})).await.ok();
        assert_same(&cluster, &a, &b, "removal").await;
        assert_eq!(a.metric("waiting_requests").await, 1.0);
    });
}

#[test]
fn agents_agree_after_the_death_of_a_machine() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let agent = async |host| cluster.agent(host).await;
        let a = agent("a").await;
        let dying = agent("dying").await;
        for id in 0..20 {
            register(&dying, with_ttl(&id.to_string())).await;
        }
        cluster.kill("dying");
        sleep(60 * SECOND).await;
        assert_eq!(a.get(WEB).await.json(), json!([]));
        let b = agent("b").await;
        sleep(SECOND).await;
        assert_same(&cluster, &a, &b, "death").await;
        cluster.restart("dying");
        sleep(60 * SECOND).await;
        assert_same(&cluster, &dying, &b, "return").await;
    });
}

/// Spring's catalog watch pauses between its queries, and refreshes its routes if the index differs.
#[test]
fn a_poller_keeps_its_index_until_its_answer_changes() {
    for path in [WEB, "/v1/catalog/services", "/v1/catalog/nodes"] {
        simulate(async move || {
            let (cluster, a, _b) = start().await;
            put(&cluster, "/services/web/1").await;
            put(&cluster, "/services/db/1").await;
            sleep(SECOND).await;
            let seen = a.get(path).await.index();
            let poll = format!("{}?index={seen}&wait=2s", path.trim_end_matches("?passing"));
            if path == WEB {
                a.put("/v1/catalog/register", json!({"Node": "x", "Address": "10.0.0.9"})).await.ok();
            }
            let critical = r#"{"address": "10.0.0.1", "port": 80, "health": "critical"}"#;
            cluster.admin().put(Put::new("/services/db/1", critical)).await.unwrap();
            sleep(SECOND).await;
            let asked_at = Instant::now();
            assert_eq!((a.get(&poll).await.index(), asked_at.elapsed().as_secs()), (seen, 2), "{path}");
            cluster.admin().put(Put::new("/services/web/1", "10.0.0.2:80")).await.unwrap();
            assert!(a.get(&poll).await.index() > seen, "{path}");
        });
    }
}

#[test]
fn a_start_without_the_cluster_continues_from_the_saved_indexes() {
    simulate(async || {
        let (cluster, a, b) = start().await;
        put(&cluster, "/services/db/1").await;
        sleep(10 * SECOND).await;
        let before = indexes(&b).await;
        cluster.partition("b");
        cluster.restart("b");
        sleep(5 * SECOND).await;
        assert_eq!(indexes(&b).await, before);
        let query = b.block(DB).await;
        delete(&cluster, "/services/db/").await;
        cluster.heal("b");
        assert!(query.reply().await.index() > before[1]);
        sleep(20 * SECOND).await;
        assert_same(&cluster, &a, &b, "return").await;
    });
}

#[test]
fn a_user_with_one_service_has_the_same_index_if_it_may_read_the_nodes() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        put(&cluster, "/services/web/1").await;
        let keys = [services::key_ranges(Some("web")).unwrap(), vec![services::node_key_ranges("a").1]];
        let a = cluster.agent_as("a", cluster.add_user("ann", keys.concat()).await, |_| {}).await;
        let b = cluster.agent_as("b", Login::password("root", "root"), |_| {}).await;
        sleep(SECOND).await;
        assert_eq!(a.get(WEB).await.index(), b.get(WEB).await.index());
    });
}

#[test]
fn a_client_misses_no_change_at_an_agent_that_may_not_read_nodes() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let ann = cluster.add_user("ann", services::key_ranges(Some("web")).unwrap()).await;
        let limited = cluster.agent_as("a", ann, |_| {}).await;
        let full = cluster.agent_as("b", Login::password("root", "root"), |_| {}).await;
        indexes(&full).await;
        let root = cluster.user("root");
        root.put(Put::new("/services/web/1", "a:1")).await.unwrap();
        sleep(SECOND).await;
        let seen = full.get(WEB).await.index();
        for port in 2..20 {
            root.put(Put::new("/services/web/1", format!("a:{port}"))).await.unwrap();
            sleep(SECOND).await;
            let asked_at = Instant::now();
            assert_ne!(limited.get(&format!("{WEB}&index={seen}&wait=20s")).await.index(), seen);
            assert!((2..9).contains(&asked_at.elapsed().as_secs()), "{:?}", asked_at.elapsed());
        }
    });
}

#[test]
fn agents_agree_after_one_has_seen_a_member_fail() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let a = cluster.agent("a").await;
        let b = cluster.agent("b").await;
        sleep(10 * SECOND).await;
        let path = "/v1/health/service/consul";
        let query = a.block(path).await;
        cluster.kill("m3");
        query.reply().await;
        cluster.restart("m3");
        sleep(15 * SECOND).await;
        assert_eq!(a.get(path).await.index(), b.get(path).await.index());
        assert_same(&cluster, &a, &b, "return").await;
    });
}
