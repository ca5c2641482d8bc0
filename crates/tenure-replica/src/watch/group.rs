//! Groups watchers with the same range and options. Each event is matched, counted and encoded once for the whole group.

use tenure_state::key::KeyRange;
use tenure_state::record::Event;

use super::WatcherKey;
use super::index::{GroupKey, Index, Shape};
use super::slab::Slab;

/// The options that all watchers of a group share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Wish {
    pub puts: bool,
    pub deletes: bool,
    pub prev: bool,
}

impl Wish {
    fn admits(self, event: &Event) -> bool {
        if event.record.is_tombstone() { self.deletes } else { self.puts }
    }
}

pub(super) struct Group {
    shape: Shape,
    pub wish: Wish,
    /// The number of all watchers in this group, synced or not.
    watchers: u32,
    /// The synced watchers. Each knows its position here.
    pub synced: Vec<WatcherKey>,
    /// A watcher of this group takes part in the current scan of history.
    pub scanning: bool,
}

impl Group {
    pub(super) fn range(&self) -> KeyRange {
        self.shape.range()
    }
}

/// An event that a group gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Hit {
    pub group: GroupKey,
    /// The position in the list of events.
    pub event: u32,
}

#[derive(Default)]
pub(super) struct Groups {
    groups: Slab<Group>,
    index: Index,
}

impl Groups {
    /// Adds a watcher to its group. Creates the group if it does not exist.
    pub(super) fn join(&mut self, range: &KeyRange, wish: Wish) -> GroupKey {
        let shape = Shape::new(range);
        let same = self.index.groups(&shape).iter().find(|group| self.groups[**group].wish == wish);
        let key = match same {
            Some(key) => *key,
            None => {
                let group =
                    Group { shape: shape.clone(), wish, watchers: 0, synced: Vec::new(), scanning: false };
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

    /// Whether a watcher of this key is not synced, and so may need its history.
    pub(super) fn has_unsynced(&self, key: &[u8]) -> bool {
        let mut found = false;
        self.index.matches(key, |group| {
            let group = &self.groups[group];
            found |= group.watchers as usize > group.synced.len();
        });
        found
    }

    /// Which events the selected groups get, sorted by group and then by the order of events.
    pub(super) fn hits(&self, events: &[Event], want: impl Fn(&Group) -> bool) -> Vec<Hit> {
        let mut hits = Vec::new();
        for (event, number) in events.iter().zip(0..) {
            self.index.matches(&event.record.key, |key| {
                let group = &self.groups[key];
                if want(group) && group.wish.admits(event) {
                    hits.push(Hit { group: key, event: number });
                }
            });
        }
        hits.sort_unstable();
        hits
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
