//! All keys in order, including deleted ones that wait for a compaction.
//!
//! It is a B+ tree in which each branch knows how many keys live below it, and when that set last changed. So reads skip branches with only
//! deleted keys, and counts add up whole branches. The shape may differ between members. No result depends on it.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::mem;

use bytes::Bytes;
use smallvec::SmallVec;

use crate::ids::Revision;
use crate::key::KeyRange;
use crate::record::Record;

/// The most keys or branches in a node. An insertion moves half of them on average: 1 KiB. Tests need deep trees.
const NODE_MAX: usize = if cfg!(test) { 6 } else { 32 };
/// Nodes grow by this many elements. If they doubled, a third of their memory would be unused.
const GROWTH: usize = 4;
/// The `until` of a key that lives.
const FOREVER: Revision = Revision(i64::MAX);

/// The versions of one key. Never empty, in ascending order, without gaps. Compactions delete only the oldest ones. Most keys have one
/// version, which needs no allocation.
pub(super) type Versions = SmallVec<Arc<Record>, 1>;

pub(super) struct Key {
    pub name: Bytes,
    pub versions: Versions,
    /// The revision of the last version if that is a tombstone. Otherwise [`FOREVER`].
    until: Revision,
}

#[derive(Default)]
pub(super) struct Tree {
    root: Branch,
}

#[derive(Default)]
struct Branch {
    /// Smaller keys are in earlier branches. Has no meaning in the first branch of a node.
    start: Box<[u8]>,
    /// How many keys live now.
    living: u64,
    /// No key was created or deleted after this revision.
    changed: Revision,
    node: Node,
}

/// A node of the tree. Only the root may be empty.
enum Node {
    Keys(Vec<Key>),
    Branches(Vec<Branch>),
}

impl Default for Node {
    fn default() -> Node {
        Node::Keys(Vec::new())
    }
}

/// What a [`Walk`] finds.
pub(super) enum Found<'a> {
    /// A key that may live at the revision.
    Key(&'a Key),
    /// This many keys live at the revision. Only if the walk counts.
    Count(u64),
}

/// Goes through a range in key order, and leaves out the keys that were last deleted at or before a revision.
pub(super) struct Walk<'a, 'b> {
    at: Revision,
    is_counting: bool,
    keys: &'a [Key],
    /// The rest of each node on the way from the root.
    path: Vec<(&'a [Branch], Bounds<'b>)>,
}

/// The first key of a range, and the key after it. `None` if no key in question is beyond it.
#[derive(Clone, Copy, Default)]
struct Bounds<'b> {
    start: Option<&'b [u8]>,
    end: Option<&'b [u8]>,
}

impl Tree {
    /// How many keys live now.
    pub fn living(&self) -> u64 {
        self.root.living
    }

    pub fn get(&self, name: &[u8]) -> Option<&Key> {
        let mut node = &self.root.node;
        loop {
            match node {
                Node::Branches(branches) => node = &branches[branch_of(branches, name)].node,
                Node::Keys(keys) => return place_of(keys, name).ok().map(|place| &keys[place]),
            }
        }
    }

    /// Lets `change` change the versions of a key. A key that is missing has none, and a key that is left with none is removed.
    pub fn change<T>(&mut self, name: &[u8], change: impl FnOnce(&mut Versions) -> T) -> T {
        let (result, _) = self.root.change(name, change);
        if self.root.len() > NODE_MAX {
            let living = self.root.living;
            let changed = self.root.changed;
            let upper = self.root.split();
            let node = Node::Branches(Vec::from([mem::take(&mut self.root), upper]));
            self.root = Branch { start: Box::default(), living, changed, node };
        }
        while let Node::Branches(branches) = &mut self.root.node
            && branches.len() <= 1
        {
            self.root = branches.pop().unwrap_or_default();
        }
        result
    }

