//! Who waits for whom, re-entry and broken locks in the Rust client, with Tenure and with etcd.

use std::time::Duration;

use tenure_client::{Delete, LockError, Loss, Put, Txn, claim_key};

use super::{open, queued};
use crate::harness::{Endpoints, Proxy, Server, block_on, eventually, in_time};

#[test]
fn a_semaphore_waits_for_exclusive_and_shared_holders() {
    let server = Server::start_any();
    block_on(async {
        let client = server.client();
        let [one, two, three] = [open(&client).await, open(&client).await, open(&client).await];
        for request in [one.lock("a"), one.lock("a").shared()] {
            let held = request.clone().acquire().await.expect("it is free");
            assert!(matches!(two.lock("a").permits(3).try_acquire().await, Err(LockError::Held)));
            let waiters = [&two, &three].map(|session| tokio::spawn(session.lock("a").permits(3).acquire()));
            queued(&client, 3).await;
            held.release().await.expect("released");
            let mut permits = Vec::new();
            for waiter in waiters {
                permits.push(in_time("it has a permit", waiter).await.expect("no panic").expect("a permit"));
            }
            let behind = tokio::spawn(request.acquire());
            queued(&client, 3).await;
            assert_eq!(client.holder_count("a").await.expect("a count"), 2);
            for permit in permits {
                permit.release().await.expect("released");
            }
            drop(in_time("it is next", behind).await.expect("no panic").expect("the lock"));
        }
    });
}

#[test]
fn a_lock_ignores_the_locks_below_its_name() {
    let server = Server::start_any();
    block_on(async {
        let client = server.client();
        let (one, two) = (open(&client).await, open(&client).await);
        let _below = one.lock("a/b").permits(2).acquire().await.expect("it is free");
        let mut observer = client.observe("a");
        assert_eq!(observer.next().await.expect("a report"), None);
        for request in [two.lock("a"), two.lock("a").shared(), two.lock("a").permits(1)] {
            request.try_acquire().await.expect("it is free").release().await.expect("released");
        }
        let held = two.lock("a").value("two").acquire().await.expect("it is free");
        assert_eq!(observer.next().await.expect("a report").expect("a leader").value, "two");
        // This key is between the holder and the next request.
        let _between = one.lock("a/c").value("c").acquire().await.expect("it is free");
        assert!(matches!(one.lock("a").try_acquire().await, Err(LockError::Held)));
        assert!(matches!(held.choose_next("c").await, Err(LockError::NoCandidate)));
    });
}

#[test]
fn a_waiter_whose_key_is_deleted_queues_again() {
    let server = Server::start_any();
    block_on(async {
        let client = server.client();
        let (one, two) = (open(&client).await, open(&client).await);
        let held = one.lock("a").acquire().await.expect("it is free");
        let waiter = tokio::spawn(two.lock("a").acquire());
        queued(&client, 2).await;
        client.delete(Delete::key(claim_key(b"a", two.id()))).await.expect("deleted");
        queued(&client, 2).await;
        drop(held);
        drop(in_time("it is next", waiter).await.expect("no panic").expect("the lock"));
    });
}

#[test]
fn a_reentered_lock_is_held_until_its_last_release() {
    let server = Server::start_any();
    block_on(async {
        let client = server.client();
        let (one, two) = (open(&client).await, open(&client).await);
        let mut outer = one.lock("a").acquire().await.expect("it is free");
        for other in [one.lock("b"), two.lock("a")] {
            assert!(matches!(other.reenter(&outer).await, Err(LockError::NotHeld)));
        }
        let inner = one.lock("a").reenter(&outer).await.expect("it is held");
        assert_eq!(inner.token(), outer.token());
        assert!(matches!(outer.share().await, Err(LockError::Reentered)));
        inner.release().await.expect("released");
        outer.share().await.expect("it is still held");
        assert!(matches!(one.lock("a").reenter(&outer).await, Err(LockError::OtherMode { .. })));
        let inner = one.lock("a").shared().reenter(&outer).await.expect("it is held");
        outer.release().await.expect("released");
        assert!(matches!(two.lock("a").try_acquire().await, Err(LockError::Held)));
        drop(inner);
        queued(&client, 0).await;
    });
}

