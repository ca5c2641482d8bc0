//! Lists service instances, once or continuously. A [`Follower`] answers from memory, even while the cluster is unreachable.

mod recovery;

use std::{collections::BTreeMap, mem, time::Duration};

use futures_util::StreamExt;
use tenure_client::{
    Answer, Cache, CacheAge, CacheFollower, CacheUpdate, Client, ClientError, Get, KeyRange, mvccpb::KeyValue,
};
use tokio::{sync::watch, task::JoinSet, time::sleep};

use self::recovery::{CHECK_EVERY, OUTDATED_AFTER, Protected, Recovery};
use super::{
    Services,
    changes::{Change, Reported, Revisions, Updates},
    instance::{INSTANCES, Instance, InstanceName, MAINTENANCE, NameError, State, check_name},
    late::{self, Late},
    value::Value,
};

/// The keys of one service, or of all.
#[derive(Clone)]
pub struct Prefixes {
    pub instances: String,
    pub maintenance: String,
}

impl Prefixes {
    fn of(service: Option<&str>) -> Prefixes {
        let rest = service.map(|service| format!("{service}/")).unwrap_or_default();
        Prefixes { instances: format!("{INSTANCES}{rest}"), maintenance: format!("{MAINTENANCE}{rest}") }
    }
}

/// The keys for which users of a service need permissions, or those of all services.
pub fn key_ranges(service: Option<&str>) -> Result<Vec<KeyRange>, NameError> {
    service.map(check_name).transpose()?;
    let Prefixes { instances, maintenance } = Prefixes::of(service);
    Ok(vec![KeyRange::prefix(instances), KeyRange::prefix(maintenance)])
}

/// The instances of a service, or of all.
pub async fn list(client: &Client, service: Option<&str>) -> Result<Vec<Change>, ClientError> {
    let Prefixes { instances, maintenance } = Prefixes::of(service);
    let late = late::list(client, &instances).await?;
    // A full etcd 3.4 would refuse a transaction. Maintenance is read first, because a deregistration deletes it last.
    let maintenance = client.get(Get::prefix(maintenance)).await?.kvs;
    let instances = client.get(Get::prefix(instances)).await?.kvs;
    Ok(combine(&instances, &maintenance, &late).collect())
}

/// A list of instances that is kept up to date; see [`Services::follow`](super::Services::follow).
///
/// For up to 15 s after an outage, healthy instances that become late or disappear stay healthy, so that they can register again.
#[must_use = "dropping it stops the updates"]
pub struct Follower {
    #[doc(hidden)]
    pub prefixes: Prefixes,
    /// Changes whenever a lease may have become late or recovered, even if no instance shows that.
    #[doc(hidden)]
    pub lease_news: watch::Receiver<()>,
    instances: Cache,
    maintenance: Cache,
    late: watch::Sender<Late>,
    /// What [`Follower::changed`] has seen of `late`.
    late_seen: watch::Receiver<Late>,
    protected: watch::Receiver<Protected>,
    /// The revisions of the caches when [`Follower::changed`] last returned.
    seen: (i64, i64),
    /// `None` until [`Follower::changes`] is called.
    tracker: Option<Tracker>,
    /// Whether [`Follower::changes`] reports single checks and revisions, and collects their causes. It then also returns if a maintenance
    /// key has changed no instance. It implies [`Follower::without_recovery`].
    #[doc(hidden)]
    pub has_checks: bool,
    recovery_task: JoinSet<()>,
    _task: JoinSet<()>,
}

/// What [`Follower::changes`] has seen.
struct Tracker {
    instances: CacheFollower,
    maintenance: CacheFollower,
    late: watch::Receiver<Late>,
    protected: watch::Receiver<Protected>,
    /// Whether the last update had protected instances.
    was_recovering: bool,
    reported: Reported,
}

