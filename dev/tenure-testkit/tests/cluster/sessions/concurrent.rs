//! Concurrent changes of one web session cost about one write each, and do not block each other when something fails.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;
use serde_json::json;
use tenure_agent::web_session::{Content, TowerStore, WebSession, WebSessionError, WebSessions};
use tenure_testkit::{TestCluster, eventually, in_time, simulate};
use tokio::time::{Instant, sleep};
use tower_sessions::{Expiry, Session};

use super::{content, shop};
use crate::clients::call_count;

/// A process whose requests take long enough to overlap.
fn process(cluster: &TestCluster, host: &str) -> WebSessions {
    let sessions = shop(cluster.client(host));
    cluster.delay(host, Duration::from_millis(10));
    sessions
}

async fn counter(sessions: &WebSessions) -> WebSession {
    sessions.create(content("ann", json!({"count": 0})), None).await.expect("created").1
}

fn count(content: &Content) -> u64 {
    content.data["count"].as_u64().expect("a number")
}

async fn increment(sessions: &WebSessions, session: &WebSession) -> Result<u64, WebSessionError> {
    let add = |content: &mut Content| content.data["count"] = (count(content) + 1).into();
    Ok(count(&sessions.change(session.clone(), add).await?.expect("it lives").content))
}

/// Checks that each increment is applied exactly once.
async fn count_to(total: u64, processes: &[WebSessions], session: &WebSession) {
    let changes = (0..total).zip(processes.iter().cycle()).map(|(_, sessions)| increment(sessions, session));
    let mut counts: Vec<_> =
        join_all(changes).await.into_iter().map(|count| count.expect("changed")).collect();
    counts.sort_unstable();
    assert_eq!(counts, Vec::from_iter(1..=total));
}

#[test]
fn changes_of_one_process_need_one_request_each() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let sessions = process(&cluster, "a");
        let session = counter(&sessions).await;
        let reads_before = call_count(&cluster, "Range").await;
        count_to(200, &[sessions], &session).await;
        assert_eq!(call_count(&cluster, "Txn").await, 200);
        assert_eq!(call_count(&cluster, "Range").await, reads_before + 1);
    });
}

#[test]
fn processes_back_off_after_a_conflict() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let processes = ["a", "b", "c", "d"].map(|host| process(&cluster, host));
        count_to(200, &processes, &counter(&processes[0]).await).await;
        let write_count = call_count(&cluster, "Txn").await;
        assert!(write_count <= 300, "{write_count}");
    });
}

#[test]
fn requests_of_the_middleware_need_one_write_each() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let store = Arc::new(TowerStore::new(process(&cluster, "a")).without_users());
        let request = |id| Session::new(id, Arc::clone(&store), None);
        let save = async |id, entry: u32| {
            let request = request(id);
            request.insert(&entry.to_string(), entry).await.unwrap();
            request.save().await.unwrap();
            request.id()
        };
        let id = save(None, 0).await;
        join_all((1..50).map(|entry| save(id, entry))).await;
        assert_eq!(call_count(&cluster, "Txn").await, 50);
        let last = request(id);
        for entry in 0..50 {
            assert_eq!(last.get(&entry.to_string()).await.unwrap(), Some(entry));
        }
    });
}

#[test]
fn no_change_is_lost_or_repeated_when_the_leader_crashes_or_hangs() {
    simulate(async || {
        let cluster = TestCluster::start(5).await;
        let processes = ["a", "b"].map(|host| process(&cluster, host));
        for fail in [TestCluster::kill, TestCluster::pause] {
            let session = counter(&processes[0]).await;
            let leader = cluster.leader().await;
            tokio::join!(count_to(60, &processes, &session), async {
                sleep(Duration::from_millis(300)).await;
                fail(&cluster, leader);
            });
        }
    });
}

#[test]
fn the_timeouts_of_queued_changes_do_not_add_up() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let sessions = process(&cluster, "a");
        let session = counter(&sessions).await;
        cluster.pause("m1");
        let began = Instant::now();
        assert!(join_all((0..20).map(|_| increment(&sessions, &session))).await.iter().all(Result::is_err));
        assert!(began.elapsed() < Duration::from_secs(7), "{:?}", began.elapsed());
        cluster.resume("m1");
        count_to(20, &[sessions], &session).await;
    });
}

#[test]
fn a_change_that_is_cancelled_refused_or_stuck_blocks_no_other() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let sessions = process(&cluster, "a");
        let session = counter(&sessions).await;
        assert!(increment(&sessions, &session).now_or_never().is_none());
        let enlarge = |content: &mut Content| content.data["count"] = "x".repeat(100_000).into();
        let (refused, next) =
            tokio::join!(sessions.change(session.clone(), enlarge), increment(&sessions, &session));
        assert!(matches!((refused, next), (Err(WebSessionError::Invalid(_)), Ok(1))));

        let mut stuck = Box::pin(increment(&sessions, &session));
        assert!(stuck.as_mut().now_or_never().is_none());
        assert_eq!(in_time("the next change", increment(&sessions, &session)).await.unwrap(), 2);
        assert_eq!(stuck.await.unwrap(), 3);
    });
}

#[test]
fn a_change_behind_a_rotation_cannot_use_the_old_token() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let sessions = process(&cluster, "a");
        let session = counter(&sessions).await;
        let clear = sessions.change(session.clone(), |content| content.data.clear());
        let (rotated, changed) = tokio::join!(sessions.rotate(session), clear);
        assert_eq!(changed.unwrap(), None);
        assert_eq!(sessions.of_user("ann").await.unwrap(), [rotated.unwrap().unwrap().1]);
    });
}

#[test]
fn a_change_that_repeats_the_previous_one_overwrites_another_process() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let slow = shop(cluster.client("a"));
        let fast = shop(cluster.client("b"));
        let session = counter(&slow).await;
        let stored = async || count(&fast.get(session.id).await.unwrap().unwrap().content);
        let set = async |sessions: &WebSessions, count: u64| {
            sessions.change(session.clone(), |content| content.data["count"] = count.into()).await.unwrap();
        };
        cluster.delay("a", Duration::from_millis(400));
        tokio::join!(set(&slow, 1), async {
            eventually("the first change is applied", async || stored().await == 1).await;
            set(&fast, 2).await;
            set(&slow, 1).await;
        });
        assert_eq!(stored().await, 1);
    });
}

#[test]
fn a_request_of_the_middleware_can_clear_the_data_and_set_the_expiry() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let store = Arc::new(TowerStore::new(process(&cluster, "a")).without_users());
        let idle = |seconds| Some(Expiry::OnInactivity(Duration::from_secs(seconds).try_into().unwrap()));
        let request = |id| Session::new(id, Arc::clone(&store), idle(5));
        let first = request(None);
        first.insert("cart", 1).await.unwrap();
        first.save().await.unwrap();
        let [clears, concurrent, last] = [first.id(); 3].map(request);
        clears.clear().await;
        concurrent.insert("theme", 2).await.unwrap();
        for request in [clears, concurrent] {
            request.set_expiry(idle(3600));
            request.save().await.unwrap();
        }
        sleep(Duration::from_secs(10)).await;
        assert_eq!(last.get::<u32>("cart").await.unwrap(), None);
        assert_eq!(last.get::<u32>("theme").await.unwrap(), Some(2));
    });
}
