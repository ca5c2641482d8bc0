//! Problems appear in the report, the agent's route and its metrics, and disappear by themselves.

mod jobs;

use std::{ops::Range, time::Duration};

use serde_json::{Value, json};
use tenure_client::{
    KeyRange, LeaseId, Put,
    leases::{KeyValue, NewLease},
};
use tenure_reports::problems;
use tenure_testkit::{SMALL_QUOTA, TestAgent, TestCluster, simulate};
use tokio::time::{Instant, sleep};

const HOUR_MS: u64 = 3_600_000;

struct Watched {
    cluster: TestCluster,
    agent: TestAgent,
}

impl Watched {
    async fn start(size: usize) -> Watched {
        Watched::of(TestCluster::start(size).await).await
    }

    async fn of(cluster: TestCluster) -> Watched {
        Watched { agent: cluster.agent("agent").await, cluster }
    }

    async fn route(&self) -> Value {
        self.agent.get("/api/v1/problems").await.json()
    }

    /// After this time, the command and the route must have checked everything, and list these kinds and names.
    async fn expect(&self, after_s: u64, expected: &[&str]) -> Value {
        sleep(Duration::from_secs(after_s)).await;
        let of_route = self.route().await;
        for report in [&of_route, &json!(problems::read(&self.cluster.admin()).await)] {
            assert_eq!(labels(&report["problems"], "name"), expected, "{report}");
            assert_eq!(report["unchecked"], json!([]));
        }
        of_route
    }

    async fn put(&self, key: &str, value: &str) {
        self.cluster.admin().put(Put::new(key.to_owned(), value.to_owned())).await.expect("a put");
    }

    /// Grants a lease with a key for each number.
    async fn grant(&self, prefix: &str, numbers: Range<u32>, ttl_ms: u64, grace_ms: u64) -> Vec<LeaseId> {
        let client = self.cluster.admin();
        let mut ids = Vec::new();
        for number in numbers {
            let keys =
                vec![KeyValue { key: format!("{prefix}{number}").into(), value: "10.0.0.1:80".into() }];
            let lease = NewLease { ttl_ms, grace_ms, keys, ..NewLease::default() };
            ids.push(client.grant_lease(lease).await.expect("a lease").id);
        }
        ids
    }
}

/// The kind of each row, with another field.
fn labels(rows: &Value, field: &str) -> Vec<String> {
    let label = |row: &Value| ["kind", field].map(|name| row[name].as_str().expect("a text")).join(" ");
    rows.as_array().expect("a list").iter().map(|row| label(row).trim().to_owned()).collect()
}

#[test]
fn a_service_has_lost_its_instances_until_they_are_replaced() {
    simulate(async || {
        let watched = Watched::start(1).await;
        watched.grant("/services/web/", 0..1, HOUR_MS, 0).await;
        watched.grant("/services/web/", 1..20, 5000, 0).await;
        watched.expect(1, &[]).await;
        let notice = "expiry_burst /services/web/";
        let lost = &watched.expect(6, &["service_lost web", notice]).await["problems"][0];
        assert_eq!((&lost["lost"], &lost["remaining"]), (&json!(19), &json!(1)));
        let replacements = watched.grant("/services/web/", 20..39, HOUR_MS, 0).await;
        watched.expect(2, &[notice]).await;
        watched.cluster.admin().revoke_all(&replacements, "scaled down").await.unwrap();
        watched.expect(2, &[notice]).await;
    });
}

#[test]
fn an_instance_that_restarts_with_new_ids_counts_once() {
    simulate(async || {
        let watched = Watched::start(1).await;
        for number in 0..3 {
            watched.grant("/services/web/", number..number + 1, 1000, 0).await;
            watched.expect(3, &["service_lost web"]).await;
        }
        watched.grant("/services/web/", 3..4, HOUR_MS, 0).await;
        watched.expect(2, &[]).await;
    });
}

