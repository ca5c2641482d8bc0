//! Nodes keep their names and records: agents die, return, leave, and meet others with their name.

use std::fs;

use serde_json::{Value, json};
use tenure_agent::services;
use tenure_client::leases::{Lease, ListRequest};
use tenure_client::{Client, KeyRange, LeaseId, Options};
use tenure_daemon::Settings;
use tenure_testkit::{SMALL_QUOTA, TestAgent, TestCluster, eventually, eventually_within, simulate};
use tokio::time::sleep;

use super::{HOUR, SECOND, all_are, ids, keys, register, wait_for_ids, wait_for_log, with_ttl};

const REFUSED: &str = "already runs as the node";

/// The node `a`, whose lease outlasts each test.
fn node_a(settings: &mut Settings) {
    settings.node = Some("a".to_owned());
    settings.ttl = HOUR;
    settings.critical_after = Some(20 * SECOND);
}

fn launch(cluster: &TestCluster, host: &str, configure: impl FnOnce(&mut Settings)) -> TestAgent {
    let endpoints = cluster.endpoints(host, cluster.members());
    cluster.launch_agent(host, move || Client::new(&endpoints, Options::default()).expect("valid"), configure)
}

async fn put(agent: &TestAgent, path: &str) {
    agent.put(path, json!({})).await.ok();
}

async fn wait_for_members(agent: &TestAgent, expected: Value) {
    eventually(&format!("the members are {expected}"), async || {
        let list = agent.get("/v1/agent/members").await.json();
        let agents = list.as_array().expect("a list").iter().filter(|one| one["Tags"]["role"] == "node");
        let found: Value = agents.map(|one| json!([one["Name"], one["Status"]])).collect();
        (found == expected).then_some(()).ok_or(found.to_string())
    })
    .await;
}

async fn leases(cluster: &TestCluster) -> Vec<Lease> {
    cluster.admin().list_leases(ListRequest::default()).await.expect("an answer").leases
}

async fn session_count(cluster: &TestCluster) -> usize {
    keys(cluster, "/consul/sessions/").await.len()
}

/// The node `a` with the instance `web-1`, and a session that depends on its check.
async fn busy_agent(cluster: &TestCluster) -> TestAgent {
    let agent = cluster.agent_with("a", node_a).await;
    register(&agent, with_ttl("web-1")).await;
    agent.put("/v1/session/create", json!({"TTL": "1h", "Checks": ["service:web-1"]})).await.ok();
    agent
}

fn copy_instances(agent: &TestAgent, host: &str) {
    let folder = format!("{host}.agent/instances");
    fs::create_dir_all(&folder).expect("a folder");
    for file in fs::read_dir(agent.state_file("instances")).expect("a folder").flatten() {
        fs::copy(file.path(), format!("{folder}/{}", file.file_name().display())).expect("a copy");
    }
}

/// The instances of `web`, as a plain etcd client reads them.
async fn values(cluster: &TestCluster) -> Vec<Value> {
    let keys = keys(cluster, "/services/web/").await;
    keys.iter().map(|key| serde_json::from_slice(&key.value).expect("JSON")).collect()
}

#[test]
fn the_values_of_a_dead_agent_say_critical_until_it_returns() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let one = cluster.agent("a").await;
        let other = cluster.agent("b").await;
        for count in 0..3 {
            let checks = vec![json!({"TTL": "1h", "Status": "passing"}); count];
            register(&one, json!({"Name": "web", "ID": count.to_string(), "Checks": checks})).await;
        }
        let check_count = async || other.get("/v1/health/checks/web").await.json().as_array().unwrap().len();
        let before = values(&cluster).await;
        for crashes in [false, true] {
            if crashes {
                cluster.kill("a");
            } else {
                cluster.refuse("a");
            }
            sleep(25 * SECOND).await;
            assert_eq!(values(&cluster).await, before);
            sleep(16 * SECOND).await;
            assert!(values(&cluster).await.iter().all(|value| value["health"] == "critical"));
            assert_eq!(check_count().await, 3);
            if crashes {
                cluster.restart("a");
            } else {
                cluster.heal("a");
            }
            wait_for_ids(&other, "web?passing", &["0", "1", "2"]).await;
            assert_eq!(values(&cluster).await, before);
        }
    });
}

