//! Web sessions, and the cache of their checks.

use std::{thread, time::Duration};

use serde_json::{Value, json};

use crate::harness::{Agent, Endpoints, Proxy, Reply, Request, Server, Signal, run_with_input, wait_for};

/// Returns its token.
fn create(agent: &Agent, session: Value) -> String {
    let created = agent.request("POST", "/api/v1/sessions").json(&session).send();
    assert_eq!(created.status, 201, "{}", created.text());
    created.json()["token"].as_str().expect("a token").to_owned()
}

fn own(agent: &Agent, method: &str, path: &str, token: &str) -> Request {
    agent
        .request(method, &format!("/api/v1/session{path}"))
        .header("Authorization", &format!("Bearer {token}"))
}

fn check(agent: &Agent, token: &str) -> Reply {
    let request = agent.anonymous("GET", "/api/v1/session/check").header("Authorization", "Basic YTpi");
    request.header("Cookie", &format!("xsession=1; théme=dark; session={token}")).send()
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
        run_with_input(server.command(&["session", "get"]), new)
            .1
            .contains(rotated["id"].as_str().expect("an ID"))
    );
    assert_eq!(own(&agent, "DELETE", "", new).send().json(), json!({"ended": 1}));
    assert_eq!(check(&agent, new).status, 401);
    own(&agent, "GET", "", new).send().fails(401, "has ended");
    agent.get("/api/v1/session").fails(401, "in the cookie `session`");
    assert!(!agent.process.stderr.text().contains(new) && !agent.get("/metrics").text().contains(new));

    for (session, why) in [
        (json!({"user": 1}), "field user"),
        (json!({"idle": 30}), "field idle: the unit is missing"),
        (json!({"idle": "1ms"}), "the idle timeout must be at least"),
        (json!({"data": []}), "field data"),
        (json!({"usr": "alice"}), "field usr: is unknown"),
        (json!({"data": {"a": "b".repeat(70_000)}}), "the limit is 65536"),
    ] {
        agent.request("POST", "/api/v1/sessions").json(&session).send().fails(400, why);
    }
}

#[test]
fn another_agent_refuses_an_ended_session_within_a_second() {
    let server = Server::start();
    let (a, b) = (Agent::start(&server, &[]), Agent::start(&server, &["--node=b"]));
    let tokens = [(); 3].map(|()| create(&a, json!({"user": "a/b"})));
    tokens.iter().for_each(|token| wait_for("the session passes", || check(&b, token).status == 200));
    let listed = a.get("/api/v1/sessions?user=a%2Fb").json();
    assert_eq!(
        a.delete(&format!("/api/v1/sessions/{}", listed[0]["id"].as_str().expect("an ID"))).json(),
        json!({"ended": 1})
    );
    assert_eq!(a.delete("/api/v1/sessions?user=a%2Fb").json(), json!({"ended": 2}));
    // The promise is about checks that begin this much later, however slow the machine is.
    thread::sleep(Duration::from_secs(1));
    assert!(tokens.iter().all(|token| check(&b, token).status != 200));
    a.get("/api/v1/sessions").fails(400, "parameter user: is missing");
}

#[test]
fn a_cached_session_passes_without_the_cluster_until_the_copy_is_too_old() {
    let server = Server::start();
    let (patient, strict) =
        (Agent::start(&server, &["--session-max-stale=1h"]), Agent::start(&server, &["--node=b"]));
    let (cached, other) =
        (create(&patient, json!({"user": "alice"})), create(&patient, json!({"user": "bob"})));
    for agent in [&patient, &strict] {
        wait_for("the session passes", || check(agent, &cached).status == 200);
    }
    server.process().pause();
    check(&patient, &cached).ok();
    check(&patient, &other).fails(503, "the cluster does not answer");
    check(&strict, &cached).fails(503, "the cluster does not answer");
    server.process().resume();
    wait_for("checks work again", || check(&strict, &cached).status == 200);
}

#[test]
fn checks_touch_a_session() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    let token = create(&agent, json!({"user": "alice", "idle": "20s"}));
    let left = || own(&agent, "GET", "", &token).send().json()["left_ms"].as_u64().expect("a number");
    let mut least = left();
    wait_for("the remaining time grows", || {
        check(&agent, &token);
        let now = left();
        least = least.min(now);
        now > least + 1000
    });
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
fn with_strict_sessions_every_agent_refuses_a_session_once_its_logout_returns() {
    let server = Server::start();
    let far = Proxy::to(&server.endpoint);
    let a = Agent::start(&server, &["--strict-sessions"]);
    let token = create(&a, json!({"user": "alice"}));
    check(&a, &token).fails(503, "tenure cache allow /sessions/");
    a.process.stderr.wait_for("the strict cache of sessions has not started");

    server.done(&["cache", "allow", "/sessions/"]);
    let mut b = Agent::start(&far, &["--strict-sessions", "--node=b"]);
    far.delay_answers(Duration::from_millis(50));
    let cached = |token: &str| {
        for agent in [&a, &b] {
            wait_for("the session passes", || check(agent, token).status == 200);
        }
    };
    cached(&token);
    own(&a, "DELETE", "", &token).send().ok();
    assert_eq!(check(&b, &token).status, 401);

    // The first logout has deleted the session, but still waits for the agent that is cut off.
    let token = create(&a, json!({"user": "alice"}));
    cached(&token);
    far.set_paused(true);
    let first = own(&a, "DELETE", "", &token).start();
    wait_for("the session is deleted", || own(&a, "GET", "", &token).send().status == 401);
    own(&a, "DELETE", "", &token).send().fails(401, "has ended");
    assert_eq!(check(&b, &token).status, 503);
    first.reply().ok();
    far.set_paused(false);
    wait_for("checks work again", || check(&b, &token).status == 401);

    far.delay_answers(Duration::ZERO);
    let leases = || server.admin().json(&["lease", "ls", "--holder=agent b"]);
    // Its old lease may still be listed.
    let id = wait_for("it has a fresh lease", || {
        let lease = leases()[0].clone();
        let is_fresh = lease["left_ms"].as_u64() > Some(1500);
        lease["id"].as_str().filter(|_| is_fresh).map(str::to_owned)
    });
    b.process.signal(Signal::TERM);
    b.process.wait();
    assert_eq!(server.admin().json(&["lease", "explain", &id])["released"], true);
}
