//! The agent's in-memory copy of all service instances. Each service has its own *index*, the version number for Consul's blocking
//! queries. So a change wakes only the queries for that service.
//!
//! The agent follows all services. If its user may not read them all, it follows those that callers ask for.

mod list;

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

pub(in crate::serve) use self::list::{List, Scope};
use crate::{
    serve::{
        instance::CheckedInstance,
        problem::{Problem, Result},
    },
    services::{Change, Instance, Services, check_name},
};

/// The cluster confirms a copy more often than this while it is available.
pub(in crate::serve) const OUTDATED_AFTER: Duration = Duration::from_secs(10);

const AGE_EVERY: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The server logs each refusal.
const RETRY_PAUSE_FORBIDDEN: Duration = Duration::from_secs(10);

/// Stored responses are a second copy of the list, so only those that callers still ask for should exist.
const RESPONSES_KEPT_FOR: Duration = Duration::from_secs(30);

/// Each service that is followed by itself has three watches.
const SINGLES_MAX: usize = 1000;

/// How long a response waits until the copy shows the change that the request has made.
pub(in crate::serve) const VISIBLE_WAIT_MAX: Duration = Duration::from_secs(2);

pub(in crate::serve) struct Catalog {
    services: Services,
    list: Mutex<List>,
    all: watch::Sender<SyncStatus>,
    singles: Mutex<HashMap<String, Single>>,
}

/// When the cluster last confirmed a copy, or why there is none. `None` until that is known.
type SyncStatus = Option<Result<Instant>>;

/// A service that is followed by itself, with the task that does it.
type Single = (watch::Receiver<SyncStatus>, JoinSet<()>);

/// Reports the index of a part of the list.
pub(in crate::serve) struct Subscription {
    pub(in crate::serve) index: watch::Receiver<u64>,
    catalog: Arc<Catalog>,
    scope: Scope,
}

impl Catalog {
    pub(in crate::serve) fn new(services: Services) -> Catalog {
        Catalog {
            services,
            list: Mutex::new(List::new()),
            all: watch::Sender::new(None),
            singles: Mutex::default(),
        }
    }

    pub(in crate::serve) fn list(&self) -> MutexGuard<'_, List> {
        self.list.lock().expect("nothing panics while it is locked")
    }

    /// Returns the age of the copy of a service, or of all. It waits if the first copy is being read.
    pub(in crate::serve) async fn age(self: &Arc<Self>, service: Option<&str>) -> Result<Duration> {
        let known = self.all.borrow().clone();
        let all = match known {
            Some(known) => known,
            None => settled(self.all.subscribe()).await,
        };
        let confirmed_at = match (all, service) {
            (Err(problem), Some(service)) if problem.is_forbidden() => settled(self.single(service)?).await,
            (all, _) => all,
        };
        Ok(confirmed_at?.elapsed())
    }

    pub(in crate::serve) fn subscribe(self: &Arc<Self>, scope: Scope) -> Subscription {
        Subscription { index: self.list().subscribe(&scope), catalog: Arc::clone(self), scope }
    }

    /// Waits a moment until the copy shows an instance as expected, so that a caller finds its own change in its next query.
    pub(in crate::serve) async fn wait_until_visible(
        self: &Arc<Self>,
        service: &str,
        id: &str,
        is_expected: impl Fn(Option<&Instance>) -> bool,
    ) {
        self.wait_for_checks(service, id, |found| is_expected(found.map(|one| &one.instance))).await;
    }

    /// Like [`Catalog::wait_until_visible`], for a change of the checks.
    pub(in crate::serve) async fn wait_for_checks(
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

    pub(in crate::serve) async fn keep_dropping_responses(self: Arc<Self>) {
        loop {
            sleep(RESPONSES_KEPT_FOR).await;
            self.list().drop_responses();
        }
    }

    pub(in crate::serve) async fn follow_all(self: Arc<Self>) {
        loop {
            let problem = self.follow(None, &self.all).await;
            let pause = if problem.is_forbidden() { RETRY_PAUSE_FORBIDDEN } else { RETRY_PAUSE };
            let was_forbidden = matches!(&*self.all.borrow(), Some(Err(before)) if before.is_forbidden());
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
        self.list().clear(service);
        self.apply(first);
        let update = async {
            loop {
                let age = follower.age().await;
                sync_status.send_replace(Some(Ok(Instant::now() - age)));
                self.apply(timeout(AGE_EVERY, follower.changes()).await.unwrap_or_default());
            }
        };
        let problem = tokio::select! {
            never = update => never,
            problem = self.until_forbidden(service, sync_status) => problem,
        };
        self.list().clear(service);
        problem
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

    fn apply(&self, changes: Vec<Change>) {
        let mut list = self.list();
        changes.into_iter().for_each(|change| list.apply(change));
    }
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
