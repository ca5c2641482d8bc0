//! The data in the agent's copy of the service list: the instances, the indexes that blocking queries wait on, and cached HTTP
//! responses.

use std::{collections::BTreeMap, mem};

use bytes::Bytes;
use tokio::sync::watch;

use crate::{
    serve::{copies::index, instance::CheckedInstance},
    services::{Change, CheckState, CheckStatus, Health, Instance, State},
};

/// A part of the list that has its own index.
#[derive(Debug, Clone)]
pub(in crate::serve) enum Scope {
    /// With the name in lower case. As in DNS and in Consul, the case of names does not matter.
    Service(String),
    /// Which instances exist, and their tags.
    Members,
    Everything,
}

pub(in crate::serve) struct List {
    /// The services by name. A service without instances stays while a caller waits for it.
    services: BTreeMap<String, Listing>,
    /// The index of services without instances: when the last one was removed from `services`.
    missing_index: u64,
    /// The instances that are shown as critical although the cluster lists them as healthy, by service and ID.
    failures: BTreeMap<(String, String), Failure>,
    members: watch::Sender<u64>,
    everything: watch::Sender<u64>,
    /// The responses that depend only on [`Scope::Members`].
    pub(in crate::serve) responses: [Option<Bytes>; 2],
}

struct Failure {
    checks: Vec<CheckState>,
    /// The instance as the cluster lists it.
    hidden: Change,
}

/// One service.
pub(in crate::serve) struct Listing {
    /// Sorted by ID and exact name. A map would store both twice.
    #[expect(clippy::vec_box, reason = "an insertion moves only pointers")]
    instances: Vec<Box<CheckedInstance>>,
    index: watch::Sender<u64>,
    subscription_count: usize,
    /// The responses to the most common queries. Each change removes them.
    pub(in crate::serve) responses: [Option<Bytes>; 4],
}

impl Scope {
    pub(in crate::serve) fn service(name: &str) -> Scope {
        Scope::Service(name.to_ascii_lowercase())
    }
}

impl List {
    pub(super) fn new() -> List {
        let first = index::next();
        let members = watch::Sender::new(first);
        let everything = watch::Sender::new(first);
        List {
            services: BTreeMap::new(),
            missing_index: first,
            failures: BTreeMap::new(),
            members,
            everything,
            responses: Default::default(),
        }
    }

    /// A list that is not kept up to date.
    pub(in crate::serve) fn of(instances: Vec<Change>) -> List {
        let mut list = List::new();
        instances.into_iter().for_each(|instance| list.apply(instance));
        list
    }

    pub(in crate::serve) fn service(&mut self, name: &str) -> Option<&mut Listing> {
        self.services.get_mut(&name.to_ascii_lowercase())
    }

    pub(in crate::serve) fn of_service(&self, name: &str) -> impl Iterator<Item = &Instance> {
        let listing = self.services.get(&name.to_ascii_lowercase());
        listing.into_iter().flat_map(Listing::instances).map(|one| &one.instance)
    }

    pub(in crate::serve) fn instances(&self) -> impl Iterator<Item = &Instance> {
        self.checked_instances().map(|one| &one.instance)
    }

    pub(in crate::serve) fn checked_instances(&self) -> impl Iterator<Item = &CheckedInstance> {
        self.services.values().flat_map(Listing::instances)
    }

    pub(in crate::serve) fn instance(&self, service: &str, id: &str) -> Option<&CheckedInstance> {
        let listing = self.services.get(&service.to_ascii_lowercase())?;
        Some(&listing.instances[listing.position(service, id).ok()?])
    }

    pub(in crate::serve) fn index(&self, scope: &Scope) -> u64 {
        match scope {
            Scope::Service(name) => {
                self.services.get(name).map_or(self.missing_index, |found| *found.index.borrow())
            }
            Scope::Members => *self.members.borrow(),
            Scope::Everything => *self.everything.borrow(),
        }
    }

    pub(super) fn subscribe(&mut self, scope: &Scope) -> watch::Receiver<u64> {
        match scope {
            Scope::Service(name) => {
                let listing = self.entry(name);
                listing.subscription_count += 1;
                listing.index.subscribe()
            }
            Scope::Members => self.members.subscribe(),
            Scope::Everything => self.everything.subscribe(),
        }
    }

    pub(super) fn unsubscribe(&mut self, scope: &Scope) {
        if let Scope::Service(name) = scope {
            self.entry(name).subscription_count -= 1;
            self.remove_if_unused(name);
        }
    }

    pub(in crate::serve) fn reads_healthy(&self, service: &str, id: &str) -> bool {
        self.instance(service, id).is_some_and(|one| one.record.health == Health::Healthy)
    }

    pub(in crate::serve) fn has_failure(&self, service: &str, id: &str) -> bool {
        self.failures.contains_key(&(service.to_owned(), id.to_owned()))
    }

    /// Shows an instance with these checks, if one is critical. That lasts until the cluster no longer lists it as healthy.
    pub(in crate::serve) fn add_failure(&mut self, service: &str, id: &str, checks: Vec<CheckState>) {
        if let Some(CheckedInstance { instance, states }) = self.instance(service, id) {
            let listed =
                Change { instance: instance.clone(), is_removed: false, checks: Some(states.to_vec()) };
            self.show(listed, checks);
        }
    }

