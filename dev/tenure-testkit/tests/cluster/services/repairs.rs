//! Registrations on a full store, and processes with the same ID of which one is cut off.

use std::time::Duration;

use tenure_agent::services::{Check, Registration, Service, Services, State, Status};
use tenure_testkit::{SMALL_QUOTA, TestCluster, eventually, in_time, simulate};

use super::listed;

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
fn failing_and_stopping_instances_leave_a_full_store_and_return_unless_deregistered() {
    simulate(async || {
        let cluster = TestCluster::start_with(1, &[SMALL_QUOTA]).await;
        let services = Services::new(cluster.patient_client("a"));
        let failing = healthy(&services, "failing").await;
        let stopping = Service { id: Some("b".into()), checks: Vec::new(), ..web("stopping") };
        let stopping = services.register(stopping).expect("valid");
        listed(&services, "web", &[State::Healthy; 2]).await;
        cluster.fill_store().await;
        failing.report(Err("down"));
        stopping.set_stopping(true);
        listed(&services, "web", &[]).await;
        reports(&failing, "space exceeded").await;

        services.deregister("web", "b").await.expect("it has a lease");
        becomes(&stopping, Status::Deregistered).await;
        failing.report(Ok(""));
        cluster.free_store().await;
        healthy_at(&services, "failing").await;
    });
}

#[test]
fn a_replaced_instance_returns_when_its_successor_is_late() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let services = Services::new(cluster.patient_client("a"));
        let old = healthy(&services, "old").await;
        let new = Service { ttl: Duration::from_secs(1), grace: LONG, checks: Vec::new(), ..web("new") };
        let _new = Services::new(cluster.patient_client("far")).register(new).expect("valid");
        becomes(&old, Status::Replaced).await;
        cluster.refuse("far");
        healthy_at(&services, "old").await;
    });
}

#[test]
fn an_instance_that_was_cut_off_leaves_its_successor_listed_and_is_deregistered_with_it() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let services = Services::new(cluster.patient_client("a"));
        let old =
            Service { ttl: Duration::from_secs(3), grace: Duration::ZERO, checks: Vec::new(), ..web("old") };
        let old = Services::new(cluster.patient_client("far")).register(old).expect("valid");
        eventually("it is registered", async || matches!(*old.status().borrow(), Status::Registered { .. }))
            .await;
        cluster.refuse("far");
        listed(&services, "web", &[]).await;
        let new = healthy(&services, "new").await;
        cluster.heal("far");
        becomes(&old, Status::Replaced).await;
        healthy_at(&services, "new").await;

        services.deregister("web", "a").await.expect("it exists");
        becomes(&old, Status::Deregistered).await;
        becomes(&new, Status::Deregistered).await;
    });
}
