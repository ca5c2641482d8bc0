//! How many calls a lock takes, and how waiters use reads that the member delays.

use tenure_client::{Delete, Lock, LockError, Session, claim_key};
use tenure_testkit::{TestCluster, simulate};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::multiplexing::{MOMENT, STREAM, make_busy};
use super::{SECOND, call_count};

async fn session(cluster: &TestCluster, host: &str) -> Session {
    cluster.client(host).session(host).ttl(60 * SECOND).open().await.expect("a session")
}

/// The lock `db`, and a session of the host `a`, which has a stream.
async fn start() -> (TestCluster, Lock, Session) {
    let cluster = TestCluster::start(1).await;
    let held = session(&cluster, "holder").await.lock("db").acquire().await.expect("it is free");
    let client = cluster.client("a");
    let session = client.session("a").ttl(60 * SECOND).open().await.expect("a session");
    make_busy(&client).await;
    (cluster, held, session)
}

async fn wait(session: &Session) -> JoinHandle<Result<Lock, LockError>> {
    let waiter = tokio::spawn(session.lock("db").acquire());
    sleep(MOMENT).await;
    waiter
}

#[test]
fn a_free_lock_and_its_release_take_two_calls() {
    simulate(async || {
        let (cluster, _held, session) = start().await;
        let total = async || cluster.metric("m1", "grpc_server_started_total").await as usize;
        let free = || session.lock("free");
        for request in [free(), free().shared(), free().permits(2).ephemeral()] {
            let before = total().await;
            request.clone().acquire().await.unwrap().release().await.unwrap();
            request.try_acquire().await.unwrap().release().await.unwrap();
            sleep(MOMENT).await;
            assert_eq!(total().await - before, 4);
        }
    });
}

#[test]
fn the_newer_key_of_a_longer_name_does_not_hide_the_holder() {
    simulate(async || {
        let (_cluster, _held, session) = start().await;
        let _other = session.lock("db/other").acquire().await.unwrap();
        for request in [session.lock("db"), session.lock("db").shared()] {
            assert!(matches!(request.wait(2 * SECOND).acquire().await, Err(LockError::TimedOut(_))));
        }
    });
}

#[test]
fn a_waiter_watches_only_after_its_first_second() {
    for (held_for, txn_count, watch_count) in [(SECOND / 2, 3, 0), (3 * SECOND, 4, 2)] {
        simulate(async move || {
            let (cluster, held, session) = start().await;
            let before = call_count(&cluster, "Txn").await;
            let waiter = wait(&session).await;
            sleep(held_for).await;
            assert!(!waiter.is_finished());
            assert_eq!(cluster.stream_count("a", "Watch"), watch_count);
            held.release().await.unwrap();
            let _lock = timeout(MOMENT, waiter).await.unwrap().unwrap().unwrap();
            assert_eq!(call_count(&cluster, "Txn").await - before, txn_count);
        });
    }
}

#[test]
fn a_waiter_without_a_stream_watches_at_once() {
    simulate(async || {
        let (cluster, _held, _) = start().await;
        let before = call_count(&cluster, "Txn").await;
        let _waiter = wait(&session(&cluster, "b").await).await;
        assert_eq!(cluster.stream_count("b", "Watch"), 2);
        sleep(3 * SECOND).await;
        assert_eq!(call_count(&cluster, "Txn").await - before, 1);
    });
}

#[test]
fn a_waiter_gets_the_lock_although_its_stream_fails() {
    for fault in [TestCluster::silence_stream, TestCluster::cut_streams] {
        simulate(async move || {
            let (cluster, held, session) = start().await;
            let waiter = wait(&session).await;
            assert!(fault(&cluster, "a", STREAM));
            held.release().await.unwrap();
            drop(timeout(2 * SECOND + MOMENT, waiter).await.unwrap().unwrap().unwrap());
        });
    }
}

#[test]
fn a_waiter_whose_key_is_deleted_during_a_delayed_read_queues_again() {
    simulate(async || {
        let (cluster, held, session) = start().await;
        let waiter = wait(&session).await;
        let deleted = cluster.admin().delete(Delete::key(claim_key(b"db", session.id()))).await.unwrap();
        held.release().await.unwrap();
        assert!(waiter.await.unwrap().unwrap().token() > deleted.header.unwrap().revision);
    });
}

#[test]
fn waiters_leave_half_of_a_stream_to_other_calls() {
    simulate(async || {
        let (cluster, _held, session) = start().await;
        let _waiters: Vec<_> =
            (0..130).map(|_| tokio::spawn(session.lock("db").shared().acquire())).collect();
        sleep(SECOND / 2).await;
        assert_eq!(cluster.stream_count("a", "Watch"), 2 * (130 - 128));
    });
}
