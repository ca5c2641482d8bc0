//! Tests the Rust client's caches of key prefixes, against Tenure and etcd.

use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use tenure_client::{Cache, Client, ClientError, Delete, Get, KeyRange, Options, Put};
use tokio::{sync::oneshot, task::JoinSet, time::timeout};

use crate::harness::{Endpoints, Proxy, Server, WAIT_TIMEOUT, block_on, eventually, in_time, runtime};

const LONG: Duration = Duration::from_secs(3600);

async fn text(cache: &Cache, key: &str) -> Option<String> {
    let answer = cache.get(key).await.expect("an answer");
    answer.value.map(|kv| String::from_utf8(kv.value.into()).expect("text"))
}

async fn keys(cache: &Cache, prefix: &str) -> Vec<String> {
    let answer = cache.list(prefix).await.expect("an answer");
    answer.value.into_iter().map(|kv| String::from_utf8(kv.key.into()).expect("text")).collect()
}

async fn put(client: &Client, key: &str, value: &str) -> i64 {
    client
        .put(Put::new(key.to_owned(), value.to_owned()))
        .await
        .expect("put")
        .header
        .expect("it has one")
        .revision
}

#[test]
fn a_cache_follows_all_changes_and_says_as_of_which_revision_it_answers() {
    let server = Server::start_any();
    block_on(async {
        let client = server.client();
        put(&client, "a/1", "one").await;
        let loaded = put(&client, "b", "not in the cache").await;
        let cache = client.cache("a/").open().await.expect("opened");
        let answer = cache.get("a/1").await.expect("an answer");
        assert_eq!(
            (answer.value.expect("it is there").value.as_ref(), answer.revision),
            (&b"one"[..], loaded)
        );
        assert_eq!(text(&cache, "a/2").await, None);

        let changed = put(&client, "a/2", "two").await;
        timeout(WAIT_TIMEOUT, cache.changed(loaded)).await.expect("it hears of the change");
        let answer = cache.list("a/").await.expect("an answer");
        assert!(answer.revision >= changed && answer.value.len() == 2, "{answer:?}");
        assert_eq!(keys(&cache, "a/2").await, ["a/2"]);
        client.delete(Delete::new(KeyRange::prefix("a/"))).await.expect("deleted");
        timeout(WAIT_TIMEOUT, cache.changed(changed)).await.expect("it hears of the deletion");
        assert!(keys(&cache, "a/").await.is_empty());
    });
}

#[test]
fn without_tolerance_every_answer_includes_all_acknowledged_changes() {
    let server = Server::start_any();
    block_on(async {
        let client = server.client();
        let cache = client.cache("a/").max_stale(Duration::ZERO).open().await.expect("opened");
        for number in 0..200 {
            // Changes outside the cache move the revision, too.
            let key = if number % 3 == 0 { "b" } else { "a/1" };
            let revision = put(&client, key, &number.to_string()).await;
            let answer = cache.get("a/1").await.expect("an answer");
            assert!(answer.revision >= revision, "{answer:?}");
            let expected = if number % 3 == 0 { number - 1 } else { number };
            assert_eq!(answer.value.map(|kv| kv.value), (number > 0).then(|| expected.to_string().into()));
        }
    });
}

#[test]
fn a_cache_answers_without_the_server_until_its_copy_is_too_old() {
    let server = Server::start_any();
    block_on(async {
        let options = Options { request_timeout: Duration::from_secs(2), ..Options::default() };
        let client = server.client_with(options);
        put(&client, "a/1", "one").await;
        let stale_tolerant = client.cache("a/").max_stale(LONG).open().await.expect("opened");
        let strict = client.cache("a/").max_stale(Duration::from_millis(500)).open().await.expect("opened");
        drop(server);
        let error = eventually("the copy is too old", async || strict.get("a/1").await.err()).await;
        assert!(error.is_unavailable() || matches!(error, ClientError::Timeout { .. }), "{error}");
        for _ in 0..1000 {
            assert_eq!(text(&stale_tolerant, "a/1").await.as_deref(), Some("one"));
        }
    });
}

/// Fills a key with the number of the call, and counts the calls.
async fn fill(cache: &Cache, calls: &AtomicUsize) -> String {
    let filled = cache.get_or_fill("a/1", LONG, || async {
        let number = calls.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(Duration::from_millis(20)).await;
        Ok::<_, ClientError>(number.to_string())
    });
    let answer = timeout(WAIT_TIMEOUT, filled).await.expect("in time").expect("filled");
    String::from_utf8(answer.value.into()).expect("text")
}

