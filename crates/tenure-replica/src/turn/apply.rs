//! Applies committed entries, and tells clients, watchers, the checkpoint and the other parts.

use std::sync::atomic::Ordering;

use tenure_state::Denial;
use tenure_state::applied::{Applied, Reply};
use tenure_state::ids::Nanos;
use tenure_state::ids::Revision;
use tenure_state::refusal::Refusal;

use crate::effect::{Answer, Checkpoint, Effect, Failure, Halt};
use crate::entry::Reconfig;
use crate::ids::ProposalId;
use crate::membership::others;
use crate::message::Message;
use crate::writes::cache_waits::{Awaited, Response};
use crate::writes::commit::{Kind, Outcome, Running};
use crate::writes::lookahead::Lookahead;
use crate::writes::proposals::Pending;
use crate::{Replica, watch};

/// What was true right after an entry. The state may be further by now.
struct After {
    revision: Revision,
    denial: Option<Denial>,
    awaited: Awaited,
}

impl Replica {
    /// Applies as many entries as a turn may.
    pub(crate) fn apply(&mut self, now: Nanos) {
        if !self.commits.has_work() || self.hub.is_publishing() || self.state.is_fetching() {
            return;
        }
        // Renewals of this turn. The next denials are those of entries.
        self.report_denial();
        let applied_before = self.state.applied();
        let mut done = Vec::new();
        let mut outcome = Outcome::default();
        self.applying.store(applied_before + 1, Ordering::Relaxed);
        self.commits.apply(&mut self.state, |state, running, applied| {
            self.divergence.applied(state);
            self.cache_waits.applied(&applied.changes);
            let is_awaited = !applied.awaited.is_empty() && self.proposals.is_own(running.origin);
            let awaited = if is_awaited {
                self.cache_waits.awaited(applied.awaited, state)
            } else {
                Awaited::default()
            };
            done.push((
                running,
                applied,
                After { revision: state.revision(), denial: state.take_denial(), awaited },
            ));
            self.applying.store(state.applied() + 1, Ordering::Relaxed);
        });
        self.applying.store(0, Ordering::Relaxed);
        self.with_divergence(now, |divergence, view, requests| divergence.send_taken(view, requests));
        for (running, mut applied, after) in done {
            let op = self.counters.applied(&running, &applied, self.role.is_leader);
            self.counters.count_lateness(&applied.ended, self.state.clock(), self.lease_steps.lost());
            self.applied_ops.extend(op);
            self.lease_changes.applied(&self.state, &applied);
            self.reads.revision_times.applied(running.index, after.revision, self.dates.unix_ms(now));
            self.replies.applied(&applied);
            outcome.term = Some(running.term);
            outcome.has_jump |= matches!(running.kind, Kind::Jump { .. });
            outcome.take_from(&mut applied);
            if !applied.ended.is_empty() {
                self.effects.push(Effect::LeasesEnded(std::mem::take(&mut applied.ended)));
            }
            self.entry_applied(now, running, applied, after);
        }
        self.lease_changes.applying(&self.state);
        self.reads.note(&self.state, &outcome.changes);
        let mut outputs = watch::Outputs::new();
        if self.tell_auth() {
            self.hub.permissions_changed(&self.state, &mut outputs);
        }
        self.hub.publish(&self.state, outcome.events, &mut outputs);
        self.tell_watchers(outputs);
        if let Some(term) = outcome.term {
            self.consensus.applied(self.state.applied());
            if self.role.leader == 0 {
                // This member may be the only voter now.
                self.consensus.campaign_if_alone();
            }
            let departed = self.state.take_departed();
            self.keep_values(departed);
            self.values.sent(&self.state);
            self.effects.push(Effect::Checkpoint(Checkpoint {
                meta: self.checkpoint_meta(applied_before),
                term,
                membership: self.consensus.membership().clone(),
                changes: outcome.changes,
            }));
        }
        // After the rows that must be in it.
        if self.scrubs.take_flush() || outcome.has_jump {
            self.effects.push(Effect::FlushCheckpoint);
        }
    }

    /// Whether the last turn may have answered renewals that are not applied yet.
    pub fn has_looked_ahead(&self) -> bool {
        self.lookahead.is_some()
    }

    /// Whether committed steps wait behind long entries, or for the disk of this leader.
    pub(crate) fn renews_ahead(&self, now: Nanos) -> bool {
        self.is_behind() || self.stalls.is_outrun(now)
    }

    /// Answers renewals whose step is committed, but cannot be applied yet.
    pub(crate) fn renew_ahead(&mut self, now: Nanos) {
        self.lookahead.take_if(|lookahead| lookahead.is_outdated(&self.state));
        if !self.renews_ahead(now) || self.renewals.waiting_since().is_none() {
            return;
        }
        let start = || Lookahead::new(&self.state, self.consensus.committed());
        let mut answers = Vec::new();
        for (batches, renewed) in
            self.lookahead.get_or_insert_with(start).advance(&self.state, &self.consensus)
        {
            self.renewals.answer_ahead(&batches, &renewed, |ticket, answer| answers.push((ticket, answer)));
        }
        for (ticket, answer) in answers {
            self.answer(ticket, Ok(answer));
        }
    }

