//! The versions of each key, oldest first.

use alloc::sync::Arc;

use super::tree::{Tree, Versions};
use crate::ids::Revision;
use crate::record::Record;

impl Tree {
    pub(super) fn versions(&self, key: &[u8]) -> Option<&Versions> {
        self.get(key).map(|key| &key.versions)
    }

    /// Adds the version that `make` makes from the previous one. Fails if it cannot follow that one. Returns both.
    pub(super) fn push(
        &mut self,
        key: &[u8],
        make: impl FnOnce(Option<&Record>) -> Record,
    ) -> Result<(Arc<Record>, Option<Arc<Record>>), &'static str> {
        self.change(key, |versions| {
            let before = versions.last().cloned();
            let record = Arc::new(make(before.as_deref()));
            record.follows(before.as_deref())?;
            versions.push(Arc::clone(&record));
            Ok((record, before))
        })
    }

    /// Removes the `count` oldest versions of `key`, and the key itself if none is left.
    pub(super) fn drop_oldest(&mut self, key: &[u8], count: usize, dropped: impl FnMut(Arc<Record>)) {
        self.change(key, |versions| {
            versions.drain(..count).for_each(dropped);
            if versions.spilled() && versions.len() * 2 <= versions.capacity() {
                versions.shrink_to_fit();
            }
        });
    }
}

/// The version at `revision`: the last one up to it, unless that is a tombstone.
pub(super) fn living_at(versions: &Versions, revision: Revision) -> Option<&Arc<Record>> {
    let last = versions.last().expect("versions are never empty");
    let record = if last.at.main <= revision {
        last
    } else {
        let count = versions.partition_point(|record| record.at.main <= revision);
        versions.get(count.checked_sub(1)?)?
    };
    (!record.is_tombstone()).then_some(record)
}
