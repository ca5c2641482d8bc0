//! Collects the status of a member from its parts.

use tenure_state::ids::Nanos;

use crate::effect::Status;
use crate::{Replica, formats};

impl Replica {
    pub(crate) fn status(&mut self, now: Nanos) -> Status {
        let meta = self.state.meta();
        let clock = self.lease_clock();
        Status {
            member: self.config.member,
            leader: self.role.leader,
            is_leader: self.role.is_leader,
            is_learner: self.role.is_learner,
            term: self.role.term,
            committed: self.consensus.committed(),
            applied: meta.applied,
            revision: meta.revision,
            compacted: meta.compacted,
            clock,
            clock_lag: self.lease_steps.lost().total(),
            alarms: self.state.alarms_shown(),
            auth: meta.auth,
            is_corrupt: self.state.is_corrupt(),
            is_out_of_space: self.state.is_out_of_space(),
            memory_limit: self.space_limit.memory_limit(&self.state),
            short_of_memory: self.space_limit.short_member(&self.state),
            resident_bytes: self.state.resident_bytes(),
            agreed: self.divergence.agreed(),
            stats: self.state.stats(),
            counters: self.counters.with_reads(self.reads.counts()),
            watch: self.hub.stats(),
            proposals_pending: self.proposals.len() as u64,
            peers: self.consensus.progress(),
            entry_formats: self.formats.of_members(&self.state),
            entry_format: formats::in_use(&self.state),
            history_id: meta.history_id,
            are_formats_held: self.formats.is_held(&self.state),
            disk_waiting: self.stalls.disk_waiting(now),
            is_disk_hung: self.stalls.is_disk_hung(now),
            stalled: self.stalls.is_stalled(),
            overdue_oldest: self
                .state
                .lease_due(clock)
                .map_or(Nanos::ZERO, |deadline| clock.saturating_sub(deadline)),
        }
    }
}
