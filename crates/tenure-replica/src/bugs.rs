//! Deliberate bugs for the simulator that need more than a condition. [`tenure_state::bugs`] lists all of them, and says how to find the
//! others.
//!
//! Without the feature `planted-bugs`, the compiler removes all of this.

use tenure_state::State;
use tenure_state::applied::{Meta, Renewed};
use tenure_state::bugs::{Bug, Bugs};
use tenure_state::command::Command;
use tenure_state::ids::Nanos;

use crate::Replica;
use crate::disk::wal::{self, Damage, Header, Scanned};
use crate::effect::Append;
use crate::leases::lease_clock::LeaseClock;
use crate::leases::lease_steps::LeaseEntry;

impl Replica {
    /// Plants a bug.
    #[cfg(feature = "planted-bugs")]
    pub fn set_bugs(&mut self, bugs: Bugs) {
        self.bugs = bugs;
        self.state.set_bugs(bugs);
        self.lease_steps.set_bugs(bugs);
        self.hub.set_bugs(bugs);
        self.reads.set_bugs(bugs);
        self.lease_changes.set_bugs(bugs);
        self.cache_waits.set_bugs(bugs);
    }

    pub(crate) fn replace_state(&mut self, state: State) {
        self.state = state;
        #[cfg(feature = "planted-bugs")]
        self.state.set_bugs(self.bugs);
    }

    pub(crate) fn persist_early(&mut self, append: &Append) {
        if self.bugs.has(Bug::AnswerBeforeFsync) {
            self.consensus.appended(append.batch);
        }
    }

    pub(crate) fn forget_commit(&mut self) {
        if self.bugs.has(Bug::CommitForgotten) {
            self.consensus.unwritten = false;
        }
    }

    pub(crate) fn checkpoint_meta(&self, applied_before: u64) -> Meta {
        let mut meta = self.state.meta();
        if self.bugs.has(Bug::CheckpointApart) {
            meta.applied = applied_before;
        }
        meta
    }

    pub(crate) fn answer_early(&mut self, entries: &[LeaseEntry]) {
        if !self.bugs.has(Bug::AnswerRenewalEarly) {
            return;
        }
        let mut answers = Vec::new();
        for entry in entries {
            let Command::LeaseStep(step) = &entry.command else { continue };
            let remaining = |id| self.state.lease(id).map(|row| row.terms.ttl);
            let renewed: Vec<Renewed> = step
                .renew
                .iter()
                .map(|id| Renewed { id: *id, remaining: remaining(*id), is_whole: true })
                .collect();
            self.renewals.answer(&entry.batches, &renewed, |ticket, answer| answers.push((ticket, answer)));
        }
        for (ticket, answer) in answers {
            self.answer(ticket, Ok(answer));
        }
    }

    /// `leads`: whether this member leads from now on.
    pub(crate) fn answer_as_deposed(&mut self, leads: bool) {
        if self.bugs.has(Bug::RenewalByDeposed) && !leads {
            self.answer_from_table();
        }
    }

    pub(crate) fn answer_as_follower(&mut self) {
        if self.bugs.has(Bug::RenewalByFollower) && !self.role.is_leader {
            self.answer_from_table();
        }
    }

    fn answer_from_table(&mut self) {
        let mut answers = Vec::new();
        for (batch, mut ids) in self.renewals.unanswered() {
            ids.sort_unstable();
            ids.dedup();
            let remaining = |id| self.state.lease(id).map(|row| row.terms.ttl);
            let renewed: Vec<Renewed> =
                ids.into_iter().map(|id| Renewed { id, remaining: remaining(id), is_whole: true }).collect();
            self.renewals.answer(&[batch], &renewed, |ticket, answer| answers.push((ticket, answer)));
        }
        for (ticket, answer) in answers {
            self.answer(ticket, Ok(answer));
        }
    }

    pub(crate) fn activate_early(&mut self, now: Nanos) {
        if self.bugs.has(Bug::ActiveBeforeTakeOver) && self.role.is_leader {
            self.lease_steps.activate(LeaseClock::resume(self.state.clock(), now));
        }
    }
}

/// Cuts off damage in the last segment as if it were a torn write.
pub(crate) fn cut_damage(
    bugs: Bugs,
    scanned: Result<Scanned, Damage>,
    header: &Header,
    bytes: &[u8],
    data_from: u64,
) -> Result<Scanned, Damage> {
    match scanned {
        Err(damage) if bugs.has(Bug::CutSyncedTail) => {
            let mut cut = bytes[..damage.offset as usize].to_vec();
            cut.resize(bytes.len(), 0);
            wal::scan_last(header, &cut, data_from)
        }
        scanned => scanned,
    }
}
