//! Passes each input, and each message of another member, to the part that handles it.

use std::sync::Arc;

use tenure_state::command::Write;
use tenure_state::ids::{MemberId, Nanos};
use tenure_state::refusal::Refusal;
use tenure_state::{FINGERPRINT_FORM, State};

use crate::cluster::log_loss::LogLoss;
use crate::effect::{Answer, Effect, Failure, Halt};
use crate::ids::{ProposalId, Ticket};
use crate::input::{ClientTimeout, Consistency, Read, Snapshot};
use crate::leases::renewal_delay::{self, Delay};
use crate::membership::others;
use crate::message::{Message, Raft, RaftKind, Why};
use crate::read::Asked;
use crate::space::values::Values;
use crate::writes::proposals::Submitted;
use crate::{Input, Lag, Replica, watch, writes::forwarding};

impl Replica {
    pub(crate) fn receive(&mut self, now: Nanos, input: Input) {
        match input {
            Input::Of { user, request } => self.receive_from(now, Some(user), *request),
            input => self.receive_from(now, None, input),
        }
    }

    fn receive_from(&mut self, now: Nanos, user: Option<Arc<str>>, input: Input) {
        let (timeout, input) = match input {
            Input::Within { timeout, write } => (timeout, *write),
            input => (ClientTimeout::Unknown, input),
        };
        match input {
            Input::Of { .. } | Input::Within { .. } => unreachable!("a request has one user and one timeout"),
            Input::Write { ticket, write } => {
                self.write(now, ticket, Submitted { write, user, id: None }, timeout)
            }
            Input::WriteOnce { ticket, id, write } => {
                self.write(now, ticket, Submitted { write: *write, user, id: Some(id) }, timeout);
            }
            Input::Renew { ticket, ids, pace, only_exceptions } => {
                // Renewals have no log entry of their own that could be refused.
                if let Err(refusal) = self.state.may_renew(user.as_deref(), &ids) {
                    return self.answer(ticket, Err(refusal.into()));
                }
                let delay = Delay::of(pace, &ids, &self.delay_view(now));
                self.renewals.add(ticket, ids, delay, only_exceptions, now);
                self.answer_as_follower();
            }
            Input::Confirm { ticket, renewal_id, revision } => {
                self.cache_waits.confirm(&self.state, renewal_id, revision, now);
                self.answer(ticket, Ok(Answer::Confirmed));
            }
            Input::Read { ticket, read, consistency } => {
                self.read(now, ticket, Asked { user, read }, consistency)
            }
            Input::NextPage { ticket } => {
                if let Err(failure) = self.reads.next_page(ticket) {
                    self.answer(ticket, Err(failure));
                }
            }
            Input::Forget { ticket } => {
                if !self.lease_changes.forget(ticket) {
                    self.reads.forget(ticket);
                }
            }
            Input::Watch { stream, request } => {
                let mut outputs = watch::Outputs::new();
                self.hub.request(&self.state, now, stream, user, request, &mut outputs);
                self.tell_watchers(outputs);
            }
            Input::Appended { batch } => {
                self.stalls.appended(batch, now);
                self.disk_lag.appended(batch);
                let is_voting = self.consensus.is_voting();
                self.consensus.appended(batch);
                if is_voting && self.consensus.is_vote_durable() {
                    self.election_advanced(now);
                }
            }
            Input::Checkpointed { applied } => self.checkpointed(applied),
            Input::DiskSpace { full } => self.alarms.disk_said(full),
            Input::ValuesFetched { fetcher, records } => self.values_fetched(fetcher, records),
            Input::MemoryUsed { bytes } => self.memory_measured(bytes),
            Input::Peer { message: Message::Raft(raft), .. } if self.has_no_room_for(&raft) => {
                self.catch_up.heard((raft.term, raft.commit))
            }
            Input::Peer { from, message } => self.message(now, from, message),
            Input::PeerConnected { member, entry_format, holds_formats } => {
                self.formats.announce(member, entry_format, holds_formats);
                self.connected(member);
            }
            Input::FinishUpgrade { ticket } => self.finishing.push(ticket),
            Input::PeerLost { member, refused } => self.disconnected(now, member, refused),
            Input::SnapshotSent { to, ok } => self.consensus.snapshot_sent(to, ok),
            Input::Snapshot(snapshot) => self.install(*snapshot, |state| state),
            Input::MoveLeader { ticket, to } => {
                let consensus = &self.consensus;
                let liveness = &self.liveness;
                match self.transfer.request(now, ticket, to, self.role, consensus, liveness) {
                    Some(answer) => self.answer(ticket, answer),
                    None => self.begin_transfer(now),
                }
            }
            Input::CheckpointBehind { behind } => {
                self.slow_checkpoints.set_behind(behind);
                let others: Vec<MemberId> = others(&self.state, self.config.member).collect();
                for other in others {
                    self.send(other, Message::Behind { behind });
                }
                self.check_slow_checkpoints();
            }
            Input::CheckpointFull { full } => self.slow_checkpoints.set_full(full),
            Input::Date { unix_ms } => self.dates.told(now, unix_ms),
        }
    }

