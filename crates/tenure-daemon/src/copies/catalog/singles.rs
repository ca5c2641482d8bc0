//! Follows the services that callers ask for, if the agent has no copy of all. A service that nobody has asked for in a long time becomes
//! *dormant*: the agent stops following it, and keeps its last instances only for an outage.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use futures_util::{StreamExt, stream::FuturesUnordered};
use tenure_agent::services::{Change, check_name};
use tenure_client::RetryPause;
use tokio::{
    sync::{Notify, watch},
    task::JoinSet,
    time::{Instant, sleep},
};

use super::{Catalog, Confirmation, Coverage, OUTDATED_AFTER, RETRY_PAUSE, SyncStatus, date_of, spellings};
use crate::{
    copies::instance::CheckedInstance,
    problem::{Problem, Result},
};

/// The limit for followed services, each of which has two watches. The same number can be dormant.
const SINGLES_MAX: usize = 1000;

/// When a service becomes dormant. Callers can ask for any name, so one without instances is dropped sooner.
const IDLE_MAX: Duration = Duration::from_secs(1800);
const IDLE_MAX_IF_EMPTY: Duration = Duration::from_secs(300);
const DROP_EVERY: Duration = Duration::from_secs(60);

/// How often the cluster is searched for other spellings of a service. It is searched sooner if a caller uses a new spelling, and at first
/// if the service has no instances.
const SEARCH_PAUSE_MAX: Duration = Duration::from_secs(1200);
const SEARCH_PAUSE_IF_EMPTY: RetryPause = RetryPause::new(Duration::from_secs(2), SEARCH_PAUSE_MAX);

/// The shortest time between two searches for callers.
const SEARCH_PAUSE_IF_ASKED: Duration = Duration::from_secs(60);

/// By [`Catalog::key`].
#[derive(Default)]
pub(super) struct Singles {
    followed: HashMap<String, Single>,
    dormant: BTreeMap<String, Dormant>,
    /// No followed service has an earlier date than this one had, because dates only grow.
    oldest: Option<(Instant, String)>,
}

struct Single {
    status: watch::Receiver<SyncStatus>,
    asked_at: Instant,
    /// A caller has used a spelling that no instance in the list has.
    new_spelling: Arc<Notify>,
    task: JoinSet<()>,
}

struct Dormant {
    confirmed_at: Instant,
    instances: Vec<Arc<CheckedInstance>>,
}

impl Singles {
    /// When the cluster last confirmed a followed service.
    pub(super) fn date(&self, key: &str) -> Option<Instant> {
        date_of(&self.followed.get(key)?.status.borrow())
    }

    pub(super) fn dates(&self) -> impl Iterator<Item = (&String, Instant)> {
        self.followed.iter().filter_map(|(key, single)| Some((key, date_of(&single.status.borrow())?)))
    }

    /// No followed service has an earlier date. If it is outdated, so is a service. It is called often, so it rarely looks at all of them.
    pub(super) fn oldest_date(&mut self) -> Option<Instant> {
        let is_outdated = |at: Instant| at.elapsed() >= OUTDATED_AFTER;
        if self
            .oldest
            .as_ref()
            .is_none_or(|(at, key)| is_outdated(*at) && !self.date(key).is_some_and(is_outdated))
        {
            self.oldest = self.dates().map(|(key, at)| (at, key)).min().map(|(at, key)| (at, key.clone()));
        }
        self.oldest.as_ref().map(|(at, _)| *at)
    }

    /// They still answer, but get no more changes.
    pub(super) fn stop(&mut self) {
        self.followed.values_mut().for_each(|single| single.task.abort_all());
    }

    pub(super) fn clear(&mut self) {
        self.followed.clear();
    }

    /// Forgets one dormant service, or all.
    pub(super) fn forget_dormant(&mut self, key: Option<&str>) {
        self.dormant.retain(|name, _| key.is_some_and(|key| key != name));
    }

    /// Forgets the oldest ones if there are too many services, or more instances than a whole copy may have.
    fn limit_dormant(&mut self, instance_count_max: usize) {
        let mut newest_first = Vec::from_iter(std::mem::take(&mut self.dormant));
        newest_first.sort_by_key(|(_, dormant)| std::cmp::Reverse(dormant.confirmed_at));
        let mut instance_count = 0;
        let fits = |(_, dormant): &(String, Dormant)| {
            instance_count += dormant.instances.len();
            instance_count <= instance_count_max
        };
        self.dormant = newest_first.into_iter().take(SINGLES_MAX).take_while(fits).collect();
    }
}