    /// The keys in `range`, starting with `from`, that may live at revision `at`.
    pub fn walk<'a, 'b>(
        &'a self,
        range: &'b KeyRange,
        from: Option<&'b Bytes>,
        at: Revision,
    ) -> Walk<'a, 'b> {
        let start = from.map_or(range.start(), |from| from.max(range.start()));
        let mut walk = Walk { at, is_counting: false, keys: &[], path: Vec::new() };
        let end = match range {
            KeyRange::One(name) => {
                walk.keys = self.get(name).filter(|_| start == name).map_or(&[], core::slice::from_ref);
                return walk;
            }
            KeyRange::Span { end, .. } if start >= end => return walk,
            KeyRange::Span { end, .. } => Some(&end[..]),
            KeyRange::From(_) => None,
        };
        walk.enter(&self.root, Bounds { start: Some(start), end });
        walk
    }

    /// All keys, including deleted ones.
    pub fn iter(&self) -> impl Iterator<Item = &Key> {
        let mut walk = Walk { at: Revision(i64::MIN), is_counting: false, keys: &[], path: Vec::new() };
        walk.enter(&self.root, Bounds::default());
        walk.keys()
    }

    /// Panics if the tree contradicts itself.
    pub fn assert_invariants(&self) {
        self.root.assert_invariants();
        assert!(self.iter().is_sorted_by(|a, b| a.name < b.name), "keys are in order");
        for key in self.iter() {
            assert!(self.get(&key.name).is_some(), "each key is found");
        }
    }
}

impl Branch {
    fn len(&self) -> usize {
        match &self.node {
            Node::Keys(keys) => keys.len(),
            Node::Branches(branches) => branches.len(),
        }
    }

    /// Changes the versions of a key. Also returns whether it was created (1) or deleted (-1), and when. The caller splits or merges this
    /// branch if necessary.
    fn change<T>(
        &mut self,
        name: &[u8],
        change: impl FnOnce(&mut Versions) -> T,
    ) -> (T, Option<(i64, Revision)>) {
        let (result, event) = match &mut self.node {
            Node::Keys(keys) => change_key(keys, name, change),
            Node::Branches(branches) => {
                let place = branch_of(branches, name);
                let len_before = branches[place].len();
                let changed = branches[place].change(name, change);
                if branches[place].len() > NODE_MAX {
                    let upper = branches[place].split();
                    insert(branches, place + 1, upper);
                } else if branches[place].len() < len_before {
                    merge(branches, place);
                }
                changed
            }
        };
        if let Some((difference, revision)) = event {
            self.living = self.living.checked_add_signed(difference).expect("a deleted key was counted");
            self.changed = self.changed.max(revision);
        }
        (result, event)
    }

    /// Removes and returns the upper half.
    fn split(&mut self) -> Branch {
        let (start, living, node) = match &mut self.node {
            Node::Keys(keys) => {
                let upper = upper_half(keys);
                let living = upper.iter().filter(|key| key.until == FOREVER).count() as u64;
                (upper[0].name[..].into(), living, Node::Keys(upper))
            }
            Node::Branches(branches) => {
                let upper = upper_half(branches);
                (
                    upper[0].start.clone(),
                    upper.iter().map(|branch| branch.living).sum(),
                    Node::Branches(upper),
                )
            }
        };
        self.living -= living;
        Branch { start, living, changed: self.changed, node }
    }

    /// Adds the next branch to this one.
    fn join(&mut self, next: Branch) {
        self.living += next.living;
        self.changed = self.changed.max(next.changed);
        match (&mut self.node, next.node) {
            (Node::Keys(keys), Node::Keys(more)) => keys.extend(more),
            (Node::Branches(branches), Node::Branches(mut more)) => {
                more[0].start = next.start;
                branches.extend(more);
            }
            _ => unreachable!("all keys are at the same depth"),
        }
    }

    fn assert_invariants(&self) {
        assert!(self.len() <= NODE_MAX, "no node is too long");
        let mut living = 0;
        match &self.node {
            Node::Keys(keys) => {
                for key in keys {
                    let last = key.versions.last().expect("a key has versions");
                    assert_eq!(key.until, until(last), "a key knows when it was deleted");
                    // The creation may be compacted. Then no read can tell.
                    let created = key.versions.iter().rfind(|record| record.version <= 1);
                    assert!(created.is_none_or(|record| record.at.main <= self.changed), "changes are noted");
                    living += u64::from(key.until == FOREVER);
                }
            }
            Node::Branches(branches) => {
                for branch in branches {
                    branch.assert_invariants();
                    assert!(branch.len() > 0, "no node is empty");
                    assert!(branch.changed <= self.changed, "changes are noted up to the root");
                    living += branch.living;
                }
            }
        }
        assert_eq!(living, self.living, "living keys are counted");
    }
}

