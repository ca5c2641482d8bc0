//! Proposes the waiting writes and renewals to Raft. A follower forwards them to the leader instead.

use bytes::Bytes;
use tenure_state::bugs::Bug;
use tenure_state::command::{Command, LEASES_FORMAT, Stamp, TIMELINE_FORMAT};
use tenure_state::ids::{MemberId, Nanos};

use crate::effect::Failure;
use crate::entry::{self, FromLeader, Reconfig};
use crate::ids::ProposalId;
use crate::leases::lease_steps::LeaseEntry;
use crate::leases::renewal_delay::Delay;
use crate::message::{Message, Why};
use crate::writes::proposals::Taken;
use crate::{Replica, cluster::membership_checks, space::scrubs as old_versions, writes::forwarding};

impl Replica {
    /// Proposes lease entries first, then the replica's own commands, then the writes of clients.
    pub(crate) fn propose(&mut self, now: Nanos) {
        if !self.role.is_leader {
            return self.forward(now);
        }
        if self.consensus.transferring().is_some() || self.stalls.is_draining() {
            return self.lease_steps.hold();
        }
        self.report_leadership(now);
        self.propose_lease_entries(now);
        let Some(clock) = self.lease_steps.clock().filter(|_| !self.stalls.is_leaving()) else { return };
        if self.scrubs.needs_entry() && !self.reads.pins(self.state.compacted(), now) {
            let accepted = self.propose_command(now, Command::Scrub { limit: old_versions::ENTRY_LIMIT });
            self.scrubs.proposed(accepted);
        }
        if self.membership_acks.needs_seal() && self.propose_command(now, Command::Nothing) {
            self.membership_acks.seal_proposed();
        }
        self.switch_format(now);
        if self.proposals.has_outgoing() {
            self.propose_writes(now, Stamp { term: self.role.term, clock });
        }
    }

    /// Logs who leads, and for how long there was no quorum. It precedes the lease entries, so the timeline has an outage before the expiries
    /// that follow from it.
    pub(super) fn report_leadership(&mut self, now: Nanos) {
        if self.consensus.is_sole_voter() && !self.stalls.is_stalled() {
            self.outages.quorum_seen(now, true);
        }
        if let Some(report) = self.outages.report
            && self.formats.in_log(&self.state, self.role.term) >= TIMELINE_FORMAT
            && self.propose_command(now, Command::Leadership(report))
        {
            self.outages.report = None;
        }
    }

    /// Logs that entries of a newer format follow, as soon as all members can apply them, and none holds the formats.
    fn switch_format(&mut self, now: Nanos) {
        let term = self.role.term;
        if (!self.formats.is_held(&self.state) || self.bugs.has(Bug::HoldIgnored))
            && let Some(format) = self.formats.next(&self.state, term)
            && !self.consensus.is_change_pending()
        {
            self.propose_format(now, format);
        } else if self.formats.needs_history_id(&self.state, term) {
            self.propose_format(now, self.state.format());
        }
    }

    /// The values that only the leader knows.
    fn leader_values(&self, now: Nanos, stamp: Option<Stamp>) -> FromLeader {
        let is_dated = self.formats.in_log(&self.state, self.role.term) >= LEASES_FORMAT;
        let unix_ms = if is_dated { self.dates.unix_ms(now) } else { 0 };
        FromLeader { stamp, quota_bytes: self.space_limit.entry_quota(&self.state), unix_ms }
    }

    /// Hands the leadership over. Logs the lease clock first: time since the last stamp is lost in a transfer, and would be lost again and
    /// again if transfers are frequent.
    pub(crate) fn hand_over(&mut self, now: Nanos, to: MemberId) {
        self.lease_steps.stamp_now();
        self.propose_lease_entries(now);
        self.consensus.transfer(to);
    }

    /// Proposes the waiting renewals before a handover. A probe is proposed even if there are none.
    pub(super) fn propose_last_step(&mut self, now: Nanos, is_probe: bool) {
        self.renewals.limit(Delay::NONE);
        let mut entries = self.regular_step(now);
        if entries.is_empty() && (is_probe || self.needs_extra_step(now)) {
            entries = self.lease_steps.propose_extra(self.role.term, &mut self.renewals);
        }
        self.propose_step(now, entries);
        self.turn_again = true;
    }

    fn propose_lease_entries(&mut self, now: Nanos) {
        let mut entries = self.regular_step(now);
        if entries.is_empty() && self.needs_extra_step(now) {
            entries = self.lease_steps.propose_extra(self.role.term, &mut self.renewals);
        }
        self.propose_step(now, entries);
    }

    fn regular_step(&mut self, now: Nanos) -> Vec<LeaseEntry> {
        if self.reads.wants_step(self.lease_steps.expiring_proposed()) {
            self.lease_steps.want_another();
        }
        self.lease_steps.propose(
            now,
            self.role.term,
            self.config.grace,
            self.consensus.is_sole_voter(),
            &mut self.state,
            &mut self.renewals,
        )
    }

    /// Whether renewals wait that should not wait for the step in flight.
    fn needs_extra_step(&self, now: Nanos) -> bool {
        let Some(due) = self.renewals.propose_at() else { return false };
        // On slow disks, renewals share an fsync without a delay.
        self.lease_steps.is_overdue(now)
            || (due <= now
                && self.renews_ahead(now)
                && self.lease_steps.are_committed(self.consensus.committed()))
    }

