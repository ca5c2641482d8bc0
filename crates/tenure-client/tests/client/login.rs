//! The guarantees of clients that log in.

use std::time::Duration;

use tenure_client::{
    Client, ClientError, Get, Hold, Login, Notice, Put, Reason, Watch, Watcher, etcdserverpb::WatchResponse,
    leases::NewLease,
};
use tokio::task::JoinSet;
use tonic::{Code, Status};

use super::{client, short_timeout_client, within};
use crate::fake::{Fake, Guard, Script};

const RIGHT: &str = "pass:wörd with spaces";

fn guarded() -> Fake {
    let guard = Guard { password: Some(RIGHT), ..Guard::default() };
    Fake::start(Script { guard, renewal_ttl_s: Some(1), ..Script::default() })
}

fn alice(members: &[&Fake], password: &str) -> Client {
    client(members).with_login(Login::password("alice", password)).expect("a name and a password")
}

fn expire_tokens(member: &Fake) {
    member.script().guard.token += 1;
}

async fn starts_again(watcher: &mut Watcher, member: &Fake) {
    while member.script().watch_starts.len() < 2 {
        let _ = tokio::time::timeout(Duration::from_millis(10), watcher.next()).await;
    }
}

#[tokio::test]
async fn all_clones_share_a_login() {
    let (first, second) = (guarded(), guarded());
    let client = alice(&[&first, &second], RIGHT);
    let mut requests = JoinSet::new();
    for one in [client.clone()].into_iter().chain(client.each()).cycle().take(30) {
        requests.spawn(async move { one.get(Get::key("k")).await });
    }
    while let Some(answer) = requests.join_next().await {
        answer.expect("no panic").expect("it is logged in");
    }
    assert_eq!(first.script().guard.logins + second.script().guard.logins, 1);
}

#[tokio::test]
async fn a_login_that_waits_for_a_leader_says_so() {
    let member = guarded();
    member.script().guard.refusal = Some(Status::unavailable("etcdserver: no leader"));
    let client =
        short_timeout_client(&[&member]).with_login(Login::password("alice", RIGHT)).expect("a name");
    let error = client.get(Get::key("k")).await.expect_err("there is no leader");
    assert_eq!(error.reason(), Some(Reason::NoLeader), "{error}");
}

#[tokio::test]
async fn an_expired_login_is_renewed_and_the_request_repeated() {
    let member = guarded();
    let client = alice(&[&member], RIGHT);
    for logins in 1..4 {
        expire_tokens(&member);
        client.put(Put::new("k", "v")).await.expect("written");
        assert_eq!(member.script().guard.logins, logins);
    }
    assert_eq!(member.script().kv_requests, 3);
}

#[tokio::test]
async fn a_wrong_password_fails_at_once_and_is_not_sent_all_the_time() {
    let member = guarded();
    let client = alice(&[&member], "wrong");
    for _ in 0..50 {
        let error = client.put(Put::new("k", "v")).await.expect_err("refused");
        assert_eq!(error.to_string(), "etcdserver: authentication failed, invalid user ID or password");
        assert_eq!(error.code(), Some(Code::InvalidArgument));
        client.watch(Watch::key("k")).await.expect_err("refused");
    }
    assert!(member.script().guard.logins <= 2, "{}", member.script().guard.logins);

    member.script().guard.password = Some("wrong");
    let accepted = async { while client.get(Get::key("k")).await.is_err() {} };
    within(accepted).await;
}

#[tokio::test]
async fn without_authentication_no_login_is_needed_until_it_is_enabled() {
    let member = guarded();
    member.script().guard.password = None;
    let client = alice(&[&member], RIGHT);
    for _ in 0..3 {
        client.put(Put::new("k", "v")).await.expect("written");
    }
    assert_eq!(member.script().guard.logins, 1);
    member.script().guard.password = Some(RIGHT);
    client.put(Put::new("k", "v")).await.expect("written");
    assert_eq!(member.script().guard.logins, 2);
}

#[tokio::test]
async fn a_client_without_a_login_gets_the_servers_refusal() {
    let member = guarded();
    let error = client(&[&member]).put(Put::new("k", "v")).await.expect_err("refused");
    assert_eq!(error.to_string(), "etcdserver: user name is empty");
    let error = within(client(&[&member]).watch(Watch::key("k"))).await.expect_err("refused");
    assert_eq!(error.to_string(), "etcdserver: user name is empty");
}

