//! Copies whose data is replaced while their streams are silent, and new calls work.

use tenure_agent::config::{Author, ConfigSet};
use tenure_client::{Client, Options, Put};
use tenure_testkit::{Firewall, TestCluster, eventually_within, simulate};
use tokio::time::{sleep, timeout};

use super::{RECOVERY_TIME_MAX, SECOND, put};

async fn start() -> (TestCluster, Client) {
    let cluster = TestCluster::start(1).await;
    cluster.proxy("proxy", &[]);
    let client = cluster.client_with("a", &["proxy"], Options::default());
    (cluster, client)
}

async fn replace_silently(cluster: &TestCluster) {
    sleep(SECOND / 10).await;
    cluster.forget_connections("proxy", Firewall::Drops);
    cluster.replace_data();
    cluster.wait_until_serving().await;
}

#[test]
fn a_lower_equal_or_higher_revision_of_other_data_does_not_confirm_a_cache() {
    for write_count in 1..=3 {
        simulate(async move || {
            let (cluster, client) = start().await;
            put(&client, "older").await;
            put(&client, "old").await;
            let cache = client.cache("k").max_stale(SECOND).open().await.unwrap();
            replace_silently(&cluster).await;
            for _ in 0..write_count {
                put(&client, "new").await;
            }
            sleep(SECOND).await;
            assert_eq!(cache.get("k").await.unwrap().value.unwrap().value, "new");
        });
    }
}

#[test]
fn a_cache_notices_other_data_with_the_same_newest_key() {
    simulate(async || {
        let (cluster, client) = start().await;
        let set_up = async |value| {
            put(&client, value).await;
            client.put(Put::new("k2", "same")).await.unwrap();
        };
        set_up("old").await;
        let cache = client.cache("k").max_stale(SECOND).open().await.unwrap();
        replace_silently(&cluster).await;
        set_up("new").await;
        sleep(SECOND).await;
        assert_eq!(cache.get("k").await.unwrap().value.unwrap().value, "new");
    });
}

#[test]
fn a_reader_gets_another_set_with_the_same_revision() {
    simulate(async || {
        let (cluster, client) = start().await;
        let set = ConfigSet::new(&client, "shop").unwrap();
        set.put(&Author::default(), "workers", 1.into()).await.unwrap();
        let reader = set.follow(None).await.unwrap();
        replace_silently(&cluster).await;
        set.put(&Author::default(), "workers", 2.into()).await.unwrap();
        let is_new = async || reader.latest().get::<u32>("workers").unwrap() == Some(2);
        eventually_within(RECOVERY_TIME_MAX, "the reader has the new set", is_new).await;
    });
}

#[test]
fn the_age_of_a_set_includes_the_time_before_the_silence_was_noticed() {
    simulate(async || {
        let (cluster, client) = start().await;
        let set = ConfigSet::new(&client, "shop").unwrap();
        set.put(&Author::default(), "workers", 1.into()).await.unwrap();
        let reader = set.follow(None).await.unwrap();
        sleep(SECOND).await;
        cluster.pause("m1");
        sleep(RECOVERY_TIME_MAX).await;
        assert!(reader.latest().age() >= RECOVERY_TIME_MAX);
    });
}

#[test]
fn an_observer_learns_that_its_leader_is_gone() {
    simulate(async || {
        let (cluster, client) = start().await;
        let lease = client.grant(3600 * SECOND).await.unwrap().id;
        client.put(Put::new(format!("db/{}", lease.0), "old").lease(lease)).await.unwrap();
        let mut observer = client.observe("db");
        assert!(observer.next().await.unwrap().is_some());
        let (next, ()) =
            tokio::join!(timeout(RECOVERY_TIME_MAX, observer.next()), replace_silently(&cluster));
        assert_eq!(next.unwrap().unwrap(), None);
    });
}
