//! Tests locks of tasks that share a session. They need child leases, which etcd does not have.

use tenure_client::{Client, LeaseId, LockError, Txn, leases::ListRequest};

use super::{open, queued};
use crate::harness::{Endpoints, Server, block_on, eventually, in_time};

async fn only_these_live(client: &Client, ids: &[LeaseId]) {
    eventually("the other leases have ended", async || client.leases().await.expect("leases") == ids).await;
}

#[test]
fn tasks_that_share_a_session_get_the_lock_in_the_order_of_their_calls() {
    let server = Server::start();
    block_on(async {
        let client = server.client();
        let session = client.session("tester").holder_only().open().await.expect("a session");
        let held = session.lock("a").acquire().await.expect("it is free");
        let term =
            async || session.lock("a").run(async |lock| (lock.token(), lock.lease())).await.expect("a term");
        let release = async {
            queued(&client, 4).await;
            held.release().await.expect("released");
        };
        let (one, two, three, ()) =
            in_time("all had it", async { tokio::join!(term(), term(), term(), release) }).await;
        assert!(one.0 < two.0 && two.0 < three.0 && one.1 != session.id(), "{one:?} {two:?} {three:?}");
        only_these_live(&client, &[session.id()]).await;

        drop(session.lock("a").acquire().await.expect("it is free"));
        let next = session.lock("a").try_acquire().await.expect("it was dropped");
        assert_eq!(next.lease(), session.id(), "one task after the other needs no child");
    });
}

#[test]
fn a_lock_on_a_child_can_be_reentered_inherited_and_broken() {
    let server = Server::start();
    block_on(async {
        let client = server.client();
        let (session, stranger) = (open(&client).await, open(&client).await);
        let request = session.lock("a").shared();
        let first = request.clone().acquire().await.expect("it is free");
        let second = request.clone().try_acquire().await.expect("it is shared");
        assert_eq!(second.session().id(), session.id());
        let listed = client.list_leases(ListRequest { parent: session.id().0, ..ListRequest::default() });
        let child = listed.await.expect("leases").leases.pop().expect("a child");
        assert_eq!((LeaseId(child.id), &*child.holder), (second.lease(), "tester"));

        let inner = request.clone().reenter(&second).await.expect("it is held");
        let inherited = request.inherit(second.token()).await.expect("it is held");
        assert!(client.txn(Txn::new().held(&inner).held(&inherited)).await.expect("a txn").succeeded);
        assert!(matches!(stranger.lock("a").shared().inherit(second.token()).await, Err(LockError::NotHeld)));

        client
            .break_lock(b"a", second.lease(), second.token(), "")
            .await
            .expect("an answer")
            .expect("broken");
        in_time("it is told", second.lost()).await;
        drop(inner);
        second.release().await.expect_err("it was lost");
        first.release().await.expect("it was held");
    });
}

#[test]
fn a_waiter_whose_child_is_revoked_queues_again() {
    let server = Server::start();
    block_on(async {
        let client = server.client();
        let session = open(&client).await;
        let held = session.lock("a").acquire().await.expect("it is free");
        let waiter = tokio::spawn(session.lock("a").acquire());
        queued(&client, 2).await;
        let child = client.lock_queue("a").await.expect("a queue").waiters()[0].lease;
        client.revoke(LeaseId(child)).await.expect("it lived");
        queued(&client, 2).await;
        drop(held);
        drop(in_time("it is next", waiter).await.expect("no panic").expect("the lock"));
    });
}
