//! Agents in a cluster with more instances than `--whole-copy-max`. They follow only the services that callers use.

use std::fs;

use futures_util::future::join_all;
use serde_json::{Value, json};
use tenure_agent::services::{self, node_key_ranges};
use tenure_client::{Delete, Get, KeyRange, Put};
use tenure_daemon::Settings;
use tenure_testkit::{TestAgent, TestCluster, eventually, eventually_within, simulate};
use tokio::time::{Instant, sleep};

use super::{HOUR, SECOND, ids, register, wait_for_ids, with_ttl};

const WHOLE_COPY_MAX: usize = 5;

fn small_copy(settings: &mut Settings) {
    settings.whole_copy_max = WHOLE_COPY_MAX;
}

async fn put(cluster: &TestCluster, instance: &str) {
    cluster
        .admin()
        .put(Put::new(format!("/services/{instance}"), "10.0.0.9:80"))
        .await
        .expect("the cluster works");
}

/// The services `s0` to `s9` have one instance each. Returns the first agent, which has a whole copy, and one with a partial copy.
async fn start(member_count: usize) -> (TestCluster, TestAgent, TestAgent) {
    let cluster = TestCluster::start(member_count).await;
    for number in 0..10 {
        put(&cluster, &format!("s{number}/1")).await;
    }
    let first = cluster.agent("a").await;
    let has_joined =
        async || cluster.admin().get(Get::key("/consul/nodes/a")).await.is_ok_and(|found| found.count == 1);
    eventually("the first agent is a node", has_joined).await;
    let agent = cluster.agent_with("z", small_copy).await;
    (cluster, first, agent)
}

async fn wait_for_count(agent: &TestAgent, expected: usize) {
    let has_count = async || agent.metric("listed_instances").await == expected as f64;
    eventually_within(2 * HOUR / 60, &format!("the agent has {expected} instances"), has_count).await;
}

async fn service(agent: &TestAgent, name: &str) -> Value {
    agent.get(&format!("/v1/health/service/{name}")).await.json()
}

#[test]
fn an_agent_follows_what_it_is_asked_for_and_lists_everything_on_request() {
    simulate(async || {
        let (cluster, first, agent) = start(1).await;
        wait_for_count(&first, 10).await;
        assert_eq!(agent.metric("listed_instances").await, 0.0);
        assert_eq!(ids(&agent, "s1").await, ["1"]);
        assert_eq!(agent.metric("listed_instances").await, 1.0);
        let blocked = agent.block("/v1/health/service/s1").await;
        put(&cluster, "s1/2").await;
        assert_eq!(blocked.reply().await.json().as_array().unwrap().len(), 2);

        let names = agent.get("/v1/catalog/services").await.json();
        assert_eq!(names, first.get("/v1/catalog/services").await.json());
        assert_eq!(agent.get("/v1/catalog/nodes").await.json(), first.get("/v1/catalog/nodes").await.json());
        assert_eq!(agent.metric("listed_instances").await, 11.0);
        sleep(HOUR / 6).await;
        wait_for_count(&agent, 2).await;
        put(&cluster, "s1/3").await;
        wait_for_ids(&agent, "s1", &["1", "2", "3"]).await;
    });
}

#[test]
fn a_cluster_that_grows_past_the_limit_interrupts_no_query() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let _first = cluster.agent("a").await;
        let agent = cluster.agent_with("z", small_copy).await;
        put(&cluster, "used/1").await;
        wait_for_ids(&agent, "used", &["1"]).await;
        let blocked = agent.block("/v1/health/service/used").await;
        for number in 0..WHOLE_COPY_MAX {
            put(&cluster, &format!("other/{number}")).await;
        }
        sleep(20 * SECOND).await;
        assert_eq!(agent.metric("listed_instances").await, 1.0);
        put(&cluster, "used/2").await;
        assert!(!blocked.reply().await.json().as_array().unwrap().is_empty());
        wait_for_ids(&agent, "used", &["1", "2"]).await;
    });
}

