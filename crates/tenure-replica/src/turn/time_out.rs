//! Answers requests that waited too long: because nothing is committed, there is no leader, or the outcome is unknown.

use tenure_state::ids::{MemberId, Nanos};

use crate::cluster::disk_lag::STUCK_ELECTIONS;
use crate::cluster::stalls::{Stall, StalledStep};
use crate::effect::Failure;
use crate::ids::Ticket;
use crate::{Lag, Replica};

impl Replica {
    /// Comes after apply, so that requests that this turn completed are answered. Does nothing right after a pause of the process, in which
    /// nothing could be answered.
    pub(crate) fn time_out(&mut self, now: Nanos) {
        if now < self.pauses.held_until() {
            return;
        }
        // An entry that takes long to apply is no stall, unless it waits for the disk. But renewals that cannot be committed must move to
        // another member.
        if self.is_behind() && self.values.fetching_for(now).saturating_mul(4) < self.config.election_timeout
        {
            if self.is_leaderless(now) {
                let mut renewals = Vec::new();
                self.renewals.expire(Nanos::MAX, |ticket| renewals.push(ticket));
                self.fail(renewals, Failure::NoLeader);
            }
            return;
        }
        if self.kept_until().is_some() {
            let mut unknown = Vec::new();
            self.proposals.give_up_kept(now, |ticket| unknown.push(ticket));
            self.fail(unknown, Failure::LeaderChanged);
        }
        self.check_stall(now);
        self.check_lag(now);
        if self.is_leaderless(now) {
            return self.fail_without_leader();
        }
        let timeouts = self.stalls.timeouts(self.bugs);
        let since = now.saturating_sub(timeouts.request);
        let failure = if self.role.leader == 0 { Failure::NoLeader } else { Failure::TimedOut };
        if self.alarms.is_quota_overdue(since) {
            // The requests that wait for the alarm were refused in any case. The next one that is refused raises it again.
            self.alarm_applied();
        }
        let mut writes = Vec::new();
        let mut renewals = Vec::new();
        self.proposals.expire(now, timeouts, |ticket| writes.push(ticket));
        writes.extend(self.membership_acks.expire(now));
        let overdue = if self.is_left_out(now) { Nanos::MAX } else { now.saturating_sub(timeouts.renewal) };
        self.renewals.expire(overdue, |ticket| renewals.push(ticket));
        self.with_reads(|reads, _, out| reads.expire(since, failure, out));
        self.fail(writes, Failure::TimedOut);
        self.fail(renewals, failure);
    }

    /// Whether the others hold an election while this member's disk hangs, as after its handover. It can then answer no renewal, and on
    /// slow disks their clients have no time to lose.
    fn is_left_out(&self, now: Nanos) -> bool {
        !self.consensus.is_vote_durable()
            && self.stalls.disk_waiting(now) >= self.config.election_timeout.saturating_mul(2)
    }

    /// When the next write fails that an earlier leader got. None does while an entry of that leader may still be applied.
    pub(crate) fn kept_until(&self) -> Option<Nanos> {
        self.proposals.kept_until().filter(|_| self.role.leader != 0 && self.consensus.applied_in_term())
    }

    /// When this member counts as stalled if nothing more happens.
    pub(crate) fn stalls_at(&self) -> Option<Nanos> {
        let waiting = [
            self.proposals.waiting_since(),
            self.renewals.waiting_since(),
            self.lease_steps.in_flight_since(),
        ];
        let bytes = self.proposals.waiting_bytes().max(self.consensus.uncommitted_bytes());
        self.stalls.stalls_at(waiting.into_iter().flatten().min(), bytes)
    }

    /// A member that is stuck fails the requests that are safe to retry. Writes that it has forwarded wait for their outcome.
    fn check_lag(&mut self, now: Nanos) {
        let missed_election =
            self.role.leader != 0 && !self.role.is_leader && !self.consensus.is_vote_durable();
        let before = self.lag();
        self.disk_lag.measure(
            now,
            self.consensus.committed(),
            missed_election,
            self.stalls.disk_waiting(now),
        );
        self.values.is_stuck =
            self.values.fetching_for(now) >= self.config.election_timeout.saturating_mul(STUCK_ELECTIONS);
        self.catch_up.measure(now, self.role, self.consensus.last());
        if self.lag() < Lag::Stuck {
            return;
        }
        let mut tickets = Vec::new();
        if before < Lag::Stuck {
            self.proposals.give_up_logins(|ticket| tickets.push(ticket));
        }
        self.renewals.expire(Nanos::MAX, |ticket| tickets.push(ticket));
        self.fail(tickets, Failure::Stuck);
        self.with_reads(|reads, _, out| reads.expire(Nanos::MAX, Failure::Stuck, out));
    }

