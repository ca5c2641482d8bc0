//! How a leader loop stops its work, and when its lock passes on.

use std::future::{pending, ready};
use std::time::Duration;

use tenure_client::{Client, Lock, LockError, Loss, SessionOptions, StopSignal};
use tenure_testkit::{TestCluster, in_time, simulate};
use tokio::time::{Instant, sleep, timeout};

use super::{open, queued};

const SECOND: Duration = Duration::from_secs(1);
const TTL: Duration = Duration::from_secs(3);

fn candidate(client: &Client) -> SessionOptions {
    client.session("tester").ttl(TTL)
}

async fn has_leader(client: &Client) -> bool {
    client.first_holder("a").await.expect("an answer").is_some()
}

async fn assert_lock_expires(client: &Client) {
    sleep(TTL / 2).await;
    assert!(has_leader(client).await, "it was released");
    sleep(TTL).await;
    assert!(!has_leader(client).await, "it is still renewed");
}

#[test]
fn a_shutdown_keeps_the_lock_until_the_work_returns_and_then_releases_it() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        let work = async |_: &Lock, stop: StopSignal| {
            stop.wait().await;
            sleep(2 * TTL).await;
            has_leader(&client).await
        };
        assert_eq!(candidate(&client).lead_until("a", "me", sleep(SECOND), work).await.unwrap(), Some(true));
        assert!(!has_leader(&client).await);
    });
}

#[test]
fn after_the_close_timeout_the_lock_expires() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        let mut session = None;
        let work = async |term: &Lock, _| {
            session = Some(term.session().clone());
            pending::<()>().await;
        };
        let began = Instant::now();
        let led =
            candidate(&client).close_timeout(4 * SECOND).lead_until("a", "me", sleep(SECOND), work).await;
        assert!(matches!(led, Err(LockError::Lost(Loss::Stopped { .. }))), "{led:?}");
        assert_eq!(began.elapsed().as_secs(), 5);
        let session = session.unwrap();
        assert!(session.remaining().is_zero());
        timeout(SECOND / 10, session.lost()).await.unwrap();
        assert_lock_expires(&client).await;
    });
}

#[test]
fn a_dropped_loop_tells_its_work_and_lets_the_lock_expire() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        let mut told = None;
        let work = async |_: &Lock, stop: StopSignal| {
            told = Some(tokio::spawn(async move { stop.wait().await }));
            pending::<()>().await;
        };
        timeout(SECOND, candidate(&client).lead_until("a", "me", pending::<()>(), work)).await.unwrap_err();
        timeout(SECOND / 10, told.unwrap()).await.unwrap().unwrap();
        assert_lock_expires(&client).await;
    });
}

#[test]
fn a_shutdown_ends_a_campaign_without_starting_the_work() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        let work = async |_: &Lock, _: StopSignal| ();
        assert_eq!(candidate(&client).lead_until("a", "me", ready(()), work).await.unwrap(), None);
        let _leader = open(&client).await.lock("a").acquire().await.unwrap();
        assert_eq!(candidate(&client).lead_until("a", "me", queued(&client, 2), work).await.unwrap(), None);
        assert_eq!(client.lock_queue("a").await.unwrap().waiters(), []);
        cluster.partition("a");
        let campaign = tokio::spawn(candidate(&client).lead_until("a", "me", sleep(SECOND), work));
        assert_eq!(timeout(2 * SECOND, campaign).await.unwrap().unwrap().unwrap(), None);
    });
}

#[test]
fn work_is_told_at_risk_and_runs_again_in_the_next_term() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        let mut term_count = 0;
        let work = async |term: &Lock, stop: StopSignal| {
            term_count += 1;
            assert!(!stop.is_set());
            if term_count == 1 {
                cluster.partition("a");
                stop.wait().await;
                assert!(term.remaining() > TTL / 4);
                cluster.heal("a");
            }
            term_count
        };
        let led = candidate(&client).lead_until("a", "me", pending::<()>(), work);
        assert_eq!(in_time("it leads again", led).await.unwrap(), Some(2));
    });
}

#[test]
fn a_dropped_loop_lets_its_lock_expire_because_tasks_of_its_work_may_still_run() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        timeout(SECOND, candidate(&client).lead("a", "me", async |_: &Lock| pending::<()>().await))
            .await
            .unwrap_err();
        assert_lock_expires(&client).await;
    });
}

#[test]
fn after_a_long_outage_a_candidate_does_not_wait_for_its_own_old_lease() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.client("a");
        let mut term_count = 0;
        let work = async |_: &Lock| {
            term_count += 1;
            if term_count == 1 {
                cluster.kill("m1");
                pending::<()>().await;
            }
            Instant::now()
        };
        let restart = async {
            sleep(200 * SECOND).await;
            cluster.restart("m1");
            Instant::now()
        };
        let (led, restarted) =
            tokio::join!(candidate(&client).ttl(60 * SECOND).lead("a", "me", work), restart);
        assert!(led.unwrap() - restarted < 10 * SECOND);
    });
}
