//! A registration repairs its key, and shares it with other processes that have the same ID.

use std::time::Duration;

use tenure_agent::services::{Check, Registration, Service, Services, State, Status};
use tenure_client::{Delete, Put};

use super::listed;
use crate::harness::{
    Cluster, Endpoints, Proxy, SMALL_QUOTA, Server, block_on, eventually, fill_store, free_store, in_time,
};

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
fn failing_and_stopping_instances_leave_a_full_store_and_return_unless_deregistered() {
    let server = Server::start_with(&[SMALL_QUOTA]);
    block_on(async {
        let services = Services::new(server.client());
        let failing = healthy(&services, "failing").await;
        let stopping = Service { id: Some("b".into()), checks: Vec::new(), ..web("stopping") };
        let stopping = services.register(stopping).expect("valid");
        listed(&services, "web", &[State::Healthy; 2]).await;
        fill_store(&server);
        failing.report(Err("down"));
        stopping.set_stopping(true);
        listed(&services, "web", &[]).await;
        reports(&failing, "space exceeded").await;

        services.deregister("web", "b").await.expect("it has a lease");
        becomes(&stopping, Status::Deregistered).await;
        failing.report(Ok(""));
        free_store(&server);
        healthy_at(&services, "failing").await;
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
fn a_replaced_instance_returns_when_its_successor_is_late() {
    let server = Server::start();
    block_on(async {
        let (services, proxy) = (Services::new(server.client()), Proxy::to(&server.endpoint));
        let old = healthy(&services, "old").await;
        let new = Service { ttl: Duration::from_secs(1), grace: LONG, checks: Vec::new(), ..web("new") };
        let _new = Services::new(proxy.client()).register(new).expect("valid");
        becomes(&old, Status::Replaced).await;
        proxy.set_reachable(false);
        healthy_at(&services, "old").await;
    });
}

#[test]
fn an_instance_that_was_cut_off_leaves_its_successor_listed_and_is_deregistered_with_it() {
    let server = Server::start();
    block_on(async {
        let (services, proxy) = (Services::new(server.client()), Proxy::to(&server.endpoint));
        let old =
            Service { ttl: Duration::from_secs(3), grace: Duration::ZERO, checks: Vec::new(), ..web("old") };
        let old = Services::new(proxy.client()).register(old).expect("valid");
        eventually("it is registered", async || matches!(*old.status().borrow(), Status::Registered { .. }))
            .await;
        proxy.set_reachable(false);
        listed(&services, "web", &[]).await;
        let new = healthy(&services, "new").await;
        proxy.set_reachable(true);
        becomes(&old, Status::Replaced).await;
        healthy_at(&services, "new").await;

        services.deregister("web", "a").await.expect("it exists");
        becomes(&old, Status::Deregistered).await;
        becomes(&new, Status::Deregistered).await;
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
