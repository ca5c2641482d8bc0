//! How long the main loop may sleep between two turns.

use tenure_state::ids::Nanos;

use crate::Replica;
use crate::leases::renewal_delay::DOZE_MAX;

/// Proposals that Raft dropped are tried again after this.
const PROPOSE_AGAIN: Nanos = Nanos::from_millis(10);

/// A sleep from which renewals need not wake the loop, because they could not be proposed much earlier anyway.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Doze {
    pub until: Nanos,
    /// The most that it delays a renewal. A renewal whose [`crate::input::Pace::doze_max`] is less must wake the loop.
    pub delay: Nanos,
}

impl Replica {
    /// When to run the next turn if no input arrives: at once while there is work left.
    pub fn next_deadline(&self, now: Nanos) -> Nanos {
        let work = (self.commits.has_work() && !self.state.is_fetching())
            || self.reads.has_work()
            || self.hub_work
            || self.lease_changes.has_work()
            || self.lease_work;
        if work || self.turn_again || self.consensus.has_ready() {
            return now;
        }
        let old_versions = self.scrubs.needs_entry() && self.lease_steps.is_active();
        if old_versions && !self.reads.pins(self.state.compacted(), now) {
            return now;
        }
        // Raft dropped a proposal, or a long read still needs old versions.
        let has_to_propose =
            self.role.is_leader && (self.proposals.has_outgoing() || self.membership_acks.needs_seal());
        let again = (old_versions || has_to_propose).then(|| now + PROPOSE_AGAIN);

        let requests =
            [self.proposals.waiting_since(), self.renewals.waiting_since(), self.reads.waiting_since()];
        let tick = if self.consensus.is_sole_voter() && self.role.is_leader {
            now + self.config.election_timeout
        } else if requests.iter().any(Option::is_some) {
            // They fail at the first turn after the leader has become silent.
            self.liveness.leader_silent_at().clamp(self.next_tick, self.after_quiet_ticks())
        } else {
            self.after_quiet_ticks()
        };
        let timeouts = self.stalls.timeouts(self.bugs);
        let [_, renewals, reads] = requests;
        let time_out = [
            self.proposals.next_timeout(now, timeouts),
            renewals.map(|since| since + timeouts.renewal),
            reads.map(|since| since + timeouts.request),
            self.stalls_at().filter(|_| !self.stalls.is_stalled()),
            self.kept_until(),
        ];
        let time_out = time_out.into_iter().flatten().map(|at| at.max(self.pauses.held_until()));
        [
            Some(tick),
            again,
            self.lease_steps.next_deadline(now, &self.state, &self.renewals),
            self.pauses.next_deadline(now),
            self.hub.next_deadline(),
            self.cache_waits.next_deadline(),
            self.lease_changes.next_late().and_then(|at| self.lease_steps.when(now, at)),
            self.early_election.next_deadline(),
            self.transfer.next_deadline(),
            self.stalls.next_deadline(),
            self.next_message_to_leader(),
        ]
        .into_iter()
        .flatten()
        .chain(time_out)
        .min()
        .expect("the tick is always there")
    }

    /// `None` if each renewal needs a turn at once.
    pub fn doze(&self, now: Nanos) -> Option<Doze> {
        let due = if self.role.is_leader { self.renewals.propose_at() } else { self.renewals.send_at() };
        let until = due.filter(|due| *due > now)?.min(now + DOZE_MAX);
        Some(Doze { until, delay: until - now })
    }

    /// When a follower has something to send to its leader.
    fn next_message_to_leader(&self) -> Option<Nanos> {
        if self.role.leader == 0 || self.role.is_leader {
            return None;
        }
        let writes = self.proposals.has_outgoing().then(|| self.forwarding.retry_at());
        let reads = self.reads.ask_again_at(self.config.election_timeout);
        let times = [writes, self.renewals.send_at(), self.renewals.send_again_at(), reads];
        times.into_iter().flatten().min()
    }
}
