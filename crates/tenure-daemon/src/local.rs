//! The instances that this agent checks and keeps registered, and the checks of its node. It saves them, and resumes them after a restart.
//!
//! Each change replaces the task of an instance. The new one continues with the lease, and with the results and TTLs of the checks.
//! It takes over the running probes of the checks that have not changed.

mod address;
mod admission;
mod check;
mod definition;
mod edits;
mod files;
mod identity;
mod leftovers;
mod listed;
mod node;
mod outage;
mod record;
mod reload;
mod removal;
mod restart;
mod saved;
mod source;
mod table;

use std::{
    hash::{BuildHasher, RandomState},
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, OnceLock},
    time::Duration,
};

use futures_util::future::join_all;
use serde_json::{Map, Value};
use tenure_agent::services::{
    CheckState, CheckStatus, Handle, Instance, Level, Outcome, Outcomes, Prepared, Services, Start, Status,
    StatusCell, StatusQueue, StatusSink,
};
use tenure_client::{Client, LeaseId};
use tokio::{
    sync::{self, mpsc, watch},
    task::spawn_blocking,
    time::{Instant, timeout},
};

use self::{
    admission::Admission,
    check::Defined,
    definition::{Definition, NODE, Progress},
    source::{Origin, Source},
    table::{Running, Table, Task},
};
pub(super) use self::{
    check::{ID_BYTES_MAX as CHECK_ID_BYTES_MAX, NODE_MAINTENANCE, SERVICE_MAINTENANCE},
    definition::{CHECKS_MAX, connect, default_check_id, names},
    edits::Changed,
    node::{Node, host_name, instance_key, split_id, stored_id},
    record::{
        DETAILS, Details, NamedPort, RecordContext, TaggedAddress, Weights, check_address, read_locality,
        read_record,
    },
};
use super::{
    problem::{Problem, Result},
    settings::{Settings, StartError},
};
use crate::settings::state_dir::StateDir;

/// A registration is accepted after this time even if the cluster has not answered. It is then repeated in the background.
const CLUSTER_WAIT_MAX: Duration = Duration::from_secs(2);

const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The number of mutexes that serialize changes to an instance. IDs with the same hash share a mutex.
const ID_MUTEX_COUNT: u64 = 256;

pub(super) struct Local {
    pub(super) node: Node,
    pub(super) admission: Admission,
    search: OnceLock<leftovers::Search>,
    client: Client,
    services: Services,
    dir: Arc<StateDir>,
    files: Vec<PathBuf>,
    requires_tokens: bool,
    count_max: usize,
    table: Mutex<Table>,
    id_mutexes: Vec<sync::Mutex<()>>,
    hasher: RandomState,
    /// Whether the instances are stopping, which is always false. The channel is closed, so they need no memory to wait for it.
    is_stopping: watch::Receiver<bool>,
    node_checks: watch::Sender<Vec<CheckState>>,
    /// Says when [`Local::status`] may have changed for any check.
    pub(super) check_changes: watch::Sender<()>,
    status_queue: StatusQueue,
    queued_statuses: sync::Mutex<mpsc::UnboundedReceiver<Arc<StatusCell>>>,
}

/// An instance of this agent, under its names in the cluster.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct OwnInstance {
    pub(super) service: String,
    pub(super) id: String,
}

impl Local {
    pub(super) async fn new(
        client: &Client,
        services: Services,
        settings: &Settings,
        dir: StateDir,
    ) -> Result<Local, StartError> {
        let (status_queue, queued_statuses) = mpsc::unbounded_channel();
        Ok(Local {
            node: Node::new(client, settings, &dir).await?,
            admission: Admission::new(&services),
            search: OnceLock::new(),
            client: client.clone(),
            services,
            dir: Arc::new(dir),
            files: settings.service_files.clone(),
            requires_tokens: settings.requires_tokens,
            count_max: settings.instance_count_max,
            table: Mutex::default(),
            id_mutexes: (0..ID_MUTEX_COUNT).map(|_| sync::Mutex::default()).collect(),
            hasher: RandomState::new(),
            is_stopping: watch::channel(false).1,
            node_checks: watch::Sender::default(),
            check_changes: watch::Sender::default(),
            status_queue,
            queued_statuses: queued_statuses.into(),
        })
    }

    fn prepare(&self, definition: &Definition, progress: &Progress) -> Result<(Prepared, Start)> {
        let (prepared, outcomes) = definition.prepare(progress, &self.node, &self.services)?;
        let start = Start {
            outcomes,
            labels: Some(definition.labels()),
            node_checks: Some(self.node_checks()),
            ..Start::new(self.is_stopping.clone())
        };
        Ok((prepared, start))
    }

