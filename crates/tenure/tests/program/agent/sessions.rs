//! Web sessions, and the cache of their checks.

use serde_json::{Value, json};

use crate::harness::{Agent, Endpoints, Reply, Request, Server, run_with_input, wait_for};

/// Returns its token.
fn create(agent: &Agent, session: Value) -> String {
    let created = agent.request("POST", "/api/v1/namespaces/shop/sessions").json(&session).send();
    assert_eq!(created.status, 201, "{}", created.text());
    created.json()["token"].as_str().expect("a token").to_owned()
}

fn own(agent: &Agent, method: &str, path: &str, token: &str) -> Request {
    agent
        .request(method, &format!("/api/v1/namespaces/shop/session{path}"))
        .header("Authorization", &format!("Bearer {token}"))
}

fn check(agent: &Agent, token: &str) -> Reply {
    let request =
        agent.anonymous("GET", "/api/v1/namespaces/shop/session/check").header("Authorization", "Basic YTpi");
    request.header("Cookie", &format!("xsession=1; théme=dark; session={token}")).send()
}

#[test]
fn cookies_can_be_joined_with_commas() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    let [alice, bob] = ["alice", "bob"].map(|user| create(&agent, json!({"user": user})));
    for cookies in [
        format!("theme=dark,session={alice}"),
        format!("session={alice}, theme=dark"),
        format!("a=1; b=2,session={alice},c=3; d=4"),
        // The value of another cookie cannot replace the session.
        format!("search=tea,session={bob}; session={alice}"),
    ] {
        let reply =
            agent.anonymous("GET", "/api/v1/namespaces/shop/session/check").header("Cookie", &cookies).send();
        assert_eq!(reply.ok().header("Tenure-User"), Some("alice"), "{cookies}");
    }
}

#[test]
fn a_session_is_changed_rotated_and_ended() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    let token = create(&agent, json!({"data": {"cart": ["tea"]}, "idle": "10m", "lifetime_ms": 3_600_000}));
    assert_eq!(check(&agent, &token).status, 401, "a visitor has not signed in");
    let change = json!({"user": "Zoë\r\nAdmin: 100%", "data": {"theme": "dark"}});
    let changed = own(&agent, "PATCH", "", &token).json(&change).send().json();
    assert_eq!(
        (&changed["data"], &changed["idle_ms"]),
        (&json!({"cart": ["tea"], "theme": "dark"}), &json!(600_000))
    );
    assert_eq!(check(&agent, &token).ok().header("Tenure-User"), Some("Zo%C3%AB%0D%0AAdmin:%20100%25"));

    let rotated = own(&agent, "POST", "/rotate", &token).send().json();
    let new = rotated["token"].as_str().expect("a token");
    assert_eq!((check(&agent, &token).status, check(&agent, new).status), (401, 200));
    // Browsers send an old cookie first.
    check(&agent, &format!("{token}; session={new}")).ok();
    assert_eq!(own(&agent, "GET", "?touch", new).send().json()["token"], Value::Null);
    assert!(
        run_with_input(server.command(&["session", "get", "--namespace=shop"]), new)
            .1
            .contains(rotated["id"].as_str().expect("an ID"))
    );
    assert_eq!(own(&agent, "DELETE", "", new).send().json(), json!({"ended": 1}));
    assert_eq!(check(&agent, new).status, 401);
    own(&agent, "GET", "", new).send().fails(401, "has ended");
    agent.get("/api/v1/namespaces/shop/session").fails(401, "in the cookie `session`");
    assert!(!agent.process.stderr.text().contains(new) && !agent.get("/metrics").text().contains(new));

    for (session, why) in [
        (json!({"user": 1}), "field user"),
        (json!({"idle": 30}), "field idle: the unit is missing"),
        (json!({"idle": "1ms"}), "the idle timeout must be at least"),
        (json!({"data": []}), "field data"),
        (json!({"usr": "alice"}), "field usr: is unknown"),
        (json!({"data": {"a": "b".repeat(70_000)}}), "the limit is 65536"),
    ] {
        agent.request("POST", "/api/v1/namespaces/shop/sessions").json(&session).send().fails(400, why);
    }
}

#[test]
fn the_cache_has_a_limit() {
    let server = Server::start();
    let agent = Agent::start(&server, &["--session-cache-bytes=2000"]);
    let tokens: Vec<_> = (0..12).map(|_| create(&agent, json!({"user": "alice"}))).collect();
    for token in tokens.iter().chain(&tokens) {
        wait_for("the session passes", || check(&agent, token).status == 200);
    }
    assert!((1.0..=6.0).contains(&agent.metric("cached_sessions")));
}

#[test]
fn strict_sessions_work_once_the_cluster_allows_their_cache() {
    let server = Server::start();
    let agent = Agent::start(&server, &["--strict-sessions"]);
    let token = create(&agent, json!({"user": "alice"}));
    server.done(&["cache", "allow", "/web-sessions/shop/sessions/"]);
    wait_for("the session passes", || check(&agent, &token).status == 200);
    assert!(agent.get("/api/v1/namespaces/shop/sessions?user=alice").json()[0]["id"].is_string());
    assert_eq!(agent.delete("/api/v1/namespaces/shop/sessions?user=alice").json(), json!({"ended": 1}));
    assert_ne!(check(&agent, &token).status, 200);
}

#[test]
fn a_limit_on_staleness_that_cannot_be_kept_is_refused() {
    let (_, said) = Server::start().fails(&["agent", "--listen=0", "--dns=off", "--session-max-stale=99ms"]);
    assert!(said.contains("--session-max-stale must be at least 100ms"), "{said}");
}
