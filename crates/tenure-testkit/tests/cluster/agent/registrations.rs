//! What the agent accepts in registrations and service files, and what `--like-consul` changes about them.

use std::fs;

use serde_json::{Value, json};
use tenure_testkit::{TestAgent, TestCluster, simulate};
use tokio::time::sleep;

use super::{SECOND, ids, instances, keys, register, wait_for_ids, with_ttl};

async fn like_consul(cluster: &TestCluster, host: &str) -> TestAgent {
    cluster.agent_with(host, |settings| settings.like_consul = true).await
}

async fn own_check(agent: &TestAgent, id: &str) -> Value {
    agent.get("/v1/agent/checks").await.json()[id].clone()
}

#[test]
fn only_an_agent_without_the_flag_deregisters_other_agents_instances_and_does_so_repeatedly() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let owner = cluster.agent("a").await;
        let plain = cluster.agent("b").await;
        let flagged = like_consul(&cluster, "c").await;
        for _ in 0..2 {
            register(&owner, with_ttl("1")).await;
            wait_for_ids(&flagged, "web", &["1"]).await;
            for id in ["1", "1@a", "web/1@a"] {
                flagged
                    .put(&format!("/v1/agent/service/deregister/{id}"), json!({}))
                    .await
                    .fails(404, "Unknown service ID");
            }
            wait_for_ids(&plain, "web", &["1"]).await;
            plain.put("/v1/agent/service/deregister/1", json!({})).await.ok();
            sleep(10 * SECOND).await;
            assert!(ids(&owner, "web").await.is_empty());
        }
    });
}

#[test]
fn the_flag_decides_the_first_status_the_size_of_the_output_and_the_earliest_removal() {
    for (has_flag, status, output) in [(false, "critical", "0123456789"), (true, "warning", "01234…")] {
        simulate(async move || {
            let cluster = TestCluster::start(1).await;
            let agent = cluster.agent_with("a", |settings| settings.like_consul = has_flag).await;
            let check = json!({"TTL": "1h", "Status": "warning", "OutputMaxSize": 8, "DeregisterCriticalServiceAfter": "10s"});
            register(&agent, json!({"Name": "web", "Check": check})).await;
            assert_eq!(own_check(&agent, "service:web").await["Status"], status);
            agent.put("/v1/agent/check/fail/service:web?note=0123456789", json!({})).await.ok();
            assert_eq!(own_check(&agent, "service:web").await["Output"], output);
            sleep(55 * SECOND).await;
            assert_eq!(ids(&agent, "web").await.len(), usize::from(has_flag));
            sleep(10 * SECOND).await;
            assert!(ids(&agent, "web").await.is_empty());
        });
    }
}

#[test]
fn with_the_flag_a_check_that_is_added_again_keeps_its_status() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = like_consul(&cluster, "a").await;
        for status in ["passing", "critical"] {
            agent
                .put("/v1/agent/check/register", json!({"Name": "disk", "TTL": "1h", "Status": status}))
                .await
                .ok();
            assert_eq!(own_check(&agent, "disk").await["Status"], "passing");
        }
    });
}

#[test]
fn an_instance_is_listed_as_it_was_sent_and_libraries_get_an_address_and_a_port() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = like_consul(&cluster, "a").await;
        let ports = json!([{"Name": "grpc", "Port": 90, "Default": false}, {"Name": "http", "Port": 80, "Default": true}]);
        register(&agent, json!({"Name": "web", "Ports": ports, "EnableTagOverride": true})).await;
        register(&agent, json!({"Name": "db", "SocketPath": "/run/db"})).await;
        register(&agent, json!({"Name": "queue", "Address": "amqp://queue.test:5672/"})).await;
        let own = agent.get("/v1/agent/services").await.json();
        assert_eq!(
            json!(["Address", "Ports", "EnableTagOverride"].map(|name| &own["web"][name])),
            json!(["", ports, true])
        );
        assert_eq!(
            [&own["db"]["SocketPath"], &own["queue"]["Address"]],
            ["/run/db", "amqp://queue.test:5672/"]
        );
        let listed = &instances(&cluster).await[0];
        assert_eq!(json!([listed["address"], listed["port"]]), json!(["127.0.0.1", 80]));
    });
}

#[test]
fn the_largest_instance_fits_into_the_cluster() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let check = json!({"TTL": "1h", "Status": "passing", "Notes": "n".repeat(1000)});
        register(&agent, json!({"Name": "web", "Tags": ["t".repeat(240 << 10)], "Checks": vec![check; 256]}))
            .await;
        wait_for_ids(&agent, "web?passing", &["web"]).await;
        agent
            .put(
                "/v1/agent/check/update/service:web:256",
                json!({"Status": "critical", "Output": "o".repeat(4096)}),
            )
            .await
            .ok();
        wait_for_ids(&agent, "web?passing", &[]).await;
        let listed = &agent.get("/v1/health/state/critical").await.json()[0];
        assert_eq!(["Notes", "Output"].map(|name| listed[name].as_str().unwrap().len()), [256, 256]);
        let one_more = json!({"Name": "more", "TTL": "1h", "ServiceID": "web"});
        agent.put("/v1/agent/check/register", one_more).await.fails(400, "at most 256 checks");
    });
}

#[test]
fn tokens_are_accepted_and_neither_stored_nor_logged() {
    simulate(async || {
        let files = [
            (
                "a.json",
                r#"{"service": {"name": "web", "id": "a", "token": "s3cret", "meta": {"token": "kept"}}}"#,
            ),
            (
                "b.hcl",
                r#"service { name = "web" id = "b" token = "s3cret" check { ttl = "1h" token = "s3cret" } }"#,
            ),
            ("c.yaml", "name: web\nid: c\nToken: s3cret\nchecks:\n- ttl: 1h\n  token: s3cret\n"),
            ("d.toml", "[check]\nname = 'disk'\nttl = '1h'\ntoken = 's3cret'\n"),
        ];
        let cluster = TestCluster::start(1).await;
        files.iter().for_each(|(name, text)| fs::write(name, text).unwrap());
        let agent = cluster
            .agent_with("a", |settings| settings.service_files = files.map(|(name, _)| name.into()).into())
            .await;
        register(&agent, json!({"Name": "web", "ID": "e", "Token": "s3cret"})).await;
        wait_for_ids(&agent, "web", &["a", "b", "c", "e"]).await;
        assert_eq!(agent.get("/v1/agent/service/a").await.json()["Meta"], json!({"token": "kept"}));
        agent.stop().await;
        let saved = fs::read_dir(agent.state_file("instances")).unwrap().map(|file| file.unwrap().path());
        let saved =
            saved.chain([agent.state_file("node-checks.json")]).map(|path| fs::read_to_string(path).unwrap());
        for text in saved.chain([cluster.log("a"), format!("{:?}", keys(&cluster, "/").await)]) {
            assert!(!text.contains("s3cret"), "{text}");
        }
    });
}
