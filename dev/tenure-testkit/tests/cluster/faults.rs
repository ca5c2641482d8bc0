//! Each fault of the test cluster has the effect that its name says.

use std::time::{Duration, Instant, SystemTime};

use tenure_client::{Client, ClientError, Get, Lock, Notice, Options, Put, Watch};
use tenure_testkit::{TestCluster, eventually, in_time, simulate};
use tokio::time::{sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);
/// The default of a session.
const TTL: Duration = Duration::from_secs(10);

async fn lock(client: Client) -> Lock {
    let session = client.session("tester").open().await.expect("a session");
    in_time("it gets the lock", session.lock("db").acquire()).await.expect("the lock")
}

async fn has_key(client: &Client) -> bool {
    client.get(Get::key("k").serializable()).await.expect("an answer").count == 1
}

#[test]
fn all_clocks_follow_the_simulated_time() {
    simulate(async || {
        let started = Instant::now();
        let date = SystemTime::now();
        sleep(600 * SECOND).await;
        assert_eq!(started.elapsed().as_secs(), 600);
        let elapsed = tokio::task::spawn_blocking(move || date.elapsed()).await.unwrap();
        assert_eq!(elapsed.unwrap().as_secs(), 600);
    });
}

#[test]
#[should_panic(expected = "nobody awaits this task")]
fn a_panic_in_any_task_of_any_simulation_fails_the_test() {
    simulate(async || {});
    simulate(async || {
        tokio::spawn(async { panic!("nobody awaits this task") });
        sleep(SECOND).await;
    });
}

#[test]
#[should_panic(expected = "the test has not ended")]
fn a_test_that_waits_for_good_fails() {
    simulate(async || std::future::pending().await);
}

/// The example of docs/internals/test-cluster.md.
#[test]
fn a_holder_that_is_cut_off_loses_its_lock() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let session = cluster.client("a").session("tester").open().await.unwrap();
        let lock = session.lock("db").acquire().await.unwrap();
        cluster.partition("a");
        sleep(session.ttl()).await;
        assert!(lock.remaining().is_zero());
    });
}

#[test]
fn a_holder_with_a_fault_loses_its_lock_after_its_ttl() {
    for fault in [TestCluster::partition, TestCluster::refuse, TestCluster::pause, TestCluster::kill] {
        simulate(async move || {
            let cluster = TestCluster::start(3).await;
            let held = cluster.spawn("a", lock(cluster.client("a"))).await.unwrap();
            let started = Instant::now();
            fault(&cluster, "a");
            let next = lock(cluster.client("b")).await;
            assert!(started.elapsed().abs_diff(TTL) < SECOND / 10, "{:?}", started.elapsed());
            assert!(held.remaining().is_zero() && next.token() > held.token());
        });
    }
}

#[test]
fn a_restarted_program_releases_nothing() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let endpoints = cluster.endpoints("a", cluster.members());
        cluster.run("a", move || {
            let client = Client::new(&endpoints, Options::default()).unwrap();
            async move { drop(lock(client).await.lost().await) }
        });
        sleep(SECOND).await;
        cluster.restart("a");
        sleep(SECOND).await;
        assert_eq!(cluster.admin().get(Get::prefix("db/")).await.unwrap().count, 2);
    });
}

#[test]
fn a_lock_outlasts_any_fault_of_the_leader() {
    let faults = [
        TestCluster::partition,
        TestCluster::refuse,
        TestCluster::pause,
        TestCluster::kill,
        TestCluster::hang_disk,
    ];
    for fault in faults {
        simulate(async move || {
            let cluster = TestCluster::start(3).await;
            let leader = cluster.leader().await;
            let members = [vec![leader], cluster.followers().await].concat();
            let held = lock(cluster.client_with("a", &members, Options::default())).await;
            fault(&cluster, leader);
            assert!(timeout(2 * TTL, held.lost()).await.is_err());
            assert_ne!(cluster.leader().await, leader);
        });
    }
}

#[test]
fn a_restart_keeps_only_what_was_fsynced() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.client("a");
        client.put(Put::new("k", "durable")).await.unwrap();
        cluster.hang_disk("m1");
        client.put(Put::new("k", "lost")).await.unwrap_err();
        cluster.kill("m1");
        let refused = cluster.client("a").get(Get::key("k")).await;
        assert!(matches!(refused, Err(ClientError::Connect { .. })), "{refused:?}");

        cluster.repair_disk("m1");
        cluster.restart("m1");
        assert_eq!(client.get(Get::key("k")).await.unwrap().kvs[0].value, "durable");
        cluster.replace_data();
        assert!(!has_key(&client).await);
    });
}

#[test]
fn a_member_that_is_far_behind_gets_a_snapshot() {
    simulate(async || {
        let cluster = TestCluster::start_with(3, &["--memory-limit-bytes=134217728"]).await;
        let follower = cluster.followers().await[0];
        cluster.kill(follower);
        let client = cluster.client("a");
        for _ in 0..6 {
            client.put(Put::new("k", vec![0; 1 << 20])).await.unwrap();
        }
        sleep(TTL).await;
        for _ in 0..2 {
            cluster.restart(follower);
            let client = cluster.client_with("a", &[follower], Options::default());
            eventually("it has the key", async || has_key(&client).await).await;
        }
        assert_eq!(cluster.log(follower).matches("installed the snapshot").count(), 1);
    });
}

#[test]
fn a_silent_stream_does_not_affect_its_connection() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.client("a");
        let mut silent = client.watch(Watch::key("k")).await.unwrap();
        let mut other = client.watch(Watch::key("k")).await.unwrap();
        tokio::try_join!(silent.next(), other.next()).unwrap();

        assert!(cluster.silence_stream("a", "Watch") && !cluster.silence_stream("a", "KeepAlive"));
        client.put(Put::new("k", "v")).await.unwrap();
        assert!(matches!(other.next().await, Ok(Notice::Events { .. })));
        assert!(timeout(SECOND, silent.next()).await.is_err());
        cluster.heal("a");
        assert!(matches!(silent.next().await, Ok(Notice::Events { .. })));
    });
}

#[test]
fn delays_and_slow_disks_add_their_time() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.client("a");
        // The first write also asks for the receipt count.
        client.put(Put::new("k", "v")).await.unwrap();
        cluster.delay("a", SECOND);
        cluster.slow_disk("m1", 2 * SECOND);
        let started = Instant::now();
        client.put(Put::new("k", "v")).await.unwrap();
        assert_eq!(started.elapsed().as_secs(), 3);
    });
}

#[test]
fn an_agent_answers_its_own_host_during_a_partition() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        cluster.partition_from("a", "m1");
        eventually("the agent is unhealthy", async || agent.get("/health").await.status != 200).await;
        cluster.heal("a");
        agent.stop().await;
        cluster.restart("a");
        agent.wait_until_healthy().await;
    });
}
