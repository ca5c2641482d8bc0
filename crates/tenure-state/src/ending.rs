//! Ends leases that expire or are revoked, and deletes their keys in one revision. A lease ends with its whole *tree* of descendants. Large
//! trees take several turns.

use alloc::collections::BinaryHeap;
use alloc::sync::Arc;
use alloc::vec::{self, Vec};
use core::cmp::Reverse;
use core::mem;

use bytes::Bytes;

use crate::State;
use crate::applied::{Change, EndCause, EndedLease, LeaseRow};
use crate::bugs::Bug;
use crate::command::{HISTORY_FORMAT, LEASES_FORMAT, STRICT_FORMAT};
use crate::ended::{NAMES_BYTES_MAX, OVERRIDE_NAMES_BYTES_MAX, override_of};
use crate::ids::{LeaseId, Nanos};
use crate::lease::{Descent, Ended};
use crate::write::Draft;

/// The leases that ended, each with the time at which it was due. Descendants follow their root.
pub(crate) type Due = Vec<(LeaseId, Nanos)>;

/// Trees that end, over several turns if they are large.
pub(crate) struct Ending {
    why: EndCause,
    roots: vec::IntoIter<LeaseId>,
    /// The tree that is being described: its root, the deadline of the root, and the remaining leases.
    tree: Option<(LeaseId, Nanos, Descent)>,
    /// The first key of each lease that still has one.
    first_keys: BinaryHeap<Reverse<Bytes>>,
    leases: Due,
    /// How many keys these leases have.
    key_count: usize,
    removed_count: usize,
}

impl Ending {
    pub(crate) fn new(roots: Vec<LeaseId>, why: EndCause) -> Ending {
        let roots = roots.into_iter();
        let first_keys = BinaryHeap::new();
        Ending { why, roots, tree: None, first_keys, leases: Vec::new(), key_count: 0, removed_count: 0 }
    }

    /// Returns the leases once they have ended. They are described first, because keys leave their lease as they are deleted.
    pub(crate) fn advance(&mut self, state: &mut State, draft: &mut Draft) -> Option<Due> {
        while !draft.effort.is_spent() {
            let has_worked = self.describe_next(state, draft)
                || self.delete_next(state, draft)
                || self.remove_next(state, draft)
                || state.keep_next(draft);
            if !has_worked {
                draft.next_revision();
                return Some(mem::take(&mut self.leases));
            }
        }
        None
    }

    /// See [`State::is_changing_leases`].
    pub(crate) fn is_removing(&self) -> bool {
        self.removed_count > 0
    }

    fn describe_next(&mut self, state: &State, draft: &mut Draft) -> bool {
        let leases = &state.leases;
        let row_of = |id| leases.get(id).expect("the leases of a tree live");
        if self.tree.is_none() {
            self.tree =
                self.roots.next().map(|root| (root, row_of(root).deadline, Descent::new(leases, root)));
        }
        let Some((root, deadline, descent)) = &mut self.tree else { return false };
        let Some(id) = descent.next(leases) else {
            self.tree = None;
            if self.roots.len() == 0 {
                // Each lease is reported as gone, and may be kept.
                draft.reserve(self.key_count, 2 * self.leases.len());
            }
            return true;
        };
        draft.described.reserve(descent.left_in_level());
        let row = row_of(id);
        let key_count = leases.key_count(id);
        self.leases.push((id, row.deadline.min(*deadline)));
        self.first_keys.extend(leases.keys_of(id).next().cloned().map(Reverse));
        state.describe(row, *root, &self.why, key_count, leases.keys_of(id), draft);
        self.key_count += key_count;
        true
    }

    fn delete_next(&mut self, state: &mut State, draft: &mut Draft) -> bool {
        let Some(Reverse(key)) = self.first_keys.pop() else { return false };
        let record = state.mvcc.latest(&key).cloned().expect("a key on a lease lives");
        state.delete(&record, draft);
        if state.bugs.has(Bug::KeysInTwoRevisions) {
            draft.next_revision();
        }
        self.first_keys.extend(state.leases.keys_of(record.lease).next().cloned().map(Reverse));
        true
    }