#[test]
fn a_dead_node_is_a_problem_until_it_is_removed() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        cluster.agent("a").await;
        let plain = cluster.agent_with("b", |settings| settings.grace = HOUR).await;
        register(&plain, with_ttl("web-1")).await;
        let other = cluster.agent("c").await;
        // It does not join, so it reads the nodes from the cluster.
        let console = cluster.agent_with("d", |settings| settings.instance_count_max = 0).await;
        cluster.kill("a");
        cluster.kill("b");
        for count in [2, 1] {
            sleep(60 * SECOND).await;
            for agent in [&other, &console] {
                let report = agent.get("/api/v1/problems").await.json().to_string();
                assert_eq!(report.matches("the agent of node").count(), count, "{report}");
            }
            put(&other, "/v1/agent/force-leave/a").await;
        }
        assert_eq!(
            values(&cluster).await[0]["health"],
            "healthy",
            "its grace period is too short for a mark"
        );
    });
}

#[test]
fn a_renamed_clone_does_not_keep_the_original_healthy() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let original = cluster.agent("a").await;
        register(&original, with_ttl("web-1")).await;
        copy_instances(&original, "b");
        fs::copy(original.state_file("node-id"), "b.agent/node-id").unwrap();
        cluster.agent("b").await;
        wait_for_log(&cluster, "b", "another node has this agent's ID").await;
        cluster.kill("a");
        sleep(15 * SECOND).await;
        assert_eq!(super::instances(&cluster).await[0]["state"], "late");
    });
}

#[test]
fn a_dead_node_stays_failed_until_it_returns_or_is_reaped() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let one = cluster.agent("a").await;
        let other = cluster.agent("b").await;
        let config = one.get("/v1/agent/self").await.json()["Config"].clone();
        assert_eq!((&config["Version"], config["NodeID"].as_str().unwrap().len()), (&json!("1.22.0"), 36));
        register(&one, with_ttl("web-1")).await;
        cluster.kill("a");
        sleep(120 * SECOND).await;
        wait_for_members(&other, json!([["a", 4], ["b", 1]])).await;
        assert!(all_are(&cluster, "late").await);

        cluster.restart("a");
        wait_for_ids(&other, "web?passing", &["web-1"]).await;
        assert_eq!(one.get("/v1/agent/self").await.json()["Config"], config);
        assert_eq!(leases(&cluster).await.len(), 3, "the record no longer expires");

        cluster.kill("b");
        sleep(15 * SECOND).await;
        let reaping = LeaseId(keys(&cluster, "/consul/node-records/b").await[0].lease);
        assert_eq!(cluster.admin().time_to_live(reaping, false).await.unwrap().granted_ttl, 72 * 3600);
        cluster.admin().revoke(reaping).await.unwrap();
        wait_for_members(&one, json!([["a", 1]])).await;
    });
}

#[test]
fn critical_after_applies_to_resumed_instances_and_changes_no_other_time() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let old = cluster.agent_with("a", |settings| settings.ttl = 100 * SECOND).await;
        register(&old, with_ttl("web-1")).await;
        register(&old, json!({"Name": "failing", "Check": {"TTL": "1h"}})).await;
        put(&old, "/v1/session/create").await;
        let created = keys(&cluster, "/services/web/").await[0].create_revision;
        cluster.kill("a");
        launch(&cluster, "new", |settings| {
            settings.node = None;
            settings.state_dir = old.state_file("");
            settings.ttl = 100 * SECOND;
            settings.grace = 30 * SECOND;
            settings.critical_after = Some(10 * SECOND);
        });
        sleep(2 * SECOND).await;
        assert_eq!(keys(&cluster, "/services/web/").await[0].create_revision, created);
        assert_eq!(leases(&cluster).await.len(), 4, "the old leases have ended");
        cluster.kill("new");
        for (seconds, is_late, sessions) in [(10, true, 1), (80, true, 1), (30, true, 0), (11, false, 0)] {
            sleep(seconds * SECOND).await;
            assert_eq!((all_are(&cluster, "late").await, session_count(&cluster).await), (is_late, sessions));
        }
    });
}

#[test]
fn a_longer_ttl_applies_to_the_node_and_interrupts_nothing() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let old = busy_agent(&cluster).await;
        let created = keys(&cluster, "/services/web/").await[0].create_revision;
        cluster.kill("a");
        launch(&cluster, "new", |settings| {
            node_a(settings);
            settings.state_dir = old.state_file("");
            settings.ttl = 2 * HOUR;
        });
        for _ in 0..100 {
            sleep(SECOND / 10).await;
            assert!(all_are(&cluster, "healthy").await);
        }
        assert_eq!(keys(&cluster, "/services/web/").await[0].create_revision, created);
        assert_eq!(session_count(&cluster).await, 1);
        let lease = LeaseId(keys(&cluster, "/consul/nodes/a").await[0].lease);
        assert_eq!(cluster.admin().time_to_live(lease, false).await.unwrap().granted_ttl, 7200);
    });
}