/// See [`Branch::change`].
fn change_key<T>(
    keys: &mut Vec<Key>,
    name: &[u8],
    change: impl FnOnce(&mut Versions) -> T,
) -> (T, Option<(i64, Revision)>) {
    let found = place_of(keys, name);
    let mut versions = found.map_or(Versions::new(), |place| mem::take(&mut keys[place].versions));
    let result = change(&mut versions);
    let lived = found.is_ok_and(|place| keys[place].until == FOREVER);
    let Some(last) = versions.last() else {
        assert!(!lived, "only deleted keys are removed");
        if let Ok(place) = found {
            keys.remove(place);
        }
        return (result, None);
    };
    let until = until(last);
    let revision = last.at.main;
    let difference = i64::from(until == FOREVER) - i64::from(lived);
    match found {
        Ok(place) => (keys[place].versions, keys[place].until) = (versions, until),
        Err(place) => insert(keys, place, Key { name: last.key.clone(), versions, until }),
    }
    (result, (difference != 0 || found.is_err()).then_some((difference, revision)))
}

fn until(last: &Record) -> Revision {
    if last.is_tombstone() { last.at.main } else { FOREVER }
}

fn place_of(keys: &[Key], name: &[u8]) -> Result<usize, usize> {
    search(keys, |key| &key.name, name)
}

/// The only branch that may have a key.
fn branch_of(branches: &[Branch], name: &[u8]) -> usize {
    search(&branches[1..], |branch| &branch.start, name).map_or_else(|place| place, |place| place + 1)
}

/// A binary search. That of the standard library is branchless, so the processor waits for each cache miss instead of loading ahead.
fn search<T>(elements: &[T], name_of: impl Fn(&T) -> &[u8], name: &[u8]) -> Result<usize, usize> {
    let mut low = 0;
    let mut high = elements.len();
    while low < high {
        let middle = (low + high) / 2;
        match name_of(&elements[middle]).cmp(name) {
            Ordering::Less => low = middle + 1,
            Ordering::Equal => return Ok(middle),
            Ordering::Greater => high = middle,
        }
    }
    Err(low)
}

fn insert<T>(elements: &mut Vec<T>, place: usize, element: T) {
    if elements.len() == elements.capacity() {
        elements.reserve_exact(GROWTH);
    }
    elements.insert(place, element);
}

/// Splits off the upper half. Both halves get new memory, because allocators may not shrink a block.
fn upper_half<T>(elements: &mut Vec<T>) -> Vec<T> {
    let upper = elements.split_off(elements.len() / 2);
    *elements = elements.split_off(0);
    upper
}

/// Removes the branch at `place` if it is empty, or merges it with a neighbour if both are small.
fn merge(branches: &mut Vec<Branch>, place: usize) {
    let len = branches[place].len();
    let fits = |other: &Branch| len + other.len() <= NODE_MAX * 2 / 3;
    let upper = if len == 0 {
        branches.remove(place);
        return;
    } else if branches.get(place + 1).is_some_and(fits) {
        place + 1
    } else if branches[..place].last().is_some_and(fits) {
        place
    } else {
        return;
    };
    let next = branches.remove(upper);
    branches[upper - 1].join(next);
}

impl<'a, 'b> Walk<'a, 'b> {
    /// Lets the walk return only the number of keys wherever it knows that.
    pub fn counting(self) -> Walk<'a, 'b> {
        Walk { is_counting: true, ..self }
    }

