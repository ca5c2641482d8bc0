//! The agent's in-memory copy of the service instances. Each service has its own *index*, the version number for Consul's blocking
//! queries. So a change wakes only the queries for that service.
//!
//! The agent follows all services (`whole.rs`). If there are too many, or its user may not read them all, it follows those that callers
//! ask for (`singles.rs`). Until the cluster has answered, the instances can come from the saved copy.

mod follow;
mod list;
mod reload;
mod response;
mod singles;
mod spellings;
mod whole;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use futures_util::future::OptionFuture;
use tenure_agent::services::{Change, Instance, Services};
use tenure_client::RetryPause;
use tokio::{
    sync::{Notify, SetOnce, watch},
    time::{Instant, sleep, sleep_until, timeout},
};

use self::{
    follow::Confirmation,
    list::FIRST_PROBE_MAX,
    singles::Singles,
    whole::{Demand, Extent},
};
pub(crate) use self::{
    list::{Cause, KeptAbsence, LateTimes, List, ProbeResult, RECOVERY_MAX, ServiceQueue},
    response::CachedResponse,
};
use super::index::SavedIndexes;
pub(crate) use super::index::Scope;
use crate::{
    copies::{history::Timeline, instance::CheckedInstance, leader_poll::LeaderPoll},
    local::Local,
    problem::{Problem, Result},
};

/// The cluster confirms a copy more often than this while it is available.
pub(crate) const OUTDATED_AFTER: Duration = Duration::from_secs(10);

pub(crate) const RETRY_PAUSE: RetryPause =
    RetryPause::new(Duration::from_millis(500), Duration::from_secs(4));
/// The server logs each refusal.
pub(crate) const RETRY_PAUSE_FORBIDDEN: Duration = Duration::from_secs(10);

/// Stored responses are a second copy of the list, so only those that callers still ask for should exist.
const RESPONSES_KEPT_FOR: Duration = Duration::from_secs(30);

/// How long a response waits until the copy shows the change that the request has made.
pub(crate) const VISIBLE_WAIT_MAX: Duration = Duration::from_secs(2);

/// How long a query waits for a service that is not in the copy, while the cluster is known to be unavailable.
const READ_WAIT_IF_CUT_OFF: Duration = Duration::from_millis(500);

