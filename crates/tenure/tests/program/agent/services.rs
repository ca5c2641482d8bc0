//! Registrations and queries in Consul's API.

use std::fs;

use serde_json::{Value, json};

use super::{ids, register, wait_for_ids, with_ttl};
use crate::harness::{Agent, Endpoints, Server, Signal, wait_for};

fn statuses(agent: &Agent) -> Vec<Value> {
    let checks = agent.get("/v1/health/checks/web").json();
    checks
        .as_array()
        .expect("a list")
        .iter()
        .map(|check| json!([check["CheckID"], check["Status"], check["Output"]]))
        .collect()
}

#[test]
fn an_instance_is_listed_as_it_was_registered_in_any_spelling() {
    let server = Server::start();
    let agent = Agent::start(&server.admin(), &["--address=10.0.0.7", "--datacenter=east"]);
    let addresses = json!({"grpc": {"Address": "grpc://10.0.0.7:9000", "Port": 9000}});
    register(
        &agent,
        json!({"name": "web", "port": 80, "TAGS": ["Blue"], "meta": {"zone": "b"}, "tagged_addresses": addresses,
            "Weights": {"Passing": 5, "Warning": 2}, "Check": null, "Connect": {}, "EnableTagOverride": true}),
    );
    let reply = agent.get("/v1/health/service/WEB?passing&tag=blue&dc=east&stale");
    assert_eq!(
        (reply.header("X-Consul-KnownLeader"), reply.header("X-Consul-LastContact")),
        (Some("true"), Some("0"))
    );
    let entry = &reply.json()[0];
    let service = json!({"ID": "web", "Service": "web", "Tags": ["Blue"], "Address": "", "TaggedAddresses": addresses,
        "Meta": {"zone": "b"}, "Port": 80, "Weights": {"Passing": 5, "Warning": 2}, "EnableTagOverride": true});
    let mut listed = entry["Service"].clone();
    listed.as_object_mut().expect("an object").retain(|name, _| !name.ends_with("Index"));
    assert_eq!((&listed, &entry["Node"]["Node"]), (&service, &json!("a")));
    assert_eq!(entry["Node"]["TaggedAddresses"]["wan"], "10.0.0.7");
    assert_eq!(agent.get("/v1/agent/services").json(), json!({"web": service}));
    let mut hashed = agent.get("/v1/agent/service/web").json();
    hashed.as_object_mut().expect("an object").remove("ContentHash");
    assert_eq!(hashed, service);
    assert_eq!(agent.get("/v1/catalog/services?consistent").json(), json!({"consul": [], "web": ["Blue"]}));
    assert_eq!(agent.get("/v1/catalog/service/web").json()[0]["ServicePort"], 80);
    assert_eq!(agent.get("/v1/agent/self").json()["Config"]["Datacenter"], "east");
    assert!(
        server.endpoint.ends_with(
            agent
                .get("/v1/status/leader")
                .json()
                .as_str()
                .expect("an address")
                .rsplit(':')
                .next()
                .expect("a port")
        )
    );
    assert!(ids(&agent, "web?tag=blue&tag=green").is_empty());

    let listed = server.json(&["service", "get", "web"]);
    assert_eq!((&listed[0]["id"], &listed[0]["state"]), (&json!("web@a"), &json!("healthy")));
    assert_eq!(agent.get("/api/v1/services/web").json(), listed);
    assert_eq!(agent.get("/api/v1/services").json(), server.admin().json(&["service", "ls"]));
}

