//! Maintains the list of *nodes*, Consul's term for the running agents. Each node has a key that is attached to its own lease.
//!
//! An agent joins the list when a caller needs it, when its node has checks, when another agent has joined, or when there are sessions. So
//! a cluster whose users need neither Consul's nodes nor its sessions has no such leases.

use std::{convert::Infallible, sync::Arc, time::Duration};

use tenure_client::{
    Cache, Client, Get, LeaseId, Put,
    leases::{Granted, NewLease},
};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use super::{
    consul_store::keys::{self, NODES, SESSIONS},
    copies::catalog::Catalog,
    local::Local,
    problem::{Problem, Result},
    settings::Settings,
};
pub(super) use crate::services::node::Node;

const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The server logs each refusal. A caller who needs the list ends this pause.
const RETRY_PAUSE_FORBIDDEN: Duration = Duration::from_secs(600);

/// The first agent gives the others this much time to follow, before it shows the list.
const OTHERS_WAIT: Duration = Duration::from_millis(300);

pub(super) struct Nodes {
    client: Client,
    local: Arc<Local>,
    catalog: Arc<Catalog>,
    ttl: Duration,
    /// False for the agent of a console, which is no node unless it is asked.
    follows_others: bool,
    /// Whether a caller has needed the list. Each new need sends it again.
    is_needed: watch::Sender<bool>,
    /// The lease of this node, or why it has none. `None` until that is known.
    own: watch::Sender<Option<Result<LeaseId>>>,
    /// From the loss of this node's lease until the agent reaches the cluster again.
    loss: watch::Sender<Option<Problem>>,
    /// The last copy, in the order of the names.
    pub(super) list: watch::Sender<Vec<Node>>,
}

impl Nodes {
    pub(super) fn new(
        client: Client,
        local: &Arc<Local>,
        catalog: &Arc<Catalog>,
        settings: &Settings,
    ) -> Nodes {
        Nodes {
            client,
            local: Arc::clone(local),
            catalog: Arc::clone(catalog),
            ttl: settings.ttl,
            follows_others: settings.instance_count_max > 0,
            is_needed: watch::Sender::new(false),
            own: watch::Sender::new(None),
            loss: watch::Sender::new(None),
            list: watch::Sender::default(),
        }
    }

    /// Waits until this node is in the list.
    pub(super) async fn join(&self) -> Result<()> {
        let mut own = self.own.subscribe();
        if !matches!(*own.borrow_and_update(), Some(Ok(_))) {
            self.is_needed.send_replace(true);
            own.changed().await.expect("`self` has the sender");
        }
        own.borrow().clone().expect("it never becomes unknown again").map(drop)
    }

    /// Like [`Nodes::join`], but it does not try again after a failure.
    pub(super) async fn join_once(&self) {
        if self.own.borrow().is_none() {
            let _ = self.join().await;
        }
    }

    /// Waits until this node is in the list, or only a full store keeps it out. It does not cause the agent to join.
    pub(super) async fn until_joined(&self) {
        let has_joined = |own: &Result<_>| own.as_ref().err().is_none_or(Problem::is_store_full);
        let _ = self.own.subscribe().wait_for(|own| own.as_ref().is_some_and(has_joined)).await;
    }

    /// Whether this node is in the list. Only then is the list kept up to date.
    pub(super) fn has_joined(&self) -> bool {
        matches!(*self.own.borrow(), Some(Ok(_)))
    }

    /// Returns once this node has lost its lease. Then the sessions that depend on it may end.
    pub(super) async fn until_lost(&self) -> Problem {
        let mut loss = self.loss.subscribe();
        let lost = loss.wait_for(Option::is_some).await;
        lost.ok().and_then(|loss| loss.clone()).expect("it was waited for")
    }

    pub(super) fn find(&self, name: &str) -> Option<Node> {
        let list = self.list.borrow();
        let name = name.to_lowercase();
        list.binary_search_by(|node| node.name.to_lowercase().cmp(&name)).ok().map(|at| list[at].clone())
    }

    /// Whether this node is the first in the list, which cleans up sessions for the whole cluster. If a full store keeps all nodes out
    /// of the list, each counts as the first.
    pub(super) fn is_first(&self) -> bool {
        match (&*self.own.borrow(), self.list.borrow().first()) {
            (Some(Ok(lease)), Some(first)) => lease.0 == first.lease,
            (Some(Err(problem)), None) => problem.is_store_full(),
            _ => false,
        }
    }

    /// [`Nodes::is_first`] also depends on this. It changes after the list.
    pub(super) fn subscribe_to_own(&self) -> watch::Receiver<Option<Result<LeaseId>>> {
        self.own.subscribe()
    }

