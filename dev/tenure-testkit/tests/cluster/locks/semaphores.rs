//! Semaphores that were resized, and ephemeral ones.

use std::time::Duration;

use tenure_client::{Get, KeyRange, LockError, Put};
use tenure_testkit::{TestCluster, in_time, simulate};
use tokio::time::Instant;

use super::{open, queued};

#[test]
fn after_a_resize_earlier_numbers_get_the_stored_number_of_permits() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        let session = open(&client).await;
        let request = |permits| session.lock("a").permits(permits);
        let first = request(1).acquire().await.unwrap();
        session.resize("a", 5).await.unwrap();
        session.resize("a", 2).await.unwrap();
        let _second = request(1).try_acquire().await.unwrap();
        assert!(matches!(request(5).try_acquire().await, Err(LockError::Held)));
        drop(request(1).reenter(&first).await.unwrap());
        let never = request(3).acquire().await;
        assert!(matches!(never, Err(LockError::OtherPermits { permits: 2, asked: 3 })), "{never:?}");
        client.put(Put::new("a", "no number")).await.unwrap();
        assert!(matches!(request(1).acquire().await, Err(LockError::OtherPermits { .. })));
    });
}

#[test]
fn a_compacted_or_long_history_accepts_any_number() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        let session = open(&client).await;
        let accepts = async |name| session.lock(name).permits(99).acquire().await.is_ok();
        for permits in 1..=17 {
            session.resize("a", permits).await.unwrap();
            session.resize("b", permits).await.unwrap();
        }
        assert!(!accepts("a").await);
        session.resize("a", 18).await.unwrap();
        assert!(accepts("a").await);
        let revision = client.put(Put::new("c", "1")).await.unwrap().header.unwrap().revision;
        client.compact(revision, true).await.unwrap();
        assert!(accepts("b").await);
        assert!(!accepts("c").await, "it was never resized");
    });
}

#[test]
fn a_session_reads_the_history_once() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        let session = open(&client).await;
        for permits in 1..=16 {
            session.resize("a", permits).await.unwrap();
        }
        session.lock("a").permits(1).acquire().await.unwrap().release().await.unwrap();
        let latency = Duration::from_millis(50);
        cluster.delay("a", latency);
        let began = Instant::now();
        drop(session.lock("a").permits(1).acquire().await.unwrap());
        assert!(began.elapsed() < 6 * latency, "{:?}", began.elapsed());
    });
}

#[test]
fn a_surplus_holder_can_be_inherited_but_a_later_waiter_cannot() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        let session = open(&client).await;
        let request = || session.lock("a").permits(2);
        let _first = request().acquire().await.unwrap();
        let surplus = request().acquire().await.unwrap();
        session.resize("a", 1).await.unwrap();
        drop(request().inherit(surplus.token()).await.unwrap());
        tokio::spawn(request().acquire());
        queued(&client, 3).await;
        let token = client.lock_queue("a").await.unwrap().places()[2].create_revision;
        assert!(matches!(request().inherit(token).await, Err(LockError::NotHeld)));
    });
}

#[test]
fn an_ephemeral_semaphore_uses_only_its_claims() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        cluster.add_user("app", [KeyRange::prefix("a/")]).await;
        let client = cluster.user("app");
        let session = open(&client).await;
        let take = || session.lock("a").ephemeral().permits(2).acquire();
        let (first, second) = tokio::try_join!(take(), take()).unwrap();
        let third = tokio::spawn(take());
        queued(&client, 3).await;
        let queue = client.lock_queue("a").await.unwrap();
        assert_eq!(queue.holders().len(), 2);
        assert!(queue.places().iter().all(|claim| claim.value == "\0permitted 2"));
        assert!(!third.is_finished());
        first.release().await.unwrap();
        in_time("it has a permit", third).await.unwrap().unwrap().release().await.unwrap();
        second.release().await.unwrap();
        assert_eq!(cluster.admin().get(Get::prefix("a")).await.unwrap().kvs, []);
    });
}

#[test]
fn an_ephemeral_semaphore_and_all_other_claims_exclude_each_other() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        let session = open(&client).await;
        let lock = || session.lock("a");
        let own = lock().permits(2).ephemeral();
        for other in [lock(), lock().shared(), lock().permits(2), lock().permits(3).ephemeral()] {
            for (first, second) in [(&own, &other), (&other, &own)] {
                let held = first.clone().acquire().await.unwrap();
                let waited = second.clone().wait(Duration::from_secs(1)).acquire().await;
                assert!(matches!(waited, Err(LockError::TimedOut(_))), "{waited:?}");
                held.release().await.unwrap();
            }
        }
        for invalid in [lock().ephemeral(), lock().shared().ephemeral()] {
            assert!(matches!(invalid.acquire().await, Err(LockError::EphemeralWithoutPermits)));
        }
    });
}
