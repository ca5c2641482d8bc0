//! Separate checks and those of the node, across restarts and the end of their TTLs.

use std::fs;

use serde_json::{Value, json};
use tenure_testkit::{TestAgent, TestCluster, eventually, simulate};

use super::{HOUR, SECOND, all_are, ids, instances, register, wait_for_ids, with_ttl};

async fn put(agent: &TestAgent, path: &str) {
    agent.put(&format!("/v1/agent/{path}"), json!({})).await.ok();
}

async fn add(agent: &TestAgent, check: Value) {
    agent.put("/v1/agent/check/register", check).await.ok();
}

/// The status of each check of the agent, by its ID.
async fn own(agent: &TestAgent) -> Value {
    let checks = agent.get("/v1/agent/checks").await.json();
    let status = |(id, check): (&String, &Value)| (id.clone(), check["Status"].clone());
    Value::Object(checks.as_object().expect("an object").iter().map(status).collect())
}

/// The state as libraries and older agents see it.
async fn wait_for_state(cluster: &TestCluster, state: &str) {
    eventually(&format!("the instance is {state}"), async || instances(cluster).await[0]["state"] == state)
        .await;
}

#[test]
fn a_separate_check_counts_survives_a_restart_and_is_listed_by_every_agent() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let other = cluster.agent("b").await;
        register(&agent, with_ttl("1")).await;
        add(
            &agent,
            json!({"ID": "open", "Name": "Sealed?", "Notes": "unseal it", "ServiceID": "1", "TTL": "1h"}),
        )
        .await;
        wait_for_state(&cluster, "critical").await;
        put(&agent, "check/fail/open?note=sealed").await;
        put(&agent, "check/pass/service:1").await;
        let expected = json!([
            ["service:1", "Service 'web' check", "", "passing", "", "ttl", "1"],
            ["open", "Sealed?", "unseal it", "critical", "sealed", "ttl", "1"],
        ]);
        let listed = async |query: &str| {
            let checks = other.get(&format!("/v1/health/checks/{query}")).await.json();
            let fields = ["CheckID", "Name", "Notes", "Status", "Output", "Type", "ServiceID"];
            checks
                .as_array()
                .expect("a list")
                .iter()
                .map(|one| json!(fields.map(|name| &one[name])))
                .collect::<Value>()
        };
        eventually("the other agent lists both checks", async || listed("web").await == expected).await;
        assert_eq!(listed("WEB?consistent").await, expected);
        assert_eq!(
            instances(&cluster).await[0]["meta"],
            json!({"consul-details": r#"{"uses_node_address":true}"#})
        );

        cluster.restart("a");
        agent.wait_until_healthy().await;
        assert_eq!(own(&agent).await, json!({"service:1": "passing", "open": "critical"}));
        // The instance does not change, because the other check decides.
        put(&agent, "check/warn/service:1").await;
        eventually("the other agent lists the warning", async || listed("web").await[0][3] == "warning")
            .await;
        put(&agent, "check/deregister/open").await;
        wait_for_state(&cluster, "healthy").await;
        put(&agent, "check/deregister/service:1").await;
        cluster.restart("a");
        agent.wait_until_healthy().await;
        assert_eq!(own(&agent).await, json!({}));
        eventually("the other agent lists no checks", async || listed("web").await == json!([])).await;
    });
}

#[test]
fn the_checks_and_the_maintenance_of_the_node_count_for_its_instances() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let other = cluster.agent("b").await;
        for id in ["1", "2"] {
            register(&agent, with_ttl(id)).await;
        }
        register(&other, with_ttl("3")).await;
        add(&agent, json!({"Name": "disk", "TTL": "1h"})).await;
        wait_for_state(&cluster, "critical").await;
        wait_for_ids(&other, "web?passing", &["3"]).await;
        let critical = other.get("/v1/health/state/critical").await.json();
        assert_eq!(
            json!([critical[0]["CheckID"], critical[0]["ServiceID"], critical[1]]),
            json!(["disk", "", null])
        );
        put(&agent, "check/pass/disk").await;
        wait_for_ids(&other, "web?passing", &["1", "2", "3"]).await;

        put(&agent, "maintenance?enable=true&reason=new+kernel").await;
        cluster.restart("a");
        agent.wait_until_healthy().await;
        assert_eq!(agent.get("/v1/agent/checks").await.json()["_node_maintenance"]["Notes"], "new kernel");
        assert_eq!(own(&agent).await["disk"], "passing");
        register(&agent, json!({"Name": "db"})).await;
        assert!(ids(&agent, "db?passing").await.is_empty());
        wait_for_ids(&other, "web?passing", &["3"]).await;
        assert_eq!(instances(&cluster).await[0]["output"], "Node Maintenance Mode: new kernel");
        put(&agent, "maintenance?enable=false").await;
        wait_for_ids(&other, "web?passing", &["1", "2", "3"]).await;

        add(&agent, json!({"Name": "disk", "TTL": "100ms", "DeregisterCriticalServiceAfter": "100ms"})).await;
        wait_for_ids(&other, "web?passing", &["3"]).await;
        put(&agent, "check/deregister/disk").await;
        wait_for_ids(&other, "web?passing", &["1", "2", "3"]).await;
    });
}

#[test]
fn neither_a_restart_nor_another_check_revives_an_expired_ttl() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent_with("a", |settings| settings.ttl = HOUR).await;
        let clock = cluster.agent("b").await;
        let short = json!({"Name": "web", "Check": {"TTL": "3s", "Status": "passing"}});
        add(&agent, json!({"Name": "disk", "TTL": "3s", "Status": "passing"})).await;
        register(&agent, short.clone()).await;
        cluster.kill("a");
        register(&clock, short).await;
        eventually("the TTL has ended", async || {
            add(&clock, json!({"Name": "other", "ServiceID": "web", "TTL": "1h"})).await;
            register(&clock, json!({"Name": "web"})).await;
            own(&clock).await["service:web"] == "critical"
        })
        .await;
        cluster.restart("a");
        agent.wait_until_healthy().await;
        assert_eq!(own(&agent).await, json!({"service:web": "critical", "disk": "critical"}));
    });
}

#[test]
fn a_late_instance_whose_ttl_has_ended_is_not_healthy_for_a_moment_after_a_restart() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster
            .agent_with("a", |settings| {
                settings.ttl = 3 * SECOND;
                settings.grace = HOUR;
            })
            .await;
        let other = cluster.agent("b").await;
        for id in 0..20 {
            register(&agent, with_ttl(&id.to_string())).await;
        }
        cluster.kill("a");

        eventually("all are late", async || all_are(&cluster, "late").await).await;
        fs::remove_dir_all(agent.state_file("reports")).expect("a directory");
        cluster.restart("a");
        let never_healthy = async {
            loop {
                assert!(ids(&other, "web?passing&consistent").await.is_empty());
            }
        };
        tokio::select! {
            () = eventually("all are critical", async || all_are(&cluster, "critical").await) => {}
            () = never_healthy => {}
        }
    });
}

#[test]
fn each_report_is_saved_and_without_its_time_a_ttl_has_ended() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        for id in ["1", "2"] {
            register(&agent, with_ttl(id)).await;
        }
        for file in fs::read_dir(agent.state_file("reports")).expect("a directory").flatten() {
            fs::write(file.path(), "").expect("a file");
        }
        put(&agent, "check/pass/service:1").await;
        cluster.restart("a");
        agent.wait_until_healthy().await;
        assert_eq!(own(&agent).await, json!({"service:1": "passing", "service:2": "critical"}));
        wait_for_ids(&agent, "web?passing", &["1"]).await;
    });
}