    /// Registers an instance, or changes it without a gap. Returns it as the list will show it, or `None` if the cluster has not answered.
    pub(super) async fn register(
        self: &Arc<Self>,
        object: &Map<String, Value>,
        replaces_checks: bool,
    ) -> Result<Option<Instance>> {
        let mut definition = Definition::read(Source::new(Origin::Http, object), &self.node)?;
        definition.refusal().map_or(Ok(()), Err)?;
        let _guard = self.lock_id(&definition.key).await;
        let mut progress = Progress::new();
        if let Some((old, earlier)) = self.current(&definition.key) {
            progress = earlier;
            // Only the checks in the request get a new TTL.
            for check in &definition.checks {
                progress.entry(check.id.clone()).and_modify(|one| one.reported_at = Some(Instant::now()));
            }
            if !replaces_checks {
                definition = definition.keep_checks_of(&old, &self.node)?;
            }
        }
        Ok(self.add(&definition, &progress).await?.then_some(definition.instance))
    }

    /// Registers and saves an instance, and returns whether the cluster has it. The caller holds the guard from `lock_id`.
    async fn add(self: &Arc<Self>, definition: &Definition, progress: &Progress) -> Result<bool> {
        let key = &*definition.key;
        let is_new = !self.table().entries.contains_key(key);
        let (status, lease) = self.replace(definition, progress, false).await?;
        // Files remain valid while permissions change.
        if let Status::Registering { error: Some(why) } = &status
            && definition.source.origin == Origin::Http
            && let Some(problem) = Problem::of_login(why.reason(), why)
        {
            self.remove(key).await?;
            return Err(problem);
        }
        if let Err(problem) = self.save(key, lease).await {
            // An instance that is listed, but not saved, would vanish at the next restart.
            if is_new {
                let _ = self.remove(key).await;
            }
            return Err(problem);
        }
        Ok(status.is_registered())
    }

    /// Replaces the running definition of an instance, and waits briefly for the cluster. The caller holds `lock_id`, and
    /// saves the definition.
    async fn replace(
        self: &Arc<Self>,
        definition: &Definition,
        progress: &Progress,
        is_restart: bool,
    ) -> Result<(Status, Option<LeaseId>)> {
        let (prepared, start) = self.prepare(definition, progress)?;
        let before = self.current(&definition.key).map(|(old, _)| old.checks).unwrap_or_default();
        let old = {
            let mut table = self.table();
            table.admit(definition, self.count_max)?;
            table.insert(definition, progress)
        };
        let keep = |new: &Defined| {
            let same =
                before.iter().position(|old| old.has_same_probe(new) && progress.contains_key(&new.id))?;
            old.as_ref()?.running()?.handle.keep(same)
        };
        let kept = definition.checks.iter().map(keep).collect();
        let mut lease = None;
        match old.and_then(|old| Some((old.service.clone(), old.into_handle()?))) {
            Some((service, old)) if *service == definition.instance.service => lease = old.detach().await,
            Some((service, old)) => self.leave(&service, old, Some(&definition.instance.service)).await,
            None => {}
        }
        let status_cell = self.run(&definition.key, prepared, Start { lease, is_restart, kept, ..start });
        if definition.key != NODE {
            let _ = timeout(CLUSTER_WAIT_MAX, status_cell.until_started()).await;
        }
        let status = status_cell.status();
        if let Status::Registered { lease: granted } = status {
            lease = Some(granted);
        }
        Ok((status, lease))
    }

    fn run(&self, key: &str, prepared: Prepared, start: Start) -> Arc<StatusCell> {
        let status_cell = StatusCell::new(key, self.status_queue.clone());
        let handle = match key {
            NODE => Services::monitor(prepared, start, self.node_checks.clone()),
            _ => self.services.start(prepared, start, StatusSink::Agent(Arc::clone(&status_cell))),
        };
        self.follow_outcomes(handle.outcomes.clone(), Arc::clone(&status_cell));
        let running = Running { handle, status_cell: Arc::clone(&status_cell) };
        self.table().entries.get_mut(key).expect("it was just added").task = Task::Running(running);
        self.check_changes.send_replace(());
        status_cell
    }

    /// Starts a task that ends with the checks, and at once if there are none.
    fn follow_outcomes(&self, mut outcomes: Outcomes, status_cell: Arc<StatusCell>) {
        let check_changes = self.check_changes.clone();
        tokio::spawn(async move {
            while outcomes.changed().await {
                check_changes.send_replace(());
                status_cell.enqueue();
            }
        });
    }

    /// Saves or removes the instances whose status or results have changed.
    pub(super) async fn follow_statuses(self: Arc<Self>) {
        let mut queued = self.queued_statuses.lock().await;
        while let Some(status_cell) = queued.recv().await {
            let local = Arc::clone(&self);
            tokio::spawn(async move {
                if let Err(error) = local.react(&status_cell).await {
                    tracing::warn!(%error, id = &*status_cell.key, "a registration was not saved");
                }
            });
        }
    }