#[test]
fn reports_and_maintenance_change_the_status() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    register(&agent, json!({"Name": "web", "Check": {"TTL": "1h"}}));
    assert_eq!(statuses(&agent), [json!(["service:web", "critical", ""])]);
    for (verb, status, passing_count) in
        [("pass", "passing", 1), ("warn", "warning", 0), ("fail", "critical", 0)]
    {
        agent.put(&format!("/v1/agent/check/{verb}/service:web?note=a+{verb}"), json!({})).ok();
        wait_for("the status changes", || {
            statuses(&agent) == [json!(["service:web", status, format!("a {verb}")])]
        });
        assert_eq!(ids(&agent, "web?passing=1").len(), passing_count);
    }
    agent.put("/v1/agent/check/update/service:web", json!({"Status": "passing", "Output": "ok"})).ok();
    agent.put("/v1/agent/service/maintenance/web?enable=true&reason=disk", json!({})).ok();
    let maintenance =
        wait_for("it is in maintenance", || agent.get("/v1/health/checks/web").json().get(1).cloned());
    let expected = json!(["_service_maintenance:web", "Service Maintenance Mode", "critical", "disk"]);
    assert_eq!(json!(["CheckID", "Name", "Status", "Notes"].map(|name| &maintenance[name])), expected);
    assert!(ids(&agent, "web?passing").is_empty() && ids(&agent, "web?passing=false") == ["web"]);
    for _ in 0..2 {
        agent.put("/v1/agent/service/maintenance/web?enable=false", json!({})).ok();
    }
    wait_for_ids(&agent, "web?passing", &["web"]);
    agent.put("/v1/agent/check/pass/service:other", json!({})).fails(404, "Unknown check ID");
}

#[test]
fn an_output_that_looks_like_a_warning_changes_neither_the_status_nor_itself() {
    let server = Server::start();
    let file = server.file("db.json");
    let db = json!({"name": "db", "check": {"args": ["echo", "[warning] old flag"], "interval": "1h"}});
    fs::write(&file, db.to_string()).expect("a file");
    let mut agent = Agent::start(&server, &[&format!("--services={}", file.display())]);
    wait_for_ids(&agent, "db?passing", &["db"]);

    register(&agent, json!({"Name": "web", "Check": {"TTL": "1h"}}));
    let output = "[warning] [warning] a";
    let shows = |agent: &Agent, status| {
        wait_for("the report is listed", || statuses(agent) == [json!(["service:web", status, output])]);
    };
    for status in ["critical", "warning", "passing"] {
        agent.put("/v1/agent/check/update/service:web", json!({"Status": status, "Output": output})).ok();
        shows(&agent, status);
    }
    agent.restart();
    agent.wait_until_healthy();
    register(&agent, json!({"Name": "web", "Port": 80, "Check": {"TTL": "1h"}}));
    shows(&agent, "passing");
}

#[test]
fn a_second_registration_keeps_the_lease_and_the_health() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    let lease = || server.json(&["get", "/services/web/1@a"])["kvs"][0]["lease"].clone();
    register(&agent, json!({"Name": "web", "ID": "1", "Check": {"TTL": "1h"}}));
    agent.put("/v1/agent/check/pass/service:1", json!({})).ok();
    wait_for_ids(&agent, "web?passing", &["1"]);
    let first = lease();
    register(&agent, json!({"Name": "web", "ID": "1", "Tags": ["new"], "Check": {"TTL": "1h"}}));
    wait_for_ids(&agent, "web?passing&tag=new", &["1"]);
    assert_eq!(lease(), first);
    register(&agent, json!({"Name": "db", "ID": "1"}));
    wait_for_ids(&agent, "db", &["1"]);
    wait_for_ids(&agent, "web", &[]);
}

#[test]
fn an_agent_forgets_an_instance_that_another_has_deregistered() {
    let server = Server::start();
    let [a, b, c] = ["a", "b", "c"].map(|node| Agent::start(&server.admin(), &["--node", node]));
    let deregister =
        |agent: &Agent, id: &str| agent.put(&format!("/v1/agent/service/deregister/{id}"), json!({}));
    [&a, &b].into_iter().for_each(|agent| register(agent, with_ttl("1")));
    [&a, &c].into_iter().for_each(|agent| wait_for_ids(agent, "web", &["1", "1"]));
    deregister(&a, "1").ok();
    deregister(&a, "1").fails(404, "Unknown service ID");
    wait_for_ids(&c, "web", &["1"]);
    assert_eq!(server.done(&["service", "get", "web", "-o", "name"]), "1@b\n");

    deregister(&c, "1").fails(404, "use ID@NODE");
    deregister(&c, "1@b").ok();
    wait_for("its agent forgets the instance", || b.get("/v1/agent/services").json() == json!({}));
    assert_eq!(fs::read_dir(b.state_file("instances")).expect("a directory").count(), 0);
    wait_for_ids(&c, "web", &[]);
}

