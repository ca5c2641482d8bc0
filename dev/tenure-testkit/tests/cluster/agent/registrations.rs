//! What the agent accepts in registrations and service files.

use std::fs;

use serde_json::{Value, json};
use tenure_agent::services::{Check, Service, Services};
use tenure_testkit::{TestAgent, TestCluster, simulate};
use tokio::time::sleep;

use super::{HOUR, SECOND, ids, instances, keys, register, wait_for_ids, with_ttl};

async fn own_check(agent: &TestAgent, id: &str) -> Value {
    agent.get("/v1/agent/checks").await.json()[id].clone()
}

#[test]
fn an_instance_of_another_agent_is_deregistered_only_with_its_node() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let owner = cluster.agent("a").await;
        let other = cluster.agent("b").await;
        let deregister = async |id| other.put(&format!("/v1/agent/service/deregister/{id}"), json!({})).await;
        for full_name in ["1@a", "web/1@a"] {
            register(&owner, with_ttl("1")).await;
            wait_for_ids(&other, "web", &["1"]).await;
            for id in ["1", "web/1", "1@b"] {
                deregister(id).await.fails(404, "Unknown service ID");
            }
            deregister(full_name).await.ok();
            sleep(10 * SECOND).await;
            assert!(ids(&owner, "web").await.is_empty());
        }
    });
}

#[test]
fn a_check_has_its_first_status_the_size_of_its_output_and_its_time_of_removal() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let check = json!({"TTL": "1h", "Status": "warning", "OutputMaxSize": 8, "DeregisterCriticalServiceAfter": "10s"});
        register(&agent, json!({"Name": "web", "Check": check})).await;
        assert_eq!(own_check(&agent, "service:web").await["Status"], "warning");
        agent.put("/v1/agent/check/fail/service:web?note=0123456789", json!({})).await.ok();
        assert_eq!(own_check(&agent, "service:web").await["Output"], "01234…");
        sleep(9 * SECOND).await;
        assert_eq!(ids(&agent, "web").await, ["web"]);
        sleep(2 * SECOND).await;
        assert!(ids(&agent, "web").await.is_empty());
    });
}

#[test]
fn a_dead_agent_with_a_long_ttl_does_not_keep_a_ttl_check_passing() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let owner = cluster.agent_with("a", |settings| settings.ttl = HOUR).await;
        register(&owner, json!({"Name": "web", "ID": "1", "Check": {"TTL": "20s", "Status": "passing"}}))
            .await;
        register(&owner, json!({"Name": "web", "ID": "2"})).await;
        cluster.kill("a");
        sleep(21 * SECOND).await;
        assert_eq!(ids(&cluster.agent("b").await, "web?passing").await, ["2"]);
    });
}

#[test]
fn each_check_of_a_library_has_a_name_and_its_own_status() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let checks = vec![Check::reports(HOUR), Check::tcp("127.0.0.1:1").unwrap()];
        let service = Service { id: Some("1".into()), checks, ..Service::new("web", "127.0.0.1") };
        let registration = Services::new(cluster.admin()).register(service).unwrap();
        registration.report(Ok("fine"));
        sleep(SECOND).await;
        let checks = agent.get("/v1/health/checks/web").await.json();
        let brief = |at: usize| json!(["Name", "Status"].map(|name| &checks[at][name]));
        assert_eq!(
            [0, 1].map(brief),
            [json!(["Check 1 (ttl)", "passing"]), json!(["Check 2 (tcp)", "critical"])]
        );
        assert_eq!(checks[0]["Output"], "fine");
    });
}

#[test]
fn a_session_of_an_external_node_ends_with_its_check_or_its_node() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let [_first, agent] = [cluster.agent("a").await, cluster.agent("b").await];
        let report = async |status| {
            let node = json!({"Node": "printer", "Address": "192.0.2.9", "Check": {"CheckID": "online", "Status": status}});
            agent.put("/v1/catalog/register", node).await.ok();
        };
        let create = async |checks| {
            agent.put("/v1/session/create", json!({"Node": "printer", "NodeChecks": checks})).await
        };
        let count = async || {
            sleep(SECOND).await;
            agent.get("/v1/session/list").await.json().as_array().unwrap().len()
        };
        report("passing").await;
        create(json!(["serfHealth"])).await.fails(500, "Missing check 'serfHealth' registration");
        create(json!(["online"])).await.ok();
        create(json!([])).await.ok();
        assert_eq!(count().await, 2);
        report("critical").await;
        assert_eq!(count().await, 1);
        create(json!(["online"])).await.fails(500, "is in critical state");
        agent.put("/v1/catalog/deregister", json!({"Node": "printer"})).await.ok();
        assert_eq!(count().await, 0);
    });
}

