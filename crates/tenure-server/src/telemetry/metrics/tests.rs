//! Tests of the metrics' names, because dashboards and alerts depend on them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use tenure_replica::effect::{Failure, LATENESS_BOUNDS_MS, Status};
use tenure_state::ids::MemberId;
use tenure_state::refusal::Refusal;

use super::grpc::METHODS;
use super::*;
use crate::config::{Asked, Config};
use crate::tls::Tls;

/// All metrics of etcd 3.7.3 except those of the Go runtime: name, type, and if Tenure does not have it, "-" and the reason.
const ETCD_FAMILIES: &str = include_str!("etcd_families.txt");

fn scrape(metrics: &Metrics) -> String {
    scrape_with(metrics, &[])
}

fn scrape_with(metrics: &Metrics, expiries: &[Expiry]) -> String {
    let mut status = Status { leader: 1, is_leader: true, ..Status::default() };
    status.counters.promotions_refused = vec![
        (Failure::LearnerNotReady, 3),
        (Failure::Refused(Refusal::MemberNotFound), 1),
        (Failure::Refused(Refusal::NotALearner), 1),
    ];
    status.entry_formats = vec![(MemberId(0xabc), 2), (MemberId(1), 1)];
    status.counters.lateness.observe(&LATENESS_BOUNDS_MS, 3);
    metrics.render(Some(&status), expiries)
}

/// Has at least one sample of each metric that would otherwise be empty.
fn touched() -> Metrics {
    let metrics = Metrics::new(MemberId(0xabc), 1 << 31, false);
    metrics.healthcheck.with_label_values(&["livez", "serializable_read"]).set(1.0);
    metrics.healthchecks.with_label_values(&["livez", "serializable_read", "success"]).inc();
    metrics.grpc.started(0, Some(b"3.7.3"));
    touch_peers(&metrics);
    metrics
}

fn touch_peers(metrics: &Metrics) {
    metrics.peers.connected(MemberId(0xabc), MemberId(0xdef));
    metrics.peers.lost(MemberId(0xabc), MemberId(0xdef));
    metrics.peers.sent_bytes.with_label_values(&["def"]).inc();
    metrics.peers.received_bytes.with_label_values(&["def"]).inc();
    metrics.peers.sent_failures.with_label_values(&["def"]).inc();
    metrics.peers.received_failures.with_label_values(&["def"]).inc();
    metrics.peers.queue_bytes.with_label_values(&["def"]).inc();
    metrics.peers.queue_full.with_label_values(&["def"]).inc();
    metrics.peers.round_trip_time.with_label_values(&["def"]).observe(0.00015);
    metrics.peers.sends_snapshot(MemberId(0xdef));
    metrics.peers.receives_snapshot(MemberId(0xdef));
    for ok in [true, false] {
        metrics.peers.snapshot_sent(MemberId(0xdef), Duration::from_millis(150), ok);
        metrics.peers.snapshot_received(MemberId(0xdef), Duration::from_millis(150), ok);
    }
    metrics.stream_failures.received("watch", &tonic::Status::internal("it cannot be decoded"));
    metrics.stream_failures.received("watch", &tonic::Status::cancelled("the client is gone"));
}

#[test]
fn nothing_is_said_of_a_member_that_is_gone() {
    let metrics = touched();
    assert!(scrape(&metrics).contains("\"def\""));
    metrics.peers.forget(MemberId(0xabc), MemberId(0xdef));
    assert!(!scrape(&metrics).contains("\"def\""));
}

fn types(scraped: &str) -> BTreeMap<&str, &str> {
    scraped.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' ')).collect()
}

