//! Clients leave a member that has no leader, or whose disk does not keep up (N2).

use std::time::Duration;

use tenure_client::{Client, Get, Notice, Options, Put, Watch, Watcher};
use tenure_testkit::{TestCluster, eventually, simulate};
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
        // After its timeout, `healthy` has moved on to the first follower.
        client_at(&cluster, followers[1]).put(Put::new("k", "v")).await.unwrap();
        assert!(matches!(timeout(FAILOVER_TIME_MAX, next).await, Ok(Ok(Ok(Notice::Events { .. })))));
    });
}

/// A cluster and its follower, whose disk has hung since before the write of `k`.
async fn with_hung_follower() -> (TestCluster, &'static str) {
    let cluster = TestCluster::start(3).await;
    let follower = cluster.followers().await[0];
    let healthy = client_at(&cluster, cluster.leader().await);
    cluster.hang_disk(follower);
    healthy.put(Put::new("k", "v")).await.expect("a put");
    sleep(FAILOVER_TIME_MAX).await;
    (cluster, follower)
}

fn patient() -> Options {
    Options { request_timeout: 60 * SECOND, ..Options::default() }
}

#[test]
fn new_clients_leave_a_member_that_is_left_behind() {
    simulate(async || {
        let (cluster, follower) = with_hung_follower().await;
        assert_eq!(client_at(&cluster, follower).get(Get::key("k")).await.unwrap().count, 1);
        client_at(&cluster, follower).put(Put::new("k", "elsewhere")).await.unwrap();
        let mut watcher = watch(client_at(&cluster, follower)).await;
        assert!(matches!(
            timeout(REQUEST_TIMEOUT + SECOND, watcher.next()).await,
            Ok(Ok(Notice::Events { .. }))
        ));
    });
}

#[test]
fn requests_wait_at_a_member_that_is_left_behind_if_their_client_reaches_no_other() {
    simulate(async || {
        let (cluster, follower) = with_hung_follower().await;
        for other in cluster.members().iter().filter(|member| **member != follower) {
            cluster.partition_from("a", other);
        }
        sleep(REQUEST_TIMEOUT).await;
        let one = cluster.client_with("a", &[follower], patient());
        let all = cluster.client_with("a", cluster.members(), patient());
        assert_eq!(one.get(Get::key("k").serializable()).await.unwrap().count, 0);
        assert_ne!(one.status().await.unwrap().leader, 0);
        let repair = async {
            sleep(20 * SECOND).await;
            // The member is stuck, so it refuses the writes, and the clients repeat them.
            assert_eq!(cluster.admin().get(Get::key("new")).await?.count, 0);
            cluster.repair_disk(follower);
            Ok(())
        };
        let put = || Put::new("new", "v");
        tokio::try_join!(one.put(put()), all.put(put()), one.get(Get::key("k")), repair).unwrap();
        assert_eq!(one.get(Get::key("new")).await.unwrap().kvs[0].version, 2);
    });
}

#[test]
fn a_client_of_only_a_slow_follower_keeps_its_lock_and_gets_its_events() {
    simulate(async || {
        const WRITES: usize = 120;
        let cluster = TestCluster::start(3).await;
        let follower = cluster.followers().await[0];
        let healthy = client_at(&cluster, cluster.leader().await);
        let only = cluster.client_with("b", &[follower], Options::default());
        let session = only.session("holder").ttl(15 * SECOND).open().await.unwrap();
        let lock = session.lock("db").acquire().await.unwrap();
        let mut watcher = watch(only).await;
        cluster.slow_disk(follower, 2 * SECOND);
        tokio::spawn(async move {
            loop {
                healthy.put(Put::new("k", "v")).await.unwrap();
                sleep(SECOND / 3).await;
            }
        });
        let mut count = 0;
        while count < WRITES {
            if let Notice::Events { events, .. } =
                timeout(REQUEST_TIMEOUT, watcher.next()).await.unwrap().unwrap()
            {
                count += events.len();
            }
        }
        assert!(cluster.log(follower).contains("does not keep up"));
        assert!(!lock.remaining().is_zero());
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
        let client = cluster.client_with("a", &[slowest], patient());
        for _ in 0..3 {
            client.put(Put::new("k", "v")).await.unwrap();
        }
        assert!(!cluster.log(slowest).contains("does not keep up"));
    });
}

#[test]
fn a_failover_uses_each_new_connection_but_none_that_has_failed() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let &[first, second, third] = cluster.members() else { unreachable!() };
        for (member, other) in [(first, second), (second, third), (third, first)] {
            cluster.partition_from(member, other);
        }
        sleep(10 * SECOND).await;
        let before = cluster.connection_count();
        let client = cluster.client("a");
        // The client dials all members before the first one answers.
        let round_trip = Duration::from_millis(600);
        cluster.delay("a", round_trip);
        tokio::spawn(async move { client.get(Get::key("k")).await });
        let reads = r#"grpc_server_started_total{grpc_method="Range""#;
        let read_count = cluster.metric(third, reads).await;
        eventually("the last member is asked", async || cluster.metric(third, reads).await > read_count)
            .await;
        assert_eq!(cluster.connection_count() - before, 3);

        cluster.delay("a", Duration::ZERO);
        sleep(3 * SECOND).await;
        let further_count = cluster.metric(third, reads).await - read_count - 1.0;
        assert!(further_count >= 2.0, "{further_count}");
        assert!((cluster.connection_count() - before - 3) as f64 >= 3.0 * further_count);
    });
}
