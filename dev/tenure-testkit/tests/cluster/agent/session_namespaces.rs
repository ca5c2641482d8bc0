//! The agent's routes and caches for namespaces of web sessions.

use futures_util::future::join_all;
use serde_json::json;
use tenure_agent::web_session::namespace_key_range;
use tenure_client::leases::ListRequest;
use tenure_client::{Get, LeaseId, Put};
use tenure_testkit::{Reply, Request, TestAgent, TestCluster, eventually, simulate};
use tokio::time::sleep;

use super::{HOUR, SECOND};
use crate::clients::call_count;

const SHOP: &str = "/api/v1/namespaces/shop";
const WIKI: &str = "/api/v1/namespaces/wiki";

/// Returns its token.
async fn create(agent: &TestAgent, base: &str) -> String {
    let created =
        agent.request("POST", &format!("{base}/sessions")).json(&json!({"user": "ann"})).send().await;
    created.json()["token"].as_str().expect("a token").to_owned()
}

fn own(agent: &TestAgent, method: &str, base: &str, token: &str) -> Request {
    agent.request(method, &format!("{base}/session")).header("Cookie", &format!("session={token}"))
}

async fn check(agent: &TestAgent, base: &str, token: &str) -> Reply {
    agent
        .request("GET", &format!("{base}/session/check"))
        .header("Cookie", &format!("session={token}"))
        .send()
        .await
}

#[test]
fn a_number_that_would_be_rounded_is_refused() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let token = create(&agent, SHOP).await;
        for number in ["123456789012345678901234567890", "0.1234567890123456789012"] {
            let body = format!(r#"{{"data": {{"ids": [{number}]}}}}"#);
            for request in
                [agent.request("POST", &format!("{SHOP}/sessions")), own(&agent, "PATCH", SHOP, &token)]
            {
                request.body(body.clone()).send().await.fails(400, "too many digits");
            }
        }
        let exact = r#"{"data": {"a": [18446744073709551615, 0.1, 1e300, true]}}"#;
        own(&agent, "PATCH", SHOP, &token).body(exact).send().await.ok();
    });
}

#[test]
fn a_large_number_from_another_language_is_shown_with_all_its_digits() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let token = create(&agent, SHOP).await;
        let admin = cluster.admin();
        let key = admin.get(Get::prefix("/web-sessions/shop/sessions/")).await.unwrap().kvs.remove(0);
        let value =
            r#"{"user": "ann", "idle_ms": 1800000, "data": {"z": [1180591620717411303425], "a": "\u00e9"}}"#;
        admin.put(Put::new(key.key, value).lease(LeaseId(key.lease))).await.unwrap();
        let patched = own(&agent, "PATCH", SHOP, &token).json(&json!({"data": {"b": 1}})).send().await;
        for reply in [patched, own(&agent, "GET", SHOP, &token).send().await] {
            let text = reply.text();
            assert!(text.contains(r#""data":{"a":"é","b":1,"z":[1180591620717411303425]}"#), "{text}");
        }
    });
}

#[test]
fn a_token_works_only_on_the_routes_of_its_namespace() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        for base in [SHOP, WIKI] {
            let token = create(&agent, base).await;
            let id = check(&agent, base, &token).await.ok().header("Tenure-Session").unwrap().to_owned();
            for other in [SHOP, WIKI].into_iter().filter(|other| *other != base) {
                assert_eq!(check(&agent, other, &token).await.status, 401);
                for method in ["GET", "PATCH", "DELETE"] {
                    own(&agent, method, other, &token).send().await.fails(401, "has ended");
                }
                agent.delete(&format!("{other}/sessions/{id}")).await.fails(404, "has ended");
                assert_eq!(agent.delete(&format!("{other}/sessions?user=ann")).await.json()["ended"], 0);
            }
            assert_eq!(agent.get(&format!("{base}/sessions?user=ann")).await.json()[0]["id"], id);
            agent.delete(&format!("{base}/sessions/{id}")).await.ok();
            assert_eq!(check(&agent, base, &token).await.status, 401);
        }
        let token = create(&agent, SHOP).await;
        assert_eq!(check(&agent, "/api/v1", &token).await.status, 404);
        assert_eq!(agent.request("POST", "/api/v1/sessions").send().await.status, 405);
        check(&agent, "/api/v1/namespaces/a%2Fb", &token).await.fails(400, "invalid namespace");
        assert!([400, 404].contains(&check(&agent, "/api/v1/namespaces/", &token).await.status));
    });
}

#[test]
fn namespaces_are_listed_in_pages_without_foreign_keys() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        for base in [SHOP, SHOP, WIKI, "/api/v1/namespaces/shop-eu"] {
            create(&agent, base).await;
        }
        for key in ["", "/", "shop", "a b/sessions/1", "other/key"] {
            cluster.admin().put(Put::new(format!("/web-sessions/{key}"), "")).await.unwrap();
        }
        let first = agent.get("/api/v1/namespaces?limit=1").await;
        let rest = agent
            .get(&format!("/api/v1/namespaces?limit=2&page={}", first.header("Tenure-Next-Page").unwrap()))
            .await;
        assert_eq!(rest.header("Tenure-Next-Page"), None);
        assert_eq!(first.json(), json!([{"name": "shop-eu", "session_count": 1}]));
        assert_eq!(
            rest.json(),
            json!([{"name": "shop", "session_count": 2}, {"name": "wiki", "session_count": 1}])
        );
    });
}

