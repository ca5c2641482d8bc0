//! Which requests are retried, and on which member.

use std::time::Duration;

use tenure_client::{
    Client, ClientError, Get, LeaseId, Notice, Options, Put, Txn, Watch, etcdserverpb::Member,
};
use tonic::{Code, Status};

use super::{client, short_timeout_client, until, within};
use crate::fake::{Change, Fake, Script};

#[tokio::test]
async fn reads_are_retried_while_members_are_unavailable_but_writes_are_not() {
    let too_late = || Some(Status::unavailable("etcdserver: request timed out"));
    let member = Fake::start(Script { kv_refusal: too_late(), ..Script::default() });
    let client = client(&[&member]);

    let error = client.put(Put::new("k", "v")).await.expect_err("it may have been done");
    assert_eq!(error.code(), Some(Code::Unavailable));
    assert!(error.is_unknown(), "{error:?}");
    assert_eq!(
        error.to_string(),
        format!(
            "etcdserver: request timed out (from http://{}); the change may or may not have been made",
            member.endpoint()
        )
    );
    assert_eq!(member.script().kv_requests, 1);
    let txn = Txn::new().then(Get::key("k")).otherwise(Put::new("k", "v"));
    client.txn(txn).await.expect_err("it may have been done");
    assert_eq!(member.script().kv_requests, 2);

    let error = short_timeout_client(&[&member]).get(Get::key("k")).await.expect_err("nobody serves it");
    assert_eq!(error.to_string(), "etcdserver: request timed out", "why, not only that time is up");
    assert!(member.script().kv_requests > 3);
    member.script().kv_requests = 0;

    let read = tokio::spawn({
        let client = client.clone();
        async move { client.get(Get::key("k")).await }
    });
    until(|| member.script().kv_requests > 1).await;
    member.script().kv_refusal = None;
    read.await.expect("no panic").expect("the leader is back");
    assert!(member.script().kv_requests > 1);
}

#[tokio::test]
async fn a_write_goes_to_the_next_member_when_the_connection_was_gone_before_it_was_sent() {
    let mut first = Fake::start(Script::default());
    let second = Fake::start(Script::default());
    let client = client(&[&first, &second]);
    client.put(Put::new("k", "1")).await.expect("served by the first");
    first.kill();
    // Give the client time to notice the closed connection.
    tokio::time::sleep(Duration::from_millis(100)).await;
    client.put(Put::new("k", "2")).await.expect("served by the second");
    assert_eq!((first.script().kv_requests, second.script().kv_requests), (1, 1));
}

#[tokio::test]
async fn a_write_is_retried_on_the_next_member_only_if_it_had_no_effect() {
    let refuse = |text: &str| Some(Status::unavailable(text));
    let first = Fake::start(Script { kv_refusal: refuse("etcdserver: no leader"), ..Script::default() });
    let second = Fake::start(Script::default());
    let both = client(&[&first, &second]);
    both.put(Put::new("k", "1")).await.expect("served by the second");
    assert_eq!((first.script().kv_requests, second.script().kv_requests), (1, 1));

    let learner = "etcdserver: rpc not supported for learner";
    first.script().kv_refusal = Some(Status::failed_precondition(learner));
    client(&[&first, &second]).put(Put::new("k", "1")).await.expect("served by the second, a voter");
    let error = client(&[&first]).put(Put::new("k", "1")).await.expect_err("there is nobody else");
    assert_eq!(error.to_string(), learner);
    assert_eq!((first.script().kv_requests, second.script().kv_requests), (3, 2));

    first.script().kv_refusal = refuse("etcdserver: request timed out");
    let error = client(&[&first, &second]).put(Put::new("k", "2")).await.expect_err("it may have been done");
    assert!(error.to_string().contains("request timed out"), "{error}");
    assert_eq!((first.script().kv_requests, second.script().kv_requests), (4, 2));
}

