//! What the client promises to holders of locks, with Tenure and with etcd.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use tenure_client::{ClientError, Delete, Get, LockError, Loss, Put, SessionState, Txn};
use tokio::{task::JoinSet, time::timeout};

use super::{open, queued};
use crate::harness::{Endpoints, Server, WAIT_TIMEOUT, block_on, eventually};

#[test]
fn no_increment_is_lost_and_tokens_grow_from_holder_to_holder() {
    const HOLDERS: i64 = 8;
    const EACH: i64 = 5;
    let server = Server::start_any();
    server.allow_keys("count");
    block_on(async {
        let client = server.client();
        let shared = open(&client).await;
        let mut holders = JoinSet::new();
        for number in 0..HOLDERS {
            // Half of them share a session.
            let session = if number % 2 == 0 { shared.clone() } else { open(&client).await };
            let client = client.clone();
            holders.spawn(async move {
                for _ in 0..EACH {
                    let lock = session.lock("a").acquire().await.expect("the lock");
                    let kvs = client.get(Get::key("count")).await.expect("a key").kvs;
                    let text = kvs.first().map_or("0 0", |kv| std::str::from_utf8(&kv.value).expect("text"));
                    let (count, token) = text.split_once(' ').expect("two numbers");
                    let (count, token): (i64, i64) =
                        (count.parse().expect("one"), token.parse().expect("two"));
                    assert!(lock.token() > token, "{lock:?} after {text}");
                    let put = Put::new("count", format!("{} {}", count + 1, lock.token()));
                    assert!(client.txn(Txn::new().held(&lock).then(put)).await.expect("a txn").succeeded);
                    lock.release().await.expect("released");
                }
            });
        }
        while let Some(done) = holders.join_next().await {
            done.expect("no panic");
        }
        let count = client.get(Get::key("count")).await.expect("a key").kvs.remove(0).value;
        assert!(count.starts_with(format!("{} ", HOLDERS * EACH).as_bytes()), "{count:?}");
        queued(&client, 0).await;
    });
}

#[test]
fn a_waiter_that_gives_up_leaves_no_key_or_lease() {
    let server = Server::start_any();
    block_on(async {
        let client = server.client();
        let (first, second) = (open(&client).await, open(&client).await);
        let lock = first.lock("a").acquire().await.expect("it is free");
        assert!(matches!(second.lock("a").try_acquire().await, Err(LockError::Held)));
        let waited = second.lock("a").wait(Duration::from_millis(100)).acquire().await;
        assert!(matches!(waited, Err(LockError::TimedOut(_))), "{waited:?}");
        for delay in 0..20 {
            let _ = timeout(Duration::from_micros(delay * 100), second.lock("a").acquire()).await;
        }
        queued(&client, 1).await;
        let waiting = tokio::spawn(second.lock("a").acquire());
        queued(&client, 2).await;
        drop(lock);
        let lock = waiting.await.expect("no panic").expect("it was next");
        assert_eq!(lock.session().id(), second.id());
        drop((first, second, lock));
        eventually("all leases have ended", async || client.leases().await.expect("leases").is_empty()).await;
    });
}

#[test]
fn a_lease_that_has_ended_never_gets_the_lock() {
    let server = Server::start_any();
    block_on(async {
        let client = server.client();
        let (first, second) = (open(&client).await, open(&client).await);
        let lock = first.lock("a").acquire().await.expect("it is free");
        let waiting = tokio::spawn(second.lock("a").acquire());
        queued(&client, 2).await;
        client.revoke(second.id()).await.expect("it lived");
        let why = timeout(WAIT_TIMEOUT, waiting).await.expect("it is told").expect("no panic");
        assert!(matches!(why, Err(LockError::Lost(_))), "{why:?}");
        lock.release().await.expect("released");
    });
}

#[test]
fn a_holder_learns_that_its_lock_was_taken_away() {
    let server = Server::start_any();
    block_on(async {
        let client = server.client();
        let session = open(&client).await;
        let lock = session.lock("a").acquire().await.expect("it is free");
        client.delete(Delete::key(format!("a/{:x}", session.id().0))).await.expect("deleted");
        let loss = timeout(WAIT_TIMEOUT, lock.lost()).await.expect("it is told");
        assert_eq!(loss, Loss::Unclaimed { id: session.id() });
        let txn = Txn::new().held(&lock).then(Put::new("k", "late")).otherwise(Put::new("k", "late too"));
        assert!(matches!(client.txn(txn).await, Err(ClientError::LockLost { .. })));
        assert_eq!(client.get(Get::key("k")).await.expect("a read").count, 0);
        assert!(matches!(session.state(), SessionState::Held { .. }), "only the lock is gone");
    });
}

