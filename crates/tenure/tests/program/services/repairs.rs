//! A registration repairs its key, and shares it with other processes that have the same ID.

use std::time::Duration;

use tenure_agent::services::{Check, Registration, Service, Services, State, Status};
use tenure_client::{Delete, Put};

use super::listed;
use crate::harness::{Cluster, Endpoints, Server, block_on, eventually, in_time};

const KEY: &str = "/services/web/a";

/// No test can pass because a lease or a report expires.
const LONG: Duration = Duration::from_secs(3600);

fn web(address: &str) -> Service {
    Service {
        id: Some("a".into()),
        ttl: LONG,
        checks: vec![Check::reports(LONG)],
        ..Service::new("web", address)
    }
}

/// Registers `web/a`, and waits until it is listed as healthy.
async fn healthy(services: &Services, address: &str) -> Registration {
    let registration = services.register(web(address)).expect("valid");
    registration.report(Ok(""));
    healthy_at(services, address).await;
    registration
}

async fn healthy_at(services: &Services, address: &str) {
    let is_listed = async || listed(services, "web", &[State::Healthy]).await[0].record.address == address;
    eventually(&format!("{address} is listed"), is_listed).await;
}

async fn becomes(registration: &Registration, wanted: Status) {
    let mut status = registration.status();
    in_time(&format!("it is {wanted:?}"), status.wait_for(|status| *status == wanted))
        .await
        .expect("it runs");
}

async fn reports(registration: &Registration, text: &str) {
    let is_told =
        |status: &Status| matches!(status, Status::Registering { error: Some(why) } if why.contains(text));
    in_time(&format!("it reports {text}"), registration.status().wait_for(is_told)).await.expect("it runs");
}

#[test]
fn a_deleted_or_overwritten_key_is_repaired_until_the_instance_is_deregistered() {
    repairs_its_key(&Server::start_any());
}

#[test]
fn repairs_need_permissions_only_for_the_keys_of_the_service() {
    let server = Server::start();
    server.add_users(&["/services/web/", "/maintenance/web/"]);
    repairs_its_key(&server.user("ann"));
}

fn repairs_its_key(server: &impl Endpoints) {
    block_on(async {
        let client = server.client();
        let services = Services::new(client.clone());
        let web = healthy(&services, "own").await;
        client.delete(Delete::key(KEY)).await.expect("deleted");
        healthy_at(&services, "own").await;
        for put in [Put::new(KEY, "other"), Put::new(KEY, "other").ignore_lease()] {
            client.put(put).await.expect("written");
            healthy_at(&services, "own").await;
        }
        services.deregister("web", "a").await.expect("it exists");
        becomes(&web, Status::Deregistered).await;
        listed(&services, "web", &[]).await;
    });
}

#[test]
fn one_deleted_key_among_many_is_repaired() {
    let server = Server::start_any();
    block_on(async {
        let services = Services::new(server.client());
        let instance = |id: u32| Service { id: Some(id.to_string()), checks: Vec::new(), ..web("own") };
        let _all: Vec<_> = (0..300).map(|id| services.register(instance(id)).expect("valid")).collect();
        listed(&services, "web", &[State::Healthy; 300]).await;
        server.done(&["del", "/services/web/7"]);
        listed(&services, "web", &[State::Healthy; 300]).await;
    });
}

#[test]
fn an_instance_is_replaced_only_while_its_successor_is_healthy() {
    let server = Server::start_any();
    block_on(async {
        let services = Services::new(server.client());
        let old = healthy(&services, "old").await;
        let new = services.register(web("new")).expect("valid");
        reports(&new, "another process").await;
        assert!(matches!(*old.status().borrow(), Status::Registered { .. }));
        new.report(Ok(""));
        becomes(&old, Status::Replaced).await;
        new.report(Err("down"));
        healthy_at(&services, "old").await;
        new.report(Ok(""));
        healthy_at(&services, "new").await;
        new.deregister().await;
        healthy_at(&services, "old").await;
    });
}

#[test]
fn an_old_entry_that_returns_with_a_forced_cluster_is_corrected() {
    let mut cluster = Cluster::start(3, &[]);
    let behind = cluster.follower();
    block_on(async {
        let earlier = healthy(&Services::new(cluster.members[behind].client()), "earlier").await;
        cluster.stop(behind);
        earlier.deregister().await;
        let services = Services::new(cluster.client());
        let web = healthy(&services, "own").await;
        web.report(Err("down"));
        listed(&services, "web", &[State::Critical]).await;
        (0..3).filter(|at| *at != behind).for_each(|at| cluster.kill(at));
        cluster.force(behind).expect("it starts");
        assert_eq!(listed(&services, "web", &[State::Critical]).await[0].record.address, "own");
    });
}