    /// A leader that cannot commit entries hands the leadership over, or steps down, if another one may do better.
    fn check_stall(&mut self, now: Nanos) {
        let (_, last) = self.consensus.last();
        let applied = self.state.applied();
        self.stalls.applied(applied, self.consensus.committed(), self.role.is_leader.then_some(last), now);
        // A disk that is always slow gets more time. But the whole cluster would wait for a leader's disk, although others are faster.
        let is_stalled = self.stalls_at().is_some_and(|at| at <= now)
            || (self.role.is_leader && self.disk_lag.is_only_slow_disk());
        let stall = is_stalled.then(|| {
            // Responses to heartbeats do not wait for the disk.
            let waits_for_disks = if self.role.is_leader {
                self.liveness.reaches_quorum(now, &self.consensus)
            } else {
                last > applied || self.role.leader == 0
            };
            if waits_for_disks { Stall::Disks } else { Stall::Links }
        });
        // A follower whose disk is idle cannot tell slow disks from a broken link to the leader.
        let is_sure = self.role.is_leader || self.stalls.disk_waiting(now) > Nanos::ZERO;
        self.stalls.set_stall(stall, is_sure && !self.disk_lag.is_slower_than_others());
        if !self.role.is_leader || self.consensus.is_sole_voter() {
            return self.stalls.cannot_step_down();
        }
        let (reachable, all) = self.liveness.reachable_voters(now, &self.consensus);
        match self.stalls.leader_step(now, reachable == all, self.consensus.committed() == last) {
            None => {}
            Some(StalledStep::RenewLast) => self.propose_last_step(now, false),
            Some(StalledStep::Probe) => self.propose_last_step(now, true),
            Some(StalledStep::HandOver) => {
                tracing::warn!(
                    "this leader cannot commit entries: its disk or the other members do not respond"
                );
                if stall == Some(Stall::Links) {
                    self.give_up_unknown();
                }
                if let Some(successor) = self.liveness.successor(now, &self.consensus, |_| true) {
                    self.consensus.transfer(successor.member);
                }
            }
            Some(StalledStep::StepDown) => self.consensus.step_down(),
        }
    }

    /// No leader was heard for an election timeout. Fails the waiting requests, so that clients can try another member.
    fn fail_without_leader(&mut self) {
        let mut unsent = Vec::new();
        let mut unknown = Vec::new();
        self.proposals.give_up_outgoing(|ticket| unsent.push(ticket));
        // These were sent to the last leader.
        self.proposals.keep_none();
        self.proposals.give_up_unknown(|ticket| unknown.push(ticket));
        // These wait for an entry that only a leader proposes.
        unknown.extend(self.membership_acks.give_up());
        unknown.extend(self.scrubs.give_up());
        self.renewals.expire(Nanos::MAX, |ticket| unsent.push(ticket));
        self.with_reads(|reads, _, out| reads.expire(Nanos::MAX, Failure::NoLeader, out));
        self.fail(unsent, Failure::NoLeader);
        self.fail(unknown, Failure::LeaderChanged);
    }

    /// This member has cast a vote, made it durable, or learned the result. On slow disks, a handover takes longer than an election
    /// timeout. Requests that have waited so far keep waiting, because no other member would answer them sooner.
    pub(crate) fn election_advanced(&mut self, now: Nanos) {
        if !self.is_leaderless(now) {
            self.liveness.leader_heard(now);
            self.stalls.advanced(now);
        }
    }

    /// The leader or the term changed. An old leader that still responds has probably handed the leadership over. It returns the writes
    /// that it did not propose, and the new leader commits the others. So the writes that it got wait for their outcome.
    pub(crate) fn leader_changed(&mut self, now: Nanos, old: MemberId) {
        self.liveness.leader_changed(now);
        if self.role.is_leader {
            self.outages.leads(now);
        }
        if self.role.leader != 0 {
            self.election_advanced(now);
        }
        if old == self.config.member {
            if self.liveness.reaches_quorum(now, &self.consensus) {
                self.proposals.keep_proposed(now);
            }
        } else if self.liveness.is_reachable(now, old) {
            self.proposals.keep_forwarded(now + self.config.election_timeout);
        }
        self.give_up_unkept();
    }

    /// Answers writes that were sent to a leader, or proposed by this one, and whose outcome is unknown.
    pub(crate) fn give_up_unknown(&mut self) {
        self.proposals.keep_none();
        self.give_up_unkept();
        let unsealed = self.membership_acks.give_up();
        self.fail(unsealed, Failure::LeaderChanged);
    }

    fn give_up_unkept(&mut self) {
        self.alarms.given_up();
        let mut unknown = Vec::new();
        self.proposals.give_up_unknown(|ticket| unknown.push(ticket));
        self.fail(unknown, Failure::LeaderChanged);
    }

    /// Answers writes or renewals with a failure, and counts them.
    pub(crate) fn fail(&mut self, tickets: impl IntoIterator<Item = Ticket>, failure: Failure) {
        for ticket in tickets {
            self.counters.proposals_failed += 1;
            self.answer(ticket, Err(failure));
        }
    }
}