#[tokio::test]
async fn a_given_token_is_sent_and_its_refusal_is_final() {
    let member = guarded();
    let client = client(&[&member]).with_login(Login::token("token.0")).expect("a token");
    client.put(Put::new("k", "v")).await.expect("written");
    expire_tokens(&member);
    let error = client.put(Put::new("k", "v")).await.expect_err("refused");
    assert_eq!(error.to_string(), "etcdserver: invalid auth token");
    within(client.watch(Watch::key("k"))).await.expect_err("refused");
    assert_eq!(member.script().guard.logins, 0);
}

#[tokio::test]
async fn watches_continue_with_a_new_login() {
    let member = guarded();
    // etcd accepts the stream, and then cancels the watch.
    let cancel_reason = "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token".to_owned();
    let refusal = WatchResponse { canceled: true, cancel_reason, ..WatchResponse::default() };
    member.script().watch_answers = vec![refusal];
    let client = alice(&[&member], RIGHT);
    let mut watcher = client.watch(Watch::key("k")).await.expect("it has begun");
    assert!(matches!(within(watcher.next()).await, Ok(Notice::Created { .. })));
    within(starts_again(&mut watcher, &member)).await;
    assert_eq!(member.script().guard.logins, 2);
}

#[tokio::test]
async fn a_watch_keeps_its_connection_when_authentication_is_enabled() {
    let member = guarded();
    member.script().guard.password = None;
    member.script().watch_error = Some(Status::unavailable("tenure: authentication was enabled"));
    let mut watcher = alice(&[&member], RIGHT).watch(Watch::key("k")).await.expect("it has begun");
    member.script().guard.password = Some(RIGHT);
    within(starts_again(&mut watcher, &member)).await;
    assert_eq!(member.script().connections, 1);
}

#[tokio::test]
async fn a_short_lease_outlives_the_login_that_renewed_it() {
    let member = guarded();
    let client = alice(&[&member], RIGHT);
    let lease = NewLease { ttl_ms: 4500, ..NewLease::default() };
    let granted = client.grant_lease(lease).await.expect("granted");
    // A renewal waits at most a third of the TTL.
    member.script().guard.delay = Duration::from_millis(1600);
    expire_tokens(&member);
    let alive = client.hold(&granted, None);
    let mut hold = alive.subscribe();
    let renewed = hold.wait_for(|hold| !matches!(hold, Hold::Held { renewals: 0..3, .. }));
    let hold = within(renewed).await.expect("the task runs").clone();
    assert!(matches!(hold, Hold::Held { .. }), "{hold:?}");
    assert_eq!(member.script().guard.logins, 2);
}

#[tokio::test]
async fn secrets_are_not_printed() {
    let member = guarded();
    for login in [Login::password("alice", "secret"), Login::token("secret")] {
        let client = client(&[&member]).with_login(login.clone()).expect("well formed");
        let channel = client.open_channel_with_login().await;
        let error = client.get(Get::key("k")).await.expect_err("refused");
        let printed = format!("{login:?} {client:?} {channel:?} {error:?} {error}");
        assert!(!printed.contains("secret"), "{printed}");
    }
}

#[tokio::test]
async fn a_login_that_cannot_work_is_refused_at_once() {
    let client = client(&[&guarded()]);
    for bad in [Login::password("", "secret"), Login::token(""), Login::token("a\nb"), Login::token("ä")] {
        let error = client.with_login(bad).expect_err("it cannot work");
        assert!(matches!(error, ClientError::Login { .. }), "{error}");
    }
}

#[tokio::test]
async fn a_server_without_auth_status_still_shows_whether_authentication_is_enabled() {
    for (member, is_enabled) in [(guarded(), true), (Fake::start(Script::default()), false)] {
        let client = alice(&[&member], RIGHT).without_login();
        assert_eq!(client.is_auth_enabled().await.expect("an answer"), is_enabled);
        assert_eq!(client.get(Get::key("k")).await.is_err(), is_enabled);
    }
}
