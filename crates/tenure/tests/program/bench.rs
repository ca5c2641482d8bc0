//! The workloads of `tenure bench` for everyday load. The tests check what is counted, not how fast it is.

use std::process::Stdio;

use serde_json::Value;
use tenure_client::{LeaseId, leases::ListRequest};

use crate::harness::{
    Cluster, Endpoints, Process, Server, TENURE, block_on, is_secured, program, skip, succeeds, wait_for,
};

/// Runs a workload, and returns the figures of each server.
#[track_caller]
fn bench(server: &impl Endpoints, line: &str) -> Vec<Value> {
    let arguments: Vec<&str> = ["bench"].into_iter().chain(line.split(' ')).collect();
    let document = server.admin().json(&arguments);
    document["servers"].as_array().expect("a list").iter().map(|server| server["figures"].clone()).collect()
}

fn leases(server: &impl Endpoints) -> Vec<String> {
    server.admin().done(&["lease", "ls", "-o", "name"]).lines().map(str::to_owned).collect()
}

#[test]
fn a_rate_sends_its_requests_to_both_servers() {
    let (ours, theirs) = (Server::start(), Server::start());
    for workload in ["put", "get --keys=10"] {
        let line = format!("{workload} --rate=100 --total=20 --duration=1m --against={}", theirs.endpoints());
        let servers = bench(&ours, &line);
        assert_eq!(servers.len(), 2);
        for figures in servers {
            assert_eq!((figures["ops"].as_f64(), figures["errors"].as_f64()), (Some(20.0), Some(0.0)));
            assert!(figures["throughput_per_s"].as_f64().expect("a number") <= 100.0, "{figures}");
        }
    }
}

#[test]
fn the_password_is_asked_for_once() {
    if !succeeds(&["script", "-qec", "true", "/dev/null"]) {
        return skip("there is no `script`");
    }
    let server = Server::start();
    let line =
        format!("{TENURE} bench put --total=1 --rounds=1 --user=alice --endpoints={}", server.endpoints());
    let mut command = program("script", &["-qec", &line, "/dev/null"]);
    let mut terminal = Process::start(command.stdin(Stdio::piped()));
    // With the second line, a second question fails the test instead of blocking it.
    terminal.write_line("secret\nsecret");
    assert_eq!(terminal.stdout.rest().matches("Password of alice").count(), 1);
}

#[test]
fn renewals_can_open_a_stream_each() {
    let server = Server::start();
    let line = "keepalive --stream-per-renewal --in-flight=2 --leases=5 --total=20 --rounds=1 --duration=1m";
    assert_eq!(bench(&server, line)[0]["ops"], 20.0);
    assert_eq!(leases(&server), [""; 0]);
}

#[test]
fn a_fleet_shows_every_change_and_leaves_nothing_behind() {
    let cluster = Cluster::start(3, &[]);
    let line = "fleet --agents=4 --services=6 --instances=20 --own-instances=2 --used-services=3 --rate=10 --duration=1s";
    let figures = &bench(&cluster, line)[0];
    for (name, expected) in [("agents", 4.0), ("ops", 10.0), ("missed", 0.0), ("lost", 0.0), ("errors", 0.0)]
    {
        assert_eq!(figures[name], expected, "{name} in {figures}");
    }
    assert_eq!(leases(&cluster), [""; 0]);
    assert_eq!(cluster.admin().done(&["get", "/", "--prefix", "-o", "name"]), "");
}

#[test]
fn clients_renew_through_all_members_and_revoke_their_leases() {
    let cluster = Cluster::start(3, &[]);
    let line = "clients --clients=6 --leases-per-client=2 --ttl=9s --duration=3s --stream-per-renewal";
    let figures = &bench(&cluster, line)[0];
    assert_eq!(figures["leases"], 12.0);
    assert!(figures["ops"].as_f64().expect("a number") > 0.0, "{figures}");
    assert_eq!(leases(&cluster), [""; 0]);
}

