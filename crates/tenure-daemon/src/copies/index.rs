//! Computes `X-Consul-Index` for services and nodes. A blocking query sends the index of its last response, and waits for a higher one.
//!
//! A *shared* index is even. It follows from the cluster's history, so all agents have the same. If an answer changes in a way that the
//! history does not show, it gets the next odd number: a *local* index. Decision 39 has the reasons.

mod saved;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::{AtomicU64, Ordering},
    time::{SystemTime, UNIX_EPOCH},
};

pub(crate) use self::saved::SavedIndexes;

/// Shared indexes exceed the Unix time in milliseconds, which an agent uses until it has read the history. Older agents always use it.
const SHARED_MIN: u64 = 10_000_000_000_000;

/// It is added to the sum once the agent has seen a node. The sum of an agent that may not read nodes is lower. Without this distance, a
/// later change could raise it to exactly an index that another agent has given, and a client with that index would miss the change.
const NODES_OFFSET: u64 = 100_000_000_000;

/// Lua prints 14 digits. Its clients send a higher index back with an exponent, and without its last digits.
const INDEX_MAX: u64 = 100_000_000_000_000;

/// A restore sets the revision to the Unix time in microseconds. Only its last digits count, which keeps indexes below [`INDEX_MAX`].
/// So a second restore can lower them.
const POSITION_MODULUS: u64 = 10_000_000_000_000;

/// How far the revisions of another agent can be above this one's floor, and how far its dates can be from this one's clock.
const LEAD_REVISIONS_MAX: u64 = 100_000;
const LEAD_MS_MAX: u64 = 24 * 3600 * 1000;

/// A part of the list of services that has its own index.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scope {
    /// With the name in lower case. As in DNS and in Consul, the case of names does not matter.
    Service(String),
    /// Which instances exist, and their tags and addresses.
    Members,
    Everything,
}

/// A stream of changes. Each change has a growing *position*: its revision, or for `Lateness` its date. Agents receive different streams
/// in different orders, so an index adds up one position from each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    Instances,
    Maintenance,
    Lateness,
    Nodes,
}

const SOURCE_COUNT: usize = Source::Nodes as usize + 1;

/// The positions of the last changes in one source.
#[derive(Debug, Default)]
pub(crate) struct Positions {
    /// The history up to this position is forgotten, so anything may have changed there.
    pub(super) floor: u64,
    last: u64,
    by_service: BTreeMap<String, u64>,
}

pub(crate) struct Indexes {
    /// It omits the services that have not changed since the floors.
    services: BTreeMap<String, Entry>,
    everything: Entry,
    members_local: u64,
    first_local: u64,
    is_read: [bool; SOURCE_COUNT],
    revision_floor: u64,
    lateness_floor: u64,
    /// The scopes that the current batch has changed.
    batch: Option<BTreeSet<Scope>>,
    /// They replace all others until the history of both instances and nodes is read.
    saved: Option<SavedIndexes>,
}

#[derive(Default)]
struct Entry {
    positions: [u64; SOURCE_COUNT],
    local: u64,
}

/// Returns a number for a change in this process. It follows the clock, so that these numbers also grow across restarts.
pub(crate) fn next() -> u64 {
    static LATEST: AtomicU64 = AtomicU64::new(0);
    LATEST.fetch_max(unix_ms(), Ordering::Relaxed);
    LATEST.fetch_add(1, Ordering::Relaxed) + 1
}

fn unix_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_millis() as u64)
}

pub(crate) fn is_shared(index: u64) -> bool {
    index.is_multiple_of(2)
}

fn local_after(index: u64) -> u64 {
    (index + 1) | 1
}

impl Scope {
    pub(crate) fn service(name: &str) -> Scope {
        Scope::Service(name.to_ascii_lowercase())
    }
}

impl Positions {
    pub(super) fn add(&mut self, service: Option<&str>, position: u64) {
        self.last = self.last.max(position);
        if let Some(service) = service {
            let last = self.by_service.entry(service.to_ascii_lowercase()).or_default();
            *last = position.max(*last);
        }
    }
}

impl Indexes {
    pub(super) fn new() -> Indexes {
        Indexes {
            services: BTreeMap::new(),
            everything: Entry::default(),
            members_local: 0,
            first_local: local_after(next()),
            is_read: Default::default(),
            revision_floor: 0,
            lateness_floor: 0,
            batch: None,
            saved: None,
        }
    }

    pub(super) fn get(&self, scope: &Scope) -> u64 {
        self.saved.as_ref().map_or_else(|| self.computed(scope), |saved| saved.get(scope))
    }

    /// Whether another agent of this cluster can have this index, which is higher than this agent's.
    pub(super) fn is_plausible(&self, index: u64) -> bool {
        if !self.is_read[Source::Instances as usize] {
            return index < INDEX_MAX;
        }
        let sum = index.saturating_sub(SHARED_MIN) / 2;
        // All sources but one have revisions.
        let revisions =
            (SOURCE_COUNT as u64 - 1) * (self.revision_floor % POSITION_MODULUS + LEAD_REVISIONS_MAX);
        [0, NODES_OFFSET].into_iter().filter_map(|offset| sum.checked_sub(offset)).any(|sum| {
            sum <= revisions + self.term(&self.everything, Source::Lateness)
                || sum.abs_diff(unix_ms()) <= revisions + LEAD_MS_MAX
        })
    }

    pub(super) fn to_save(&self) -> SavedIndexes {
        self.saved.clone().unwrap_or_else(|| SavedIndexes {
            services: self
                .services
                .iter()
                .map(|(name, entry)| (name.clone(), self.of_entry(entry)))
                .collect(),
            other_services: self.of_entry(&Entry::default()),
            members: self.computed(&Scope::Members),
            everything: self.computed(&Scope::Everything),
        })
    }

