//! The data in the agent's copy of the service list: the instances, the indexes that blocking queries wait on, and cached HTTP
//! responses.

mod given;
mod missing;
mod pins;
mod preview;
mod unconfirmed;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tenure_agent::services::{Change, Instance, State};
use tokio::{sync::watch, time::Instant};

use self::{missing::Missing, pins::Pin, preview::Preview, unconfirmed::Recovery};
pub(crate) use self::{
    missing::{Cause, FIRST_PROBE_MAX, KeptAbsence, LateTimes, ProbeResult, RECOVERY_MAX},
    preview::ServiceQueue,
};
use super::response::CachedResponse;
use crate::{
    copies::{
        history::Explanation,
        index::{self, Indexes, Positions, SavedIndexes, Scope, Source},
        instance::CheckedInstance,
    },
    local::{Local, OwnInstance, split_id},
};

pub(crate) struct List {
    /// The services by name. A service without instances stays while a caller waits for it.
    services: BTreeMap<String, Listing>,
    /// The index of services without instances: when the last one was removed from `services`.
    missing_index: u64,
    pins: BTreeMap<OwnInstance, Pin>,
    /// By the name of the service in lower case.
    missing: BTreeMap<String, Missing>,
    /// The services for which the list has had unconfirmed instances, until they have a shared index again.
    diverged: BTreeSet<String>,
    pub(crate) recovery: Recovery,
    /// Only with xDS.
    preview: Option<Preview>,
    /// The revision at which the newest instance was created.
    created_max: i64,
    members: watch::Sender<u64>,
    everything: watch::Sender<u64>,
    indexes: Indexes,
    /// See [`List::index_for`]. The last used index comes first.
    given: BTreeMap<Scope, Vec<u64>>,
    /// The responses that depend only on [`Scope::Members`].
    pub(crate) responses: [Option<CachedResponse>; 1],
}

/// One service.
pub(crate) struct Listing {
    /// Sorted by ID and exact name. A map would store both twice.
    instances: Vec<Arc<CheckedInstance>>,
    index: watch::Sender<u64>,
    subscription_count: usize,
    /// When a caller last needed it.
    used_at: Option<Instant>,
    /// The responses to the most common queries. Each change removes them.
    pub(crate) responses: [Option<CachedResponse>; 2],
}

impl List {
    pub(super) fn new() -> List {
        let first = index::next();
        let members = watch::Sender::new(first);
        let everything = watch::Sender::new(first);
        List {
            services: BTreeMap::new(),
            missing_index: first,
            pins: BTreeMap::new(),
            missing: BTreeMap::new(),
            diverged: BTreeSet::new(),
            recovery: Recovery::default(),
            preview: None,
            created_max: 0,
            members,
            everything,
            indexes: Indexes::new(),
            given: BTreeMap::new(),
            responses: Default::default(),
        }
    }

    /// A list that is not kept up to date.
    pub(crate) fn of(instances: Vec<Change>) -> List {
        let mut list = List::new();
        instances.into_iter().for_each(|instance| list.apply(instance));
        list
    }

    pub(crate) fn service(&mut self, name: &str) -> Option<&mut Listing> {
        self.services.get_mut(&name.to_ascii_lowercase())
    }

    pub(crate) fn of_service(&self, name: &str) -> impl Iterator<Item = &Instance> {
        let listing = self.services.get(&name.to_ascii_lowercase());
        listing.into_iter().flat_map(Listing::instances).map(|one| &one.instance)
    }

    pub(crate) fn instances(&self) -> impl Iterator<Item = &Instance> {
        self.checked_instances().map(|one| &one.instance)
    }

    pub(crate) fn checked_instances(&self) -> impl Iterator<Item = &CheckedInstance> {
        self.services.values().flat_map(Listing::instances)
    }

    pub(crate) fn instance(&self, service: &str, id: &str) -> Option<&CheckedInstance> {
        let listing = self.services.get(&service.to_ascii_lowercase())?;
        Some(&listing.instances[listing.position(service, id).ok()?])
    }

