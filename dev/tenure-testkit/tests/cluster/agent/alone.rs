//! Agents that restart without their cluster, and answer from the saved copy.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, Instant};

use serde_json::json;
use tenure_agent::config::{self, Author, ConfigSet};
use tenure_agent::services;
use tenure_client::{Client, Delete, Login, Options, Put};
use tenure_testkit::{TestAgent, TestCluster, eventually, simulate};
use tokio::time::sleep;

use super::{HOUR, SECOND, ids, keys, register, wait_for_ids, wait_for_log, with_ttl};

const SHOP: &str = "/api/v1/config/shop";
const DB: &str = "/v1/health/service/db";

/// A change is on the disk after this time.
const SAVE_TIME: Duration = Duration::from_millis(1200);

/// Creates the set `shop`, and the instance `db/far` of another machine. The agent serves and saves both.
async fn fill(cluster: &TestCluster, agent: &TestAgent) -> ConfigSet {
    cluster.admin().put(Put::new("/services/db/far", "10.0.0.9:5432")).await.expect("the cluster works");
    let shop = ConfigSet::new(&cluster.admin(), "shop").expect("the cluster works");
    shop.put(&Author::default(), "mode", json!("frugal")).await.expect("the cluster works");
    wait_for_ids(agent, "db", &["far"]).await;
    agent.get(SHOP).await.ok();
    sleep(SAVE_TIME).await;
    shop
}

async fn restart(cluster: &TestCluster, agent: &TestAgent) {
    cluster.restart("a");
    until_live(agent).await;
}

async fn until_live(agent: &TestAgent) {
    eventually("the agent listens", async || agent.request("GET", "/livez").try_send().await).await;
}

async fn statuses(agent: &TestAgent) -> [u16; 2] {
    [agent.get(DB).await.status, agent.get(SHOP).await.status]
}

fn copy_contains(agent: &TestAgent, text: &str) -> bool {
    let mut files = fs::read_dir(agent.state_file("copy")).expect("it exists").flatten();
    files.any(|file| fs::read_to_string(file.path()).is_ok_and(|content| content.contains(text)))
}

#[test]
fn a_start_during_any_outage_answers_promptly_with_the_age() {
    let outages: [fn(&TestCluster); 3] = [
        |cluster| cluster.partition("a"),
        |cluster| cluster.refuse("a"),
        |cluster| ["m2", "m3"].into_iter().for_each(|member| cluster.kill(member)),
    ];
    for outage in outages {
        simulate(async move || {
            let cluster = TestCluster::start(3).await;
            cluster.add_user("unused", []).await;
            let login = Login::password("root", "root");
            let agent = cluster.agent_as("a", login, |_| {}).await;
            register(&agent, with_ttl("1")).await;
            agent.get("/v1/catalog/nodes").await.ok();
            agent.get("/v1/kv/config/missing/?recurse").await;
            fill(&cluster, &agent).await;
            let paths =
                [DB, "/v1/health/service/web?passing", "/v1/catalog/nodes", "/v1/kv/config/shop/?recurse"];
            let mut before = Vec::new();
            for path in paths {
                before.push(agent.get(path).await.json());
            }
            cluster.kill("a");
            outage(&cluster);
            sleep(15 * SECOND).await;

            let started = Instant::now();
            restart(&cluster, &agent).await;
            for (path, before) in paths.into_iter().zip(before) {
                let reply = agent.get(path).await.ok();
                assert_eq!(reply.header("X-Consul-KnownLeader"), Some("false"));
                let age_ms: u64 = reply.header("X-Consul-LastContact").unwrap().parse().unwrap();
                assert!((15_000..25_000).contains(&age_ms), "{path}: {age_ms}");
                assert_eq!(reply.json(), before, "{path}");
            }
            assert_eq!(agent.get("/v1/kv/config/missing/?recurse").await.status, 404);
            assert!(started.elapsed() < SECOND * 3 / 2, "{:?}", started.elapsed());

            assert!(
                agent.metric("list_age_seconds").await.min(agent.metric("config_age_seconds").await) > 15.0
            );
            for path in [&format!("{DB}?consistent"), &format!("{SHOP}?consistent"), "/v1/kv/lock", "/health"]
            {
                assert!(agent.get(path).await.status >= 500, "{path}");
            }
            assert_eq!(agent.put("/v1/session/create", json!({})).await.status, 500);
            let check = agent.request("GET", "/api/v1/namespaces/shop/session/check");
            assert_eq!(check.header("Cookie", "session=-_v7-_v7-_v7-_v7-_v7-w").send().await.status, 503);
            for file in fs::read_dir(agent.state_file("copy")).unwrap().flatten() {
                assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
            }
        });
    }
}

