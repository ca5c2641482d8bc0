//! Tests of the Rust client that cannot run against etcd: a restart on the same socket file, and the server's limit of streams.

use std::time::Duration;

use tenure_client::{Client, Options, Put, Watch};
use tokio::{task::JoinSet, time::timeout};

use super::open;
use crate::harness::{Endpoints, Server, ServerProcess, WAIT_TIMEOUT, block_on, in_time};

#[test]
fn a_cache_answers_while_the_server_is_down_and_follows_it_again_afterwards() {
    let dir = tempfile::tempdir().expect("a directory");
    // Unlike a port, a socket file is still free after a restart.
    let socket = dir.path().join("socket");
    let start = || {
        let listen = format!("--listen-client-urls=unix://{}", socket.display());
        let mut server = ServerProcess::spawn(&dir.path().join("data"), &[&listen]);
        server.must_serve();
        server
    };
    let server = start();
    block_on(async {
        let connect = || {
            let options = Options { request_timeout: WAIT_TIMEOUT, ..Options::default() };
            Client::new([format!("unix:{}", socket.display())], options).expect("an endpoint")
        };
        let client = connect();
        client.put(Put::new("a", "old")).await.expect("put");
        let cache = client.cache("a").max_stale(Duration::from_secs(3600)).open().await.expect("opened");
        server.kill();
        let answer = cache.get("a").await.expect("an answer");
        assert_eq!(answer.value.expect("it is there").value, "old");

        let _server = start();
        let other = connect();
        other.put(Put::new("a", "newer")).await.expect("put");
        let revision =
            other.put(Put::new("a", "new")).await.expect("put").header.expect("it has one").revision;
        // If this is faster than the watch, the cache must read all keys again.
        other.compact(revision, false).await.expect("compacted");
        timeout(WAIT_TIMEOUT, cache.changed(revision - 1)).await.expect("it hears of the change");
        assert_eq!(cache.get("a").await.expect("an answer").value.expect("it is there").value, "new");
    });
}

#[test]
fn locks_and_sessions_do_not_use_up_the_streams_of_a_connection() {
    let server = Server::start_with(&["--max-concurrent-streams=100"]);
    block_on(async {
        let client = server.client();
        let (mut renewals, mut watchers) = (Vec::new(), Vec::new());
        let (holder, waiter) = (open(&client).await, open(&client).await);
        let (mut held, mut waiting) = (Vec::new(), JoinSet::new());
        for number in 0..120 {
            let name = format!("a/{number}");
            held.push(holder.lock(name.clone()).acquire().await.expect("it is free"));
            waiting.spawn(waiter.lock(name.clone()).acquire());
            watchers.push(client.watch(Watch::key(name)).await.expect("a watch"));
            let mut stream = client.renewals();
            stream.renew(&[holder.id()], None).await.expect("renewed");
            renewals.push(stream);
        }
        for lock in held {
            lock.release().await.expect("released");
        }
        for lock in in_time("all have their locks", waiting.join_all()).await {
            drop(lock.expect("a lock"));
        }
    });
}
