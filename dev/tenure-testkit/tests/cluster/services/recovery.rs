//! After an outage, followers keep late and missing instances for a time, so that they can register again.

use std::time::Duration;

use tenure_agent::services::{Follower, Services};
use tenure_client::{Client, Delete, Put, leases::NewLease};
use tenure_testkit::{TestCluster, eventually, in_time, simulate};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

fn key(id: &str) -> String {
    format!("/services/web/{id}")
}

async fn put(client: &Client, id: &str, value: &'static str) {
    client.put(Put::new(key(id), value)).await.expect("written");
}

async fn delete(client: &Client, id: &str) {
    client.delete(Delete::key(key(id))).await.expect("deleted");
}

async fn follow(cluster: &TestCluster) -> Follower {
    Services::new(cluster.patient_client("far")).follow(Some("web")).await.expect("reachable")
}

async fn states(follower: &Follower) -> String {
    let instances = follower.instances().await.value.into_iter();
    instances.map(|one| format!("{} {:?}", one.id, one.state)).collect::<Vec<_>>().join(", ")
}

async fn changes(follower: &mut Follower) -> String {
    let changes = in_time("the list changes", follower.changes()).await.into_iter();
    let texts = changes.map(|change| match change.is_removed {
        true => format!("{} removed", change.instance.id),
        false => format!("{} {:?}", change.instance.id, change.instance.state),
    });
    texts.collect::<Vec<_>>().join(", ")
}

async fn heal(cluster: &TestCluster, follower: &Follower) {
    cluster.heal("far");
    eventually("the list is confirmed", async || follower.age().await < 5 * SECOND).await;
}

#[test]
fn late_and_missing_instances_stay_healthy_after_an_outage() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        for id in ["fails", "gone", "repaired", "stops"] {
            put(&client, id, "h:1").await;
        }
        let lease = NewLease { ttl_ms: 10_000, grace_ms: 3_600_000, ..NewLease::default() };
        let lease = client.grant_lease(lease).await.expect("granted");
        client.put(Put::new(key("late"), "h:1").lease(lease.id)).await.expect("written");
        let mut follower = follow(&cluster).await;
        let mut waiter = follow(&cluster).await;
        let unmodified = follow(&cluster).await.without_recovery();
        changes(&mut follower).await;

        cluster.refuse("far");
        sleep(30 * SECOND).await;
        put(&client, "fails", r#"{"address":"h","health":"critical"}"#).await;
        client.put(Put::new("/maintenance/web/repaired", "disk")).await.expect("written");
        delete(&client, "repaired").await;
        delete(&client, "gone").await;
        heal(&cluster, &follower).await;
        let confirmed_at = Instant::now();
        sleep(5 * SECOND).await;
        assert_eq!(states(&follower).await, "fails Critical, gone Healthy, late Healthy, stops Healthy");
        assert_eq!(changes(&mut follower).await, "fails Critical, repaired removed");
        assert_eq!(states(&unmodified).await, "fails Critical, late Late, stops Healthy");

        // An instance that has failed does not come back when its key is deleted.
        put(&client, "stops", r#"{"address":"h","health":"critical"}"#).await;
        assert_eq!(changes(&mut follower).await, "stops Critical");
        delete(&client, "stops").await;
        assert_eq!(changes(&mut follower).await, "stops removed");

        assert_eq!(changes(&mut follower).await, "late Late, gone removed");
        assert!((13..=16).contains(&confirmed_at.elapsed().as_secs()), "{:?}", confirmed_at.elapsed());

        // The end also wakes `changed`.
        put(&client, "gone", "h:1").await;
        eventually("it is back", async || waiter.healthy().await.value.len() == 1).await;
        cluster.refuse("far");
        sleep(30 * SECOND).await;
        delete(&client, "gone").await;
        heal(&cluster, &waiter).await;
        while !waiter.healthy().await.value.is_empty() {
            in_time("the list changes", waiter.changed()).await;
        }
    });
}

#[test]
fn another_outage_keeps_an_instance_for_at_most_30_s() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        put(&client, "a", "h:1").await;
        let mut follower = follow(&cluster).await;
        changes(&mut follower).await;
        cluster.refuse("far");
        sleep(30 * SECOND).await;
        heal(&cluster, &follower).await;
        delete(&client, "a").await;
        let deleted_at = Instant::now();
        sleep(SECOND).await;
        cluster.refuse("far");
        assert_eq!(changes(&mut follower).await, "a removed");
        assert!((30..=31).contains(&deleted_at.elapsed().as_secs()), "{:?}", deleted_at.elapsed());
    });
}