#[test]
fn in_an_outage_idle_services_are_answered_and_unknown_ones_fail() {
    simulate(async || {
        let (cluster, _first, agent) = start(1).await;
        assert_eq!(ids(&agent, "s1").await, ["1"]);
        assert_eq!(ids(&agent, "s2").await, ["1"]);
        sleep(HOUR / 2).await;
        wait_for_count(&agent, 0).await;
        put(&cluster, "s1/2").await;
        put(&cluster, "s2/2").await;
        assert_eq!(
            ids(&agent, "s2").await,
            ["1", "2"],
            "a dormant copy does not answer while the cluster does"
        );
        sleep(2 * SECOND).await;

        cluster.partition("z");
        for restarts in [false, true] {
            if restarts {
                cluster.kill("z");
                cluster.restart("z");
                agent.wait_until_listening().await;
            }
            sleep(15 * SECOND).await;
            assert_eq!(ids(&agent, "s1").await, ["1"]);
            assert_eq!(ids(&agent, "s2").await, ["1", "2"]);
            for path in ["/v1/health/service/s3", "/v1/catalog/services", "/api/v1/services/s3"] {
                assert_eq!(agent.get(path).await.status, 503, "{path}");
            }
        }
        cluster.heal("z");
        wait_for_ids(&agent, "s1", &["1", "2"]).await;
        agent.wait_until_healthy().await;
        assert_eq!(ids(&agent, "s3").await, ["1"]);
    });
}

#[test]
fn in_a_known_outage_queries_wait_only_briefly_for_a_service() {
    simulate(async || {
        let (cluster, _first, agent) = start(1).await;
        for number in 0..5 {
            register(&agent, json!({"Name": format!("own{number}"), "Check": {"TTL": "1h"}})).await;
        }
        cluster.partition("z");
        sleep(15 * SECOND).await;
        for (path, status) in
            [("/v1/agent/checks", 200), ("/v1/health/service/own0", 200), ("/v1/health/service/s1", 503)]
        {
            let began = tokio::time::Instant::now();
            assert_eq!(agent.get(path).await.status, status, "{path}");
            assert!(began.elapsed() < 2 * SECOND, "{path}: {:?}", began.elapsed());
        }
    });
}

#[test]
fn in_an_outage_a_stream_of_own_instances_ends_instead_of_becoming_empty() {
    simulate(async || {
        let (cluster, _first, agent) = start(1).await;
        register(&agent, with_ttl("own")).await;
        cluster.partition("z");
        sleep(15 * SECOND).await;
        let mut events = agent.events("/api/v1/services/web").await;
        assert_eq!(events.event().await[0]["id"], "own@z");
        agent.put("/v1/agent/service/deregister/own", json!(null)).await.ok();
        let rest = events.rest().await;
        assert!(!rest.contains("data:"), "{rest}");
    });
}

#[test]
fn in_an_outage_own_instances_are_answered_even_if_nobody_has_asked_before() {
    simulate(async || {
        let (cluster, _first, agent) = start(1).await;
        register(&agent, with_ttl("own")).await;
        sleep(SECOND).await;
        cluster.partition("z");
        sleep(15 * SECOND).await;
        assert_eq!(ids(&agent, "web").await, ["own"]);
        agent.put("/v1/agent/check/fail/service:own", json!(null)).await.ok();
        sleep(SECOND).await;
        assert_eq!(ids(&agent, "web").await, ["own"]);
        for path in [
            "/v1/health/service/web?passing",
            "/v1/catalog/service/web?tag=v2",
            "/api/v1/services/web?tag=v2",
            "/api/v1/services/web?tag=v2&since",
        ] {
            assert_eq!(agent.get(path).await.status, 503, "{path}: other agents may have such instances");
        }
        put(&cluster, "web/other").await;
        cluster.heal("z");
        wait_for_ids(&agent, "web", &["other", "own"]).await;
    });
}

