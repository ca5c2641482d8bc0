//! A consistent list of leases, or of the keys of a lease, that was read over several turns. Leases have no history, so the read also
//! collects the changes that were applied meanwhile. Merging both gives the list at the time of the last turn.

use std::collections::BTreeMap;

/// A list and its changes. [`Listed::finish`] takes long if the list is long.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed<K, V> {
    pub(crate) found: Vec<(K, V)>,
    /// Elements that changed while the list was read, in the order of the changes. `None` if the element was removed. Limited by the
    /// entries that are applied in these turns.
    pub(crate) changes: Vec<(K, Option<V>)>,
}

impl<K: Ord, V> Listed<K, V> {
    /// The approximate number of elements.
    pub fn len(&self) -> usize {
        self.found.len() + self.changes.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn finish(self) -> BTreeMap<K, V> {
        // If an element was found twice, the last one counts.
        let mut list: BTreeMap<K, V> = self.found.into_iter().collect();
        for (key, value) in self.changes {
            match value {
                Some(value) => list.insert(key, value),
                None => list.remove(&key),
            };
        }
        list
    }
}

impl<K, V> Default for Listed<K, V> {
    fn default() -> Listed<K, V> {
        Listed { found: Vec::new(), changes: Vec::new() }
    }
}

impl<K, V> FromIterator<(K, V)> for Listed<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(found: I) -> Listed<K, V> {
        Listed { found: found.into_iter().collect(), changes: Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_changed_last_counts() {
        let listed = Listed {
            found: vec![("moved", 1), ("gone", 1), ("same", 1), ("moved", 2), ("back", 1)],
            changes: vec![
                ("gone", Some(3)),
                ("gone", None),
                ("back", None),
                ("new", Some(3)),
                ("back", Some(4)),
            ],
        };
        assert!(listed.finish().into_iter().eq([("back", 4), ("moved", 2), ("new", 3), ("same", 1)]));
    }
}
