//! `lease explain` for leases that ended in different ways.

use tenure_client::{LeaseId, leases::WatchRequest};

use super::{ended, grant, revoker};
use crate::harness::{Cluster, Endpoints, QUICK, Server, block_on};

/// The first line.
fn sentence(explained: &str) -> &str {
    explained.lines().next().unwrap_or_default()
}

/// The events of the timeline without their times.
fn events(explained: &str) -> Vec<&str> {
    let events = explained.lines().skip(3).take_while(|line| !line.is_empty());
    events.map(|line| line.split_once("  ").expect("two columns").1).collect()
}

#[test]
fn explain_distinguishes_a_silent_client_from_a_disconnected_one() {
    let server = Server::start();
    let silent = grant(&server, &["8s", "--holder", "billing@node-5", "--on", "locks/invoices"]);
    let next = grant(&server, &["1m", "--holder", "billing@node-2", "--on", "locks/invoices"]);
    let id: LeaseId = silent.parse().expect("an ID");
    // One runtime, because the connection ends with it.
    let explained = block_on(async {
        let client = server.client();
        let mut renewals = client.renewals();
        renewals.renew(&[id], None).await.expect("renewed");
        let request = WatchRequest { ids: vec![id.0], ..WatchRequest::default() };
        let mut changes = client.watch_leases(request).await.expect("watching");
        while changes.next().await.expect("a change").leases.iter().all(|lease| lease.end.is_none()) {}
        let explained = server.done(&["lease", "explain", &silent]);
        renewals.renew(&[id], None).await.expect("the stream is still open");
        explained
    });
    let name = format!("Lease {silent} of billing@node-5");
    assert_eq!(
        sentence(&explained),
        format!("{name} expired, because its client stopped renewing it, although it was still connected.")
    );
    let events = events(&explained);
    assert_eq!(events[..2], ["granted with a TTL of 8s", "renewed for the last time"], "{explained}");
    assert!(events[2].starts_with("the client's connection from 127.0.0.1:"), "{explained}");
    assert!(events[2].ends_with(" was still open"), "{explained}");
    let passed = format!("locks/invoices passed to lease {next} of billing@node-2");
    assert_eq!(events[3..], ["expired; its key was deleted", &passed], "{explained}");

    let cut = grant(&server, &["8s", "--holder", "billing@node-5"]);
    let mut client = server.spawn(&["lease", "keepalive", &cut]);
    // The second renewal is the first one of the connection that lasts.
    for _ in 0..2 {
        client.stdout.line();
    }
    client.kill();
    ended(&server.endpoint, &cut);
    let explained = server.done(&["lease", "explain", &cut]);
    assert_eq!(
        sentence(&explained),
        format!(
            "Lease {cut} of billing@node-5 expired, because its client disconnected and did not renew it again."
        )
    );
    assert!(explained.contains(" was closed\n") && !explained.contains("Unknown"), "{explained}");
}

#[test]
fn the_end_of_a_parent_and_a_revoke_are_explained() {
    let server = Server::start();
    let parent = grant(&server, &["8s", "--holder", "node-3"]);
    let child = grant(&server, &["1m", "--holder", "worker-1", "--parent", &parent]);
    ended(&server.endpoint, &child);
    let explained = server.done(&["lease", "explain", &child]);
    assert_eq!(
        sentence(&explained),
        format!(
            "Lease {child} of worker-1 ended with its parent: lease {parent} of node-3 expired after its TTL of 8s, \
             because it was never renewed."
        )
    );
    let granted = format!("granted with a TTL of 1m, as a child of lease {parent}");
    assert_eq!(events(&explained), [&granted, "expired"], "{explained}");

    let revoked = grant(&server, &["1m", "--holder", "node-3", "--on", "locks/a"]);
    server.done(&["lease", "revoke", &revoked, "--reason", "node-3 is replaced"]);
    let explained = server.done(&["lease", "explain", &revoked]);
    assert_eq!(
        sentence(&explained),
        format!(
            "Lease {revoked} of node-3 was revoked by {} with the reason \"node-3 is replaced\".",
            revoker()
        )
    );
    let expected = ["granted with a TTL of 1m", "revoked; its key was deleted", "locks/a became free"];
    assert_eq!(events(&explained), expected, "{explained}");
    let json = server.json(&["lease", "explain", &revoked]);
    assert_eq!(json["explanation"], sentence(&explained));
    assert_eq!(json["timeline"][1]["event"], "revoked; its key was deleted");
    assert_eq!(json["lease"]["end"]["cause"], "revoked");
    assert_eq!(server.done(&["lease", "explain", &revoked, "-o", "name"]).trim(), revoked);

    // What is no longer known is named.
    for value in ["1", "2"] {
        server.done(&["put", "k", value]);
    }
    let revision = server.json(&["get", "k"])["header"]["revision"].to_string();
    server.done(&["compact", &revision]);
    let explained = server.done(&["lease", "explain", &revoked]);
    let last = explained.lines().last().unwrap_or_default();
    assert!(
        last.starts_with("Unknown: who held locks/a afterwards (") && last.contains("compacted"),
        "{explained}"
    );

    let (code, why) = server.fails(&["lease", "explain", "7"]);
    assert!(code == 3 && why.contains("lease 0000000000000007 is unknown"), "{why}");
}

