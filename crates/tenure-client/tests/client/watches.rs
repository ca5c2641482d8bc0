//! Watches that resume on another member, or report why they cannot.

use std::time::Duration;

use tenure_client::{
    Client, ClientError, Notice, Options, Watch,
    etcdserverpb::{ResponseHeader, WatchResponse},
    mvccpb::{Event, KeyValue},
};
use tonic::{Code, Status};

use super::{client, short_timeout_client, within};
use crate::fake::{Fake, Script};

fn put_event(revision: i64) -> WatchResponse {
    let kv = KeyValue { key: "k".into(), mod_revision: revision, ..Default::default() };
    WatchResponse {
        header: Some(ResponseHeader { revision, ..Default::default() }),
        events: vec![Event { kv: Some(kv), ..Default::default() }],
        ..Default::default()
    }
}

#[tokio::test]
async fn a_watch_resumes_on_another_member_after_its_last_revision() {
    let mut first = Fake::start(Script {
        revision: 10,
        watch_answers: vec![put_event(11), put_event(14)],
        ..Script::default()
    });
    let second =
        Fake::start(Script { revision: 20, watch_answers: vec![put_event(15)], ..Script::default() });
    let mut watcher = client(&[&first, &second]).watch(Watch::prefix("")).await.expect("watching");
    let mut next = async || within(watcher.next()).await;
    assert_eq!(next().await.expect("created"), Notice::Created { revision: 10 });
    for revision in [11, 14] {
        assert!(matches!(next().await, Ok(Notice::Events { revision: told, .. }) if told == revision));
    }
    first.kill();
    assert!(matches!(next().await, Ok(Notice::Events { revision: 15, .. })));
    assert_eq!(first.script().watch_starts, [0]);
    assert_eq!(second.script().watch_starts, [15]);
}

/// Another cluster may have taken over a member's address. Its revisions are unrelated.
#[tokio::test]
async fn a_watch_fails_if_only_another_cluster_responds() {
    let mut first = Fake::start(Script { cluster_id: 1, revision: 10, ..Script::default() });
    let other_cluster = Fake::start(Script {
        cluster_id: 2,
        revision: 20,
        watch_answers: vec![put_event(15)],
        ..Script::default()
    });
    let mut watcher = client(&[&first, &other_cluster]).watch(Watch::prefix("")).await.expect("watching");
    let mut outage = watcher.outage();
    assert_eq!(within(watcher.next()).await.expect("created"), Notice::Created { revision: 10 });
    first.kill();
    let error = within(watcher.next()).await.expect_err("nothing to go on with");
    let text = format!(
        "http://{} belongs to another cluster now: 0000000000000002, not 0000000000000001",
        other_cluster.endpoint()
    );
    assert_eq!(error.to_string(), text);
    assert!(matches!(error, ClientError::OtherCluster { known: 1, found: 2, .. }), "{error:?}");
    assert!(outage.borrow_and_update().is_some(), "it is never said to be back");
}

#[tokio::test]
async fn a_watch_skips_an_endpoint_of_another_cluster() {
    let answers = |revision| Script {
        cluster_id: 1,
        revision,
        watch_answers: vec![put_event(revision + 1)],
        ..Script::default()
    };
    let mut first = Fake::start(answers(10));
    let other_cluster = Fake::start(Script { cluster_id: 2, ..answers(10) });
    let third = Fake::start(answers(11));
    let mut watcher =
        client(&[&first, &other_cluster, &third]).watch(Watch::prefix("")).await.expect("watching");
    let mut next = async || within(watcher.next()).await;
    assert_eq!(next().await.expect("created"), Notice::Created { revision: 10 });
    assert!(matches!(next().await, Ok(Notice::Events { revision: 11, .. })));
    first.kill();
    assert!(matches!(next().await, Ok(Notice::Events { revision: 12, .. })));
    assert_eq!(other_cluster.script().watch_starts, [12], "it was asked, and not believed");
}

#[tokio::test]
async fn a_watch_reports_the_start_and_end_of_an_outage() {
    let first = Fake::start(Script { revision: 10, watch_ends: true, ..Script::default() });
    let second = Fake::start(Script {
        revision: 20,
        watch_refusal: Some(Status::unavailable("etcdserver: no leader")),
        ..Script::default()
    });
    let mut watcher = client(&[&first, &second]).watch(Watch::key("k")).await.expect("watching");
    assert_eq!(within(watcher.next()).await.expect("created"), Notice::Created { revision: 10 });
    // From now on, the first member would accept the watch again.
    first.script().watch_ends = false;
    first.script().watch_refusal = Some(Status::unavailable("etcdserver: no leader"));
    let mut outage = watcher.outage();
    let running = tokio::spawn(async move { watcher.next().await });
    within(outage.wait_for(Option::is_some)).await.expect("it is told");
    second.script().watch_answers = vec![put_event(21)];
    second.script().watch_refusal = None;
    let told = within(running).await.expect("no panic");
    assert!(matches!(told, Ok(Notice::Events { revision: 21, .. })), "{told:?}");
    assert!(outage.borrow().is_none());
    assert_eq!(
        (first.script().watch_starts.clone(), second.script().watch_starts.clone()),
        (vec![0], vec![11])
    );
}

