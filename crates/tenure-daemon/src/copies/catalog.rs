//! The agent's in-memory copy of all service instances. Each service has its own *index*, the version number for Consul's blocking
//! queries. So a change wakes only the queries for that service.
//!
//! The agent follows all services. If its user may not read them all, it follows those that callers ask for. Until the cluster has
//! answered, the instances can come from the saved copy.

mod list;
mod reload;
mod response;

use std::{
    collections::{BTreeMap, HashMap},
    mem,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use tenure_agent::services::{Change, Follower, Instance, Services, check_name};
use tokio::{
    sync::{Notify, watch},
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use self::{list::FIRST_PROBE_MAX, reload::Reload};
pub(crate) use self::{
    list::{Cause, KeptAbsence, LateTimes, List, ProbeResult, RECOVERY_MAX, ServiceQueue},
    response::CachedResponse,
};
pub(crate) use super::index::Scope;
use super::{history::History, index::SavedIndexes};
use crate::{
    copies::instance::CheckedInstance,
    local::Local,
    problem::{Problem, Result},
};

/// The cluster confirms a copy more often than this while it is available.
pub(crate) const OUTDATED_AFTER: Duration = Duration::from_secs(10);

const AGE_EVERY: Duration = Duration::from_secs(1);
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The server logs each refusal.
pub(crate) const RETRY_PAUSE_FORBIDDEN: Duration = Duration::from_secs(10);

/// Stored responses are a second copy of the list, so only those that callers still ask for should exist.
const RESPONSES_KEPT_FOR: Duration = Duration::from_secs(30);

/// Each service that is followed by itself has three watches.
const SINGLES_MAX: usize = 1000;

/// How long a response waits until the copy shows the change that the request has made.
pub(crate) const VISIBLE_WAIT_MAX: Duration = Duration::from_secs(2);

pub(crate) struct Catalog {
    services: Services,
    local: Arc<Local>,
    list: Mutex<List>,
    all: watch::Sender<SyncStatus>,
    singles: Mutex<HashMap<String, Single>>,
    /// The part of the list that comes from the saved copy.
    saved: Mutex<Coverage>,
    /// When the agent stopped waiting for its first read. From then on, it answers with what it has.
    started_at: watch::Sender<Option<Instant>>,
    /// Wakes `missing_instances.rs` before its next tick.
    pub(crate) missing_changed: Notify,
    pub(crate) probed: Notify,
}

/// The services that a list has, and when the cluster last confirmed them. `None` stands for all services.
pub(crate) type Coverage = BTreeMap<Option<String>, Instant>;

/// When the cluster last confirmed a copy, or why there is none. `None` until that is known.
type SyncStatus = Option<Result<Instant>>;

/// A service that is followed by itself, with the task that does it.
type Single = (watch::Receiver<SyncStatus>, JoinSet<()>);

/// Reports the index of a part of the list.
pub(crate) struct Subscription {
    pub(crate) index: watch::Receiver<u64>,
    catalog: Arc<Catalog>,
    scope: Scope,
}

impl Catalog {
    pub(crate) fn new(services: Services, local: Arc<Local>) -> Catalog {
        Catalog {
            services,
            local,
            list: Mutex::new(List::new()),
            all: watch::Sender::new(None),
            singles: Mutex::default(),
            saved: Mutex::default(),
            started_at: watch::Sender::new(None),
            missing_changed: Notify::new(),
            probed: Notify::new(),
        }
    }

    pub(crate) fn list(&self) -> MutexGuard<'_, List> {
        self.list.lock().expect("nothing panics while it is locked")
    }

    /// Returns the age of the copy of a service, or of all. It waits if the first copy is being read.
    pub(crate) async fn age(self: &Arc<Self>, service: Option<&str>) -> Result<Duration> {
        if self.started_at.borrow().is_some()
            && let Some(Ok(confirmed_at)) = *self.all.borrow()
        {
            return Ok(confirmed_at.elapsed());
        }
        // The box keeps the futures of all queries small.
        let confirmed_at = Box::pin(async {
            self.until_started().await;
            tokio::select! {
                biased;
                read = self.confirmed_at(service) => match read {
                    Err(problem) if problem.is_unavailable() => self.fallback(service).await.ok_or(problem),
                    read => read,
                },
                Some(confirmed_at) = self.fallback(service) => Ok(confirmed_at),
            }
        });
        Ok(confirmed_at.await?.elapsed())
    }

    /// Like [`Catalog::age`], for a caller who needs the instances of the service. If they have lost the cluster, this starts their probes,
    /// and waits briefly for a result.
    pub(crate) async fn ask(self: &Arc<Self>, service: Option<&str>) -> Result<Duration> {
        let age = self.age(service).await?;
        if let Some(name) = service.filter(|name| self.list().ask(name)) {
            self.missing_changed.notify_one();
            let probed = async {
                loop {
                    let probed = self.probed.notified();
                    if !self.list().ask(name) {
                        return;
                    }
                    probed.await;
                }
            };
            let _ = Box::pin(timeout(FIRST_PROBE_MAX, probed)).await;
        }
        Ok(age)
    }

    /// When the cluster last confirmed the copy to this process. It waits if the first copy is being read.
    pub(crate) async fn confirmed_at(self: &Arc<Self>, service: Option<&str>) -> Result<Instant> {
        let known = self.all.borrow().clone();
        let all = match known {
            Some(known) => known,
            None => settled(self.all.subscribe()).await,
        };
        match (all, service) {
            (Err(problem), Some(service)) if problem.is_forbidden() => settled(self.single(service)?).await,
            (all, _) => all,
        }
    }

    /// The date of what the agent can answer without the cluster: the saved copy, or else its own instances of the service.
    async fn fallback(&self, service: Option<&str>) -> Option<Instant> {
        let started_at = self.until_started().await;
        let saved = self.saved_date(service);
        // The read may have succeeded in the meantime.
        let read = self.all.borrow().clone().and_then(Result::ok);
        let has_own =
            !self.is_limited() && service.is_some_and(|name| self.list().of_service(name).next().is_some());
        read.or(saved).or(has_own.then(|| started_at - OUTDATED_AFTER))
    }

    /// Whether the agent answers although the cluster has not confirmed the list recently.
    pub(crate) fn is_outdated(&self) -> bool {
        let is_old = |confirmed_at: &Instant| confirmed_at.elapsed() >= OUTDATED_AFTER;
        let all = self.all.borrow().clone();
        match all {
            Some(Ok(confirmed_at)) => is_old(&confirmed_at),
            _ if self.is_limited() => self.coverage().values().any(is_old),
            _ => self.started_at.borrow().is_some(),
        }
    }

    /// Whether this process has read the list of a service, or of all, from the cluster.
    pub(crate) fn has_read(&self, service: Option<&str>) -> bool {
        self.read_date(service).is_some()
    }

    /// When the cluster last confirmed the copy of a service, or of all. `None` if there is not even a saved one.
    pub(crate) fn copy_date(&self, service: Option<&str>) -> Option<Instant> {
        self.read_date(service).or_else(|| self.saved_date(service))
    }

    fn read_date(&self, service: Option<&str>) -> Option<Instant> {
        let all = date_of(&self.all.borrow());
        all.or_else(|| date_of(&self.singles().get(service?)?.0.borrow()))
    }

    fn saved_date(&self, service: Option<&str>) -> Option<Instant> {
        [None, service].into_iter().find_map(|name| self.saved().get(&name.map(str::to_owned)).copied())
    }

    /// Whether the agent's user may not read all services.
    pub(crate) fn is_limited(&self) -> bool {
        matches!(&*self.all.borrow(), Some(Err(problem)) if problem.is_forbidden())
    }

    pub(crate) fn coverage(&self) -> Coverage {
        let mut coverage = self.saved().clone();
        coverage.extend(date_of(&self.all.borrow()).map(|at| (None, at)));
        for (name, (status, _)) in &*self.singles() {
            coverage.extend(date_of(&status.borrow()).map(|at| (Some(name.clone()), at)));
        }
        coverage
    }

    /// Adds the instances of the saved copy, unless the cluster has answered for their service.
    pub(crate) fn restore(&self, mut saved: Coverage, instances: Vec<Change>, indexes: Option<SavedIndexes>) {
        let read = self.coverage();
        saved.retain(|service, _| !read.contains_key(&None) && !read.contains_key(service));
        if self.is_limited() {
            saved.remove(&None);
        }
        for one in instances {
            if saved.contains_key(&None) || saved.contains_key(&Some(one.instance.service.clone())) {
                self.list().apply(one);
            }
        }
        self.list().restore_indexes(indexes.filter(|_| read.is_empty() && !saved.is_empty()));
        *self.saved() = saved;
    }

    pub(crate) fn finish_start(&self) {
        self.started_at.send_replace(Some(Instant::now()));
    }

    pub(crate) async fn until_started(&self) -> Instant {
        let mut started_at = self.started_at.subscribe();
        let started_at = *started_at.wait_for(Option::is_some).await.expect("`self` has the sender");
        started_at.expect("it was waited for")
    }

    /// Removes what the saved copy has added for a service, or for all.
    pub(crate) fn forget_saved(&self, service: Option<&str>) {
        for name in self.take_saved(service) {
            self.list().clear(name.as_deref(), &self.local);
        }
    }

    fn take_saved(&self, service: Option<&str>) -> Vec<Option<String>> {
        let mut saved = self.saved();
        let names = saved.keys().filter(|name| service.is_none() || name.as_deref() == service);
        let names = Vec::from_iter(names.cloned());
        names.iter().for_each(|name| _ = saved.remove(name));
        names
    }

    /// For a user who may not read all services: follows the saved ones, or forgets a saved list of all.
    fn resume_singles(self: &Arc<Self>) {
        let saved = self.saved().clone();
        for service in saved.keys() {
            match service {
                Some(name) => drop(self.single(name)),
                None => self.forget_saved(None),
            }
        }
    }

    fn saved(&self) -> MutexGuard<'_, Coverage> {
        self.saved.lock().expect("nothing panics while it is locked")
    }

    pub(crate) fn subscribe(self: &Arc<Self>, scope: Scope) -> Subscription {
        Subscription { index: self.list().subscribe(&scope), catalog: Arc::clone(self), scope }
    }

    /// Waits a moment until the copy shows an instance as expected, so that a caller finds its own change in its next query.
    pub(crate) async fn wait_until_visible(
        self: &Arc<Self>,
        service: &str,
        id: &str,
        is_expected: impl Fn(Option<&Instance>) -> bool,
    ) {
        self.wait_for_checks(service, id, |found| is_expected(found.map(|one| &one.instance))).await;
    }

    /// Like [`Catalog::wait_until_visible`], for a change of the checks.
    pub(crate) async fn wait_for_checks(
        self: &Arc<Self>,
        service: &str,
        id: &str,
        is_expected: impl Fn(Option<&CheckedInstance>) -> bool,
    ) {
        let visible = async {
            let mut subscription = self.subscribe(Scope::service(service));
            if self.age(Some(service)).await.is_ok_and(|age| age < OUTDATED_AFTER) {
                while !is_expected(self.list().instance(service, id))
                    && subscription.index.changed().await.is_ok()
                {}
            }
        };
        let _ = timeout(VISIBLE_WAIT_MAX, visible).await;
    }

    pub(crate) async fn keep_dropping_responses(self: Arc<Self>) {
        loop {
            sleep(RESPONSES_KEPT_FOR).await;
            self.list().drop_responses();
        }
    }

    pub(crate) async fn follow_all(self: Arc<Self>) {
        loop {
            let problem = self.follow(None, &self.all).await;
            let pause = if problem.is_forbidden() { RETRY_PAUSE_FORBIDDEN } else { RETRY_PAUSE };
            let was_forbidden = self.is_limited();
            if problem.is_forbidden() {
                self.resume_singles();
            }
            if problem.is_forbidden() && !was_forbidden {
                tracing::warn!(error = %problem, "cannot list all services; following only those that callers ask for");
            }
            // The copies of single services remain useful during an outage.
            if !was_forbidden {
                self.all.send_replace(Some(Err(problem)));
            }
            sleep(pause).await;
        }
    }

    fn single(self: &Arc<Self>, service: &str) -> Result<watch::Receiver<SyncStatus>> {
        check_name(service).map_err(Problem::invalid)?;
        let mut singles = self.singles();
        if let Some((sync_status, _)) = singles.get(service) {
            return Ok(sync_status.clone());
        }
        if singles.len() >= SINGLES_MAX {
            let text = format!(
                "the agent follows {SINGLES_MAX} services one by one; let its user read all services"
            );
            return Err(Problem::too_many(text));
        }
        let (sender, sync_status) = watch::channel(None);
        let mut task = JoinSet::new();
        let catalog = Arc::clone(self);
        let name = service.to_owned();
        task.spawn(async move {
            let problem = catalog.follow(Some(&name), &sender).await;
            if problem.is_forbidden() {
                catalog.forget_saved(Some(&name));
            }
            sender.send_replace(Some(Err(problem)));
            catalog.singles().remove(&name);
        });
        singles.insert(service.to_owned(), (sync_status.clone(), task));
        Ok(sync_status)
    }

    fn singles(&self) -> MutexGuard<'_, HashMap<String, Single>> {
        self.singles.lock().expect("nothing panics while it is locked")
    }

    /// Returns if there is no first copy, or if the user has lost the permission. An outage keeps the last copy.
    async fn follow(&self, service: Option<&str>, sync_status: &watch::Sender<SyncStatus>) -> Problem {
        let mut follower = match self.services.follow(service).await {
            Ok(follower) => follower,
            Err(error) => return error.into(),
        };
        if service.is_none() {
            self.singles().clear();
        }
        follower.has_checks = true;
        let first = follower.changes().await;
        let mut history = History::start(&self.services.client, &follower);
        let mut causes = follower.take_causes();
        let orders = mem::take(&mut causes.orders);
        history.look_up(causes).await;
        self.list().replace(service, first, history.explain(&follower), &self.local);
        self.list().note_orders(orders);
        self.list().note_first_read();
        self.missing_changed.notify_one();
        self.take_saved(service);
        let has_preview = self.list().has_preview();
        let update = async {
            // It collects changes only while the history is asked, which has a time limit.
            let mut next_batch = Vec::new();
            loop {
                let age = follower.age().await;
                sync_status.send_replace(Some(Ok(Instant::now() - age)));
                let mut batch = mem::take(&mut next_batch);
                if batch.is_empty() {
                    batch = timeout(AGE_EVERY, self.receive(&mut follower)).await.unwrap_or_default();
                }
                let mut causes = follower.take_causes();
                let orders = mem::take(&mut causes.orders);
                let keep_receiving = async {
                    loop {
                        next_batch.extend(self.receive(&mut follower).await);
                    }
                };
                tokio::select! {
                    biased;
                    () = history.look_up(causes) => {}
                    () = keep_receiving, if has_preview => {}
                }
                let mut list = self.list();
                list.update(batch, history.explain(&follower), &self.local);
                list.note_orders(orders);
                list.trim_preview(service, &next_batch);
                if list.has_missing() {
                    self.missing_changed.notify_one();
                }
            }
        };
        let problem = tokio::select! {
            never = update => never,
            problem = self.until_forbidden(service, sync_status) => problem,
        };
        self.list().clear(service, &self.local);
        problem
    }

    /// Waits for changes, and shows them to xDS at once. It is cancel-safe.
    async fn receive(&self, follower: &mut Follower) -> Vec<Change> {
        let changes = follower.changes().await;
        let reload = follower.causes().reloaded_after.and_then(|revision| Reload::of(&changes, revision));
        let mut list = self.list();
        reload.into_iter().for_each(|reload| list.recovery.note_reload(reload));
        list.add_to_preview(&changes);
        changes
    }

    async fn until_forbidden(
        &self,
        service: Option<&str>,
        sync_status: &watch::Sender<SyncStatus>,
    ) -> Problem {
        loop {
            sleep(OUTDATED_AFTER / 2).await;
            let is_outdated = matches!(*sync_status.borrow(), Some(Ok(at)) if at.elapsed() > OUTDATED_AFTER);
            if is_outdated
                && let Err(problem) = self.services.list(service).await.map_err(Problem::from)
                && problem.is_forbidden()
            {
                return problem;
            }
        }
    }
}

/// Fails if a copy is older than `max`. While the cluster confirms a copy, changes arrive at once, so it is never too old.
pub(crate) fn check_age(age: Duration, max: Option<Duration>) -> Result<()> {
    match max.filter(|max| age >= OUTDATED_AFTER && age > *max) {
        None => Ok(()),
        Some(max) => Err(Problem::unavailable(format!(
            "No cluster leader: the agent's copy is {}s old, and max_stale is {max:?}",
            age.as_secs()
        ))),
    }
}

fn date_of(status: &SyncStatus) -> Option<Instant> {
    status.as_ref()?.as_ref().ok().copied()
}

async fn settled(mut sync_status: watch::Receiver<SyncStatus>) -> Result<Instant> {
    let settled =
        sync_status.wait_for(Option::is_some).await.ok().and_then(|sync_status| sync_status.clone());
    settled.unwrap_or_else(|| Err(Problem::unavailable("the agent is reading the service list again")))
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.catalog.list().unsubscribe(&self.scope);
    }
}
