//! Locks with default settings, while the disks of all members are slow. No lock may even be at risk, because `lock run` and leader loops then
//! stop their work. To find the limit, set `TENURE_FSYNC_MS`.

use std::env;
use std::time::Duration;

use futures_util::future::join_all;
use tenure_client::{Lock, Options, Put};
use tenure_testkit::{TestCluster, simulate};
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);
/// The default of the client and the commands.
const TTL: Duration = Duration::from_secs(10);
const LOCK_COUNT: u32 = 36;

fn fsync_time() -> Duration {
    Duration::from_millis(env::var("TENURE_FSYNC_MS").map_or(1500, |ms| ms.parse().expect("it is a number")))
}

async fn slow_down(cluster: &TestCluster, members: &[&str], interval: Duration) {
    for member in members {
        cluster.slow_disk(member, fsync_time());
        sleep(interval).await;
    }
}

/// Its fsyncs are always running when a renewal arrives.
fn start_writer(cluster: &TestCluster) {
    let writer = cluster.client("b");
    tokio::spawn(async move {
        loop {
            let writer = writer.clone();
            tokio::spawn(async move { writer.put(Put::new("k", "v")).await });
            sleep(SECOND / 3).await;
        }
    });
}

/// The renewals of the locks are spread over the members, and over a third of the TTL. Half of the clients know only one member.
async fn acquire(cluster: &TestCluster, count: u32) -> Vec<Lock> {
    let acquire = async |number: u32| {
        let mut members = cluster.members().to_vec();
        members.rotate_left(number as usize % cluster.members().len());
        if number % 2 == 1 {
            members.truncate(1);
        }
        sleep(TTL / 3 / count * number).await;
        let client = cluster.client_with("a", &members, Options::default());
        let session = client.session("holder").open().await.expect("a session");
        assert_eq!(session.ttl(), TTL);
        session.lock(format!("job{number}")).acquire().await.expect("a lock")
    };
    join_all((0..count).map(acquire)).await
}

async fn assert_never_at_risk(locks: &[Lock]) {
    for _ in 0..1200 {
        for (number, lock) in locks.iter().enumerate() {
            assert!(lock.remaining() > TTL / 3, "lock {number} is at risk");
        }
        sleep(SECOND / 100).await;
    }
}

#[test]
fn locks_are_acquired_and_kept_on_slow_disks() {
    for size in [1, 3] {
        simulate(async move || {
            let cluster = TestCluster::start(size).await;
            start_writer(&cluster);
            slow_down(&cluster, cluster.members(), SECOND / 5).await;
            sleep(5 * SECOND).await;
            assert_never_at_risk(&acquire(&cluster, LOCK_COUNT).await).await;
        });
    }
}

#[test]
fn locks_are_kept_if_the_disks_suddenly_become_slow() {
    for (size, interval_ms, is_leader_first) in [(1, 0, true), (3, 0, true), (3, 450, true), (3, 450, false)]
    {
        simulate(async move || {
            let cluster = TestCluster::start(size).await;
            let mut members = [vec![cluster.leader().await], cluster.followers().await].concat();
            if !is_leader_first {
                members.reverse();
            }
            start_writer(&cluster);
            let locks = acquire(&cluster, LOCK_COUNT).await;
            let interval = Duration::from_millis(interval_ms);
            tokio::join!(slow_down(&cluster, &members, interval), assert_never_at_risk(&locks));
        });
    }
}

#[test]
fn an_idle_leader_does_not_hand_over_to_members_that_have_become_too_slow_for_an_election() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let leader = cluster.leader().await;
        let members = [vec![leader], cluster.followers().await].concat();
        let locks = acquire(&cluster, 1).await;
        tokio::join!(slow_down(&cluster, &members, SECOND / 3), assert_never_at_risk(&locks));
        assert_eq!(cluster.leader().await, leader);
    });
}