    fn propose_step(&mut self, now: Nanos, entries: Vec<LeaseEntry>) {
        if !entries.is_empty() {
            let leader = self.leader_values(now, None);
            let jump = self.jump_before_take_over(now);
            let data = entries.iter().map(|LeaseEntry { stamp, command, batches }| {
                let leader = FromLeader { stamp: Some(*stamp), ..leader };
                self.proposals.anonymous(leader, command.clone(), batches.clone())
            });
            let accepted = self.consensus.propose(jump.into_iter().chain(data).collect());
            self.answer_early(&entries);
            self.lease_steps.logged(self.consensus.last().1);
            self.lease_steps.proposed(now, entries, accepted, &mut self.renewals);
        }
    }

    /// Proposes a command of the replica's own. Returns whether Raft accepted it.
    pub(super) fn propose_command(&mut self, now: Nanos, command: Command) -> bool {
        let quota_bytes = self.space_limit.entry_quota(&self.state);
        let leader = FromLeader { quota_bytes, unix_ms: self.dates.unix_ms(now), ..FromLeader::default() };
        self.consensus.propose(vec![self.proposals.anonymous(leader, command, Vec::new())])
    }

    fn propose_writes(&mut self, now: Nanos, stamp: Stamp) {
        let leader = self.leader_values(now, Some(stamp));
        let format = self.formats.in_log(&self.state, self.role.term);
        let room = self.proposals.room(self.consensus.uncommitted_bytes());
        let change = !self.consensus.is_change_pending() && !self.membership_acks.needs_seal();
        let Taken { own, foreign, change, mut refused } = self.proposals.take(leader, room, change, format);
        let data: Vec<_> =
            own.iter().map(|(_, data)| data).chain(foreign.iter().map(|(_, data)| data)).cloned().collect();
        if !data.is_empty() && !self.consensus.propose(data) {
            self.proposals.put_back(own);
            refused.extend(foreign.into_iter().map(|(id, _)| (id, Why::NotLeader)));
        }
        if let Some((id, data)) = change
            && let Err(why) = self.propose_change(now, &data)
        {
            let is_temporary = matches!(why, Why::NotLeader | Why::ChangePending);
            if is_temporary && id.member == self.config.member {
                self.proposals.put_back_change(id.number, data);
            } else {
                refused.push((id, why));
            }
        }
        self.refuse(refused);
    }

    fn propose_change(&mut self, now: Nanos, data: &Bytes) -> Result<(), Why> {
        let change = entry::change_of(data).expect("it was taken for one");
        if let Some(why) = self.objection(now, change) {
            if why == Why::Unhealthy && self.liveness.is_leader_new(now) {
                // Followers rarely talk to each other, so it may not have heard from a healthy member yet.
                return Err(Why::ChangePending);
            }
            if let Reconfig::AddVoter(member) = change
                && self.state.members().any(|known| known.id == member)
            {
                self.counters.promotion_refused(why.into());
            }
            return Err(why);
        }
        if change == Reconfig::Remove(self.config.member)
            && let Some(successor) = self.liveness.successor(now, &self.consensus, |_| true)
        {
            // The successor can continue at once. This member could only exit, and leave the cluster without a leader.
            self.hand_over(now, successor.member);
            return Err(Why::NotLeader);
        }
        if self.consensus.propose_change(data.clone()) { Ok(()) } else { Err(Why::NotLeader) }
    }

    /// Why a membership change is not safe now.
    fn objection(&self, now: Nanos, change: Reconfig) -> Option<Why> {
        if membership_checks::is_behind(now, change, &self.consensus, &self.liveness) {
            return Some(Why::LearnerNotReady);
        }
        let strict = self.config.strict_reconfig;
        strict
            .then(|| membership_checks::strict_objection(now, change, &self.state, &self.liveness))
            .flatten()
    }

    fn forward(&mut self, now: Nanos) {
        let foreign = self.proposals.take_foreign();
        self.refuse(foreign.into_iter().map(|(id, _)| (id, Why::NotLeader)).collect());
        if self.role.leader == 0 {
            return;
        }
        if self.is_leaderless(now) {
            // While the leader is silent, writes stay here, where they can fail safely. Once sent, their outcome would be unknown.
            return self.forwarding.postpone(now);
        }
        let messages = self.forwarding.messages(now, &mut self.renewals, &mut self.proposals);
        for message in messages {
            self.send(MemberId(self.role.leader), message);
        }
    }

    /// Notifies the senders of these writes that this member does not propose them.
    pub(crate) fn refuse(&mut self, refused: Vec<(ProposalId, Why)>) {
        for forwarding::Refused { member, life, numbers, why } in forwarding::group(refused) {
            if member == self.config.member {
                self.refused(numbers, why);
            } else {
                self.send(member, Message::NotProposed { life, numbers, why });
            }
        }
    }

    /// A leader refused writes of this member.
    pub(crate) fn refused(&mut self, numbers: Vec<u64>, why: Why) {
        let mut tickets = Vec::new();
        self.proposals.refused(numbers, |ticket| tickets.push(ticket));
        self.fail(tickets, Failure::from(why));
    }
}