#[test]
fn an_agent_that_may_not_end_sessions_leaves_that_to_the_next() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let (own, all) = tenure_agent::services::node_key_ranges("a");
        let ann = cluster.add_user("ann", [&own[..], &[all]].concat()).await;
        let _limited = cluster.agent_as("a", ann, |_| {}).await;
        let agent = cluster.agent_as("b", tenure_client::Login::password("root", "root"), |_| {}).await;
        agent.put("/v1/catalog/register", json!({"Node": "printer", "Address": "192.0.2.9"})).await.ok();
        agent.put("/v1/session/create", json!({"Node": "printer", "NodeChecks": []})).await.ok();
        sleep(SECOND).await;
        assert!(
            agent
                .get("/v1/agent/members")
                .await
                .json()
                .as_array()
                .unwrap()
                .iter()
                .any(|one| one["Name"] == "a")
        );
        agent.put("/v1/catalog/deregister", json!({"Node": "printer"})).await.ok();
        sleep(SECOND).await;
        assert_eq!(agent.get("/v1/session/list").await.json(), json!([]));
    });
}

#[test]
fn a_stopping_agent_answers_its_running_requests() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let blocked = agent.block("/v1/health/service/web").await;
        let member = cluster.leader().await;
        cluster.pause(member);
        let stop = async {
            sleep(SECOND / 4).await;
            tokio::join!(agent.stop(), async {
                sleep(SECOND / 4).await;
                cluster.resume(member);
            });
        };
        let (written, ()) = tokio::join!(agent.put("/v1/kv/k", json!(1)), stop);
        assert_eq!(written.json(), true);
        assert_eq!(blocked.reply().await.status, 200);
    });
}

#[test]
fn a_check_that_is_added_again_keeps_its_status() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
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
        let agent = cluster.agent("a").await;
        let locality = json!({"Region": "north", "Zone": "north-2"});
        let ports = json!([{"Name": "grpc", "Port": 90, "Default": false}, {"Name": "http", "Port": 80, "Default": true}]);
        register(
            &agent,
            json!({"Name": "web", "Ports": ports, "EnableTagOverride": true, "Locality": locality}),
        )
        .await;
        register(&agent, json!({"Name": "db", "SocketPath": "/run/db"})).await;
        register(&agent, json!({"Name": "queue", "Address": "amqp://queue.test:5672/"})).await;
        let own = agent.get("/v1/agent/services").await.json();
        assert_eq!(
            json!(["Address", "Ports", "EnableTagOverride", "Locality"].map(|name| &own["web"][name])),
            json!(["", ports, true, locality])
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
fn a_name_or_notes_that_would_be_cut_are_refused() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        for (field, chars_max) in [("Name", 256), ("Notes", 1024)] {
            let check = |len| json!({"ID": "c", "Name": "c", "TTL": "1h", field: "ü".repeat(len)});
            let service = json!({"Name": "web", "Check": check(chars_max + 1)});
            for (path, body) in [("check", check(chars_max + 1)), ("service", service)] {
                let refused = agent.put(&format!("/v1/agent/{path}/register"), body).await;
                let text = String::from_utf8_lossy(&refused.body);
                assert!(text.contains(&format!("{field}: must not be longer")), "{text}");
            }
            agent.put("/v1/agent/check/register", check(chars_max)).await.ok();
            assert_eq!(agent.get("/v1/agent/checks").await.json()["c"][field], "ü".repeat(chars_max));
        }
    });
}

#[test]
fn the_catalog_keeps_the_fields_that_consul_lists_for_its_own_nodes() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let locality = json!({"Region": "eu", "Zone": "eu-1"});
        let check = |id, service_id| json!({"Name": id, "ServiceID": service_id, "Interval": "1s", "Timeout": "2s", "ExposedPort": 21500});
        let (service, checks) = (json!({"Service": "db"}), [check("of-node", ""), check("of-db", "db")]);
        let node = json!({"Node": "x", "Address": "10.0.0.1", "Locality": locality, "Service": service, "Checks": checks});
        agent.put("/v1/catalog/register", node).await.ok();
        let listed = &agent.get("/v1/health/service/db").await.json()[0];
        assert_eq!(listed["Node"]["Locality"], locality);
        for check in [&listed["Checks"][0], &listed["Checks"][1]] {
            assert_eq!(
                json!([check["Interval"], check["Timeout"], check["ExposedPort"]]),
                json!(["1s", "2s", 21500])
            );
        }
    });
}

#[test]
fn the_writer_of_a_critical_external_check_ends_its_sessions_before_it_answers() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let [_first, writer] = [cluster.agent("a").await, cluster.agent("b").await];
        let check =
            |status| json!({"Node": "x", "Address": "10.0.0.1", "Check": {"Name": "ping", "Status": status}});
        writer.put("/v1/catalog/register", check("passing")).await.ok();
        let session =
            writer.put("/v1/session/create", json!({"Node": "x", "NodeChecks": ["ping"]})).await.json();
        cluster.partition("a");
        writer.put("/v1/catalog/register", check("critical")).await.ok();
        let path = format!("/v1/session/info/{}?consistent", session["ID"].as_str().unwrap());
        assert_eq!(writer.get(&path).await.json(), json!([]));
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
