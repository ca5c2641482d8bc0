//! Keeps the files of the saved copy in step with the agent's copies in memory.
//!
//! Before it saves changes, it asks the cluster for its identity. If that has changed, it deletes all files first. It writes the manifest
//! last, so a crash can make data look older than it is, but never newer.
//!
//! The cluster can be replaced during an outage. So after an outage, nothing is added until the identity has arrived.

use std::{
    collections::{BTreeMap, HashMap},
    io, iter,
    sync::Arc,
    time::Duration,
};

use tenure_client::ClientError;
use tokio::{
    task::JoinSet,
    time::{Instant, timeout},
};

use super::{
    budget::Budget,
    clock::Clock,
    folder::{Folder, MANIFEST, NODES, SERVERS, SERVICES, UNCONFIRMED, set_file},
    manifest::{Cluster, Manifest, Source},
    records::{SavedAbsence, SavedInstance, SavedSet},
    restore,
};
use crate::{
    context::Context,
    copies::{
        catalog::{Coverage, Scope},
        instance::CheckedInstance,
        sets::{Snapshot, Version},
    },
    nodes::Members,
    records::member::Member,
};

/// Without changes, the manifest is written this often. After a crash, the copy looks older by up to this time.
const REFRESH_EVERY: Duration = Duration::from_secs(60);

/// If the link fails right after a change, the change is saved after this time, for the cluster that has answered last.
const IDENTITY_WAIT: Duration = Duration::from_millis(500);

const RETRY_PAUSE: Duration = Duration::from_secs(10);

pub(super) struct Writer {
    agent: Arc<Context>,
    folder: Folder,
    clock: Clock,
    source: Source,
    /// What the folder contains. `None` if that is of no use.
    manifest: Option<Manifest>,
    /// The cluster that has answered last.
    cluster: Option<Cluster>,
    /// Whether it has answered since the start and since the last outage. Until then, nothing is added to the copy.
    is_identified: bool,
    was_cut_off: bool,
    /// Reads the content of a discarded copy from the new cluster.
    refills: JoinSet<()>,
    /// At most one request for the identity. On a slow link, its answer arrives during a later save.
    identity: JoinSet<Result<Cluster, ClientError>>,
    /// When this process saw one cluster replace another. Data counts only if it was confirmed later.
    replaced_at: Option<Instant>,
    written: Written,
    /// Services have their own budget, so that their changes do not delay those of sets.
    catalog_budget: Budget,
    sets_budget: Budget,
    manifest_bytes: u64,
    refresh_at: Instant,
    /// Set while writes fail.
    retry_at: Option<Instant>,
}

/// The versions that this process has written.
#[derive(Default)]
struct Written {
    catalog: Option<CatalogVersion>,
    nodes: Option<Members>,
    sets: HashMap<String, Version>,
}

/// The counter of changes, which includes those of nodes, the number of saved absences, and the services that the list covers.
type CatalogVersion = (u64, usize, Vec<Option<String>>);

impl Writer {
    pub(super) fn new(
        agent: Arc<Context>,
        folder: Folder,
        clock: Clock,
        source: Source,
        manifest: Option<Manifest>,
    ) -> Writer {
        Writer {
            identity: JoinSet::from_iter([Cluster::ask(agent.client.clone())]),
            agent,
            folder,
            clock,
            source,
            manifest,
            cluster: None,
            is_identified: false,
            was_cut_off: false,
            refills: JoinSet::new(),
            replaced_at: None,
            written: Written::default(),
            catalog_budget: Budget::full(),
            sets_budget: Budget::full(),
            manifest_bytes: 0,
            refresh_at: Instant::now(),
            retry_at: None,
        }
    }

    /// Saves all changes, even beyond the budgets.
    pub(super) async fn finish(mut self) {
        self.lift_limits();
        self.save().await;
    }

    fn lift_limits(&mut self) {
        self.catalog_budget = Budget::full();
        self.sets_budget = Budget::full();
        self.refresh_at = Instant::now();
        self.retry_at = None;
    }