#[test]
fn counting_the_catalog_does_not_delay_the_instances_of_a_file() {
    simulate(async || {
        let (cluster, _first, _) = start(1).await;
        fs::write("web.json", r#"{"service": {"name": "web", "port": 80}}"#).unwrap();
        for (host, whole_copy_max) in [("partial", WHOLE_COPY_MAX), ("whole", 100)] {
            let began = Instant::now();
            let with_file = |settings: &mut Settings| {
                settings.whole_copy_max = whole_copy_max;
                settings.service_files = vec!["web.json".into()];
            };
            let agent = cluster.agent_with(host, with_file).await;
            assert!(!ids(&agent, "web").await.is_empty());
            assert!(began.elapsed() < SECOND, "{host}: {:?}", began.elapsed());
        }
    });
}

#[test]
fn the_case_of_a_name_does_not_matter() {
    simulate(async || {
        let (cluster, _first, agent) = start(1).await;
        for instance in ["OrderDB/1", "orderdb/2", "Order/3", "OrderDBx/4"] {
            put(&cluster, instance).await;
        }
        assert_eq!(ids(&agent, "oRdErDb").await, ["1", "2"]);
        cluster.admin().delete(Delete::key("/services/OrderDB/1")).await.unwrap();
        wait_for_ids(&agent, "orderdb", &["2"]).await;

        assert!(ids(&agent, "later").await.is_empty());
        put(&cluster, "Later/1").await;
        wait_for_ids(&agent, "later", &["1"]).await;

        put(&cluster, "ORDERDB/5").await;
        ids(&agent, "ORDERDB").await;
        sleep(61 * SECOND).await;
        assert_eq!(ids(&agent, "orderdb").await, ["2", "5"]);
    });
}

#[test]
fn answers_have_the_nodes_and_indexes_that_a_whole_copy_gives() {
    simulate(async || {
        let (cluster, first, agent) = start(1).await;
        wait_for_count(&first, 10).await;
        let mut others = Vec::new();
        for host in ["b", "c", "d", "e", "f", "g"] {
            let with_meta = |settings: &mut Settings| {
                small_copy(settings);
                settings.node_meta.insert("rack".to_owned(), host.to_owned());
            };
            others.push(cluster.agent_with(host, with_meta).await);
        }
        register(&others[5], with_ttl("1")).await;
        wait_for_ids(&first, "web", &["1"]).await;
        assert_eq!(ids(&agent, "web?node-meta=rack:g").await, ["1"]);
        let agree = async || {
            sleep(SECOND).await;
            let [own, whole] =
                [agent.get("/v1/health/service/web").await, first.get("/v1/health/service/web").await];
            assert_eq!((own.index(), own.json()), (whole.index(), whole.json()));
        };
        agree().await;
        register(&others[4], with_ttl("2")).await;
        agree().await;

        cluster.kill("g");
        sleep(12 * SECOND).await;
        assert_eq!(ids(&agent, "web?passing").await, ["2"]);
        agree().await;
        let has_problems = async |agent: &TestAgent| agent.get("/metrics").await.text().contains("node_down");
        assert!(has_problems(&first).await && !has_problems(&agent).await);
    });
}

#[test]
fn the_next_agent_takes_over_the_work_for_the_cluster() {
    simulate(async || {
        let (cluster, first, agent) = start(1).await;
        let session =
            first.put("/v1/session/create", json!({})).await.json()["ID"].as_str().unwrap().to_owned();
        cluster.kill("a");
        let has_ended = async || agent.get(&format!("/v1/session/info/{session}")).await.json() == json!([]);
        eventually("the session of the dead node ends", has_ended).await;
        sleep(120 * SECOND).await;
        assert_eq!(
            agent.metric("listed_instances").await,
            0.0,
            "only sessions on external nodes need all services"
        );
    });
}

#[test]
fn a_user_for_the_services_and_its_node_can_have_a_partial_copy() {
    simulate(async || {
        let (cluster, _first, _) = start(1).await;
        let ranges: Vec<KeyRange> =
            [services::key_ranges(None).unwrap(), vec![node_key_ranges("y").1]].concat();
        let agent = cluster.agent_as("y", cluster.add_user("y", ranges).await, small_copy).await;
        register(&agent, with_ttl("1")).await;
        assert_eq!(service(&agent, "web").await[0]["Node"]["Node"], "y");
        assert_eq!(ids(&agent, "s1").await, ["1"]);
        assert_eq!(agent.metric("listed_instances").await, 2.0);
    });
}

async fn total(cluster: &TestCluster, metric: &str) -> f64 {
    let mut sum = 0.0;
    for member in cluster.members() {
        sum += cluster.metric(member, metric).await;
    }
    sum
}

#[test]
fn an_idle_agent_sends_little_besides_its_renewals() {
    simulate(async || {
        let (cluster, _first, agent) = start(3).await;
        register(&agent, with_ttl("1")).await;
        for number in 0..10 {
            ids(&agent, &format!("s{number}")).await;
        }
        sleep(100 * SECOND).await;
        let before = total(&cluster, "grpc_server_msg_received_total").await;
        sleep(120 * SECOND).await;
        let per_agent_and_second = (total(&cluster, "grpc_server_msg_received_total").await - before) / 240.0;
        assert!((0.25..=0.5).contains(&per_agent_and_second), "{per_agent_and_second}");
        assert_eq!(cluster.stream_count("z", "Watch"), 2, "one for keys, and one for leases");
        assert!(agent.metric("list_age_seconds").await < 6.0);
    });
}

#[test]
fn an_idle_agent_does_not_poll_for_what_its_user_may_not_read() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let (own, nodes) = node_key_ranges("a");
        let keys = own.into_iter().chain([nodes, KeyRange::prefix("/services/web/")]);
        let _agent = cluster.agent_as("a", cluster.add_user("a", keys).await, |_| {}).await;
        sleep(30 * SECOND).await;
        let refusals = r#"grpc_server_handled_total{grpc_code="PermissionDenied""#;
        let before = total(&cluster, refusals).await;
        sleep(120 * SECOND).await;
        let count = total(&cluster, refusals).await - before;
        assert!(count <= 24.0, "{count}");
    });
}

