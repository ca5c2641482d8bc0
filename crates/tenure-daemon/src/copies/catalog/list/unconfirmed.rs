//! Applies the decisions of `missing.rs` to the list: it shows a missing instance as it was, or as the cluster lists it. DNS, Consul's API
//! and xDS all read this list.

use std::{collections::BTreeSet, mem};

use tenure_agent::services::{Change, Health, Instance, Order, State};
use tokio::time::Instant;

use super::{
    List, Listing,
    missing::{Absence, Cause, KeptAbsence, LateTimes, Missing, ProbeResult, RECOVERY_MAX},
};
use crate::{
    copies::{
        catalog::reload::Reload,
        index::{Scope, is_shared},
        instance::CheckedInstance,
    },
    local::{Local, OwnInstance, split_id},
    records::abandoned,
};

/// The time in which instances register again, after this agent's outage or after the cluster's data was replaced.
#[derive(Default)]
pub(crate) struct Recovery {
    /// When the agent last saw a reason for it, and when it ends.
    span: Option<(Instant, Instant)>,
    /// Until the cluster's history has explained a reload, its data may have been replaced.
    pub(crate) unexplained_count: usize,
    pub(crate) reloads: Vec<Reload>,
}

impl Recovery {
    pub(crate) fn extend_to(&mut self, ends_at: Instant) {
        self.span = Some((Instant::now(), self.span.map_or(ends_at, |(_, old)| old.max(ends_at))));
    }

    pub(crate) fn note_reload(&mut self, reload: Reload) {
        self.reloads.push(reload);
        self.unexplained_count += 1;
        self.extend_to(Instant::now());
    }

    /// When the agent last saw a reason for it. `None` if it is over.
    pub(crate) fn seen_at(&self) -> Option<Instant> {
        let (seen_at, ends_at) = self.span?;
        (self.unexplained_count > 0 || Instant::now() < ends_at).then_some(seen_at)
    }

    pub(crate) fn is_ongoing(&self) -> bool {
        self.seen_at().is_some()
    }
}

impl List {
    /// Whether the list may keep showing the instance after this change.
    pub(super) fn may_keep(&self, Change { instance, is_removed, .. }: &Change) -> bool {
        let is_critical = instance.record.health == Health::Critical;
        // After a repair, its lease can be renewed before its agent has removed this mark.
        let is_marked = is_critical && instance.record.output == abandoned::OUTPUT;
        let is_silent = is_marked || instance.state == State::Late && !is_critical;
        match is_removed {
            true => self.recovery.is_ongoing() || self.absence(instance).is_some(),
            false => is_silent && instance.maintenance.is_none(),
        }
    }

    /// Applies a change from the cluster, unless the instance is missing now. Then call [`List::settle`] for its service.
    pub(super) fn apply_or_keep(&mut self, listed: Change) {
        let name = OwnInstance::of(&listed.instance);
        let key = name.service.to_ascii_lowercase();
        // The agent itself confirms a pinned instance.
        let may_keep = self.may_keep(&listed) && !self.pins.contains_key(&name);
        let earlier = self.missing.get_mut(&key).and_then(|missing| missing.instances.remove(&name));
        let absence = match earlier {
            _ if !may_keep => None,
            Some(mut absence) => {
                absence.listed = listed.clone();
                absence.is_in_maintenance &= listed.is_removed;
                absence.cause = absence.cause.filter(|_| listed.is_removed);
                Some(absence)
            }
            None => self.new_absence(&listed),
        };
        let is_shown = absence.as_ref().is_some_and(|absence| absence.is_shown);
        if let Some(absence) = absence {
            self.missing.entry(key).or_default().instances.insert(name, absence);
        }
        if !is_shown {
            self.apply(listed);
        }
    }

    fn new_absence(&self, listed: &Change) -> Option<Absence> {
        let before = self.shown(&listed.instance);
        let is_shown = !before.is_removed && before.instance.state == State::Healthy;
        let healthy = match is_shown {
            true => before,
            false if listed.is_removed => return None,
            // For example, this agent has started after the instance became late.
            false => abandoned::before_silence(listed.clone()),
        };
        Some(Absence::new(healthy, listed.clone(), is_shown, self.recovery.is_ongoing(), Instant::now()))
    }