#[test]
fn a_shorter_ttl_applies_to_instances_and_to_a_node_without_sessions() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let other = cluster.agent("b").await;
        for (name, restarted, has_session) in [("x", "new-x", false), ("y", "new-y", true)] {
            let old = cluster.agent_with(name, |settings| settings.ttl = HOUR).await;
            register(&old, with_ttl("web-1")).await;
            if has_session {
                put(&old, "/v1/session/create").await;
            }
            cluster.kill(name);
            launch(&cluster, restarted, |settings| {
                settings.node = None;
                settings.state_dir = old.state_file("");
                settings.ttl = 10 * SECOND;
            });
            sleep(2 * SECOND).await;
            assert_eq!(ids(&other, "web?passing").await, ["web-1"]);
            assert_eq!(cluster.log(restarted).contains("keeps its longer TTL"), has_session);
            cluster.kill(restarted);
            sleep(11 * SECOND).await;
            assert!(ids(&other, "web?passing").await.is_empty());
        }
        wait_for_members(&other, json!([["b", 1], ["x", 4], ["y", 1]])).await;
        assert_eq!(session_count(&cluster).await, 1);
    });
}

#[test]
fn another_machine_waits_for_a_minute_and_for_the_sessions_of_a_silent_agent() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let elsewhere = |settings: &mut Settings| {
            node_a(settings);
            settings.address = Some("10.0.0.2".to_owned());
        };
        let first = busy_agent(&cluster).await;
        cluster.partition("a");
        launch(&cluster, "second", elsewhere);
        sleep(120 * SECOND).await;
        cluster.heal("a");
        wait_for_log(&cluster, "second", REFUSED).await;
        wait_for_ids(&first, "web?passing", &["web-1"]).await;
        assert_eq!(session_count(&cluster).await, 1);

        let session = LeaseId(keys(&cluster, "/consul/sessions/").await[0].lease);
        cluster.admin().revoke(session).await.unwrap();
        cluster.kill("a");
        let before = keys(&cluster, "/consul/nodes/a").await;
        launch(&cluster, "third", elsewhere);
        sleep(55 * SECOND).await;
        assert_eq!(keys(&cluster, "/consul/nodes/a").await, before);
        sleep(10 * SECOND).await;
        assert_ne!(keys(&cluster, "/consul/nodes/a").await[0].lease, before[0].lease);
    });
}

#[test]
fn a_second_agent_is_refused_before_it_changes_anything() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let first = busy_agent(&cluster).await;
        register(&first, with_ttl("web-3")).await;
        let before = keys(&cluster, "/").await;
        copy_instances(&first, "clone");
        copy_instances(&first, "clone-without-id");
        fs::copy(first.state_file("node-id"), "clone.agent/node-id").unwrap();
        for host in ["stranger", "clone", "clone-without-id"] {
            let second = launch(&cluster, host, node_a);
            cluster.refuse(host);
            second.wait_until_listening().await;
            register(&second, with_ttl("web-1")).await;
            register(&second, with_ttl("web-2")).await;
            put(&second, "/v1/agent/service/deregister/web-1").await;
            register(&second, with_ttl("web-3")).await;
            let maintenance = second.put("/v1/agent/service/maintenance/web-3?enable=true", json!({})).await;
            maintenance.fails(503, "has not joined");
            cluster.heal(host);
            wait_for_log(&cluster, host, REFUSED).await;
            sleep(5 * SECOND).await;
            assert_eq!(keys(&cluster, "/").await, before, "{host}");
        }
    });
}

#[test]
fn one_of_two_agents_that_start_at_once_is_refused() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        for host in ["x", "y"] {
            launch(&cluster, host, |settings| {
                node_a(settings);
                settings.ttl = SECOND;
            });
        }
        sleep(10 * SECOND).await;
        assert_ne!(cluster.log("x").contains(REFUSED), cluster.log("y").contains(REFUSED));
        assert_eq!(leases(&cluster).await.len(), 1);
    });
}

#[test]
fn an_agent_keeps_its_sessions_at_a_new_address() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let old = busy_agent(&cluster).await;
        cluster.kill("a");
        launch(&cluster, "new", |settings| {
            node_a(settings);
            settings.state_dir = old.state_file("");
            settings.address = Some("10.0.0.2".to_owned());
        });
        for _ in 0..30 {
            sleep(SECOND).await;
            assert!(all_are(&cluster, "healthy").await);
        }
        assert_eq!(session_count(&cluster).await, 1);
    });
}