#[test]
fn a_lease_that_ends_after_its_leader_was_killed_says_so() {
    let mut cluster = Cluster::start(3, &QUICK);
    let leader = cluster.leader();
    let of_leader = &cluster.members[leader];
    let granted = of_leader.done(&["lease", "grant", "8s", "--holder", "billing@node-5", "-o", "name"]);
    let id = granted.trim();
    of_leader.done(&["lease", "keepalive", "--once", id]);
    cluster.kill(leader);
    let name = cluster.members[leader].name.clone();
    let other = &cluster.members[(leader + 1) % 3];
    ended(&other.endpoint, id);
    let explained = other.done(&["lease", "explain", id]);
    assert_eq!(
        sentence(&explained),
        format!(
            "Lease {id} of billing@node-5 expired, because its client did not renew it after the leader changed."
        )
    );
    let expected =
        ["granted with a TTL of 8s", "renewed for the last time", "a new leader took over", "expired"];
    assert_eq!(events(&explained), expected, "{explained}");
    let unknown = format!("Unknown: whether the client was connected to {name}, which does not answer (");
    assert!(explained.lines().last().is_some_and(|line| line.starts_with(&unknown)), "{explained}");
    assert_eq!(other.run(&["lease", "get", id]).0, Some(3));
}

#[test]
fn a_release_differs_from_a_revocation() {
    let server = Server::start();
    let (released, revoked) = (grant(&server, &["1h"]), grant(&server, &["1h"]));
    let child = grant(&server, &["--parent", &released]);
    server.done(&["lease", "revoke", &released, "--release"]);
    server.done(&["lease", "revoke", &revoked]);
    let explained = server.done(&["lease", "explain", &released]);
    assert!(sentence(&explained).contains(" was released by its holder"), "{explained}");
    assert!(events(&explained).last().is_some_and(|event| event.starts_with("released")), "{explained}");
    for (id, is_released) in [(&released, true), (&revoked, false)] {
        let explained = server.json(&["lease", "explain", id]);
        assert!(
            explained["released"] == is_released && explained["cause"]["kind"] == "revoked",
            "{explained}"
        );
    }
    let explained = server.json(&["lease", "explain", &child]);
    assert!(explained["released"] == false && explained["released_above"] == true, "{explained}");
    assert!(explained["explanation"].to_string().contains(" was released by its holder"), "{explained}");
}

#[test]
fn a_broken_lock_is_explained_and_found_by_its_name() {
    let server = Server::start();
    let mut holder =
        server.spawn(&["lock", "run", "a", "--", "sh", "-c", "echo $TENURE_KEY; exec sleep 1000"]);
    let claim = holder.stdout.line();
    server.done(&["lock", "break", "a", "--reason=it hangs"]);
    assert_eq!(holder.wait().code(), Some(75));
    ended(&server.endpoint, &claim);
    let explained = server.done(&["lease", "explain", &claim]);
    assert!(sentence(&explained).contains(" Before that, its lock a was broken "), "{explained}");
    assert!(sentence(&explained).ends_with(" with the reason \"it hangs\"."), "{explained}");
    assert!(
        events(&explained)[1].starts_with("a was broken") && !explained.contains("no reason"),
        "{explained}"
    );
    let listed = server.done(&["lease", "ls", "--ended", "--on=a"]);
    assert!(listed.contains(&claim[2..]) && listed.contains("a (broken)"), "{listed}");
}