    pub(super) fn restore(&mut self, saved: Option<SavedIndexes>) {
        self.saved = saved;
    }

    fn computed(&self, scope: &Scope) -> u64 {
        let all = &self.everything;
        match scope {
            Scope::Service(name) => self.of_entry(self.services.get(name).unwrap_or(&Entry::default())),
            Scope::Members => self.shared(all, &[Source::Instances]).max(self.members_local),
            Scope::Everything => self.of_entry(all),
        }
    }

    fn of_entry(&self, entry: &Entry) -> u64 {
        self.shared(entry, &[Source::Instances, Source::Maintenance, Source::Lateness]).max(entry.local)
    }

    fn shared(&self, entry: &Entry, sources: &[Source]) -> u64 {
        if !self.is_read[Source::Instances as usize] {
            return self.first_local;
        }
        let own: u64 = sources.iter().map(|source| self.term(entry, *source)).sum();
        let offset = if self.everything.positions[Source::Nodes as usize] == 0 { 0 } else { NODES_OFFSET };
        SHARED_MIN + 2 * (own + offset + self.term(&self.everything, Source::Nodes))
    }

    fn term(&self, entry: &Entry, source: Source) -> u64 {
        if !self.is_read[source as usize] {
            return 0;
        }
        let floor = if source == Source::Lateness { self.lateness_floor } else { self.revision_floor };
        entry.positions[source as usize].max(floor) % POSITION_MODULUS
    }

    /// Gives a scope a local index. Any later position gives it a shared one again, unless it had several local changes.
    pub(super) fn note_change(&mut self, scope: Scope) {
        let is_new = self.batch.as_mut().is_none_or(|batch| batch.insert(scope.clone()));
        if let Some(saved) = self.saved.as_mut().filter(|_| is_new) {
            saved.note_change(&scope);
        }
        if self.batch.is_some() {
            return;
        }
        let local = local_after(self.computed(&scope));
        match scope {
            Scope::Service(name) => self.services.entry(name).or_default().local = local,
            Scope::Members => self.members_local = local,
            Scope::Everything => self.everything.local = local,
        }
    }

    /// Until [`Indexes::end_batch`], changes are only collected. A single revision can cause any number of them.
    pub(super) fn start_batch(&mut self) {
        self.batch = Some(BTreeSet::new());
    }

    /// Returns the scopes that have changed.
    pub(super) fn end_batch(&mut self) -> BTreeSet<Scope> {
        self.batch.take().unwrap_or_default()
    }

    /// The answers must already show these changes. Otherwise, a client could take their index to another agent, and miss them.
    pub(super) fn advance(&mut self, source: Source, Positions { floor, last, by_service }: Positions) {
        let at = source as usize;
        let raise = |entry: &mut Entry, position| entry.positions[at] = entry.positions[at].max(position);
        self.is_read[at] = true;
        if self.is_read[Source::Instances as usize] && self.is_read[Source::Nodes as usize] {
            self.saved = None;
        }
        raise(&mut self.everything, last);
        for (name, position) in by_service {
            raise(self.services.entry(name).or_default(), position);
        }
        let known = match source {
            Source::Instances => &mut self.revision_floor,
            Source::Lateness => &mut self.lateness_floor,
            // Their copies can be ahead of that of the instances.
            Source::Maintenance | Source::Nodes => return,
        };
        if floor > *known {
            *known = floor;
            self.forget_unchanged();
        }
    }

    fn forget_unchanged(&mut self) {
        let unchanged = self.of_entry(&Entry::default());
        let mut services = std::mem::take(&mut self.services);
        services.retain(|_, entry| self.of_entry(entry) > unchanged);
        self.services = services;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: [Source; 3] = [Source::Instances, Source::Maintenance, Source::Nodes];

    fn change(indexes: &mut Indexes, source: Source, position: u64) -> u64 {
        let web = Scope::service("web");
        let before = indexes.get(&web);
        let mut positions = Positions::default();
        positions.add(Some("Web"), position);
        indexes.note_change(web.clone());
        indexes.advance(source, positions);
        assert!(indexes.get(&web) > before);
        indexes.get(&web)
    }

    #[test]
    fn the_order_of_the_sources_does_not_matter() {
        let [one, other] = [[1, 2], [2, 1]].map(|order| {
            let mut indexes = Indexes::new();
            change(&mut indexes, Source::Instances, 5);
            order.map(|at| change(&mut indexes, KEYS[at], 5 + at as u64))[1]
        });
        assert!(one == other && is_shared(one));
    }

    #[test]
    fn indexes_grow_at_a_restore_and_have_at_most_14_digits() {
        let mut indexes = Indexes::new();
        let [in_2026, in_2070] = [1_772_000_000_000_000, 3_169_999_999_999_999];
        for revision in [1_000_000_000_000, in_2026, in_2070] {
            for source in KEYS {
                change(&mut indexes, source, revision);
            }
            assert!(change(&mut indexes, Source::Lateness, revision / 1000) < INDEX_MAX);
        }
        // The cluster is replaced by an empty one.
        assert!(!is_shared(change(&mut indexes, Source::Instances, 2)));
    }

    #[test]
    fn a_service_below_the_floor_takes_no_memory() {
        let mut indexes = Indexes::new();
        let last = change(&mut indexes, Source::Instances, 5);
        indexes.advance(Source::Instances, Positions { floor: 5, ..Positions::default() });
        assert!(indexes.services.is_empty() && indexes.get(&Scope::service("web")) == last);
    }
}