    /// Whether to treat a message as lost. The leader sends its entries again, because this member still answers heartbeats.
    fn has_no_room_for(&self, raft: &Raft) -> bool {
        raft.kind() == RaftKind::Append
            && !raft.entries.is_empty()
            && (self.slow_checkpoints.is_full() || self.space_limit.stays_behind(&self.state))
    }

    fn write(&mut self, now: Nanos, ticket: Ticket, submitted: Submitted, timeout: ClientTimeout) {
        if self.lag() == Lag::Stuck && timeout != ClientTimeout::Left {
            return self.fail([ticket], Failure::Stuck);
        }
        if let Some(failure) = self.format_refusal(submitted.format(), now) {
            return self.fail([ticket], submitted.id.map_or(failure, |_| Refusal::WriteIdOutdated.into()));
        }
        if self.cache_waits.is_full() && !self.state.prefixes_named(&submitted.write).is_empty() {
            return self.fail([ticket], Failure::TooManyRequests);
        }
        if let Err(key_count_max) =
            self.space_limit.admit_deletions(&self.state, &submitted.write, self.consensus.last().1)
        {
            return self.fail([ticket], Failure::DeletesTooMuch { key_count_max });
        }
        let kept_bytes = match self.space_limit.admit_kept_values(&self.state, &submitted.write) {
            Ok(bytes) => bytes,
            Err(bytes_max) => return self.fail([ticket], Failure::KeepsTooMuch { bytes_max }),
        };
        if matches!(submitted.write, Write::Renew(_)) {
            // Its response may have to follow those of earlier renewals on its stream.
            self.renewals.limit(Delay::NONE);
        }
        if let Err(failure) = self.proposals.add(Some(ticket), submitted, kept_bytes, now, timeout) {
            self.fail([ticket], failure);
        }
    }

