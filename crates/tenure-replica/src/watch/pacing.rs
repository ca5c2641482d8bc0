//! Pauses paced watchers between their batches; see [`WatchInput::Pace`](crate::input::WatchInput::Pace).

use super::{Hub, SyncState, WatcherKey};
use crate::ids::StreamId;

impl Hub {
    /// Call it for a synced watcher that has got events.
    pub(super) fn pause(&mut self, key: WatcherKey) {
        self.leave_synced(key);
        self.count_unsynced(key);
        let watcher = &mut self.watchers[key];
        watcher.sync_state = SyncState::Paused;
        self.paused.insert((watcher.stream, key));
    }

    pub(super) fn resume_paused(&mut self, stream: StreamId) {
        let of_stream = (stream, 0)..=(stream, WatcherKey::MAX);
        for (_, key) in Vec::from_iter(self.paused.extract_if(of_stream, |_| true)) {
            let watcher = &mut self.watchers[key];
            watcher.sync_state = SyncState::Behind;
            if watcher.next > self.revision {
                self.count_resynced(key);
                self.join_synced(key);
            } else {
                self.behind.insert((watcher.next, key));
            }
        }
    }
}