    /// The instances of a service, or of all, for work on another thread.
    pub(crate) fn shared(&self, service: Option<&str>) -> Vec<Arc<CheckedInstance>> {
        let of_listing = |listing: &Listing| listing.instances.clone();
        match service {
            Some(name) => self.services.get(&name.to_ascii_lowercase()).map(of_listing).unwrap_or_default(),
            None => self.services.values().flat_map(of_listing).collect(),
        }
    }

    pub(super) fn instance_count(&self) -> usize {
        self.services.values().map(|listing| listing.instances.len()).sum()
    }

    pub(super) fn note_use(&mut self, service: &str) {
        if let Some(listing) = self.service(service) {
            listing.used_at = Some(Instant::now());
        }
    }

    /// Each service in lower case, and when a caller last needed it.
    pub(super) fn last_uses(&self) -> Vec<(String, Option<Instant>)> {
        let last_use =
            |listing: &Listing| (listing.subscription_count > 0).then(Instant::now).or(listing.used_at);
        self.services.iter().map(|(key, listing)| (key.clone(), last_use(listing))).collect()
    }

    pub(super) fn has_subscribers(&self, service: &str) -> bool {
        self.services.get(&service.to_ascii_lowercase()).is_some_and(|listing| listing.subscription_count > 0)
    }

