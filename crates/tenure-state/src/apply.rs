//! Applies log entries to the state.
//!
//! The result may depend only on the state and the entry. Otherwise members would diverge.

use alloc::collections::BinaryHeap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::mem;

use bytes::Bytes;

use crate::applied::{
    Applied, Change, DeleteReply, EndCause, EndedLease, Granted, LeaseRow, Progress, PutReply, Reply,
    StepReply,
};
use crate::bugs::Bug;
use crate::claim::{claim_key, queue_of};
use crate::command::{
    Command, DeleteRange, Entry, LEASES_FORMAT, LeaseDetails, LeaseStep, LeaseTerms, NewLease, Put, PutLease,
    RESERVED_FORMAT, Renewal, Valid, Write,
};
use crate::ids::{LeaseId, Nanos};
use crate::key::KeyRange;
use crate::lease::Ended;
use crate::refusal::Refusal;
use crate::write::Draft;
use crate::{State, Stats};

/// How many keys an entry deletes in one turn. This takes a few milliseconds.
pub(crate) const SLICE_MAX: usize = 4_000;

/// An entry that takes several turns.
pub(crate) struct Job {
    index: u64,
    work: Work,
    draft: Draft,
    /// The statistics before this entry. They are reported until the entry is done.
    stats: Stats,
}

impl Job {
    /// How many keys it has changed so far.
    pub(crate) fn event_count(&self) -> usize {
        self.draft.events.len()
    }
}

enum Work {
    Delete {
        range: KeyRange,
        /// The key to continue with.
        next: Option<Bytes>,
        prev: bool,
        reply: DeleteReply,
    },
    /// Leases with their descendants. They stay until their last key is deleted.
    Trees {
        roots: Vec<LeaseId>,
        /// The first key of each lease that still has one.
        first_keys: BinaryHeap<Reverse<Bytes>>,
        then: AfterTrees,
    },
}

/// What ended trees of leases, and how its entry continues.
enum AfterTrees {
    Revoke,
    RevokeAll { not_found: Vec<LeaseId> },
    Step { reply: StepReply, clock: Nanos },
}

/// The result of the first turn of an entry.
enum Begun {
    Done(Reply),
    Work(Work),
}

impl State {
    /// Applies one entry. Entries come in the order of their indexes, each once.
    pub fn apply(&mut self, entry: &Entry) -> Progress {
        assert!(self.job.is_none(), "an unfinished entry is finished before the next one");
        assert!(entry.index > self.applied, "entries are applied in order, each once");
        let stats = self.stats();
        let mut draft = Draft::new(self.mvcc.revision(), entry.unix_ms);
        match self.begin(entry, &mut draft) {
            Ok(Begun::Done(reply)) => self.finish(entry.index, Ok(reply), draft),
            Ok(Begun::Work(work)) => {
                self.job = Some(Job { index: entry.index, work, draft, stats });
                Progress::Unfinished
            }
            Err(refusal) => {
                assert!(draft.changes.is_empty(), "what is refused has changed nothing");
                self.finish(entry.index, Err(refusal), draft)
            }
        }
    }

    /// Continues an entry after [`Progress::Unfinished`]. No other entry may be applied before it is done. Reads see the state before
    /// it.
    pub fn resume(&mut self) -> Progress {
        let mut job = self.job.take().expect("there is an unfinished entry to go on with");
        if self.bugs.has(Bug::SlicesShow) || self.bugs.has(Bug::DivergenceUnseen) {
            job.draft.next_revision();
        }
        match self.work_on(&mut job.work, &mut job.draft) {
            Some(reply) => self.finish(job.index, Ok(reply), job.draft),
            None => {
                self.job = Some(job);
                Progress::Unfinished
            }
        }
    }

    /// Makes all changes visible at once.
    fn finish(&mut self, index: u64, reply: Result<Reply, Refusal>, mut draft: Draft) -> Progress {
        self.mvcc.publish(draft.revision());
        self.applied = index;
        let ended =
            mem::take(&mut draft.ended).into_iter().map(|lease| self.keep(lease, &mut draft)).collect();
        Progress::Done(Applied { reply, events: draft.events, changes: draft.changes, ended })
    }