#[test]
fn an_agent_without_its_directory_replaces_a_silent_one() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let old = busy_agent(&cluster).await;
        register(&old, with_ttl("web-2")).await;
        cluster.partition("a");
        let new = cluster.agent_with("new", node_a).await;
        register(&new, with_ttl("web-2")).await;
        eventually_within(10 * SECOND, "the session ends", async || session_count(&cluster).await == 0).await;
        wait_for_ids(&new, "web", &["web-2"]).await;
        new.put("/v1/session/create", json!({"Checks": ["service:web-2"]})).await.ok();

        put(&old, "/v1/agent/check/fail/service:web-2").await;
        cluster.heal("a");
        wait_for_log(&cluster, "a", REFUSED).await;
        sleep(30 * SECOND).await;
        assert_eq!(ids(&new, "web").await, ["web-2"]);
        assert!(all_are(&cluster, "healthy").await);
        assert_eq!((session_count(&cluster).await, leases(&cluster).await.len()), (1, 3));
    });
}

#[test]
fn an_agent_that_cannot_join_keeps_its_instances() {
    simulate(async || {
        let cluster = TestCluster::start_with(1, &[SMALL_QUOTA]).await;
        register(&cluster.agent("a").await, with_ttl("web-1")).await;
        cluster.fill_store().await;
        cluster.kill("a");
        sleep(15 * SECOND).await;
        cluster.restart("a");
        eventually("it is renewed", async || all_are(&cluster, "healthy").await).await;
    });
}

#[test]
fn agents_with_limited_users_register_and_survive_force_leave() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let mut agents = Vec::new();
        for (name, prefix) in [("a", "/consul/"), ("b", "/consul/nodes/"), ("c", "/other/")] {
            let keys = [services::key_ranges(None).unwrap(), vec![KeyRange::prefix(prefix)]].concat();
            let agent = cluster.agent_as(name, cluster.add_user(name, keys).await, |_| {}).await;
            register(&agent, with_ttl(name)).await;
            agents.push(agent);
        }
        wait_for_ids(&agents[0], "web?passing", &["a", "b", "c"]).await;
        let before = keys(&cluster, "/").await;
        for name in ["a", "b", "c"] {
            put(&agents[0], &format!("/v1/agent/force-leave/{name}?prune")).await;
        }
        assert_eq!(keys(&cluster, "/").await, before);
        put(&agents[2], "/v1/agent/leave").await;
        wait_for_ids(&agents[0], "web", &["a", "b"]).await;
    });
}

#[test]
fn a_node_that_has_left_can_return_with_its_instances() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let one = cluster.agent("a").await;
        let other = cluster.agent("b").await;
        register(&one, with_ttl("web-1")).await;
        put(&one, "/v1/session/create").await;
        put(&one, "/v1/agent/leave").await;
        wait_for_members(&other, json!([["a", 3], ["b", 1]])).await;
        assert_eq!((keys(&cluster, "/services/").await.len(), session_count(&cluster).await), (0, 0));
        cluster.restart("a");
        wait_for_ids(&other, "web?passing", &["web-1"]).await;

        cluster.refuse("a");
        assert_eq!(one.put("/v1/agent/leave", json!({})).await.status, 503);
        wait_for_members(&other, json!([["a", 4], ["b", 1]])).await;
        put(&other, "/v1/agent/force-leave/A").await;
        wait_for_members(&other, json!([["a", 3], ["b", 1]])).await;
        put(&other, "/v1/agent/force-leave/a?prune").await;
        wait_for_members(&other, json!([["b", 1]])).await;
        assert_eq!(leases(&cluster).await.len(), 1);
        other.put("/v1/agent/force-leave/a", json!({})).await.fails(500, "No node found");
        cluster.heal("a");
        wait_for_ids(&other, "web?passing", &["web-1"]).await;
    });
}

#[test]
fn reload_reads_the_files_and_reports_their_errors() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        fs::create_dir("services").unwrap();
        let agent =
            cluster.agent_with("a", |settings| settings.service_files = vec!["services".into()]).await;
        fs::write("services/web.json", with_ttl("web-1").to_string()).unwrap();
        put(&agent, "/v1/agent/reload").await;
        fs::write("services/web.json", "{").unwrap();
        agent.put("/v1/agent/reload", json!({})).await.fails(500, "web.json");
        wait_for_ids(&agent, "web", &["web-1"]).await;
    });
}