    async fn react(&self, status_cell: &Arc<StatusCell>) -> Result<()> {
        let id = &*status_cell.key;
        let _guard = self.lock_id(id).await;
        let status = status_cell.take();
        let is_same = |own: &Running| Arc::ptr_eq(&own.status_cell, status_cell);
        let origin = (self.table().entries.get(id))
            .filter(|entry| entry.running().is_some_and(is_same))
            .map(|entry| entry.source.origin);
        let Some(origin) = origin else { return Ok(()) };
        match status {
            Status::Registered { lease } => {
                self.table().logged.clear();
                return self.save(id, Some(lease)).await;
            }
            Status::Registering { error: None } => {}
            Status::Registering { error: Some(why) } => self.warn(id, why.to_string()),
            Status::Replaced => {
                self.warn(id, "another agent has the same --node, and has registered this ID".to_owned())
            }
            // A declared instance returns when its checks pass.
            Status::Dropped if origin == Origin::File => {}
            Status::Dropped | Status::Deregistered => {
                let why = if status == Status::Dropped {
                    "its checks have failed for too long"
                } else {
                    "it was deregistered"
                };
                tracing::info!(id, "removed an instance, because {why}");
                self.remove(id).await?;
            }
        }
        self.save(id, None).await
    }

    fn warn(&self, id: &str, error: String) {
        let mut table = self.table();
        if table.logged != error {
            tracing::warn!(%error, id, "an instance is not registered now, and maybe others; retrying");
            table.logged = error;
        }
    }

    /// Returns `None` if this agent has no such instance.
    pub(super) async fn deregister(&self, id: &str) -> Result<Option<OwnInstance>> {
        let key = self.node.key(id);
        let _guard = self.lock_id(&key).await;
        self.remove(&key).await
    }

    async fn remove(&self, key: &str) -> Result<Option<OwnInstance>> {
        let Some(own) = self.own_by_key(key) else { return Ok(None) };
        self.on_disk(key, saved::remove).await?;
        let removed = self.table().remove(key);
        self.check_changes.send_replace(());
        if let Some(handle) = removed.and_then(|entry| entry.into_handle()) {
            self.leave(&own.service, handle, None).await;
        }
        Ok(Some(own))
    }

    /// Writes the files of an instance that are out of date. Without a lease, the saved one remains.
    async fn save(&self, key: &str, lease: Option<LeaseId>) -> Result<()> {
        let (lease, outcomes, reports, saved) = {
            let table = self.table();
            let Some(entry) = table.entries.get(key) else { return Ok(()) };
            let lease = lease.or(entry.lease);
            let outcomes = entry.outcomes();
            (lease, outcomes.clone(), entry.reports_to_save(&outcomes), entry.to_save(lease, &outcomes))
        };
        if reports.is_none() && saved.is_none() {
            return Ok(());
        }
        let write = |dir: &StateDir, key: &str| {
            // Without the times, TTLs only end early after a restart. That is no reason to refuse a report.
            let written = reports.map(|times| saved::write_reports(dir, key, times));
            saved.map_or(Ok(()), |saved| saved.write(dir, key)).map(|()| written == Some(Ok(())))
        };
        let has_saved_reports = self.on_disk(key, write).await?;
        if let Some(entry) = self.table().entries.get_mut(key) {
            entry.lease = lease;
            entry.saved_outcomes = Some(outcomes.into());
            entry.has_unsaved_reports &= !has_saved_reports;
        }
        Ok(())
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        key: &str,
        work: impl FnOnce(&StateDir, &str) -> Result<T, String> + Send + 'static,
    ) -> Result<T> {
        let dir = Arc::clone(&self.dir);
        let key = key.to_owned();
        spawn_blocking(move || work(&dir, &key))
            .await
            .map_err(Problem::unavailable)?
            .map_err(Problem::unavailable)
    }

    pub(super) fn own(&self, id: &str) -> Option<OwnInstance> {
        self.own_by_key(&self.node.key(id))
    }

    fn own_by_key(&self, key: &str) -> Option<OwnInstance> {
        let service = self.table().entries.get(key).filter(|_| key != NODE)?.service.to_string();
        Some(OwnInstance { service, id: self.node.stored_id(key) })
    }

    pub(super) fn all_own(&self) -> Vec<OwnInstance> {
        self.keys(None).iter().filter_map(|key| self.own_by_key(key)).collect()
    }

