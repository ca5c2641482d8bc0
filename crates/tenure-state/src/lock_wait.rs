//! Makes new locks wait after a restore or `--force-new-cluster`.
//!
//! Such a cluster does not know the locks that the old one granted last, and their holders may still be working. A holder stops when it
//! cannot renew its lease for a TTL. So until then, the state refuses writes that would take a lock, and keeps the locks that it knows.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::State;
use crate::applied::{Change, LeaseRow};
use crate::bugs::Bug;
use crate::claim::is_claim;
use crate::command::{Op, Put, PutLease, Txn, Write};
use crate::ids::{LeaseId, Nanos};
use crate::key::KeyRange;
use crate::known_keys::{CONSUL_HOLDER, CONSUL_KEYS};
use crate::lease::Group;
use crate::refusal::Refusal;
use crate::write::Draft;

/// The default TTL of a lock, which an unknown holder probably has.
const WAIT_MIN: Nanos = Nanos::from_secs(10);
/// A lock with a TTL of hours must not keep the cluster from granting any for as long.
const WAIT_MAX: Nanos = Nanos::from_secs(60);

impl State {
    /// The leases that hold a lock or wait for one.
    pub fn lock_leases(&self) -> BTreeSet<LeaseId> {
        let consul_keys = KeyRange::prefix(CONSUL_KEYS.into());
        let records = self.mvcc.keys_in(&consul_keys, None, self.revision()).filter_map(|(_, record)| record);
        let holders = records.filter(|record| is_consul_holder(&record.key) && !record.lease.is_none());
        self.leases.group(Group::Claiming, None).chain(holders.map(|record| record.lease)).collect()
    }

    /// For how long new locks must wait if a cluster continues from this state.
    pub fn lock_wait_needed(&self) -> Nanos {
        let timings = self.lock_leases().into_iter().filter_map(|id| self.leases.timing(id));
        timings.map(|row| row.terms.ttl).max().unwrap_or(WAIT_MIN).clamp(WAIT_MIN, WAIT_MAX)
    }

    /// When new locks are granted again, on the lease clock. `None` if they are.
    pub fn locks_wait_until(&self) -> Option<Nanos> {
        self.locks_wait_until
    }

    pub(crate) fn begin_lock_wait(&mut self) {
        self.locks_wait_until = Some(self.clock() + self.lock_wait_needed());
    }

    pub(crate) fn end_lock_wait_if_due(&mut self) {
        let clock = self.clock();
        self.locks_wait_until.take_if(|until| *until <= clock);
    }

    /// Renews the locks that would expire during the wait. Their holders may have renewed them in the old cluster, and still rely on them.
    pub(crate) fn renew_known_locks(&mut self, draft: &mut Draft) {
        let Some(until) = self.locks_wait_until else { return };
        let with_ancestors = |id| [id].into_iter().chain(self.leases.ancestors(id));
        let ids: BTreeSet<LeaseId> = self.lock_leases().into_iter().flat_map(with_ancestors).collect();
        let rows = ids.into_iter().filter_map(|id| self.leases.get(id));
        let due = rows.filter(|row| !row.terms.is_untimed() && row.deadline < until);
        let ids: Vec<LeaseId> = due.map(|row| renewal_id(&row)).collect();
        let mut renewed = Vec::new();
        self.leases.renew(&ids, self.clock(), &mut renewed);
        draft.changes.extend(renewed.into_iter().map(Change::Lease));
    }

    /// Refuses a write that may take a lock, or join the queue for one. Both branches of a transaction count.
    pub(crate) fn check_lock_wait(&self, write: &Write, at: Nanos) -> Result<(), Refusal> {
        let is_over = |until: &Nanos| *until <= at || self.bugs.has(Bug::LockWaitIgnored);
        let Some(until) = self.locks_wait_until.filter(|until| !is_over(until)) else { return Ok(()) };
        let left = until - at;
        match write {
            Write::Put(put) => self.check_put(put, left),
            Write::Txn(txn) | Write::Enqueue(txn) => self.check_txn_puts(txn, left),
            Write::GrantAll(leases) => leases.iter().try_for_each(|lease| {
                let id = lease.terms.id;
                let queues = !lease.terms.details().resource.is_empty()
                    || lease.keys.iter().any(|(key, _)| is_claim(key, id));
                if queues && !self.leases.contains(id) { Err(Refusal::LocksWait { left }) } else { Ok(()) }
            }),
            _ => Ok(()),
        }
    }

    fn check_txn_puts(&self, txn: &Txn, left: Nanos) -> Result<(), Refusal> {
        txn.success.iter().chain(&txn.failure).try_for_each(|op| match op {
            Op::Put(put) => self.check_put(put, left),
            Op::Txn(nested) => self.check_txn_puts(nested, left),
            Op::Range(_) | Op::DeleteRange(_) => Ok(()),
        })
    }

    fn check_put(&self, put: &Put, left: Nanos) -> Result<(), Refusal> {
        let Put { key, lease: PutLease::Set(lease), .. } = put else { return Ok(()) };
        let lease = *lease;
        // A client whose lease was lost with the old cluster must learn that at once.
        let is_new = self.leases.contains(lease) && self.key(key).is_none_or(|record| record.lease != lease);
        if is_new && is_claim(key, lease) {
            Err(Refusal::LocksWait { left })
        } else if is_new && is_consul_holder(key) {
            Err(Refusal::LockDelay)
        } else {
            Ok(())
        }
    }
}

fn is_consul_holder(key: &[u8]) -> bool {
    key.starts_with(CONSUL_KEYS.as_bytes()) && key.ends_with(CONSUL_HOLDER)
}

fn renewal_id(row: &LeaseRow) -> LeaseId {
    let details = row.terms.details();
    if details.is_holder_only() { details.renewal_id } else { row.terms.id }
}