#[test]
fn one_caller_fills_a_key_and_all_others_wait() {
    let server = Server::start_any();
    block_on(async {
        let calls = Arc::new(AtomicUsize::new(0));
        let mut callers = JoinSet::new();
        for _ in 0..5 {
            // Each client stands for a process.
            let cache = server.client().cache("a/").open().await.expect("opened");
            for _ in 0..20 {
                let (cache, calls) = (cache.clone(), Arc::clone(&calls));
                callers.spawn(async move { fill(&cache, &calls).await });
            }
        }
        assert_eq!(callers.join_all().await, vec!["0"; 100]);
        assert_eq!(calls.load(Ordering::Relaxed), 1);
        let stored = server.client().get(Get::key("a/1")).await.expect("a response").kvs;
        assert!(stored[0].value == "0" && stored[0].lease != 0, "{stored:?}");
    });
}

#[test]
fn a_result_is_discarded_if_the_key_changes_while_it_is_computed() {
    let server = Server::start_any();
    block_on(async {
        let client = server.client();
        let cache = client.cache("a/").open().await.expect("opened");
        let filled = cache.get_or_fill("a/1", LONG, || async {
            assert_eq!(text(&cache, "a/1").await, None, "others do not see the mark");
            client.delete(Delete::key("a/1")).await?;
            Ok::<_, ClientError>("own")
        });
        assert_eq!(filled.await.expect("filled").value, "own");
        assert_eq!(text(&cache, "a/1").await, None);

        let filled = cache.get_or_fill("a/1", LONG, || async {
            client.put(Put::new("a/1", "newer")).await?;
            Ok::<_, ClientError>("older")
        });
        assert_eq!(filled.await.expect("filled").value, "newer");
    });
}

#[test]
fn if_a_caller_fails_gives_up_or_dies_another_one_fills() {
    let server = Server::start_any();
    let endpoint = server.endpoint.clone();
    let (started, has_started) = oneshot::channel();
    // The end of its runtime is as sudden as that of a process.
    let runtime = runtime();
    runtime.spawn(async move {
        let client = endpoint.client_with(Options::default());
        let cache = client.cache("a/").open().await.expect("opened");
        let mut started = Some(started);
        let filled = cache.get_or_fill("a/1", LONG, || {
            let _ = started.take().expect("it is called once").send(());
            pending::<Result<&str, ClientError>>()
        });
        filled.await.map(drop)
    });
    runtime.block_on(in_time("it fills the key", has_started)).expect("it has begun");
    drop(runtime);
    block_on(async {
        let client = server.client();
        assert_eq!(client.get(Get::key("a/1")).await.expect("a response").kvs[0].value, "\0filling");
        let cache = client.cache("a/").open().await.expect("opened");
        assert_eq!(fill(&cache, &AtomicUsize::new(7)).await, "7", "the dead caller's lease has expired");

        client.delete(Delete::key("a/1")).await.expect("deleted");
        let cache = client.cache("a/").max_stale(Duration::ZERO).open().await.expect("opened");
        let failed =
            cache.get_or_fill("a/1", LONG, || async { Err::<&str, _>(ClientError::NoEndpoint) }).await;
        assert!(matches!(failed, Err(ClientError::NoEndpoint)));
        let given_up = cache.get_or_fill("a/1", LONG, pending::<Result<&str, ClientError>>);
        timeout(Duration::from_millis(300), given_up).await.expect_err("it waits forever");
        assert_eq!(fill(&cache, &AtomicUsize::new(8)).await, "8");
    });
}

#[test]
fn a_cache_is_loaded_again_from_another_cluster_with_a_higher_revision() {
    let mut server = Server::start();
    let proxy = Proxy::to(&server.endpoint);
    block_on(async {
        put(&server.client(), "a/old", "one").await;
        let cache = proxy.client().cache("a/").max_stale(LONG).open().await.expect("opened");
        proxy.set_reachable(false);
        server.replace(&["--initial-cluster-token=new"]);
        for key in ["a/new", "b", "b", "b"] {
            put(&server.client(), key, "two").await;
        }
        proxy.set_reachable(true);
        eventually("it has the new key", async || text(&cache, "a/new").await).await;
        assert_eq!(text(&cache, "a/old").await, None);
    });
}
