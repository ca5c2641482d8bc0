//! Lost leases, restarted servers and unreachable clusters.

use std::time::Duration;

use tenure_agent::services::{Service, Services, State, Status};
use tenure_client::{LeaseId, Options, Put};
use tokio::{sync::watch::Receiver, time::timeout};

use super::listed;
use crate::harness::{Endpoints, PATIENCE, Proxy, Server, block_on, eventually};

fn web() -> Service {
    let (ttl, grace) = (Duration::from_secs(1), Duration::ZERO);
    Service { id: Some("a".into()), ttl, grace, ..Service::new("web", "127.0.0.1") }
}

/// The next lease with which the instance is registered.
async fn registered(status: &mut Receiver<Status>, before: Option<LeaseId>) -> LeaseId {
    let is_new = |status: &Status| matches!(status, Status::Registered { lease } if Some(*lease) != before);
    let reached = timeout(PATIENCE, status.wait_for(is_new)).await;
    match reached.expect("it is registered in time").as_deref() {
        Ok(Status::Registered { lease }) => *lease,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_service_whose_lease_is_lost_is_registered_again() {
    let server = Server::start();
    block_on(async {
        let proxy = Proxy::to(&server.endpoint);
        let services = Services::new(proxy.client());
        let registration = services.register(web()).expect("valid");
        let mut status = registration.status();
        let first = registered(&mut status, None).await;

        // Nobody has deregistered it, although someone has revoked its lease.
        server.client().revoke(first).await.expect("revoked");
        let second = registered(&mut status, Some(first)).await;

        // The lease expires while the cluster is unreachable.
        proxy.set_reachable(false);
        listed(&Services::new(server.client()), "web", &[]).await;
        proxy.set_reachable(true);
        registered(&mut status, Some(second)).await;
        listed(&services, "web", &[State::Healthy]).await;
        registration.deregister().await;
        listed(&services, "web", &[]).await;
    });
}

#[test]
fn a_service_can_start_before_the_cluster_and_outlive_its_data() {
    let mut server = Server::start();
    server.kill();
    block_on(async {
        let services = Services::new(server.client());
        // Its first attempt fails soon.
        let client = server.client_with(Options::default());
        let registration = Services::new(client).register(web()).expect("valid");
        let mut status = registration.status();
        let is_told = |status: &Status| matches!(status, Status::Registering { error: Some(_) });
        timeout(PATIENCE, status.wait_for(is_told)).await.expect("in time").expect("it runs");
        server.restart();
        let first = registered(&mut status, None).await;

        server.restart();
        listed(&services, "web", &[State::Healthy]).await;

        // A new cluster at the same address knows nothing of the old leases.
        server.kill();
        std::fs::remove_dir_all(server.data_dir()).expect("removed");
        server.restart();
        registered(&mut status, Some(first)).await;
        listed(&services, "web", &[State::Healthy]).await;
    });
}

#[test]
fn readers_keep_their_last_copy_and_its_age_while_the_cluster_is_unreachable() {
    let mut server = Server::start();
    block_on(async {
        let proxy = Proxy::to(&server.endpoint);
        let services = Services::new(proxy.client());
        let registration = services.register(Service { ttl: PATIENCE, ..web() }).expect("valid");
        registered(&mut registration.status(), None).await;
        let mut follower = services.follow(Some("web")).await.expect("reachable");
        assert_eq!(follower.healthy().await.value.len(), 1);

        proxy.set_reachable(false);
        let old = Duration::from_secs(8);
        eventually("the copy is old", async || follower.healthy().await.age >= old).await;
        assert_eq!(follower.healthy().await.value.len(), 1);
        proxy.set_reachable(true);
        eventually("the copy is fresh", async || follower.healthy().await.age < old).await;

        // Changes arrive again, also from a server that has restarted, and from another cluster.
        services.start_maintenance("web", "a", "disk").await.expect("it exists");
        while follower.instances().await.value[0].state != State::Maintenance {
            timeout(PATIENCE, follower.changed()).await.expect("a change");
        }
        server.restart();
        Services::new(server.client()).end_maintenance("web", "a").await.expect("it is in maintenance");
        while follower.healthy().await.value.is_empty() {
            timeout(PATIENCE, follower.changed()).await.expect("a change");
        }
        server.client().put(Put::new("/services/web/b", r#"{"address":"::1"}"#)).await.expect("written");
        while follower.instances().await.value.len() < 2 {
            timeout(PATIENCE, follower.changed()).await.expect("a change");
        }
        server.kill();
        std::fs::remove_dir_all(server.data_dir()).expect("removed");
        server.restart();
        while follower.instances().await.value.iter().any(|instance| instance.id == "b") {
            timeout(PATIENCE, follower.changed()).await.expect("a change");
        }
    });
}

#[test]
fn an_instance_that_is_not_renewed_is_late_for_followers_too() {
    let server = Server::start();
    server.allow(&["--list=service"]);
    // When its runtime ends, nothing renews the lease any more.
    block_on(async {
        let web = Service { grace: PATIENCE, ..web() };
        let registration = Services::new(server.client()).register(web).expect("valid");
        registered(&mut registration.status(), None).await;
    });
    block_on(async {
        let mut follower = Services::new(server.client()).follow(None).await.expect("reachable");
        while follower.instances().await.value[0].state != State::Late {
            timeout(PATIENCE, follower.changed()).await.expect("a change");
        }
    });
}
