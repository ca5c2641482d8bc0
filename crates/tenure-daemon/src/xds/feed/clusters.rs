//! The names that an xDS client gets if it subscribes to all clusters.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::Arc,
    time::Duration,
};

use tokio::time::Instant;

use super::{
    audience::{Audience, Dates},
    recovery::Recovery,
};
use crate::{
    context::Context,
    copies::{catalog::Catalog, instance::CheckedInstance},
};

/// Envoy drops the statistics of a removed cluster, and each change sends the whole list. So a service that restarts should stay in it.
const EMPTY_KEPT_FOR: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(super) struct Clusters {
    pub(super) audience: Audience,
    /// The sorted names, and their date.
    pub(super) published: Option<(Arc<[String]>, Instant)>,
    /// The spellings that instances use, by the name in lower case.
    used: BTreeMap<String, BTreeSet<String>>,
    empty_since: BTreeMap<String, Instant>,
    must_rebuild: bool,
    has_warned: bool,
}

impl Clusters {
    pub(super) fn add_empty(&mut self, name: &str) {
        self.empty_since.insert(name.to_owned(), Instant::now());
    }

    pub(super) fn set_instances(&mut self, key: &str, instances: &[Arc<CheckedInstance>]) {
        self.used.remove(key).iter().flatten().for_each(|name| self.add_empty(name));
        for name in BTreeSet::from_iter(instances.iter().map(|one| &one.service)) {
            self.must_rebuild |= self.empty_since.remove(name).is_none();
            self.used.entry(key.to_owned()).or_default().insert(name.clone());
        }
    }

    pub(super) fn remove_expired(&mut self, agent: &Context, recovery: &mut Recovery) {
        let count = self.empty_since.len();
        if !agent.catalog.list().recovery.is_ongoing() {
            self.empty_since.retain(|name, since| {
                since.elapsed() < EMPTY_KEPT_FOR || recovery.awaits_own(agent, &name.to_ascii_lowercase())
            });
        }
        self.must_rebuild |= self.empty_since.len() < count;
    }

    pub(super) fn update(&mut self, catalog: &Catalog, recovery: &Recovery) {
        if self.audience.is_empty() {
            return;
        }
        catalog.ask_for_all();
        let Some(dates) = Dates::of(catalog, None) else {
            if catalog.is_limited() && !mem::replace(&mut self.has_warned, true) {
                tracing::warn!(
                    "an xDS client asks for all clusters, but the agent's user may not list all services; \
                     grant that permission, or declare the clusters in the client"
                );
            }
            return;
        };
        if mem::take(&mut self.must_rebuild) || self.published.is_none() {
            let names = BTreeSet::from_iter(self.used.values().flatten().chain(self.empty_since.keys()));
            self.published = Some((names.into_iter().cloned().collect(), dates.changed_at));
            self.audience.notify();
        }
        // The client may know services whose instances have not registered again yet.
        self.audience.admit(dates, recovery.began_at(catalog));
    }
}
