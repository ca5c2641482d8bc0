//! Finds the last change of a key, so that the replica can tell why a key is gone.

use crate::State;
use crate::record::Event;

impl State {
    /// The last put or deletion of a key. `None` if the key never existed, or its deletion is compacted.
    pub fn last_change(&self, key: &[u8]) -> Option<Event> {
        let versions = self.mvcc.index.versions(key)?;
        let last = versions.iter().rfind(|record| record.at.main <= self.revision())?;
        let is_compacted = last.is_tombstone() && last.at.main < self.compacted();
        (!is_compacted).then(|| self.event_of(last))
    }
}
