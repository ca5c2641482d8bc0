//! Joined tokens, and what callers get whose token shows only a part of an answer.

use std::fs;

use serde_json::json;
use tenure_daemon::Role;
use tenure_testkit::{Request, TestAgent, TestCluster, eventually, simulate};

use super::with_ttl;

async fn start(cluster: &TestCluster) -> TestAgent {
    let agent = cluster.agent_with("a", |settings| {
        settings.requires_tokens = true;
        for role in [Role::Read, Role::App, Role::Sessions, Role::Kv, Role::Admin] {
            let name = role.to_string();
            fs::write(&name, token(&name)).expect("the directory is writable");
            settings.token_files.push((role, name.into()));
        }
    });
    agent.await
}

/// Joins the tokens of these roles. Each contains a comma itself.
fn token(roles: &str) -> String {
    roles.split_whitespace().map(|role| format!("a-long-secret,of-{role}")).collect::<Vec<_>>().join(",")
}

fn request(agent: &TestAgent, roles: &str, method: &str, path: &str) -> Request {
    agent.request(method, path).header("X-Consul-Token", &token(roles))
}

#[test]
fn joined_tokens_register_and_lock_without_being_admin() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = start(&cluster).await;
        let put = |path: &str| request(&agent, "app kv", "PUT", path);
        put("/v1/agent/service/register").json(&with_ttl("1")).send().await.ok();
        let session = put("/v1/session/create").send().await.json();
        let acquire = format!("/v1/kv/lock?acquire={}", session["ID"].as_str().unwrap());
        assert_eq!(put(&acquire).send().await.json(), true);
        put("/api/v1/config/shop").send().await.fails(403, "admin token, not the app or kv token");

        for (header, scheme) in [("Tenure-Token", ""), ("X-Consul-Token", ""), ("Authorization", "Bearer ")] {
            for (roles, listed) in [
                ("kv", json!(["kv"])),
                ("kv app", json!(["app", "kv"])),
                ("kv sessions read admin app", json!(["admin", "read", "app", "sessions", "kv"])),
            ] {
                let value = format!("{scheme}{}", token(roles));
                let caller =
                    agent.request("GET", "/api/v1/agent?user").header(header, &value).send().await.json();
                assert_eq!((&caller["role"], &caller["roles"]), (&listed[0], &listed));
            }
        }
    });
}

#[test]
fn one_bad_part_makes_the_whole_token_unknown() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = start(&cluster).await;
        for bad in [
            token("admin wrong"),
            token("wrong app"),
            token("app app"),
            token("app") + ",",
            ",".repeat(30_000),
        ] {
            let request = agent.request("GET", "/v1/agent/services").header("X-Consul-Token", &bad);
            request.send().await.fails(403, "the token is unknown");
        }
    });
}

#[test]
fn an_answer_that_would_be_incomplete_is_refused() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = start(&cluster).await;
        for path in ["/v1/agent/service/register", "/v1/kv/config/web/data", "/api/v1/config/shop"] {
            request(&agent, "admin", "PUT", path).json(&with_ttl("1")).send().await.ok();
        }
        let get = async |roles: &str, path: &str| {
            request(&agent, roles, "GET", &format!("/v1/{path}")).send().await
        };
        let is_incomplete = async |roles: &str, path: &str| {
            assert_eq!(get(roles, path).await.status, 403, "{path} as {roles:?}");
            get("app kv", path).await.ok();
        };
        for roles in ["", "kv"] {
            for path in [
                "agent/services",
                "agent/checks",
                "agent/service/1",
                "agent/health/service/id/1",
                "agent/health/service/name/web",
                "catalog/service/web",
                "catalog/node/a",
                "catalog/node-services/a",
                "health/service/web",
                "health/checks/web",
                "health/state/any",
                "health/node/a",
            ] {
                is_incomplete(roles, path).await;
            }
            for path in ["agent/self", "agent/members", "status/peers", "catalog/services"] {
                assert_eq!(get(roles, path).await.json(), get("admin", path).await.json(), "{path}");
            }
        }
        for path in ["web/data", "web/data?consistent", "web/?recurse", "shop?recurse", "?keys"] {
            is_incomplete("app", &format!("kv/config/{path}")).await;
        }
        get("app", "kv/config/shop/?recurse").await.ok();
        assert_eq!(get("app", "kv/config/shop/missing").await.status, 404);

        request(&agent, "admin", "DELETE", "/api/v1/config/shop").send().await.ok();
        eventually("the set is gone", async || get("app", "kv/config/shop/?recurse").await.status == 403)
            .await;
    });
}