/// A leader that is removed may exit before it responds. The client then looks for the outcome in the member list.
#[tokio::test]
async fn a_membership_change_without_a_response_is_looked_up_and_not_repeated() {
    let urls = |port: u16| vec![format!("http://h:{port}"), format!("http://g:{port}")];
    let member = |port, is_learner| Member {
        id: u64::from(port),
        is_learner,
        peer_ur_ls: urls(port),
        ..Member::default()
    };
    let members = vec![member(1, false), member(2, true), member(3, false)];
    let fake = Fake::start(Script { members: members.clone(), ..Script::default() });
    let client = client(&[&fake]);

    let added = client.member_add(urls(7), true).await.expect("it is listed");
    assert_eq!(added.member.map(|member| (member.id, member.is_learner)), Some((9, true)));
    client.member_promote(2).await.expect("it votes");
    client.member_update(1, urls(8)).await.expect("it is there");
    let removed = client.member_remove(3).await.expect("it is gone");
    assert_eq!(removed.members.iter().map(|member| member.id).collect::<Vec<_>>(), [1, 2, 9]);
    assert_eq!(fake.script().changes, 4);

    // If the list does not show the change, it may still happen later. So the client neither reports success nor
    // repeats the request.
    (fake.script().members, fake.script().change) = (members, Change::Lost);
    let errors = [
        client.member_add(urls(7), true).await.map(|_| ()),
        // This member exists, but as a learner.
        client.member_add(urls(2), false).await.map(|_| ()),
        client.member_promote(2).await.map(|_| ()),
        client.member_update(1, urls(8)).await.map(|_| ()),
        client.member_remove(3).await.map(|_| ()),
    ];
    for error in errors {
        let error = error.expect_err("nobody knows");
        assert!(error.is_unknown() && error.to_string().contains("server stopped"), "{error}");
    }
    fake.script().change = Change::Refused;
    let error = client.member_remove(3).await.expect_err("it was refused");
    assert!(!error.is_unknown() && error.to_string().contains("unhealthy cluster"), "{error}");
}

/// A client with timeouts so long that a test fails if the client waits for a hung member.
fn long_timeout_client(endpoints: &[String]) -> Client {
    let options =
        Options { dial_timeout: Duration::from_secs(120), request_timeout: Duration::from_secs(120) };
    Client::new(endpoints, options).expect("well formed endpoints")
}

/// The kernel accepts connections to this port, but nothing reads from them.
fn hung_from_the_start() -> (std::net::TcpListener, String) {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("the machine has free ports");
    let endpoint = listener.local_addr().expect("it is bound").to_string();
    (listener, endpoint)
}

#[tokio::test]
async fn an_endpoint_that_hangs_from_the_start_blocks_no_request() {
    let (_listener, hung) = hung_from_the_start();
    let member = Fake::start(Script { renewal_ttl_s: Some(60), ..Script::default() });
    let endpoints = [hung, member.endpoint()];
    // Use a new client each time, because a client remembers which endpoints hang.
    within(long_timeout_client(&endpoints).put(Put::new("k", "v")))
        .await
        .expect("it was never sent to the first");
    within(long_timeout_client(&endpoints).get(Get::key("k"))).await.expect("read");
    assert_eq!(member.script().kv_requests, 2);
    within(long_timeout_client(&endpoints).status()).await.expect("asked");
    drop(within(long_timeout_client(&endpoints).watch(Watch::key("k"))).await.expect("watching"));
    within(long_timeout_client(&endpoints).keep_alive_once(LeaseId(7))).await.expect("renewed");
    let client = long_timeout_client(&endpoints);
    let grant = within(client.grant(Duration::from_secs(60))).await.expect("granted");
    assert!(client.hold(&grant, None).is_held());
}

#[tokio::test]
async fn the_error_lists_all_endpoints_if_all_of_them_hang() {
    let (_one, first) = hung_from_the_start();
    let (_two, second) = hung_from_the_start();
    for dial in [Duration::from_millis(100), Duration::from_secs(60)] {
        let options = Options { dial_timeout: dial, request_timeout: Duration::from_millis(500) };
        let client = Client::new([&first, &second], options).expect("well formed");
        let error = client.put(Put::new("k", "v")).await.expect_err("nobody answers");
        let ClientError::Connect { tried } = &error else { panic!("{error:?}") };
        let names: Vec<_> = tried.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, [format!("http://{first}"), format!("http://{second}")]);
        assert!(!error.is_unknown() && error.to_string().contains("no answer within"), "{error}");
    }
}

#[tokio::test]
async fn idempotent_requests_switch_members_if_theirs_hangs() {
    let script = || Script { renewal_ttl_s: Some(60), ..Script::default() };
    let (first, second) = (Fake::start(script()), Fake::start(script()));
    let endpoints = [first.endpoint(), second.endpoint()];
    // Four clients that are connected to the first member.
    let clients: Vec<_> = (0..4).map(|_| long_timeout_client(&endpoints)).collect();
    for client in &clients {
        within(client.get(Get::key("k"))).await.expect("served by the first");
    }
    assert_eq!(first.script().kv_requests, 4);
    let hang = first.hang();
    within(clients[0].get(Get::key("k"))).await.expect("served by the second");
    drop(within(clients[1].watch(Watch::key("k"))).await.expect("watching the second"));
    within(clients[2].keep_alive_once(LeaseId(7))).await.expect("renewed by the second");
    within(clients[3].status()).await.expect("told by the second");
    drop(hang);
    let Script { kv_requests, streams, .. } = &*second.script();
    assert_eq!((*kv_requests, *streams), (1, 2));
}

