//! A *pinned* instance is shown as this agent knows it, whatever the cluster lists. `own_instances.rs` decides which instances are pinned.
//! Their maintenance and their revisions still come from the cluster.

use tenure_agent::services::{Change, Health, Instance, Record, Revisions, State, unpack_checks};

use super::List;
use crate::local::{Local, OwnInstance};

pub(super) struct Pin {
    /// Stands for the registration and the results that are shown.
    fingerprint: u64,
    /// What the cluster lists, if that differs.
    hidden: Option<Box<Change>>,
}

impl List {
    /// Shows the instance as the agent has it now, until it is unpinned. If the agent lacks it, so does the list.
    pub(crate) fn pin(&mut self, name: &OwnInstance, local: &Local) {
        let Some(fingerprint) = local.fingerprint(name) else { return self.unpin(name) };
        if self.pins.get(name).is_some_and(|pin| pin.fingerprint == fingerprint) {
            return;
        }
        let removal = || Some(Change::removal(self.instance(&name.service, &name.id)?.instance.clone()));
        let Some(mut own) = local.as_listed(name).or_else(removal) else { return };
        let shown = self.shown(&own.instance);
        own.instance.maintenance.clone_from(&shown.instance.maintenance);
        own.revisions = shown.revisions;
        let hidden = self.pins.remove(&OwnInstance::of(&own.instance)).and_then(|pin| pin.hidden);
        self.overlay(own, hidden.map_or(shown, |hidden| *hidden), fingerprint);
    }

    /// Call it before a change from the cluster is applied. An outdated pin would hide that change now, and show it later with a local index.
    pub(super) fn refresh_pin(&mut self, instance: &Instance, local: &Local) {
        let name = OwnInstance::of(instance);
        if self.pins.contains_key(&name) {
            self.pin(&name, local);
        }
    }

    /// Keeps an instance out of the list that it does not have yet.
    pub(crate) fn pin_absent(&mut self, name: OwnInstance, fingerprint: u64) {
        self.pins.insert(name, Pin { fingerprint, hidden: None });
    }

    pub(crate) fn unpin(&mut self, name: &OwnInstance) {
        if let Some(hidden) = self.pins.remove(name).and_then(|pin| pin.hidden) {
            self.store(*hidden);
        }
    }

    pub(crate) fn pinned(&self) -> impl Iterator<Item = &OwnInstance> {
        self.pins.keys()
    }

    /// Whether the cluster lists the instance with passing checks.
    pub(crate) fn reads_healthy(&self, name: &OwnInstance) -> bool {
        let listed = match self.pins.get(name).and_then(|pin| pin.hidden.as_ref()) {
            Some(hidden) => (!hidden.is_removed).then_some(&hidden.instance),
            None => self.instance(&name.service, &name.id).map(|one| &one.instance),
        };
        listed.is_some_and(|one| one.record.health == Health::Healthy)
    }

    /// Applies what the cluster, or the saved copy, lists.
    pub(crate) fn apply(&mut self, listed: Change) {
        self.created_max = self.created_max.max(listed.revisions.create);
        match self.pins.remove(&OwnInstance::of(&listed.instance)) {
            Some(pin) => self.overlay(self.shown(&listed.instance), listed, pin.fingerprint),
            None => self.store(listed),
        }
    }

    /// The instances that the cluster lists, but that are pinned as removed.
    pub(super) fn hidden_instances(&self) -> impl Iterator<Item = &Instance> {
        let hidden = self.pins.values().filter_map(|pin| Some(&pin.hidden.as_ref()?.instance));
        hidden.filter(|one| self.instance(&one.service, &one.id).is_none())
    }

    fn overlay(&mut self, mut own: Change, listed: Change, fingerprint: u64) {
        let name = OwnInstance::of(&own.instance);
        if own.is_removed && listed.is_removed {
            return self.store(listed);
        }
        if !listed.is_removed {
            own.instance.maintenance.clone_from(&listed.instance.maintenance);
            own.revisions = listed.revisions;
        }
        own.instance.state = State::of(own.instance.record.health, own.instance.maintenance.is_some(), false);
        let (shown, hidden) =
            if agree(&own, &listed) { (listed, None) } else { (own, Some(Box::new(listed))) };
        self.store(shown);
        self.pins.insert(name, Pin { fingerprint, hidden });
    }

    /// What the list shows under the name of this instance.
    pub(super) fn shown(&self, named: &Instance) -> Change {
        let found = self.instance(&named.service, &named.id);
        // An instance that is not stored yet counts as the newest, because RabbitMQ joins the oldest.
        let next = Revisions { create: self.created_max + 1, modify: self.created_max + 1 };
        Change {
            instance: found.map_or(named, |one| &one.instance).clone(),
            is_removed: found.is_none(),
            checks: found.map(|one| one.states.to_vec()),
            revisions: found.map_or(next, |one| one.revisions),
        }
    }
}

/// Outputs do not count, because the cluster gets them only with a new status.
fn agree(one: &Change, other: &Change) -> bool {
    let essence = |Change { instance, is_removed, checks, .. }: &Change| {
        let checks = unpack_checks(checks.clone(), &instance.record);
        let checks = Vec::from_iter(checks.into_iter().map(|check| (check.id, check.status)));
        (*is_removed, instance.state, Record { output: String::new(), ..instance.record.clone() }, checks)
    };
    essence(one) == essence(other)
}