#[test]
fn only_the_claim_of_a_holder_can_be_inherited() {
    let server = Server::start_any();
    block_on(async {
        let client = server.client();
        let (one, two) = (open(&client).await, open(&client).await);
        let outer = one.lock("a").acquire().await.expect("it is free");
        let _waiter = tokio::spawn(two.lock("a").acquire());
        queued(&client, 2).await;
        let waiting = client.lock_queue("a").await.expect("a queue").waiters()[0].create_revision;
        for (session, token) in [(&two, waiting), (&two, outer.token()), (&one, waiting), (&one, 0)] {
            assert!(matches!(session.lock("a").inherit(token).await, Err(LockError::NotHeld)));
        }
        let resumed = client.session("heir").resume(one.id()).await.expect("it lives");
        resumed
            .lock("a")
            .inherit(outer.token())
            .await
            .expect("it is held")
            .release()
            .await
            .expect("released");
        assert!(client.txn(Txn::new().held(&outer)).await.expect("a txn").succeeded);
    });
}

#[test]
fn the_holder_of_a_broken_lock_learns_why_and_keeps_its_other_locks() {
    let server = Server::start_any();
    block_on(async {
        let client = server.client();
        let session = open(&client).await;
        let a = session.lock("a").acquire().await.expect("it is free");
        let b = session.lock("b").acquire().await.expect("it is free");
        let (id, token) = (session.id(), a.token());
        assert!(client.break_lock(b"a", id, token, "it hangs").await.expect("an answer").is_some());
        assert_eq!(in_time("it is told", a.lost()).await, Loss::Unclaimed { id });
        assert_eq!(a.break_reason().await.expect("an answer").as_deref(), Some("it hangs"));
        assert!(matches!(session.lock("a").reenter(&a).await, Err(LockError::Lost(_))));
        drop(a);
        let again = session.lock("a").acquire().await.expect("it is free");
        assert!(client.break_lock(b"a", id, token, "late").await.expect("an answer").is_none());
        assert_eq!(again.break_reason().await.expect("an answer"), None);
        assert!(client.txn(Txn::new().held(&again).held(&b)).await.expect("a txn").succeeded);
    });
}

#[test]
fn a_claim_that_arrives_after_its_release_is_deleted() {
    let server = Server::start_any();
    let proxy = Proxy::to(&server.endpoints());
    block_on(async {
        let (client, short_timeout_client) =
            (server.client(), proxy.client().with_request_timeout(Duration::from_secs(2)));
        let open =
            async || short_timeout_client.session("tester").ttl(Duration::from_secs(3600)).open().await.ok();
        let session = eventually("a session", open).await;
        proxy.set_paused(true);
        let acquired = tokio::spawn(session.lock("a").acquire());
        // When two successive requests have timed out, so has the first one for the claim.
        for _ in 0..2 {
            short_timeout_client.status().await.expect_err("nothing passes the proxy");
        }
        proxy.set_paused(false);
        drop(in_time("it has the lock", acquired).await.expect("no panic").expect("the lock"));
        queued(&client, 0).await;

        // This is what a member does that has hung since the first request.
        client.put(Put::new(claim_key(b"a", session.id()), "").lease(session.id())).await.expect("a put");
        queued(&client, 0).await;
        let held = session.lock("a").acquire().await.expect("it is free");
        assert!(client.txn(Txn::new().held(&held)).await.expect("an answer").succeeded);
    });
}

/// Callers that try again and again would otherwise keep the queue from ever being empty.
#[test]
fn a_try_that_fails_does_not_queue() {
    let server = Server::start_any();
    block_on(async {
        let client = server.client();
        let [one, two, other] = [open(&client).await, open(&client).await, open(&client).await];
        let mut held = Vec::new();
        for request in [one.lock("b"), one.lock("c").permits(2), two.lock("c").permits(2)] {
            held.push(request.try_acquire().await.expect("it is free"));
        }
        for request in [
            other.lock("b"),
            other.lock("a").and(["b"]),
            other.lock("b").shared(),
            other.lock("c").permits(2),
        ] {
            assert!(matches!(request.try_acquire().await, Err(LockError::Held)));
        }
        let next = other.lock("a").try_acquire().await.expect("it is free");
        assert_eq!(next.token(), held[2].token() + 1, "nothing was written in between");
    });
}
