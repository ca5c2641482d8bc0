//! Predicts the results of committed renewals, so that a member can answer them while it is still applying a large earlier entry.
//!
//! The entries are committed, so their results are already determined. Most renewals do not depend on the entries before them. Those are
//! carried out on a copy of their leases. If an earlier entry may concern a lease, its renewal gets no result here.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::State;
use crate::applied::Renewed;
use crate::bugs::Bug;
use crate::claim::claim_key;
use crate::command::{Command, Entry, LeaseStep, LeaseTerms, Op, Txn, Write};
use crate::ids::{LeaseId, Nanos};
use crate::key::KeyRange;
use crate::lease::LeaseTable;
use crate::spans::Spans;

/// What the entries after the applied one will do to leases.
pub struct Forecast {
    /// The leases that were renewed so far, and those above them.
    leases: LeaseTable,
    /// The leases that earlier entries may grant, change or end. They and their descendants get no prediction.
    doubted: BTreeSet<LeaseId>,
    /// Earlier entries may grant markers, whose IDs are not known yet.
    may_grant_markers: bool,
    /// The keys that may be written or deleted.
    keys: Spans,
    /// Leases with a deadline up to this time may expire.
    expired_until: Option<Nanos>,
}

impl Forecast {
    pub fn new(state: &State) -> Forecast {
        let leases = state.leases.empty_copy();
        let doubted = BTreeSet::new();
        let keys = Spans::default();
        Forecast { leases, doubted, may_grant_markers: false, keys, expired_until: None }
    }

    /// Takes the next entry, beginning with the unfinished one if there is one. `state` may advance between calls, but not beyond this
    /// entry. For a lease step, returns those of its results that are certain, sorted by ID.
    pub fn add(&mut self, state: &State, entry: &Entry) -> Vec<Renewed> {
        match entry.stamp {
            Some(stamp) if stamp.term != entry.term => return Vec::new(),
            Some(stamp) => self.leases.advance(stamp.clock),
            None => {}
        }
        match &entry.command {
            Command::LeaseStep(step) => {
                let at = entry.stamp.map_or(self.leases.clock(), |stamp| stamp.clock);
                let mut renewed = self.renew(state, step, at);
                if entry.index == state.applied() + 1 && !state.unfinished_events().is_empty() {
                    // The unfinished step may have deleted a claim after it renewed the lease.
                    renewed.retain(|renewed| renewed.is_whole || renewed.remaining.is_none());
                }
                return renewed;
            }
            Command::Write(write) => self.add_write(state, write),
            Command::Nothing
            | Command::Scrub { .. }
            | Command::UseFormat { .. }
            | Command::Leadership(_)
            | Command::WaitForHolders => {}
            Command::TakeOver { .. } | Command::Jump { .. } | Command::Invalid(_) => {
                self.expired_until = Some(Nanos::MAX);
            }
        }
        Vec::new()
    }

    fn add_write(&mut self, state: &State, write: &Write) {
        match write {
            Write::Put(put) => self.add_key(&put.key),
            Write::DeleteRange(delete) => self.keys.add(delete.range.clone()),
            Write::Txn(txn) => self.add_txn(txn),
            Write::Enqueue(txn) => {
                self.may_grant_markers = true;
                self.add_txn(txn);
            }
            Write::Grant(terms) => self.doubted.extend([terms.id]),
            Write::GrantAll(leases) => {
                self.doubted.extend(
                    leases.iter().flat_map(|lease| [lease.terms.id, lease.terms.details().renewal_id]),
                );
                leases.iter().flat_map(|lease| &lease.keys).for_each(|(key, _)| self.add_key(key));
            }
            Write::Renew(renewal) => {
                self.doubted.extend(renewal.ids.iter().map(|id| state.leases.resolve(*id)))
            }
            Write::Revoke { id } => self.doubted.extend([id]),
            Write::RevokeAll { ids, .. } | Write::Release { ids, .. } => self.doubted.extend(ids),
            Write::Exit(exit) => self.doubted.extend([exit.id]),
            Write::Break(broken) => {
                self.add_key(&claim_key(&broken.resource, broken.lease));
                broken.notice().iter().for_each(|put| self.add_key(&put.key));
            }
            // It ends only the leases of caches, which have no forecast.
            Write::AllowCaches { .. }
            | Write::Compact { .. }
            | Write::Alarm { .. }
            | Write::Member(_)
            | Write::Auth(_) => {}
        }
    }

    fn add_txn(&mut self, txn: &Txn) {
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                Op::Range(_) => {}
                Op::Put(put) => self.add_key(&put.key),
                Op::DeleteRange(delete) => self.keys.add(delete.range.clone()),
                Op::Txn(nested) => self.add_txn(nested),
            }
        }
    }

    fn add_key(&mut self, key: &Bytes) {
        self.keys.add(KeyRange::One(key.clone()));
    }

    fn renew(&mut self, state: &State, step: &LeaseStep, at: Nanos) -> Vec<Renewed> {
        // All are copied, because the renewal of a parent matters for its children.
        let ids: Vec<LeaseId> = step.renew.iter().copied().filter(|id| self.copy(state, *id)).collect();
        let mut renewed = self.leases.renew(&ids, at, &mut Vec::new());
        if state.bugs.has(Bug::ForecastNotCapped) {
            for Renewed { id, remaining, is_whole } in &mut renewed {
                *remaining = self.leases.timing(self.leases.resolve(*id)).map(|row| row.terms.ttl);
                *is_whole = true;
            }
        }
        renewed.retain(|renewed| !self.may_change_claim(renewed.id));
        if step.may_expire {
            self.expired_until = self.expired_until.max(Some(at));
        }
        renewed
    }

    /// Makes sure that the copy has a lease if it exists. Returns false if earlier entries may change that, or its times.
    fn copy(&mut self, state: &State, renewed: LeaseId) -> bool {
        if self.doubted.contains(&renewed) {
            return false;
        }
        let id = state.leases.resolve(renewed);
        if self.doubted.contains(&id) || state.leases.ancestors(id).any(|above| self.doubted.contains(&above))
        {
            return false;
        }
        if !state.leases.contains(id) {
            let may_appear = self.may_grant_markers || state.is_changing_leases();
            return !may_appear && !self.leases.contains(self.leases.resolve(id));
        }
        if state.leases.terms(id).is_some_and(LeaseTerms::is_cache) {
            return false;
        }
        self.leases.copy_from(&state.leases, id);
        let may_expire = self.leases.timing(id).is_some_and(|row| Some(row.deadline) <= self.expired_until);
        if may_expire {
            self.doubted.insert(id);
        }
        !may_expire
    }

    fn may_change_claim(&self, renewed: LeaseId) -> bool {
        let id = self.leases.resolve(renewed);
        let resource = self.leases.terms(id).map(|terms| &terms.details().resource);
        resource.is_some_and(|resource| !resource.is_empty() && self.keys.contains(&claim_key(resource, id)))
    }
}
