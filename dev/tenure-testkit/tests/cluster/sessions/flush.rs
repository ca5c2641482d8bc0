//! A flush sends the touches that would be lost if the process exited.

use std::time::Duration;

use tenure_agent::web_session::{Content, WebSession, WebSessions};
use tenure_testkit::{TestCluster, simulate};
use tokio::time::{Instant, sleep};

use super::{left_ms, shop};

const SECOND: Duration = Duration::from_secs(1);

/// A session with 90 of 100 s left, whose touch is due in 10 s.
async fn touched(sessions: &WebSessions) -> WebSession {
    let (_, session) =
        sessions.create(Content { idle: 100 * SECOND, ..Content::default() }, None).await.expect("created");
    sleep(10 * SECOND).await;
    sessions.touch(&session).await.expect("touched");
    session
}

#[test]
fn a_flush_gets_past_a_hung_leader() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let sessions = shop(cluster.client("b"));
        let session = touched(&sessions).await;
        cluster.pause(cluster.leader().await);
        sessions.flush().await.unwrap();
        assert!(left_ms(&cluster, &[session]).await[0] > 95_000);
    });
}

#[test]
fn a_flush_fails_in_time_and_includes_touches_that_are_being_retried() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let sessions = shop(cluster.client("b"));
        let session = touched(&sessions).await;
        cluster.partition("b");
        shop(cluster.client("b")).flush().await.expect("nothing is pending");
        sleep(11 * SECOND).await;
        let began = Instant::now();
        sessions.flush().await.unwrap_err();
        assert!(began.elapsed() < 6 * SECOND);
        cluster.heal("b");
        sessions.flush().await.unwrap();
        assert!(left_ms(&cluster, &[session]).await[0] > 95_000);
    });
}