    pub(super) async fn run(self: Arc<Self>) {
        let mut is_needed = self.is_needed.subscribe();
        loop {
            if !self.follows_others {
                let _ = is_needed.wait_for(|is_needed| *is_needed).await;
            }
            let Err(problem) = self.take_part().await;
            let is_forbidden = problem.is_forbidden();
            is_needed.mark_unchanged();
            let was_listed = matches!(self.own.send_replace(Some(Err(problem.clone()))), Some(Ok(_)));
            if was_listed || !problem.is_unavailable() {
                self.loss.send_replace(Some(problem).filter(Problem::is_unavailable));
            }
            sleep(RETRY_PAUSE).await;
            if is_forbidden {
                let _ = timeout(RETRY_PAUSE_FORBIDDEN, is_needed.changed()).await;
            }
        }
    }

    async fn take_part(&self) -> Result<Infallible> {
        let copy = self.client.cache(NODES).open().await?;
        let revision = self.update(&copy).await?;
        self.loss.send_replace(None);
        let is_alone = self.list.borrow().is_empty();
        let mut is_needed = self.is_needed.subscribe();
        let mut checks = self.local.node_checks();
        if is_alone && !self.has_sessions().await? {
            tokio::select! {
                () = copy.changed(revision) => {}
                _ = is_needed.wait_for(|is_needed| *is_needed) => {}
                _ = checks.wait_for(|checks| !checks.is_empty()) => {}
            }
        }
        let granted = self.lease().await?;
        let alive = self.client.hold(&granted, None);
        let lease = granted.id();
        let mut revision = self.write(lease, &copy).await?;
        if is_alone {
            sleep(OTHERS_WAIT).await;
            revision = self.update(&copy).await?;
        }
        self.own.send_replace(Some(Ok(lease)));
        let follow = async {
            while self.find(&self.local.node.name).is_some_and(|listed| listed.lease == lease.0) {
                let has_new_checks = tokio::select! {
                    () = copy.changed(revision) => false,
                    _ = checks.changed() => true,
                };
                let listed = async {
                    if has_new_checks { self.write(lease, &copy).await } else { self.update(&copy).await }
                };
                match listed.await {
                    Ok(listed_at) => revision = listed_at,
                    // The node keeps its lease, and so its sessions, while it cannot write.
                    Err(problem) if has_new_checks && !problem.is_forbidden() => {
                        sleep(RETRY_PAUSE).await;
                        checks.mark_changed();
                    }
                    Err(problem) => return problem,
                }
            }
            Problem::unavailable("the agent is no longer in the list of nodes")
        };
        Err(tokio::select! {
            problem = follow => problem,
            loss = alive.lost() => Problem::unavailable(format!("the agent has lost the lease of its node: {loss}")),
        })
    }

    /// Only agents in the list end sessions. Otherwise, those of a node that has left would live on, and end whenever an agent joins.
    async fn has_sessions(&self) -> Result<bool> {
        match self.client.get(Get::prefix(SESSIONS).count_only()).await.map_err(Problem::from) {
            // This agent could not end them.
            Err(problem) if problem.is_forbidden() => Ok(false),
            response => Ok(response?.count > 0),
        }
    }

    /// After a restart or an outage, the node keeps its lease, and so its sessions.
    async fn lease(&self) -> Result<Granted> {
        let name = &self.local.node.name;
        let listed = self.client.get(Get::key(keys::node(name))).await?.kvs;
        let old: Vec<_> =
            listed.iter().filter(|record| record.lease != 0).map(|record| LeaseId(record.lease)).collect();
        if let Some(granted) = self.client.renew_leases(&old).await?.pop() {
            if let Some(other) = self.find(name).filter(|listed| listed.address != self.local.node.address) {
                tracing::warn!(address = ?other.address, "this node was at another address; if that agent still runs, change --node");
            }
            return Ok(granted);
        }
        let lease =
            NewLease { ttl_ms: self.ttl.as_millis() as u64, holder: name.clone(), ..NewLease::default() };
        Ok(self.client.grant_lease(lease).await?)
    }

    fn describe(&self, lease: LeaseId) -> Node {
        let node = &self.local.node;
        let version = env!("CARGO_PKG_VERSION").to_owned();
        let checks = self.local.node_checks().borrow().clone();
        Node { name: node.name.clone(), address: node.address.clone(), version, checks, lease: lease.0 }
    }

    /// Returns when the list has the node, with the revision of the list.
    async fn write(&self, lease: LeaseId, copy: &Cache) -> Result<i64> {
        let own = self.describe(lease);
        if self.find(&own.name).as_ref() != Some(&own) {
            let value = serde_json::to_vec(&own).expect("all keys are texts");
            let written = self.client.put(Put::new(keys::node(&own.name), value).lease(lease)).await?;
            let visible = copy.changed(written.header.unwrap_or_default().revision - 1);
            timeout(self.ttl, visible)
                .await
                .map_err(|_| Problem::unavailable("the list of nodes is out of date"))?;
        }
        self.update(copy).await
    }

    /// Returns the revision of the list.
    async fn update(&self, copy: &Cache) -> Result<i64> {
        let records = copy.list(NODES).await?;
        let list: Vec<_> = records.value.iter().filter_map(Node::decode).collect();
        if *self.list.borrow() != list {
            self.list.send_replace(list);
            self.catalog.list().note_change_of_nodes();
        }
        Ok(records.revision)
    }
}
