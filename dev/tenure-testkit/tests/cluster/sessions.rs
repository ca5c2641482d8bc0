//! Web sessions expire, are renewed, and outlast restarts.

mod concurrent;
mod flush;
mod namespaces;
mod store;

use std::time::Duration;

use serde_json::{Value, json};
use tenure_agent::web_session::{Content, Token, WebSession, WebSessions};
use tenure_client::Client;
use tenure_client::leases::ListRequest;
use tenure_testkit::{TestCluster, eventually, simulate};
use tokio::time::sleep;

fn shop(client: Client) -> WebSessions {
    WebSessions::with_namespace(client, "shop").expect("a valid name")
}

fn content(user: &str, data: Value) -> Content {
    let Value::Object(data) = data else { panic!("not an object: {data}") };
    Content { user: user.to_owned(), data, ..Content::default() }
}

async fn create(sessions: &WebSessions, user: &str) -> Token {
    sessions.create(content(user, json!({})), None).await.expect("created").0
}

async fn data(sessions: &WebSessions, token: &Token) -> Option<Value> {
    let session = sessions.get(token.id()).await.expect("an answer")?;
    Some(session.content.data.into())
}

fn change_nothing_but(name: &str) -> impl FnMut(&mut Content) {
    move |content| drop(content.data.insert(name.to_owned(), true.into()))
}

async fn left_ms(cluster: &TestCluster, sessions: &[WebSession]) -> Vec<u64> {
    let ids = sessions.iter().map(|session| session.lease.0).collect();
    let listed = cluster.patient_client("a").list_leases(ListRequest { ids, ..ListRequest::default() }).await;
    listed.expect("leases").leases.iter().map(|lease| lease.remaining_ms).collect()
}

#[test]
fn a_session_is_read_changed_and_ended_and_stays_so_after_a_restart() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let sessions = shop(cluster.patient_client("a"));
        let (token, _) =
            sessions.create(content("alice", json!({"cart": [1]})), None).await.expect("created");
        let other = create(&sessions, "alice").await;
        cluster.restart("m1");
        cluster.wait_until_serving().await;
        assert_eq!(data(&sessions, &token).await, Some(json!({"cart": [1]})));
        let session = sessions.get(token.id()).await.expect("an answer").expect("it lives");
        let change = |content: &mut Content| drop(content.data.insert("theme".to_owned(), "dark".into()));
        let changed = sessions.change(session, change).await.expect("an answer").expect("it lives");
        assert_eq!(Some(changed.clone()), sessions.get(token.id()).await.expect("an answer"));
        assert!(sessions.end(token.id()).await.expect("ended"));
        assert_eq!(data(&sessions, &token).await, None);

        cluster.restart("m1");
        cluster.wait_until_serving().await;
        assert_eq!(data(&sessions, &token).await, None, "an ended session does not come back");
        assert_eq!(data(&sessions, &other).await, Some(json!({})));
        assert!(!sessions.end(token.id()).await.expect("an answer"));
        assert_eq!(sessions.change(changed.clone(), |_| ()).await.expect("an answer"), Some(changed.clone()));
        assert_eq!(sessions.change(changed.clone(), change_nothing_but("a")).await.expect("an answer"), None);
        assert!(sessions.rotate(changed).await.expect("an answer").is_none());
    });
}

#[test]
fn a_session_ends_if_it_is_not_used_and_at_the_end_of_its_lifetime() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let sessions = shop(cluster.patient_client("a"));
        let second = Duration::from_secs(1);
        let short = Content { idle: second, ..content("a", json!({})) };
        let (idle, _) = sessions.create(short.clone(), None).await.expect("created");
        let (old, session) = sessions.create(short, Some(3 * second)).await.expect("created");
        eventually("the idle session ends", async || data(&sessions, &idle).await.is_none()).await;
        eventually("the session ends although it is used", async || {
            let has_ended = data(&sessions, &old).await.is_none();
            if !has_ended {
                sessions.touch(&session).await.expect("touched");
            }
            has_ended
        })
        .await;
        assert!(
            sessions.of_user("a").await.expect("a list").is_empty(),
            "the index has no entries that are left over"
        );
        let ended = ListRequest { ended: true, ..ListRequest::default() };
        assert!(
            cluster.patient_client("a").list_leases(ended).await.expect("leases").leases.is_empty(),
            "they are forgotten"
        );
    });
}

#[test]
fn touches_are_collected_and_sent_together() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let sessions = shop(cluster.patient_client("a"));
        let mut created = Vec::new();
        for user in ["a", "b"] {
            let content = Content { idle: Duration::from_secs(30), ..content(user, json!({})) };
            created.push(sessions.create(content, None).await.expect("created").1);
            sleep(Duration::from_millis(10)).await;
        }
        let left = left_ms(&cluster, &created).await;
        assert_ne!(left[0], left[1], "they were created one after the other");
        // Those that are renewed together end together.
        eventually("both are renewed together", async || {
            for session in &created {
                sessions.touch(session).await.expect("touched");
            }
            let left = left_ms(&cluster, &created).await;
            left[0] == left[1]
        })
        .await;
    });
}

#[test]
fn a_session_that_may_be_about_to_expire_is_renewed_at_once() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let content = Content { idle: Duration::from_secs(100_000), ..Content::default() };
        let created = [shop(cluster.patient_client("a")).create(content, None).await.expect("created").1];
        eventually("the session is renewed", async || {
            let before = left_ms(&cluster, &created).await;
            sleep(Duration::from_millis(20)).await;
            // Another process does not know how long it lasts.
            shop(cluster.patient_client("a")).touch(&created[0]).await.expect("touched");
            left_ms(&cluster, &created).await > before
        })
        .await;
    });
}
