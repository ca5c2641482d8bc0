//! Lost leases, restarted servers and unreachable clusters.

use std::time::Duration;

use tenure_agent::services::{Service, Services, State, Status};
use tenure_client::{LeaseId, Put};
use tenure_testkit::{LONG_TIMEOUT, TestCluster, eventually, in_time, simulate};
use tokio::sync::watch::Receiver;
use tokio::time::timeout;

use super::listed;

fn web() -> Service {
    let (ttl, grace) = (Duration::from_secs(1), Duration::ZERO);
    Service { id: Some("a".into()), ttl, grace, ..Service::new("web", "127.0.0.1") }
}

/// The next lease with which the instance is registered.
async fn registered(status: &mut Receiver<Status>, before: Option<LeaseId>) -> LeaseId {
    let is_new = |status: &Status| matches!(status, Status::Registered { lease } if Some(*lease) != before);
    let reached = timeout(LONG_TIMEOUT, status.wait_for(is_new)).await;
    match reached.expect("it is registered in time").as_deref() {
        Ok(Status::Registered { lease }) => *lease,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_service_whose_lease_is_lost_is_registered_again() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let services = Services::new(cluster.patient_client("far"));
        let registration = services.register(web()).expect("valid");
        let mut status = registration.status();
        let first = registered(&mut status, None).await;

        // Nobody has deregistered it, although someone has revoked its lease.
        cluster.patient_client("a").revoke(first).await.expect("revoked");
        let second = registered(&mut status, Some(first)).await;

        // The lease expires while the cluster is unreachable.
        cluster.refuse("far");
        listed(&Services::new(cluster.patient_client("a")), "web", &[]).await;
        cluster.heal("far");
        registered(&mut status, Some(second)).await;
        listed(&services, "web", &[State::Healthy]).await;
        registration.deregister().await;
        listed(&services, "web", &[]).await;
    });
}

#[test]
fn a_service_can_start_before_the_cluster_and_outlive_its_data() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        cluster.kill("m1");
        let services = Services::new(cluster.patient_client("a"));
        // Its first attempt fails soon.
        let client = cluster.client("a");
        let registration = Services::new(client).register(web()).expect("valid");
        let mut status = registration.status();
        let is_told = |status: &Status| matches!(status, Status::Registering { error: Some(_) });
        timeout(LONG_TIMEOUT, status.wait_for(is_told)).await.expect("in time").expect("it runs");
        cluster.restart("m1");
        cluster.wait_until_serving().await;
        let first = registered(&mut status, None).await;

        cluster.restart("m1");
        cluster.wait_until_serving().await;
        listed(&services, "web", &[State::Healthy]).await;

        // A new cluster at the same address knows nothing of the old leases.
        cluster.replace_data();
        cluster.wait_until_serving().await;
        registered(&mut status, Some(first)).await;
        listed(&services, "web", &[State::Healthy]).await;
    });
}

#[test]
fn readers_keep_their_last_copy_and_its_age_while_the_cluster_is_unreachable() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let services = Services::new(cluster.patient_client("far"));
        let registration = services.register(Service { ttl: LONG_TIMEOUT, ..web() }).expect("valid");
        registered(&mut registration.status(), None).await;
        let mut follower = services.follow(Some("web")).await.expect("reachable");
        assert_eq!(follower.healthy().await.value.len(), 1);

        cluster.refuse("far");
        let old = Duration::from_secs(8);
        eventually("the copy is old", async || follower.healthy().await.age >= old).await;
        assert_eq!(follower.healthy().await.value.len(), 1);
        cluster.heal("far");
        eventually("the copy is fresh", async || follower.healthy().await.age < old).await;

        // Changes arrive again, also from a server that has restarted, and from another cluster.
        services.start_maintenance("web", "a", "disk").await.expect("it exists");
        while follower.instances().await.value[0].state != State::Maintenance {
            in_time("the list changes", follower.changed()).await;
        }
        cluster.restart("m1");
        cluster.wait_until_serving().await;
        Services::new(cluster.patient_client("a"))
            .end_maintenance("web", "a")
            .await
            .expect("it is in maintenance");
        while follower.healthy().await.value.is_empty() {
            in_time("the list changes", follower.changed()).await;
        }
        cluster
            .patient_client("a")
            .put(Put::new("/services/web/b", r#"{"address":"::1"}"#))
            .await
            .expect("written");
        while follower.instances().await.value.len() < 2 {
            in_time("the list changes", follower.changed()).await;
        }
        cluster.replace_data();
        cluster.wait_until_serving().await;
        while follower.instances().await.value.iter().any(|instance| instance.id == "b") {
            in_time("the list changes", follower.changed()).await;
        }
    });
}

#[test]
fn an_instance_that_is_not_renewed_is_late_for_followers_too() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let services = Services::new(cluster.patient_client("web"));
        let register = async move { services.register(Service { grace: LONG_TIMEOUT, ..web() }) };
        let registration = cluster.spawn("web", register).await.expect("no panic").expect("valid");
        registered(&mut registration.status(), None).await;
        cluster.kill("web");
        let mut follower = Services::new(cluster.patient_client("a")).follow(None).await.expect("reachable");
        while follower.instances().await.value[0].state != State::Late {
            in_time("the list changes", follower.changed()).await;
        }
    });
}