    /// Keeps an ended lease, unless a member may be too old for that, or the lease is to be forgotten.
    fn keep(&mut self, lease: EndedLease, draft: &mut Draft) -> Arc<EndedLease> {
        let is_lost = self.bugs.has(Bug::EndedChildrenLost) && !lease.terms.parent.is_none();
        if self.format < LEASES_FORMAT || lease.terms.details().forget || is_lost {
            return Arc::new(lease);
        }
        let lease = self.ended.keep(lease);
        draft.changes.push(Change::LeaseEnded(Arc::clone(&lease)));
        lease
    }

    fn begin(&mut self, entry: &Entry, draft: &mut Draft) -> Result<Begun, Refusal> {
        let at = self.obey_clock(entry)?;
        self.authorize(entry)?;
        self.admit(entry)?;
        if self.format >= RESERVED_FORMAT {
            draft.revoked_by.clone_from(&entry.user);
        }
        Ok(match &entry.command {
            Command::Nothing => Begun::Done(Reply::Nothing),
            Command::Write(write) => self.begin_write(write, entry.user.as_deref(), at, draft)?,
            Command::Invalid(txn) => {
                let command = self.salvage(txn.as_ref())?.into();
                self.begin(&Entry { command, ..entry.clone() }, draft)?
            }
            Command::Scrub { limit } => {
                let more = self.mvcc.scrub(*limit as usize, &mut draft.changes);
                Begun::Done(Reply::Scrub { more })
            }
            Command::LeaseStep(step) => self.begin_step(step, at, draft),
            Command::TakeOver { grace } => Begun::Done(self.apply_take_over(*grace, draft)),
            Command::Jump { forced } => {
                self.apply_jump(*forced, entry.unix_ms);
                *draft = Draft::new(self.mvcc.revision(), entry.unix_ms);
                Begun::Done(Reply::Nothing)
            }
            Command::UseFormat { format } => {
                if self.format < LEASES_FORMAT {
                    // Earlier take-overs were not recorded. There was probably one, because members restart for an upgrade.
                    self.led_since = at;
                }
                self.format = self.format.max(*format);
                Begun::Done(Reply::Nothing)
            }
        })
    }

