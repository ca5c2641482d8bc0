//! Tests how many requests the libraries and commands need to read or follow long lists. The tests count results and requests, not time.

use std::time::Duration;

use serde_json::json;
use tenure_agent::config::{Author, ConfigSet};
use tenure_agent::services::{Services, State};
use tenure_client::leases::{KeyValue, ListRequest, NewLease};
use tenure_client::{Client, Delete, LeaseId, Put, Txn, claim_key};

use crate::harness::{Endpoints, Server, block_on, in_time};

async fn grant(client: &Client, lease: NewLease, keys: impl Iterator<Item = bytes::Bytes>) -> LeaseId {
    let keys = keys.map(|key| KeyValue { key, value: "10.0.0.7:80".into() }).collect();
    client.grant_lease(NewLease { keys, ..lease }).await.expect("granted").id
}

fn for_an_hour() -> NewLease {
    NewLease { ttl_ms: 3_600_000, ..NewLease::default() }
}

#[test]
fn a_follower_of_a_service_gets_only_the_changes() {
    let server = Server::start();
    block_on(async {
        let (client, services) = (server.client(), Services::new(server.client()));
        grant(&client, for_an_hour(), (0..2000).map(|id| format!("/services/web/{id}").into())).await;
        let mut follower = services.follow(Some("web")).await.expect("it follows");
        assert_eq!(follower.changes().await.len(), 2000);
        let mut next = async || -> Vec<_> {
            let changes = in_time("the list changes", follower.changes()).await.into_iter();
            changes.map(|change| (change.instance.id, change.instance.state, change.is_removed)).collect()
        };
        services.start_maintenance("web", "7", "disk").await.expect("it exists");
        assert_eq!(next().await, [("7".to_owned(), State::Maintenance, false)]);
        client.delete(Delete::key("/services/web/8")).await.expect("deleted");
        assert_eq!(next().await, [("8".to_owned(), State::Healthy, true)]);

        let unrenewed = NewLease { ttl_ms: 100, grace_ms: 3_600_000, ..NewLease::default() };
        let id = grant(&client, unrenewed, ["/services/web/9".into()].into_iter()).await;
        assert_eq!(next().await, [("9".to_owned(), State::Late, false)]);
        client.renewals().renew(&[id], Some(Duration::from_secs(3600))).await.expect("renewed");
        assert_eq!(next().await, [("9".to_owned(), State::Healthy, false)]);
    });
}

#[test]
fn a_cache_of_more_than_4_mib_reports_only_the_keys_that_changed() {
    let server = Server::start_any();
    block_on(async {
        let client = server.client();
        for key in ["a/1", "a/2", "a/3", "a/4", "a/5"] {
            client.put(Put::new(key, vec![b'v'; 1 << 20])).await.expect("put");
        }
        let mut follower = client.cache("a/").open().await.expect("opened").follow();
        let first = follower.take();
        assert!(first.is_complete && first.written.len() == 5);
        assert_eq!(follower.take(), Default::default());

        let txn = Txn::new().then(Put::new("a/1", "new")).then(Delete::key("a/2"));
        client.txn(txn).await.expect("written");
        in_time("the cache changes", follower.changed()).await;
        let update = follower.take();
        assert!(!update.is_complete && update.deleted == ["a/2"], "{update:?}");
        assert_eq!(update.written.iter().map(|kv| &kv.value).collect::<Vec<_>>(), ["new"]);
    });
}

#[test]
fn leases_of_more_than_4_mib_are_all_listed_and_renewed() {
    let server = Server::start_open(&[]);
    block_on(async {
        let (client, mut ids) = (server.client(), Vec::new());
        for id in (1..=50).map(LeaseId) {
            let keys = (0..100).map(|lock| claim_key(format!("{lock:01000}").as_bytes(), id));
            ids.push(grant(&client, NewLease { id: id.0, ..for_an_hour() }, keys).await);
        }
        assert_eq!(client.renew_leases(&ids).await.expect("renewed").len(), 50);
        let first =
            client.first_leases(ListRequest { limit: 49, ..ListRequest::default() }).await.expect("a list");
        assert!(first.leases.len() == 49 && !first.next_page.is_empty());
    });
}

#[test]
fn config_get_asks_once_for_the_leases_of_all_overrides() {
    let server = Server::start_open(&[]);
    block_on(async {
        let set = ConfigSet::new(&server.client(), "shop").expect("a valid name");
        let by = Author { author: "ann".to_owned(), note: String::new() };
        set.put(&by, "log", json!({"level": "info"})).await.expect("published");
        let hour = Duration::from_secs(3600);
        set.put_for(&by, "log", &json!({"level": "debug"}), hour).await.expect("overridden");
        for item in 0..100 {
            set.put_for(&by, &format!("flag{item}"), &json!(1), hour).await.expect("overridden");
        }
    });
    let table = server.done(&["config", "get", "shop"]);
    assert_eq!(table.lines().filter(|line| line.ends_with(" by ann")).count(), 101, "{table}");
    assert_eq!(server.metric(r#"grpc_server_started_total{grpc_method="List""#), 1.0);
}

#[test]
fn config_diff_reads_only_the_versions_that_it_compares() {
    let server = Server::start_open(&[]);
    for value in ["1", "2", "3"] {
        server.done(&["config", "set", "shop", "workers", value]);
    }
    server.done(&["put", "/config-history/shop/1", "this would be an error"]);
    assert_eq!(server.done(&["config", "diff", "shop"]), "- workers = 2\n+ workers = 3\n");
}