    /// Reports each change. Unlike a subscription, it does not make the agent follow all services.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.everything.subscribe()
    }

    /// See [`Indexes::is_plausible`].
    pub(crate) fn is_plausible(&self, index: u64) -> bool {
        self.indexes.is_plausible(index)
    }

    pub(crate) fn indexes_to_save(&self) -> SavedIndexes {
        self.indexes.to_save()
    }

    pub(super) fn restore_indexes(&mut self, saved: Option<SavedIndexes>) {
        self.indexes.restore(saved);
    }

    /// The number of the last change, as subscriptions report it. It has a meaning only in this process.
    pub(crate) fn index(&self, scope: &Scope) -> u64 {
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

    /// Applies changes from the cluster.
    pub(super) fn update(&mut self, changes: Vec<Change>, explanation: Explanation, local: &Local) {
        let Explanation { positions, is_first, lacks_timeline } = explanation;
        // Without a timeline, the shared index stands for the time before these became late.
        let late =
            changes.iter().filter(|one| is_first && lacks_timeline && one.instance.state == State::Late);
        let late: BTreeSet<_> =
            late.flat_map(|one| [Scope::service(&one.instance.service), Scope::Everything]).collect();
        self.indexes.start_batch();
        let mut keys = BTreeSet::new();
        for change in changes {
            keys.insert(change.instance.service.to_ascii_lowercase());
            self.refresh_pin(&change.instance, local);
            self.apply_or_keep(change);
        }
        keys.retain(|key| self.settle(key, local));
        for scope in self.indexes.end_batch().into_iter().filter(|_| !is_first) {
            self.indexes.note_change(scope);
        }
        self.advance(positions);
        late.into_iter().for_each(|scope| self.indexes.note_change(scope));
        keys.iter().for_each(|key| self.note_unconfirmed(key));
    }

    /// Gives shared indexes to changes that the list already shows. It wakes no query.
    pub(crate) fn advance(&mut self, positions: impl IntoIterator<Item = (Source, Positions)>) {
        positions.into_iter().for_each(|(source, positions)| self.indexes.advance(source, positions));
    }

    fn store(&mut self, Change { instance, is_removed, checks, revisions }: Change) {
        let name = instance.service.to_ascii_lowercase();
        let is_unconfirmed = self.is_unconfirmed(&instance);
        let listing = self.entry(&name);
        let position = listing.position(&instance.service, &instance.id);
        let old = position.ok().map(|at| &*listing.instances[at]);
        let new = (!is_removed).then(|| CheckedInstance {
            is_unconfirmed,
            ..CheckedInstance::stored(instance, checks, revisions)
        });
        let both = [old, new.as_ref()];
        // A node that is not listed has the address of its instance.
        let [old_member, new_member] = both.map(|one| one.map(|one| (&one.record.tags, &one.record.address)));
        let [old_content, new_content] =
            both.map(|one| one.map(|one| (&one.instance, &one.states, one.is_unconfirmed)));
        let has_other_members = old_member != new_member;
        let is_change = old_content != new_content;
        match (position, new) {
            (Ok(at), None) => drop(listing.instances.remove(at)),
            (Err(_), None) => {}
            (Ok(at), Some(new)) => listing.instances[at] = Arc::new(new),
            (Err(at), Some(new)) => listing.instances.insert(at, Arc::new(new)),
        }
        // They can have the old revisions.
        listing.responses = Default::default();
        if is_change {
            if let Some(preview) = &self.preview {
                preview.changed.add(&name);
            }
            self.note_change(Scope::Service(name.clone()));
            self.note_change(Scope::Everything);
        }
        if has_other_members {
            self.note_change(Scope::Members);
        }
        self.remove_if_unused(&name);
    }

    /// Wakes the queries for nodes, and for the services on these nodes. The names must be in lower case.
    pub(crate) fn note_change_of_nodes(&mut self, names: &BTreeSet<String>) {
        let is_affected = |one: &CheckedInstance| {
            names.contains(&split_id(&one.id).1.unwrap_or(&one.record.address).to_lowercase())
        };
        let affected = self.services.iter().filter(|(_, listing)| listing.instances().any(is_affected));
        let services: Vec<_> = affected.map(|(name, _)| Scope::Service(name.clone())).collect();
        for scope in services.into_iter().chain([Scope::Members, Scope::Everything]) {
            self.note_change(scope);
        }
    }

    /// Wakes the queries for a service that the agent adds to its answers by itself.
    pub(crate) fn note_local_change(&mut self, service: &str, has_other_members: bool) {
        if has_other_members {
            self.note_change(Scope::Members);
        }
        self.note_change(Scope::service(service));
        self.note_change(Scope::Everything);
    }

    fn note_change(&mut self, scope: Scope) {
        let (index, responses) = match &scope {
            Scope::Service(name) => {
                let listing = self.entry(name);
                (&listing.index, &mut listing.responses[..])
            }
            Scope::Members => (&self.members, &mut self.responses[..]),
            Scope::Everything => (&self.everything, Default::default()),
        };
        responses.fill(None);
        index.send_replace(index::next());
        self.given.remove(&scope);
        self.indexes.note_change(scope);
    }

    pub(crate) fn drop_responses(&mut self) {
        self.services.values_mut().for_each(|listing| listing.responses = Default::default());
    }

    /// Removes the instances of a service, or of all.
    pub(super) fn clear(&mut self, service: Option<&str>, local: &Local) {
        self.replace(service, Vec::new(), Explanation::default(), local);
        self.forget_missing(service);
    }

    /// Replaces the instances of a service, or of all. Those that stay the same wake no query.
    pub(super) fn replace(
        &mut self,
        service: Option<&str>,
        mut all: Vec<Change>,
        explanation: Explanation,
        local: &Local,
    ) {
        let kept = BTreeSet::from_iter(all.iter().map(|one| (&one.instance.service, &one.instance.id)));
        let is_gone = |one: &&Instance| {
            service.is_none_or(|name| one.service == name) && !kept.contains(&(&one.service, &one.id))
        };
        let listed = self.shared(service);
        let listed = listed.iter().map(|one| &one.instance);
        let gone = Vec::from_iter(listed.chain(self.hidden_instances()).filter(is_gone).cloned());
        all.extend(gone.into_iter().rev().map(Change::removal));
        self.update(all, explanation, local);
        self.trim_preview(service, &[]);
    }

    fn entry(&mut self, name: &str) -> &mut Listing {
        self.services.entry(name.to_owned()).or_insert_with(|| Listing {
            instances: Vec::new(),
            index: watch::Sender::new(self.missing_index),
            subscription_count: 0,
            used_at: None,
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
    pub(crate) fn instances(&self) -> impl Iterator<Item = &CheckedInstance> {
        self.instances.iter().map(Arc::as_ref)
    }

    fn get(&self, name: &OwnInstance) -> Option<&CheckedInstance> {
        Some(&self.instances[self.position(&name.service, &name.id).ok()?])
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
        Change { instance, is_removed, checks: None, revisions: Default::default() }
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