    fn begin_write(
        &mut self,
        write: &Write,
        user: Option<&str>,
        at: Nanos,
        draft: &mut Draft,
    ) -> Result<Begun, Refusal> {
        let reply = match write {
            Write::Put(put) => self.apply_put(put, draft)?,
            Write::DeleteRange(delete) => return Ok(self.begin_delete(delete, draft)),
            Write::Txn(txn) => Reply::Txn(self.txn(txn, draft)?),
            Write::Compact { revision, physical: _ } => {
                self.mvcc.compact(*revision)?;
                Reply::Compact { revision: self.mvcc.revision() }
            }
            Write::Grant(terms) => self.apply_grant(granted_to(user, terms), at, draft)?,
            Write::GrantAll(leases) => {
                let grant = |lease: &Valid<NewLease>| self.grant_with_keys(lease, user, at, draft);
                let results = leases.iter().map(grant).collect();
                Reply::GrantAll { results, revision: draft.revision() }
            }
            Write::Renew(renewal) => self.apply_renewal(renewal, user, at, draft),
            Write::Revoke { id } => return self.begin_revoke(*id, draft),
            Write::RevokeAll { ids, reason } => return Ok(self.begin_revoke_all(ids, reason, draft)),
            Write::Alarm { action, member, alarm } => {
                self.change_alarm(*action, *member, *alarm);
                Reply::Alarms { alarms: self.alarms_shown(), revision: self.mvcc.revision() }
            }
            Write::Member(change) => {
                let id = self.members.change(change)?;
                if let Some(member) = self.members.get(id) {
                    draft.changes.push(Change::Member(member.clone()));
                } else {
                    draft.changes.push(Change::MemberGone(id));
                    self.forget_alarms(id);
                }
                Reply::Members { members: self.members().cloned().collect(), revision: self.mvcc.revision() }
            }
            Write::Auth(change) => {
                let rows = self.auth.change(change, at)?;
                draft.changes.extend(rows.into_iter().map(Change::Auth));
                Reply::Auth { revision: self.mvcc.revision() }
            }
        };
        Ok(Begun::Done(reply))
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

    fn apply_put(&mut self, put: &Put, draft: &mut Draft) -> Result<Reply, Refusal> {
        let before = self.put(put, draft)?;
        Ok(Reply::Put(PutReply { revision: draft.revision(), prev: before.filter(|_| put.prev) }))
    }

    fn begin_delete(&mut self, delete: &DeleteRange, draft: &mut Draft) -> Begun {
        let (range, prev) = (delete.range.clone(), delete.prev);
        self.begin_work(Work::Delete { range, next: None, prev, reply: DeleteReply::default() }, draft)
    }

    fn begin_work(&mut self, mut work: Work, draft: &mut Draft) -> Begun {
        match self.work_on(&mut work, draft) {
            Some(reply) => Begun::Done(reply),
            None => Begun::Work(work),
        }
    }

    fn apply_grant(&mut self, terms: LeaseTerms, at: Nanos, draft: &mut Draft) -> Result<Reply, Refusal> {
        let LeaseTerms { id, ttl, .. } = terms;
        draft.changes.push(Change::Lease(self.leases.grant(terms, at)?));
        Ok(Reply::Grant { id, ttl, revision: draft.revision() })
    }

    /// Grants a lease, its claim and its keys in a revision of their own. Changes nothing if it refuses.
    fn grant_with_keys(
        &mut self,
        lease: &NewLease,
        user: Option<&str>,
        at: Nanos,
        draft: &mut Draft,
    ) -> Result<Granted, Refusal> {
        let NewLease { terms, claim, only_if_free, keys } = lease;
        if terms.details().reserved && !self.auth.is_enabled() {
            return Err(Refusal::AuthNotEnabled);
        }
        let terms = granted_to(user, terms);
        let LeaseTerms { id, ttl, .. } = terms;
        if let Some(row) = self.leases.get(id) {
            let is_same = row.terms == terms;
            return if is_same { Ok(Granted { id, ttl, existed: true }) } else { Err(Refusal::LeaseDiffers) };
        }
        self.leases.depth_below(terms.parent)?;
        let resource = &terms.details().resource;
        if *only_if_free && self.is_held(resource, draft) {
            return Err(Refusal::ResourceHeld);
        }
        let claim = (!resource.is_empty()).then(|| (claim_key(resource, id), claim.clone()));
        // It would keep its old place in the queue.
        if claim.as_ref().is_some_and(|(key, _)| self.mvcc.latest(key).is_some()) {
            return Err(Refusal::ClaimExists);
        }
        draft.changes.push(Change::Lease(self.leases.grant(terms.clone(), at)?));
        for (key, value) in claim.into_iter().chain(keys.iter().cloned()) {
            let put = Put { key, value: Some(value), lease: PutLease::Set(id), prev: false };
            self.put(&put, draft).expect("a put with a value and a living lease is never refused");
            if self.bugs.has(Bug::KeysInTwoRevisions) {
                draft.next_revision();
            }
        }
        if !self.bugs.has(Bug::GrantsShareRevision) {
            draft.next_revision();
        }
        Ok(Granted { id, ttl, existed: false })
    }

    /// Whether any key queues for a resource, including those that this entry wrote.
    fn is_held(&self, resource: &[u8], draft: &Draft) -> bool {
        if self.bugs.has(Bug::HeldCountsAsFree) {
            return false;
        }
        self.mvcc.living_in(&queue_of(resource), draft.revision()).next().is_some()
    }

    fn apply_renewal(
        &mut self,
        renewal: &Renewal,
        user: Option<&str>,
        at: Nanos,
        draft: &mut Draft,
    ) -> Reply {
        let mut rows = Vec::new();
        let protected = self.protected_from(user, renewal);
        let renewed = self.leases.renew_protecting(renewal, &protected, at, &mut rows);
        draft.changes.extend(rows.into_iter().map(Change::Lease));
        Reply::Renewed { renewed, revision: draft.revision() }
    }

    fn apply_take_over(&mut self, grace: Nanos, draft: &mut Draft) -> Reply {
        if self.format >= LEASES_FORMAT {
            self.led_since = self.leases.clock();
        }
        let mut rows = Vec::new();
        self.leases.take_over(grace, &mut rows);
        draft.changes.extend(rows.into_iter().map(Change::Lease));
        Reply::TakeOver
    }

    fn begin_revoke(&mut self, id: LeaseId, draft: &mut Draft) -> Result<Begun, Refusal> {
        if !self.leases.contains(id) {
            return Err(Refusal::LeaseNotFound);
        }
        let why = EndCause::Revoked { reason: "".into() };
        Ok(self.begin_end(Vec::from([id]), &why, AfterTrees::Revoke, draft))
    }

    fn begin_revoke_all(&mut self, ids: &[LeaseId], reason: &str, draft: &mut Draft) -> Begun {
        let not_found = ids.iter().copied().filter(|id| !self.leases.contains(*id)).collect();
        let why = EndCause::Revoked { reason: reason.into() };
        self.begin_end(self.leases.tops(ids), &why, AfterTrees::RevokeAll { not_found }, draft)
    }

    /// Ends leases with their descendants in one revision, over several turns if there are very many keys.
    fn begin_end(
        &mut self,
        roots: Vec<LeaseId>,
        why: &EndCause,
        then: AfterTrees,
        draft: &mut Draft,
    ) -> Begun {
        let weight: usize = roots.iter().map(|root| self.leases.weight(*root)).sum();
        if weight > self.slice_max {
            return self.begin_trees(roots, why, then, draft);
        }
        let ended = self.end_trees(&roots, why, draft);
        Begun::Done(self.after_trees(then, ended, draft))
    }

    /// Renews leases first, so that a lease that is renewed in time does not expire. Then ends what is due, with one revision for
    /// each tree.
    fn begin_step(&mut self, step: &LeaseStep, clock: Nanos, draft: &mut Draft) -> Begun {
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
        let mut reply = StepReply { renewed, ended: Vec::new(), more: false };
        let limit = step.limit as usize;
        let mut left = limit;
        while step.may_expire
            && let Some((root, _)) = self.leases.next_due(clock)
        {
            let weight = self.leases.weight(root);
            if weight > left && !reply.ended.is_empty() {
                break;
            }
            // Only the first tree can exceed the limit. Then no other tree ends in this entry.
            if weight > limit && weight > self.slice_max {
                let then = AfterTrees::Step { reply, clock };
                return self.begin_trees(Vec::from([root]), &EndCause::NotRenewed, then, draft);
            }
            reply.ended.extend(self.end_trees(&[root], &EndCause::NotRenewed, draft));
            left = left.saturating_sub(weight);
        }
        Begun::Done(self.step_reply(reply, clock))
    }

    fn step_reply(&mut self, mut reply: StepReply, clock: Nanos) -> Reply {
        reply.more = self.leases.next_due(clock).is_some();
        Reply::LeaseStep(reply)
    }

    /// Ends leases with their descendants and all their keys, in one revision. Returns the leases with the times at which they were due.
    fn end_trees(&mut self, roots: &[LeaseId], why: &EndCause, draft: &mut Draft) -> Vec<(LeaseId, Nanos)> {
        let (mut leases, mut keys) = (Vec::new(), Vec::new());
        for root in roots {
            for Ended { row, due, keys: its_keys } in self.leases.end(*root) {
                leases.push((row.terms.id, due));
                self.describe(row, *root, why, its_keys.len(), its_keys.iter(), draft);
                keys.extend(its_keys);
            }
        }
        keys.sort_unstable();
        for key in keys {
            self.bury(&key, draft);
            if self.bugs.has(Bug::KeysInTwoRevisions) {
                draft.next_revision();
            }
        }
        draft.next_revision();
        draft.changes.extend(leases.iter().map(|(id, _)| Change::LeaseGone(*id)));
        leases
    }

    fn begin_trees(
        &mut self,
        roots: Vec<LeaseId>,
        why: &EndCause,
        then: AfterTrees,
        draft: &mut Draft,
    ) -> Begun {
        let mut first_keys = BinaryHeap::new();
        for root in &roots {
            for id in &self.leases.subtree(*root) {
                // Described now, because the keys leave their leases as they are deleted.
                let row = self.leases.get(*id).expect("the leases of a tree live");
                let key_count = self.leases.key_count(*id);
                self.describe(row, *root, why, key_count, self.leases.keys_of(*id), draft);
                first_keys.extend(self.leases.keys_of(*id).next().cloned().map(Reverse));
            }
        }
        self.begin_work(Work::Trees { roots, first_keys, then }, draft)
    }

    /// Describes a lease that ends with `root`. Its keys are still in the store.
    fn describe<'a>(
        &self,
        row: LeaseRow,
        root: LeaseId,
        why: &EndCause,
        key_count: usize,
        keys: impl Iterator<Item = &'a Bytes>,
        draft: &mut Draft,
    ) {
        let cause = if row.terms.id == root { why.clone() } else { why.below() };
        let mut lease = EndedLease::describe(row, cause);
        lease.ended_at = self.leases.clock();
        lease.unix_ms = draft.unix_ms;
        lease.revoked_by.clone_from(&draft.revoked_by);
        lease.led_since = self.led_since;
        lease.revision = if key_count > 0 { draft.upcoming() } else { draft.revision() };
        lease.key_count = key_count as u64;
        lease.note_keys(keys, |claim| self.mvcc.latest(claim).expect("a key on a lease lives").create);
        draft.ended.push(lease);
    }