#[test]
fn a_normal_restart_serves_nothing_old_and_keeps_the_copy_current() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let shop = fill(&cluster, &agent).await;
        cluster.kill("a");
        cluster.admin().delete(Delete::key("/services/db/far")).await.unwrap();
        shop.put(&Author::default(), "mode", json!("lavish")).await.unwrap();
        cluster.delay("a", SECOND / 10);
        restart(&cluster, &agent).await;
        let (set, instances) = tokio::join!(agent.get(SHOP), ids(&agent, "db"));
        assert_eq!((set.json(), instances.len()), (json!({"mode": "lavish"}), 0));

        // Nobody asks this process for the set, and the link fails right after the change.
        cluster.heal("a");
        restart(&cluster, &agent).await;
        sleep(SAVE_TIME).await;
        shop.put(&Author::default(), "mode", json!("last")).await.unwrap();
        sleep(SECOND / 10).await;
        cluster.partition("a");
        sleep(SAVE_TIME).await;
        restart(&cluster, &agent).await;
        assert_eq!(agent.get(SHOP).await.json()["mode"], "last");
    });
}

#[test]
fn own_instances_are_current_with_or_without_a_copy_and_reach_the_cluster_later() {
    for has_copy in [true, false] {
        simulate(async move || {
            let cluster = TestCluster::start(1).await;
            let agent = cluster.agent_with("a", |settings| settings.ttl = HOUR).await;
            for id in ["fails", "leaves", "recovers"] {
                register(&agent, with_ttl(id)).await;
            }
            agent.put("/v1/agent/check/fail/service:recovers", json!({})).await.ok();
            sleep(SAVE_TIME).await;
            cluster.partition("a");
            if !has_copy {
                fs::remove_dir_all(agent.state_file("copy")).unwrap();
            }
            restart(&cluster, &agent).await;
            assert_eq!(ids(&agent, "web?passing").await, ["fails", "leaves"]);
            register(&agent, with_ttl("new")).await;
            for path in
                ["check/fail/service:fails", "check/pass/service:recovers", "service/deregister/leaves"]
            {
                agent.put(&format!("/v1/agent/{path}"), json!({})).await.ok();
            }
            for restarts in [false, true] {
                if restarts {
                    restart(&cluster, &agent).await;
                }
                assert_eq!(ids(&agent, "web").await, ["fails", "new", "recovers"]);
                assert_eq!(ids(&agent, "web?passing").await, ["new", "recovers"]);
                assert_eq!(agent.get(DB).await.status, if has_copy { 200 } else { 503 });
            }
            cluster.heal("a");
            for _ in 0..300 {
                assert_eq!(ids(&agent, "web?passing").await, ["new", "recovers"]);
                sleep(SECOND / 10).await;
            }
            assert_eq!(ids(&agent, "web?passing&consistent").await, ["new", "recovers"]);
            assert_eq!(fs::read_dir(agent.state_file("removals")).unwrap().count(), 0);
        });
    }
}

