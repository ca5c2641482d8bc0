//! Registrations as holds.

use serde_json::{Value, json};
use tenure_agent::services::{Service, Services};
use tenure_testkit::{SMALL_QUOTA, TestCluster, eventually, simulate};
use tokio::time::sleep;

use super::{
    super::{SECOND, all_are, instances},
    assert_lost, path, renew, request, take, watch,
};

fn web(address: &str) -> Value {
    json!({"service": "web", "id": "1", "address": address, "port": 80})
}

fn stand_in(address: &str) -> Value {
    let mut body = web(address);
    body["stand_in"] = true.into();
    body
}

#[test]
fn an_instance_reports_its_health_and_recovers_in_its_grace_period() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let hold = take(&agent, web("one")).await;
        assert!(hold["witness"].as_str().unwrap().ends_with(" one:80"));
        assert!(all_are(&cluster, "healthy").await);
        agent.put(&path(&hold), json!({"status": "critical", "output": "no database"})).await.ok();
        renew(&agent, &hold).await.ok();
        assert_eq!(instances(&cluster).await[0]["output"], "no database");
        assert!(all_are(&cluster, "critical").await);

        sleep(20 * SECOND).await;
        assert!(all_are(&cluster, "late").await);
        agent.put(&path(&hold), json!({"status": "passing"})).await.ok();
        assert!(all_are(&cluster, "healthy").await);
        agent.delete(&path(&hold)).await.ok();
        assert_eq!(instances(&cluster).await, json!([]));
    });
}

#[test]
fn a_replaced_program_stands_in_until_the_instance_is_deregistered() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let services = Services::new(cluster.admin());
        let old = take(&agent, web("old")).await;
        let watch = watch(&agent, &old).await;
        let service = Service { id: Some("1".to_owned()), ..Service::new("web", "library") };
        let library = services.register(service).unwrap();
        assert_lost(watch.reply().await, "replaced");

        let waiting = request(&agent, stand_in("old")).start();
        sleep(60 * SECOND).await;
        assert_eq!(instances(&cluster).await[0]["address"], "library");
        library.deregister().await;
        let old = waiting.reply().await.json();

        let new = take(&agent, web("new")).await;
        assert_lost(renew(&agent, &old).await, "replaced");
        let waiting = request(&agent, stand_in("old")).start();
        sleep(SECOND).await;
        services.deregister("web", "1").await.unwrap();
        assert_lost(renew(&agent, &new).await, "deregistered");
        assert_lost(waiting.reply().await, "deregistered");
        assert_eq!(instances(&cluster).await, json!([]));
    });
}

#[test]
fn a_failing_program_replaces_no_healthy_one() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let healthy = take(&agent, web("old")).await;
        let failing = json!({"service": "web", "id": "1", "status": "critical", "wait": "2s"});
        request(&agent, failing).send().await.fails(409, "another process is listed");
        renew(&agent, &healthy).await.ok();
    });
}

#[test]
fn a_full_store_renews_a_passing_instance_and_removes_a_failing_one() {
    simulate(async || {
        let cluster = TestCluster::start_with(1, &[SMALL_QUOTA]).await;
        let agent = cluster.agent("a").await;
        let hold = take(&agent, json!({"service": "web", "ttl": "1h"})).await;
        cluster.fill_store().await;
        let renewed =
            agent.put(&path(&hold), json!({"status": "passing", "output": "12 connections"})).await.json();
        assert!(renewed["report_error"].as_str().unwrap().contains("space"), "{renewed}");
        assert_eq!(
            agent.put(&path(&hold), json!({"status": "passing"})).await.json().get("report_error"),
            None
        );
        assert_lost(agent.put(&path(&hold), json!({"status": "critical"})).await, "broken");
        eventually("the instance is gone", async || instances(&cluster).await == json!([])).await;
    });
}

#[test]
fn a_stream_can_have_more_instances_than_a_page() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let mut lists = agent.events("/api/v1/services/web?all&limit=1").await;
        for id in ["1", "2"] {
            take(&agent, json!({"service": "web", "id": id})).await;
        }
        while lists.event().await.as_array().unwrap().len() < 2 {}
    });
}
