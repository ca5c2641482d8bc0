//! Forgotten connections fail no call, and slow ones cause few repeats.

use futures_util::future::try_join_all;
use tenure_client::{Get, Watch};
use tenure_testkit::{Firewall, TestCluster, in_time, simulate};
use tokio::time::sleep;

use super::{SECOND, call_count, next_event, put, version};

#[test]
fn a_forgotten_connection_fails_no_call() {
    for size in [1, 3] {
        simulate(async move || {
            let cluster = TestCluster::start(size).await;
            let client = cluster.client("a");
            put(&client, "first").await;
            for firewall in [Firewall::Drops, Firewall::Resets] {
                sleep(6 * SECOND).await;
                cluster.forget_connections("a", firewall);
                put(&client, "v").await;
                cluster.forget_connections("a", firewall);
                client.get(Get::key("k")).await.unwrap();
                cluster.forget_connections("a", firewall);
                drop(client.watch(Watch::key("k")).await.unwrap());
            }
            assert_eq!(version(&cluster).await, 3);
        });
    }
}

#[test]
fn large_messages_cross_a_slow_link_once() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        cluster.throttle("a", 100_000);
        put(&client, &"v".repeat(1_000_000)).await;
        client.get(Get::key("k")).await.unwrap();
        let mut watcher = client.watch(Watch::key("k").start_revision(1)).await.unwrap();
        in_time("the event arrives", next_event(&mut watcher)).await;
        for method in ["Put", "Range", "Watch"] {
            assert_eq!(call_count(&cluster, method).await, 1, "{method}");
        }
    });
}

#[test]
fn a_large_event_on_a_slow_link_does_not_move_its_watch_to_another_member() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let mut watcher = cluster.client("a").watch(Watch::key("k")).await.unwrap();
        let outage = watcher.outage();
        cluster.throttle("a", 100_000);
        put(&cluster.client("b"), &"v".repeat(1_000_000)).await;
        in_time("the event arrives", next_event(&mut watcher)).await;
        assert!(!outage.has_changed().unwrap());
    });
}

#[test]
fn a_cache_keeps_its_watch_while_a_large_event_crosses_a_slow_link() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let cache = cluster.client("a").cache("k").open().await.unwrap();
        cluster.throttle("a", 50_000);
        put(&cluster.client("b"), &"v".repeat(1_000_000)).await;
        sleep(30 * SECOND).await;
        assert_eq!(cache.get("k").await.unwrap().value.unwrap().value.len(), 1_000_000);
        assert_eq!(call_count(&cluster, "Watch").await, 1);
    });
}

#[test]
fn a_watch_starts_although_responses_take_seconds() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.client("a");
        cluster.delay("a", 4 * SECOND);
        drop(client.watch(Watch::key("k")).await.unwrap());
    });
}

#[test]
fn only_some_calls_of_a_slow_burst_get_copies() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.client("a");
        put(&client, "v").await;
        cluster.delay("a", 3 * SECOND / 2);
        try_join_all((0..200).map(|_| client.get(Get::key("k")))).await.unwrap();
        assert!((201..300).contains(&call_count(&cluster, "Range").await));
    });
}