impl Follower {
    pub(super) async fn start(services: &Services, service: Option<&str>) -> Result<Follower, ClientError> {
        let Services { client, stream, late_watch, .. } = services;
        let prefixes = Prefixes::of(service);
        let cache = async |prefix: &String| {
            client.cache(prefix.clone()).max_stale(Duration::MAX).on_stream(stream).open().await
        };
        // The leases are read before the keys, because a late lease that ended in between would look healthy.
        let (late, late_seen) = watch::channel(late::list(client, &prefixes.instances).await?);
        let instances = cache(&prefixes.instances).await?;
        let maintenance = cache(&prefixes.maintenance).await?;
        let mut task = JoinSet::new();
        let copy = instances.clone();
        let prefix = prefixes.instances.clone();
        let news = watch::Sender::new(());
        let lease_news = news.subscribe();
        let updates =
            late::updates(client.in_background(), late_watch.subscribe(prefix.clone()), late.subscribe());
        task.spawn(late::follow(updates.inspect(move |_| news.send_replace(())), late.clone()));
        let attached = move || late::attached(copy.clone(), prefix.clone());
        task.spawn(late::keep_forgetting(attached, late.clone(), lease_news.clone()));
        let (sender, protected) = watch::channel(Protected::default());
        let mut recovery_task = JoinSet::new();
        recovery_task.spawn(recover(
            prefixes.clone(),
            instances.clone(),
            maintenance.clone(),
            late.subscribe(),
            sender,
        ));
        let mut follower = Follower {
            prefixes,
            lease_news,
            instances,
            maintenance,
            late,
            late_seen,
            protected,
            seen: (0, 0),
            tracker: None,
            has_checks: false,
            recovery_task,
            _task: task,
        };
        follower.seen = follower.revisions();
        Ok(follower)
    }

    /// Shows the cluster's own list also after an outage, for the commands of operators. Call it before the first read.
    #[doc(hidden)]
    pub fn without_recovery(mut self) -> Follower {
        self.stop_recovery();
        self
    }

    fn stop_recovery(&mut self) {
        self.recovery_task.abort_all();
        self.protected = watch::channel(Protected::default()).1;
    }

    /// The instances, sorted by service and ID. The answer has its age: while the cluster is reachable, this is a few seconds at most.
    ///
    /// Each call builds the whole list. To keep a long list up to date, use [`Follower::changes`].
    pub async fn instances(&self) -> Answer<Vec<Instance>> {
        let instances = read(&self.instances, &self.prefixes.instances).await;
        let maintenance = read(&self.maintenance, &self.prefixes.maintenance).await;
        let keys = self.protected.borrow().restore(instances.value);
        Answer {
            value: combine(&keys, &maintenance.value, &self.late.borrow()).map(|one| one.instance).collect(),
            revision: instances.revision.min(maintenance.revision),
            age: instances.age.max(maintenance.age),
        }
    }

    /// Like [`Follower::instances`], but returns only the healthy instances.
    pub async fn healthy(&self) -> Answer<Vec<Instance>> {
        let mut answer = self.instances().await;
        answer.value.retain(|instance| instance.state == State::Healthy);
        answer
    }

    /// Waits until the list has changed since the last call. If the future is dropped, no change is lost.
    pub async fn changed(&mut self) {
        let (instances, maintenance) = self.revisions();
        // A lower revision means that the cluster's data was replaced, which is a change.
        if instances >= self.seen.0 && maintenance >= self.seen.1 {
            tokio::select! {
                () = self.instances.changed(self.seen.0) => {}
                () = self.maintenance.changed(self.seen.1) => {}
                _ = self.late_seen.changed() => {}
                Ok(()) = self.protected.changed() => {}
            }
        }
        self.seen = self.revisions();
    }

    /// Returns the whole list at the first call. Later calls wait until instances have changed, and return only those. So their cost does not
    /// depend on the length of the list, except just after an outage. The result is sorted by service and ID, with removals last. If an
    /// instance has changed several times, only its latest state is reported.
    ///
    /// If the future is dropped, no change is lost. Calls of [`Follower::changed`] have no effect on this method.
    pub async fn changes(&mut self) -> Vec<Change> {
        let is_first = self.tracker.is_none();
        if is_first && self.has_checks {
            self.stop_recovery();
        }
        loop {
            // They are read first, so that the updates have all changes up to them.
            let revisions = self.revisions();
            let tracker = self.tracker.get_or_insert_with(|| Tracker {
                instances: self.instances.follow(),
                maintenance: self.maintenance.follow(),
                late: self.late.subscribe(),
                protected: self.protected.clone(),
                was_recovering: false,
                reported: Reported::new(self.has_checks),
            });
            let instances = tracker.take_instances(&self.instances);
            let maintenance = tracker.maintenance.take();
            let has_causes =
                self.has_checks && !(maintenance.written.is_empty() && maintenance.deleted.is_empty());
            let mut changes = Vec::new();
            self.late.send_if_modified(|late| {
                let updates = Updates { instances, maintenance, revisions, leases: late.take_changed() };
                changes = tracker.reported.update(updates, |lease| late.contains(lease));
                false
            });
            if is_first || has_causes || !changes.is_empty() {
                return changes;
            }
            tokio::select! {
                () = tracker.instances.changed() => {}
                () = tracker.maintenance.changed() => {}
                _ = tracker.late.changed() => {}
                Ok(()) = tracker.protected.changed() => {}
            }
        }
    }

