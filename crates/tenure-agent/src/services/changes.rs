//! Computes which service instances have changed, for `Follower::changes`. It compares only those whose key, maintenance or lease has
//! changed.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::Arc,
};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tenure_client::{CacheUpdate, mvccpb::KeyValue};

use super::{
    check_state::CheckState,
    instance::{INSTANCES, Instance, InstanceName, MAINTENANCE},
    value::Value,
};

/// An instance that is new, different or gone; see [`Follower::changes`](super::Follower::changes).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// The new state of the instance, or its last reported state if it was removed.
    pub instance: Instance,
    pub is_removed: bool,
    /// The field `checks` of its value. Only the agent asks for it.
    #[doc(hidden)]
    pub checks: Option<Vec<CheckState>>,
    /// Only the agent asks for them.
    #[doc(hidden)]
    pub revisions: Revisions,
}

impl Change {
    #[doc(hidden)]
    pub fn removal(instance: Instance) -> Change {
        Change { instance, is_removed: true, checks: None, revisions: Revisions::default() }
    }

    /// An instance whose record has the health of the worst of these checks.
    #[doc(hidden)]
    pub fn checked(mut instance: Instance, checks: Vec<CheckState>) -> Change {
        let worst = checks.iter().rev().max_by_key(|check| check.status).cloned().unwrap_or_default();
        (instance.record.health, instance.record.output) =
            super::outcome::Outcome::new(worst.status.into(), &worst.output).encode();
        Change { instance, is_removed: false, checks: Some(checks), revisions: Revisions::default() }
    }
}

/// When the key of an instance was created and last written. Both are 0 if that is unknown.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revisions {
    pub create: i64,
    pub modify: i64,
}

/// What has happened in the cluster, even if it has changed no instance. The agent computes its indexes from this.
#[derive(Default)]
pub struct Causes {
    pub instances: KeyChanges,
    pub maintenance: KeyChanges,
    /// Each with a service and an ID, even if the cluster has no such instance.
    pub orders: Vec<(String, String, Order)>,
    /// The leases of instances that have become late (true), or have recovered.
    pub leases: BTreeSet<(i64, bool)>,
    /// If the last update had all instances instead of the changes: the revision before it.
    pub reloaded_after: Option<i64>,
}

/// What an operator has asked for an instance.
#[derive(Clone, Copy)]
pub enum Order {
    StartMaintenance,
    EndMaintenance,
    Deregister,
}

/// The updates of a cache, without their values.
#[derive(Default)]
pub struct KeyChanges {
    /// Each key with its revision.
    pub written: Vec<(Bytes, i64)>,
    pub may_have_deletions: bool,
    /// The revision of the cache at the last update.
    pub revision: i64,
}

/// What has changed in the cluster.
#[derive(Default)]
pub(super) struct Updates {
    pub(super) instances: CacheUpdate,
    pub(super) maintenance: CacheUpdate,
    /// Of the caches of `instances` and `maintenance`.
    pub(super) revisions: (i64, i64),
    /// The leases that have become late, or are no longer late.
    pub(super) leases: BTreeSet<i64>,
}

/// The list as it was reported. Its keys are `<service>/<id>`, which sort like those in the cluster.
#[derive(Default)]
pub(super) struct Reported {
    /// The nodes of a map are often half empty, so boxes take less memory.
    instances: BTreeMap<Arc<str>, Box<Stored>>,
    by_lease: BTreeSet<(i64, Arc<str>)>,
    reasons: BTreeMap<Arc<str>, String>,
    /// Whether a change of a single check counts, even if the [`Instance`] is the same.
    has_checks: bool,
    /// Only with `has_checks`.
    pub(super) causes: Causes,
    /// Of the instances. Only with `has_checks`.
    revision: i64,
}

/// What an instance is built from. It takes a fraction of the memory, because it shares the value with the cache.
#[derive(Clone)]
struct Stored {
    lease: i64,
    value: Bytes,
    revisions: Revisions,
    is_late: bool,
    maintenance: Option<Box<str>>,
}

impl Revisions {
    pub(super) fn of(kv: &KeyValue) -> Revisions {
        Revisions { create: kv.create_revision, modify: kv.mod_revision }
    }
}

