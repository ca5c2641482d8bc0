//! Tests lists of service instances, and maintenance mode. These tests also run against etcd.

use tenure_agent::services::{Service, ServiceError, Services, State};
use tenure_client::{Delete, Put};

use super::listed;
use crate::harness::{Endpoints, Server, block_on, eventually, in_time};

#[test]
fn names_in_any_script_and_values_of_other_clients_are_listed() {
    let server = Server::start_any();
    server.allow(&["--list=service", "--service=支付 api"]);
    block_on(async {
        let services = Services::new(server.client());
        let named = Service { id: Some("узел 1".into()), ..Service::new("支付 api", "10.0.0.7") };
        let _registration = services.register(named).expect("valid");
        listed(&services, "支付 api", &[State::Healthy]).await;

        let client = server.admin().client();
        for (key, value) in [
            ("/services/db/a", r#"{"address":"10.0.0.9","port":5432}"#),
            ("/services/db/b", r#"{"address":"10.0.0.9","health":"critical"}"#),
            ("/services/db/bad", r#"{"address" 1}"#),
            ("/services/db", "no instance"),
            ("/services/dba/a", "10.0.0.9:5432"),
        ] {
            client.put(Put::new(key, value)).await.expect("written");
        }
        let db = listed(&services, "db", &[State::Healthy, State::Critical, State::Critical]).await;
        assert!(db[2].record.output.starts_with("invalid value: expected"), "{}", db[2].record.output);
        assert_eq!(db[0].record.endpoint(), "10.0.0.9:5432");
    });
    let (code, out, _) = server.run(&["service", "ls"]);
    assert_eq!(code, Some(0));
    let rows: Vec<_> =
        out.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
    assert_eq!(
        rows,
        ["SERVICE HEALTHY CRITICAL LATE MAINTENANCE", "db 1 2 0 0", "dba 1 0 0 0", "支付 api 1 0 0 0"]
    );
    assert_eq!(server.run(&["service", "get", "db", "--healthy", "-o", "name"]).1, "a\n");
    let json: serde_json::Value =
        serde_json::from_str(&server.run(&["service", "get", "db", "-o", "json"]).1).expect("JSON");
    assert_eq!((json[1]["state"].as_str(), json[0]["port"].as_u64()), (Some("critical"), Some(5432)));
}

#[test]
fn maintenance_outlives_a_registration_but_not_a_deregistration() {
    let server = Server::start_any();
    block_on(async {
        let services = Services::new(server.client());
        let web = Service { id: Some("a".into()), ..Service::new("web", "10.0.0.7") };
        let registration = services.register(web.clone()).expect("valid");
        listed(&services, "web", &[State::Healthy]).await;
        services.start_maintenance("web", "a", "new disk").await.expect("it exists");
        let found = listed(&services, "web", &[State::Maintenance]).await;
        assert_eq!(found[0].maintenance.as_deref(), Some("new disk"));
        registration.deregister().await;
        listed(&services, "web", &[]).await;
        let mut status = services.register(web.clone()).expect("valid").status();
        // Its registration was dropped at once.
        while in_time("the registration ends", status.changed()).await.is_ok() {}
        let _registration = services.register(web.clone()).expect("valid");
        listed(&services, "web", &[State::Maintenance]).await;
        services.deregister("web", "a").await.expect("it exists");
        let _registration = services.register(web).expect("valid");
        listed(&services, "web", &[State::Healthy]).await;
        let missing = services.start_maintenance("web", "b", "").await;
        assert!(matches!(missing, Err(ServiceError::NotFound { .. })), "{missing:?}");
        let missing = services.end_maintenance("web", "a").await;
        assert!(matches!(missing, Err(ServiceError::NotInMaintenance { .. })), "{missing:?}");
    });
}

#[test]
fn a_lease_with_other_keys_is_not_revoked() {
    let server = Server::start_any();
    block_on(async {
        let (client, services) = (server.client(), Services::new(server.client()));
        let grant = client.grant(std::time::Duration::from_secs(60)).await.expect("granted");
        let value = r#"{"address":"10.0.0.9"}"#;
        for key in ["/services/db/a", "/services/db/b", "/services/db/c"] {
            client.put(Put::new(key, value).lease(grant.id)).await.expect("written");
        }
        services.deregister("db", "a").await.expect("it exists");
        let b = Service { id: Some("b".into()), ..Service::new("db", "10.0.0.7") };
        let _registration = services.register(b).expect("valid");
        let address = async || listed(&services, "db", &[State::Healthy; 2]).await.remove(0).record.address;
        eventually("the instance is replaced", async || address().await == "10.0.0.7").await;
        client.delete(Delete::key("/services/db/c")).await.expect("deleted");
        client.time_to_live(grant.id, false).await.expect("it still exists");
    });
}

#[test]
fn a_watch_prints_all_instances_and_then_each_change() {
    let server = Server::start_any();
    let put = |key: &str, value: &str| {
        block_on(server.client().put(Put::new(key.to_owned(), value.to_owned()))).expect("written");
    };
    put("/services/web/a", r#"{"address":"10.0.0.7"}"#);
    let mut watch = server.spawn(&["service", "watch", "web", "--count", "4"]);
    let next = || watch.stdout.line().split_whitespace().collect::<Vec<_>>().join(" ");
    assert_eq!(next(), "healthy web/a 10.0.0.7");
    put("/services/web/a", r#"{"address":"10.0.0.7","health":"critical","output":"no\ndisk"}"#);
    assert_eq!(next(), "critical web/a 10.0.0.7 no · disk");
    put("/maintenance/web/a", "new disk");
    assert_eq!(next(), "maintenance web/a 10.0.0.7 new disk");
    block_on(server.client().delete(Delete::key("/services/web/a"))).expect("deleted");
    assert_eq!(next(), "removed web/a 10.0.0.7");
    assert_eq!(watch.wait().code(), Some(0));
}

#[test]
fn bad_input_is_named() {
    let server = Server::start_any();
    for (arguments, code, why) in [
        (&["register", "a/b"][..], 2, "must not contain a slash"),
        (&["register", "web", "--id", " a"], 2, "must not begin or end with a space"),
        (&["register", "web", "--address", "10.0.0.7:80"], 2, "--port for the port"),
        (&["register", "web", "--meta", "a"], 2, "use KEY=VALUE"),
        (&["register", "web", "--check", "ping"], 2, "unknown check"),
        (&["register", "web", "--check", "tcp,evry=1s"], 2, "unknown option"),
        (&["register", "web", "--check", "http=/health"], 2, "the check needs a port"),
        (&["register", "web", "--check-cacert", "missing.pem"], 2, "missing.pem"),
        (&["get", "web"], 3, "web has no instances"),
        (&["deregister", "web", "a"], 3, "web has no instance a"),
        (&["maintenance", "web", "a"], 3, "web has no instance a"),
        (&["maintenance", "web", "a", "--end"], 3, "web/a is not in maintenance"),
    ] {
        let (found, _, said) = server.run(&[&["service"], arguments].concat());
        assert!(found == Some(code) && said.contains(why), "{arguments:?}: {found:?} {said}");
    }
}
