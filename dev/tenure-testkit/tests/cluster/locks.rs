//! Sessions and locks on a slow or broken network.

mod caches;
mod defaults;
mod leader_loops;
mod readers;
mod safety;
mod semaphores;
mod strict_caches;
mod witnesses;

use std::panic;
use std::time::Duration;

use tenure_client::leases::{ListRequest, NewLease};
use tenure_client::{Client, ClientError, Get, LeaseId, Session};
use tenure_testkit::{TestCluster, eventually, simulate};
use tokio::sync::watch;
use tokio::time::timeout;

/// No lease expires during a test.
const HOUR: Duration = Duration::from_secs(3600);

async fn open(client: &Client) -> Session {
    client.session("tester").open().await.expect("a session")
}

/// Returns once exactly this many keys queue for the lock `a`.
async fn queued(client: &Client, count: usize) {
    let has_count = async || client.get(Get::prefix("a/")).await.expect("keys").kvs.len() == count;
    eventually(&format!("{count} keys are queued"), has_count).await;
}

async fn only_these_live(client: &Client, ids: &[LeaseId]) {
    eventually("the other leases have ended", async || client.leases().await.expect("leases") == ids).await;
}

#[test]
fn another_process_can_resume_a_session() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        let id = client.session("tester").open().await.expect("a session").detach();
        let resumed = client.session("tester").resume(id).await.expect("it lives");
        assert!(resumed.id() == id && resumed.remaining() > Duration::from_secs(5));
        resumed.close().await.expect("closed");
        assert!(client.session("tester").resume(id).await.is_err());
    });
}

#[test]
fn the_ttl_rises_while_the_network_is_slow_and_falls_again() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("far");
        // A renewal that takes 600 ms must not take a third of this, but be worth a change.
        let (low, high) = (Duration::from_millis(2600), Duration::from_secs(30));
        let session = client.session("tester").ttl(low).adapt(low..=high).open().await.expect("a session");
        let direct = cluster.patient_client("a");
        let request = ListRequest { ids: vec![session.id().0], ..ListRequest::default() };
        let ttl_ms = async || {
            let leases = direct.list_leases(request.clone()).await.expect("leases").leases;
            leases.first().unwrap_or_else(|| panic!("{session:?}")).ttl_ms
        };
        cluster.delay("far", Duration::from_millis(600));
        eventually("the TTL is six times the delay", async || ttl_ms().await >= 3600).await;
        cluster.delay("far", Duration::ZERO);
        eventually("the TTL falls", async || ttl_ms().await < 3600).await;
    });
}

#[test]
fn cancelled_lock_calls_and_grants_leave_no_child() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        let session = open(&client).await;
        let _held = session.lock("a").acquire().await.expect("it is free");
        for delay in 0..20 {
            let _ = timeout(Duration::from_micros(delay * 500), session.lock("a").acquire()).await;
        }
        let slow = cluster.patient_client("far");
        slow.status().await.expect("connected");
        cluster.delay("far", Duration::from_secs(1));
        let child = NewLease { parent: session.id().0, resource: "b".into(), ..NewLease::default() };
        let mut grant = Box::pin(slow.grant_lease(child));
        // After this, nothing reads its result.
        timeout(Duration::from_millis(100), &mut grant).await.expect_err("the answer is delayed");
        eventually("it is granted", async || client.first_holder("b").await.expect("an answer")).await;
        drop(grant);
        only_these_live(&client, &[session.id()]).await;
    });
}

#[test]
fn a_close_that_fails_is_repeated() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let impatient = cluster.patient_client("far").with_request_timeout(Duration::from_secs(2));
        let open = async || impatient.session("tester").ttl(HOUR).open().await.ok();
        let session = eventually("a session", open).await;
        let lock = session.lock("a").acquire().await.expect("it is free");
        cluster.refuse("far");
        session.close().await.expect_err("it is cut off");
        cluster.heal("far");
        queued(&cluster.patient_client("a"), 0).await;
        let released = lock.release().await;
        assert!(!matches!(released, Err(ClientError::LockLost { .. })), "the program gave it up");
    });
}

#[test]
fn a_callback_that_panics_is_called_again_at_the_next_risk() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        let session = open(&client).await;
        let (risks, seen) = watch::channel(0);
        session.on_risk(move || {
            risks.send_modify(|count| *count += 1);
            // Unlike `panic!`, this skips the hook that ends the simulation.
            panic::resume_unwind(Box::new(()));
        });
        for count in 1..=2 {
            cluster.refuse("a");
            eventually("it is called", async || *seen.borrow() == count).await;
            cluster.heal("a");
            eventually("it is renewed", async || session.remaining() > session.ttl() / 2).await;
        }
    });
}
