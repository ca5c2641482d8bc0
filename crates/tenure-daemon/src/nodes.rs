//! Maintains the list of *nodes*, Consul's term for the machines of agents and of external services. A running agent has a key that is
//! attached to its own lease, and a record that outlives it.
//!
//! An agent with a partial copy of the services also has only some nodes; see `nodes/partial.rs`.
//!
//! An agent joins the list at its start. That of `tenure dev` waits until it is needed, and that of a console only reads the list.

mod join;
mod name;
mod partial;
mod removal;
mod roster;

use std::{
    collections::BTreeSet,
    convert::Infallible,
    sync::{Arc, Mutex, MutexGuard, atomic::AtomicBool},
    time::Duration,
};

use tenure_agent::services::{
    KeyChanges, Services,
    node::{NODES, NODES_AND_RECORDS, NodeRecord},
};
use tenure_client::{
    Cache, CacheFollower, Client, GroupLease, LeaseGroup, LeaseId, RetryPause, SharedStream,
};
use tokio::{
    sync::{Notify, watch},
    time::timeout,
};

use self::{partial::PartialCopy, roster::Roster};
use super::{
    copies::{
        catalog::Catalog,
        history::{self, KeyHistory},
        index::{Positions, Source},
    },
    local::Local,
    problem::{Problem, Result},
    settings::Settings,
};
pub(super) use crate::records::member::{Member, MemberStatus, Members};
pub(super) use tenure_agent::services::node::Node;

const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// For attempts to read the list and to join it.
const JOIN_PAUSE: RetryPause = RetryPause::new(RETRY_PAUSE, Duration::from_secs(2));
/// The server logs each refusal. A caller who needs the list ends this pause.
const RETRY_PAUSE_FORBIDDEN: Duration = Duration::from_secs(600);
/// Each attempt reads the nodes again.
const RETRY_PAUSE_IF_FULL: Duration = Duration::from_secs(10);

/// How long a request waits until the copy shows its write.
const VISIBLE_WAIT_MAX: Duration = Duration::from_secs(2);

/// Why an agent asks its program to stop it; see [`Agent::ended`](super::Agent::ended).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Ending {
    /// A caller has asked it to leave.
    #[error("the agent has left the cluster")]
    Left,
    /// Another running agent has its name.
    #[error(
        "the agent at {address:?} already runs as the node {node:?}; give each agent its own --node and --state-dir"
    )]
    NameInUse { node: String, address: String },
}

/// What keeps the roster up to date.
enum NodesCopy {
    Whole(Cache, CacheFollower, KeyHistory),
    Partial(PartialCopy),
}

pub(super) struct Nodes {
    client: Client,
    stream: SharedStream,
    /// The node's lease is renewed together with those of its instances.
    group: Arc<LeaseGroup>,
    local: Arc<Local>,
    catalog: Arc<Catalog>,
    ttl: Duration,
    /// See [`Settings::is_node`].
    is_node: bool,
    /// Whether a caller has needed the list. Each new need sends it again.
    is_needed: watch::Sender<bool>,
    /// The lease of this node, or why it has none. `None` until that is known.
    own: watch::Sender<Option<Result<LeaseId>>>,
    /// From the loss of this node's lease until the agent reaches the cluster again.
    loss: watch::Sender<Option<Problem>>,
    roster: Mutex<Roster>,
    /// The nodes that callers wait for, in lower case. It also changes when the roster becomes whole.
    wanted: watch::Sender<BTreeSet<String>>,
    /// A task waits until the copy shows a write.
    is_awaited: Notify,
    /// Whether the agent's user may read only the keys of running agents.
    lacks_records: watch::Sender<bool>,
    /// See [`Node::lacks_sessions`].
    lacks_sessions: AtomicBool,
    /// The revision of `roster`, or 0 before the first read.
    revision: watch::Sender<i64>,
    members: watch::Sender<Members>,
    /// See [`Nodes::pin_own`].
    is_own_pinned: watch::Sender<bool>,
    is_leaving: watch::Sender<bool>,
    pub(super) ending: watch::Sender<Option<Ending>>,
}

