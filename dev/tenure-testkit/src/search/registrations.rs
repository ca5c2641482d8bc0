//! Each host registers an instance and lists all instances, either with the library or through an agent. The instances pass, fail and
//! deregister at random.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use serde_json::json;
use tenure_agent::services::{Check, Service, Services, key_ranges};
use tenure_client::{Client, KeyRange};
use tokio::sync::watch;
use tokio::task::spawn_local;

use super::world::{Host, Recipe, World, call, pick, retry, sleep_ms};
use crate::agent::TestAgent;

const SERVICE: &str = "web";
/// The address of the instances whose check never passes. The others have that of their host.
const BROKEN: &str = "broken";
/// Longer than a run, so that only reports change the health.
const REPORT_TTL: Duration = Duration::from_secs(7200);
/// After an outage, lists keep missing instances for this long.
const RECOVERY_TIME_MAX: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wanted {
    Passing,
    Failing,
    Deregistered,
}

#[derive(Clone, Default)]
pub(super) struct Registrations {
    wanted: Rc<BTreeMap<Host, watch::Sender<Wanted>>>,
    /// The healthy instances that each host has last seen.
    lists: Rc<RefCell<BTreeMap<Host, BTreeSet<String>>>>,
}

impl Recipe for Registrations {
    fn keys() -> Vec<KeyRange> {
        key_ranges(None).expect("there is no name that could be invalid")
    }

    async fn start(world: &World) -> Registrations {
        let wanted = world.hosts.iter().map(|host| (*host, watch::Sender::new(Wanted::Passing))).collect();
        let all = Registrations { wanted: Rc::new(wanted), ..Registrations::default() };
        let ttl = world.ttl;
        for &host in world.hosts {
            let wanted = all.wanted[host].subscribe();
            let all = all.clone();
            if rand::random() {
                tracing::info!("{host} has an agent");
                let agent = world.agent(host).await;
                spawn_local(register_at_agent(host, agent.clone(), wanted));
                spawn_local(all.follow_agent(host, agent));
            } else {
                world.run(host, move |client| register(host, client, ttl, wanted.clone()));
                world.run(host, move |client| all.clone().follow(host, client));
            }
        }
        all
    }

    async fn check_progress(&self, world: &World, healthy: &[Host]) {
        let is_passing = |host: &&Host| *self.wanted[**host].borrow() == Wanted::Passing;
        let expected: BTreeSet<_> =
            healthy.iter().filter(is_passing).map(|host| (*host).to_owned()).collect();
        let are_current = async || {
            let lists = self.lists.borrow();
            let are_current = healthy.iter().all(|host| lists.get(host) == Some(&expected));
            are_current
                .then_some(())
                .ok_or_else(|| format!("expected {expected:?}, but the lists are {lists:?}"))
        };
        let time = world.progress_time_max() + RECOVERY_TIME_MAX;
        world.expect_within(time, "each list has exactly the healthy instances", are_current).await;

        // The next fault meets these changes on their way.
        for (host, wanted) in self.wanted.iter().filter(|_| rand::random()) {
            let next = pick(&[Wanted::Passing, Wanted::Passing, Wanted::Failing, Wanted::Deregistered]);
            tracing::info!("the instance of {host} is {next:?}");
            wanted.send_replace(next);
        }
        sleep_ms(0..20).await;
    }
}

impl Registrations {
    async fn follow(self, host: Host, client: Client) {
        let services = Services::new(client);
        let mut follower = retry(async || services.follow(Some(SERVICE)).await).await;
        loop {
            let healthy = follower.healthy().await.value;
            self.note_list(host, healthy.into_iter().map(|instance| instance.record.address).collect());
            follower.changed().await;
        }
    }

    async fn follow_agent(self, host: Host, agent: TestAgent) {
        let mut index = 0;
        loop {
            let path = format!("/v1/health/service/{SERVICE}?passing&index={index}");
            let reply = retry(async || call(agent.request("GET", &path)).await).await;
            index = reply.index();
            let entries = reply.json();
            let entries = entries.as_array().expect("it is a list").iter();
            let addresses = entries.filter_map(|entry| entry["Service"]["Address"].as_str());
            self.note_list(host, addresses.map(str::to_owned).collect());
        }
    }

    fn note_list(&self, host: Host, healthy: Vec<String>) {
        tracing::info!("{host} lists {healthy:?}");
        let distinct: BTreeSet<_> = healthy.iter().cloned().collect();
        assert_eq!(distinct.len(), healthy.len(), "{host} lists an instance twice");
        assert!(!distinct.contains(BROKEN), "{host} lists an instance as healthy that has never passed");
        self.lists.borrow_mut().insert(host, distinct);
    }
}

async fn register(host: Host, client: Client, ttl: Duration, mut wanted: watch::Receiver<Wanted>) {
    let services = Services::new(client);
    let register = |address: &str| {
        let id = Some(format!("{address}-{host}"));
        let checks = vec![Check::reports(REPORT_TTL)];
        services.register(Service { id, ttl, checks, ..Service::new(SERVICE, address) }).expect("it is valid")
    };
    let _broken = register(BROKEN);
    let mut registration = None;
    loop {
        let now = *wanted.borrow_and_update();
        if now != Wanted::Deregistered {
            let health = if now == Wanted::Passing { Ok("up") } else { Err("down") };
            registration.get_or_insert_with(|| register(host)).report(health);
        } else if let Some(registration) = registration.take() {
            registration.deregister().await;
        }
        wanted.changed().await.expect("the recipe outlives its programs");
    }
}

/// It does not notice a restart of the agent, which must keep the registration.
async fn register_at_agent(host: Host, agent: TestAgent, mut wanted: watch::Receiver<Wanted>) {
    let put = async |path: String, body| {
        retry(async || call(agent.request("PUT", &format!("/v1/agent/{path}")).json(&body)).await).await;
    };
    let register = async |address: &str| {
        let check = json!({"TTL": format!("{REPORT_TTL:?}")});
        put(
            "service/register".to_owned(),
            json!({"Name": SERVICE, "ID": address, "Address": address, "Check": check}),
        )
        .await;
    };
    register(BROKEN).await;
    loop {
        let now = *wanted.borrow_and_update();
        if now == Wanted::Deregistered {
            put(format!("service/deregister/{host}"), json!({})).await;
        } else {
            register(host).await;
            let verb = if now == Wanted::Passing { "pass" } else { "fail" };
            put(format!("check/{verb}/service:{host}"), json!({})).await;
        }
        wanted.changed().await.expect("the recipe outlives its programs");
    }
}
