//! Waiters and observers during outages, and while the store is full.

use std::time::Duration;

use tenure_client::{LockError, Options};

use crate::harness::{
    Endpoints, Proxy, SMALL_QUOTA, Server, WAIT_TIMEOUT, block_on, eventually, fill_store, free_store,
    in_time,
};
use crate::locks::{open, queued};

#[test]
fn a_wait_covers_an_outage_at_the_start() {
    let mut server = Server::start();
    server.kill();
    assert_eq!(server.fails(&["lock", "run", "a", "--", "true"]).0, 69);
    let (code, said) = server.fails(&["lock", "run", "a", "--wait", "1s", "--", "true"]);
    assert!(code == 124 && said.contains("waited 1s for a: "), "{said}");
    let mut waiter = server.spawn(&["elect", "a", "me", "--wait", "10m", "--", "true"]);
    waiter.stderr.wait_for("trying again");
    server.restart();
    assert!(waiter.wait().success());
}

#[test]
fn a_wait_covers_an_outage_that_is_longer_than_the_ttl() {
    let mut server = Server::start();
    let holder = server.done(&["lease", "grant", "10m", "--on", "a", "-o", "name"]);
    let mut waiter = server.spawn(&["lock", "run", "a", "--ttl", "5s", "--wait", "10m", "--", "true"]);
    waiter.stderr.wait_for("waiting for a");
    server.kill();
    waiter.stderr.wait_for("trying again");
    server.restart();
    server.done(&["lease", "revoke", holder.trim()]);
    assert!(waiter.wait().success());
}

#[test]
fn a_command_waits_until_the_store_has_room() {
    let server = Server::start_with(&[SMALL_QUOTA]);
    fill_store(&server);
    let mut waiter = server.spawn(&["lock", "run", "a", "--", "true"]);
    waiter.stderr.wait_for("space exceeded");
    free_store(&server);
    assert!(waiter.wait().success());
}

#[test]
fn permits_pass_on_while_the_store_is_full_and_new_requests_wait() {
    let server = Server::start_with(&[SMALL_QUOTA]);
    block_on(async {
        let client = server.client();
        // Nothing is renewed while this thread fills the store.
        let options = client.session("tester").ttl(10 * WAIT_TIMEOUT);
        let late = options.clone().open().await.expect("a session").lock("b");
        let mut requests = Vec::new();
        for count in 1..=5 {
            let session = options.clone().open().await.expect("a session");
            requests.push(tokio::spawn(session.lock("a").permits(2).acquire()));
            queued(&client, count).await;
        }
        fill_store(&server);
        // The third one keeps its permit, so the fourth one gets that of the second.
        for at in [0, 0, 1, 1] {
            drop(in_time("it has a permit", requests.remove(at)).await.expect("no panic").expect("a permit"));
        }
        let long_waiter = tokio::spawn(late.clone().wait(10 * WAIT_TIMEOUT).acquire());
        assert!(matches!(late.wait(Duration::from_secs(1)).acquire().await, Err(LockError::TimedOut(_))));
        free_store(&server);
        drop(in_time("there is room", long_waiter).await.expect("no panic").expect("the lock"));
    });
}

#[test]
fn an_observer_continues_after_an_outage_and_a_compaction() {
    let server = Server::start();
    let proxy = Proxy::to(&server.endpoint);
    block_on(async {
        let options = Options { request_timeout: Duration::from_secs(3), ..Default::default() };
        let mut observer = proxy.client_with(options).observe("a");
        eventually("it reports", async || observer.next().await).await;
        proxy.set_reachable(false);
        let during = tokio::time::timeout(Duration::from_secs(4), observer.next()).await;
        assert!(during.is_err(), "{during:?}");
        let client = server.client();
        let leader = open(&client).await.lock("a").acquire().await.expect("it is free");
        leader.set_value("one").await.expect("it leads");
        server.admin().client().compact(leader.token() + 1, true).await.expect("compacted");
        proxy.set_reachable(true);
        let mut next = async || in_time("it reports", observer.next()).await.expect("a report");
        assert_eq!(next().await.expect("a leader").value, "one");
        drop(leader);
        assert_eq!(next().await, None);
    });
}