    fn delay_view(&self, now: Nanos) -> renewal_delay::View<'_> {
        renewal_delay::View {
            now,
            last_turn: self.pauses.turn_before(),
            last_step: self.renewals.last_step(),
            election_timeout: self.config.election_timeout,
            lease_clock: self.lease_clock(),
            state: &self.state,
            bugs: self.bugs,
        }
    }

    fn read(&mut self, now: Nanos, ticket: Ticket, asked: Asked, consistency: Consistency) {
        let clock = self.lease_clock();
        let Asked { user, read } = asked;
        match (read, consistency) {
            (Read::Status, _) => {
                let status = Box::new(self.status(now));
                self.answer(ticket, Ok(Answer::Status(status)));
            }
            // A hash describes this member, and not the cluster.
            (read, Consistency::Serializable)
                if !self.has_data() && !matches!(read, Read::Barrier | Read::HashKv { .. }) =>
            {
                self.answer(ticket, Err(Failure::NoLeader));
            }
            (Read::LeaseChanges { cursor, ids, key_prefix }, _) => {
                match self.state.may_connect(user.as_deref()) {
                    Ok(()) => self.lease_changes.ask(now, ticket, user, cursor, ids, key_prefix.as_deref()),
                    Err(refusal) => self.answer(ticket, Err(refusal.into())),
                }
            }
            (Read::LatenessChanges { after, key_prefixes }, _) => {
                match self.state.may_connect(user.as_deref()) {
                    Ok(()) => self.lease_changes.ask_lateness(now, ticket, user, after, key_prefixes),
                    Err(refusal) => self.answer(ticket, Err(refusal.into())),
                }
            }
            (read, Consistency::Linearizable) => self.reads.add(ticket, Asked { user, read }, now, clock),
            (read, Consistency::Serializable) => self.with_reads(|reads, state, out| {
                reads.add_serializable(state, ticket, Asked { user, read }, now, clock, out);
            }),
        }
    }

    fn checkpointed(&mut self, applied: u64) {
        // This can report a commit from before a snapshot in the turn that installs the snapshot, when the log does not start after it yet.
        if applied >= self.checkpointed {
            self.checkpointed = applied;
            self.values.checkpointed(applied);
            self.space_limit.checkpointed(applied);
            self.cut_log(applied);
        }
        for (ticket, reply) in self.scrubs.checkpointed(self.checkpointed) {
            self.answer(ticket, reply.map(Answer::Applied).map_err(Failure::from));
        }
    }

    fn connected(&mut self, member: MemberId) {
        // It is turned away, and must learn that it was removed, not that a forced recovery has changed the history.
        if self.state.was_removed(member) {
            return;
        }
        self.divergence.connected(member);
        self.send_end_of_log(member);
        if self.log_loss.has_lost(member) {
            self.notify_log_loss(member);
        }
        self.space_limit.connected(member);
        self.announce_capacity(member);
    }

    fn disconnected(&mut self, now: Nanos, member: MemberId, refused: bool) {
        self.consensus.unreachable(member);
        self.formats.lost(member);
        self.space_limit.lost(member);
        self.liveness.disconnected(member);
        if member.0 != self.role.leader {
            return;
        }
        // What was sent to the leader may have arrived or not.
        self.give_up_unknown();
        self.renewals.requeue_all();
        self.reads.restart();
        if refused && !self.role.is_learner {
            // Nothing listens at the leader's address, so its process is gone. Raft must forget it, or it would ignore the others'
            // requests for votes.
            self.consensus.forget_leader();
            self.early_election.schedule(now, self.role.term);
        }
    }

    fn message(&mut self, now: Nanos, from: MemberId, message: Message) {
        if !self.accepts(from, &message) {
            return;
        }
        if matches!(message, Message::Log { .. }) {
            // The first message on a new connection. If the checkpoint is behind, the next one says so.
            self.slow_checkpoints.heard(from, false);
            self.check_slow_checkpoints();
        } else if self.log_loss.has_lost(from) {
            // The last notice may not have arrived.
            return self.notify_log_loss(from);
        }
        self.liveness.heard(now, from);
        match message {
            Message::Raft(raft) => self.raft_message(now, from, raft),
            Message::Forward { entries } => {
                let accepted = forwarding::accept(from, entries);
                if self.role.is_leader {
                    self.proposals.add_foreign(accepted);
                } else {
                    self.refuse(accepted.into_iter().map(|(id, _)| (id, Why::NotLeader)).collect());
                }
            }
            Message::NotProposed { life, numbers, why } if life == self.config.life => match why {
                Why::NotLeader | Why::ChangePending => {
                    self.proposals.returned(numbers);
                    self.forwarding.postpone(now);
                }
                Why::TooMany | Why::Unhealthy | Why::NotEnoughStarted | Why::LearnerNotReady => {
                    self.refused(numbers, why);
                }
            },
            Message::Renew { life, number, ids, wait } if self.role.is_leader => {
                let batch = ProposalId { member: from, life, number };
                self.renewals.add_foreign(batch, ids, Delay::forwarded(wait, now));
            }
            Message::ReadIndex { life, context } if self.role.is_leader => {
                let clock = self.lease_clock();
                self.reads.add_foreign(from, life, context, now, clock);
            }
            Message::ReadIndexAnswer { life, context, index, clock } if life == self.config.life => {
                self.reads.told(context, index, clock);
            }
            // The message is for an earlier process of this member, or this member no longer leads. The sender retries.
            Message::NotProposed { .. }
            | Message::Renew { .. }
            | Message::ReadIndex { .. }
            | Message::ReadIndexAnswer { .. } => {}
            Message::Log { term, index, .. } => {
                self.formation.heard(from, index);
                self.catch_up.heard((term, index));
                self.log_loss.heard(from, index, &self.state, &self.consensus);
                if self.log_loss.has_lost(from) {
                    self.notify_log_loss(from);
                }
            }
            Message::LostLog { term, index } => match LogLoss::check_own(term, index, &self.consensus) {
                Ok(()) => self.send_end_of_log(from),
                Err(halt) => self.halt(halt),
            },
            Message::Confirmed(confirmed) => {
                confirmed.into_iter().for_each(|(id, revision)| self.cache_waits.heard(id, revision, now));
            }
            Message::Memory { bytes } => self.space_limit.announce(from, bytes),
            Message::Behind { behind } => {
                self.slow_checkpoints.heard(from, behind);
                self.check_slow_checkpoints();
            }
            Message::Compare { index } => {
                self.with_divergence(now, |divergence, view, requests| {
                    divergence.compare_at(view, index, requests);
                });
            }
            Message::Fingerprint { index, form, fingerprint } if form == FINGERPRINT_FORM => {
                self.with_divergence(now, |divergence, view, requests| {
                    divergence.heard(view, from, index, fingerprint, requests);
                });
            }
            // From another version, which computes fingerprints differently.
            Message::Fingerprint { .. } => {}
        }
    }

    fn raft_message(&mut self, now: Nanos, from: MemberId, raft: Raft) {
        let is_from_leader = matches!(raft.kind(), RaftKind::Append | RaftKind::Heartbeat);
        if is_from_leader && raft.term >= self.role.term {
            self.liveness.leader_heard(now);
            if !self.stalls.is_disk_hung(now) {
                self.outages.quorum_seen(now, false);
            }
            self.early_election.cancel();
            self.reads.revision_times.leader_heard(now, raft.commit, self.stalls.disk_waiting(now));
        }
        match raft.kind() {
            RaftKind::VoteResponse => self.outages.vote_heard(now, &raft),
            RaftKind::HeartbeatResponse
                if self.role.is_leader
                    && !self.stalls.commits_nothing()
                    && self.liveness.reaches_quorum(now, &self.consensus) =>
            {
                self.outages.quorum_seen(now, true)
            }
            _ => {}
        }
        let term = raft.term;
        let index = raft.commit;
        if self.consensus.must_skip(from, &raft) {
            self.consensus.skip(&raft);
            self.catch_up.heard((term, index));
        } else if !self.consensus.receive(from, raft) {
            self.halt(Halt::LostLog { term, index });
        }
    }

    fn notify_log_loss(&mut self, member: MemberId) {
        if let Some(notice) = LogLoss::notice(member, self.role.term, &self.state, &self.consensus) {
            self.send(member, notice);
        }
    }

    /// Replaces the state with that of a snapshot if the snapshot is newer.
    ///
    /// A member without memory for two states calls this between turns, with a state that lacks its data. `complete` runs after the old
    /// state is freed.
    pub fn install(&mut self, snapshot: Snapshot, complete: impl FnOnce(State) -> State) {
        let Snapshot { state, applied_term, membership } = snapshot;
        let applied = state.applied();
        if self.is_of_other_history(&state) {
            return self.effects.push(Effect::DropSnapshot);
        }
        // Revisions never go back, so this member has another history than the others.
        if applied > self.state.applied() && state.revision() < self.state.revision() {
            return self.halt(Halt::Diverged);
        }
        let Some(hard_state) = self.consensus.restore(applied, applied_term, &membership) else {
            self.effects.push(Effect::DropSnapshot);
            return;
        };
        tracing::info!(applied, revision = state.revision().0, "installing a snapshot");
        let departed = std::mem::take(&mut self.state).into_departed();
        self.keep_values(departed);
        self.effects.push(Effect::InstallSnapshot { applied, hard_state });
        self.replace_state(complete(state));
        self.values = Values::new(&self.state);
        self.divergence.replaced();
        self.commits.clear();
        self.lookahead = None;
        self.cache_waits.state_replaced();
        self.checkpointed = applied;
        let mut outputs = watch::Outputs::new();
        self.hub.jumped(&self.state, &mut outputs);
        if self.tell_auth() {
            self.hub.permissions_changed(&self.state, &mut outputs);
        }
        self.tell_watchers(outputs);
        // The snapshot may contain what clients wait for, or not.
        self.give_up_unknown();
        for ticket in self.scrubs.restart(self.state.compacted().0 > 0) {
            self.answer(ticket, Err(Failure::LeaderChanged));
        }
        self.renewals.requeue_all();
        self.reads.state_replaced(&self.state);
        self.lease_changes.restart();
        self.tell_members();
        self.turn_again = true;
    }
}