impl KeyChanges {
    pub fn add(&mut self, update: &CacheUpdate, revision: i64) {
        self.written.extend(update.written.iter().map(|kv| (kv.key.clone(), kv.mod_revision)));
        self.may_have_deletions |= update.is_complete || !update.deleted.is_empty();
        self.revision = revision;
    }
}

impl Stored {
    fn change(&self, name: &str, has_checks: bool) -> Change {
        let name = InstanceName::of_key(name.as_bytes(), "").expect("only valid names are kept");
        let Value { record, checks, .. } = Value::decode(&self.value, &name.id);
        let instance =
            Instance::new(name, record, self.maintenance.as_deref().map(str::to_owned), self.is_late);
        let revisions = if has_checks { self.revisions } else { Revisions::default() };
        Change { instance, is_removed: false, checks: checks.filter(|_| has_checks), revisions }
    }
}

impl Reported {
    pub(super) fn new(has_checks: bool) -> Reported {
        Reported { has_checks, ..Reported::default() }
    }

    /// Returns the changes, removals last.
    pub(super) fn update(&mut self, updates: Updates, is_late: impl Fn(i64) -> bool) -> Vec<Change> {
        if self.has_checks {
            self.note_causes(&updates, &is_late);
        }
        let mut names = self.update_reasons(updates.maintenance);
        for lease in updates.leases {
            let attached = self.by_lease.range((lease, Arc::default())..).take_while(|(of, _)| *of == lease);
            names.extend(attached.map(|(_, name)| Arc::clone(name)));
        }
        let mut touched: BTreeMap<_, _> =
            names.into_iter().map(|name| (Arc::clone(&name), self.instances.get(&name).cloned())).collect();

        let CacheUpdate { written, deleted, is_complete, .. } = updates.instances;
        if is_complete {
            touched.extend(self.instances.keys().map(|name| (Arc::clone(name), None)));
        }
        touched.extend(deleted.iter().filter_map(|key| Some((name_of(key, INSTANCES)?, None))));
        for kv in written {
            let Some(name) = name_of(&kv.key, INSTANCES) else { continue };
            let revisions = Revisions::of(&kv);
            touched.insert(
                name,
                Some(Box::new(Stored {
                    lease: kv.lease,
                    value: kv.value,
                    revisions,
                    is_late: false,
                    maintenance: None,
                })),
            );
        }

        let mut changes: Vec<_> =
            touched.into_iter().filter_map(|(name, stored)| self.replace(name, stored, &is_late)).collect();
        changes.sort_by_key(|change| change.is_removed);
        changes
    }

    /// Whether the instances of a lease were reported as late. `None` if it has none.
    pub(super) fn shows_late(&self, lease: i64) -> Option<bool> {
        let (of, name) = self.by_lease.range((lease, Arc::default())..).next()?;
        (*of == lease).then(|| self.instances[name].is_late)
    }

    fn note_causes(&mut self, updates: &Updates, is_late: impl Fn(i64) -> bool) {
        let before = mem::replace(&mut self.revision, updates.revisions.0);
        self.causes.reloaded_after = updates.instances.is_complete.then_some(before);
        self.causes.instances.add(&updates.instances, updates.revisions.0);
        self.causes.maintenance.add(&updates.maintenance, updates.revisions.1);
        let CacheUpdate { written, deleted, .. } = &updates.maintenance;
        let started = written.iter().map(|kv| (&kv.key, Order::StartMaintenance));
        for (key, order) in started.chain(deleted.iter().map(|key| (key, Order::EndMaintenance))) {
            let deregistered = InstanceName::of_deregistration_key(key).map(|name| (name, Order::Deregister));
            let found = deregistered.or_else(|| Some((InstanceName::of_key(key, MAINTENANCE)?, order)));
            self.causes.orders.extend(found.map(|(name, order)| (name.service, name.id, order)));
        }
        for &lease in &updates.leases {
            if self.shows_late(lease) == Some(!is_late(lease)) {
                self.causes.leases.insert((lease, is_late(lease)));
            }
        }
    }

    /// Returns the names whose maintenance may have changed.
    fn update_reasons(&mut self, update: CacheUpdate) -> Vec<Arc<str>> {
        let mut names = Vec::new();
        if update.is_complete {
            names.extend(mem::take(&mut self.reasons).into_keys());
        }
        for name in update.deleted.iter().filter_map(|key| name_of(key, MAINTENANCE)) {
            self.reasons.remove(&name);
            names.push(name);
        }
        for kv in update.written {
            let Some(name) = name_of(&kv.key, MAINTENANCE) else { continue };
            self.reasons.insert(Arc::clone(&name), String::from_utf8_lossy(&kv.value).into_owned());
            names.push(name);
        }
        names
    }

