//! How long agents accept a web session from their caches.

use std::time::Duration;

use serde_json::{Value, json};
use tenure_client::LeaseId;
use tenure_client::leases::ListRequest;
use tenure_reports::explain::explain;
use tenure_testkit::{Reply, Request, TestAgent, TestCluster, eventually, simulate};
use tokio::time::sleep;

use super::{HOUR, SECOND, wait_for_log};

/// Returns its token.
async fn create(agent: &TestAgent, session: Value) -> String {
    let created = agent.request("POST", "/api/v1/namespaces/shop/sessions").json(&session).send().await;
    assert_eq!(created.status, 201, "{}", created.text());
    created.json()["token"].as_str().expect("a token").to_owned()
}

fn own(agent: &TestAgent, method: &str, path: &str, token: &str) -> Request {
    agent
        .request(method, &format!("/api/v1/namespaces/shop/session{path}"))
        .header("Authorization", &format!("Bearer {token}"))
}

async fn check(agent: &TestAgent, token: &str) -> Reply {
    let request =
        agent.request("GET", "/api/v1/namespaces/shop/session/check").header("Authorization", "Basic YTpi");
    request.header("Cookie", &format!("xsession=1; théme=dark; session={token}")).send().await
}

#[test]
fn another_agent_refuses_an_ended_session_within_a_second() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let a = cluster.agent("a").await;
        let b = cluster.agent("b").await;
        let mut tokens = Vec::new();
        for _ in 0..3 {
            tokens.push(create(&a, json!({"user": "a/b"})).await);
        }
        for token in &tokens {
            eventually("the session passes", async || check(&b, token).await.status == 200).await;
        }
        let listed = a.get("/api/v1/namespaces/shop/sessions?user=a%2Fb").await.json();
        assert_eq!(
            a.delete(&format!(
                "/api/v1/namespaces/shop/sessions/{}",
                listed[0]["id"].as_str().expect("an ID")
            ))
            .await
            .json(),
            json!({"ended": 1})
        );
        assert_eq!(a.delete("/api/v1/namespaces/shop/sessions?user=a%2Fb").await.json(), json!({"ended": 2}));
        sleep(SECOND).await;
        for token in &tokens {
            assert_ne!(check(&b, token).await.status, 200);
        }
        a.get("/api/v1/namespaces/shop/sessions").await.fails(400, "parameter user: is missing");
    });
}

#[test]
fn a_cached_session_passes_without_the_cluster_until_the_copy_is_too_old() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let patient = cluster.agent_with("a", |settings| settings.session_max_stale = HOUR).await;
        let strict = cluster.agent("b").await;
        let cached = create(&patient, json!({"user": "alice"})).await;
        let other = create(&patient, json!({"user": "bob"})).await;
        for agent in [&patient, &strict] {
            eventually("the session passes", async || check(agent, &cached).await.status == 200).await;
        }
        cluster.pause("m1");
        check(&patient, &cached).await.ok();
        check(&patient, &other).await.fails(503, "the cluster does not answer");
        check(&strict, &cached).await.fails(503, "the cluster does not answer");
        cluster.resume("m1");
        eventually("checks work again", async || check(&strict, &cached).await.status == 200).await;
    });
}

#[test]
fn checks_touch_a_session() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let token = create(&agent, json!({"user": "alice", "idle": "20s"})).await;
        let left = async || {
            own(&agent, "GET", "", &token).send().await.json()["left_ms"].as_u64().expect("a number")
        };
        let mut least = left().await;
        eventually("the remaining time grows", async || {
            check(&agent, &token).await;
            let now = left().await;
            least = least.min(now);
            now > least + 1000
        })
        .await;
    });
}

#[test]
fn with_strict_sessions_every_agent_refuses_a_session_once_its_logout_returns() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let a = cluster.agent_with("a", |settings| settings.strict_sessions = true).await;
        let token = create(&a, json!({"user": "alice"})).await;
        check(&a, &token).await.ok();
        wait_for_log(&cluster, "a", "the strict cache of sessions has not started").await;

        let admin = cluster.admin();
        admin.allow_caches("/web-sessions/shop/sessions/").await.unwrap();
        let b = cluster.agent_with("b", |settings| settings.strict_sessions = true).await;
        let delay = Duration::from_millis(50);
        cluster.delay("b", delay);
        let cached = async |token: &str| {
            for agent in [&a, &b] {
                eventually("the session passes", async || check(agent, token).await.status == 200).await;
            }
        };
        cached(&token).await;
        own(&a, "DELETE", "", &token).send().await.ok();
        assert_eq!(check(&b, &token).await.status, 401);

        // The first logout has deleted the session, but still waits for the agent that is cut off.
        let token = create(&a, json!({"user": "alice"})).await;
        cached(&token).await;
        cluster.partition("b");
        let first = own(&a, "DELETE", "", &token).start();
        eventually("the session is deleted", async || own(&a, "GET", "", &token).send().await.status == 401)
            .await;
        own(&a, "DELETE", "", &token).send().await.fails(401, "has ended");
        assert_eq!(check(&b, &token).await.status, 503);
        first.reply().await.ok();
        cluster.heal("b");
        cluster.delay("b", delay);
        eventually("checks work again", async || check(&b, &token).await.status == 401).await;

        cluster.delay("b", Duration::ZERO);
        let request = ListRequest { holder: "agent b".to_owned(), ..ListRequest::default() };
        // Its old lease may still be listed.
        let id = eventually("it has a fresh lease", async || {
            let leases = admin.list_leases(request.clone()).await.unwrap().leases;
            leases.first().filter(|lease| lease.remaining_ms > 1500).map(|lease| LeaseId(lease.id))
        })
        .await;
        b.stop().await;
        cluster.kill("b");
        assert!(explain(&admin, id).await.unwrap().released);
    });
}