pub(crate) struct Catalog {
    services: Services,
    local: Arc<Local>,
    leader_poll: Arc<LeaderPoll>,
    list: Mutex<List>,
    all: watch::Sender<SyncStatus>,
    extent: watch::Sender<Extent>,
    /// See [`Settings::whole_copy_max`](crate::Settings::whole_copy_max).
    whole_copy_max: usize,
    demand: watch::Sender<Demand>,
    /// Set once the agent has resumed its own and its unconfirmed instances, which the first read must find.
    may_read: SetOnce<()>,
    singles: Mutex<Singles>,
    timeline: Timeline,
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
type SyncStatus = Option<Result<Confirmation>>;

/// Reports the index of a part of the list.
pub(crate) struct Subscription {
    pub(crate) index: watch::Receiver<u64>,
    catalog: Arc<Catalog>,
    scope: Scope,
}

impl Catalog {
    pub(crate) fn new(
        services: Services,
        local: Arc<Local>,
        leader_poll: Arc<LeaderPoll>,
        whole_copy_max: usize,
    ) -> Catalog {
        Catalog {
            timeline: Timeline::start(&services.client),
            services,
            local,
            leader_poll,
            list: Mutex::new(List::new()),
            all: watch::Sender::new(None),
            extent: watch::Sender::default(),
            whole_copy_max,
            demand: watch::Sender::default(),
            may_read: SetOnce::new(),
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
        self.age_until(service, None).await
    }

    /// Like [`Catalog::age`]. If the first read has not ended at `deadline`, the cluster counts as unavailable. The read continues.
    async fn age_until(
        self: &Arc<Self>,
        service: Option<&str>,
        deadline: Option<Instant>,
    ) -> Result<Duration> {
        if service.is_none() {
            self.ask_for_all();
        }
        if self.started_at.borrow().is_some()
            && let Some(Ok(confirmation)) = &*self.all.borrow()
        {
            return Ok(confirmation.age());
        }
        // The box keeps the futures of all queries small.
        let confirmed_at = Box::pin(async {
            self.until_started().await;
            if service.is_some_and(|name| self.is_dormant(name)) && self.is_outdated() {
                self.wake_dormant(service);
            }
            let deadline = deadline.or_else(|| service.and(self.read_deadline(None)));
            let read = tokio::select! {
                biased;
                read = self.confirmed_at(service) => read,
                Some(confirmed_at) = self.fallback(service, !self.follows_singles()) => Ok(confirmed_at),
                Some(()) = OptionFuture::from(deadline.map(sleep_until)) => {
                    Err(Problem::unavailable("the cluster has not answered in time"))
                }
            };
            match read {
                Err(problem) if problem.is_unavailable() => {
                    self.wake_dormant(service);
                    self.fallback(service, !self.is_limited()).await.ok_or(problem)
                }
                read => read,
            }
        });
        Ok(confirmed_at.await?.elapsed())
    }

    /// Until when a query waits for a service that a partial copy lacks. It waits for `usual`, but only briefly in a known outage.
    pub(crate) fn read_deadline(&self, usual: Option<Duration>) -> Option<Instant> {
        // After an outage, heartbeats can arrive before the next poll.
        let is_cut_off = self.leader_poll.is_unavailable() && self.services.client.heartbeat().is_none();
        let wait = if is_cut_off { Some(READ_WAIT_IF_CUT_OFF) } else { usual };
        wait.filter(|_| self.follows_singles()).map(|wait| Instant::now() + wait)
    }

    /// Like [`Catalog::age`], for a caller who needs the instances of the service. If they have lost the cluster, this starts their probes,
    /// and waits briefly for a result.
    pub(crate) async fn ask(self: &Arc<Self>, service: Option<&str>) -> Result<Duration> {
        self.ask_until(service, None).await
    }

    /// See [`Catalog::age_until`].
    pub(crate) async fn ask_until(
        self: &Arc<Self>,
        service: Option<&str>,
        deadline: Option<Instant>,
    ) -> Result<Duration> {
        let age = self.age_until(service, deadline).await?;
        service.into_iter().for_each(|name| self.list().note_use(name));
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
        match service {
            Some(name) => {
                self.until_known().await;
                let has_all = matches!(*self.all.borrow(), Some(Ok(_)));
                // A single service gets no status if the whole copy replaces it.
                if !has_all
                    && self.follows_singles()
                    && let Some(status) = settled(self.single(name)?).await
                {
                    return status;
                }
            }
            None => self.ask_for_all(),
        }
        settled(self.all.subscribe()).await.expect("`self` has the sender")
    }

    /// Waits for the first attempt to read all services, if the agent needs them, and returns its result.
    pub(crate) async fn first_read(&self) -> Result<()> {
        self.until_known().await;
        self.all.borrow().clone().filter(|_| !self.is_partial()).transpose().map(drop)
    }

    /// The date of what the agent can answer without the cluster: the saved copy, or else its own instances of the service.
    async fn fallback(&self, service: Option<&str>, allows_own: bool) -> Option<Instant> {
        let started_at = self.until_started().await;
        let saved = self.saved_date(service);
        // The read may have succeeded in the meantime.
        let read = date_of(&self.all.borrow());
        let has_own = allows_own && service.is_some_and(|name| self.list().of_service(name).next().is_some());
        read.or(saved).or(has_own.then(|| started_at - OUTDATED_AFTER))
    }

    /// Whether the agent answers although the cluster has not confirmed the list recently.
    pub(crate) fn is_outdated(&self) -> bool {
        self.time_until_outdated().is_zero()
    }

    /// If the cluster confirms nothing more, the list is outdated after this time at the earliest.
    pub(crate) fn time_until_outdated(&self) -> Duration {
        let all = date_of(&self.all.borrow());
        let oldest = match all {
            None if self.follows_singles() => {
                let saved = self.saved().values().min().copied();
                saved.into_iter().chain(self.singles().oldest_date()).min()
            }
            None if self.started_at.borrow().is_some() => return Duration::ZERO,
            all => all,
        };
        OUTDATED_AFTER.saturating_sub(oldest.map_or(Duration::ZERO, |at| at.elapsed()))
    }

    /// Whether this process has read the list of a service, or of all, from the cluster.
    pub(crate) fn has_read(&self, service: Option<&str>) -> bool {
        self.read_date(service).is_some()
    }

    /// When the cluster last confirmed the copy of a service, or of all. `None` if there is not even a saved one.
    pub(crate) fn copy_date(&self, service: Option<&str>) -> Option<Instant> {
        self.read_date(service).or_else(|| self.saved_date(service))
    }

    /// Fails if the list has only the agent's own instances of a service. Call it before an empty answer, because there may be others.
    pub(crate) fn require_copy(&self, service: Option<&str>) -> Result<()> {
        let problem = || {
            Problem::unavailable("No cluster leader: the agent knows only its own instances of this service")
        };
        self.copy_date(service).map(drop).ok_or_else(problem)
    }

    fn read_date(&self, service: Option<&str>) -> Option<Instant> {
        let all = date_of(&self.all.borrow());
        all.or_else(|| self.singles().date(&self.key(service?)))
    }

    fn saved_date(&self, service: Option<&str>) -> Option<Instant> {
        saved_date(&self.saved(), service)
    }

    /// Whether the agent's user may not read all services.
    pub(crate) fn is_limited(&self) -> bool {
        matches!(&*self.all.borrow(), Some(Err(problem)) if problem.is_forbidden())
    }

    /// Whether the agent follows only the services that callers ask for.
    pub(crate) fn follows_singles(&self) -> bool {
        self.is_partial() || self.is_limited()
    }

    pub(crate) fn coverage(&self) -> Coverage {
        let mut coverage = self.saved().clone();
        coverage.extend(date_of(&self.all.borrow()).map(|at| (None, at)));
        coverage.extend(self.singles().dates().map(|(name, at)| (Some(name.clone()), at)));
        coverage
    }

    /// Adds the instances of the saved copy, unless the cluster has answered for their service.
    pub(crate) fn restore(
        self: &Arc<Self>,
        mut saved: Coverage,
        instances: Vec<Change>,
        indexes: Option<SavedIndexes>,
    ) {
        let read = self.coverage();
        saved.retain(|service, _| !read.contains_key(&None) && !read.contains_key(service));
        if self.follows_singles() {
            saved.remove(&None);
        }
        for one in instances {
            if saved_date(&saved, Some(&one.instance.service)).is_some() {
                self.list().apply(one);
            }
        }
        self.list().restore_indexes(indexes.filter(|_| read.is_empty() && !saved.is_empty()));
        *self.saved() = saved;
        if self.is_partial() {
            self.resume_singles();
        }
    }

    /// Ends the tasks that follow single services. They keep the catalog alive.
    pub(crate) fn close(&self) {
        self.singles().stop();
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
        self.singles().forget_dormant(service);
        for name in self.take_saved(service) {
            match name {
                Some(name) => self.clear(&name),
                None => self.list().clear(None, &self.local),
            }
        }
    }

    fn take_saved(&self, service: Option<&str>) -> Vec<Option<String>> {
        let mut saved = self.saved();
        let names = saved.keys().filter(|name| service.is_none() || name.as_deref() == service);
        let names = Vec::from_iter(names.cloned());
        names.iter().for_each(|name| _ = saved.remove(name));
        names
    }

    fn saved(&self) -> MutexGuard<'_, Coverage> {
        self.saved.lock().expect("nothing panics while it is locked")
    }