#[test]
fn the_own_node_has_its_current_checks_and_never_looks_failed() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        register(&agent, with_ttl("1")).await;
        agent.put("/v1/agent/check/register", json!({"Name": "disk", "TTL": "1h"})).await.ok();
        sleep(SAVE_TIME).await;
        cluster.refuse("a");
        restart(&cluster, &agent).await;
        for (verb, passing) in [("pass", &["1"][..]), ("fail", &[]), ("pass", &["1"])] {
            agent.put(&format!("/v1/agent/check/{verb}/disk"), json!({})).await.ok();
            wait_for_ids(&agent, "web?passing", passing).await;
            for path in ["service/web", "node/a", "state/any"] {
                let checks = agent.get(&format!("/v1/health/{path}")).await.ok().text();
                assert_eq!(checks.contains("critical"), verb == "fail", "{path}: {checks}");
            }
        }
        sleep(15 * SECOND).await;
        cluster.heal("a");
        for _ in 0..400 {
            let entries = agent.get("/v1/health/service/web").await.ok().text();
            assert!(entries.contains("8080") && !entries.contains("critical"), "{entries}");
            sleep(SECOND / 20).await;
        }
    });
}

#[test]
fn catching_up_after_the_leases_have_expired_wakes_only_the_queries_for_real_changes() {
    for restarts in [false, true] {
        simulate(async move || {
            let cluster = TestCluster::start(1).await;
            let agent = cluster.agent_with("a", |settings| settings.grace = 30 * SECOND).await;
            register(&agent, with_ttl("1")).await;
            let shop = fill(&cluster, &agent).await;
            cluster.partition("a");
            if restarts {
                restart(&cluster, &agent).await;
            }
            sleep(60 * SECOND).await;
            assert!(keys(&cluster, "/services/web/").await.is_empty());
            cluster.admin().delete(Delete::key("/services/db/far")).await.unwrap();
            shop.put(&Author::default(), "mode", json!("lavish")).await.unwrap();
            let web = agent.block("/v1/health/service/web?passing&wait=60s").await;
            let db = agent.block(DB).await;
            let mode = agent.block("/v1/kv/config/shop/mode?raw").await;
            let healed = Instant::now();
            cluster.heal("a");
            assert!(db.reply().await.text().contains("Unconfirmed"));
            assert_eq!(mode.reply().await.text(), "lavish");
            assert!(healed.elapsed() < 15 * SECOND);
            assert_eq!(agent.block(DB).await.reply().await.json(), json!([]));
            assert_eq!(web.reply().await.header("X-Consul-KnownLeader"), Some("true"));
            assert!(healed.elapsed() > 55 * SECOND);
            assert_eq!(keys(&cluster, "/services/web/").await.len(), 1);
        });
    }
}

#[test]
fn overrides_end_on_time_without_the_cluster() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let shop = fill(&cluster, &agent).await;
        let started = Instant::now();
        for (item, seconds) in [("first", 30), ("second", 40), ("mode", 60)] {
            shop.put_for(&Author::default(), item, &json!("on"), seconds * SECOND).await.unwrap();
        }
        sleep(SAVE_TIME).await;
        cluster.partition("a");
        assert_eq!(agent.block("/v1/kv/config/shop/first").await.reply().await.status, 404);
        assert_eq!(started.elapsed().as_secs(), 30);
        cluster.kill("a");
        sleep(15 * SECOND).await;
        restart(&cluster, &agent).await;
        assert_eq!(agent.get(SHOP).await.json(), json!({"mode": "on"}));
        let index = agent.get("/v1/kv/config/shop/mode").await.index();
        let ended = agent.get(&format!("/v1/kv/config/shop/mode?raw&index={index}")).await;
        assert_eq!((started.elapsed().as_secs(), &*ended.text(), ended.index()), (60, "frugal", index + 1));
    });
}