    /// Sends the confirmations of caches to the other members, and the responses that waited for caches to their clients.
    pub(crate) fn end_cache_waits(&mut self, now: Nanos) {
        let confirmed = self.cache_waits.take_unsent();
        if !confirmed.is_empty() {
            for other in others(&self.state, self.config.member).collect::<Vec<_>>() {
                self.send(other, Message::Confirmed(confirmed.clone()));
            }
        }
        for (Response { ticket, revision, answer }, wait) in self.cache_waits.turn(&self.state, now) {
            self.effects.push(Effect::CachesAwaited(wait));
            self.answer_at(revision, ticket, answer);
        }
    }

    /// Updates the parts that an entry concerns, and answers the client that waits for it.
    fn entry_applied(&mut self, now: Nanos, running: Running, applied: Applied, after: After) {
        let After { revision, denial, awaited } = after;
        let pending = self.proposals.applied(running.origin);
        match (running.kind, &applied.reply) {
            (Kind::LeaseStep { may_expire }, Ok(Reply::LeaseStep(reply))) => {
                self.lease_steps.applied(now, running.term, self.role.term, may_expire, reply.more);
                self.renewals.applied(&running.batches, now);
                let mut answers = Vec::new();
                self.renewals.answer(&running.batches, &reply.renewed, |ticket, answer| {
                    answers.push((ticket, answer))
                });
                for (ticket, answer) in answers {
                    self.answer_at(running.before, ticket, Ok(answer));
                }
            }
            (Kind::TakeOver, Ok(_)) => {
                self.lease_steps.taken_over(running.term, self.role.term, self.state.clock(), now);
                // Requests that waited for an active leader can continue.
                self.turn_again = true;
            }
            (Kind::Jump { unix_ms }, _) if revision > running.before => {
                self.revision_jumped(running.before, revision, unix_ms);
            }
            (Kind::Compact, Ok(_)) => self.scrubs.compacted(),
            (Kind::Scrub, Ok(Reply::Scrub { more })) => self.scrubs.applied(*more, running.index),
            (Kind::Alarm, _) => self.alarm_applied(),
            (Kind::Nothing, _) if running.origin != ProposalId::default() => {
                for (ticket, answer) in self.membership_acks.sealed(running.index) {
                    self.answer(ticket, Ok(answer));
                }
            }
            (Kind::Member { change, .. }, Ok(_)) => self.members_changed(change),
            (_, Err(Refusal::NoSpace)) => {
                if let Some(cost) = running.cost {
                    self.quota_refused(now, cost);
                }
            }
            _ => {}
        }
        let Some(Pending { ticket: Some(ticket), physical, since, timeout, .. }) = pending else { return };
        self.effects.extend(denial.map(|denial| Effect::Denied(denial, Some(ticket))));
        let waits_for_alarm = self.alarms.is_quota_proposed() && applied.reply == Err(Refusal::NoSpace);
        let repeated = running.write_id.filter(|_| applied.reply == Err(Refusal::Repeated));
        let reply = repeated.and_then(|id| self.replies.first(id)).unwrap_or(applied.reply);
        if waits_for_alarm {
            self.alarms.wait(ticket);
        } else if physical && reply.is_ok() {
            self.scrubs.wait(ticket, reply);
        } else {
            let answer = reply.map(Answer::Applied).map_err(Failure::from);
            if !awaited.is_empty() {
                return self.cache_waits.add(Response { ticket, revision, answer }, awaited, now);
            }
            if !matches!(running.kind, Kind::Member { change: Some(_), .. }) {
                return self.answer_at(revision, ticket, answer);
            }
            let state = &self.state;
            let member = self.config.member;
            let until = since + self.stalls.timeouts(self.bugs).write(timeout);
            if let Some(answer) =
                self.membership_acks.wait(running.index, ticket, until, answer, state, member)
            {
                self.answer(ticket, answer);
            }
        }
    }

    fn quota_refused(&mut self, now: Nanos, cost: u64) {
        self.alarms.refused(cost, now);
        if self.role.is_leader {
            let alarm = self.alarms.quota(&self.state, self.config.member, now);
            self.turn_again |= alarm.is_some();
            self.propose_own(now, alarm);
        }
    }

    /// Reports what was denied last, unless it was reported before.
    pub(crate) fn report_denial(&mut self) {
        self.effects.extend(self.state.take_denial().map(|denial| Effect::Denied(denial, None)));
    }

    /// Tells the server and the watchers of leases if users or roles have changed. Returns whether they have.
    pub(crate) fn tell_auth(&mut self) -> bool {
        let settings = self.state.auth().settings();
        let has_changed = self.auth.replace(settings) != Some(settings);
        if has_changed {
            self.effects.push(Effect::Auth(settings));
            for (ticket, why) in self.lease_changes.permissions_changed(&self.state) {
                self.answer(ticket, Err(why.into()));
            }
        }
        has_changed
    }

    fn members_changed(&mut self, change: Option<Reconfig>) {
        if let Some(change) = change {
            self.consensus.apply_change(change);
            self.membership_acks.changed();
            self.turn_again = true;
        }
        self.tell_members();
        if change == Some(Reconfig::Remove(self.config.member)) {
            self.halt(Halt::Removed);
        }
    }

    /// An alarm was applied, or its proposal is lost.
    pub(crate) fn alarm_applied(&mut self) {
        // The disk may have reported something else since the proposal.
        self.turn_again = true;
        for ticket in self.alarms.applied() {
            self.answer(ticket, Err(Refusal::NoSpace.into()));
        }
    }
}
