//! The keys of one lease. Many leases have none, and nearly all others have one.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::ops::Bound;

use bytes::Bytes;

/// The keys of a lease. They are not stored in the lease itself, which would make leases without keys larger.
#[derive(Default)]
pub(super) struct Keys(Option<Box<Stored>>);

enum Stored {
    One(Bytes),
    /// At least two.
    Many(BTreeSet<Bytes>),
}

impl Keys {
    pub fn len(&self) -> usize {
        match self.0.as_deref() {
            None => 0,
            Some(Stored::One(_)) => 1,
            Some(Stored::Many(many)) => many.len(),
        }
    }

    /// Does nothing if the key is already in the set.
    pub fn insert(&mut self, key: Bytes) {
        match self.0.as_deref_mut() {
            None => self.0 = Some(Box::new(Stored::One(key))),
            Some(Stored::One(one)) if *one == key => {}
            Some(stored @ Stored::One(_)) => {
                let many = BTreeSet::from([key]);
                if let Stored::One(one) = core::mem::replace(stored, Stored::Many(many)) {
                    self.insert(one);
                }
            }
            Some(Stored::Many(many)) => {
                many.insert(key);
            }
        }
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        match self.0.as_deref() {
            None => false,
            Some(Stored::One(one)) => one == key,
            Some(Stored::Many(many)) => many.contains(key),
        }
    }

    /// The first key that is `start` or after it.
    pub fn first_from(&self, start: &[u8]) -> Option<&Bytes> {
        match self.0.as_deref()? {
            Stored::One(one) => (one.as_ref() >= start).then_some(one),
            Stored::Many(many) => many.range::<[u8], _>((Bound::Included(start), Bound::Unbounded)).next(),
        }
    }

    /// In ascending order.
    pub fn iter(&self) -> impl Iterator<Item = &Bytes> {
        let (one, many) = match self.0.as_deref() {
            None => (None, None),
            Some(Stored::One(one)) => (Some(one), None),
            Some(Stored::Many(many)) => (None, Some(many)),
        };
        one.into_iter().chain(many.into_iter().flatten())
    }

    /// Returns whether the key was in the set.
    pub fn remove(&mut self, key: &Bytes) -> bool {
        match self.0.as_deref_mut() {
            None => false,
            Some(Stored::One(one)) => {
                let is_it = one == key;
                if is_it {
                    self.0 = None;
                }
                is_it
            }
            Some(Stored::Many(many)) => {
                let removed = many.remove(key);
                if many.len() == 1 {
                    self.0 = many.pop_first().map(|one| Box::new(Stored::One(one)));
                }
                removed
            }
        }
    }

    /// In ascending order.
    pub fn to_vec(&self) -> Vec<Bytes> {
        self.iter().cloned().collect()
    }

    /// The first `limit` after `last` (`None`: from the start) in ascending order.
    pub fn behind(&self, last: Option<&Bytes>, limit: usize) -> Vec<Bytes> {
        match (self.0.as_deref(), last) {
            (Some(Stored::Many(many)), Some(last)) => many
                .range::<Bytes, _>((Bound::Excluded(last), Bound::Unbounded))
                .take(limit)
                .cloned()
                .collect(),
            _ => self.iter().filter(|key| Some(*key) > last).take(limit).cloned().collect(),
        }
    }

    /// In ascending order.
    pub fn into_vec(self) -> Vec<Bytes> {
        match self.0.map(|stored| *stored) {
            None => Vec::new(),
            Some(Stored::One(one)) => Vec::from([one]),
            Some(Stored::Many(many)) => many.into_iter().collect(),
        }
    }
}