#[test]
fn dead_clients_are_a_mass_expiry_but_a_flow_of_keys_with_a_ttl_is_one_notice() {
    simulate(async || {
        let watched = Watched::start(1).await;
        for round in 0..40 {
            watched.grant("cache/", round * 8..round * 8 + 8, 1000, 0).await;
            sleep(Duration::from_millis(400)).await;
            assert_eq!(watched.route().await["counts"]["mass_expiry"], 0);
        }
        assert_eq!(watched.expect(6, &["expiry_burst cache/"]).await["problems"][0]["severity"], "notice");
        let workers = watched.grant("workers/", 0..12, 10_000, 0).await;
        watched.expect(6, &["expiry_burst cache/"]).await;
        watched.cluster.admin().renew_leases(&workers).await.unwrap();
        // The group is first read while it can still grow.
        for after_s in [11, 5, 5] {
            let report = watched.expect(after_s, &["mass_expiry workers/", "expiry_burst cache/"]).await;
            assert_eq!(report["problems"][0]["count"], 12);
        }
        watched.expect(900, &[]).await;
    });
}

#[test]
fn leases_without_renewals_are_noticed_at_once_and_later_ones_do_not_hide_them() {
    simulate(async || {
        let watched = Watched::start(1).await;
        watched.grant("few/", 0..9, 1000, 0).await;
        watched.expect(5, &[]).await;
        for (prefix, count, largest) in [("a/", 50, "a/"), ("b/", 200, "b/"), ("c/", 150, "b/")] {
            watched.grant(prefix, 0..count, 1000, 0).await;
            watched.expect(2, &[&format!("expiry_burst {largest}")]).await;
        }
    });
}

#[test]
fn clients_that_renewed_at_different_times_are_one_mass_expiry() {
    simulate(async || {
        let watched = Watched::start(1).await;
        for half in watched.grant("workers/", 0..12, 30_000, 0).await.chunks(6) {
            watched.expect(9, &[]).await;
            watched.cluster.admin().renew_leases(half).await.unwrap();
        }
        // This check falls between the halves.
        watched.expect(28, &[]).await;
        watched.expect(6, &["mass_expiry workers/"]).await;
    });
}