#[test]
fn a_cluster_with_another_history_replaces_the_copy() {
    for restarts in [false, true] {
        simulate(async move || {
            let cluster = TestCluster::start(1).await;
            let agent = cluster.agent("a").await;
            fill(&cluster, &agent).await;
            cluster.refuse("a");
            if restarts {
                restart(&cluster, &agent).await;
            }
            assert_eq!(statuses(&agent).await, [200, 200]);
            cluster.replace_data();
            cluster.wait_until_serving().await;
            cluster.admin().put(Put::new("/services/db/new", "10.0.0.10:5432")).await.unwrap();
            // The agent cannot read this set, so only the history shows that its copy is wrong.
            cluster.admin().put(Put::new("/config/shop", "damaged")).await.unwrap();
            cluster.heal("a");
            eventually("the new data is saved", async || copy_contains(&agent, "10.0.0.10")).await;
            assert!(!copy_contains(&agent, "frugal") && !copy_contains(&agent, "10.0.0.9"));
            sleep(SAVE_TIME).await;
            cluster.refuse("a");
            restart(&cluster, &agent).await;
            assert_eq!((ids(&agent, "db").await, agent.get(SHOP).await.status), (vec!["new".into()], 503));
        });
    }
}

#[test]
fn the_copy_needs_the_same_user_and_one_of_the_same_endpoints() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let all = cluster.endpoints("a", cluster.members());
        let launch = async |host: &str, endpoints: &[String], user: &'static str| {
            let endpoints = endpoints.to_vec();
            let client =
                move || Client::new(&endpoints, Options::default())?.with_login(Login::password(user, user));
            let agent = cluster.launch_agent(
                host,
                move || client().unwrap(),
                |settings| {
                    settings.state_dir = "a.agent".into();
                    settings.node = Some("a".to_owned());
                    settings.user = Some(user.to_owned());
                },
            );
            until_live(&agent).await;
            agent
        };
        cluster.add_user("ann", []).await;
        fill(&cluster, &launch("a", &all[..2], "root").await).await;
        cluster.members().iter().chain(&["a"]).for_each(|host| cluster.kill(host));
        for (host, endpoints, user, status) in
            [("b", &all[2..], "root", 503), ("c", &all[..2], "ann", 503), ("d", &all[1..], "root", 200)]
        {
            let agent = launch(host, endpoints, user).await;
            assert_eq!(statuses(&agent).await, [status; 2], "{host}");
            sleep(SAVE_TIME).await;
            cluster.kill(host);
        }
    });
}

#[test]
fn a_limited_user_has_a_copy_until_it_loses_its_permissions() {
    for service in [Some("db"), None] {
        simulate(async move || {
            let cluster = TestCluster::start(1).await;
            let ranges = [services::key_ranges(service).unwrap(), config::key_ranges(Some("shop")).unwrap()];
            let agent = cluster.agent_as("a", cluster.add_user("ann", ranges.concat()).await, |_| {}).await;
            fill(&cluster, &agent).await;
            restart(&cluster, &agent).await;
            sleep(2 * SAVE_TIME).await;
            cluster.refuse("a");
            restart(&cluster, &agent).await;
            assert_eq!(statuses(&agent).await, [200, 200]);
            assert!(agent.metric("list_age_seconds").await >= 10.0);
            assert_eq!(agent.get("/v1/catalog/services").await.status == 200, service.is_none());
            cluster.admin().role_delete("ann").await.unwrap();
            cluster.heal("a");
            eventually("the data is deleted", async || {
                !copy_contains(&agent, "frugal") && !copy_contains(&agent, "10.0.0.9")
            })
            .await;
            assert_eq!(statuses(&agent).await, [403, 403]);
        });
    }
}

#[test]
fn a_damaged_file_and_a_failing_write_only_cause_warnings() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        fill(&cluster, &agent).await;
        cluster.refuse("a");
        let file = agent.state_file("copy/services");
        fs::write(&file, fs::read_to_string(&file).unwrap().replace("10.0.0.9", "10.0.0.8")).unwrap();
        restart(&cluster, &agent).await;
        assert_eq!(statuses(&agent).await, [503, 200]);
        wait_for_log(&cluster, "a", "its checksum is wrong").await;

        let obstacle = agent.state_file("copy/services.part");
        fs::create_dir(&obstacle).unwrap();
        cluster.heal("a");
        sleep(30 * SECOND).await;
        assert_eq!(statuses(&agent).await, [200, 200]);
        assert_eq!(cluster.log("a").matches("cannot update the saved copy").count(), 1);
        fs::remove_dir(obstacle).unwrap();
        eventually("the copy is repaired", async || copy_contains(&agent, "10.0.0.9")).await;
    });
}