    /// The agent follows this part of the list as long as the result exists.
    pub(crate) fn subscribe(self: &Arc<Self>, scope: Scope) -> Subscription {
        if !matches!(scope, Scope::Service(_)) {
            self.demand.send_modify(Demand::subscribe);
        }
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
        // The caller's next query reads the service from the cluster.
        if self.is_partial() && !self.has_read(Some(service)) {
            return;
        }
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
    status.as_ref()?.as_ref().ok().map(Confirmation::date)
}

/// A service can be saved under its name in lower case.
fn saved_date(saved: &Coverage, service: Option<&str>) -> Option<Instant> {
    let names = [None, service.map(str::to_owned), service.map(str::to_ascii_lowercase)];
    names.iter().find_map(|name| saved.get(name).copied())
}

/// `None` if the sender is dropped first.
async fn settled(mut sync_status: watch::Receiver<SyncStatus>) -> Option<Result<Instant>> {
    let status = sync_status.wait_for(Option::is_some).await.ok()?;
    Some(status.as_ref()?.as_ref().map(Confirmation::date).map_err(Problem::clone))
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.catalog.list().unsubscribe(&self.scope);
        if !matches!(self.scope, Scope::Service(_)) {
            self.catalog.demand.send_modify(Demand::unsubscribe);
        }
    }
}