#[test]
fn only_a_limited_number_of_real_namespaces_have_caches() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent_with("a", |settings| settings.session_max_stale = HOUR).await;
        for number in 0..32 {
            let base = format!("{WIKI}{number}");
            let token = create(&agent, &base).await;
            assert_eq!(check(&agent, &format!("{base}-unknown"), &token).await.status, 401);
            check(&agent, &base, &token).await.ok();
        }
        let token = create(&agent, SHOP).await;
        check(&agent, SHOP, &token).await.ok();
        assert_eq!(agent.metric("cached_sessions").await, 32.0);
        sleep(120 * SECOND).await;
        check(&agent, SHOP, &token).await.ok();
        assert_eq!(agent.metric("cached_sessions").await, 1.0);
    });
}

#[test]
fn a_limited_agent_checks_its_namespace_strictly() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let login = cluster.add_user("ann", [namespace_key_range("shop").unwrap()]).await;
        let start = |host| cluster.agent_as(host, login.clone(), |settings| settings.strict_sessions = true);
        let a = start("a").await;
        let token = create(&a, SHOP).await;
        check(&a, WIKI, &token).await.fails(503, "may not read web sessions");
        cluster.admin().allow_caches("/web-sessions/shop/sessions/").await.unwrap();
        check(&a, SHOP, &token).await.ok();
        let b = start("b").await;
        check(&b, SHOP, &token).await.ok();
        assert!(!cluster.log("b").contains("namespace"), "it has no reason to warn");

        // The second logout finds no session, but must also wait for the agent that is cut off.
        cluster.partition("b");
        let first = own(&a, "DELETE", SHOP, &token).start();
        eventually("the session is deleted", async || {
            own(&a, "GET", SHOP, &token).send().await.status == 401
        })
        .await;
        own(&a, "DELETE", SHOP, &token).send().await.fails(401, "has ended");
        assert_eq!(check(&b, SHOP, &token).await.status, 503);
        first.reply().await.ok();

        a.stop().await;
        let of_a = ListRequest { holder: "agent a".to_owned(), ..ListRequest::default() };
        assert_eq!(cluster.admin().list_leases(of_a).await.unwrap().leases, []);
    });
}

#[test]
fn strict_checks_read_from_the_cluster_until_the_namespace_allows_caches() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let strict = cluster.agent_with("a", |settings| settings.strict_sessions = true).await;
        let other = cluster.agent("b").await;
        for _ in 0..2 {
            let token = create(&other, SHOP).await;
            check(&strict, SHOP, &token).await.ok();
            check(&strict, SHOP, &token).await.ok();
            own(&other, "DELETE", SHOP, &token).send().await.ok();
            assert_eq!(check(&strict, SHOP, &token).await.status, 401);
            sleep(61 * SECOND).await;
        }
        assert_eq!(cluster.log("a").matches("tenure cache allow /web-sessions/shop/sessions/").count(), 1);

        // Refused namespaces leave room for others.
        for number in 0..32 {
            let base = format!("{WIKI}{number}");
            check(&strict, &base, &create(&other, &base).await).await.ok();
        }
        cluster.admin().allow_caches("/web-sessions/shop/sessions/").await.unwrap();
        check(&strict, SHOP, &create(&other, SHOP).await).await.ok();
        assert_eq!(strict.metric("cached_sessions").await, 1.0);
    });
}

#[test]
fn concurrent_patches_need_one_write_each() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let token = create(&agent, SHOP).await;
        cluster.delay("a", SECOND / 100);
        let patch = async |entry: u32| {
            own(&agent, "PATCH", SHOP, &token)
                .json(&json!({"data": {entry.to_string(): 1}}))
                .send()
                .await
                .ok()
        };
        patch(0).await;
        let before = call_count(&cluster, "Txn").await;
        join_all((1..=50).map(&patch)).await;
        assert_eq!(call_count(&cluster, "Txn").await, before + 50);
        assert_eq!(
            own(&agent, "GET", SHOP, &token).send().await.json()["data"].as_object().unwrap().len(),
            51
        );
    });
}

#[test]
fn a_stopping_agent_sends_its_pending_touches() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let a = cluster.agent("a").await;
        let b = cluster.agent("b").await;
        let token = create(&a, SHOP).await;
        let left_ms = async || own(&b, "GET", SHOP, &token).send().await.json()["left_ms"].as_u64().unwrap();
        sleep(10 * SECOND).await;
        check(&a, SHOP, &token).await.ok();
        let before = left_ms().await;
        a.stop().await;
        assert!(left_ms().await > before + 9000);
    });
}

/// Envoy keeps the method of a visitor's request, and appends its path.
#[test]
fn a_check_ignores_the_method_and_what_a_proxy_appends() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let suffixes = [
            "",
            "/",
            "//",
            "/wiki",
            "/..",
            "/../rotate",
            "/%2e%2e%2f",
            "/%ff%00%",
            "/?namespace=wiki",
            "/../../../wiki/session/check",
        ];
        for (base, other) in [(SHOP, WIKI), (WIKI, SHOP)] {
            let (token, foreign) = (create(&agent, base).await, create(&agent, other).await);
            for method in ["DELETE", "POST", "OPTIONS", "PROPFIND", "GET"] {
                for suffix in suffixes {
                    for (token, expected) in [(&token, (200, Some("ann"))), (&foreign, (401, None))] {
                        let request = agent.request(method, &format!("{base}/session/check{suffix}"));
                        let reply = request.header("Cookie", &format!("session={token}")).send().await;
                        assert_eq!(
                            (reply.status, reply.header("Tenure-User")),
                            expected,
                            "{method} {base} {suffix}"
                        );
                    }
                }
            }
        }
    });
}