    fn after_trees(&mut self, then: AfterTrees, ended: Vec<(LeaseId, Nanos)>, draft: &Draft) -> Reply {
        let revision = draft.revision();
        match then {
            AfterTrees::Revoke => Reply::Revoke { revision },
            AfterTrees::RevokeAll { not_found } => Reply::RevokeAll { not_found, revision },
            AfterTrees::Step { mut reply, clock } => {
                reply.ended.extend(ended);
                self.step_reply(reply, clock)
            }
        }
    }

    /// Does one slice of the work. Returns the reply after the last one.
    fn work_on(&mut self, work: &mut Work, draft: &mut Draft) -> Option<Reply> {
        match work {
            Work::Delete { range, next, prev, reply } => {
                // Keys that are already deleted do not count again, because this reads the state before the entry.
                let visible = self.mvcc.revision();
                let page = self.mvcc.page(range, next.as_ref(), visible, self.slice_max);
                let page = page.expect("the present can always be read");
                for record in &page.records {
                    self.delete(record, draft);
                }
                reply.deleted += page.records.len() as i64;
                if *prev {
                    reply.prevs.extend(page.records);
                }
                *next = page.next;
                if next.is_some() {
                    return None;
                }
                reply.revision = draft.revision();
                Some(Reply::DeleteRange(mem::take(reply)))
            }
            Work::Trees { roots, first_keys, then } => {
                for _ in 0..self.slice_max {
                    let Some(Reverse(key)) = first_keys.pop() else { break };
                    let record = self.mvcc.latest(&key).cloned().expect("a key on a lease lives");
                    self.delete(&record, draft);
                    first_keys.extend(self.leases.keys_of(record.lease).next().cloned().map(Reverse));
                }
                if !first_keys.is_empty() {
                    return None;
                }
                let ended = roots.iter().flat_map(|root| self.leases.end(*root));
                let ended: Vec<_> = ended.map(|lease| (lease.row.terms.id, lease.due)).collect();
                draft.next_revision();
                draft.changes.extend(ended.iter().map(|(id, _)| Change::LeaseGone(*id)));
                let then = mem::replace(then, AfterTrees::Revoke);
                Some(self.after_trees(then, ended, draft))
            }
        }
    }

