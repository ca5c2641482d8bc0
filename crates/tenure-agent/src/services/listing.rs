//! Lists instances. A follower answers from memory, also while the cluster is unreachable.

use std::{collections::BTreeMap, time::Duration};

use tenure_client::{Answer, Cache, Client, ClientError, Get, KeyRange, mvccpb::KeyValue};
use tokio::{sync::watch, task::JoinSet};

use super::{
    instance::{Health, INSTANCES, Instance, MAINTENANCE, NameError, Place, State, check_name},
    late::{self, Late},
    value::Value,
};

/// The keys of one service, or of all.
struct Prefixes {
    instances: String,
    maintenance: String,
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
pub(super) async fn list(client: &Client, service: Option<&str>) -> Result<Vec<Instance>, ClientError> {
    let Prefixes { instances, maintenance } = Prefixes::of(service);
    let late = late::list(client, &instances).await?;
    // A full etcd 3.4 would refuse a transaction. Maintenance is read first, because a deregistration deletes it last.
    let maintenance = client.get(Get::prefix(maintenance)).await?.kvs;
    let instances = client.get(Get::prefix(instances)).await?.kvs;
    Ok(combine(&instances, &maintenance, &late))
}

/// A list of instances that is kept up to date; see [`Services::follow`](super::Services::follow).
#[must_use = "dropping it stops the updates"]
pub struct Follower {
    prefixes: Prefixes,
    instances: Cache,
    maintenance: Cache,
    late: watch::Receiver<Late>,
    /// The revisions of the caches when [`Follower::changed`] last returned.
    seen: (i64, i64),
    _task: JoinSet<()>,
}

impl Follower {
    pub(super) async fn start(client: &Client, service: Option<&str>) -> Result<Follower, ClientError> {
        let prefixes = Prefixes::of(service);
        let cache =
            async |prefix: &String| client.cache(prefix.clone()).max_stale(Duration::MAX).open().await;
        let instances = cache(&prefixes.instances).await?;
        let maintenance = cache(&prefixes.maintenance).await?;
        let (sender, late) = watch::channel(late::list(client, &prefixes.instances).await?);
        let mut task = JoinSet::new();
        task.spawn(late::follow(client.clone(), prefixes.instances.clone(), sender));
        let mut follower = Follower { prefixes, instances, maintenance, late, seen: (0, 0), _task: task };
        follower.seen = follower.revisions().await;
        Ok(follower)
    }

    /// The instances, sorted by service and ID. The answer has its age: while the cluster is reachable, this is a few seconds at most.
    pub async fn instances(&self) -> Answer<Vec<Instance>> {
        let instances = read(&self.instances, &self.prefixes.instances).await;
        let maintenance = read(&self.maintenance, &self.prefixes.maintenance).await;
        Answer {
            value: combine(&instances.value, &maintenance.value, &self.late.borrow()),
            revision: instances.revision.min(maintenance.revision),
            age: instances.age.max(maintenance.age),
        }
    }

    /// Only those to which requests can be sent.
    pub async fn healthy(&self) -> Answer<Vec<Instance>> {
        let mut answer = self.instances().await;
        answer.value.retain(|instance| instance.state == State::Healthy);
        answer
    }

    /// Waits until the list has changed since the last call. If the future is dropped, no change is lost.
    pub async fn changed(&mut self) {
        let (instances, maintenance) = self.revisions().await;
        // Otherwise, the cluster's data was replaced.
        if instances >= self.seen.0 && maintenance >= self.seen.1 {
            tokio::select! {
                () = self.instances.changed(self.seen.0) => {}
                () = self.maintenance.changed(self.seen.1) => {}
                _ = self.late.changed() => {}
            }
        }
        self.seen = self.revisions().await;
    }

    async fn revisions(&self) -> (i64, i64) {
        // No key has this name.
        let instances = read(&self.instances, &format!("{}/", self.prefixes.instances)).await;
        let maintenance = read(&self.maintenance, &format!("{}/", self.prefixes.maintenance)).await;
        (instances.revision, maintenance.revision)
    }
}

async fn read(cache: &Cache, prefix: &str) -> Answer<Vec<KeyValue>> {
    cache.list(prefix).await.expect("without a limit for its age, a copy always answers")
}

fn combine(instances: &[KeyValue], maintenance: &[KeyValue], late: &Late) -> Vec<Instance> {
    let reasons = maintenance.iter().filter_map(|kv| {
        let reason = String::from_utf8_lossy(&kv.value).into_owned();
        Some((Place::of_key(&kv.key, MAINTENANCE)?, reason))
    });
    let mut reasons: BTreeMap<Place, String> = reasons.collect();
    let instance = |kv: &KeyValue| {
        let place = Place::of_key(&kv.key, INSTANCES)?;
        let record = Value::decode(&kv.value, &place.id).record;
        let maintenance = reasons.remove(&place);
        let state = match record.health {
            _ if late.contains(&kv.lease) => State::Late,
            _ if maintenance.is_some() => State::Maintenance,
            Health::Critical => State::Critical,
            Health::Healthy => State::Healthy,
        };
        let Place { service, id } = place;
        Some(Instance { service, id, state, maintenance, record })
    };
    instances.iter().filter_map(instance).collect()
}
