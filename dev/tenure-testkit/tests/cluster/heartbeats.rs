//! The heartbeats of watch streams, which replace the polls of clients.

use std::{collections::BTreeSet, time::Duration};

use tenure_agent::config::ConfigSet;
use tenure_client::{
    Put, Watch,
    leases::{ListRequest, NewLease},
};
use tenure_testkit::{TestCluster, eventually, simulate};
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);

async fn received_count(cluster: &TestCluster) -> f64 {
    cluster.metric("m1", "grpc_server_msg_received_total").await
}

#[test]
fn a_cache_stays_current_without_requests() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let cache = cluster.client("a").cache("k").open().await.unwrap();
        sleep(5 * SECOND).await;
        let before = received_count(&cluster).await;
        for _ in 0..180 {
            sleep(SECOND).await;
            assert!(cache.get("k").await.unwrap().age < 3 * SECOND);
        }
        assert!(received_count(&cluster).await - before <= 3.0, "the client tells its time once a minute");
    });
}

#[test]
fn readers_of_configuration_stay_current_without_requests() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        cluster.admin().put(Put::new("/config/shop", "{}")).await.unwrap();
        let set = |name| ConfigSet::new(&cluster.client("a"), name).unwrap();
        let readers = [set("shop").follow(None).await.unwrap(), set("missing").mirror().await.unwrap()];
        sleep(5 * SECOND).await;
        let before = received_count(&cluster).await;
        sleep(50 * SECOND).await;
        assert_eq!(received_count(&cluster).await, before);
        for (name, reader) in ["shop", "missing"].iter().zip(&readers) {
            assert_eq!(reader.latest().age(), Duration::ZERO);
            cluster.admin().put(Put::new(format!("/config/{name}"), r#"{"a":1}"#)).await.unwrap();
            eventually("it has the item", async || reader.latest().items.contains_key("a")).await;
        }
    });
}

#[test]
fn a_heartbeat_that_arrives_late_does_not_make_a_cache_look_current() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let cache = cluster.client("a").cache("k").max_stale(Duration::MAX).open().await.unwrap();
        sleep(5 * SECOND).await;
        cluster.delay("a", 2 * SECOND);
        sleep(5 * SECOND).await;
        for _ in 0..50 {
            sleep(SECOND / 10).await;
            assert!(cache.get("k").await.unwrap().age >= 2 * SECOND);
        }
    });
}

#[test]
fn a_member_without_a_quorum_confirms_nothing() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let leader = cluster.leader().await;
        let client = cluster.client_with("a", &[leader], tenure_client::Options::default());
        let cache = client.cache("k").max_stale(Duration::MAX).open().await.unwrap();
        sleep(5 * SECOND).await;
        cluster.followers().await.into_iter().for_each(|follower| cluster.partition_from(leader, follower));
        for seconds in 1..10 {
            sleep(SECOND).await;
            assert!(cache.get("k").await.unwrap().age >= seconds * SECOND);
        }
    });
}

#[test]
fn a_list_of_leases_takes_several_key_prefixes() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let admin = cluster.admin();
        let mut ids = Vec::new();
        for keys in [&["a/1"][..], &["b/1"], &["c/1"], &["b/2", "b/3", "c/2"], &[]] {
            let id = admin.grant_any(NewLease { ttl_ms: 60_000, ..NewLease::default() }).await.unwrap().id;
            for key in keys {
                admin.put(Put::new(*key, "").lease(id)).await.unwrap();
            }
            ids.push(id.0);
        }
        let request = ListRequest { key_prefixes: vec!["c/".into(), "a/".into()], ..ListRequest::default() };
        let listed = admin.list_leases(request).await.unwrap().leases;
        assert_eq!(BTreeSet::from_iter(listed.iter().map(|lease| lease.id)), [ids[0], ids[2], ids[3]].into());
    });
}

#[test]
fn a_quiet_watch_resumes_after_a_compaction() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let mut watcher = cluster.client("a").watch(Watch::key("quiet")).await.unwrap();
        let reader = tokio::spawn(async move { while watcher.next().await.is_ok() {} });
        cluster.admin().put(Put::new("other", "")).await.unwrap();
        let revision = cluster.admin().put(Put::new("other", "")).await.unwrap().header.unwrap().revision;
        sleep(3 * SECOND).await;
        cluster.admin().compact(revision, false).await.unwrap();
        cluster.disconnect("a");
        sleep(SECOND).await;
        eventually("it has resumed", async || cluster.stream_count("a", "Watch") == 1).await;
        assert!(!reader.is_finished());
    });
}

#[test]
fn waiters_for_a_lock_send_only_renewals() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let holder = cluster.client("a").session("holder").open().await.unwrap();
        let _lock = holder.lock("db").acquire().await.unwrap();
        let waiter = cluster.client("b").session("waiter").open().await.unwrap();
        let _waiting = tokio::spawn(async move { waiter.lock("db").acquire().await });
        sleep(5 * SECOND).await;
        let before = received_count(&cluster).await;
        sleep(20 * SECOND).await;
        assert!(received_count(&cluster).await - before <= 2.0 * 8.0);
    });
}
