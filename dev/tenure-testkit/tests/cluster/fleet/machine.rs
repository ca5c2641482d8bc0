//! One machine of the fleet. It has an agent, and an application that registers an instance and follows its service with blocking queries.
//! The machine records its faults, from which the deadlines of V6 follow.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use rand::seq::SliceRandom;
use serde_json::{Value, json};
use tenure_client::{Client, Options};
use tenure_testkit::{TestAgent, TestCluster};
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep};

use super::proxy::Proxy;
use crate::agent::xds::client::free_address;

pub(super) const TTL: Duration = Duration::from_secs(10);
const CRITICAL_AFTER: Duration = Duration::from_secs(5);
/// Short enough for instances to be removed within a round.
const GRACE: Duration = Duration::from_secs(5);
/// How long a change may take to reach all agents.
pub(super) const SPREAD_TIME: Duration = Duration::from_secs(1);
/// How long an agent may take to catch up after a fault of its own, or of a member.
pub(super) const CATCH_UP_TIME: Duration = Duration::from_secs(15);
const INSTANCES_PER_SERVICE: usize = 12;

pub(super) struct Machine {
    /// Also the name of its node, and the ID of its instance.
    pub(super) host: String,
    pub(super) service: String,
    pub(super) agent: TestAgent,
    /// The healthy instances in the last answer to the application. `None` after an error.
    pub(super) listed: RefCell<Option<BTreeSet<String>>>,
    pub(super) proxy: Option<Proxy>,
    pub(super) is_running: Cell<bool>,
    /// How long its instance stays healthy without the agent.
    healthy_for: Duration,
    offline_since: Cell<Option<Instant>>,
    failing_since: Cell<Option<Instant>>,
    caught_up_at: Cell<Instant>,
    /// Until then, its agent may keep instances that have expired (V8).
    pub(super) recovered_at: Cell<Instant>,
}

impl Machine {
    pub(super) async fn start(cluster: &TestCluster, number: usize) -> Rc<Machine> {
        let host = format!("a{number}");
        let critical_after = (number % 3 == 2).then_some(CRITICAL_AFTER);
        let xds = (number % 4 < 2).then(free_address);
        let mut endpoints = cluster.endpoints(&host, cluster.members());
        endpoints.shuffle(&mut rand::rng());
        let client = move || Client::new(&endpoints, Options::default()).expect("the endpoints are valid");
        let agent = cluster.launch_agent(&host, client, |settings| {
            settings.address = Some(format!("127.0.1.{number}"));
            settings.xds = xds;
            settings.ttl = TTL;
            settings.grace = GRACE;
            settings.critical_after = critical_after;
        });
        agent.wait_until_healthy().await;
        let machine = Rc::new(Machine {
            host,
            service: format!("s{}", number / INSTANCES_PER_SERVICE),
            agent,
            listed: RefCell::default(),
            proxy: xds.map(|_| Proxy::default()),
            is_running: Cell::new(true),
            healthy_for: critical_after.unwrap_or(TTL),
            offline_since: Cell::default(),
            failing_since: Cell::default(),
            caught_up_at: Cell::new(Instant::now()),
            recovered_at: Cell::new(Instant::now()),
        });
        machine.register().await;
        spawn_local(Rc::clone(&machine).follow());
        let own = Rc::clone(&machine);
        spawn_local(async move {
            if let Some((proxy, address)) = own.proxy.as_ref().zip(xds) {
                proxy.follow(address, &own.service).await;
            }
        });
        machine
    }

    /// Only reports change the status of the check, because its TTL is longer than a run.
    pub(super) async fn register(&self) {
        self.failing_since.set(None);
        let instance = json!({"Name": self.service, "ID": self.host, "Port": 80, "Check": {"TTL": "2h", "Status": "passing"}});
        self.agent.put("/v1/agent/service/register", instance).await.ok();
    }

    pub(super) async fn report(&self, passes: bool) {
        let verb = if passes { "pass" } else { "fail" };
        tracing::info!("{} reports {verb}", self.host);
        self.failing_since.set((!passes).then(|| self.failing_since.get().unwrap_or_else(Instant::now)));
        self.agent.put(&format!("/v1/agent/check/{verb}/service:{}", self.host), json!({})).await.ok();
    }

    async fn follow(self: Rc<Self>) {
        let mut index = 0;
        loop {
            let path = format!("/v1/health/service/{}?passing&index={index}", self.service);
            match self.agent.request("GET", &path).try_send().await {
                Ok(reply) if reply.status == 200 => {
                    index = reply.index();
                    let id = |entry: &Value| entry["Service"]["ID"].as_str().expect("an ID").to_owned();
                    self.listed
                        .replace(Some(reply.json().as_array().expect("a list").iter().map(id).collect()));
                }
                _ => {
                    index = 0;
                    self.listed.take();
                    sleep(SPREAD_TIME / 4).await;
                }
            }
        }
    }

    /// The agent is down, or cut off from the cluster.
    pub(super) fn note_offline(&self) {
        self.offline_since.update(|since| since.or(Some(Instant::now())));
    }

    pub(super) fn note_online(&self) {
        self.offline_since.set(None);
        self.note_interruption();
    }

    pub(super) fn note_interruption(&self) {
        self.caught_up_at.set(Instant::now() + CATCH_UP_TIME);
        self.recovered_at.set(Instant::now() + 2 * CATCH_UP_TIME);
    }

    pub(super) fn is_online(&self) -> bool {
        self.offline_since.get().is_none()
    }

    pub(super) fn passes(&self) -> bool {
        self.failing_since.get().is_none()
    }

    /// From when this machine must not list the instance of `owner` as healthy.
    pub(super) fn deadline_for(&self, owner: &Machine) -> Option<Instant> {
        let failed = owner.failing_since.get();
        if self.host == owner.host {
            return Some(failed? + SPREAD_TIME);
        }
        let known = match owner.offline_since.get() {
            Some(since) => since + owner.healthy_for,
            None => owner.caught_up_at.get().clamp(failed?, failed? + owner.healthy_for),
        };
        self.is_online().then(|| self.caught_up_at.get().max(known + SPREAD_TIME))
    }
}