#[test]
fn max_stale_limits_the_age_of_services() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent_with("a", |settings| settings.max_stale = Some(40 * SECOND)).await;
        fill(&cluster, &agent).await;
        let check = async |query: &str, expected: u16| {
            let status = agent.get(&format!("{DB}?{query}")).await.status;
            assert_eq!(status, expected, "{query}");
        };
        check("max_stale=1ms", 200).await;
        check("max_stale=soon", 400).await;
        check("max_stale=1s&consistent", 400).await;
        cluster.refuse("a");
        sleep(25 * SECOND).await;
        check("max_stale=20s", 500).await;
        check("max_stale=0s", 200).await;
        sleep(25 * SECOND).await;
        check("max_stale=1h", 200).await;
        check("stale", 200).await;
        assert_eq!(statuses(&agent).await, [500, 200]);
    });
}

#[test]
fn a_start_with_the_cluster_never_takes_back_the_changes_of_an_outage() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent_with("a", |settings| settings.ttl = HOUR).await;
        for id in ["fails", "leaves"] {
            register(&agent, with_ttl(id)).await;
        }
        cluster.refuse("a");
        sleep(15 * SECOND).await;
        register(&agent, with_ttl("new")).await;
        for path in ["check/fail/service:fails", "service/deregister/leaves"] {
            agent.put(&format!("/v1/agent/{path}"), json!({})).await.ok();
        }
        assert!(agent.state_file("outage").exists());
        cluster.kill("a");
        cluster.heal("a");
        cluster.slow_disk("m1", SECOND / 4);
        restart(&cluster, &agent).await;
        for _ in 0..200 {
            assert_eq!(ids(&agent, "web?passing").await, ["new"]);
            sleep(SECOND / 10).await;
        }
        assert_eq!(ids(&agent, "web?passing&consistent").await, ["new"]);
        assert!(!agent.state_file("outage").exists());
    });
}

#[test]
fn a_new_cluster_refills_the_copy_without_requests_and_only_under_its_own_identity() {
    for restarts in [false, true] {
        simulate(async move || {
            let cluster = TestCluster::start(1).await;
            let agent = cluster.agent("a").await;
            fill(&cluster, &agent).await;
            let old_history = cluster.admin().upgrade_status().await.unwrap().history_id;
            cluster.refuse("a");
            if restarts {
                restart(&cluster, &agent).await;
            }
            sleep(15 * SECOND).await;
            cluster.replace_data();
            cluster.wait_until_serving().await;
            cluster.admin().put(Put::new("/services/db/new", "10.0.0.10:5432")).await.unwrap();
            let shop = ConfigSet::new(&cluster.admin(), "shop").unwrap();
            shop.put(&Author::default(), "mode", json!("lavish")).await.unwrap();
            cluster.heal("a");
            cluster.delay("a", SECOND * 2 / 5);
            eventually("the new data is saved", async || {
                let saved = ["10.0.0.10", "lavish"].map(|text| copy_contains(&agent, text));
                assert!(saved == [false; 2] || !copy_contains(&agent, &old_history));
                saved == [true; 2]
            })
            .await;
        });
    }
}

#[test]
fn consistent_reads_of_nodes_fail_during_an_outage() {
    const NODES: &str = "/v1/catalog/nodes?consistent";
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        agent.get(NODES).await.ok();
        sleep(SAVE_TIME).await;
        cluster.partition("a");
        for _ in 0..2 {
            assert_eq!(agent.get(NODES).await.status, 500);
            sleep(15 * SECOND).await;
        }
        restart(&cluster, &agent).await;
        assert_eq!(agent.get(NODES).await.status, 500);
    });
}
