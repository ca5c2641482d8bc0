//! Renewals and watches continue through blocked output and compactions.

use std::{
    io::{self, Write},
    os::{fd::OwnedFd, unix::net::UnixStream},
    process::Stdio,
};

use tenure_client::{LeaseId, leases::ListRequest};

use super::grant;
use crate::harness::{Endpoints, Process, Proxy, Server, TENURE, block_on, eventually, wait_for};

#[test]
fn keepalive_renews_and_exits_while_its_output_is_blocked() {
    let (_unread, mut output) = UnixStream::pair().expect("a socket");
    output.set_nonblocking(true).expect("a mode");
    while !output.write(b"full").is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {}
    output.set_nonblocking(false).expect("a mode");
    let server = Server::start();
    let id = grant(&server, &["8s"]);
    let mut command = server.command(&["lease", "keepalive", &id]);
    let mut keepalive =
        Process::start_redirected(command.stdout(OwnedFd::from(output)).stderr(Stdio::piped()));
    let request =
        ListRequest { ids: vec![id.parse::<LeaseId>().expect("an ID").0], ..ListRequest::default() };
    let (client, mut before, mut renewals) = (server.client(), u64::MAX, 0);
    block_on(eventually("the lease is renewed twice", async || {
        let lease =
            client.list_leases(request.clone()).await.expect("a list").leases.pop().expect("it lives");
        renewals += u32::from(lease.remaining_ms > before);
        before = lease.remaining_ms;
        renewals == 2
    }));
    server.done(&["lease", "revoke", &id]);
    keepalive.stderr.wait_for("lost");
    assert_eq!(keepalive.wait().code(), Some(75));
}

#[test]
fn a_watch_without_events_resumes_after_a_compaction() {
    let server = Server::start();
    server.allow_keys("quiet");
    let proxy = Proxy::to(&server.endpoint);
    server.done(&["put", "quiet", "old"]);
    let watch = proxy.spawn(&["watch", "quiet", "--rev=1"]);
    watch.stdout.wait_for("quiet = old");
    for _ in 0..3 {
        server.done(&["put", "k", "v"]);
    }
    server.done(&["compact", "5"]);
    for _ in 0..3 {
        let before = proxy.answered_bytes();
        wait_for("the watch gets a heartbeat", || proxy.answered_bytes() > before);
    }
    proxy.cut();
    watch.stderr.wait_for("reconnected");
    server.done(&["put", "quiet", "new"]);
    watch.stdout.wait_for("quiet = new");
}

#[test]
fn keepalive_changes_or_adapts_the_ttl() {
    let server = Server::start();
    let id = grant(&server, &["1h"]);
    let ttl_ms = || server.json(&["lease", "get", &id])["ttl_ms"].as_u64().expect("a number");
    let renewed = server.done(&["lease", "keepalive", &id, "--once", "--ttl=2h"]);
    assert_eq!((renewed, ttl_ms()), (format!("lease {id} kept alive, 2h left\n"), 7_200_000));
    assert!(server.fails(&["lease", "keepalive", &id, "--once", "--ttl=99ms"]).1.contains("100"));
    assert_eq!(server.fails(&["lease", "keepalive", "7", "--once", "--ttl=1m"]).0, 3);

    let _holder = server.spawn(&["lease", "keepalive", &id, "--ttl=3s", "--adapt=1m..2m"]);
    wait_for("the TTL is within its limits", || ttl_ms() == 60_000);

    let show = format!("{TENURE} --endpoints {} lease get $TENURE_LEASE -o json", server.endpoint);
    let shown = server.done(&["lock", "run", "a", "--adapt=1m..2m", "--", "sh", "-c", &show]);
    assert_eq!(shown.parse::<serde_json::Value>().expect("JSON")["ttl_ms"], 60_000);
}
