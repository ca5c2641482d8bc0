//! Applies log entries to the state.
//!
//! The result may depend only on the state and the entry. Otherwise members would diverge.
//!
//! A small entry finishes in one call of `State::apply`. A large one stops when it has used up the work limit of a turn, and is saved as a
//! `Job`. The caller continues it with `State::resume` in later turns.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::applied::{Applied, Change, EndCause, Meta, Progress, Reply, StepReply};
use crate::auth::ROW_BYTES_MAX;
use crate::bugs::Bug;
use crate::caches::PrefixSet;
use crate::command::{
    AuthChange, BOUNDED_FORMAT, Command, Entry, Exit, LeaseStep, LeaseTerms, Put, RESERVED_FORMAT, Renewal,
    Write,
};
use crate::effort::Effort;
use crate::ending::{Due, Ending};
use crate::fetch::Fetch;
use crate::grant::Granting;
use crate::ids::{HistoryId, LeaseId, Nanos};
use crate::permission::Checks;
use crate::record::{Event, Record};
use crate::refusal::Refusal;
use crate::txn::Executing;
use crate::write::{Deleting, Draft};
use crate::{State, Stats};

/// The default limit for the [effort](crate::effort) of an entry in one turn, which takes 1 to 3 ms. A renewal at a follower waits for
/// about five turns.
pub(crate) const SLICE_MAX: usize = 500;

/// Copying, hashing and sorting this many bytes of a role takes one unit of effort.
const AUTH_BYTES_PER_UNIT: u64 = 64;

/// An entry that takes several turns.
pub(crate) struct Job {
    index: u64,
    work: Work,
    draft: Draft,
    before: Before,
}

/// What the state reports until an entry is done.
struct Before {
    stats: Stats,
    meta: Meta,
}

impl Job {
    pub(crate) fn meta_before(&self) -> &Meta {
        &self.before.meta
    }

    pub(crate) fn events(&self) -> &[Event] {
        &self.draft.events
    }

    pub(crate) fn is_changing_leases(&self) -> bool {
        match &self.work {
            Work::Grants(_) => true,
            Work::Trees(ending, _) => ending.is_removing(),
            Work::Authorize { .. }
            | Work::Renew { .. }
            | Work::Recovered(_)
            | Work::Late { .. }
            | Work::Format { .. }
            | Work::Salvage { .. }
            | Work::Put(_)
            | Work::Delete(_)
            | Work::Txn(_)
            | Work::Enqueue { .. } => false,
        }
    }
}

/// What an entry has left to do.
enum Work {
    /// Check the permissions of the user, and then apply the whole entry.
    Authorize {
        checks: Checks,
        entry: Box<Entry>,
        at: Nanos,
    },
    /// Find the leases whose TTL the user may not shorten, and then renew all leases.
    Renew {
        checks: Checks,
        protected: Vec<LeaseId>,
        renewal: Renewal,
        user: Option<Arc<str>>,
        at: Nanos,
    },
    /// Record the late leases that a renewal has recovered, and then reply.
    Recovered(Reply),
    /// After the renewals of a step, record the recovered leases and up to `left` late ones. Then end what is due.
    Late {
        left: u32,
        limit: Option<usize>,
        reply: StepReply,
        clock: Nanos,
    },
    /// Fetch the values that an invalid transaction from an older version compares, and then apply or refuse it.
    Salvage {
        entry: Box<Entry>,
        at: Nanos,
    },
    Grants(Granting),
    Put(Put),
    Delete(Deleting),
    Txn(Box<Executing>),
    /// Execute the transaction, and then grant the markers of its claims.
    Enqueue {
        executing: Box<Executing>,
        user: Option<Arc<str>>,
        at: Nanos,
    },
    Trees(Ending, AfterTrees),
    /// Drop ended leases until they fit the limits of the new format, and then switch to it.
    Format {
        format: u32,
        history_id: Option<HistoryId>,
        at: Nanos,
    },
}

/// The kind of command that is ending trees of leases. It decides how the entry continues afterwards.
enum AfterTrees {
    Revoke,
    RevokeAll { not_found: Vec<LeaseId> },
    DisallowCaches,
    Jump,
    Step { reply: StepReply, clock: Nanos },
}

