//! Groups watchers with the same range and options. Each event is matched, counted and encoded once for the whole group.

use slab::Slab;
use tenure_state::effort::{self, Effort};
use tenure_state::key::KeyRange;
use tenure_state::record::{Event, Record};

use super::WatcherKey;
use super::index::{GroupKey, Index, Shape};
use super::run::Runs;

/// The options that all watchers of a group share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EventFilter {
    pub puts: bool,
    pub deletes: bool,
    pub prev: bool,
}

impl EventFilter {
    pub(super) fn admits(self, record: &Record) -> bool {
        if record.is_tombstone() { self.deletes } else { self.puts }
    }
}

pub(super) struct Group {
    shape: Shape,
    pub filter: EventFilter,
    /// The number of all watchers in this group, synced or not.
    watchers: u32,
    /// The synced watchers. Each knows its position here.
    pub synced: Vec<WatcherKey>,
    /// The number of the last scan of history for a watcher of this group. 0 if there was none.
    pub scan: u64,
}

impl Group {
    pub(super) fn range(&self) -> KeyRange {
        self.shape.range()
    }
}

#[derive(Default)]
pub(super) struct Groups {
    groups: Slab<Group>,
    index: Index,
}

impl Groups {
    /// Adds a watcher to its group. Creates the group if it does not exist.
    pub(super) fn join(&mut self, range: &KeyRange, filter: EventFilter) -> GroupKey {
        let shape = Shape::new(range);
        let same = self.index.groups(&shape).iter().find(|group| self.groups[**group].filter == filter);
        let key = match same {
            Some(key) => *key,
            None => {
                let group = Group { shape: shape.clone(), filter, watchers: 0, synced: Vec::new(), scan: 0 };
                let key = self.groups.insert(group);
                self.index.insert(&shape, key);
                key
            }
        };
        self.groups[key].watchers += 1;
        key
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.groups.len()
    }

    /// Removes a watcher, which must not be in `synced` any more.
    pub(super) fn leave(&mut self, key: GroupKey) {
        let group = &mut self.groups[key];
        group.watchers -= 1;
        if group.watchers == 0 {
            assert!(group.synced.is_empty(), "a group without watchers still sends to some");
            let group = self.groups.remove(key);
            self.index.remove(&group.shape, key);
        }
    }

    /// The synced watchers of a group, which need not exist any more.
    pub(super) fn synced(&self, key: GroupKey) -> &[WatcherKey] {
        self.groups.get(key).map_or(&[], |group| &group.synced)
    }

    /// Adds the event for a record to the runs of those selected groups that get it. Calls `event` at most once.
    pub(super) fn add(
        &self,
        record: &Record,
        event: impl Fn() -> Event,
        is_selected: impl Fn(&Group) -> bool,
        runs: &mut Runs,
        effort: &mut Effort,
    ) {
        let mut made = None;
        let looks = self.index.matches(&record.key, |key| {
            let group = &self.groups[key];
            if is_selected(group) && group.filter.admits(record) {
                runs.entry(key).or_default().push(made.get_or_insert_with(&event).clone(), group.filter.prev);
            }
        });
        effort.spend(effort::of_key(record.key.len()) + looks);
    }
}

impl std::ops::Index<GroupKey> for Groups {
    type Output = Group;

    fn index(&self, key: GroupKey) -> &Group {
        &self.groups[key]
    }
}

impl std::ops::IndexMut<GroupKey> for Groups {
    fn index_mut(&mut self, key: GroupKey) -> &mut Group {
        &mut self.groups[key]
    }
}