    /// Lists or unlists the missing instances of a service, by its name in lower case. Returns whether any is listed.
    pub(super) fn settle(&mut self, key: &str, local: &Local) -> bool {
        let now = Instant::now();
        let in_recovery = self.recovery.is_ongoing();
        let listing = self.services.get(key);
        let Some(missing) = self.missing.get_mut(key) else { return false };
        let healthy_count = confirmed_count(listing, missing);
        if listing.is_some_and(|listing| listing.subscription_count > 0) {
            missing.ask(now);
        }
        missing.judge(healthy_count, now);
        let mut changes = Vec::new();
        for (name, absence) in &mut missing.instances {
            // The agent knows whether its own instances work.
            let works = split_id(&name.id).1 != Some(&local.node.name) || local.passes(name) == Some(true);
            let shows = works && absence.should_show(in_recovery, now);
            let is_marked =
                listing.and_then(|listing| listing.get(name)).is_some_and(|one| one.is_unconfirmed);
            if mem::replace(&mut absence.is_shown, shows) != shows || is_marked != shows {
                changes.push(if shows { &absence.healthy } else { &absence.listed }.clone());
            }
        }
        missing.instances.retain(|_, absence| !absence.is_over(now));
        let shows_any = missing.instances.values().any(|absence| absence.is_shown);
        if missing.instances.is_empty() {
            self.missing.remove(key);
        }
        if !changes.is_empty() {
            self.diverged.insert(key.to_owned());
        }
        changes.into_iter().for_each(|change| self.apply(change));
        shows_any
    }

    /// Call it when time has passed, or after a probe.
    pub(crate) fn settle_all(&mut self, local: &Local) {
        // However many instances change, the index grows by one step.
        self.indexes.start_batch();
        for key in Vec::from_iter(self.missing.keys().cloned()) {
            self.settle(&key, local);
        }
        for scope in self.indexes.end_batch() {
            self.indexes.note_change(scope);
        }
    }

    /// Shows the missing instances of a service, or of all, as the cluster lists them.
    pub(super) fn forget_missing(&mut self, service: Option<&str>) {
        let forgotten = match service {
            Some(name) => Vec::from_iter(self.missing.remove(&name.to_ascii_lowercase())),
            None => mem::take(&mut self.missing).into_values().collect(),
        };
        for absence in forgotten.into_iter().flat_map(|missing| missing.instances.into_values()) {
            self.apply(absence.listed);
        }
    }

    /// Notes that a caller needs the instances of a service. Returns whether the answer should wait for probes.
    pub(crate) fn ask(&mut self, service: &str) -> bool {
        let missing = (!self.missing.is_empty()).then(|| self.missing.get_mut(&service.to_ascii_lowercase()));
        missing.flatten().is_some_and(|missing| missing.ask(Instant::now()))
    }

    /// Up to this many instances that need a probe now, those that have waited longest first.
    pub(crate) fn start_probes(&mut self, count_max: usize) -> Vec<Instance> {
        let now = Instant::now();
        let mut due = Vec::from_iter(self.missing.values_mut().flat_map(|missing| missing.due_probes(now)));
        due.sort_by_key(|(probed_at, _)| *probed_at);
        let start = |(_, absence): (_, &mut Absence)| {
            absence.start_probe(now);
            absence.healthy.instance.clone()
        };
        due.into_iter().take(count_max).map(start).collect()
    }

    pub(crate) fn note_probe(&mut self, instance: &Instance, result: ProbeResult) {
        if let Some(absence) = self.absence_mut(instance) {
            absence.note_probe(result);
        }
    }

    /// The missing instances that the cluster has removed for a reason that is not known yet.
    pub(crate) fn unexplained_removals(&self) -> BTreeSet<OwnInstance> {
        let all = self.missing.values().flat_map(|missing| &missing.instances);
        all.filter(|(_, absence)| absence.lacks_cause()).map(|(name, _)| name.clone()).collect()
    }

    pub(crate) fn note_removal(&mut self, name: &OwnInstance, cause: Cause) {
        let missing = self.missing.get_mut(&name.service.to_ascii_lowercase());
        if let Some(absence) =
            missing.and_then(|missing| missing.instances.get_mut(name)).filter(|one| one.lacks_cause())
        {
            absence.cause = Some(cause);
        }
    }

    /// The missing instances for which it is not known yet when they became late.
    pub(crate) fn undated(&self) -> BTreeSet<OwnInstance> {
        let all = self.missing.values().flat_map(|missing| &missing.instances);
        all.filter(|(_, absence)| absence.lacks_date).map(|(name, _)| name.clone()).collect()
    }

