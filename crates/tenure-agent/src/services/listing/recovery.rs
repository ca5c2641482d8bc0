//! Keeps instances in the list of a `Follower` after an outage. Leases can expire during an outage although their instances work.
//! *Recovery* is the time in which they register again. See "Lists of instances" in clients/spec/README.md.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    time::Duration,
};

use bytes::Bytes;
use tenure_client::mvccpb::KeyValue;
use tokio::time::Instant;

use crate::services::{
    instance::{Health, INSTANCES, InstanceName, MAINTENANCE},
    value::Value,
};

/// The cluster confirms a list more often than this while it is available.
pub(super) const OUTDATED_AFTER: Duration = Duration::from_secs(10);

/// How often a recovery checks whether its time is over.
pub(super) const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The longest recovery.
const CATCH_UP_TIME: Duration = Duration::from_secs(15);

/// How long an instance can stay healthy after the copy has lost it. Each outage extends the recovery, so on a flapping link it never ends.
const KEPT_FOR_MAX: Duration = CATCH_UP_TIME.saturating_mul(2);

#[derive(Default)]
pub(super) struct Recovery {
    ends_at: Option<Instant>,
    /// When each of the [`Protected`] keys was first late or missing.
    kept_since: BTreeMap<Bytes, Instant>,
}

/// The keys of the instances that stay healthy if they are late or missing. It is empty except during an outage and its recovery.
#[derive(Default)]
pub(super) struct Protected(BTreeMap<Bytes, KeyValue>);

impl Recovery {
    pub(super) fn look_for_outage(&mut self, age: Duration) {
        if age >= OUTDATED_AFTER {
            self.ends_at = self.ends_at.max(Some(Instant::now() + age.min(CATCH_UP_TIME)));
        }
    }

    pub(super) fn keeps_instances(&self) -> bool {
        self.ends_at.is_some_and(|ends_at| Instant::now() < ends_at)
    }

    /// Protects the instances that are healthy now, or were and have time left. Returns whether one has lost its protection.
    pub(super) fn update(
        &mut self,
        protected: &mut Protected,
        listed: Vec<KeyValue>,
        maintenance: &[KeyValue],
        is_late: impl Fn(i64) -> bool,
    ) -> bool {
        let before = mem::take(protected);
        let earlier = mem::take(&mut self.kept_since);
        let renewed =
            BTreeSet::from_iter(listed.iter().filter(|kv| !is_late(kv.lease)).map(|kv| kv.key.clone()));
        let in_maintenance = BTreeSet::from_iter(
            maintenance.iter().filter_map(|kv| InstanceName::of_key(&kv.key, MAINTENANCE)),
        );
        for kv in before.restore(listed) {
            let Some(name) = InstanceName::of_key(&kv.key, INSTANCES) else { continue };
            let passes = before.0.get(&kv.key).is_some_and(|old| old.value == kv.value)
                || Value::decode(&kv.value, &name.id).record.health == Health::Healthy;
            if !passes || is_late(kv.lease) || in_maintenance.contains(&name) {
                continue;
            }
            if !renewed.contains(&kv.key) {
                let since = earlier.get(&kv.key).copied().unwrap_or_else(Instant::now);
                if since.elapsed() >= KEPT_FOR_MAX {
                    continue;
                }
                self.kept_since.insert(kv.key.clone(), since);
            }
            protected.0.insert(kv.key.clone(), KeyValue { lease: 0, ..kv });
        }
        before.0.keys().any(|key| !protected.0.contains_key(key))
    }

    /// Returns whether an instance has lost its protection.
    pub(super) fn end(&mut self, protected: &mut Protected) -> bool {
        self.kept_since.clear();
        !mem::take(protected).is_empty()
    }
}

impl Protected {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the protected keys that are missing. No protected key has a lease in the result, so none is late.
    pub(super) fn restore(&self, listed: Vec<KeyValue>) -> Vec<KeyValue> {
        if self.is_empty() {
            return listed;
        }
        let mut all = self.0.clone();
        for kv in listed {
            let lease = if all.contains_key(&kv.key) { 0 } else { kv.lease };
            all.insert(kv.key.clone(), KeyValue { lease, ..kv });
        }
        all.into_values().collect()
    }
}
