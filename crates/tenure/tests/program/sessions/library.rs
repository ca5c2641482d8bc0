//! Tests the Rust API for web sessions against a real server.

use std::time::Duration;

use serde_json::{Map, Value, json};
use tenure_agent::web_session::{Content, DATA_BYTES_MAX, Token, WebSessionError, WebSessions};
use tenure_client::{Get, Put};
use tokio::task::JoinSet;

use super::shop;
use crate::harness::{Endpoints, Server, block_on};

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

#[test]
fn the_cluster_stores_only_the_hash_of_a_token() {
    let server = Server::start();
    block_on(async {
        let sessions = shop(server.client());
        let token = create(&sessions, "alice").await;
        let stored = server.admin().client().get(Get::prefix("")).await.expect("keys").kvs;
        let keys: Vec<_> = stored.iter().map(|kv| kv.key.clone()).collect();
        let id = token.id();
        assert_eq!(
            keys,
            [
                format!("/web-sessions/shop/sessions-by-user/alice/{id}"),
                format!("/web-sessions/shop/sessions/{id}")
            ]
        );
        assert!(!format!("{stored:?}").contains(&token.to_string()));
        assert!(token.to_string().parse::<tenure_agent::web_session::SessionId>().is_err());
    });
}

#[test]
fn concurrent_changes_lose_nothing() {
    let server = Server::start();
    block_on(async {
        let sessions = shop(server.client());
        let token = create(&sessions, "alice").await;
        let read = sessions.get(token.id()).await.expect("an answer").expect("it lives");
        let mut changes = JoinSet::new();
        for number in 0..20 {
            let (sessions, read) = (sessions.clone(), read.clone());
            changes.spawn(async move {
                let changed = sessions.change(read, change_nothing_but(&number.to_string())).await;
                changed.expect("an answer").expect("it lives")
            });
        }
        changes.join_all().await;
        let Some(Value::Object(data)) = data(&sessions, &token).await else { panic!("it has ended") };
        assert_eq!(data.len(), 20);
    });
}

#[test]
fn a_new_token_replaces_the_old_one_and_keeps_the_session() {
    let server = Server::start();
    block_on(async {
        let sessions = shop(server.client());
        let (old, session) = sessions.create(content("alice", json!({"a": 1})), None).await.expect("created");
        let (new, rotated) = sessions.rotate(session.clone()).await.expect("an answer").expect("it lives");
        assert_eq!(data(&sessions, &old).await, None);
        assert_eq!(data(&sessions, &new).await, Some(json!({"a": 1})));
        assert_eq!(rotated.lease, session.lease, "its lifetime continues");
        assert_eq!(sessions.of_user("alice").await.expect("a list"), [rotated]);
    });
}

#[test]
fn sessions_are_found_and_ended_by_user_whatever_the_name() {
    let server = Server::start();
    block_on(async {
        let sessions = shop(server.client());
        let users = ["a", "a/b", "a%2Fb", "a b", "日本語", "\u{0}\n"];
        for user in users {
            create(&sessions, user).await;
            create(&sessions, user).await;
        }
        create(&sessions, "").await;
        for user in users {
            let found = sessions.of_user(user).await.expect("a list");
            assert!(found.len() == 2 && found.iter().all(|found| found.content.user == user), "{found:?}");
        }
        assert_eq!(sessions.end_all("a").await.expect("ended"), 2);
        assert_eq!(sessions.end_all("a").await.expect("ended"), 0);
        assert!(sessions.of_user("a").await.expect("a list").is_empty());
        assert_eq!(sessions.of_user("a/b").await.expect("a list").len(), 2);

        // A visitor signs in.
        let (_, session) = sessions.create(Content::default(), None).await.expect("created");
        let sign_in = |content: &mut Content| "a".clone_into(&mut content.user);
        let session = sessions.change(session, sign_in).await.expect("an answer").expect("it lives");
        let found = sessions.of_user("a").await.expect("a list");
        assert_eq!(found, std::slice::from_ref(&session));
        sessions.change(session, |content| content.user.clear()).await.expect("an answer").expect("it lives");
        assert!(sessions.of_user("a").await.expect("a list").is_empty());
    });
}

#[test]
fn more_sessions_than_fit_into_a_request_are_listed() {
    let server = Server::start();
    block_on(async {
        let sessions = shop(server.client());
        for _ in 0..130 {
            create(&sessions, "a").await;
        }
        assert_eq!(sessions.of_user("a").await.expect("a list").len(), 130);
        assert_eq!(sessions.end_all("a").await.expect("ended"), 130);
    });
}

#[test]
fn values_outside_the_limits_are_refused_with_the_reason() {
    let server = Server::start();
    block_on(async {
        let sessions = shop(server.client());
        let valid = content("a", json!({}));
        let large = Map::from_iter([("a".to_owned(), "x".repeat(DATA_BYTES_MAX).into())]);
        let ms = Duration::from_millis;
        for (content, lifetime, why) in [
            (
                Content { idle: ms(999), ..valid.clone() },
                None,
                "the idle timeout must be at least 1s, not 999ms",
            ),
            (valid.clone(), Some(ms(10)), "the lifetime of a session must be at least 1s, not 10ms"),
            (
                Content { user: "é".repeat(129), ..valid.clone() },
                None,
                "the user has 258 bytes, and the limit is 256",
            ),
            (
                Content { data: large.clone(), ..valid.clone() },
                None,
                "the session has 65582 bytes, and the limit is 65536",
            ),
        ] {
            let error = sessions.create(content, lifetime).await.expect_err(why);
            assert!(matches!(error, WebSessionError::Invalid(_)) && error.to_string() == why, "{error}");
        }
        let (token, session) = sessions.create(valid, None).await.expect("created");
        let error =
            sessions.change(session, |content| content.data = large.clone()).await.expect_err("too large");
        assert!(matches!(error, WebSessionError::Invalid(_)), "{error}");

        // Without a lease, it would never end.
        let key = format!("/web-sessions/shop/sessions/{}", token.id());
        server.client().put(Put::new(key.clone(), "{}")).await.expect("put");
        let error = sessions.get(token.id()).await.expect_err("damaged");
        assert_eq!(error.to_string(), format!("the key {key} is not a web session: it has no lease"));
    });
}

#[test]
fn a_change_keeps_the_text_and_the_order_of_other_fields() {
    let server = Server::start();
    block_on(async {
        let (client, sessions) = (server.client(), shop(server.client()));
        let id = create(&sessions, "").await.id();
        let stored = |rest: &str| {
            let data = r#""z":1180591620717411303425,"n":{"y":1.10,"x":[1e2"#;
            format!(r#"{{"user":"","idle_ms":1800000,"data":{{{data}{rest}}}}}"#)
        };
        let put =
            Put::new(format!("/web-sessions/shop/sessions/{id}"), stored(r#"]},"gone":1"#)).ignore_lease();
        client.put(put).await.expect("written");
        let session = sessions.get(id).await.expect("an answer").expect("it lives");
        let change = |content: &mut Content| {
            content.data["n"]["x"].as_array_mut().expect("an array").push(2.into());
            content.data.remove("gone");
            content.data.insert("a".to_owned(), true.into());
        };
        let changed = sessions.change(session, change).await.expect("an answer").expect("it lives");
        let (token, _) = sessions.rotate(changed).await.expect("an answer").expect("it lives");
        let found = client
            .get(Get::key(format!("/web-sessions/shop/sessions/{}", token.id())))
            .await
            .expect("an answer");
        assert_eq!(found.kvs[0].value, stored(r#",2]},"a":true"#));
    });
}
