//! Tracks the revision up to which the checkpoint is durable, because only values on disk may be evicted from memory. Also measures how
//! long the current entry has waited for evicted values, to detect a hung disk.

use std::collections::VecDeque;

use tenure_state::State;
use tenure_state::ids::{Nanos, Revision};

pub(crate) struct Values {
    /// The checkpoint has all values up to this revision.
    pub(crate) durable: Revision,
    /// Applied indexes that are not durable, with their revisions. The limit on changes that wait for the checkpoint bounds them.
    pending: VecDeque<(u64, Revision)>,
    /// Since when the current entry has waited for values.
    pub(crate) fetching_since: Option<Nanos>,
    /// It has waited for so long that the disk counts as hung.
    pub(crate) is_stuck: bool,
}

impl Values {
    /// For a state that was loaded from the checkpoint.
    pub(crate) fn new(state: &State) -> Values {
        Values { durable: state.revision(), pending: VecDeque::new(), fetching_since: None, is_stuck: false }
    }

    /// The changes up to this state were sent to the checkpoint.
    pub(crate) fn sent(&mut self, state: &State) {
        if state.resident_bytes() > 0
            && self.pending.back().is_none_or(|(_, revision)| *revision < state.revision())
        {
            self.pending.push_back((state.applied(), state.revision()));
        }
    }

    pub(crate) fn checkpointed(&mut self, applied: u64) {
        let count = self.pending.partition_point(|(index, _)| *index <= applied);
        self.durable = self.pending.drain(..count).next_back().map_or(self.durable, |(_, revision)| revision);
    }

    pub(crate) fn fetching_for(&self, now: Nanos) -> Nanos {
        self.fetching_since.map_or(Nanos::ZERO, |since| now.saturating_sub(since))
    }
}