#[test]
fn an_instance_stays_in_maintenance_under_another_name() {
    let server = Server::start();
    server.allow(&["--service=m1", "--service=M1"]);
    let agent = Agent::start(&server, &[]);
    register(&agent, json!({"Name": "m1", "ID": "1"}));
    agent.put("/v1/agent/service/maintenance/1?enable=true&reason=disk", json!({})).ok();
    register(&agent, json!({"Name": "M1", "ID": "1"}));
    wait_for("it has moved", || server.json(&["service", "get", "M1"])[0]["state"] == "maintenance");
    wait_for("the old key is gone", || server.json(&["get", "--prefix", "/maintenance/m1/"])["count"] == 0);
}

#[test]
fn the_instance_of_another_agent_needs_its_node() {
    let server = Server::start();
    let a = Agent::start(&server.admin(), &["--require-node-names"]);
    let b = Agent::start(&server, &["--node=b"]);
    ["1", "pg/2"].into_iter().for_each(|id| register(&b, with_ttl(id)));
    server.done(&["put", "/services/web/3", "10.0.0.3:80"]);
    wait_for_ids(&a, "web", &["3", "1", "pg/2"]);
    let deregister = |id: &str| a.put(&format!("/v1/agent/service/deregister/{id}"), json!({}));
    ["1", "web/1", "pg/2", "web/pg/2", "3"].into_iter().for_each(|id| deregister(id).fails(404, "ID@NODE"));
    ["web/1@b", "pg/2@b", "web/3"].into_iter().for_each(|id| drop(deregister(id).ok()));
    wait_for_ids(&a, "web", &[]);
}

#[test]
fn any_id_is_accepted_and_libraries_list_its_instance() {
    let server = Server::start();
    let mut agent = Agent::start(&server, &[]);
    let long = "支".repeat(100);
    let all = ["pg-1", "pg/1", &long];
    all.into_iter().for_each(|id| register(&agent, with_ttl(id)));
    agent.restart();
    agent.wait_until_healthy();
    wait_for_ids(&agent, "web?passing", &all);
    assert_eq!(agent.get("/v1/agent/service/pg/1").json()["ID"], "pg/1");
    assert_eq!(agent.get("/v1/health/checks/web").json()[1]["CheckID"], "service:pg/1");
    let listed = server.json(&["service", "get", "web"]);
    let stored = listed[1]["id"].as_str().expect("an ID");
    assert!(stored.starts_with("pg-1~") && listed[2]["state"] == "healthy", "{listed}");
    agent.delete(&format!("/api/v1/services/web/{stored}")).ok();
    agent.get("/v1/agent/service/pg/1").fails(404, "Unknown service ID");
}

#[test]
fn wrong_registrations_are_refused_with_the_name_of_the_field() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    for (fields, why) in [
        (json!({"Name": null}), "field Name: is missing"),
        (json!({"Name": "a/b"}), "field Name: must not contain a slash"),
        (json!({"Name": "a\r\nb"}), "field Name: must not contain line breaks"),
        (json!({"Port": "80"}), "field Port: must be a number"),
        (json!({"Port": 65536}), "field Port: must be a number"),
        (json!({"Address": "a\nb"}), "field Address"),
        (json!({"Address": "0.0.0.0"}), "field Address: clients cannot connect"),
        (json!({"name": "db"}), "is set twice"),
        (json!({"Tags": "blue"}), "field Tags: invalid type"),
        (json!({"Meta": {"consul-details": "{}"}}), "field Meta"),
        (json!({"Prot": 80}), "field Prot: is unknown; did you mean Port?"),
        (json!({"Connect": {"Native": true}}), "Consul Connect is not supported"),
        (json!({"Connect": {"SidecarService": {}}}), "field Connect.SidecarService"),
        (json!({"Ports": [{"Name": "http", "Port": 80}]}), "field Ports: exactly one"),
        (json!({"Check": {"TTL": 10}}), "field Check.TTL: the unit is missing"),
        (json!({"Check": {"TTL": "1s", "TCP": ":1"}}), "field Check: needs exactly one of"),
        (json!({"Checks": [{"TTL": "1s"}, {"TCP": ":1"}]}), "field Checks[1].Interval: is missing"),
        (json!({"Check": {"HTTP": "/", "Interval": "1s"}}), "field Check: the check needs a port"),
        (
            json!({"Check": {"HTTP": ":1/", "Interval": "1s", "Header": {"a": ["b\r\nc: d"]}}}),
            "field Check.Header",
        ),
        (json!({"Check": {"UDP": ":1", "Interval": "1s"}}), "field Check.UDP: is not supported"),
        (json!({"Check": {"Args": ["true"], "Interval": "1s"}}), "commands never run from a request"),
        (json!({"Check": "command=true"}), "commands never run from a request"),
        (json!({"Checks": vec![json!({"TTL": "1s"}); 257]}), "at most 256 checks"),
        (json!({"Checks": vec![json!({"TTL": "1s", "CheckID": "a"}); 2]}), "two checks have the same ID"),
    ] {
        let mut registration = json!({"Name": "web"});
        registration
            .as_object_mut()
            .expect("an object")
            .extend(fields.as_object().expect("an object").clone());
        agent.put("/v1/agent/service/register", registration).fails(400, why);
    }
    agent.request("PUT", "/v1/agent/service/register").body("[").send().fails(400, "not a JSON object");
    assert!(ids(&agent, "web").is_empty());
}

