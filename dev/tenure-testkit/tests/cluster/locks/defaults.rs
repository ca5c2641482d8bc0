//! What a lock call does without further options: nested calls, short time limits, data below the name, and the log.

use std::cell::Cell;
use std::future::pending;
use std::time::Duration;

use tenure_client::leases::{ListRequest, NewLease};
use tenure_client::{ClientError, Compare, Delete, Lock, LockError, Put, Txn, claim_key};
use tenure_testkit::{TestCluster, in_time, simulate};
use tokio::time::{Instant, sleep, timeout};

use super::open;

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn nested_work_reenters_its_lock_and_never_waits_for_it() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.client("a");
        let (session, other) = (open(&client).await, open(&client).await);
        let outer = session.lock("a").run(async |outer: &Lock| {
            let inner = session.lock("a").run(async |inner: &Lock| inner.token());
            assert_eq!(inner.await.unwrap(), outer.token());
            assert_eq!(client.holder_count("a").await.unwrap(), 1);
            for request in [session.lock("a"), other.lock("a"), session.lock("a").and(["b"]).shared()] {
                assert!(matches!(request.acquire().await, Err(LockError::Deadlock)));
            }
        });
        in_time("it returns", outer).await.unwrap();
        assert_eq!(client.holder_count("a").await.unwrap(), 0);
    });
}

#[test]
fn concurrent_nested_work_takes_turns() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let session = open(&cluster.client("a")).await;
        let is_running = Cell::new(false);
        let nested = || {
            session.lock("a").run(async |_: &Lock| {
                assert!(!is_running.replace(true));
                session.lock("a").run(async |_: &Lock| sleep(SECOND).await).await.unwrap();
                is_running.set(false);
            })
        };
        let outer = session.lock("a").run(async |_: &Lock| tokio::try_join!(nested(), nested()));
        in_time("it returns", Box::pin(outer)).await.unwrap().unwrap();
    });
}

#[test]
fn closing_a_session_keeps_its_locks_until_their_work_is_dropped() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.client("a");
        for (name, delay) in [("a", SECOND), ("b", 11 * SECOND)] {
            let session = open(&client).await;
            let mut work = Box::pin(session.lock(name).run(async |_: &Lock| pending::<()>().await));
            // Nothing polls the work after this, as if it blocked.
            timeout(SECOND, &mut work).await.unwrap_err();
            let closing = tokio::spawn(session.clone().close());
            sleep(delay).await;
            assert_eq!(client.holder_count(name).await.unwrap(), 1);
            assert_eq!(closing.is_finished(), delay > 10 * SECOND);
            assert!(matches!(in_time("it returns", work).await, Err(LockError::Lost(_))));
            closing.await.unwrap().unwrap();
            let next = open(&client).await;
            drop(in_time("it is free", next.lock(name).acquire()).await.unwrap());
        }
    });
}

#[test]
fn work_that_closes_its_own_session_does_not_wait_for_itself() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.client("a");
        let session = open(&client).await;
        let work = session.lock("a").run(async |_: &Lock| session.clone().close().await.unwrap());
        assert!(matches!(timeout(SECOND, Box::pin(work)).await, Ok(Err(LockError::Lost(_)))));
        sleep(SECOND).await;
        assert_eq!(client.holder_count("a").await.unwrap(), 0);
    });
}

#[test]
fn a_fill_replaces_a_mark_that_would_never_expire() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.client("a");
        client.put(Put::new("p/a", "\0filling")).await.unwrap();
        let cache = client.cache("p/").open().await.unwrap();
        let filled = cache.get_or_fill("p/a", SECOND, async || Ok::<_, ClientError>("v"));
        assert_eq!(in_time("it returns", filled).await.unwrap().value, "v");
    });
}