/// The result of one turn of an entry.
enum WorkResult {
    Done(Reply),
    Unfinished(Box<Work>),
}

impl State {
    /// Applies one entry. Entries come in the order of their indexes, each once.
    pub fn apply(&mut self, entry: &Entry) -> Progress {
        assert!(self.job.is_none(), "an unfinished entry is finished before the next one");
        assert!(entry.index > self.applied, "entries are applied in order, each once");
        let before = Before { stats: self.stats(), meta: self.meta() };
        let mut draft = Draft::new(self.mvcc.revision(), entry.unix_ms, Effort::new(self.slice_max));
        let turn = self.begin(entry, &mut draft);
        self.end_turn(entry.index, turn, draft, before)
    }

    /// Continues an entry after [`Progress::Unfinished`]. No other entry may be applied before it is done. Reads see the state before
    /// it.
    pub fn resume(&mut self) -> Progress {
        let Job { index, work, mut draft, before } = self.job.take().expect("an entry is unfinished");
        if self.bugs.has(Bug::SlicesShow) || self.bugs.has(Bug::DivergenceUnseen) {
            draft.next_revision();
        }
        draft.effort = Effort::new(self.slice_max);
        let turn = self.work_on(work, &mut draft);
        self.end_turn(index, turn, draft, before)
    }

    /// Whether the unfinished entry cannot continue before [`State::fetch`] gets values.
    pub fn is_fetching(&self) -> bool {
        self.job.as_ref().is_some_and(|job| job.draft.fetch.is_waiting())
    }

    /// `Some` while [`State::is_fetching`].
    pub fn fetch(&mut self) -> Option<&mut Fetch> {
        self.job.as_mut().map(|job| &mut job.draft.fetch).filter(|fetch| fetch.is_waiting())
    }

    /// Applies an entry with all its turns, for tools and tests. A member must not, because renewals would wait.
    pub fn apply_whole(&mut self, entry: &Entry) -> Applied {
        self.apply_reading(entry, &|_| panic!("a state without a budget evicts nothing"))
    }

    /// Like [`State::apply_whole`], for a state with evicted values. `read` returns a record with its value.
    pub fn apply_reading(&mut self, entry: &Entry, read: &dyn Fn(&Arc<Record>) -> Arc<Record>) -> Applied {
        let mut progress = self.apply(entry);
        loop {
            if let Progress::Done(applied) = progress {
                return applied;
            }
            if let Some(fetch) = self.fetch() {
                let records = fetch.take_wanted().iter().map(read).collect();
                fetch.supply(records);
            }
            progress = self.resume();
        }
    }

    /// After the last turn, makes all changes visible at once.
    fn end_turn(
        &mut self,
        index: u64,
        turn: Result<WorkResult, Refusal>,
        mut draft: Draft,
        before: Before,
    ) -> Progress {
        let reply = match turn {
            Ok(WorkResult::Unfinished(work)) => {
                self.job = Some(Job { index, work: *work, draft, before });
                return Progress::Unfinished;
            }
            Ok(WorkResult::Done(reply)) => Ok(reply),
            Err(refusal) => {
                assert!(draft.changes.is_empty(), "what is refused has changed nothing");
                Err(refusal)
            }
        };
        self.mvcc.publish(draft.revision());
        self.applied = index;
        self.note_date(draft.unix_ms);
        while self.keep_next(&mut draft) {}
        draft.changes.extend(draft.digest.map(|digest| Change::Receipt(self.receipts.issue(digest))));
        let awaited = self.publish_prefixes(&mut draft);
        // These two refusals can mean that an earlier attempt succeeded, so they wait for strict caches too.
        let is_done = matches!(reply, Ok(_) | Err(Refusal::LeaseNotFound | Refusal::Repeated));
        let awaited = if is_done { awaited } else { PrefixSet::default() };
        let Draft { events, changes, ended, put_bytes, effort, .. } = draft;
        Progress::Done(Applied { reply, events, changes, ended, awaited, put_bytes, effort: effort.spent() })
    }

