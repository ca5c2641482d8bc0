//! The indexes of configuration sets, for clients that reach several agents through a load balancer.

use serde_json::json;
use tenure_agent::config::{self, Author, ConfigSet};
use tenure_client::Put;
use tenure_testkit::{TestAgent, TestCluster, simulate};
use tokio::time::{Instant, sleep};

use super::{HOUR, SECOND};

const MODE: &str = "/v1/kv/config/shop/mode?raw";

async fn start() -> (TestCluster, ConfigSet, TestAgent) {
    let cluster = TestCluster::start(1).await;
    let shop = ConfigSet::new(&cluster.admin(), "shop").expect("the name is valid");
    shop.put(&Author::default(), "mode", json!("off")).await.expect("the cluster is up");
    let a = cluster.agent("a").await;
    a.get(MODE).await.ok();
    (cluster, shop, a)
}

async fn turn_on(set: &ConfigSet) {
    set.put_for(&Author::default(), "mode", &json!("on"), HOUR).await.expect("the cluster is up");
    sleep(SECOND).await;
}

async fn write_other_key(cluster: &TestCluster) -> i64 {
    sleep(SECOND).await;
    cluster
        .admin()
        .put(Put::new("other", ""))
        .await
        .expect("the cluster is up")
        .header
        .unwrap_or_default()
        .revision
}

/// The index, the value, and how many seconds the query took.
async fn poll(agent: &TestAgent, seen: u64) -> (u64, String, u64) {
    let asked_at = Instant::now();
    let reply = agent.get(&format!("{MODE}&index={seen}&wait=20s")).await;
    (reply.index(), reply.text(), asked_at.elapsed().as_secs())
}

#[test]
fn an_agent_that_starts_later_has_the_same_index() {
    simulate(async || {
        let (cluster, shop, a) = start().await;
        let by = Author::default();
        let base = ConfigSet::new(&cluster.admin(), "base").unwrap();
        base.put(&by, "mode", json!("off")).await.unwrap();
        let mut before = a.get(MODE).await.index();
        for step in ["override", "publish", "end", "extend", "inherited", "expiry", "hidden"] {
            match step {
                "override" => turn_on(&shop).await,
                "publish" => _ = shop.put(&by, "workers", json!(4)).await.unwrap(),
                "end" => shop.end_override("mode").await.unwrap(),
                "extend" => _ = shop.put(&by, "extends", json!("base")).await.unwrap(),
                "inherited" => _ = base.put_for(&by, "new", &json!(1), 20 * SECOND).await.unwrap(),
                "expiry" => sleep(20 * SECOND).await,
                _ => turn_on(&base).await,
            }
            write_other_key(&cluster).await;
            let index = a.get(MODE).await.index();
            assert_eq!(cluster.agent(step).await.get(MODE).await.index(), index, "{step}");
            assert!(index > before, "{step}");
            before = index;
        }
        let allowed = ["shop", "base"].map(|set| config::key_ranges(Some(set)).unwrap());
        let ann = cluster.add_user("ann", allowed.concat()).await;
        assert_eq!(cluster.agent_as("limited", ann, |_| {}).await.get(MODE).await.index(), before);
    });
}

#[test]
fn after_a_compaction_a_moving_client_neither_misses_a_change_nor_spins() {
    simulate(async || {
        let (cluster, shop, a) = start().await;
        turn_on(&shop).await;
        shop.put(&Author::default(), "workers", json!(4)).await.unwrap();
        sleep(SECOND).await;
        let outdated = a.get(MODE).await.index();
        shop.end_override("mode").await.unwrap();
        cluster.admin().compact(write_other_key(&cluster).await, false).await.unwrap();
        let b = cluster.agent("b").await;
        let (seen, value, seconds) = poll(&b, outdated).await;
        assert!(seen > outdated && value == "off" && seconds == 0);
        for agent in [&a, &b, &a] {
            assert_eq!(poll(agent, seen).await, (seen, "off".into(), 20));
        }
        let own = a.get(MODE).await.index();
        assert_eq!(poll(&a, seen + 1000).await, (own, "off".into(), 0));
        cluster.restart("a");
        a.wait_until_healthy().await;
        assert_eq!(poll(&a, own).await, (own, "off".into(), 20));
        turn_on(&shop).await;
        assert_eq!(poll(&a, seen).await, poll(&b, seen).await);
    });
}

#[test]
fn the_end_of_an_override_is_noticed_after_the_timeline_has_dropped_it() {
    simulate(async || {
        let (cluster, shop, a) = start().await;
        turn_on(&shop).await;
        shop.put(&Author::default(), "workers", json!(4)).await.unwrap();
        sleep(SECOND).await;
        let outdated = a.get(MODE).await.index();
        shop.end_override("mode").await.unwrap();
        let busy = ConfigSet::new(&cluster.admin(), "busy").unwrap();
        busy.put(&Author::default(), "text", json!("")).await.unwrap();
        for _ in 0..3_000 {
            busy.put_for(&Author::default(), "text", &json!("x".repeat(4_000)), HOUR).await.unwrap();
        }
        let b = cluster.agent("b").await;
        let (seen, value, seconds) = poll(&b, outdated).await;
        assert!(seen > outdated && value == "off" && seconds == 0);
        write_other_key(&cluster).await;
        for agent in [&b, &a, &b] {
            assert_eq!(poll(agent, seen).await, (seen, "off".into(), 20));
        }
    });
}

#[test]
fn an_agent_that_lags_holds_the_query_and_reports_the_end_of_an_override_that_it_never_saw() {
    simulate(async || {
        let (cluster, shop, a) = start().await;
        let b = cluster.agent("b").await;
        b.get(MODE).await.ok();
        cluster.partition("b");
        turn_on(&shop).await;
        let seen = a.get(MODE).await.index();
        let query = b.request("GET", &format!("{MODE}&index={seen}")).start();
        sleep(20 * SECOND).await;
        shop.end_override("mode").await.unwrap();
        cluster.heal("b");
        let healed = Instant::now();
        let index = query.reply().await.index();
        assert!(healed.elapsed() < 30 * SECOND);
        sleep(SECOND).await;
        assert_eq!(index, a.get(MODE).await.index());
    });
}

#[test]
fn a_client_of_a_missing_set_does_not_spin() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let ann = cluster.add_user("ann", config::key_ranges(None).unwrap()).await;
        let a = cluster.agent_as("a", ann.clone(), |_| {}).await;
        let b = cluster.agent_as("b", ann, |_| {}).await;
        a.get("/v1/kv/config/other/mode").await;
        a.put("/api/v1/config/other", json!({"mode": 1})).await.ok();
        let seen = a.get(MODE).await.index();
        for agent in [&b, &a, &b] {
            let (index, _, seconds) = poll(agent, seen).await;
            assert_eq!((index, seconds), (seen, 20));
        }
    });
}