#[test]
#[cfg_attr(feature = "portable", ignore = "only Linux has the metrics of the network")]
fn every_family_of_etcd_is_there_with_its_type_or_left_out_with_a_reason() {
    let metrics = touched();
    let scraped = scrape(&metrics);
    let present = types(&scraped);
    for line in ETCD_FAMILIES.lines().filter(|line| !line.starts_with('#')) {
        let mut words = line.splitn(4, ' ');
        let name = words.next().expect("a name");
        let kind = words.next().expect("a type");
        match words.next() {
            None => assert_eq!(present.get(name), Some(&kind), "{name}"),
            Some(mark) => {
                assert_eq!(mark, "-", "{line}");
                assert!(
                    words.next().is_some_and(|why| !why.is_empty()),
                    "{name} is left out without a reason"
                );
                assert!(
                    !present.contains_key(name),
                    "{name} is there, but the list says that it is left out"
                );
            }
        }
    }
}

/// Rows of a table in docs/reference/metrics.md. Metrics with the same meaning share a row.
fn rows<'a>(metrics: impl Iterator<Item = (&'a str, String)>) -> String {
    let mut rows: Vec<(String, String)> = Vec::new();
    for (name, meaning) in metrics {
        match rows.iter_mut().find(|row| row.1 == meaning) {
            Some((names, _)) => names.push_str(&format!(", `{name}`")),
            None => rows.push((format!("`{name}`"), meaning)),
        }
    }
    rows.iter().map(|(names, meaning)| format!("| {names} | {meaning} |\n")).collect()
}

/// Compares a file with the text that was generated for it. With `TENURE_WRITE_DOCS=1`, updates the file instead.
fn assert_up_to_date(path: &str, expected: &str) {
    if std::env::var_os("TENURE_WRITE_DOCS").is_some() {
        std::fs::write(path, expected).expect("the file can be written");
    } else {
        let found = std::fs::read_to_string(path).expect("the file is there");
        assert!(found == expected, "{path} is out of date: run the tests with TENURE_WRITE_DOCS=1");
    }
}

/// The tables of docs/reference/metrics.md are generated from the help texts of the metrics. For etcd's metrics, the page has the names,
/// and links to their help texts in `etcd_help.golden`.
#[test]
#[cfg_attr(feature = "portable", ignore = "only Linux has the metrics of the network")]
fn every_family_is_documented() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/metrics.md");
    let metrics = Metrics::new(MemberId(1), 1, true);
    metrics.healthcheck.with_label_values(&["livez", "serializable_read"]).set(1.0);
    metrics.healthchecks.with_label_values(&["livez", "serializable_read", "success"]).inc();
    metrics.grpc.started(0, None);
    touch_peers(&metrics);
    let flags = ["--auto-tls", "--listen-client-urls=https://127.0.0.1:0"].map(str::to_owned);
    let Ok(Asked::Serve(config, _)) = Config::read(flags, []) else { panic!("flags") };
    let tls = Tls::new(&config.tls.expect("TLS")).expect("a certificate");
    let scraped = scrape_with(&metrics, &tls.expiries());
    let help: BTreeMap<&str, &str> =
        scraped.lines().filter_map(|line| line.strip_prefix("# HELP ")?.split_once(' ')).collect();
    let types = types(&scraped);
    let own = types.iter().filter(|(name, _)| name.starts_with("tenure_"));
    let own = rows(own.map(|(name, kind)| (*name, format!("{kind} | {}", help[name]))));
    let etcd: Vec<&str> = types.keys().copied().filter(|name| !name.starts_with("tenure_")).collect();
    let etcd_help = rows(etcd.iter().map(|name| (*name, help[name].to_string())));
    assert_up_to_date(
        concat!(env!("CARGO_MANIFEST_DIR"), "/src/telemetry/metrics/etcd_help.golden"),
        &etcd_help,
    );
    let left_out = ETCD_FAMILIES.lines().filter(|line| !line.starts_with('#'));
    let left_out = rows(left_out.filter_map(|line| {
        let (family, why) = line.split_once(" - ")?;
        Some((family.split_once(' ')?.0, why.to_string()))
    }));
    let mut expected = std::fs::read_to_string(path).expect("the page is there");
    for (name, table) in [
        ("own", format!("| metric | type | meaning |\n|---|---|---|\n{own}")),
        ("etcd", format!("```\n{}\n```\n", etcd.join("\n"))),
        ("missing", format!("| metric | reason |\n|---|---|\n{left_out}")),
    ] {
        let begin = format!("<!-- begin: {name} -->\n");
        let end = format!("<!-- end: {name} -->");
        let from = expected.find(&begin).expect("the page marks where its tables begin") + begin.len();
        let to = expected.find(&end).expect("the page marks where its tables end");
        expected.replace_range(from..to, &table);
    }
    assert_up_to_date(path, &expected);
}