#[test]
fn the_worst_problems_come_first() {
    simulate(async || {
        let watched = Watched::start(1).await;
        let critical = r#"{"address": "a", "health": "critical"}"#;
        let node = r#"{"name": "n", "address": "a", "version": "1", "checks": [{"id": "disk", "status": "critical"}]}"#;
        for (key, value) in [
            ("/services/a/1", r#"{"address": "a", "output": "[warning] slow"}"#),
            ("/services/b/1", critical),
            ("/services/b/2", "a:1"),
            ("/services/c/1", critical),
            ("/services/d/1", "a:1"),
            ("/maintenance/d/1", "moving"),
            ("/services/e/1", "a:1"),
            ("/consul/nodes/n", node),
            ("/cron-jobs/j", "damaged"),
        ] {
            watched.put(key, value).await;
        }
        watched.grant("/services/e/", 2..3, 1000, HOUR_MS).await;
        for _ in 0..4 {
            let claim = NewLease { ttl_ms: HOUR_MS, resource: "db".into(), ..NewLease::default() };
            watched.cluster.admin().grant_lease(claim).await.unwrap();
        }
        let expected = [
            "service_down c",
            "service_in_maintenance d",
            "job_unreadable j",
            "service_failing b",
            "node_failing n",
            "service_late e",
            "service_warning a",
            "lease_late /services/e/2",
            "long_queue db",
        ];
        watched.expect(3, &expected).await;
    });
}

#[test]
fn a_set_is_unreadable_while_its_parent_is() {
    simulate(async || {
        let watched = Watched::start(1).await;
        watched.put("/config/of/another/program", "text").await;
        watched.put("/config/shop", r#"{"extends": "base"}"#).await;
        watched.expect(2, &["set_unreadable shop"]).await;
        watched.put("/config/base", "{}").await;
        watched.expect(2, &[]).await;
        watched.put("/config/base", r#""secret""#).await;
        let report = watched.expect(2, &["set_unreadable base", "set_unreadable shop"]).await;
        assert!(!report.to_string().contains("secret"), "{report}");
    });
}

#[test]
fn lists_and_labels_are_bounded_and_name_no_hidden_keys() {
    simulate(async || {
        let watched = Watched::start(1).await;
        watched.grant("/sessions/secret", 0..110, 1000, HOUR_MS).await;
        for number in 0..120 {
            watched.put(&format!("/config/\"{number}"), "damaged").await;
        }
        sleep(Duration::from_secs(2)).await;
        let report = watched.route().await;
        assert_eq!((labels(&report["problems"], "name").len(), &report["total"]), (200, &json!(230)));
        assert!(!report.to_string().contains("secret"), "{report}");
        let metrics = watched.agent.get("/metrics").await.text();
        assert_eq!(metrics.matches("set_unreadable").count(), 21);
        for sample in [
            r#""set_unreadable",name="\"0"} 1"#,
            r#""set_unreadable",name=""} 100"#,
            r#""lease_late",name=""} 110"#,
        ] {
            assert!(metrics.contains(sample), "{metrics}");
        }
        assert!(!watched.agent.get("/metrics?problems=false").await.text().contains("set_unreadable"));
    });
}

#[test]
fn an_outage_blocks_no_scrape_and_is_remembered() {
    simulate(async || {
        let watched = Watched::start(3).await;
        watched.grant("key", 0..1, HOUR_MS, 0).await;
        watched.expect(1, &[]).await;
        watched.cluster.pause("m3");
        watched.expect(10, &["member_unreachable m3"]).await;
        watched.cluster.pause("m2");
        for _ in 0..10 {
            sleep(Duration::from_secs(8)).await;
            let began = Instant::now();
            watched.agent.get("/metrics").await.ok();
            assert!(began.elapsed() < Duration::from_millis(1100));
        }
        let report = watched.route().await;
        assert_eq!(report["problems"][0]["kind"], "no_leader", "{report}");
        assert!(labels(&report["unchecked"], "area").contains(&"failed services".to_owned()), "{report}");
        watched.cluster.resume("m2");
        watched.cluster.resume("m3");
        watched.expect(20, &["quorum_lost"]).await;
    });
}

#[test]
fn a_full_store_can_be_checked() {
    simulate(async || {
        let watched = Watched::of(TestCluster::start_with(1, &[SMALL_QUOTA]).await).await;
        watched.put("/config/shop", "{}").await;
        watched.cluster.fill_store().await;
        watched.expect(2, &["alarm NOSPACE", "store_nearly_full"]).await;
    });
}

#[test]
fn a_limited_user_is_told_what_was_not_checked() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        cluster.add_user("ann", [KeyRange::prefix("/config")]).await;
        cluster.admin().put(Put::new("/config/shop", "damaged")).await.unwrap();
        let report = json!(problems::read(&cluster.user("ann")).await);
        assert_eq!(labels(&report["problems"], "name"), ["set_unreadable shop"]);
        assert_eq!(
            labels(&report["unchecked"], "area"),
            ["denied services", "denied nodes", "denied jobs", "denied pools", "limited leases"]
        );
    });
}

#[test]
fn callers_share_a_check_whose_requests_are_batched() {
    simulate(async || {
        let watched = Watched::start(1).await;
        for number in 0..100 {
            watched.put(&format!("/config/{number}"), "{}").await;
            let job = r#"{"every": "0 0 0 1 1 * 2200", "zone": "UTC", "last": 0}"#;
            watched.put(&format!("/cron-jobs/{number}"), job).await;
        }
        watched.expect(0, &[]).await;
        sleep(Duration::from_secs(60)).await;
        let request_count = async || watched.cluster.metric("m1", "grpc_server_started_total").await;
        let before = request_count().await;
        let paths = ["/metrics", "/api/v1/problems"].repeat(20);
        for pending in paths.iter().map(|path| watched.agent.request("GET", path).start()).collect::<Vec<_>>()
        {
            pending.reply().await.ok();
        }
        let count = request_count().await - before;
        assert!((5.0..20.0).contains(&count), "{count} requests");
    });
}
