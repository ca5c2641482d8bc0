//! The log as Raft reads it: all entries after the checkpoint, in memory.

use std::collections::VecDeque;

use raft::eraftpb::{ConfState, Entry as RaftEntry, HardState as RaftHardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};

use super::convert::{from_log_entry, to_conf_state};
use crate::effect::HardState;
use crate::entry::LogEntry;
use crate::membership::Membership;

pub(super) struct Log {
    pub(super) hard_state: RaftHardState,
    conf_state: ConfState,
    pub(super) membership: Membership,
    /// Index and term of the entry before the first one in `entries`.
    before: (u64, u64),
    pub(super) entries: VecDeque<RaftEntry>,
}

impl Log {
    pub(super) fn new(
        hard_state: HardState,
        membership: Membership,
        index: u64,
        term: u64,
        entries: Vec<LogEntry>,
    ) -> Log {
        let hs = RaftHardState {
            term: hard_state.term,
            vote: hard_state.vote,
            // Raft panics if the log starts after the commit index.
            commit: hard_state.commit.max(index),
            ..RaftHardState::default()
        };
        let cs = to_conf_state(&membership);
        Log {
            hard_state: hs,
            conf_state: cs,
            membership,
            before: (index, term),
            entries: entries.into_iter().map(from_log_entry).collect(),
        }
    }

    fn last(&self) -> u64 {
        self.before.0 + self.entries.len() as u64
    }

    pub(super) fn append(&mut self, entries: Vec<RaftEntry>) {
        let Some(first) = entries.first().map(|entry| entry.index) else { return };
        assert!(self.before.0 < first && first <= self.last() + 1, "the log has no gap and no second past");
        self.entries.truncate((first - self.before.0 - 1) as usize);
        self.entries.extend(entries);
    }

    /// Removes the entries up to `needed`. Also removes further entries up to `durable`, which the checkpoint contains, until at most
    /// `bytes_max` of them remain.
    pub(super) fn cut(&mut self, durable: u64, needed: u64, bytes_max: usize) {
        if durable <= self.before.0 {
            return;
        }
        assert!(durable <= self.last(), "a checkpoint is never ahead of the log");
        let in_checkpoint = (durable - self.before.0) as usize;
        let mut cut = needed.saturating_sub(self.before.0) as usize;
        let mut bytes = 0;
        for at in (cut..in_checkpoint).rev() {
            bytes += self.entries[at].data.len();
            if bytes > bytes_max {
                cut = at + 1;
                break;
            }
        }
        if cut == 0 {
            return;
        }
        self.before = (self.before.0 + cut as u64, self.entries[cut - 1].term);
        self.entries.drain(..cut);
        if self.entries.capacity() > 1024 && self.entries.len() < self.entries.capacity() / 4 {
            self.entries.shrink_to(self.entries.len() * 2);
        }
    }

    /// Starts a new log after a snapshot.
    pub(super) fn restore(&mut self, index: u64, term: u64, state: ConfState) {
        self.before = (index, term);
        self.entries.clear();
        self.set_conf_state(state);
    }

    pub(super) fn set_conf_state(&mut self, state: ConfState) {
        self.membership = Membership {
            voters: sorted(&state.voters),
            learners: sorted(&state.learners),
            voters_outgoing: sorted(&state.voters_outgoing),
            learners_next: sorted(&state.learners_next),
            auto_leave: state.auto_leave,
        };
        self.conf_state = state;
    }
}

/// Raft returns IDs in an arbitrary order.
fn sorted(ids: &[u64]) -> Vec<u64> {
    let mut ids = ids.to_vec();
    ids.sort_unstable();
    ids
}

impl Storage for Log {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState { hard_state: self.hard_state.clone(), conf_state: self.conf_state.clone() })
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> raft::Result<Vec<RaftEntry>> {
        if low <= self.before.0 {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        assert!(high <= self.last() + 1, "Raft asks only for entries that it was given");
        let from = (low - self.before.0 - 1) as usize;
        let to = (high - self.before.0 - 1) as usize;
        let max_size = max_size.into();
        // For each message to a follower that is behind, Raft asks for the whole rest of the log. Only the entries that may fit are copied.
        let mut entries = Vec::new();
        let mut data_bytes = 0;
        for entry in self.entries.range(from..to) {
            entries.push(entry.clone());
            data_bytes += entry.data.len() as u64;
            if max_size.is_some_and(|max| data_bytes > max) {
                break;
            }
        }
        raft::util::limit_size(&mut entries, max_size);
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index == self.before.0 {
            return Ok(self.before.1);
        }
        if index < self.before.0 {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        match self.entries.get((index - self.before.0 - 1) as usize) {
            Some(entry) => Ok(entry.term),
            None => Err(raft::Error::Store(StorageError::Unavailable)),
        }
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.before.0 + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last())
    }

    /// Tells Raft only the index at which a snapshot would start. The snapshot that is sent is the checkpoint at the time of sending.
    fn snapshot(&self, _request_index: u64, _to: u64) -> raft::Result<Snapshot> {
        let mut snapshot = Snapshot::default();
        let metadata = snapshot.mut_metadata();
        (metadata.index, metadata.term) = self.before;
        metadata.set_conf_state(self.conf_state.clone());
        if self.before.0 == 0 {
            return Err(raft::Error::Store(StorageError::SnapshotTemporarilyUnavailable));
        }
        Ok(snapshot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limited_read_does_not_copy_the_rest_of_the_log() {
        let entry = |index| LogEntry { term: 1, index, data: vec![0; 100].into(), ..LogEntry::default() };
        let log =
            Log::new(HardState::default(), Membership::default(), 0, 0, (1..=1000).map(entry).collect());
        for (max_size, count) in [(Some(0), 1), (Some(300), 2), (Some(350), 3), (None, 1000)] {
            let entries = log.entries(1, 1001, max_size, GetEntriesContext::empty(false)).unwrap();
            assert_eq!(entries.len(), count);
            assert!(entries.capacity() <= 10 * count);
        }
    }
}