#[tokio::test]
async fn a_watch_switches_members_if_its_stream_ends() {
    let first = Fake::start(Script { revision: 10, watch_ends: true, ..Script::default() });
    let second =
        Fake::start(Script { revision: 10, watch_answers: vec![put_event(11)], ..Script::default() });
    let mut watcher = client(&[&first, &second]).watch(Watch::key("k")).await.expect("watching");
    assert_eq!(within(watcher.next()).await.expect("created"), Notice::Created { revision: 10 });
    let told = within(watcher.next()).await;
    assert!(matches!(told, Ok(Notice::Events { revision: 11, .. })), "{told:?}");
    assert_eq!(first.script().watch_starts, [0]);
}

#[tokio::test]
async fn a_watch_of_an_unreachable_cluster_fails_at_once() {
    let mut dead = Fake::start(Script::default());
    dead.kill();
    let options = Options { request_timeout: Duration::from_secs(600), ..Options::default() };
    let client = Client::new([dead.endpoint()], options).expect("a well formed endpoint");
    let error = within(client.watch(Watch::key("k"))).await.expect_err("nobody is there");
    assert!(matches!(error, ClientError::Connect { .. }), "{error}");
}

#[tokio::test]
async fn a_watch_of_compacted_history_fails() {
    let gone = WatchResponse { canceled: true, compact_revision: 5, ..Default::default() };
    let member = Fake::start(Script { revision: 10, watch_answers: vec![gone], ..Script::default() });
    let watch = Watch::key("k").start_revision(2);
    let mut watcher = client(&[&member]).watch(watch).await.expect("created first, as etcd does");
    assert_eq!(within(watcher.next()).await.expect("created"), Notice::Created { revision: 10 });
    let error = within(watcher.next()).await.expect_err("the history is gone");
    assert!(matches!(error, ClientError::Compacted { compact_revision: 5 }), "{error}");
}

#[tokio::test]
async fn a_watch_that_cannot_start_returns_the_servers_error() {
    let refusal = |status| Script { watch_refusal: Some(status), ..Script::default() };
    let member = Fake::start(refusal(Status::unavailable("etcdserver: no leader")));
    let error =
        short_timeout_client(&[&member]).watch(Watch::key("k")).await.expect_err("no leader all the time");
    assert_eq!(error.to_string(), "etcdserver: no leader");

    let member = Fake::start(refusal(Status::unauthenticated("etcdserver: invalid auth token")));
    let error = client(&[&member]).watch(Watch::key("k")).await.expect_err("refused");
    assert_eq!(error.code(), Some(Code::Unauthenticated));
    assert_eq!(member.script().streams, 1, "a refusal is not retried");
}

#[tokio::test]
async fn a_cache_notices_data_that_is_replaced_before_its_first_watch() {
    let old = KeyValue { key: "k".into(), mod_revision: 2, ..Default::default() };
    let fake = Fake::start(Script { next_read: vec![old], ..Script::default() });
    let cache =
        client(&[&fake]).cache("k").max_stale(Duration::from_secs(3600)).open().await.expect("loaded");
    let mut follower = cache.follow();
    while !follower.take().written.is_empty() {
        within(follower.changed()).await;
    }
}

#[tokio::test]
async fn a_partial_cache_forgets_its_keys_when_its_watch_resumes() {
    let fake = Fake::start(Script { watch_ends: true, ..Script::default() });
    let options = client(&[&fake]).cache("k").max_stale(Duration::from_secs(3600));
    let cache = options.open_partial(1 << 20).await.expect("opened");
    within(async {
        while cache.key_count() == 0 {
            fake.script().next_read =
                vec![KeyValue { key: "k".into(), mod_revision: 2, ..Default::default() }];
            cache.get("k").await.expect("read");
        }
        while cache.key_count() > 0 {
            // The cache relies on the new watch from its first progress on.
            fake.script().watch_answers = vec![Default::default()];
            tokio::task::yield_now().await;
        }
    })
    .await;
}
