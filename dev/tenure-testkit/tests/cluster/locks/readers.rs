//! Tasks of one session that enter a lock together, and upgrades of shared locks.

use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use tenure_client::{Lock, LockError, LockRequest};
use tenure_testkit::{TestCluster, in_time, simulate};
use tokio::time::{Instant, sleep};

use super::{only_these_live, open, queued};

const LATENCY: Duration = Duration::from_millis(20);

#[test]
fn readers_and_takers_of_free_permits_need_a_few_round_trips() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        let session = open(&client).await;
        cluster.delay("a", LATENCY);
        for (request, count) in [
            (session.lock("a").shared(), 200),
            (session.lock("b").permits(40), 40),
            (session.lock("c").permits(40).ephemeral(), 40),
        ] {
            let began = Instant::now();
            let locks =
                try_join_all(vec![request; count].into_iter().map(LockRequest::acquire)).await.unwrap();
            assert!(began.elapsed() < 12 * LATENCY, "{count} took {:?}", began.elapsed());
            try_join_all(locks.into_iter().map(Lock::release)).await.unwrap();
        }
        only_these_live(&client, &[session.id()]).await;
    });
}

#[test]
fn concurrent_tries_succeed_as_far_as_the_lock_is_free() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        let session = open(&client).await;
        for (request, expected) in [
            (session.lock("a").shared(), 10),
            (session.lock("b").permits(4), 4),
            (session.lock("c").permits(4).ephemeral(), 4),
        ] {
            let tries = join_all((0..10).map(|_| request.clone().try_acquire())).await;
            assert!(tries[..expected].iter().all(Result::is_ok), "{tries:?}");
            assert!(tries[expected..].iter().all(|tried| matches!(tried, Err(LockError::Held))), "{tries:?}");
        }
    });
}

#[test]
fn a_writer_keeps_its_place_among_concurrent_readers() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        let session = open(&client).await;
        let mut requests = vec![session.lock("a").shared(); 10];
        requests.insert(5, session.lock("a"));
        let runs = requests.into_iter().map(|request| request.run(async |lock| lock.token()));
        let tokens = in_time("all had it", try_join_all(runs)).await.unwrap();
        assert!(
            tokens.iter().enumerate().all(|(at, token)| token.cmp(&tokens[5]) == at.cmp(&5)),
            "{tokens:?}"
        );
    });
}

#[test]
fn only_the_last_reader_can_upgrade_and_it_stays_ahead_of_waiters() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        let session = open(&client).await;
        let read = || session.lock("a").and(["b"]).shared().acquire();
        let mut first = read().await.unwrap();
        let mut second = read().await.unwrap();
        let upgrades = tokio::join!(first.upgrade(), second.upgrade());
        assert!(matches!(upgrades, (Err(LockError::Held), Err(LockError::Held))), "{upgrades:?}");
        let writer = tokio::spawn(session.lock("a").acquire());
        queued(&client, 3).await;
        let reader = tokio::spawn(session.lock("a").shared().acquire());
        queued(&client, 4).await;

        first.release().await.unwrap();
        second.upgrade().await.unwrap();
        writer.abort();
        sleep(Duration::from_secs(10)).await;
        assert!(!reader.is_finished());
        second.share().await.unwrap();
        drop(in_time("it may read", reader).await.unwrap().unwrap());
    });
}

#[test]
fn an_upgrade_fails_if_a_reader_enters_after_its_read() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        let session = open(&client).await;
        let mut lock = open(&cluster.patient_client("far")).await.lock("a").shared().acquire().await.unwrap();
        cluster.delay("far", 10 * LATENCY);
        let read = async {
            sleep(LATENCY).await;
            session.lock("a").shared().try_acquire().await.unwrap()
        };
        let (upgraded, _reader) = tokio::join!(lock.upgrade(), read);
        assert!(matches!(upgraded, Err(LockError::Held)), "{upgraded:?}");
    });
}

#[test]
fn a_permit_and_a_reentered_lock_cannot_be_upgraded() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        let session = open(&client).await;
        let mut permit = session.lock("a").permits(2).acquire().await.unwrap();
        assert!(matches!(permit.upgrade().await, Err(LockError::NotShared)));
        let mut outer = session.lock("b").shared().acquire().await.unwrap();
        let _inner = session.lock("b").shared().reenter(&outer).await.unwrap();
        assert!(matches!(outer.upgrade().await, Err(LockError::Reentered)));
    });
}

#[test]
fn work_does_not_wait_for_its_own_lock() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        let session = open(&client).await;
        let work = async |_: &Lock| {
            assert!(matches!(session.lock("a").acquire().await, Err(LockError::Deadlock)));
            drop(session.lock("a").shared().acquire().await.unwrap());
            drop(session.lock("b").acquire().await.unwrap());
        };
        in_time("it ends", session.lock("a").shared().run(work)).await.unwrap();
    });
}

#[test]
fn work_does_not_wait_for_its_own_exclusive_lock() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let session = open(&cluster.patient_client("a")).await;
        let work = async |_: &Lock| matches!(session.lock("a").acquire().await, Err(LockError::Deadlock));
        assert!(session.lock("a").run(work).await.unwrap());
    });
}
