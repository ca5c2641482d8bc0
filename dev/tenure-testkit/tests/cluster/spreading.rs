//! Clients that live long spread over the members, and spread again after a restart.

use std::time::Duration;

use tenure_client::{Notice, Put, Watch, leases::WatchRequest};
use tenure_testkit::{TestCluster, simulate};
use tokio::time::sleep;

const CLIENT_COUNT: usize = 30;
const MOVE_TIME_MAX: Duration = Duration::from_secs(100);

async fn watcher_count(cluster: &TestCluster, member: &str) -> f64 {
    cluster.metric(member, "etcd_debugging_mvcc_watcher_total ").await
}

async fn watcher_counts(cluster: &TestCluster) -> Vec<f64> {
    let mut counts = Vec::new();
    for member in cluster.members() {
        counts.push(watcher_count(cluster, member).await);
    }
    counts
}

#[test]
fn clients_move_to_random_members_and_lose_nothing() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let mut sessions = Vec::new();
        let mut readers = Vec::new();
        for _ in 0..CLIENT_COUNT {
            let client = cluster.client("a");
            sessions.push(client.session("worker").open().await.unwrap());
            let mut watcher = client.watch(Watch::key("k")).await.unwrap();
            readers.push(tokio::spawn(async move {
                while !matches!(watcher.next().await.unwrap(), Notice::Events { .. }) {}
            }));
        }
        assert_eq!(watcher_counts(&cluster).await, [CLIENT_COUNT as f64, 0.0, 0.0]);
        sleep(MOVE_TIME_MAX).await;
        let spread = watcher_counts(&cluster).await;
        assert!(spread.iter().all(|count| *count >= 3.0), "{spread:?}");

        cluster.kill("m2");
        sleep(Duration::from_secs(5)).await;
        cluster.restart("m2");
        sleep(MOVE_TIME_MAX).await;
        assert_eq!(watcher_counts(&cluster).await, spread);
        cluster.admin().put(Put::new("k", "")).await.unwrap();
        for reader in readers {
            reader.await.unwrap();
        }
        assert!(sessions.iter().all(|session| !session.remaining().is_zero()));
    });
}

#[test]
fn the_other_members_share_the_clients_of_a_failed_one() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        for _ in 0..3 * CLIENT_COUNT {
            let mut watcher = cluster.client("a").watch(Watch::key("k")).await.unwrap();
            tokio::spawn(async move { while watcher.next().await.is_ok() {} });
        }
        sleep(MOVE_TIME_MAX).await;
        let (leader, followers) = (cluster.leader().await, cluster.followers().await);
        let counts =
            async || [watcher_count(&cluster, leader).await, watcher_count(&cluster, followers[0]).await];
        let before = counts().await;
        cluster.kill(followers[1]);
        sleep(Duration::from_secs(5)).await;
        let after = counts().await;
        assert!(after[0] >= before[0] + 5.0 && after[1] >= before[1] + 5.0, "{before:?} {after:?}");
    });
}

#[test]
fn a_watch_of_leases_stays_because_it_would_miss_changes() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let mut readers = Vec::new();
        for _ in 0..CLIENT_COUNT {
            let mut watcher = cluster.client("a").watch_leases(WatchRequest::default()).await.unwrap();
            readers.push(tokio::spawn(async move { while !watcher.next().await.unwrap().reconnected {} }));
        }
        sleep(2 * MOVE_TIME_MAX).await;
        assert!(!readers.iter().any(|reader| reader.is_finished()));
    });
}