    fn begin(&mut self, entry: &Entry, draft: &mut Draft) -> Result<WorkResult, Refusal> {
        let at = self.obey_clock(entry)?;
        // Only leaders propose the other commands.
        if let Command::Write(write) = &entry.command
            && let Some(mut checks) = self.checks_for(entry.user.as_deref(), write)?
            && !self.authorize(entry.user.as_deref(), &mut checks, &mut draft.effort)?
        {
            return Ok(WorkResult::Unfinished(Box::new(Work::Authorize {
                checks,
                entry: Box::new(entry.clone()),
                at,
            })));
        }
        self.begin_command(entry, at, draft)
    }

    fn begin_command(&mut self, entry: &Entry, at: Nanos, draft: &mut Draft) -> Result<WorkResult, Refusal> {
        if let Command::Write(write) = &entry.command {
            // This refusal gets no receipt, so that the client can repeat the write after the wait.
            self.check_lock_wait(write, at)?;
            self.note_named(write, draft);
            if let Some(id) = entry.write_id {
                self.receipts.check_new(id)?;
                // A refusal gets a receipt too. Otherwise, a late duplicate could succeed after the client was told of the refusal.
                draft.digest = Some(id.digest);
            }
        }
        self.admit(entry)?;
        if self.format >= RESERVED_FORMAT {
            draft.user.clone_from(&entry.user);
        }
        let reply = match &entry.command {
            Command::Nothing => Reply::Nothing,
            Command::Write(write) => return self.begin_write(write, entry.user.as_ref(), at, draft),
            Command::Invalid(txn) => {
                let Some(write) = self.salvage(txn.as_ref(), &mut draft.fetch)? else {
                    return Ok(WorkResult::Unfinished(Box::new(Work::Salvage {
                        entry: Box::new(entry.clone()),
                        at,
                    })));
                };
                return self.begin(&Entry { command: write.into(), ..entry.clone() }, draft);
            }
            Command::Scrub { limit } => {
                let limit = *limit as usize;
                let by_size = self.format >= BOUNDED_FORMAT;
                draft.effort.spend(limit);
                Reply::Scrub { more: self.mvcc.scrub(limit, by_size, &mut draft.changes) }
            }
            Command::LeaseStep(step) => return self.begin_step(step, at, draft),
            Command::TakeOver { grace } => self.apply_take_over(*grace, draft),
            Command::Leadership(report) => {
                self.record_leadership(*report, draft);
                Reply::Nothing
            }
            Command::Jump { forced } => {
                self.apply_jump(*forced, entry.unix_ms);
                *draft = Draft::new(self.mvcc.revision(), entry.unix_ms, draft.effort);
                if *forced {
                    let caches = self.distrust_caches();
                    let reason = "the cluster continues from one member".into();
                    return self.begin_end(caches, EndCause::Revoked { reason }, AfterTrees::Jump, draft);
                }
                return self.end_markers(draft);
            }
            Command::WaitForHolders => {
                self.begin_lock_wait();
                return self.end_markers(draft);
            }
            &Command::UseFormat { format, history_id } => {
                return self.work_on(Work::Format { format, history_id, at }, draft);
            }
        };
        Ok(WorkResult::Done(reply))
    }