    pub(super) async fn save(&mut self) {
        let is_cut_off = self.agent.is_cut_off();
        if is_cut_off && !self.was_cut_off && self.is_identified {
            // This is the last chance for changes that wait for a budget.
            self.lift_limits();
            self.write_if_due().await;
            self.identity = JoinSet::new();
        }
        self.was_cut_off = is_cut_off;
        self.is_identified &= !is_cut_off;
        if !self.is_identified || self.is_due() {
            self.identify().await;
        }
        if let Some(Ok(Ok(cluster))) = self.identity.try_join_next() {
            self.adopt(cluster);
        }
        self.write_if_due().await;
    }

    async fn write_if_due(&mut self) {
        if !self.is_due() {
            return;
        }
        self.refresh_at = Instant::now() + REFRESH_EVERY;
        let result = self.write().await;
        match (&result, self.retry_at) {
            (Err(error), None) => {
                tracing::warn!(%error, "cannot update the saved copy in --state-dir; retrying")
            }
            (Ok(()), Some(_)) => tracing::info!("the saved copy is updated again"),
            _ => {}
        }
        self.retry_at = result.is_err().then(|| Instant::now() + RETRY_PAUSE);
    }

    fn is_due(&self) -> bool {
        if let Some(retry_at) = self.retry_at {
            return retry_at <= Instant::now();
        }
        let Some(manifest) = &self.manifest else { return self.cluster.is_some() };
        let coverage = self.coverage();
        let sets = self.sets();
        let has_removals = !self.is_covered(manifest, &coverage)
            || manifest.sets.keys().any(|name| !sets.contains_key(name));
        let has_changes = self.has_new_catalog(&coverage) && !self.catalog_budget.is_spent()
            || sets.iter().any(|(name, set)| self.is_new(name, set)) && !self.sets_budget.is_spent();
        has_removals || has_changes && self.is_identified || self.refresh_at <= Instant::now()
    }

    async fn identify(&mut self) {
        if self.identity.is_empty() {
            self.identity.spawn(Cluster::ask(self.agent.client.clone()));
        }
        if let Ok(Some(Ok(Ok(cluster)))) = timeout(IDENTITY_WAIT, self.identity.join_next()).await {
            self.adopt(cluster);
        }
    }

    fn adopt(&mut self, cluster: Cluster) {
        if let Some(discarded) = self.manifest.take_if(|manifest| manifest.cluster != cluster) {
            tracing::warn!("the cluster is another one, or was restored; replacing the saved copy");
            self.agent.catalog.forget_saved(None);
            self.agent.nodes.restore(Vec::new());
            self.agent.sets.forget_saved();
            self.refills.spawn(restore::follow_again(Arc::clone(&self.agent), discarded));
        }
        if self.cluster.as_ref().is_some_and(|known| *known != cluster) {
            self.replaced_at = Some(Instant::now());
        }
        self.cluster = Some(cluster);
        self.is_identified = true;
    }

    async fn write(&mut self) -> io::Result<()> {
        let mut manifest = match (self.manifest.clone(), self.cluster.clone()) {
            (Some(manifest), _) => manifest,
            (None, Some(cluster)) => self.start_again(cluster).await?,
            (None, None) => return Ok(()),
        };
        let sets = self.sets();
        manifest.sets.retain(|name, _| sets.contains_key(name));
        self.written.sets.retain(|name, _| manifest.sets.contains_key(name));
        if !self.is_covered(&manifest, &self.coverage()) {
            manifest.services.clear();
            manifest.indexes = None;
        }
        if manifest.services.is_empty() {
            self.written.catalog = None;
            self.written.nodes = None;
        }
        // A full disk may still have room for the other files.
        let mut result = Ok(());
        if self.is_identified {
            manifest.source = self.source.clone();
            result = self.write_sets(sets, &mut manifest).await.and(self.write_catalog(&mut manifest).await);
        }
        manifest.written = self.clock.read();
        self.manifest = Some(manifest.clone());
        self.folder.keep_only(manifest.files()).await?;
        self.manifest_bytes = self.folder.write(MANIFEST, iter::once(manifest)).await?;
        result
    }

    async fn start_again(&mut self, cluster: Cluster) -> io::Result<Manifest> {
        self.folder.keep_only(Vec::new()).await?;
        let source = self.source.clone();
        Ok(Manifest {
            cluster,
            source,
            written: self.clock.read(),
            services: Vec::new(),
            sets: BTreeMap::new(),
            indexes: None,
        })
    }

