//! Leases that only their holder or its user can renew, in all commands that grant them.

use serde_json::Value;

use super::grant;
use crate::harness::{Endpoints, Server, Signal, TENURE, is_secured, run, wait_for};

const SECRET: &str = "--secret=sixteen-bytes-or-more";

/// The commands that hold a lease until they get a signal.
const HOLDERS: [&[&str]; 3] =
    [&["lock", "run", "a"], &["elect", "b", "me"], &["service", "register", "web", "--address=127.0.0.1"]];

/// Starts each of these commands, checks its lease, and stops it.
fn check_holders(holder: &impl Endpoints, flag: &str, check: impl Fn(&Value, &str)) {
    for command in HOLDERS {
        let rest: &[&str] = if command[0] == "lock" { &["--", "sleep", "1000"] } else { &[] };
        let mut process = holder.spawn(&[command, &[flag], rest].concat());
        let lease = wait_for("its lease has a key", || {
            Some(holder.json(&["lease", "ls"])[0].clone()).filter(|lease| lease["key_count"] == 1)
        });
        let id = lease["id"].as_str().expect("an ID");
        check(&lease, id);
        process.signal(Signal::TERM);
        process.wait();
        assert_eq!(holder.json(&["lease", "explain", id])["released"], true, "{command:?}");
    }
}

#[test]
fn renewals_need_the_secret_but_revocations_do_not() {
    let server = Server::start();
    let granted = server.json(&["lease", "grant", "1h", "--holder-only"]);
    let (id, secret) =
        (granted["id"].as_str().expect("an ID"), granted["secret"].as_str().expect("a secret"));
    for more in [&[][..], &[SECRET], &["--ttl=2h"]] {
        let (_, said) = server.fails(&[&["lease", "keepalive", "--once", id], more].concat());
        assert!(said.contains("permission denied") && said.contains("TENURE_LEASE_SECRET"), "{said}");
    }
    let mut renewal = server.command(&["lease", "keepalive", "--once", id]);
    assert_eq!(
        run(renewal.env("TENURE_LEASE_SECRET", secret)).1,
        format!("lease {id} kept alive, 1h left\n")
    );
    for command in [&["lease", "ls"][..], &["lease", "get", id], &["lease", "explain", id]] {
        let shown = server.json(command).to_string();
        assert!(shown.contains(r#""holder_only":true"#) && !shown.contains(secret), "{shown}");
    }
    server.done(&["lease", "revoke", id, "--release"]);
    assert_eq!(server.json(&["lease", "explain", id])["released"], false, "the secret was missing");

    let id = grant(&server, &["8s", "--holder-only", SECRET]);
    let holder = server.spawn(&["lease", "keepalive", &id, SECRET]);
    for _ in 0..3 {
        assert!(holder.stdout.line().contains("kept alive"));
    }
    assert_eq!(server.done(&["lease", "revoke", &id, "--release", SECRET]), format!("lease {id} released\n"));
    holder.stderr.wait_for("it was released by its holder");
}

#[test]
fn a_lease_whose_secret_would_be_useless_is_not_granted() {
    let (server, older) = (Server::start(), Server::start_open(&["--announce-oldest-format"]));
    for (server, flag, why) in [
        (&server, "--output=name", "would not print the secret"),
        (&server, "--secret=short", "16"),
        (&older, SECRET, "older version"),
    ] {
        let (_, said) = server.fails(&["lease", "grant", "1h", "--holder-only", flag]);
        assert!(said.contains(why), "{said}");
        assert_eq!(server.done(&["lease", "ls", "-o", "name"]), "");
    }
    assert!(older.fails(&["lock", "run", "a", "--holder-only", "--", "true"]).1.contains("older version"));
}

#[test]
fn others_cannot_renew_the_leases_of_locks_elections_and_services() {
    let server = Server::start();
    check_holders(&server, "--holder-only", |lease, id| {
        assert_eq!(lease["holder_only"], true);
        assert!(server.fails(&["lease", "keepalive", "--once", id]).1.contains("permission denied"));
    });
}

#[test]
fn a_holder_only_service_outlives_its_ttl() {
    let server = Server::start();
    let _holder = server.spawn(&[HOLDERS[2], &["--holder-only", "--ttl=3s"]].concat());
    let mut least = u64::MAX;
    wait_for("its lease is renewed", || {
        let left = server.json(&["lease", "ls"])[0]["left_ms"].as_u64()?;
        least = least.min(left);
        (left > least + 300).then_some(())
    });
}

#[test]
fn a_nested_command_inherits_the_secret() {
    let server = Server::start();
    let nested = |inner: &str| {
        let script = format!("T='{TENURE} --endpoints {}'; {inner}", server.endpoint);
        server.run(&["lock", "run", "a", "--holder-only", "--", "sh", "-c", &script])
    };
    let (code, _, said) = nested("$T lock run b --holder-only -- $T lock run a -- $T lock run b -- true");
    assert_eq!((code, said.matches("re-entered").count()), (Some(0), 2), "{said}");
    let (code, _, said) = nested("unset TENURE_LEASE_SECRET; $T lock run a -- true");
    assert!(code == Some(1) && said.contains("TENURE_LEASE_SECRET"), "{said}");
}

#[test]
fn options_and_secrets_without_an_effect_are_reported() {
    let server = Server::start();
    assert!(server.fails(&["lease", "grant", "1h", SECRET]).1.contains("--secret needs --holder-only"));
    let inner = [TENURE, "--endpoints", &server.endpoint, "lock", "run", "a", "--holder-only", "--", "true"];
    let mut outer = server.command(&[&["lock", "run", "a", "--"], &inner[..]].concat());
    let (code, _, said) = run(outer.env("TENURE_LEASE_SECRET", "short"));
    assert_eq!(code, Some(0), "{said}");
    assert!(
        said.contains("TENURE_LEASE_SECRET is ignored") && said.contains("--holder-only has no effect"),
        "{said}"
    );
}

#[test]
fn reserved_holders_need_authentication() {
    let server = Server::start_with(&["--bcrypt-cost=4"]);
    for command in HOLDERS.iter().filter(|_| !is_secured()) {
        let (code, said) = server.fails(&[command, &["--reserved", "--", "true"][..]].concat());
        assert!(code == 4 && said.contains("only while authentication is enabled"), "{command:?}: {said}");
    }
    server.add_users(&[""]);
    check_holders(&server.user("root"), "--reserved", |lease, id| {
        assert_eq!(lease["reserved_for"], "root");
        assert!(server.user("ann").fails(&["lease", "revoke", id]).1.contains("permission denied"));
    });
}