#[test]
fn a_process_that_hangs_loses_its_session() {
    let server = Server::start_any();
    block_on(async {
        let client = server.client();
        let healthy = Arc::new(AtomicBool::new(true));
        let check = Arc::clone(&healthy);
        let options = client.session("tester").ttl(Duration::from_secs(1));
        let watched = options.clone().while_healthy(move || check.load(Ordering::Relaxed)).open().await;
        let watched = watched.expect("a session");
        let kept = timeout(Duration::from_millis(1500), watched.lost()).await;
        assert!(kept.is_err(), "{kept:?}");
        healthy.store(false, Ordering::Relaxed);
        timeout(WAIT_TIMEOUT, watched.at_risk()).await.expect("it is told");
        let loss = timeout(WAIT_TIMEOUT, watched.lost()).await.expect("it is told");
        assert!(loss.to_string().ends_with("(the process is not healthy)"), "{loss}");
    });
}

#[test]
fn readers_share_a_lock_and_writers_do_not_starve() {
    let server = Server::start_any();
    block_on(async {
        let client = server.client();
        let [one, two, three, four] =
            [open(&client).await, open(&client).await, open(&client).await, open(&client).await];
        let mut first = one.lock("a").acquire().await.expect("it is free");
        let reader = tokio::spawn(two.lock("a").shared().acquire());
        queued(&client, 2).await;
        first.share().await.expect("it holds it");
        let second = reader.await.expect("no panic").expect("it can be shared now");
        assert!(matches!(second.set_value("two").await, Err(LockError::NotExclusive)));
        let writer = tokio::spawn(three.lock("a").acquire());
        queued(&client, 3).await;
        let late = four.lock("a").shared();
        assert!(matches!(late.clone().try_acquire().await, Err(LockError::Held)), "a writer came first");
        let late = tokio::spawn(late.acquire());
        queued(&client, 4).await;
        first.release().await.expect("released");
        assert!(!writer.is_finished());
        second.release().await.expect("released");
        writer.await.expect("no panic").expect("no readers").release().await.expect("released");
        drop(late.await.expect("no panic").expect("no writer"));
    });
}

