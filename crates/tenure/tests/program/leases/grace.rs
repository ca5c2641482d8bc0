//! Holders that get their lease back in its grace period, and transactions that depend on the state of a lease.

use std::time::Duration;

use tenure_client::{Client, Compare, Get, LeaseId, Put, SessionState, Txn};

use super::grant;
use crate::harness::{Endpoints, Proxy, Server, block_on, eventually, in_time, run_with_input, wait_for};

async fn holds(client: &Client, compare: Compare) -> bool {
    client.txn(Txn::new().when(compare)).await.expect("a transaction").succeeded
}

#[test]
fn keepalive_gets_a_late_lease_back_without_its_locks() {
    let server = Server::start();
    let proxy = Proxy::to(&server.endpoint);
    let id = grant(&server, &["3s", "--grace=1h", "--on=a"]);
    server.done(&["put", "k", "kept", "--lease", &id]);
    let next = grant(&server, &["1h", "--on=a"]);
    grant(&server, &["--parent", &id, "--on=b"]);
    let mut holder = proxy.spawn(&["lease", "keepalive", &id, "--through-grace"]);
    holder.stdout.line();
    proxy.set_reachable(false);
    holder.stderr.wait_for("lost: no renewal was answered in time");
    wait_for("it is late", || server.json(&["lease", "get", &id])["state"] == "late");

    // Renewals can live with this, but it is longer than a quick attempt waits.
    proxy.delay_answers(Duration::from_millis(450));
    proxy.set_reachable(true);
    holder.stderr.wait_for("is back with its keys, but without its locks");
    proxy.delay_answers(Duration::ZERO);
    assert_eq!(server.json(&["lock", "who", "a"])[0]["id"], next);
    assert_eq!(server.fails(&["lock", "who", "b"]).0, 3);
    assert_eq!(server.done(&["get", "k", "--value-only"]), "kept\n");
    let count = holder.stdout.text().lines().count();
    wait_for("the renewals continue", || holder.stdout.text().lines().count() > count + 1);

    proxy.set_reachable(false);
    wait_for("it is lost again", || holder.stderr.text().matches("no renewal was answered").count() == 2);
    server.done(&["lease", "revoke", &id, "--reason=gone for good"]);
    proxy.set_reachable(true);
    assert_eq!(holder.wait().code(), Some(75));
}

#[test]
fn a_recovered_session_has_its_keys_and_can_lock_again() {
    let server = Server::start();
    let proxy = Proxy::to(&server.endpoint);
    block_on(async {
        let client = server.client();
        let options = proxy.client().session("holder").ttl(Duration::from_secs(3)).holder_only();
        let session = options.grace(Duration::from_secs(3600)).open().await.expect("a session");
        let id = session.id();
        let lock = session.lock("a").acquire().await.expect("the lock");
        client.put(Put::new("k", "kept").lease(id)).await.expect("a put");
        proxy.set_reachable(false);
        in_time("the lock is lost", lock.lost()).await;
        eventually("the lease is late", async || !holds(&client, Compare::lease_is_active(id)).await).await;

        proxy.set_reachable(true);
        let recovered = in_time("it is back", session.recover()).await.expect("it has not ended");
        assert!(matches!(session.state(), SessionState::Lost(_)));
        assert!(recovered.id() == id && holds(&client, Compare::lease_is_active(id)).await);
        assert_eq!(client.get(Get::prefix("a/")).await.expect("keys").kvs, []);
        let token = lock.token();
        drop((lock, session));
        let lock = in_time("it has the lock", recovered.lock("a").acquire()).await.expect("the lock");
        assert!(lock.token() > token);
        assert_eq!(client.get(Get::key("k")).await.expect("keys").kvs.len(), 1);

        client.revoke(id).await.expect("a revocation");
        let error = in_time("it gives up", recovered.recover()).await.expect_err("it has ended");
        assert!(error.is_lease_not_found(), "{error}");
    });
}

#[test]
fn a_transaction_can_require_an_active_lease_with_time_left() {
    let server = Server::start();
    let (active, pending) = (grant(&server, &["1h", "--on=a"]), grant(&server, &["1h", "--on=a"]));
    let claim = format!("a/{active}");
    for (id, comparison, expected) in [
        (active.as_str(), r#"> "0""#, 0),
        (&claim, r#"> "30m""#, 0),
        (&active, r#"> "1h""#, 4),
        (&pending, r#"> "0""#, 4),
        ("7", r#"> "0""#, 4),
        (&active, r#"< "1h""#, 2),
        (&active, r#"> "soon""#, 2),
        ("nobody", r#"> "0""#, 2),
    ] {
        let script = format!("left(\"{id}\") {comparison}\n\nput k v\n\n");
        let (code, _, said) = run_with_input(server.command(&["txn"]), &script);
        assert_eq!(code, Some(expected), "{script}: {said}");
    }
    block_on(async {
        let (client, id): (_, LeaseId) = (server.client(), active.parse().expect("an ID"));
        assert!(holds(&client, Compare::lease_has_left(id, Duration::from_secs(60))).await);
        assert!(!holds(&client, Compare::lease_has_left(id, Duration::MAX)).await);
    });
}