#[test]
fn no_family_comes_twice_and_each_sample_belongs_to_one() {
    let scraped = scrape(&touched());
    let names: Vec<_> = scraped.lines().filter_map(|line| line.strip_prefix("# TYPE ")).collect();
    assert_eq!(names.len(), names.iter().collect::<BTreeSet<_>>().len(), "a family came twice");
    for line in scraped.lines().filter(|line| !line.starts_with('#')) {
        let (sample, value) = line.rsplit_once(' ').expect("a sample has a value");
        value.parse::<f64>().unwrap_or_else(|_| panic!("{line}"));
        assert!(sample.starts_with(|c: char| c.is_ascii_alphabetic()), "{line}");
    }
}

/// Scripts search the whole page for texts such as `etcd_server_has_leader 1`.
#[test]
fn no_description_looks_like_a_sample() {
    let scraped = scrape(&touched());
    let types = types(&scraped);
    for help in scraped.lines().filter_map(|line| line.strip_prefix("# HELP ")) {
        let words: Vec<_> = help.split(' ').collect();
        for pair in words.windows(2).filter(|pair| types.contains_key(pair[0])) {
            let is_number =
                pair[1].starts_with(|first: char| first.is_ascii_digit() || "+-.".contains(first));
            assert!(!is_number, "{help}");
        }
    }
}

#[test]
fn a_replica_that_does_not_answer_leaves_the_rest() {
    let scraped = Metrics::new(MemberId(1), 1, false).render(None, &[]);
    assert!(scraped.contains("tenure_replica_answers 0\n"));
    assert!(scraped.contains("# TYPE etcd_disk_wal_fsync_duration_seconds histogram"));
    assert!(!scraped.contains("etcd_server_has_leader"));
}

#[test]
fn lateness_becomes_a_histogram_in_seconds() {
    let scraped = scrape(&touched());
    assert!(scraped.contains("tenure_lease_lateness_seconds_bucket{le=\"0.002\"} 0\n"), "{scraped}");
    assert!(scraped.contains("tenure_lease_lateness_seconds_bucket{le=\"0.005\"} 1\n"));
    assert!(scraped.contains("tenure_lease_lateness_seconds_bucket{le=\"+Inf\"} 1\n"));
    assert!(scraped.contains("tenure_lease_lateness_seconds_sum 0.003\n"));
}

#[test]
fn labels_of_etcd() {
    let scraped = scrape(&touched());
    for sample in [
        "etcd_server_version{server_version=\"3.7.3\"} 1",
        "etcd_cluster_version{cluster_version=\"3.7\"} 1",
        "etcd_server_id{server_id=\"abc\"} 1",
        "etcd_server_learner_promote_failures{Reason=\"etcdserver: can only promote a learner member which is in sync with leader\"} 3",
        "etcd_server_learner_promote_failures{Reason=\"membership: ID not found\"} 1",
        "etcd_server_learner_promote_failures{Reason=\"membership: can only promote a learner member\"} 1",
        "etcd_network_server_stream_failures_total{API=\"watch\",Type=\"receive\"} 1",
        "etcd_network_snapshot_send_inflights_total{To=\"def\"} 0",
        "etcd_network_snapshot_receive_total_duration_seconds_bucket{From=\"def\",le=\"0.2\"} 1",
        "etcd_network_peer_round_trip_time_seconds_bucket{To=\"def\",le=\"0.0001\"} 0",
        "etcd_network_peer_round_trip_time_seconds_bucket{To=\"def\",le=\"3.2768\"} 1",
        "tenure_entry_format{Member=\"abc\"} 2",
        "etcd_server_client_requests_total{client_api_version=\"3.7.3\",type=\"unary\"} 1",
        "grpc_server_started_total{grpc_method=\"Range\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"} 1",
    ] {
        assert!(scraped.contains(&format!("{sample}\n")), "{sample}");
    }
}

