//! Clients that live long spread over the members, and spread again after a restart.

use std::time::Duration;

use tenure_client::{Notice, Put, Watch, leases::WatchRequest};
use tenure_testkit::{TestCluster, simulate};
use tokio::time::sleep;

const CLIENT_COUNT: usize = 30;
const MOVE_TIME_MAX: Duration = Duration::from_secs(100);

async fn watcher_counts(cluster: &TestCluster) -> Vec<f64> {
    let mut counts = Vec::new();
    for member in cluster.members() {
        counts.push(cluster.metric(member, "etcd_debugging_mvcc_watcher_total ").await);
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
