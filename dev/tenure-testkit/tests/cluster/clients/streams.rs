//! Silent streams are opened again, and quiet ones are not.

use tenure_client::leases::WatchRequest;
use tenure_client::{ClientError, Delete, KeyRange, Options, Watch};
use tenure_testkit::{TestCluster, simulate};
use tokio::time::{sleep, timeout};

use super::{RECOVERY_TIME_MAX, SECOND, call_count, next_event, put};

#[test]
fn a_silent_watch_resumes_even_if_each_call_of_next_is_dropped_early() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let mut watcher = cluster.client("a").watch(Watch::key("k")).await.unwrap();
        assert!(cluster.silence_stream("a", "Watch"));
        cluster.delay("a", SECOND / 5);
        put(&cluster.admin(), "v").await;
        let event = async { while timeout(SECOND / 10, next_event(&mut watcher)).await.is_err() {} };
        timeout(RECOVERY_TIME_MAX, event).await.unwrap();
    });
}

#[test]
fn a_cache_is_loaded_again_if_its_watch_does_not_resume_in_time() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let options = Options { request_timeout: SECOND, ..Options::default() };
        let client = cluster.client_with("a", cluster.members(), options);
        let cache = client.cache("k").max_stale(3600 * SECOND).open().await.unwrap();
        assert!(cluster.silence_stream("a", "Watch"));
        let compute = async || Ok::<_, ClientError>("computed");
        assert_eq!(cache.get_or_fill("k", 3600 * SECOND, compute).await.unwrap().value, "computed");
    });
}

#[test]
fn quiet_and_unread_watches_keep_their_streams() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let login = cluster.add_user("app", vec![KeyRange::one("k")]).await;
        let client = cluster.client("a").with_login(login).unwrap();
        // A watch that starts at a future revision gets no progress.
        for start in [0, 1000] {
            let mut watcher = client.watch(Watch::key("k").start_revision(start)).await.unwrap();
            watcher.next().await.unwrap();
            for _ in 0..2 {
                timeout(30 * SECOND, watcher.next()).await.unwrap_err();
                sleep(30 * SECOND).await;
            }
        }
        assert_eq!(call_count(&cluster, "Watch").await, 2);
    });
}

#[test]
fn a_watch_of_leases_is_opened_again_only_if_its_heartbeats_stop() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let mut watcher = cluster.client("a").watch_leases(WatchRequest::default()).await.unwrap();
        watcher.next().await.unwrap();
        timeout(30 * SECOND, watcher.next()).await.unwrap_err();
        assert!(cluster.silence_stream("a", "Watch"));
        assert!(timeout(RECOVERY_TIME_MAX, watcher.next()).await.unwrap().unwrap().reconnected);
    });
}

#[test]
fn a_watch_of_leases_without_heartbeats_keeps_its_stream() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        cluster.proxy("proxy", &["tenure-heartbeats"]);
        let client = cluster.client_with("a", &["proxy"], Options::default());
        let mut watcher = client.watch_leases(WatchRequest::default()).await.unwrap();
        watcher.next().await.unwrap();
        timeout(30 * SECOND, watcher.next()).await.unwrap_err();
    });
}

#[test]
fn a_waiter_finds_its_turn_by_reading_before_its_watches_resume() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let held = cluster.admin().session("old").open().await.unwrap().lock("db").acquire().await.unwrap();
        let session = cluster.client("a").session("new").open().await.unwrap();
        let waiter = tokio::spawn(session.lock("db").acquire());
        sleep(SECOND).await;
        assert_eq!(cluster.stream_count("a", "Watch"), 2);
        while cluster.silence_stream("a", "Watch") {}
        held.release().await.unwrap();
        drop(timeout(5 * SECOND, waiter).await.unwrap().unwrap().unwrap());
    });
}

#[test]
fn a_member_that_is_behind_does_not_confirm_a_broken_lock() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let (leader, follower) = (cluster.leader().await, cluster.followers().await[0]);
        let at = |member| cluster.client_with("a", &[member], Options::default());
        let session = at(follower).session("holder").ttl(60 * SECOND).open().await.unwrap();
        let lock = session.lock("db").acquire().await.unwrap();
        cluster.partition_from(follower, leader);
        at(leader).delete(Delete::new(KeyRange::prefix("db/"))).await.unwrap();
        session.lock("db").reenter(&lock).await.unwrap_err();
    });
}
