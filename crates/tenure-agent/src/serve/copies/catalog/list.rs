//! The instances of all services, with their indexes and with the responses that were built from them.

use std::collections::BTreeMap;

use bytes::Bytes;
use tokio::sync::watch;

use crate::{
    serve::{copies::index, instance::CheckedInstance},
    services::{Change, Instance},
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
    members: watch::Sender<u64>,
    everything: watch::Sender<u64>,
    /// The responses that depend only on [`Scope::Members`].
    pub(in crate::serve) responses: [Option<Bytes>; 2],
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
        let (members, everything) = (watch::Sender::new(first), watch::Sender::new(first));
        List {
            services: BTreeMap::new(),
            missing_index: first,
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

    pub(super) fn apply(&mut self, Change { instance, is_removed, checks }: Change) {
        let (name, index) = (instance.service.to_ascii_lowercase(), index::next());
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
    use crate::services::State;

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