#[test]
fn a_strict_cache_replaces_a_lease_that_has_ended() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.client("a");
        client.allow_caches("p/").await.unwrap();
        let _cache = client.cache("p/").strict("a").open().await.unwrap();
        cluster.partition("a");
        sleep(5 * SECOND).await;
        assert_eq!(cluster.admin().cache_prefixes().await.unwrap()[0].cache_count, 0);
        cluster.heal("a");
        sleep(10 * SECOND).await;
        assert_eq!(cluster.admin().cache_prefixes().await.unwrap()[0].cache_count, 1);
    });
}

#[test]
fn a_fill_fails_if_it_asks_for_its_own_key_or_cannot_be_stored() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let cache = cluster.client("a").cache("p/").open().await.unwrap();
        let fill = async |key: &'static str, ttl, value: &'static str| {
            cache.get_or_fill(key, ttl, async || Ok::<_, ClientError>(value)).await.map(|answer| answer.value)
        };
        let own = in_time("it returns", cache.get_or_fill("p/a", SECOND, || fill("p/a", SECOND, "v"))).await;
        assert!(matches!(own, Err(ClientError::Invalid { .. })), "{own:?}");
        for (ttl, value) in [(Duration::ZERO, "v"), (SECOND, "\0filling")] {
            assert!(matches!(fill("p/a", ttl, value).await, Err(ClientError::Invalid { .. })));
        }
        assert_eq!(cache.get_or_fill("p/a", SECOND, || fill("p/b", SECOND, "v")).await.unwrap().value, "v");
    });
}

#[test]
fn a_time_limit_tells_a_held_lock_from_an_outage() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let session = open(&cluster.client("a")).await;
        cluster.delay("a", SECOND / 20);
        for wait in [Duration::ZERO, Duration::from_millis(1)] {
            let lock = session.lock("a").wait(wait).acquire().await.unwrap();
            assert!(matches!(session.lock("a").wait(wait).acquire().await, Err(LockError::TimedOut(_))));
            lock.release().await.unwrap();
        }
        cluster.partition("a");
        let began = Instant::now();
        let error = session.lock("b").wait(2 * SECOND).acquire().await.unwrap_err();
        assert!(error.is_transient(), "{error}");
        assert!(began.elapsed() < 2 * SECOND + SECOND / 10);
    });
}

#[test]
fn data_below_the_name_holds_no_lock_and_no_resource() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.client("a");
        let session = open(&client).await;
        client.put(Put::new("orders/17", "paid")).await.unwrap();
        client.put(Put::new("orders/18", "open").lease(session.id())).await.unwrap();
        let _longer = session.lock("orders/19").acquire().await.unwrap();
        session.lock("orders").try_acquire().await.unwrap().release().await.unwrap();

        let lease =
            NewLease { ttl_ms: 10_000, resource: "orders".into(), only_if_free: true, ..NewLease::default() };
        let id = client.grant_lease(lease).await.unwrap().id;
        assert!(client.txn(Txn::new().when(Compare::lease_is_active(id))).await.unwrap().succeeded);
        let listed =
            client.list_leases(ListRequest { ids: vec![id.0], ..ListRequest::default() }).await.unwrap();
        assert_eq!(listed.leases[0].claims[0].ahead, 0);
    });
}

#[test]
fn a_lock_is_lost_and_logged_if_its_key_is_deleted_or_leaves_its_lease() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.client("a");
        let holder = cluster.spawn("a", async move {
            let session = open(&client).await;
            let key = claim_key(b"a", session.id());
            for change in [Txn::new().then(Delete::key(key.clone())), Txn::new().then(Put::new(key, ""))] {
                let lock = session.lock("a").acquire().await.unwrap();
                client.txn(change).await.unwrap();
                in_time("it is lost", lock.lost()).await;
                drop(lock);
            }
            client.revoke(session.id()).await.unwrap();
            session.lost().await;
            sleep(SECOND).await;
            assert!(matches!(session.resize("b", 0).await, Err(ClientError::Invalid { .. })));
        });
        holder.await.unwrap();
        let log = cluster.log("a");
        let warnings = |text| log.lines().filter(|line| line.contains("WARN") && line.contains(text)).count();
        assert_eq!((warnings("a lock was lost"), warnings("expired or was revoked")), (2, 1), "{log}");
    });
}
