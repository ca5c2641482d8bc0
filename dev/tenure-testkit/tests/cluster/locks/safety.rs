//! The rules that keep two holders apart. Breaking one of them usually has no effect, so each test creates the case in which it has.

use std::time::Duration;

use tenure_client::leases::NewLease;
use tenure_client::{
    Client, ClientError, Deadline, Delete, Get, KeyRange, Lock, Options, Put, Txn, claim_key,
};
use tenure_testkit::{TestCluster, eventually, in_time, simulate};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);
const TTL: Duration = Duration::from_secs(30);
/// How long each response takes.
const DELAY: Duration = Duration::from_millis(500);

#[track_caller]
fn assert_counts_from_the_request(deadline: Deadline) {
    assert!(deadline.remaining() <= TTL - DELAY, "{deadline}");
}

fn lease() -> NewLease {
    NewLease { ttl_ms: TTL.as_secs() * 1000, ..NewLease::default() }
}

#[test]
fn the_deadline_of_a_single_call_counts_from_its_request() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("far");
        cluster.delay("far", DELAY);
        let grant = client.grant(TTL).await.unwrap();
        assert_counts_from_the_request(grant.deadline);
        assert_counts_from_the_request(client.keep_alive_once(grant.id).await.unwrap().deadline);
        assert_counts_from_the_request(client.grant_lease(lease()).await.unwrap().deadline);
        assert_counts_from_the_request(
            client.renewals().renew(&[grant.id], None).await.unwrap().deadline(TTL),
        );
    });
}

#[test]
fn the_deadline_of_a_session_counts_from_its_renewal_also_after_a_recovery() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let session =
            cluster.patient_client("far").session("holder").ttl(TTL).grace(10 * TTL).open().await.unwrap();
        cluster.delay("far", DELAY);
        let first = session.deadline();
        while session.deadline() == first {
            sleep(DELAY / 10).await;
        }
        assert_counts_from_the_request(session.deadline());

        cluster.refuse("far");
        in_time("the deadline has passed", session.lost()).await;
        cluster.heal("far");
        cluster.delay("far", DELAY);
        assert_counts_from_the_request(session.recover().await.unwrap().deadline());
    });
}

#[test]
fn renewals_do_not_move_a_deadline_past_the_lifetime() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        let end = Instant::now() + 2 * TTL;
        let granted =
            client.grant_lease(NewLease { lifetime_ms: 2 * lease().ttl_ms, ..lease() }).await.unwrap();
        let alive = client.hold(&granted, None);
        while alive.is_held() {
            assert!(Instant::now() + alive.remaining() <= end);
            sleep(SECOND).await;
        }
    });
}

async fn assert_write_is_refused(client: &Client, lock: &Lock) {
    let result = client.txn(Txn::new().held(lock).then(Put::new("k", "v"))).await;
    assert!(matches!(result, Err(ClientError::LockLost { .. })), "{result:?}");
    assert_eq!(client.get(Get::key("k")).await.expect("a read").kvs, []);
}

#[test]
fn a_guarded_write_is_refused_after_the_deadline_although_the_claim_exists() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let session = cluster.patient_client("far").session("holder").grace(10 * TTL).open().await.unwrap();
        let lock = session.lock("a").acquire().await.unwrap();
        cluster.refuse("far");
        eventually("the deadline has passed", async || lock.remaining().is_zero()).await;
        assert_write_is_refused(&cluster.admin(), &lock).await;
    });
}

#[test]
fn a_holder_neither_uses_nor_deletes_a_later_claim_with_its_key() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        let session = client.session("holder").open().await.unwrap();
        let lock = session.lock("a").acquire().await.unwrap();
        let key = claim_key(b"a", session.id());
        client.delete(Delete::key(key.clone())).await.unwrap();
        client.put(Put::new(key.clone(), "").lease(session.id())).await.unwrap();

        assert_write_is_refused(&client, &lock).await;
        assert!(matches!(lock.release().await, Err(ClientError::LockLost { .. })));
        assert_eq!(client.get(Get::key(key)).await.unwrap().kvs.len(), 1);
    });
}

#[test]
fn a_writer_does_not_take_the_place_of_a_stray_shared_claim_of_its_session() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        let writer = client.session("writer").open().await.unwrap();
        let reader = client.session("reader").open().await.unwrap();
        client.put(Put::new(claim_key(b"a", writer.id()), "\0shared").lease(writer.id())).await.unwrap();
        let _held = reader.lock("a").shared().acquire().await.unwrap();
        assert!(writer.lock("a").wait(2 * SECOND).acquire().await.is_err());
    });
}

#[test]
fn a_claim_that_could_not_be_released_does_not_give_its_token_to_the_next_holder() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        cluster.add_user("ann", [KeyRange::prefix("a")]).await;
        let admin = cluster.admin();
        let session = cluster.user("ann").session("holder").open().await.unwrap();
        let lock = session.lock("a").acquire().await.unwrap();
        let token = lock.token();
        admin.user_revoke_role("ann", "ann").await.unwrap();
        assert!(lock.release().await.unwrap_err().is_permission_denied());
        sleep(SECOND / 10).await;
        admin.user_grant_role("ann", "ann").await.unwrap();
        assert!(session.lock("a").acquire().await.unwrap().token() > token);
    });
}

#[test]
fn a_claim_that_a_late_request_creates_is_deleted() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let slow = cluster.followers().await[0];
        let client = cluster.client_with("a", &[slow, cluster.leader().await], Options::default());
        let session = client.session("holder").ttl(10 * TTL).open().await.unwrap();
        cluster.pause(slow);
        let lock = session.lock("a").acquire().await.unwrap();
        let key = claim_key(b"a", session.id());
        lock.release().await.unwrap();
        cluster.resume(slow);
        // This is what the first request does if the member applies it now.
        let admin = cluster.admin();
        admin.put(Put::new(key.clone(), "").lease(session.id())).await.unwrap();
        eventually("the claim is gone", async || {
            admin.get(Get::key(key.clone())).await.unwrap().kvs.is_empty()
        })
        .await;
    });
}