impl Nodes {
    pub(super) fn new(
        services: &Services,
        local: &Arc<Local>,
        catalog: &Arc<Catalog>,
        settings: &Settings,
    ) -> Nodes {
        Nodes {
            client: Client::clone(&services.client),
            stream: services.stream.clone(),
            group: Arc::clone(&services.group),
            wanted: watch::Sender::default(),
            is_awaited: Notify::new(),
            local: Arc::clone(local),
            catalog: Arc::clone(catalog),
            ttl: settings.ttl,
            is_node: settings.is_node(),
            is_needed: watch::Sender::new(!settings.joins_lazily),
            lacks_sessions: AtomicBool::new(false),
            own: watch::Sender::new(None),
            loss: watch::Sender::new(None),
            roster: Mutex::default(),
            lacks_records: watch::Sender::default(),
            revision: watch::Sender::default(),
            members: watch::Sender::default(),
            is_own_pinned: watch::Sender::default(),
            is_leaving: watch::Sender::default(),
            ending: watch::Sender::default(),
        }
    }

    /// Waits until this node is in the list.
    pub(super) async fn join(&self) -> Result<()> {
        if let Some(ending) = &*self.ending.borrow() {
            return Err(Problem::unavailable(ending));
        }
        if !self.is_node {
            return Err(Problem::forbidden("this agent is no node; use `tenure agent`"));
        }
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

    /// Whether this node is in the list.
    pub(super) fn has_joined(&self) -> bool {
        matches!(*self.own.borrow(), Some(Ok(_)))
    }

    /// Returns once this node has lost its lease. Then the sessions that depend on it may end.
    pub(super) async fn until_lost(&self) -> Problem {
        let mut loss = self.loss.subscribe();
        let lost = loss.wait_for(Option::is_some).await;
        lost.ok().and_then(|loss| loss.clone()).expect("it was waited for")
    }

    /// The last copy, with the nodes that have failed or left. A partial one has only those that were [read](Nodes::read_named).
    pub(super) fn members(&self) -> Members {
        self.members.borrow().clone()
    }

    /// Fails if the members have no metadata because the agent may not read it.
    pub(super) fn require_records(&self) -> Result<()> {
        if *self.lacks_records.borrow() {
            return Err(Problem::forbidden(
                "the agent's user may not read the metadata of nodes; allow /consul/, and restart the agent",
            ));
        }
        Ok(())
    }

    pub(super) fn member(&self, name: &str) -> Option<Arc<Member>> {
        crate::records::member::find(&self.members.borrow(), name).cloned()
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<Members> {
        self.members.subscribe()
    }

    /// Shows saved members until the cluster has answered. They decide nothing about sessions or names.
    pub(super) fn restore(&self, saved: Vec<Member>) {
        if *self.revision.borrow() == 0 {
            let names = saved.iter().map(|member| member.record.name.to_lowercase()).collect();
            self.publish(saved.into_iter().map(Arc::new), names);
        }
    }

    /// While it is pinned, this agent's node is shown as alive, with its current address and checks. Call it again when they change.
    pub(super) fn pin_own(&self, is_pinned: bool) {
        if self.is_own_pinned.send_replace(is_pinned) || is_pinned {
            let members =
                if *self.revision.borrow() == 0 { self.members().to_vec() } else { self.roster().members() };
            self.publish(members.into_iter(), [self.local.node.name.to_lowercase()].into());
        }
    }

    fn pinned(&self, member: Arc<Member>) -> Arc<Member> {
        if !*self.is_own_pinned.borrow() || member.record.name != self.local.node.name {
            return member;
        }
        let checks = self.local.node_checks().borrow().clone();
        let mut own = Member { status: MemberStatus::Alive, checks, ..Member::clone(&member) };
        own.record.address = self.local.node.address.get().to_owned();
        Arc::new(own)
    }

    /// Waits until the first read has succeeded or failed, unless saved members are shown.
    pub(super) async fn until_read(&self) {
        if self.members().is_empty() {
            let mut own = self.own.subscribe();
            tokio::select! {
                () = self.wait_for_revision(1) => {}
                _ = own.wait_for(Option::is_some) => {}
            }
        }
    }

    /// Waits briefly until the copy has a change of a node that was made at this revision.
    pub(super) async fn wait_for_revision(&self, revision: i64) {
        let _ = timeout(VISIBLE_WAIT_MAX, self.until_revision(revision)).await;
    }

    async fn until_revision(&self, revision: i64) {
        self.is_awaited.notify_one();
        let _ = self.revision.subscribe().wait_for(|reached| *reached >= revision).await;
    }

    /// The running agent with this name.
    pub(super) fn find(&self, name: &str) -> Option<Node> {
        Some(self.roster().entry(name).agent?.value)
    }

    /// All running agents.
    pub(super) fn agents(&self) -> Vec<Node> {
        self.roster().agents().cloned().collect()
    }

    /// The records of all stopped agents.
    pub(super) fn stopped(&self) -> Vec<NodeRecord> {
        self.roster().members().iter().filter(|one| one.is_down()).map(|one| one.record.clone()).collect()
    }

    /// Whether this is the first running agent in the list that may end sessions. It does so for the whole cluster. If a full store keeps
    /// all agents out of the list, each counts as the first.
    pub(super) fn is_first(&self) -> bool {
        match (&*self.own.borrow(), self.roster().agents().find(|agent| !agent.lacks_sessions)) {
            (Some(Ok(lease)), Some(first)) => lease.0 == first.lease,
            (Some(Err(problem)), None) => problem.is_store_full(),
            _ => false,
        }
    }

    /// Whether fewer than [`FIRST_COUNT`](roster::FIRST_COUNT) running agents come before this one. Only they check for problems.
    pub(super) fn is_among_first(&self) -> bool {
        !self.is_node || self.roster().is_among_first(&self.local.node.name)
    }

    /// [`Nodes::is_first`] also depends on this. It changes after the list.
    pub(super) fn subscribe_to_own(&self) -> watch::Receiver<Option<Result<LeaseId>>> {
        self.own.subscribe()
    }

    /// Runs until the agent leaves, or is refused.
    pub(super) async fn run(self: Arc<Self>) {
        let mut is_leaving = self.is_leaving.subscribe();
        let holder = tokio::select! {
            holder = self.keep_taking_part() => holder,
            _ = is_leaving.wait_for(|is_leaving| *is_leaving) => return,
        };
        self.give_way(holder).await;
    }

    /// Returns the other agent that has this one's name.
    async fn keep_taking_part(&self) -> Node {
        let mut is_needed = self.is_needed.subscribe();
        let mut pause = JOIN_PAUSE;
        let mut lapsed = None;
        loop {
            let problem = match self.take_part(&mut lapsed).await {
                Ok(holder) => return holder,
                Err(problem) => problem,
            };
            lapsed.take_if(|_| !problem.is_unavailable());
            // A full store or a missing permission must not keep the instances from being renewed.
            if self.is_node && !problem.is_unavailable() && self.local.admission.grant() {
                let hint = if problem.is_forbidden() {
                    "; a role gets the permission with `tenure role allow --node`"
                } else {
                    ""
                };
                tracing::warn!(error = %problem, "cannot list this node, so a second agent with its name is not refused{hint}");
            }
            let long_pause = problem.is_forbidden().then_some(RETRY_PAUSE_FORBIDDEN);
            let long_pause = long_pause.or(problem.is_store_full().then_some(RETRY_PAUSE_IF_FULL));
            if problem.is_forbidden() {
                self.restore(Vec::new());
                // It then has the indexes of an agent that has found no nodes.
                self.catalog.list().advance([(Source::Nodes, Positions::default())]);
            }
            is_needed.mark_unchanged();
            let was_listed = matches!(self.own.send_replace(Some(Err(problem.clone()))), Some(Ok(_)));
            if was_listed || !problem.is_unavailable() {
                self.loss.send_replace(Some(problem).filter(Problem::is_unavailable));
            }
            if was_listed {
                pause.reset();
            }
            pause.wait().await;
            if lapsed.is_some() {
                self.client.wait_for_stagger().await;
            }
            if let Some(long_pause) = long_pause {
                let _ = timeout(long_pause, is_needed.changed()).await;
            }
        }
    }

    /// See [`Nodes::join_and_stay`] for `lapsed`.
    async fn take_part(&self, lapsed: &mut Option<GroupLease>) -> Result<Node> {
        self.catalog.until_counted().await?;
        let copy = self.read(self.catalog.is_partial()).await?;
        let has_records = !*self.lacks_records.borrow();
        if self.catalog.is_partial() {
            self.local.postpone_search(!has_records || self.member(&self.local.node.name).is_some());
        }
        self.loss.send_replace(None);
        tokio::select! {
            Err(problem) = self.keep_following(copy) => Err(problem),
            holder = self.join_and_stay(has_records, lapsed), if self.is_node => holder,
        }
    }

    /// Reads the records too, if the agent's user may do that.
    async fn read(&self, is_partial: bool) -> Result<NodesCopy> {
        let read = async |prefix| match is_partial {
            true => Box::pin(self.read_partial(prefix)).await.map(NodesCopy::Partial),
            false => Box::pin(self.read_whole(prefix)).await,
        };
        match read(NODES_AND_RECORDS).await {
            Err(problem) if problem.is_forbidden() => read(NODES).await,
            copy => copy,
        }
    }

    async fn read_whole(&self, prefix: &'static str) -> Result<NodesCopy> {
        let copy = self.client.cache(prefix).max_stale(Duration::MAX).on_stream(&self.stream).open().await?;
        self.lacks_records.send_replace(prefix == NODES);
        let mut changes = copy.follow();
        let history = KeyHistory::start(&self.client, prefix, Source::Nodes);
        self.update(&copy, &mut changes, &history).await?;
        self.wanted.send_modify(BTreeSet::clear);
        Ok(NodesCopy::Whole(copy, changes, history))
    }

    async fn keep_following(&self, mut copy: NodesCopy) -> Result<Infallible> {
        loop {
            match copy {
                NodesCopy::Whole(cache, changes, history) => self.follow(&cache, changes, &history).await?,
                NodesCopy::Partial(partial) => self.follow_partial(partial).await,
            }
            // The agent stays in the list meanwhile.
            let mut pause = JOIN_PAUSE;
            copy = loop {
                match self.read(self.may_be_partial()).await {
                    Err(problem) if problem.is_unavailable() => pause.wait().await,
                    copy => break copy?,
                }
            };
        }
    }

    /// Returns once a partial copy would do.
    async fn follow(&self, copy: &Cache, mut changes: CacheFollower, history: &KeyHistory) -> Result<()> {
        while !self.may_be_partial() {
            tokio::select! {
                () = changes.changed() => {}
                () = history.until_complete(), if !history.is_complete() => {}
                () = self.catalog.until_partial_is(true), if !self.catalog.is_partial() => {}
            }
            self.update(copy, &mut changes, history).await?;
        }
        Ok(())
    }

    async fn update(&self, copy: &Cache, changes: &mut CacheFollower, history: &KeyHistory) -> Result<()> {
        let revision = copy.get(NODES).await?.revision;
        let update = changes.take();
        // On a runtime with several threads, the copy may have changed in between.
        let revision = update.written.iter().map(|one| one.mod_revision).fold(revision, i64::max);
        let mut keys = KeyChanges::default();
        keys.add(&update, revision);
        let _ = timeout(history::WAIT_MAX, history.look_up(keys)).await;
        self.roster().select_all();
        let names = self.roster().update(update.is_complete, &update.written, &update.deleted);
        let members = self.roster().members();
        self.publish(members.into_iter(), names);
        self.catalog.list().advance(history.is_complete().then(|| history.take()));
        self.revision.send_replace(revision);
        Ok(())
    }

    /// `names` are those of the nodes that have changed, in lower case.
    fn publish(&self, members: impl Iterator<Item = Arc<Member>>, mut names: BTreeSet<String>) {
        if *self.revision.borrow() == 0 {
            names.extend(self.members().iter().map(|saved| saved.record.name.to_lowercase()));
        }
        let members: Members = members.map(|member| self.pinned(member)).collect();
        if self.members() == members {
            return;
        }
        let old = self.members.send_replace(Arc::clone(&members));
        let [old, new] =
            [&old, &members].map(|all| all.iter().map(|one| (&one.record, one.status, &one.checks)));
        // After an outage, the agent's own node gets a new lease and new revisions. That alone wakes no query.
        if *self.is_own_pinned.borrow() && old.eq(new) {
            self.catalog.list().drop_responses();
        } else {
            self.catalog.list().note_change_of_nodes(&names);
        }
    }

    fn roster(&self) -> MutexGuard<'_, Roster> {
        self.roster.lock().expect("nothing panics while it is locked")
    }
}