    fn begin_write(
        &mut self,
        write: &Write,
        user: Option<&Arc<str>>,
        at: Nanos,
        draft: &mut Draft,
    ) -> Result<WorkResult, Refusal> {
        let reply = match write {
            Write::Put(put) => match self.try_put(put, draft)? {
                Some(reply) => Reply::Put(reply),
                None => return Ok(WorkResult::Unfinished(Box::new(Work::Put(Put::clone(put))))),
            },
            Write::DeleteRange(delete) => {
                return self.work_on(Work::Delete(Deleting::new(delete.clone())), draft);
            }
            Write::Txn(txn) => {
                return self.work_on(Work::Txn(Box::new(Executing::new((**txn).clone()))), draft);
            }
            Write::Enqueue(txn) => {
                let executing = Box::new(Executing::new((**txn).clone()));
                return self.work_on(Work::Enqueue { executing, user: user.cloned(), at }, draft);
            }
            Write::Compact { revision, physical: _ } => {
                self.mvcc.compact(*revision)?;
                Reply::Compact { revision: self.mvcc.revision() }
            }
            Write::Grant(terms) => self.apply_grant(terms, user.map(|name| &**name), at, draft)?,
            Write::GrantAll(leases) => {
                return self.work_on(Work::Grants(Granting::new(leases.clone(), user.cloned(), at)), draft);
            }
            Write::Renew(renewal) => {
                self.check_secrets(&renewal.ids)?;
                let checks = self.checks_to_shorten(renewal);
                let renewal = (**renewal).clone();
                let user = user.cloned();
                return self.work_on(Work::Renew { checks, protected: Vec::new(), renewal, user, at }, draft);
            }
            Write::Revoke { id } => return self.begin_revoke(*id, draft),
            Write::RevokeAll { ids, reason } => {
                return self.begin_revoke_all(
                    ids,
                    EndCause::Revoked { reason: reason.as_str().into() },
                    draft,
                );
            }
            Write::Release { ids, reason, renewal_ids } => {
                return self.begin_revoke_all(ids, self.cause_of_release(ids, reason, renewal_ids), draft);
            }
            Write::Exit(exit) => return self.begin_exit(exit, draft),
            Write::Break(claim) => self.apply_break(claim, user.map(|name| &**name), draft)?,
            Write::AllowCaches { prefix, is_allowed: true } => {
                self.allow_caches(prefix)?;
                Reply::AllowCaches { revision: draft.revision() }
            }
            Write::AllowCaches { prefix, is_allowed: false } => {
                let (caches, reason) =
                    (self.disallow_caches(prefix, draft)?, "strict caches were disallowed".into());
                return self.begin_end(
                    caches,
                    EndCause::Revoked { reason },
                    AfterTrees::DisallowCaches,
                    draft,
                );
            }
            Write::Alarm { action, member, alarm } => {
                let before = self.alarms_shown();
                self.change_alarm(*action, *member, *alarm);
                self.record_alarms(&before, draft);
                Reply::Alarms { alarms: self.alarms_shown(), revision: self.mvcc.revision() }
            }
            Write::Member(change) => {
                let id = self.members.change(change)?;
                if let Some(member) = self.members.get(id) {
                    draft.changes.push(Change::Member(member.clone()));
                } else {
                    draft.changes.push(Change::MemberGone(id));
                    let before = self.alarms_shown();
                    self.forget_alarms(id);
                    self.record_alarms(&before, draft);
                }
                Reply::Members { members: self.members().cloned().collect(), revision: self.mvcc.revision() }
            }
            Write::Auth(change) => self.apply_auth(change, at, draft)?,
        };
        Ok(WorkResult::Done(reply))
    }

    /// Does as much of the work as this turn may.
    fn work_on(&mut self, mut work: Work, draft: &mut Draft) -> Result<WorkResult, Refusal> {
        let reply = match &mut work {
            Work::Authorize { checks, entry, at } => {
                if self.authorize(entry.user.as_deref(), checks, &mut draft.effort)? {
                    return self.begin_command(entry, *at, draft);
                }
                None
            }
            Work::Renew { checks, protected, renewal, user, at } => {
                if self.find_protected(user.as_deref(), checks, protected, &mut draft.effort) {
                    let reply = self.apply_renewal(renewal, protected, *at, draft);
                    return self.work_on(Work::Recovered(reply), draft);
                }
                None
            }
            Work::Recovered(reply) => {
                self.record_lateness(&mut 0, draft).then(|| core::mem::replace(reply, Reply::Nothing))
            }
            Work::Late { left, limit, reply, clock } => {
                if self.record_lateness(left, draft) {
                    return self.end_due(*limit, core::mem::take(reply), *clock, draft);
                }
                None
            }
            Work::Format { format, history_id, at } => self.use_format(*format, *history_id, *at, draft),
            Work::Salvage { entry, at } => return self.begin_command(entry, *at, draft),
            Work::Put(put) => self.try_put(put, draft)?.map(Reply::Put),
            Work::Grants(granting) => granting.advance(self, draft),
            Work::Delete(deleting) => deleting.advance(self, draft).map(Reply::DeleteRange),
            Work::Txn(executing) => executing.advance(self, draft)?.map(Reply::Txn),
            Work::Enqueue { executing, user, at } => executing.advance(self, draft)?.map(|reply| {
                self.mark_waiters(user.as_deref(), *at, draft);
                Reply::Txn(reply)
            }),
            Work::Trees(ending, then) => ending
                .advance(self, draft)
                .map(|ended| self.after_trees(core::mem::replace(then, AfterTrees::Revoke), ended, draft)),
        };
        Ok(reply.map_or_else(|| WorkResult::Unfinished(Box::new(work)), WorkResult::Done))
    }