impl Catalog {
    pub(super) fn singles(&self) -> MutexGuard<'_, Singles> {
        self.singles.lock().expect("nothing panics while it is locked")
    }

    /// The name under which a service is followed. Permissions depend on the case, so a limited user follows only what callers write.
    pub(super) fn key(&self, service: &str) -> String {
        if self.is_partial() { service.to_ascii_lowercase() } else { service.to_owned() }
    }

    /// Follows a service, if the agent does not do so yet.
    pub(super) fn single(self: &Arc<Self>, service: &str) -> Result<watch::Receiver<SyncStatus>> {
        check_name(service).map_err(Problem::invalid)?;
        let key = self.key(service);
        let followed = &mut self.singles().followed;
        if let Some(single) = followed.get_mut(&key) {
            single.asked_at = Instant::now();
            if service != key && self.list().of_service(&key).all(|one| one.service != service) {
                single.new_spelling.notify_waiters();
            }
            return Ok(single.status.clone());
        }
        if followed.len() < SINGLES_MAX {
            let (sender, status) = watch::channel(None);
            let new_spelling = Arc::default();
            let task = JoinSet::from_iter([Arc::clone(self).follow_single(
                key.clone(),
                sender,
                Arc::clone(&new_spelling),
            )]);
            followed
                .insert(key, Single { status: status.clone(), asked_at: Instant::now(), new_spelling, task });
            Ok(status)
        } else if self.is_partial() {
            self.ask_for_all();
            Ok(self.all.subscribe())
        } else {
            let text = format!(
                "the agent follows {SINGLES_MAX} services one by one; let its user read all services"
            );
            Err(Problem::too_many(text))
        }
    }

    /// Follows the services that come from the saved copy, or forgets a saved list of all.
    pub(super) fn resume_singles(self: &Arc<Self>) {
        let saved = self.saved().clone();
        for service in saved.keys() {
            match service {
                Some(name) => drop(self.single(name)),
                None => self.forget_saved(None),
            }
        }
    }

    async fn follow_single(
        self: Arc<Self>,
        key: String,
        status: watch::Sender<SyncStatus>,
        new_spelling: Arc<Notify>,
    ) {
        let mut pause = RETRY_PAUSE;
        let confirm = |confirmation| {
            if date_of(&status.send_replace(Some(Ok(confirmation)))).is_none() {
                self.singles().dormant.remove(&key);
            }
        };
        loop {
            let problem = self.follow_spellings(&key, &new_spelling, confirm).await;
            if problem.is_forbidden() {
                self.forget_saved(Some(&key));
            }
            status.send_replace(Some(Err(problem)));
            // Otherwise, the next caller tries again.
            if !self.saved().contains_key(&Some(key.clone())) {
                self.singles().followed.remove(&key);
                return;
            }
            pause.wait().await;
        }
    }

    /// Like [`Catalog::follow`], for all names that differ from this one only in case.
    async fn follow_spellings(
        &self,
        key: &str,
        new_spelling: &Notify,
        confirm: impl Fn(Confirmation),
    ) -> Problem {
        let mut found = match Box::pin(self.find_spellings(key)).await {
            Ok(found) => found,
            Err(problem) => return problem,
        };
        let spellings = Mutex::new(BTreeMap::new());
        let spellings = || spellings.lock().expect("nothing panics while it is locked");
        let follow = async |name: String| {
            let confirm_one = |confirmation| {
                spellings().insert(name.clone(), Some(confirmation));
                let of_all: Option<_> = spellings().values().cloned().collect();
                of_all.into_iter().for_each(&confirm);
            };
            self.follow(Some(&name), confirm_one).await
        };
        let mut followers = FuturesUnordered::new();
        let mut pause_if_empty = SEARCH_PAUSE_IF_EMPTY;
        loop {
            found.retain(|name| !spellings().contains_key(name));
            spellings().extend(found.iter().map(|name| (name.clone(), None)));
            followers.extend(found.into_iter().map(|name| Box::pin(follow(name))));
            let search = async {
                let is_due = async {
                    pause_if_empty.wait().await;
                    if self.list().of_service(key).next().is_some() {
                        sleep(SEARCH_PAUSE_MAX).await;
                    }
                };
                tokio::select! {
                    () = is_due => {}
                    _ = async { tokio::join!(new_spelling.notified(), sleep(SEARCH_PAUSE_IF_ASKED)) } => {}
                }
                Box::pin(self.find_spellings(key)).await.unwrap_or_default()
            };
            found = tokio::select! {
                Some(problem) = followers.next() => return problem,
                found = search => found,
            };
        }
    }

    /// The result includes the name itself, and those in the list.
    async fn find_spellings(&self, key: &str) -> Result<BTreeSet<String>> {
        let mut found = self.listed_spellings(key);
        if self.is_partial() {
            found.extend(spellings::find(&self.services.client, key).await?);
        }
        Ok(found)
    }

    fn listed_spellings(&self, key: &str) -> BTreeSet<String> {
        let mut names = BTreeSet::from([key.to_owned()]);
        if self.is_partial() {
            names.extend(self.list().of_service(key).map(|one| one.service.clone()));
        }
        names
    }

    /// Removes the instances of a single service from the list.
    pub(super) fn clear(&self, key: &str) {
        for name in self.listed_spellings(key) {
            self.list().clear(Some(&name), &self.local);
        }
    }

    pub(crate) async fn keep_dropping_idle(self: Arc<Self>) {
        loop {
            sleep(DROP_EVERY).await;
            // In an outage, a dormant service would come back at once, and has no later version.
            if !self.is_outdated() {
                self.drop_idle();
            }
        }
    }

    fn drop_idle(&self) {
        let is_idle = |key: &String, single: &mut Single| {
            let list = self.list();
            if list.has_subscribers(key) {
                single.asked_at = Instant::now();
            }
            let is_empty = list.of_service(key).next().is_none();
            single.asked_at.elapsed() >= if is_empty { IDLE_MAX_IF_EMPTY } else { IDLE_MAX }
        };
        let idle = Vec::from_iter(self.singles().followed.extract_if(is_idle));
        for (key, single) in idle {
            if let Some(confirmed_at) = date_of(&single.status.borrow()) {
                self.keep_as_dormant(&key, confirmed_at);
            }
            self.clear(&key);
        }
        self.singles().limit_dormant(self.whole_copy_max);
    }

    fn keep_as_dormant(&self, key: &str, confirmed_at: Instant) {
        let names = self.listed_spellings(key);
        let mut instances = self.list().shared(Some(key));
        instances.retain(|one| !one.is_unconfirmed && names.contains(&one.service));
        if instances.is_empty() {
            self.singles().dormant.remove(key);
        } else {
            self.singles().dormant.insert(key.to_owned(), Dormant { confirmed_at, instances });
        }
    }

    /// Reduces a list of all services to those that callers use. They count as saved until they are read again.
    pub(super) fn keep_only_used(&self, confirmed_at: Instant) {
        let services = self.list().last_uses();
        for (key, used_at) in services {
            if used_at.is_some_and(|at| at.elapsed() < IDLE_MAX) {
                self.singles().dormant.remove(&key);
                self.saved().insert(Some(key), confirmed_at);
                continue;
            }
            if used_at.is_some() || self.is_dormant(&key) {
                self.keep_as_dormant(&key, confirmed_at);
            }
            self.clear(&key);
        }
        self.list().trim_preview(None, &[]);
        self.singles().limit_dormant(self.whole_copy_max);
    }

    pub(super) fn is_dormant(&self, service: &str) -> bool {
        self.singles().dormant.contains_key(&self.key(service))
    }

    /// Puts the last instances of a dormant service back into the list, like those of the saved copy.
    pub(super) fn wake_dormant(self: &Arc<Self>, service: Option<&str>) {
        let Some(key) = service.map(|name| self.key(name)).filter(|_| !self.has_read(None)) else { return };
        let Some(Dormant { confirmed_at, instances }) = self.singles().dormant.remove(&key) else { return };
        for one in instances {
            let checks = Some(one.states.to_vec());
            self.list().apply(Change {
                instance: one.instance.clone(),
                is_removed: false,
                checks,
                revisions: one.revisions,
            });
        }
        self.saved().insert(Some(key), confirmed_at);
        self.resume_singles();
    }

    /// What the saved copy should cover: also the dormant services.
    pub(crate) fn coverage_to_save(&self) -> Coverage {
        let mut coverage = self.coverage();
        if !coverage.contains_key(&None) {
            coverage.extend(
                self.singles().dormant.iter().map(|(key, one)| (Some(key.clone()), one.confirmed_at)),
            );
        }
        coverage
    }

    /// The instances for [`Catalog::coverage_to_save`].
    pub(crate) fn instances_to_save(&self) -> Vec<Arc<CheckedInstance>> {
        let mut instances = self.list().shared(None);
        if self.copy_date(None).is_none() {
            instances.extend(self.singles().dormant.values().flat_map(|one| one.instances.clone()));
        }
        instances
    }
}
