//! Each host has an agent. A program beside it keeps a session of Consul, and competes for a key as Consul's clients do. The faults of a
//! host strike only its agent.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use serde_json::{Value, json};
use tenure_agent::services;
use tenure_client::kv::records;
use tenure_client::{Client, Get, KeyRange, Txn};
use tenure_daemon::CONSUL_PREFIX;
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep_until};

use super::world::{Goal, Host, Recipe, World, call, pick, retry, sleep_ms};
use crate::agent::TestAgent;

const KEY: &str = "/v1/kv/leader";
/// Reads of other programs. They must not affect a session.
const READS: [&str; 4] =
    ["/v1/catalog/nodes", "/v1/catalog/services", "/v1/session/list", "/v1/health/state/any"];

#[derive(Clone, Default)]
pub(super) struct Consul {
    agents: BTreeMap<Host, TestAgent>,
    sessions: Rc<RefCell<BTreeMap<Host, String>>>,
    /// The sessions that got the key. They leave before they release it.
    holders: Rc<RefCell<BTreeSet<String>>>,
    /// Pairs of sessions that were holders at once. One of the two must have ended, but a late response hides which one. A session
    /// leaves its pair when a later renewal succeeds.
    overlaps: Rc<RefCell<Vec<BTreeSet<String>>>>,
    acquired: Rc<Goal>,
}

impl Recipe for Consul {
    fn keys() -> Vec<KeyRange> {
        let services = services::key_ranges(None).expect("there is no name that could be invalid");
        [vec![KeyRange::prefix(CONSUL_PREFIX)], services].concat()
    }

    async fn start(world: &World) -> Consul {
        let mut consul = Consul::default();
        for &host in world.hosts {
            consul.agents.insert(host, world.agent(host).await);
            spawn_local(consul.clone().run(host));
        }
        consul
    }

    async fn check_progress(&self, world: &World, healthy: &[Host]) {
        let settled_at = Instant::now() + world.progress_time_max();
        self.acquired.expect(world, healthy, "each session gets the key").await;
        if !healthy.is_empty() {
            let admin = world.cluster.admin();
            world
                .expect("the sessions of nodes that have left end", async || {
                    all_sessions_have_nodes(&admin).await
                })
                .await;
        }
        if rand::random_bool(0.25) {
            sleep_until(settled_at).await;
            self.check_that_sessions_stay(healthy).await;
        }
    }
}

impl Consul {
    /// The faults have had their effect. From now on, no session of a healthy agent may end.
    async fn check_that_sessions_stay(&self, healthy: &[Host]) {
        let before = self.sessions.borrow().clone();
        for host in healthy {
            for path in READS {
                self.agents[host].get(path).await;
            }
        }
        sleep_ms(5000..6000).await;
        for host in healthy {
            assert!(
                self.sessions.borrow()[host] == before[host],
                "the session of {host} has ended without a cause"
            );
        }
    }

    async fn run(self, host: Host) {
        let agent = &self.agents[host];
        loop {
            let terms = json!({
                "TTL": pick(&["", "10s", "60s"]),
                // The record of a delay also protects the key, which can hide a bug.
                "LockDelay": pick(&["0s", "1s"]),
                "Behavior": pick(&["release", "delete"]),
            });
            let created =
                retry(async || call(agent.request("PUT", "/v1/session/create").json(&terms)).await).await;
            let session = created.json()["ID"].as_str().expect("a session has an ID").to_owned();
            tracing::info!(%terms, "{host} has the session {session}");
            self.sessions.borrow_mut().insert(host, session.clone());
            tokio::select! {
                () = self.renew(agent, &session) => {}
                () = self.compete(host, agent, &session) => {}
            }
        }
    }

    /// Returns when the session has ended.
    async fn renew(&self, agent: &TestAgent, session: &str) {
        loop {
            sleep_ms(1000..3000).await;
            let overlap_count = self.overlaps.borrow().len();
            match call(agent.request("PUT", &format!("/v1/session/renew/{session}"))).await {
                Ok(reply) if reply.status == 404 => return,
                Ok(_) => {
                    for pair in &mut self.overlaps.borrow_mut()[..overlap_count] {
                        pair.remove(session);
                        assert!(!pair.is_empty(), "{session} and another live session both held the key");
                    }
                }
                Err(_) => {}
            }
        }
    }

    async fn compete(&self, host: Host, agent: &TestAgent, session: &str) {
        let write = async |verb| call(agent.request("PUT", &format!("{KEY}?{verb}={session}"))).await;
        loop {
            wait_until_free(agent, session).await;
            if !write("acquire").await.is_ok_and(|reply| reply.json() == true) {
                // Some callers clean up after any attempt. That must not free the key of another session.
                if rand::random_bool(0.3) {
                    retry(async || write("release").await).await;
                }
                sleep_ms(200..500).await;
                continue;
            }
            tracing::info!("{host} holds the key");
            for other in self.holders.borrow().iter() {
                self.overlaps.borrow_mut().push([other.clone(), session.to_owned()].into());
            }
            self.holders.borrow_mut().insert(session.to_owned());
            self.acquired.reach(host);
            sleep_ms(0..1000).await;
            self.holders.borrow_mut().remove(session);
            retry(async || write("release").await).await;
            sleep_ms(1500..3000).await;
        }
    }
}

/// Waits with blocking queries until no other session holds the key. Some callers do not look first.
async fn wait_until_free(agent: &TestAgent, session: &str) {
    if rand::random_bool(0.3) {
        return;
    }
    let mut index = 0;
    loop {
        let reply = retry(async || call(agent.request("GET", &format!("{KEY}?index={index}"))).await).await;
        index = reply.index();
        if reply.status == 404 || reply.json()[0].get("Session").is_none_or(|holder| holder == session) {
            return;
        }
    }
}

/// Reads the cluster's keys, because asking an agent for nodes would make it join their list.
async fn all_sessions_have_nodes(admin: &Client) -> Result<(), String> {
    let all = |kind| Get::prefix(format!("{CONSUL_PREFIX}{kind}/"));
    let read = Txn::new().then(all("sessions")).then(all("nodes"));
    let response = admin.txn(read).await.map_err(|error| error.to_string())?;
    for session in records(&response, 0) {
        let terms: Value = serde_json::from_slice(&session.value).expect("a session is JSON");
        if !records(&response, 1).iter().any(|node| terms["NodeLease"] == node.lease) {
            return Err(format!("the node of this session has left: {terms}"));
        }
    }
    Ok(())
}