#[test]
fn the_table_of_methods_is_the_schema() {
    let schema = include_str!("../../../../tenure-proto/tests/schema.golden");
    let table: BTreeSet<(&str, &str)> = METHODS
        .iter()
        .map(|(path, kind)| {
            let kind = match kind {
                grpc::Kind::Unary => "unary",
                grpc::Kind::ServerStream => "server",
                grpc::Kind::BidiStream => "both",
            };
            (*path, kind)
        })
        .collect();
    let golden: BTreeSet<(&str, &str)> = schema
        .lines()
        .filter_map(|line| line.strip_prefix("rpc "))
        .filter_map(|line| line.split_once(' '))
        // The calls on these streams are counted instead.
        .filter(|(path, _)| !["/tenure.v1.Calls/Multiplex", "/tenure.v1.Transactions/Run"].contains(path))
        .map(|(path, messages)| match messages.matches("stream ").count() {
            0 => (path, "unary"),
            1 => (path, "server"),
            _ => (path, "both"),
        })
        .collect();
    assert_eq!(table, golden);
}

#[test]
fn a_client_cannot_grow_the_metrics_by_inventing_versions() {
    let metrics = Metrics::new(MemberId(1), 1, false);
    metrics.grpc.started(0, Some(b"quote\" and {brace}"));
    metrics.grpc.started(0, Some(&[b'9'; 1000]));
    metrics.grpc.started(0, None);
    for version in 0..1000 {
        metrics.grpc.started(6, Some(format!("3.7.{version}").as_bytes()));
    }
    metrics.grpc.started(0, Some(b"3.7.0"));
    let scraped = scrape(&metrics);
    let samples: Vec<_> =
        scraped.lines().filter(|line| line.starts_with("etcd_server_client_requests_total{")).collect();
    assert!(samples.len() <= 20, "{samples:#?}");
    let unknown = "etcd_server_client_requests_total{client_api_version=\"unknown\",type=\"unary\"} 1";
    let other = "etcd_server_client_requests_total{client_api_version=\"other\",type=\"stream\"} 985";
    let known = "etcd_server_client_requests_total{client_api_version=\"3.7.0\",type=\"unary\"} 1";
    for sample in [unknown, other, known] {
        assert!(samples.contains(&sample), "{sample} not in {samples:#?}");
    }
}

#[test]
fn counting_a_call_is_cheap() {
    let metrics = Metrics::new(MemberId(1), 1, false);
    let calls = 100_000;
    // Unlike elapsed time, CPU time does not grow if the machine is busy.
    let cpu_time = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).expect("it is not negative");
    let start = cpu_time();
    for _ in 0..calls {
        let method = metrics.grpc.find("/etcdserverpb.Lease/LeaseGrant").expect("a method");
        metrics.grpc.started(method, Some(b"3.7.3"));
        metrics.grpc.received(method, 1, 20);
        metrics.grpc.sent(method, 1, 20);
        metrics.grpc.handled(method, 0, Duration::from_micros(100), false);
    }
    let each = (cpu_time() - start) / calls;
    // Far more than it takes without optimization. A lock or an allocation would exceed it.
    assert!(each < Duration::from_micros(20), "{each:?} a call");
}