    /// What [`Follower::changes`] has processed. It must have run since the last call.
    #[doc(hidden)]
    pub fn take_causes(&mut self) -> super::changes::Causes {
        std::mem::take(&mut self.tracker.as_mut().expect("`changes` has run").reported.causes)
    }

    /// What [`Follower::take_causes`] would return.
    #[doc(hidden)]
    pub fn causes(&self) -> &super::changes::Causes {
        &self.tracker.as_ref().expect("`changes` has run").reported.causes
    }

    /// Whether [`Follower::changes`] has reported the instances of a lease as late. `None` if it has none.
    #[doc(hidden)]
    pub fn shows_late(&self, lease: i64) -> Option<bool> {
        self.tracker.as_ref()?.reported.shows_late(lease)
    }

    /// The age that [`Follower::instances`] would report, without building the list.
    pub async fn age(&self) -> Duration {
        let [instances, maintenance] = self.ages();
        instances.get().max(maintenance.get())
    }

    /// The greater one is [`Follower::age`].
    #[doc(hidden)]
    pub fn ages(&self) -> [CacheAge; 2] {
        [self.instances.age(), self.maintenance.age()]
    }

    /// Why the keys could not be read or confirmed lately.
    #[doc(hidden)]
    pub fn failures(&self) -> impl Iterator<Item = ClientError> + use<> {
        self.instances.failure().into_iter().chain(self.maintenance.failure())
    }

    fn revisions(&self) -> (i64, i64) {
        (self.instances.revision(), self.maintenance.revision())
    }
}

impl Tracker {
    /// During a recovery and at its end, the update is complete, because instances then change without a change of their keys.
    fn take_instances(&mut self, cache: &Cache) -> CacheUpdate {
        let protected = self.protected.borrow_and_update();
        let was_recovering = mem::replace(&mut self.was_recovering, !protected.is_empty());
        if was_recovering || self.was_recovering {
            self.instances = cache.follow();
        }
        let mut update = self.instances.take();
        update.written = protected.restore(update.written);
        update
    }
}

/// Keeps `protected` up to date. It first fills it during the outage, so readers never see a removal before its protection.
async fn recover(
    prefixes: Prefixes,
    instances: Cache,
    maintenance: Cache,
    mut late: watch::Receiver<Late>,
    protected: watch::Sender<Protected>,
) {
    let mut recovery = Recovery::default();
    loop {
        let age = instances.age().get().max(maintenance.age().get());
        recovery.look_for_outage(age);
        if !recovery.keeps_instances() {
            protected.send_if_modified(|protected| recovery.end(protected));
            sleep(OUTDATED_AFTER.saturating_sub(age)).await;
            continue;
        }
        let keys = read(&instances, &prefixes.instances).await;
        let reasons = read(&maintenance, &prefixes.maintenance).await;
        protected.send_if_modified(|protected| {
            let late = late.borrow_and_update();
            recovery.update(protected, keys.value, &reasons.value, |lease| late.contains(lease))
        });
        tokio::select! {
            () = instances.changed(keys.revision) => {}
            () = maintenance.changed(reasons.revision) => {}
            Ok(()) = late.changed() => {}
            () = sleep(CHECK_EVERY) => {}
        }
    }
}

async fn read(cache: &Cache, prefix: &str) -> Answer<Vec<KeyValue>> {
    cache.list(prefix).await.expect("without a limit for its age, a copy always answers")
}

fn combine(instances: &[KeyValue], maintenance: &[KeyValue], late: &Late) -> impl Iterator<Item = Change> {
    let reasons = maintenance.iter().filter_map(|kv| {
        let reason = String::from_utf8_lossy(&kv.value).into_owned();
        Some((InstanceName::of_key(&kv.key, MAINTENANCE)?, reason))
    });
    let mut reasons: BTreeMap<InstanceName, String> = reasons.collect();
    let instance = move |kv: &KeyValue| {
        let name = InstanceName::of_key(&kv.key, INSTANCES)?;
        let Value { record, checks, .. } = Value::decode(&kv.value, &name.id);
        let maintenance = reasons.remove(&name);
        let instance = Instance::new(name, record, maintenance, late.contains(kv.lease));
        Some(Change { instance, is_removed: false, checks, revisions: Revisions::of(kv) })
    };
    instances.iter().filter_map(instance)
}