#[tokio::test]
async fn a_write_to_a_member_that_hangs_is_not_repeated_and_names_it() {
    let (first, second) = (Fake::start(Script::default()), Fake::start(Script::default()));
    let options =
        Options { dial_timeout: Duration::from_secs(60), request_timeout: Duration::from_millis(1500) };
    let client = Client::new([first.endpoint(), second.endpoint()], options).expect("well formed");
    client.put(Put::new("k", "1")).await.expect("served by the first");
    let hang = first.hang();
    let error = client.put(Put::new("k", "2")).await.expect_err("nobody knows");
    assert!(error.is_unknown(), "{error:?}");
    assert_eq!(
        error.to_string(),
        format!(
            "no answer from http://{} within 1.5s; the change may or may not have been made",
            first.endpoint()
        )
    );
    assert_eq!(second.script().kv_requests, 0);
    // The client remembers that the first member hangs.
    client.put(Put::new("k", "3")).await.expect("served by the second");
    assert_eq!(second.script().kv_requests, 1);
    drop(hang);
}

/// The client waits for a slow response, because the member still answers other requests.
#[tokio::test]
async fn the_client_stays_with_a_slow_member() {
    let slow = || Script { kv_delay: Duration::from_millis(1500), ..Script::default() };
    let (first, second) = (Fake::start(slow()), Fake::start(slow()));
    let options = Options { dial_timeout: Duration::from_secs(60), request_timeout: Duration::from_secs(60) };
    let client = Client::new([first.endpoint(), second.endpoint()], options).expect("well formed");
    client.get(Get::key("k")).await.expect("read");
    assert_eq!((first.script().kv_requests, second.script().kv_requests), (1, 0));
}

#[tokio::test]
async fn a_watch_leaves_a_learner() {
    let refusal = || Some(Status::failed_precondition("etcdserver: rpc not supported for learner"));
    let learner = Fake::start(Script { watch_refusal: refusal(), ..Script::default() });
    let voter = Fake::start(Script { revision: 3, ..Script::default() });
    let mut watcher = client(&[&learner, &voter]).watch(Watch::key("k")).await.expect("watching the voter");
    assert_eq!(within(watcher.next()).await.expect("created"), Notice::Created { revision: 3 });
    let error = client(&[&learner]).watch(Watch::key("k")).await.expect_err("there is nobody else");
    assert_eq!(error.to_string(), "etcdserver: rpc not supported for learner");
}

#[tokio::test]
async fn each_endpoint_returns_its_own_status_or_error() {
    let member = Fake::start(Script { revision: 3, ..Script::default() });
    let mut dead = Fake::start(Script::default());
    dead.kill();
    tokio::time::sleep(Duration::from_millis(50)).await;
    let answers = client(&[&member, &dead]).status_of_each().await;
    assert_eq!(answers[0].1.as_ref().map(|status| status.version.as_str()).ok(), Some("3.7.3"));
    assert!(answers[1].1.as_ref().is_err_and(ClientError::is_unavailable));
}

/// The peer port of a member accepts connections, but closes them if it does not understand the protocol.
#[tokio::test]
async fn a_connection_that_closes_without_a_response_suggests_a_peer_url() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("the machine has free ports");
    let endpoint = listener.local_addr().expect("it is bound").to_string();
    std::thread::spawn(move || listener.incoming().for_each(drop));
    let options = Options { request_timeout: Duration::from_secs(2), ..Options::default() };
    let nobody = Client::new([endpoint], options).expect("well formed");
    let error = nobody.put(Put::new("k", "v")).await.expect_err("it is closed");
    let text = error.to_string();
    assert!(text.contains("the server never answered, is it a peer URL?"), "{text}");

    // If the endpoint has answered before, it is not a peer URL.
    let mut member = Fake::start(Script { cluster_id: 1, ..Script::default() });
    let mut watcher = client(&[&member]).watch(Watch::key("k")).await.expect("watching");
    let mut outage = watcher.outage();
    member.kill();
    let why = within(async {
        tokio::select! {
            next = async { while watcher.next().await.is_ok() {} } => panic!("it goes on for ever, not {next:?}"),
            why = outage.wait_for(Option::is_some) => why.expect("the watch lives").clone(),
        }
    });
    let why = why.await.expect("waited for");
    assert!(!why.contains("peer"), "{why}");
}
