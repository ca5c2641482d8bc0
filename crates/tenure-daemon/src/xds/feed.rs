//! Turns the agent's copy of the services into what xDS streams send: the list of clusters, and an *assignment* (the endpoints) for each
//! subscribed name. One task encodes a changed assignment once, and marks it as due for its subscribers.

mod audience;
mod clusters;
mod endpoints;
mod hosts;
mod recovery;
mod service;
mod subscriber;

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use tokio::{
    task::coop::consume_budget,
    time::{MissedTickBehavior, interval},
};

pub(super) use self::subscriber::Subscriber;
use self::{clusters::Clusters, hosts::Hosts, recovery::Recovery, service::Service};
use crate::{context::Context, copies::catalog::ServiceQueue};

/// How often the feed looks at what it holds back. Changes of instances do not wait for this.
const RETRY_EVERY: Duration = Duration::from_millis(250);

pub(crate) struct Feed {
    agent: Arc<Context>,
    changed: Arc<ServiceQueue>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The subscribed services, by their name in lower case and then as clients spell it.
    services: BTreeMap<String, BTreeMap<Arc<str>, Service>>,
    /// The keys in `services` that have new subscribers.
    joined: BTreeSet<String>,
    clusters: Clusters,
    last_subscriber_id: u64,
}

impl Feed {
    pub(crate) fn new(agent: Arc<Context>) -> Arc<Feed> {
        let changed = agent.catalog.list().start_preview();
        Arc::new(Feed { agent, changed, state: Mutex::default() })
    }

    pub(crate) async fn run(self: Arc<Self>) {
        let agent = &*self.agent;
        let own = agent.local.all_own();
        own.iter().for_each(|one| self.state().clusters.add_empty(&one.service));
        let mut recovery = Recovery::new(agent.catalog.until_started().await, own);
        let mut hosts = Hosts::new(Arc::clone(&self.changed), hosts::ask_system);
        let mut unfinished = BTreeSet::new();
        let mut ticks = interval(RETRY_EVERY);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let mut keys = tokio::select! {
                () = self.changed.added.notified() => BTreeSet::new(),
                _ = ticks.tick() => {
                    hosts.forget_unused();
                    self.state().clusters.remove_expired(agent, &mut recovery);
                    // The catalog stops following a single service if it cannot read it.
                    if agent.catalog.follows_singles() {
                        unfinished.extend(self.state().services.keys().cloned());
                    }
                    mem::take(&mut unfinished)
                }
            };
            keys.extend(self.take_changes(&recovery));
            for key in keys {
                for service in self.state().services.get_mut(&key).into_iter().flat_map(BTreeMap::values_mut)
                {
                    if !service.update(agent, &mut recovery, &mut hosts) {
                        unfinished.insert(key.clone());
                    }
                }
                consume_budget().await;
            }
        }
    }

    /// Updates the list of clusters. Returns the keys of the services that have changes or new subscribers.
    fn take_changes(&self, recovery: &Recovery) -> BTreeSet<String> {
        let mut state = self.state();
        let mut keys = self.changed.take();
        for key in &keys {
            state.clusters.set_instances(key, &self.agent.catalog.list().latest(key));
            for service in state.services.get_mut(key).into_iter().flat_map(BTreeMap::values_mut) {
                service.must_rebuild = true;
            }
        }
        state.clusters.update(&self.agent.catalog, recovery);
        keys.append(&mut state.joined);
        keys
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics while it is locked")
    }
}