    pub fn keys(self) -> impl Iterator<Item = &'a Key> + use<'a, 'b> {
        self.map(|found| match found {
            Found::Key(key) => key,
            Found::Count(_) => unreachable!("this walk does not count"),
        })
    }

    /// Continues with the part of a branch that is within the bounds.
    fn enter(&mut self, branch: &'a Branch, bounds: Bounds<'b>) {
        let Bounds { start, end } = bounds;
        match &branch.node {
            Node::Keys(keys) => {
                let place = |bound: &[u8]| keys.partition_point(|key| key.name[..] < *bound);
                self.keys = &keys[start.map_or(0, place)..end.map_or(keys.len(), place)];
            }
            Node::Branches(branches) => {
                let place = |bound| branch_of(branches, bound);
                let within = &branches[start.map_or(0, place)..=end.map_or(branches.len() - 1, place)];
                self.path.push((within, bounds));
            }
        }
    }
}

impl<'a> Iterator for Walk<'a, '_> {
    type Item = Found<'a>;

    fn next(&mut self) -> Option<Found<'a>> {
        loop {
            while let Some(key) = self.keys.split_off_first() {
                if key.until > self.at {
                    return Some(Found::Key(key));
                }
            }
            let (rest, bounds) = self.path.last_mut()?;
            let Some(branch) = rest.split_off_first() else {
                self.path.pop();
                continue;
            };
            // Only the first and the last branch can have keys outside the range.
            let bounds = Bounds { start: bounds.start.take(), end: bounds.end.filter(|_| rest.is_empty()) };
            let is_as_now = branch.changed <= self.at;
            if is_as_now && branch.living == 0 {
                continue;
            }
            if is_as_now && self.is_counting && bounds.start.is_none() && bounds.end.is_none() {
                return Some(Found::Count(branch.living));
            }
            self.enter(branch, bounds);
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::ids::{LeaseId, RevisionAt};
    use crate::mvcc::index::living_at;

    fn name(number: u16) -> Bytes {
        Bytes::copy_from_slice(&number.to_be_bytes())
    }

    proptest! {
        /// Each step creates or deletes a run of keys, or removes the deleted ones among them.
        #[test]
        fn walks_and_counts_agree_with_a_plain_map(
            steps in prop::collection::vec((0..3_u8, 0..300_u16, 1..80_u16), 1..40),
            reads in prop::collection::vec((0..400_u16, 0..400_u16, 0..40_i64), 20),
        ) {
            let (mut tree, mut map) = (Tree::default(), BTreeMap::<Bytes, Versions>::new());
            let mut now = 0;
            let mut compacted = 0;
            for (kind, first, count) in steps {
                now += 1;
                compacted = if kind == 2 { now } else { compacted };
                for key in (first..first + count).map(name) {
                    let versions = map.entry(key.clone()).or_default();
                    let lives = versions.last().is_some_and(|last| !last.is_tombstone());
                    let at = RevisionAt { main: Revision(now), sub: 0 };
                    let value = Bytes::new();
                    let create = at.main;
                    let lease = LeaseId::NONE;
                    let record = Record { key: key.clone(), value: value.into(), create, at, version: (!lives).into(), lease };
                    match (kind, lives) {
                        (0, false) | (1, true) => versions.push(Arc::new(record)),
                        (2, false) => versions.clear(),
                        _ => {}
                    }
                    tree.change(&key, |stored| stored.clone_from(versions));
                }
                map.retain(|_, versions| !versions.is_empty());
                tree.assert_invariants();
                prop_assert!(tree.iter().map(|key| (&key.name, &key.versions)).eq(&map));
            }
            for (start, end, age) in reads {
                let range = KeyRange::new(name(start), name(end));
                let at = Revision(compacted.max(now - age));
                let lives = |versions| living_at(versions, at).is_some();
                let expected = map.iter().filter(|(key, versions)| range.contains(key) && lives(versions));
                let found = tree.walk(&range, None, at).keys().filter(|key| lives(&key.versions));
                prop_assert!(found.map(|key| &key.name).eq(expected.clone().map(|(key, _)| key)));
                let counts = tree.walk(&range, None, at).counting().map(|found| match found {
                    Found::Key(key) => u64::from(lives(&key.versions)),
                    Found::Count(count) => count,
                });
                prop_assert_eq!(counts.sum::<u64>(), expected.count() as u64);
            }
        }
    }
}