    async fn write_sets(
        &mut self,
        sets: BTreeMap<String, Snapshot>,
        manifest: &mut Manifest,
    ) -> io::Result<()> {
        // The budget is checked once, because otherwise the first sets could use it up each time.
        let may_write = !self.sets_budget.is_spent();
        if may_write && sets.iter().any(|(name, set)| self.is_new(name, set)) {
            self.sets_budget.spend(self.manifest_bytes);
        }
        let clock = self.clock;
        for (name, set) in sets {
            let confirmed_ms = clock.ms(set.latest.confirmed_at);
            if self.is_new(&name, &set) {
                if !may_write {
                    continue;
                }
                let version = set.version();
                let record = iter::once_with(move || SavedSet::of(set, clock));
                self.sets_budget.spend(self.folder.write(&set_file(&name), record).await?);
                self.written.sets.insert(name.clone(), version);
            }
            manifest.sets.insert(name, confirmed_ms);
        }
        Ok(())
    }

    async fn write_catalog(&mut self, manifest: &mut Manifest) -> io::Result<()> {
        let coverage = self.coverage();
        let indexes = (!coverage.is_empty()).then(|| self.agent.catalog.list().indexes_to_save());
        if self.has_new_catalog(&coverage) {
            if self.catalog_budget.is_spent() {
                return Ok(());
            }
            let version = self.catalog_version(&coverage);
            let mut instances = self.agent.catalog.instances_to_save();
            // They have their own file, because earlier versions would take them for confirmed.
            instances.retain(|one| !one.is_unconfirmed);
            let absences = self.agent.catalog.list().absences_to_save();
            let clock = self.clock;
            let absences = absences.into_iter().map(move |kept| SavedAbsence::of(kept, clock));
            self.catalog_budget.spend(self.folder.write(UNCONFIRMED, absences).await?);
            self.write_instances(SERVICES, instances).await?;
            self.write_instances(SERVERS, self.agent.servers.to_save()).await?;
            self.catalog_budget.spend(self.manifest_bytes);
            self.write_nodes().await?;
            self.written.catalog = Some(version);
        }
        manifest.indexes = indexes;
        manifest.services = coverage.into_iter().map(|(service, at)| (service, self.clock.ms(at))).collect();
        Ok(())
    }

    async fn write_instances(&mut self, file: &str, instances: Vec<Arc<CheckedInstance>>) -> io::Result<()> {
        let records = instances.into_iter().map(|one| SavedInstance::of(&one));
        self.catalog_budget.spend(self.folder.write(file, records).await?);
        Ok(())
    }

    async fn write_nodes(&mut self) -> io::Result<()> {
        let members = self.agent.nodes.members();
        if self.written.nodes.as_ref().is_none_or(|written| !Arc::ptr_eq(written, &members)) {
            let shared = Arc::clone(&members);
            let records = (0..shared.len()).map(move |at| Member::clone(&shared[at]));
            self.catalog_budget.spend(self.folder.write(NODES, records).await?);
            self.written.nodes = Some(members);
        }
        Ok(())
    }

    fn coverage(&self) -> Coverage {
        let mut coverage = self.agent.catalog.coverage_to_save();
        coverage.retain(|_, confirmed_at| Some(*confirmed_at) > self.replaced_at);
        coverage
    }

    fn sets(&self) -> BTreeMap<String, Snapshot> {
        let mut sets = self.agent.sets.snapshots();
        sets.retain(|_, set| Some(set.latest.confirmed_at) > self.replaced_at);
        sets
    }

    fn catalog_version(&self, coverage: &Coverage) -> CatalogVersion {
        let list = self.agent.catalog.list();
        (list.index(&Scope::Everything), list.absence_count_to_save(), coverage.keys().cloned().collect())
    }

    fn has_new_catalog(&self, coverage: &Coverage) -> bool {
        !coverage.is_empty() && self.written.catalog != Some(self.catalog_version(coverage))
    }

    fn is_new(&self, name: &str, set: &Snapshot) -> bool {
        self.written.sets.get(name) != Some(&set.version())
    }

    /// Whether the agent may still serve all saved services. If not, its user has lost a permission.
    fn is_covered(&self, manifest: &Manifest, coverage: &Coverage) -> bool {
        self.agent.catalog.is_partial()
            || coverage.contains_key(&None)
            || manifest.services.iter().all(|(service, _)| coverage.contains_key(service))
    }
}