#[test]
fn a_semaphore_has_as_many_holders_as_permits() {
    const HOLDERS: usize = 9;
    let server = Server::start_any();
    block_on(async {
        let client = server.client();
        let (holding, most) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
        let mut holders = JoinSet::new();
        for _ in 0..HOLDERS {
            let (session, holding, most) = (open(&client).await, Arc::clone(&holding), Arc::clone(&most));
            let client = client.clone();
            holders.spawn(async move {
                let lock = session.lock("a").permits(3).acquire().await.expect("a permit");
                most.fetch_max(holding.fetch_add(1, Ordering::Relaxed) + 1, Ordering::Relaxed);
                // The first ones wait for each other.
                while most.load(Ordering::Relaxed) < 3 {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
                // This gives others time to hold it wrongly.
                client.get(Get::key("a")).await.expect("keys");
                holding.fetch_sub(1, Ordering::Relaxed);
                lock.release().await.expect("released");
            });
        }
        timeout(WAIT_TIMEOUT, holders.join_all()).await.expect("three can hold it at once");
        assert_eq!(most.load(Ordering::Relaxed), 3);

        let (one, two) = (open(&client).await, open(&client).await);
        let other = one.lock("a").permits(2).acquire().await;
        assert!(matches!(other, Err(LockError::OtherPermits { permits: 3, asked: 2 })), "{other:?}");
        one.resize("a", 1).await.expect("resized");
        let held = one.lock("a").permits(1).acquire().await.expect("a permit");
        let waiting = tokio::spawn(two.lock("a").permits(1).acquire());
        queued(&client, 2).await;
        one.resize("a", 2).await.expect("resized");
        drop(waiting.await.expect("no panic").expect("there is another permit"));
        drop(held);
    });
}

#[test]
fn a_transaction_can_require_a_minimum_of_remaining_time() {
    let server = Server::start_any();
    block_on(async {
        let client = server.client();
        let session = open(&client).await;
        let lock = session.lock("a").acquire().await.expect("it is free");
        assert!(!lock.deadline().has_passed() && lock.remaining() <= Duration::from_secs(10));
        let write = |at_least| Txn::new().held(&lock).with_at_least(at_least).then(Put::new("k", "v"));
        let late = client.txn(write(Duration::from_secs(11))).await;
        assert!(matches!(late, Err(ClientError::TooLate { .. })), "{late:?}");
        assert!(client.get(Get::key("k")).await.expect("keys").kvs.is_empty());
        assert!(client.txn(write(Duration::from_secs(1))).await.expect("a txn").succeeded);
    });
}

#[test]
fn without_renewals_a_lock_has_a_fixed_duration() {
    let server = Server::start_any();
    block_on(async {
        let client = server.client();
        let other = open(&client).await;
        let session = client.session("tester").ttl(Duration::from_secs(2)).open().await.expect("a session");
        let lock = session.lock("a").acquire().await.expect("it is free");
        let before = lock.deadline();
        session.stop_renewing();
        eventually("the last renewal is answered", async || lock.deadline() != before).await;
        let last = lock.deadline();
        let loss = timeout(WAIT_TIMEOUT, lock.lost()).await.expect("it is told");
        assert!(matches!(loss, Loss::Stopped { .. }) && last.has_passed(), "{loss}");
        drop(timeout(WAIT_TIMEOUT, other.lock("a").acquire()).await.expect("in time").expect("it is free"));
    });
}

#[test]
fn several_locks_are_held_together_or_not_at_all() {
    const ROUNDS: usize = 4;
    let server = Server::start_any();
    block_on(async {
        let client = server.client();
        let (one, two) = (open(&client).await, open(&client).await);
        let b = two.lock("b").acquire().await.expect("it is free");
        let both = one.lock("b").and(["a", "b"]);
        assert!(matches!(both.clone().try_acquire().await, Err(LockError::Held)));
        let waited = both.clone().wait(Duration::from_millis(100)).acquire().await;
        assert!(matches!(waited, Err(LockError::TimedOut(_))), "{waited:?}");
        queued(&client, 0).await;
        b.release().await.expect("released");

        let lock = both.acquire().await.expect("both are free");
        assert!(matches!(two.lock("a").try_acquire().await, Err(LockError::Held)));
        assert!(client.txn(Txn::new().held(&lock)).await.expect("a txn").succeeded);
        client.delete(Delete::key(format!("b/{:x}", one.id().0))).await.expect("deleted");
        let loss = timeout(WAIT_TIMEOUT, lock.lost()).await.expect("it is told");
        assert_eq!(loss, Loss::Unclaimed { id: one.id() });
        assert!(matches!(client.txn(Txn::new().held(&lock)).await, Err(ClientError::LockLost { .. })));
        drop(lock);
        queued(&client, 0).await;

        // In all orders, with one session and with several.
        let are_held = Arc::new([const { AtomicBool::new(false) }; 3]);
        let mut holders = JoinSet::new();
        for names in [["a", "b"], ["b", "a"], ["b", "c"], ["c", "a"]] {
            for session in [one.clone(), two.clone(), open(&client).await] {
                let are_held = Arc::clone(&are_held);
                holders.spawn(async move {
                    let set = |is_held| {
                        for name in names {
                            let before = &are_held[usize::from(name.as_bytes()[0] - b'a')];
                            assert_ne!(before.swap(is_held, Ordering::Relaxed), is_held, "{name}");
                        }
                    };
                    for _ in 0..ROUNDS {
                        let lock = session.lock(names[0]).and([names[1]]).acquire().await.expect("locks");
                        set(true);
                        tokio::task::yield_now().await;
                        set(false);
                        lock.release().await.expect("released");
                    }
                });
            }
        }
        timeout(WAIT_TIMEOUT, holders.join_all()).await.expect("no deadlock");
    });
}

#[test]
fn a_session_that_holds_one_of_the_locks_already_queues_anew() {
    let server = Server::start_any();
    block_on(async {
        let client = server.client();
        let session = open(&client).await;
        // An earlier process with the same session held this one.
        let old = Put::new(format!("a/{:x}", session.id().0), "").lease(session.id());
        client.put(old).await.expect("a put");
        let lock = session.lock("a").and(["b"]).acquire().await.expect("both are free");
        assert!(client.txn(Txn::new().held(&lock)).await.expect("a txn").succeeded);
    });
}

#[test]
fn a_name_in_use_by_etcds_rw_mutex_is_refused() {
    let server = Server::start_any();
    block_on(async {
        let client = server.client();
        let session = open(&client).await;
        let key = "a/read/1766505600000000000";
        client.put(Put::new(key, "").lease(session.id())).await.expect("a put");
        for request in [session.lock("a").shared(), session.lock("a")] {
            let error = request.acquire().await.expect_err("it is refused");
            assert!(error.to_string().contains(key), "{error}");
        }
        queued(&client, 1).await;
    });
}
