//! The list as xDS reads it. The list itself shows a change only once the cluster's history has given it an index. xDS needs no index, so it
//! gets a *preview* of the changes that are still waiting.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::{Arc, Mutex},
};

use tenure_agent::services::Change;
use tokio::{sync::Notify, time::Instant};

use super::List;
use crate::{copies::instance::CheckedInstance, local::OwnInstance};

pub(super) struct Preview {
    /// By the service's name in lower case. `None` is a removal.
    waiting: BTreeMap<String, BTreeMap<OwnInstance, Option<Arc<CheckedInstance>>>>,
    pub(super) changed: Arc<ServiceQueue>,
    received_at: Option<Instant>,
}

/// Names of services in lower case, for one reader. It has each name at most once.
#[derive(Default)]
pub(crate) struct ServiceQueue {
    names: Mutex<BTreeSet<String>>,
    pub(crate) added: Notify,
}

impl ServiceQueue {
    pub(crate) fn add(&self, service: &str) {
        self.names.lock().expect("nothing panics while it is locked").insert(service.to_ascii_lowercase());
        self.added.notify_one();
    }

    pub(crate) fn take(&self) -> BTreeSet<String> {
        mem::take(&mut self.names.lock().expect("nothing panics while it is locked"))
    }
}

impl List {
    /// The result reports all services, and then those for which [`List::latest`] may have changed.
    pub(crate) fn start_preview(&mut self) -> Arc<ServiceQueue> {
        let queue = Arc::new(ServiceQueue::default());
        self.services.keys().for_each(|name| queue.add(name));
        let changed = Arc::clone(&queue);
        self.preview = Some(Preview { waiting: BTreeMap::new(), changed, received_at: None });
        queue
    }

    pub(crate) fn has_preview(&self) -> bool {
        self.preview.is_some()
    }

    /// The instances of a service, with the changes that are still waiting. The name must be in lower case.
    pub(crate) fn latest(&self, service: &str) -> Vec<Arc<CheckedInstance>> {
        let mut instances = self.shared(Some(service));
        if let Some(waiting) = self.preview.as_ref().and_then(|preview| preview.waiting.get(service)) {
            let unpinned =
                BTreeMap::from_iter(waiting.iter().filter(|(name, _)| !self.pins.contains_key(name)));
            instances.retain(|one| !unpinned.contains_key(&OwnInstance::of(one)));
            instances.extend(unpinned.into_values().flatten().cloned());
        }
        instances
    }

    /// When the last change arrived from the cluster.
    pub(crate) fn received_at(&self) -> Option<Instant> {
        self.preview.as_ref()?.received_at
    }

    pub(crate) fn note_first_read(&mut self) {
        if let Some(preview) = &mut self.preview {
            preview.received_at = Some(Instant::now());
        }
    }

    pub(crate) fn add_to_preview(&mut self, changes: &[Change]) {
        if !self.has_preview() || changes.is_empty() {
            return;
        }
        // Only the list itself knows whether it keeps a missing instance.
        let certain = Vec::from_iter(changes.iter().filter(|change| !self.may_keep(change)).cloned());
        let preview = self.preview.as_mut().expect("it was just checked");
        preview.received_at = Some(Instant::now());
        for Change { instance, is_removed, checks, revisions } in certain {
            let name = OwnInstance::of(&instance);
            let new = (!is_removed).then(|| Arc::new(CheckedInstance::stored(instance, checks, revisions)));
            preview.changed.add(&name.service);
            preview.waiting.entry(name.service.to_ascii_lowercase()).or_default().insert(name, new);
        }
    }

    /// Forgets the waiting changes of a service, or of all, except for the instances in `kept`.
    pub(crate) fn trim_preview(&mut self, service: Option<&str>, kept: &[Change]) {
        let Some(Preview { waiting, changed, .. }) = &mut self.preview else { return };
        let kept = BTreeSet::from_iter(kept.iter().map(|one| OwnInstance::of(&one.instance)));
        waiting.retain(|key, instances| {
            let count = instances.len();
            instances
                .retain(|name, _| service.is_some_and(|only| name.service != only) || kept.contains(name));
            if instances.len() < count {
                changed.add(key);
            }
            !instances.is_empty()
        });
    }
}