    fn replace(
        &mut self,
        name: Arc<str>,
        stored: Option<Box<Stored>>,
        is_late: impl Fn(i64) -> bool,
    ) -> Option<Change> {
        let old = self.instances.remove(&name).map(|old| {
            self.by_lease.remove(&(old.lease, Arc::clone(&name)));
            old.change(&name, self.has_checks)
        });
        let Some(mut stored) = stored else {
            return old.map(|old| Change { is_removed: true, ..old });
        };
        stored.is_late = is_late(stored.lease);
        stored.maintenance = self.reasons.get(&name).map(|reason| reason.as_str().into());
        let new = stored.change(&name, self.has_checks);
        self.by_lease.insert((stored.lease, Arc::clone(&name)));
        self.instances.insert(name, stored);
        (old.as_ref() != Some(&new)).then_some(new)
    }
}

fn name_of(key: &[u8], prefix: &str) -> Option<Arc<str>> {
    InstanceName::of_key(key, prefix).map(|name| name.to_string().into())
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    fn kv(prefix: &str, id: i64, value: &'static str) -> KeyValue {
        let key = format!("{prefix}web/{id}").into();
        KeyValue { key, value: value.into(), lease: id, ..KeyValue::default() }
    }

    /// Returns the changes as text, and how many instances were looked at.
    fn update(reported: &mut Reported, late: &[i64], fill: impl FnOnce(&mut Updates)) -> (String, usize) {
        let mut updates = Updates::default();
        let count = Cell::new(0);
        fill(&mut updates);
        let changes = reported.update(updates, |lease| {
            count.set(count.get() + 1);
            late.contains(&lease)
        });
        let text = |Change { instance, is_removed, .. }: Change| match is_removed {
            true => format!("{} removed", instance.id),
            false => format!("{} {:?}", instance.id, instance.state),
        };
        (changes.into_iter().map(text).collect::<Vec<_>>().join(", "), count.get())
    }

    fn with_instances(count: i64) -> Reported {
        let mut reported = Reported::default();
        let all = (1..=count).map(|id| kv(INSTANCES, id, "a:1")).collect();
        update(&mut reported, &[], |updates| updates.instances.written = all);
        reported
    }

    #[test]
    fn only_the_instances_that_a_change_concerns_are_looked_at() {
        let mut reported = with_instances(1000);
        let mut check = |late, expected: &str, count, fill: fn(&mut Updates)| {
            assert_eq!(update(&mut reported, late, fill), (expected.to_owned(), count));
        };
        check(&[], "", 0, |_| {});
        check(&[], "", 1, |new| new.instances.written.push(kv(INSTANCES, 7, "a:1")));
        check(&[], "7 Healthy", 1, |new| new.instances.written.push(kv(INSTANCES, 7, "a:2")));
        check(&[], "7 Maintenance", 1, |new| new.maintenance.written.push(kv(MAINTENANCE, 7, "disk")));
        check(&[7], "7 Late", 1, |new| new.leases = [7, 2000].into());
        check(&[], "7 Maintenance", 1, |new| new.leases = [7].into());
        check(&[], "7 removed", 0, |new| new.instances.deleted.push(kv(INSTANCES, 7, "").key));
        check(&[7], "", 0, |new| new.leases = [7].into());
        check(&[], "7 Maintenance", 1, |new| new.instances.written.push(kv(INSTANCES, 7, "a:1")));
        check(&[], "7 Healthy", 1, |new| new.maintenance.deleted.push(kv(MAINTENANCE, 7, "").key));
    }

    #[test]
    fn a_complete_update_reports_only_the_differences() {
        let mut reported = with_instances(3);
        update(&mut reported, &[], |new| new.maintenance.written.push(kv(MAINTENANCE, 2, "disk")));
        let (changes, _) = update(&mut reported, &[], |new| {
            new.instances.is_complete = true;
            new.maintenance.is_complete = true;
            new.instances.written = [2, 3, 4].map(|id| kv(INSTANCES, id, "a:1")).into();
        });
        assert_eq!(changes, "2 Healthy, 4 Healthy, 1 removed");
    }
}