    /// Advances the lease clock to the stamp of the entry and returns the time at which the entry happens.
    ///
    /// If the leader that stamped the entry was deposed before it was committed, the entry is refused and its clock is ignored.
    fn obey_clock(&mut self, entry: &Entry) -> Result<Nanos, Refusal> {
        let Some(stamp) = entry.stamp else { return Ok(self.leases.clock()) };
        if stamp.term != entry.term {
            return Err(Refusal::StaleTerm);
        }
        self.leases.advance(stamp.clock);
        Ok(stamp.clock)
    }

    fn apply_auth(&mut self, change: &AuthChange, at: Nanos, draft: &mut Draft) -> Result<Reply, Refusal> {
        let bytes_max = if self.format >= BOUNDED_FORMAT { ROW_BYTES_MAX } else { u64::MAX };
        for row in self.auth.change(change, at, bytes_max)? {
            draft.effort.spend((row.bytes() / AUTH_BYTES_PER_UNIT) as usize);
            draft.changes.push(Change::Auth(row));
        }
        Ok(Reply::Auth { revision: self.mvcc.revision() })
    }

    /// Does nothing unless locks wait, because only then can the cluster have lost the end of a marker.
    fn end_markers(&mut self, draft: &mut Draft) -> Result<WorkResult, Refusal> {
        let markers = self.locks_wait_until.map(|_| self.markers()).unwrap_or_default();
        let reason = "the cluster was restored".into();
        self.begin_end(markers, EndCause::Revoked { reason }, AfterTrees::Jump, draft)
    }

    fn begin_revoke(&mut self, id: LeaseId, draft: &mut Draft) -> Result<WorkResult, Refusal> {
        if !self.leases.contains(id) {
            return Err(Refusal::LeaseNotFound);
        }
        self.begin_end(Vec::from([id]), EndCause::Revoked { reason: "".into() }, AfterTrees::Revoke, draft)
    }

    fn begin_revoke_all(
        &mut self,
        ids: &[LeaseId],
        why: EndCause,
        draft: &mut Draft,
    ) -> Result<WorkResult, Refusal> {
        let not_found = ids.iter().copied().filter(|id| !self.leases.contains(*id)).collect();
        self.begin_end(self.leases.tops(ids), why, AfterTrees::RevokeAll { not_found }, draft)
    }

    fn begin_exit(&mut self, exit: &Exit, draft: &mut Draft) -> Result<WorkResult, Refusal> {
        let Exit { id, release_hash, machine } = exit;
        let (ended, not_found) =
            [*id].into_iter().partition(|id| self.release_hash(*id) == Some(*release_hash));
        let cause = EndCause::Exited { machine: machine.as_str().into() };
        self.begin_end(ended, cause, AfterTrees::RevokeAll { not_found }, draft)
    }

    fn cause_of_release(&self, ids: &[LeaseId], reason: &str, renewal_ids: &[LeaseId]) -> EndCause {
        let mut details = ids.iter().filter_map(|id| self.leases.terms(*id)).map(LeaseTerms::details);
        let is_holder = details.all(|details| {
            !details.is_holder_only() || renewal_ids.binary_search(&details.renewal_id).is_ok()
        });
        let reason = reason.into();
        if is_holder { EndCause::Released { reason } } else { EndCause::Revoked { reason } }
    }

