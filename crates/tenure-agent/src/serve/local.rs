//! The instances that this agent checks and keeps registered. It saves each one with its lease, and resumes it after a restart.

mod check;
mod definition;
mod files;
mod node;
mod table;

use std::{
    collections::HashMap,
    hash::{BuildHasher, RandomState},
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use futures_util::future::{join_all, try_join_all};
use serde_json::{Map, Value};
use sha2::{Digest, Sha256};
use tenure_client::{Client, LeaseId};
use tokio::{
    sync::{self, watch},
    task::spawn_blocking,
    time::{sleep, timeout},
};

use self::{
    check::Origin,
    definition::Definition,
    table::{Running, Saved, Table},
};
pub(super) use self::{
    definition::{DETAILS, Details, TaggedAddress, Weights},
    node::{Node, host_name, split_id},
    table::Own,
};
use super::{
    problem::{Problem, Result},
    settings::{Settings, StartError},
    state_dir::StateDir,
};
use crate::services::{
    Audience, Handle, Instance, Level, Outcome, Outcomes, Prepared, ServiceError, Services, Stage, Start,
};

/// A registration is accepted after this time even if the cluster has not answered. It is then repeated in the background.
const CLUSTER_WAIT_MAX: Duration = Duration::from_secs(2);

const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The number of locks that make changes to one ID take turns. IDs with the same hash share a lock.
const TURN_COUNT: u64 = 256;

pub(super) struct Local {
    pub(super) node: Node,
    client: Client,
    services: Services,
    dir: Arc<StateDir>,
    files: Vec<PathBuf>,
    count_max: usize,
    table: Mutex<Table>,
    turns: Vec<sync::Mutex<()>>,
    hasher: RandomState,
    /// Whether the instances are stopping, which is always false. They share this channel to save memory.
    is_stopping: watch::Sender<bool>,
}

impl Local {
    pub(super) async fn new(
        client: &Client,
        services: Services,
        settings: &Settings,
        dir: StateDir,
    ) -> Result<Local, StartError> {
        Ok(Local {
            node: Node::new(client, settings, &dir).await?,
            client: client.clone(),
            services,
            dir: Arc::new(dir),
            files: settings.service_files.clone(),
            count_max: settings.instance_count_max,
            table: Mutex::default(),
            turns: (0..TURN_COUNT).map(|_| sync::Mutex::default()).collect(),
            hasher: RandomState::new(),
            is_stopping: watch::Sender::default(),
        })
    }

    /// Resumes the saved instances, and adds those of the files.
    pub(super) async fn start(self: &Arc<Self>) -> Result<(), StartError> {
        let declared = self.read_files()?;
        let mut leases = Vec::new();
        for (path, content) in self.dir.read_all("instances").map_err(StartError::System)? {
            match self.resume(&content) {
                Ok(lease) => leases.extend(lease),
                Err(error) => tracing::warn!(%error, file = %path.display(), "cannot resume a registration"),
            }
        }
        // One message gives all leases a full TTL, in which the instances resume them one by one.
        let client = self.client.clone();
        tokio::spawn(async move { client.renew_any(&leases).await.map(drop) });
        self.declare(declared).await
    }

    fn resume(self: &Arc<Self>, content: &[u8]) -> Result<Option<LeaseId>> {
        let saved: Saved = serde_json::from_slice(content).map_err(Problem::invalid)?;
        let (definition, prepared) = self.prepare(saved.object()?, saved.origin)?;
        let lease = saved.lease.map(LeaseId);
        let outcomes = definition.outcomes(&saved.outcomes);
        let start = Start {
            lease,
            is_restart: saved.origin == Origin::Http,
            outcomes,
            is_stopping: self.is_stopping.clone(),
        };
        let id = definition.id.clone();
        self.table().insert(&definition, saved, true);
        self.run(&id, prepared, start);
        Ok(lease)
    }

    pub(super) async fn load_files(self: &Arc<Self>) -> Result<(), StartError> {
        self.declare(self.read_files()?).await
    }

    fn read_files(&self) -> Result<Vec<(Definition, Prepared)>, StartError> {
        let mut found = HashMap::<String, (PathBuf, (Definition, Prepared))>::new();
        for (path, object) in files::read(&self.files).map_err(StartError::Invalid)? {
            let invalid = |why: String| StartError::Invalid(format!("{}: {why}", path.display()));
            let prepared = self.prepare(object, Origin::File).map_err(|problem| invalid(problem.message))?;
            if let Some((other, (twice, _))) = found.insert(prepared.0.id.clone(), (path.clone(), prepared)) {
                return Err(invalid(format!(
                    "the ID {:?} is also declared in {}",
                    twice.id,
                    other.display()
                )));
            }
        }
        Ok(found.into_values().map(|(_, prepared)| prepared).collect())
    }

    /// Makes these the only instances from files. Those that have not changed are left alone.
    async fn declare(self: &Arc<Self>, declared: Vec<(Definition, Prepared)>) -> Result<(), StartError> {
        let mut old: HashMap<_, _> = (self.table().entries.iter())
            .filter(|(_, entry)| entry.saved.origin == Origin::File)
            .map(|(id, entry)| (id.clone(), entry.saved.registration.get().to_owned()))
            .collect();
        let is_new = |(new, _): &(Definition, _)| old.remove(&new.id).is_none_or(|old| old != new.json.get());
        let new: Vec<_> = declared.into_iter().filter(is_new).collect();
        let failed = |problem: Problem| StartError::System(problem.message);
        try_join_all(old.keys().map(|id| self.deregister(id))).await.map_err(failed)?;
        let added =
            join_all(new.into_iter().map(|(definition, prepared)| self.add(definition, prepared))).await;
        added.into_iter().try_for_each(|added| added.map(drop)).map_err(failed)
    }

    fn prepare(&self, object: Map<String, Value>, origin: Origin) -> Result<(Definition, Prepared)> {
        Definition::read(object, origin, &self.node, &self.services)
    }

    /// Registers an instance, or changes it without a gap. Returns it as the list will show it, or `None` if the cluster has not answered.
    pub(super) async fn register(self: &Arc<Self>, object: Map<String, Value>) -> Result<Option<Instance>> {
        let (definition, prepared) = self.prepare(object, Origin::Http)?;
        definition.refusal.clone().map_or(Ok(()), Err)?;
        let instance = definition.instance.clone();
        Ok(self.add(definition, prepared).await?.then_some(instance))
    }

    /// Returns whether the cluster has the instance.
    async fn add(self: &Arc<Self>, definition: Definition, prepared: Prepared) -> Result<bool> {
        let id = &definition.id;
        let _turn = self.turn(id).await;
        let old = {
            let mut table = self.table();
            table.admit(&definition, self.count_max)?;
            table.insert(&definition, Saved::new(&definition), false)
        };
        let (mut lease, mut earlier) = (None, Default::default());
        match old.and_then(|old| Some((old.outcomes(), old.service, old.registration?.handle))) {
            Some((outcomes, service, old)) if service == definition.instance.service => {
                (lease, earlier) = (old.detach().await, outcomes);
            }
            Some((_, service, old)) => self.leave(&service, old).await,
            None => {}
        }
        let is_new = lease.is_none();
        let start = Start {
            lease,
            is_restart: false,
            outcomes: definition.outcomes(&earlier),
            is_stopping: self.is_stopping.clone(),
        };
        let mut stage = self.run(id, prepared, start);
        let _ = timeout(CLUSTER_WAIT_MAX, stage.wait_for(|stage| *stage != Stage::Starting)).await;
        let stage = stage.borrow().clone();
        match &stage {
            Stage::Registered { lease: granted } => lease = Some(*granted),
            // Files remain valid while permissions change.
            Stage::Retrying { why, reason } if definition.origin == Origin::Http => {
                if let Some(problem) = Problem::of_login(*reason, why) {
                    self.remove(id).await?;
                    return Err(problem);
                }
            }
            _ => {}
        }
        if let Err(problem) = self.save(id, lease).await {
            // An instance that is listed, but not saved, would vanish at the next restart.
            if is_new {
                let _ = self.remove(id).await;
            }
            return Err(problem);
        }
        Ok(stage.is_registered())
    }

    fn run(self: &Arc<Self>, id: &str, prepared: Prepared, start: Start) -> watch::Receiver<Stage> {
        let (sender, stage) = watch::channel(Stage::Starting);
        let handle = self.services.start(prepared, start, Audience::Agent(sender));
        let outcomes = handle.outcomes.clone();
        let registration = Running { handle, stage: stage.clone() };
        self.table().entries.get_mut(id).expect("it was just added").registration = Some(registration);
        self.follow_stage(id.to_owned(), stage.clone(), outcomes);
        stage
    }

    /// Starts a task that ends with the registration. An `async fn` would store its arguments twice, for each instance.
    fn follow_stage(self: &Arc<Self>, id: String, mut stage: watch::Receiver<Stage>, mut outcomes: Outcomes) {
        let local = Arc::clone(self);
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    changed = stage.changed() => if changed.is_err() { return },
                    true = outcomes.changed() => {}
                }
                if let Err(error) = Box::pin(local.react(&id, &stage)).await {
                    tracing::warn!(%error, id, "a registration was not saved");
                }
            }
        });
    }

    async fn react(&self, id: &str, stage: &watch::Receiver<Stage>) -> Result<()> {
        let _turn = self.turn(id).await;
        let is_same = |own: &Running| own.stage.same_channel(stage);
        let origin = (self.table().entries.get(id))
            .filter(|entry| entry.registration.as_ref().is_some_and(is_same))
            .map(|entry| entry.saved.origin);
        let Some(origin) = origin else { return Ok(()) };
        let stage = stage.borrow().clone();
        match stage {
            Stage::Registered { lease } => {
                self.table().logged.clear();
                return self.save(id, Some(lease)).await;
            }
            Stage::Starting => {}
            Stage::Retrying { why, .. } => self.warn(id, why),
            Stage::Replaced => {
                self.warn(id, "another agent has the same --node, and has registered this ID".to_owned())
            }
            // A declared instance returns when its checks pass.
            Stage::Dropped if origin == Origin::File => {}
            Stage::Dropped | Stage::Deregistered => {
                let why = if stage == Stage::Dropped {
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
    pub(super) async fn deregister(&self, id: &str) -> Result<Option<Own>> {
        let _turn = self.turn(id).await;
        self.remove(id).await
    }

    async fn remove(&self, id: &str) -> Result<Option<Own>> {
        let Some(own) = self.own(id) else { return Ok(None) };
        let name = file_name(id);
        self.on_disk(move |dir| dir.remove(&name)).await?;
        let removed = self.table().remove(id);
        if let Some(registration) = removed.and_then(|entry| entry.registration) {
            self.leave(&own.service, registration.handle).await;
        }
        Ok(Some(own))
    }

    /// Removes an instance from the cluster, and ends its maintenance. If the cluster does not answer, this is repeated in the background.
    async fn leave(&self, service: &str, handle: Handle) {
        let (services, service, id) = (self.services.clone(), service.to_owned(), handle.id().to_owned());
        let lease = handle.detach().await;
        let leave = tokio::spawn(async move {
            // Without a lease, there is nothing to wait for. So an outage leaves at most one task for each listed instance.
            while let Err(ServiceError::Client(error)) = services.retire(&service, &id, lease).await
                && error.is_passing()
                && lease.is_some()
            {
                sleep(RETRY_PAUSE).await;
            }
        });
        let _ = timeout(CLUSTER_WAIT_MAX, leave).await;
    }

    /// Writes the file of an instance if it is out of date. Without a lease, the saved one remains.
    async fn save(&self, id: &str, lease: Option<LeaseId>) -> Result<()> {
        let Some(saved) = self.table().entries.get(id).and_then(|entry| entry.to_save(lease)) else {
            return Ok(());
        };
        let (name, content) = (file_name(id), serde_json::to_vec(&saved).expect("all keys are texts"));
        self.on_disk(move |dir| dir.write(&name, &content)).await?;
        if let Some(entry) = self.table().entries.get_mut(id) {
            (entry.saved, entry.is_on_disk) = (saved, true);
        }
        Ok(())
    }

    async fn on_disk(
        &self,
        work: impl FnOnce(&StateDir) -> Result<(), String> + Send + 'static,
    ) -> Result<()> {
        let dir = Arc::clone(&self.dir);
        spawn_blocking(move || work(&dir)).await.map_err(Problem::unavailable)?.map_err(Problem::unavailable)
    }

    /// Passes on a report to a TTL check.
    pub(super) async fn report(&self, check_id: &str, level: Level, output: &str) -> Result<Own> {
        let unknown = || {
            Problem::not_found(format!(
                "Unknown check ID {check_id:?}; register its service with this agent. The default is `service:ID`"
            ))
        };
        let id = self.table().checks.get(check_id).cloned().ok_or_else(unknown)?;
        let _turn = self.turn(&id).await;
        let (own, index, mut outcomes) = {
            let table = self.table();
            let entry = table.entries.get(&id).ok_or_else(unknown)?;
            let index = entry.check_ids.iter().position(|own| own.id == check_id).ok_or_else(unknown)?;
            if !entry.check_ids[index].has_ttl {
                return Err(Problem::invalid(format!(
                    "the check {check_id:?} has no TTL; the agent runs it itself"
                )));
            }
            let handle = &entry.registration.as_ref().ok_or_else(unknown)?.handle;
            handle.report(index, Outcome::new(level, output));
            (entry.own(&self.node, &id), index, handle.outcomes.clone())
        };
        // The service may not report again for a long time, so a change is saved before the response.
        let _ = timeout(RETRY_PAUSE, outcomes.reach(index, level)).await;
        self.save(&id, None).await.map(|()| own)
    }

    pub(super) fn own(&self, id: &str) -> Option<Own> {
        Some(self.table().entries.get(id)?.own(&self.node, id))
    }

    /// Whether this agent recently had an instance with this ID.
    pub(super) fn has_removed(&self, id: &str) -> bool {
        self.table().removed.iter().any(|removed| removed == id)
    }

    /// An instance as it was defined, without its health.
    pub(super) fn instance(&self, id: &str) -> Option<Instance> {
        let saved = self.table().entries.get(id)?.saved.clone();
        Some(self.prepare(saved.object().ok()?, saved.origin).ok()?.0.instance)
    }

    pub(super) fn instances(&self) -> Vec<Instance> {
        let ids: Vec<_> = self.table().entries.keys().cloned().collect();
        ids.iter().filter_map(|id| self.instance(id)).collect()
    }

    /// The number of all instances, and of those that the cluster does not have now.
    pub(super) fn counts(&self) -> (usize, usize) {
        let table = self.table();
        let registrations = table.entries.values().filter_map(|entry| entry.registration.as_ref());
        let missing = registrations.filter(|one| !one.stage.borrow().is_registered());
        (table.entries.len(), missing.count())
    }

    /// Stops all checks and renewals, and leaves the instances in the list.
    pub(super) async fn detach(&self) {
        // Changes that have begun are saved first.
        let _turns = join_all(self.turns.iter().map(sync::Mutex::lock)).await;
        let entries = {
            let mut table = self.table();
            table.is_closed = true;
            std::mem::take(&mut table.entries)
        };
        join_all(entries.into_values().filter_map(|entry| entry.registration).map(|one| one.handle.detach()))
            .await;
    }

    async fn turn(&self, id: &str) -> sync::MutexGuard<'_, ()> {
        self.turns[(self.hasher.hash_one(id) % TURN_COUNT) as usize].lock().await
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().expect("nothing panics while it is locked")
    }
}

/// IDs can be longer than names of files, and file systems can ignore case.
fn file_name(id: &str) -> String {
    format!("instances/{:.32x}.json", Sha256::digest(id))
}