#[test]
fn a_reconnect_checks_all_services_with_a_few_requests() {
    simulate(async || {
        let (cluster, _first, agent) = start(1).await;
        for number in 0..10 {
            ids(&agent, &format!("s{number}")).await;
        }
        sleep(30 * SECOND).await;
        let read_count = async || {
            let mut count = 0.0;
            for method in [r#"Range""#, r#"Txn""#, r#"Status""#, r#"List",grpc_service="tenure.v1.Leases"#] {
                count +=
                    total(&cluster, &format!(r#"grpc_server_msg_received_total{{grpc_method="{method}"#))
                        .await;
            }
            count
        };
        let before = read_count().await;
        cluster.disconnect("z");
        put(&cluster, "s1/2").await;
        wait_for_ids(&agent, "s1", &["1", "2"]).await;
        sleep(3 * SECOND).await;
        let count = read_count().await - before;
        assert!(count < 20.0, "{count} requests for 20 caches");
    });
}

#[test]
fn a_reconnect_resumes_the_watch_of_late_leases_at_the_first_attempt() {
    simulate(async || {
        let (cluster, first, agent) = start(1).await;
        // Its leases end, so that watches of leases have a position.
        register(&first, with_ttl("1")).await;
        first.put("/v1/agent/leave", json!(null)).await.ok();
        ids(&agent, "s1").await;
        sleep(30 * SECOND).await;
        let watches = r#"grpc_server_started_total{grpc_method="Watch",grpc_service="tenure.v1.Leases"#;
        let before = total(&cluster, watches).await;
        cluster.disconnect("z");
        sleep(10 * SECOND).await;
        assert_eq!(total(&cluster, watches).await - before, 1.0);
    });
}

#[test]
fn a_reconnect_reads_only_the_late_leases_and_notices_those_that_have_recovered() {
    simulate(async || {
        let (cluster, _first, agent) = start(1).await;
        let other = cluster.agent_with("b", small_copy).await;
        for number in 0..100 {
            register(&other, with_ttl(&number.to_string())).await;
        }
        cluster.partition("b");
        let passing = async || ids(&agent, "web?passing").await.len();
        eventually_within(HOUR, "the instances are late", async || passing().await == 0).await;
        cluster.partition("z");
        cluster.heal("b");
        sleep(20 * SECOND).await;
        cluster.heal("z");
        eventually("the instances are healthy", async || passing().await == 100).await;

        sleep(30 * SECOND).await;
        let sent_bytes = async || total(&cluster, "etcd_network_client_grpc_sent_bytes_total").await;
        let before = sent_bytes().await;
        cluster.disconnect("z");
        sleep(3 * SECOND).await;
        assert!(sent_bytes().await - before < 5000.0, "{}", sent_bytes().await - before);
        assert!(agent.metric("list_age_seconds").await < 6.0);
    });
}

#[test]
fn all_services_share_the_reads_of_the_timeline() {
    simulate(async || {
        let (cluster, whole, agent) = start(1).await;
        let other = cluster.agent_with("b", small_copy).await;
        let paths = Vec::from_iter((0..10).map(|number| format!("/v1/health/service/s{number}")));
        for number in 0..10 {
            register(&other, json!({"Name": format!("s{number}")})).await;
        }
        for path in &paths[1..] {
            agent.get(path).await.ok();
        }
        sleep(30 * SECOND).await;
        let reads = r#"grpc_server_msg_received_total{grpc_method="List",grpc_service="tenure.v1.Events"#;
        let before = total(&cluster, reads).await;
        cluster.partition("b");
        sleep(25 * SECOND).await;
        let count = total(&cluster, reads).await - before;
        assert!(count < 18.0, "{count} reads, which is two for each service");
        // These services are followed only after their leases have become late.
        let later = cluster.agent_with("y", small_copy).await;
        agent.get(&paths[0]).await.ok();
        join_all(paths.iter().map(|path| later.get(path))).await;
        sleep(3 * SECOND).await;
        for path in &paths {
            let indexes =
                join_all([&whole, &agent, &later].map(async |one| one.get(path).await.index())).await;
            assert_eq!(indexes, [indexes[0]; 3], "{path}");
        }
    });
}