    /// Ends leases with their descendants in one revision.
    fn begin_end(
        &mut self,
        roots: Vec<LeaseId>,
        why: EndCause,
        then: AfterTrees,
        draft: &mut Draft,
    ) -> Result<WorkResult, Refusal> {
        self.work_on(Work::Trees(Ending::new(roots, why), then), draft)
    }

    /// Renews leases first, so that a lease that is renewed in time does not expire. Then ends what is due, with one revision for
    /// each tree.
    fn begin_step(
        &mut self,
        step: &LeaseStep,
        clock: Nanos,
        draft: &mut Draft,
    ) -> Result<WorkResult, Refusal> {
        self.forget_prefixes();
        self.end_lock_wait_if_due();
        let mut rows = Vec::new();
        let expire_first = self.bugs.has(Bug::ExpireById) && step.may_expire;
        let doomed = if expire_first { self.leases.next_due(clock).map(|(root, _)| root) } else { None };
        let renewed = self.leases.renew(&step.renew, clock, &mut rows);
        if !self.bugs.has(Bug::RenewalLostAtRestart) {
            draft.changes.extend(rows.into_iter().map(Change::Lease));
        }
        if let Some(root) = doomed {
            self.end_trees(&[root], &EndCause::NotRenewed, draft);
        }
        draft.changes.extend(self.auth.expire_tokens(clock).into_iter().map(Change::Auth));
        let reply = StepReply { renewed, ended: Vec::new(), more: false };
        let left = if step.may_expire { step.limit } else { 0 };
        let limit = step.may_expire.then_some(step.limit as usize);
        self.work_on(Work::Late { left, limit, reply, clock }, draft)
    }

    /// `limit` is `None` if the step may not expire leases.
    fn end_due(
        &mut self,
        limit: Option<usize>,
        mut reply: StepReply,
        clock: Nanos,
        draft: &mut Draft,
    ) -> Result<WorkResult, Refusal> {
        draft.is_expiry = true;
        let mut left = limit.unwrap_or(0);
        while let Some(limit) = limit
            && let Some((root, _)) = self.leases.next_due(clock)
        {
            let weight = self.leases.weight(root, limit.max(self.slice_max));
            if weight > left && !reply.ended.is_empty() {
                break;
            }
            // Only the first tree can exceed the limit. Then no other tree ends in this entry.
            // The two ways to end a tree record different events, so with a timeline, the size of a slice must not choose between them.
            if weight > limit && (weight > self.slice_max || self.has_timeline()) {
                let then = AfterTrees::Step { reply, clock };
                return self.begin_end(Vec::from([root]), EndCause::NotRenewed, then, draft);
            }
            reply.ended.extend(self.end_trees(&[root], &EndCause::NotRenewed, draft));
            left = left.saturating_sub(weight);
        }
        Ok(WorkResult::Done(self.step_reply(reply, clock)))
    }

    fn step_reply(&mut self, mut reply: StepReply, clock: Nanos) -> Reply {
        reply.more = self.leases.next_due(clock).is_some();
        Reply::LeaseStep(reply)
    }

    fn after_trees(&mut self, then: AfterTrees, ended: Due, draft: &Draft) -> Reply {
        let revision = draft.revision();
        match then {
            AfterTrees::Revoke => Reply::Revoke { revision },
            AfterTrees::RevokeAll { not_found } => Reply::RevokeAll { not_found, revision },
            AfterTrees::DisallowCaches => Reply::AllowCaches { revision },
            AfterTrees::Jump => Reply::Nothing,
            AfterTrees::Step { mut reply, clock } => {
                reply.ended.extend(ended);
                self.step_reply(reply, clock)
            }
        }
    }

    /// Statistics as of the last finished entry.
    pub fn stats(&self) -> Stats {
        if let Some(job) = &self.job {
            return job.before.stats;
        }
        let of_records = self.mvcc.stats();
        let logical_bytes = self.logical_bytes();
        let living_bytes = logical_bytes - of_records.logical_bytes + of_records.living_bytes;
        Stats { logical_bytes, living_bytes, leases: self.leases.len() as u64, ..of_records }
    }
}