    pub(crate) fn note_dates(&mut self, late: &LateTimes) {
        for key in BTreeSet::from_iter(late.keys().map(|name| name.service.to_ascii_lowercase())) {
            if let Some(missing) = self.missing.get_mut(&key) {
                missing.date(late, confirmed_count(self.services.get(&key), missing), Instant::now());
            }
        }
    }

    /// Applies orders for missing instances that the cluster has removed. Other instances change by themselves.
    pub(crate) fn note_orders(&mut self, orders: Vec<(String, String, Order)>) {
        for (service, id, order) in orders {
            let missing = self.missing.get_mut(&service.to_ascii_lowercase());
            let absence = missing.and_then(|missing| missing.instances.get_mut(&OwnInstance { service, id }));
            let Some(absence) = absence.filter(|one| one.listed.is_removed) else { continue };
            match order {
                Order::StartMaintenance => absence.is_in_maintenance = true,
                Order::EndMaintenance => absence.is_in_maintenance = false,
                Order::Deregister => absence.cause = Some(Cause::Requested),
            }
        }
    }

    /// The missing instances that the next process of this agent should list too.
    pub(crate) fn absences_to_save(&self) -> Vec<KeptAbsence> {
        self.absences_worth_saving().map(Absence::to_kept).collect()
    }

    /// It can change while the list stays the same.
    pub(crate) fn absence_count_to_save(&self) -> usize {
        self.absences_worth_saving().count()
    }

    fn absences_worth_saving(&self) -> impl Iterator<Item = &Absence> {
        self.missing
            .values()
            .flat_map(|missing| missing.instances.values())
            .filter(|one| one.is_worth_saving())
    }

    /// Call it before the first read of the cluster.
    pub(crate) fn restore_absences(&mut self, all: Vec<KeptAbsence>) {
        for kept in all {
            if kept.began_in_recovery {
                self.recovery.extend_to(kept.since + RECOVERY_MAX);
            }
            let absence = Absence::of_kept(kept);
            let change = if absence.is_shown { &absence.healthy } else { &absence.listed }.clone();
            let missing = self.missing.entry(change.instance.service.to_ascii_lowercase()).or_default();
            if absence.is_shown {
                missing.ask(Instant::now());
            }
            missing.instances.insert(OwnInstance::of(&change.instance), absence);
            self.apply(change);
        }
    }

    pub(crate) fn has_missing(&self) -> bool {
        !self.missing.is_empty() || !self.recovery.reloads.is_empty()
    }

    pub(super) fn is_unconfirmed(&self, instance: &Instance) -> bool {
        self.absence(instance).is_some_and(|absence| absence.is_shown)
    }

    /// Other agents may not list the same missing instances, so these answers get an index of this agent.
    pub(super) fn note_unconfirmed(&mut self, key: &str) {
        self.indexes.note_change(Scope::service(key));
        self.indexes.note_change(Scope::Everything);
    }

    /// Whether the list agrees with the cluster again, but still has an index of this agent from the time when it did not.
    pub(crate) fn lacks_shared_index(&mut self) -> bool {
        let is_local = |scope| !is_shared(self.indexes.get(&scope));
        self.diverged.retain(|key| {
            is_local(Scope::service(key)) || is_local(Scope::Members) || is_local(Scope::Everything)
        });
        let mut absences = self.missing.values().flat_map(|missing| missing.instances.values());
        !self.diverged.is_empty() && !absences.any(|absence| absence.is_shown)
    }

    /// Whether [`List::lacks_shared_index`] can become true without a further change.
    pub(crate) fn has_diverged(&self) -> bool {
        !self.diverged.is_empty()
    }

    pub(crate) fn give_up_shared_index(&mut self) {
        self.diverged.clear();
    }

    fn absence(&self, instance: &Instance) -> Option<&Absence> {
        let missing = (!self.missing.is_empty())
            .then(|| self.missing.get(&instance.service.to_ascii_lowercase()))??;
        missing.instances.get(&OwnInstance::of(instance))
    }

    fn absence_mut(&mut self, instance: &Instance) -> Option<&mut Absence> {
        self.missing
            .get_mut(&instance.service.to_ascii_lowercase())?
            .instances
            .get_mut(&OwnInstance::of(instance))
    }
}

/// How many instances the cluster lists as healthy.
fn confirmed_count(listing: Option<&Listing>, missing: &Missing) -> usize {
    let Some(listing) = listing else { return 0 };
    let is_healthy = |one: &&CheckedInstance| one.state == State::Healthy;
    let kept = missing.instances.keys().filter_map(|name| listing.get(name));
    listing.instances().filter(is_healthy).count() - kept.filter(is_healthy).count()
}