#[test]
fn missing_features_of_consul_are_named() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    for (method, path, status, why) in [
        ("PUT", "event/fire/deploy", 501, "events"),
        ("GET", "query/web/execute", 501, "prepared queries"),
        ("GET", "snapshot", 501, "tenure snapshot"),
        ("GET", "acl/tokens", 501, "ACLs"),
        ("GET", "health/connect/web", 501, "Connect"),
        ("GET", "health/service/web?filter=a", 400, "parameter filter: expected =="),
        ("GET", "agent/services?filter=a", 400, "parameter filter: expected =="),
        ("GET", "health/service/web?dc=other", 400, "parameter dc: only dc1 exists"),
        ("GET", "health/service/web?datacenter=other", 400, "parameter datacenter: only dc1 exists"),
        ("GET", "health/service/web?wait=soon", 400, "parameter wait"),
        ("POST", "agent/service/register", 405, "use PUT, not POST"),
    ] {
        agent.request(method, &format!("/v1/{path}")).send().fails(status, why);
    }
}

#[test]
fn files_declare_services_and_sighup_reloads_them() {
    let server = Server::start();
    let (dir, marker) = (server.file("services"), server.file("it's up"));
    fs::create_dir(&dir).expect("a directory");
    let write = |name: &str, text: &str| fs::write(dir.join(name), text).expect("a file");
    let web =
        json!({"service": {"name": "web", "check": {"args": ["test", "-e", marker], "interval": "100ms"}}});
    write("web.json", &format!("\u{feff}{web}\r\n"));
    write("db.yaml", "services:\n  - name: db\n    checks: ['command=true,every=1h']\n");
    write("db.yaml~", "not a service");
    let mut agent = Agent::start(&server, &[&format!("--services={}", dir.display())]);
    wait_for_ids(&agent, "db?passing", &["db"]);
    wait_for_ids(&agent, "web", &["web"]);
    assert!(ids(&agent, "web?passing").is_empty());
    fs::write(&marker, "").expect("a file");
    wait_for_ids(&agent, "web?passing", &["web"]);

    write("db.yaml", "name: db\nprot: 5432\n");
    agent.process.signal(Signal::HUP);
    assert!(agent.process.stderr.wait_for("cannot reload").contains("db.yaml: field prot: is unknown"));
    assert_eq!(ids(&agent, "db"), ["db"]);
    write("db.yaml", "");
    agent.process.signal(Signal::HUP);
    agent.process.stderr.wait_for("db.yaml: it is empty");
    write("db.yaml", "name: db\nid: db-2\n");
    agent.process.signal(Signal::HUP);
    wait_for_ids(&agent, "db", &["db-2"]);
    wait_for("the instance is saved", || {
        let files = fs::read_dir(agent.state_file("instances")).expect("a directory").flatten();
        let saved = files.map(|file| file.path()).filter(|path| path.extension() == Some("json".as_ref()));
        saved.flat_map(fs::read_to_string).any(|text| text.contains("db-2"))
    });

    fs::remove_file(dir.join("db.yaml")).expect("a file");
    agent.restart();
    agent.wait_until_healthy();
    wait_for_ids(&agent, "db", &[]);
    assert_eq!(ids(&agent, "web?passing"), ["web"]);
}