    /// Statistics as of the last finished entry.
    pub fn stats(&self) -> Stats {
        match &self.job {
            Some(job) => job.stats,
            None => Stats {
                logical_bytes: self.logical_bytes(),
                tombstone_bytes: self.mvcc.tombstone_bytes(),
                living_bytes: self.logical_bytes() - self.mvcc.bytes() + self.mvcc.living_bytes(),
                keys: self.mvcc.living(),
                records: self.mvcc.record_count() as u64,
                leases: self.leases.len() as u64,
            },
        }
    }

    /// The keys of a lease in ascending order. Empty if there is no such lease.
    pub fn lease_keys(&self, id: LeaseId) -> Vec<Bytes> {
        let mut keys = self.leases.keys(id);
        // The keys that an unfinished entry has detached are still visible.
        if let Some(job) = &self.job {
            let prevs = job.draft.events.iter().filter_map(|event| event.prev.as_ref());
            keys.extend(prevs.filter(|prev| prev.lease == id).map(|prev| prev.key.clone()));
            keys.sort_unstable();
        }
        keys
    }
}

/// The terms with the user who asked for the lease. The user comes from the entry, so that clients cannot name another one.
fn granted_to(user: Option<&str>, terms: &LeaseTerms) -> LeaseTerms {
    match user {
        Some(user) => terms.clone().with(LeaseDetails { user: user.into(), ..terms.details().clone() }),
        None => terms.clone(),
    }
}