#[test]
fn clients_count_a_lease_that_is_gone_as_lost() {
    let server = Server::start();
    let line = "bench clients --clients=3 --ttl=4s --duration=12s --goal=lost<=0";
    let mut bench = server.admin().spawn(&line.split(' ').collect::<Vec<_>>());
    let lease = wait_for("a lease is granted", || leases(&server).pop());
    server.admin().done(&["lease", "revoke", &lease]);
    bench.stdout.wait_for("MISSED");
    assert_eq!(bench.wait().code(), Some(1));
}

#[test]
fn clients_can_renew_with_http_requests() {
    let server = Server::start_open(&[]);
    let address = server.endpoint.trim_start_matches("http://");
    for more in ["", " --connection-per-renewal"] {
        let line = format!("bench clients --clients=3 --ttl=9s --duration=3s --http{more}");
        let arguments: Vec<_> = line.split(' ').collect();
        if is_secured() {
            assert!(Server::start().admin().fails(&arguments).1.contains("--http needs"));
            continue;
        }
        let figures = &address.json(&arguments)["servers"][0]["figures"];
        assert!(figures["ops"].as_f64() > Some(0.0) && figures["errors"] == 0.0, "{figures}");
        assert_eq!(leases(&server), [""; 0]);
    }
}

#[test]
fn writes_below_strict_caches_leave_no_stale_reads_and_no_prefix() {
    let server = Server::start();
    let figures = &bench(&server, "cache --caches=3 --duration=300ms")[0];
    assert!(figures["stale"] == 0.0 && figures["read_ns"].as_f64() > Some(0.0), "{figures}");
    assert_eq!(leases(&server), [""; 0]);
    assert_eq!(server.admin().done(&["cache", "ls", "-o", "name"]), "");
    assert_eq!(server.admin().json(&["get", "--prefix", "", "--count-only"])["count"], 0);
}

#[test]
fn only_the_first_server_gets_requests_from_the_library() {
    let (ours, theirs) = (Server::start(), Server::start());
    for workload in ["put", "txn", "get --keys=10", "lock"] {
        let line = format!(
            "{workload} --library --total=20 --rounds=1 --duration=1m --against={}",
            theirs.endpoints()
        );
        for figures in bench(&ours, &line) {
            assert!(figures["ops"] == 20.0 && figures["errors"] == 0.0, "{workload}: {figures}");
        }
    }
    for (server, had_sessions) in [(&ours, true), (&theirs, false)] {
        assert_eq!(leases(server), [""; 0]);
        let ended = server.admin().json(&["lease", "ls", "--ended"]).to_string();
        assert_eq!(ended.contains(r#""holder":"tenure-bench""#), had_sessions, "{ended}");
    }
}

#[test]
fn clients_can_renew_through_the_library_or_in_a_pipeline() {
    let server = Server::start();
    for flag in ["--library", "--pipeline"] {
        let line = format!("clients --clients=3 --leases-per-client=3 --ttl=6s --duration=3s {flag}");
        let figures = &bench(&server, &line)[0];
        assert!(figures["ops"].as_f64() > Some(0.0) && figures["errors"] == 0.0, "{figures}");
        assert_eq!(leases(&server), [""; 0]);
    }
}

#[test]
fn failover_accounts_for_each_lease() {
    let server = Server::start();
    let line = "bench failover --leases=25 --batch=10 --ttl=6s --duration=4s -o=json";
    let mut bench = server.admin().spawn(&line.split(' ').collect::<Vec<_>>());
    let lease = wait_for("a lease is granted", || {
        let request = ListRequest::default();
        let page = block_on(async { server.admin().client().list_leases(request).await }).expect("a page");
        // The lease of the bystander has another TTL.
        page.leases.iter().find(|lease| lease.ttl_ms == 6000).map(|lease| LeaseId(lease.id))
    });
    server.admin().done(&["lease", "revoke", &lease.to_string()]);
    let document: Value = serde_json::from_str(&bench.stdout.rest()).expect("JSON");
    let figure = |name: &str| document["servers"][0]["figures"][name].as_f64().expect(name);
    assert_eq!(figure("lost") + figure("early"), 1.0, "{document}");
    assert_eq!(figure("lost") + figure("ended"), 25.0, "{document}");
    assert_eq!(bench.wait().code(), Some(1));
    assert_eq!(leases(&server), [""; 0]);
}
