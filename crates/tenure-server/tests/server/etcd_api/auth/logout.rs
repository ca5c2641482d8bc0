//! Open streams end with the password that opened them, but renewals continue.

use tenure_proto::leases::events_client::EventsClient;
use tenure_proto::leases::leases_client::LeasesClient;
use tenure_proto::v3electionpb::election_client::ElectionClient;
use tenure_proto::{leases, v3electionpb};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tonic::Streaming;

use super::*;

async fn set_password(root: &User, name: &str, password: &str) {
    let (name, password) = (name.to_owned(), password.to_owned());
    let change = pb::AuthUserChangePasswordRequest { name, password, ..Default::default() };
    root.auth().user_change_password(change).await.expect("root may");
}

/// Watches the key `b` from its first version on.
async fn watch(user: &User) -> Streaming<pb::WatchResponse> {
    let create = pb::WatchCreateRequest { key: "b".into(), start_revision: 1, ..Default::default() };
    let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(create));
    let responses = user
        .watch()
        .watch(tokio_stream::iter([pb::WatchRequest { request_union, ..Default::default() }]))
        .await;
    let mut responses = responses.expect("a stream").into_inner();
    assert!(!next(&mut responses).await.canceled);
    responses
}

async fn next<M>(stream: &mut Streaming<M>) -> M {
    within(stream.message()).await.expect("no error").expect("a message")
}

async fn check_ended<M: std::fmt::Debug>(stream: &mut Streaming<M>) {
    check(within(stream.message()).await, Code::Unavailable, INVALID);
}

#[tokio::test]
async fn a_new_password_ends_the_streams_of_its_user_and_no_others() {
    let dir = tempfile::tempdir().expect("a directory");
    fs::write(dir.path().join("key"), "of all members").expect("a file");
    let jwt = format!("--auth-token=jwt,sign-method=HS256,priv-key={}/key", dir.path().display());
    for flag in ["--auth-token=simple", &jwt] {
        let served = with_users_and(&[flag]).await;
        let [root, bob] = [User::log_in(&served, "root").await, User::log_in(&served, "bob").await];
        let [mut of_root, mut keys] = [watch(&root).await, watch(&bob).await];
        let mut leases = LeasesClient::with_interceptor(served.channel(), bob.token.clone());
        let mut leases = leases.watch(leases::WatchRequest::default()).await.expect("a stream").into_inner();
        next(&mut leases).await;
        let mut election = ElectionClient::with_interceptor(served.channel(), bob.token.clone());
        let observed = election.observe(v3electionpb::LeaderRequest { name: "b".into() }).await;
        let mut leaders = observed.expect("a stream").into_inner();

        set_password(&root, "bob", "new").await;
        User::log_in(&served, "root").await.kv().put(put_of("b", "secret")).await.expect("a put");
        check_ended(&mut keys).await;
        check_ended(&mut leases).await;
        check_ended(&mut leaders).await;
        assert_eq!(next(&mut of_root).await.events.len(), 1);
        let bob = User::with(&served, &log_in(&served, "bob", "new").await.expect("a token"));
        assert_eq!(next(&mut watch(&bob).await).await.events.len(), 1);
    }
}

#[tokio::test]
async fn a_new_password_ends_a_watch_of_the_gateway() {
    let served = with_users().await;
    let root = User::log_in(&served, "root").await;
    let token = log_in(&served, "bob", "bob").await.expect("a token");
    let body = r#"{"create_request":{"key":"Yg=="}}"#;
    let head =
        format!("Host: x\r\nConnection: close\r\nAuthorization: {token}\r\nContent-Length: {}", body.len());
    let mut stream = BufReader::new(TcpStream::connect(served.address()).await.expect("a connection"));
    stream
        .write_all(format!("POST /v3/watch HTTP/1.1\r\n{head}\r\n\r\n{body}").as_bytes())
        .await
        .expect("it is open");
    let mut text = String::new();
    while !text.contains("created") {
        assert!(within(stream.read_line(&mut text)).await.expect("a line") > 0, "{text}");
    }
    set_password(&root, "bob", "new").await;
    root.kv().put(put_of("b", "secret")).await.expect("a put");
    within(stream.read_to_string(&mut text)).await.expect("its end");
    assert!(text.contains(INVALID) && !text.contains("events"), "{text}");
}

#[tokio::test]
async fn a_new_password_ends_a_wait_for_events() {
    let served = with_users().await;
    let root = User::log_in(&served, "root").await;
    let mut events = EventsClient::with_interceptor(served.channel(), root.token.clone());
    let request = leases::ListEventsRequest {
        wait_ms: 60_000,
        oldest_first: true,
        name: "none".into(),
        ..Default::default()
    };
    let (listed, ()) = tokio::join!(within(events.list(request)), set_password(&root, "root", "new"));
    // The code depends on whether the call was waiting already.
    assert_eq!(listed.expect_err("its token has ended").message(), INVALID);
}

#[tokio::test]
async fn renewals_outlast_the_password_but_not_the_user() {
    let served = with_users().await;
    let [root, bob] = [User::log_in(&served, "root").await, User::log_in(&served, "bob").await];
    let id = bob
        .lease()
        .lease_grant(pb::LeaseGrantRequest { ttl: 600, id: 0 })
        .await
        .expect("a lease")
        .into_inner()
        .id;
    let (renew, requests) = mpsc::unbounded_channel();
    let renewals = bob.lease().lease_keep_alive(UnboundedReceiverStream::new(requests)).await;
    let mut renewals = renewals.expect("a stream").into_inner();
    set_password(&root, "bob", "new").await;
    renew.send(pb::LeaseKeepAliveRequest { id }).expect("an open stream");
    assert_eq!(next(&mut renewals).await.ttl, 600);

    // A user who gets this name later is somebody else.
    let mut keys = watch(&User::with(&served, &log_in(&served, "bob", "new").await.expect("a token"))).await;
    root.auth().user_delete(pb::AuthUserDeleteRequest { name: "bob".into() }).await.expect("root may");
    check_ended(&mut renewals).await;
    check_ended(&mut keys).await;
}