    /// The instances that are critical because of their checks or those of the node.
    pub(super) fn failing(&self) -> Vec<OwnInstance> {
        let has_node_failed =
            self.node_checks.borrow().iter().any(|check| check.status == CheckStatus::Critical);
        // The list shows another process for an instance that was replaced.
        let has_failed = |one: &Running| {
            (has_node_failed || !one.handle.outcomes.are_healthy())
                && one.status_cell.status() != Status::Replaced
        };
        let table = self.table();
        let failing = table.instances().filter(|(_, entry)| entry.running().is_some_and(has_failed));
        failing
            .map(|(key, entry)| OwnInstance {
                service: entry.service.to_string(),
                id: self.node.stored_id(key),
            })
            .collect()
    }

    fn keys(&self, service: Option<&str>) -> Vec<String> {
        let table = self.table();
        let found = table.instances().filter(|(_, entry)| service.is_none_or(|name| *entry.service == *name));
        let mut keys: Vec<_> = found.map(|(key, _)| key.to_owned()).collect();
        keys.sort();
        keys
    }

    fn current(&self, key: &str) -> Option<(Definition, Progress)> {
        let (source, progress) =
            self.table().entries.get(key).map(|entry| (entry.source.clone(), entry.progress()))?;
        Some((Definition::read(source, &self.node).ok()?, progress))
    }

    /// An instance as it was defined, with the current checks of the node and its own. Its record has no health.
    pub(super) fn instance(&self, id: &str) -> Option<(Instance, Vec<CheckState>)> {
        let (definition, progress) = self.current(&self.node.key(id))?;
        let judged = |(label, check): (CheckState, &Defined)| {
            let outcome = progress.get(&check.id).and_then(|earlier| earlier.outcome.clone());
            label.with(outcome.unwrap_or_else(|| Outcome::new(Level::Critical, "")))
        };
        let mut checks = self.node_checks.borrow().clone();
        checks.extend(definition.labels().into_iter().zip(&definition.checks).map(judged));
        Some((definition.instance, checks))
    }

    /// The instances of a service, or of all.
    pub(super) fn instances(
        &self,
        service: Option<&str>,
    ) -> impl Iterator<Item = (Instance, Vec<CheckState>)> {
        self.keys(service).into_iter().filter_map(|key| self.instance(&key))
    }

    /// The checks of the node, with [`NODE_MAINTENANCE`] if it is in maintenance. Outputs change only together with the status.
    pub(super) fn node_checks(&self) -> watch::Receiver<Vec<CheckState>> {
        self.node_checks.subscribe()
    }

    /// The checks of the node now, with the outputs of their last reports.
    pub(super) fn reported_node_checks(&self) -> Vec<CheckState> {
        let mut progress = self.table().entries.get(NODE).map(|entry| entry.progress()).unwrap_or_default();
        let reported = |check: &CheckState| match progress.remove(&*check.id).and_then(|one| one.outcome) {
            Some(outcome) => check.clone().with(outcome),
            None => check.clone(),
        };
        self.node_checks.borrow().iter().map(reported).collect()
    }

    /// The status of a check of an instance or of the node.
    pub(super) fn status(&self, check_id: &str) -> Option<CheckStatus> {
        let table = self.table();
        let Some(entry) = table.checks.get(check_id).and_then(|key| table.entries.get(key)) else {
            return self
                .node_checks
                .borrow()
                .iter()
                .find(|check| *check.id == *check_id)
                .map(|check| check.status);
        };
        let (_, outcome) =
            entry.checks.iter().zip(entry.outcomes()).find(|(check, _)| *check.id == *check_id)?;
        Some(outcome.map_or(CheckStatus::Critical, |outcome| outcome.level.into()))
    }

    /// Whether it has no instance, and its node has never had a check.
    pub(super) fn is_empty(&self) -> bool {
        self.table().entries.is_empty()
    }

    /// The number of all instances, and of those that the cluster does not have now.
    pub(super) fn counts(&self) -> (usize, usize) {
        let table = self.table();
        let running = table.instances().filter_map(|(_, entry)| entry.running());
        (table.instances().count(), running.filter(|one| !one.status_cell.status().is_registered()).count())
    }

    /// Stops all checks and renewals, and leaves the instances in the list. Returns their leases.
    pub(super) async fn detach(&self) -> Vec<LeaseId> {
        // Changes that have begun are saved first.
        let _guards = join_all(self.id_mutexes.iter().map(sync::Mutex::lock)).await;
        let entries = {
            let mut table = self.table();
            table.is_closed = true;
            std::mem::take(&mut table.entries)
        };
        let handles = entries.into_values().filter_map(|entry| entry.into_handle());
        join_all(handles.map(Handle::detach)).await.into_iter().flatten().collect()
    }

    /// Waits for other changes to this instance, and blocks further ones until the guard is dropped.
    async fn lock_id(&self, id: &str) -> sync::MutexGuard<'_, ()> {
        self.id_mutexes[(self.hasher.hash_one(id) % ID_MUTEX_COUNT) as usize].lock().await
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().expect("nothing panics while it is locked")
    }
}