    /// Removes children before their parents, so that each removal is small.
    fn remove_next(&mut self, state: &mut State, draft: &mut Draft) -> bool {
        let Some((reported, _)) = self.leases.get(self.removed_count) else { return false };
        draft.changes.push(Change::LeaseGone(*reported));
        self.removed_count += 1;
        let (removed, _) = self.leases[self.leases.len() - self.removed_count];
        state.leases.end(removed);
        draft.effort.spend(1);
        true
    }
}

impl State {
    /// The same as [`Ending`], for small trees that expire. It is faster, because it does not detach their keys one by one.
    pub(crate) fn end_trees(&mut self, roots: &[LeaseId], why: &EndCause, draft: &mut Draft) -> Due {
        let mut leases = Vec::new();
        let mut keys = Vec::new();
        for root in roots {
            for Ended { row, due, keys: its_keys } in self.leases.end(*root) {
                leases.push((row.terms.id, due));
                self.describe(row, *root, why, its_keys.len(), its_keys.iter(), draft);
                its_keys.iter().for_each(|key| self.record_override_end(key, "expired", draft));
                keys.extend(its_keys);
            }
        }
        keys.sort_unstable();
        for key in keys {
            self.add_tombstone(&key, draft);
            if self.bugs.has(Bug::KeysInTwoRevisions) {
                draft.next_revision();
            }
        }
        draft.next_revision();
        draft.changes.extend(leases.iter().map(|(id, _)| Change::LeaseGone(*id)));
        leases
    }

    /// Builds the [`EndedLease`] for a lease in the tree of `root`. Its keys must still be in the store.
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
        self.note_ended_cache(&row, &cause, draft);
        let lease = self.description(row, cause, key_count, keys, draft);
        draft.described.push_back(EndedLease { revoked_by: draft.user.clone(), ..lease });
        draft.effort.spend(1);
    }

    pub(crate) fn description<'a>(
        &self,
        row: LeaseRow,
        cause: EndCause,
        key_count: usize,
        keys: impl Iterator<Item = &'a Bytes>,
        draft: &Draft,
    ) -> EndedLease {
        let mut lease = EndedLease::describe(row, cause);
        lease.ended_at = self.leases.clock();
        lease.unix_ms = draft.unix_ms;
        lease.led_since = self.led_since;
        lease.revision = if key_count > 0 { draft.upcoming() } else { draft.revision() };
        lease.key_count = key_count as u64;
        let mut keys = keys.peekable();
        let is_override =
            self.format >= STRICT_FORMAT && keys.peek().is_some_and(|key| override_of(key).is_some());
        let names_bytes_max = if is_override { OVERRIDE_NAMES_BYTES_MAX } else { NAMES_BYTES_MAX };
        lease.note_keys(keys, names_bytes_max, |claim| {
            self.mvcc.latest(claim).expect("a key on a lease lives").create
        });
        lease
    }

    /// Keeps the next lease that was described, unless a member may be too old for that, or the lease is to be forgotten. Returns whether
    /// there was one.
    pub(crate) fn keep_next(&mut self, draft: &mut Draft) -> bool {
        let Some(lease) = draft.described.pop_front() else { return false };
        let is_lost = self.bugs.has(Bug::EndedChildrenLost) && !lease.terms.parent.is_none();
        if self.format < LEASES_FORMAT || lease.terms.details().forget || is_lost {
            draft.ended.push(Arc::new(lease));
        } else {
            let mut dropped = self.has_timeline().then_some(&mut self.timeline.head.dropped_expired);
            if self.format >= STRICT_FORMAT && self.ended.is_full() {
                self.ended.archive_oldest(dropped.as_deref_mut(), &mut draft.changes);
            }
            let lease = self.ended.keep(lease);
            draft.changes.push(Change::LeaseEnded(Arc::clone(&lease)));
            draft.ended.push(lease);
            while self.format >= HISTORY_FORMAT
                && self.ended.shrink(dropped.as_deref_mut(), &mut draft.changes)
            {
                draft.effort.spend(1);
            }
        }
        draft.effort.spend(1);
        true
    }
}
