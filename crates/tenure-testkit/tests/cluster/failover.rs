//! Clients leave a member whose disk does not keep up (N2).

use std::time::Duration;

use tenure_client::{Client, Get, Notice, Options, Put, Reason, Watch, Watcher};
use tenure_testkit::{TestCluster, simulate};
use tokio::time::{sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);
/// Three election timeouts, and the time to connect to the next member.
const FAILOVER_TIME_MAX: Duration = Duration::from_secs(4);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);

/// A new client that begins at this member.
fn client_at(cluster: &TestCluster, first: &str) -> Client {
    let mut members = cluster.members().to_vec();
    members.sort_by_key(|member| *member != first);
    cluster.client_with("a", &members, Options::default())
}

async fn watch(client: Client) -> Watcher {
    let mut watcher = client.watch(Watch::key("k")).await.expect("a watch");
    assert!(matches!(watcher.next().await, Ok(Notice::Created { .. })));
    watcher
}

#[test]
fn watches_waiters_and_observers_leave_a_follower_whose_disk_hangs_or_is_very_slow() {
    for fsync_time in [Duration::MAX, 5 * SECOND] {
        simulate(async move || {
            let cluster = TestCluster::start(3).await;
            let follower = cluster.followers().await[0];
            let healthy = client_at(&cluster, cluster.leader().await);
            let held = healthy.session("old").open().await.unwrap().lock("db").acquire().await.unwrap();
            let session = client_at(&cluster, follower).session("new").open().await.unwrap();
            let waiter = tokio::spawn(session.lock("db").value("new").acquire());
            let mut observer = client_at(&cluster, follower).observe("db");
            observer.next().await.unwrap();
            let observer = tokio::spawn(async move { observer.next().await });
            let mut watcher = watch(client_at(&cluster, follower)).await;
            sleep(SECOND).await;

            cluster.slow_disk(follower, fsync_time);
            healthy.put(Put::new("k", "v")).await.unwrap();
            held.release().await.unwrap();
            let all = async { tokio::join!(waiter, observer, watcher.next()) };
            let (lock, leader, notice) = timeout(FAILOVER_TIME_MAX, all).await.expect("all move in time");
            assert!(!lock.unwrap().unwrap().remaining().is_zero());
            assert_eq!(leader.unwrap().unwrap().unwrap().value, "new");
            assert!(matches!(notice, Ok(Notice::Events { .. })));
        });
    }
}

#[test]
fn a_watch_leaves_a_member_whose_disk_hangs_during_an_election() {
    simulate(async || {
        let cluster = TestCluster::start(5).await;
        let followers = cluster.followers().await;
        let leader = cluster.leader().await;
        let mut watcher = watch(client_at(&cluster, followers[0])).await;
        sleep(SECOND).await;
        cluster.hang_disk(followers[0]);
        cluster.kill(leader);
        client_at(&cluster, cluster.leader().await).put(Put::new("k", "v")).await.unwrap();
        assert!(matches!(timeout(FAILOVER_TIME_MAX, watcher.next()).await, Ok(Ok(Notice::Events { .. }))));
    });
}

#[test]
fn a_watch_leaves_a_member_whose_disk_began_to_hang_while_there_was_no_quorum() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let followers = cluster.followers().await;
        let healthy = client_at(&cluster, cluster.leader().await);
        let mut watcher = watch(client_at(&cluster, followers[0])).await;
        let next = tokio::spawn(async move { watcher.next().await });
        for follower in &followers {
            cluster.hang_disk(follower);
        }
        healthy.put(Put::new("other", "v")).await.unwrap_err();
        sleep(30 * SECOND).await;
        cluster.repair_disk(followers[1]);
        healthy.put(Put::new("k", "v")).await.unwrap();
        assert!(matches!(timeout(FAILOVER_TIME_MAX, next).await, Ok(Ok(Ok(Notice::Events { .. })))));
    });
}

#[test]
fn a_member_that_is_left_behind_refuses_what_needs_current_data_until_it_has_caught_up() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let follower = cluster.followers().await[0];
        let healthy = client_at(&cluster, cluster.leader().await);
        cluster.hang_disk(follower);
        healthy.put(Put::new("k", "v")).await.unwrap();
        sleep(REQUEST_TIMEOUT + SECOND).await;

        client_at(&cluster, follower).put(Put::new("k", "elsewhere")).await.unwrap();
        let only = cluster.client_with("a", &[follower], Options::default());
        assert_eq!(only.put(Put::new("k", "refused")).await.unwrap_err().reason(), Some(Reason::NoLeader));
        assert!(cluster.metric(follower, "etcd_server_proposals_failed_total").await > 0.0);
        assert_eq!(only.get(Get::key("k")).await.unwrap_err().reason(), Some(Reason::NoLeader));
        let error = only.watch(Watch::key("k")).await.unwrap_err();
        assert!(error.to_string().contains("does not keep up"), "{error}");
        assert_eq!(only.get(Get::key("k").serializable()).await.unwrap().count, 0);
        assert_ne!(only.status().await.unwrap().leader, 0);

        cluster.repair_disk(follower);
        assert_eq!(only.get(Get::key("k")).await.unwrap().kvs[0].value, "elsewhere");
        drop(watch(only).await);
    });
}

#[test]
fn no_member_sends_its_clients_away_if_all_disks_are_slow() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let slowest = cluster.followers().await[0];
        for member in cluster.members() {
            cluster.slow_disk(member, if *member == slowest { 12 * SECOND } else { 8 * SECOND });
        }
        let options = Options { request_timeout: 60 * SECOND, ..Options::default() };
        let client = cluster.client_with("a", &[slowest], options);
        for _ in 0..3 {
            client.put(Put::new("k", "v")).await.unwrap();
        }
        assert!(!cluster.log(slowest).contains("does not keep up"));
    });
}