    /// Shows the other instances as the cluster lists them again.
    pub(in crate::serve) fn retain_failures(&mut self, still_fails: impl Fn(&str, &str) -> bool) {
        let ended: BTreeMap<_, _>;
        (self.failures, ended) = mem::take(&mut self.failures)
            .into_iter()
            .partition(|((service, id), _)| still_fails(service, id));
        ended.into_values().for_each(|failure| self.store(failure.hidden));
    }

    pub(super) fn apply(&mut self, change: Change) {
        match self.failures.remove(&(change.instance.service.clone(), change.instance.id.clone())) {
            Some(failure) => self.show(change, failure.checks),
            None => self.store(change),
        }
    }

    fn show(&mut self, listed: Change, checks: Vec<CheckState>) {
        let reads_healthy = !listed.is_removed && listed.instance.record.health == Health::Healthy;
        let Some(failed) = checks.iter().find(|check| reads_healthy && check.status == CheckStatus::Critical)
        else {
            return self.store(listed);
        };
        let mut instance = listed.instance.clone();
        instance.record.health = Health::Critical;
        instance.record.output = failed.output.to_string();
        if instance.state == State::Healthy {
            instance.state = State::Critical;
        }
        let name = (instance.service.clone(), instance.id.clone());
        self.store(Change { instance, is_removed: false, checks: Some(checks.clone()) });
        self.failures.insert(name, Failure { checks, hidden: listed });
    }

    fn store(&mut self, Change { instance, is_removed, checks }: Change) {
        let name = instance.service.to_ascii_lowercase();
        let index = index::next();
        let listing = self.entry(&name);
        let position = listing.position(&instance.service, &instance.id);
        let has_same_members =
            !is_removed && position.is_ok_and(|at| listing.instances[at].record.tags == instance.record.tags);
        match (position, is_removed) {
            (Ok(at), true) => drop(listing.instances.remove(at)),
            (Err(_), true) => {}
            (Ok(at), false) => *listing.instances[at] = CheckedInstance::stored(instance, checks),
            (Err(at), false) => {
                listing.instances.insert(at, Box::new(CheckedInstance::stored(instance, checks)))
            }
        }
        listing.responses = Default::default();
        listing.index.send_replace(index);
        self.remove_if_unused(&name);
        if !has_same_members {
            self.responses = Default::default();
            self.members.send_replace(index);
        }
        self.everything.send_replace(index);
    }

    /// The routes about nodes share the indexes for all services.
    pub(in crate::serve) fn note_change_of_nodes(&mut self) {
        let index = index::next();
        self.members.send_replace(index);
        self.everything.send_replace(index);
    }

    pub(super) fn drop_responses(&mut self) {
        self.services.values_mut().for_each(|listing| listing.responses = Default::default());
    }

    /// Removes the instances of a service, or of all.
    pub(super) fn clear(&mut self, service: Option<&str>) {
        let removed = self.instances().filter(|instance| service.is_none_or(|name| instance.service == name));
        let removed: Vec<_> = removed.cloned().collect();
        removed
            .into_iter()
            .rev()
            .for_each(|instance| self.apply(Change { instance, is_removed: true, checks: None }));
    }

    fn entry(&mut self, name: &str) -> &mut Listing {
        self.services.entry(name.to_owned()).or_insert_with(|| Listing {
            instances: Vec::new(),
            index: watch::Sender::new(self.missing_index),
            subscription_count: 0,
            responses: Default::default(),
        })
    }

    fn remove_if_unused(&mut self, name: &str) {
        let listing = &self.services[name];
        if listing.instances.is_empty() && listing.subscription_count == 0 {
            self.missing_index = self.missing_index.max(*listing.index.borrow());
            self.services.remove(name);
        }
    }
}

impl Listing {
    pub(in crate::serve) fn instances(&self) -> impl Iterator<Item = &CheckedInstance> {
        self.instances.iter().map(Box::as_ref)
    }

    fn position(&self, service: &str, id: &str) -> Result<usize, usize> {
        self.instances.binary_search_by(|one| (&*one.id, &*one.service).cmp(&(id, service)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(service: &str, state: State, is_removed: bool) -> Change {
        let record = serde_json::from_str(r#"{"address": "a"}"#).expect("valid");
        let instance = Instance { service: service.into(), id: "1".into(), state, maintenance: None, record };
        Change { instance, is_removed, checks: None }
    }

    #[test]
    fn a_change_wakes_only_the_scopes_that_it_concerns() {
        let mut list = List::new();
        let scopes = [Scope::service("WEB"), Scope::service("db"), Scope::Members, Scope::Everything];
        let mut indexes = scopes.each_ref().map(|scope| list.subscribe(scope));
        for (change, woken) in [
            (change("Web", State::Critical, false), [true, false, true, true]),
            (change("Web", State::Healthy, false), [true, false, false, true]),
            (change("other", State::Healthy, false), [false, false, true, true]),
            (change("other", State::Healthy, true), [false, false, true, true]),
            (change("Web", State::Healthy, true), [true, false, true, true]),
        ] {
            list.apply(change);
            assert_eq!(indexes.each_mut().map(|index| index.borrow_and_update().has_changed()), woken);
        }
        let last = list.index(&scopes[0]);
        scopes.iter().for_each(|scope| list.unsubscribe(scope));
        assert!(list.services.is_empty() && list.index(&scopes[0]) == last);
    }
}
