//! The phases of a *turn*, which is one pass of the main loop. [`Replica::step`](crate::Replica::step) calls them in order.
//!
//! The parts of a replica do not know each other. These phases pass data between many of them, so they are methods of `Replica`. Everything
//! else belongs in a part.

mod apply;
mod history;
mod jump;
mod memory;
mod propose;
mod receive;
pub(crate) mod sleep;
mod status;
mod tick;
mod time_out;
mod upgrade;

use tenure_state::ids::Nanos;

use crate::{Input, PREPARE_MAX, Replica};

impl Replica {
    /// Notices a pause of the process first, because it decides how far the lease clock advances.
    pub(crate) fn begin_turn(&mut self, now: Nanos) {
        let is_late = self.pauses.is_late(now, |last_turn| self.next_deadline(last_turn));
        self.pauses.turn_begins(now, is_late);
        self.lease_steps.turn_begins(now, self.pauses.held_until(), &self.state);
        self.turn_again = false;
        self.applied_ops.clear();
    }

    pub(crate) fn take_inputs(&mut self, now: Nanos, inputs: impl Iterator<Item = Input>) {
        self.tick_quietly(now);
        // Most inputs have an answer.
        self.effects.reserve(inputs.size_hint().0);
        for input in inputs {
            self.receive(now, input);
        }
        // After the inputs, so that a heartbeat that has arrived prevents an election.
        self.tick(now);
        self.check_leadership(now);
        // All of the above can change the role.
        self.notice_role(now);
    }

    pub(crate) fn make_proposals(&mut self, now: Nanos) {
        debug_assert_eq!(self.role, self.consensus.role(), "the role decides where proposals go");
        self.update_disk_alarm(now);
        self.end_quota_alarm(now);
        self.compare_states(now);
        // Before `propose`: if leases are due, a read waits for the next lease step, which this turn then proposes.
        self.ask_reads(now);
        self.propose(now);
        self.finish_upgrade(now);
    }

    pub(crate) fn apply_committed(&mut self, now: Nanos) {
        self.apply(now);
        // These three read the state that the entries have left.
        self.check_histories(now);
        self.renew_ahead(now);
        self.end_cache_waits(now);
        // An entry can promote or remove this member.
        self.notice_role(now);
    }

    pub(crate) fn serve_clients(&mut self, now: Nanos) {
        debug_assert_eq!(self.role, self.consensus.role(), "the role decides which requests fail");
        self.serve_reads(now);
        self.time_out(now);
        self.serve_watches(now);
        self.serve_lease_changes(now);
        self.lease_work = self.state.prepare_leases(PREPARE_MAX);
    }
}
