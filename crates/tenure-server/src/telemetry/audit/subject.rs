//! The *subject* of a call: the keys and leases that it names, and what it has changed. Services fill it in, and the audit log and the
//! log of slow requests print it.

use serde::Serialize;
use tenure_state::applied::{DeleteReply, OpReply, TxnReply};
use tenure_state::command::{Op, Txn};
use tenure_state::ids::{LeaseId, Nanos, Revision};
use tenure_state::key::KeyRange;

#[derive(Debug, Default)]
pub(crate) struct Subject {
    /// `None` if the call does not say which keys it changes, as a revoke does not.
    pub(crate) keys: Option<Vec<(Access, KeyRange)>>,
    pub(crate) leases: Vec<LeaseId>,
    /// The new TTL of these leases.
    pub(crate) ttl: Option<Nanos>,
    /// An administrative call in the words of its command, such as `user add ann`, or what a part of a call does.
    pub(crate) change: Option<String>,
    /// The method can write, but this call only reads.
    pub(crate) is_read: bool,
    /// The client only checks that the member answers, and expects a refusal.
    pub(crate) is_probe: bool,

    /// The revision after the write, once it is applied.
    pub(crate) revision: Option<Revision>,
    /// How many keys it has deleted by name or range.
    pub(crate) deleted: Option<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Access {
    Get,
    Watch,
    Put,
    Delete,
    Cache,
}

impl Subject {
    pub(crate) fn add(&mut self, access: Access, range: KeyRange) {
        self.keys.get_or_insert_default().push((access, range));
    }

    pub(crate) fn first_range(&self) -> Option<&KeyRange> {
        Some(&self.keys.as_ref()?.first()?.1)
    }

    /// Adds the keys of both branches and of the comparisons, until it has `len_max`.
    pub(crate) fn add_txn(&mut self, txn: &Txn, len_max: usize) {
        let is_full = |subject: &mut Subject| subject.keys.get_or_insert_default().len() >= len_max;
        for op in txn.success.iter().chain(&txn.failure) {
            if is_full(self) {
                return;
            }
            match op {
                Op::Txn(nested) => self.add_txn(nested, len_max),
                Op::Range(read) => self.add(Access::Get, read.range.clone()),
                Op::Put(put) => self.add(Access::Put, KeyRange::One(put.key.clone())),
                Op::DeleteRange(delete) => self.add(Access::Delete, delete.range.clone()),
            }
        }
        for compare in &txn.compare {
            if !is_full(self) {
                self.add(Access::Get, compare.range.clone());
            }
        }
    }

    pub(crate) fn has_writes(&self) -> bool {
        self.keys.iter().flatten().any(|(access, _)| matches!(access, Access::Put | Access::Delete))
    }

    pub(crate) fn deleted(&mut self, reply: &DeleteReply) {
        self.revision = Some(reply.revision);
        *self.deleted.get_or_insert(0) += reply.deleted;
    }

    /// Replaces the keys with those that the transaction has written.
    pub(crate) fn applied(&mut self, txn: &Txn, reply: &TxnReply) {
        self.keys.get_or_insert_default().clear();
        self.add_writes(txn, reply);
        self.revision = Some(reply.revision);
    }

    fn add_writes(&mut self, txn: &Txn, reply: &TxnReply) {
        for done in txn.branch(reply.succeeded).iter().zip(&reply.responses) {
            match done {
                (Op::Txn(nested), OpReply::Txn(reply)) => self.add_writes(nested, reply),
                (Op::Put(put), _) => self.add(Access::Put, KeyRange::One(put.key.clone())),
                (Op::DeleteRange(delete), OpReply::DeleteRange(reply)) => {
                    self.add(Access::Delete, delete.range.clone());
                    self.deleted(reply);
                }
                _ => {}
            }
        }
    }

    pub(super) fn may_touch(&self, prefixes: &[KeyRange]) -> bool {
        let overlap =
            |one: &KeyRange, other: &KeyRange| one.contains(other.start()) || other.contains(one.start());
        let is_meant = |(_, range): &(Access, KeyRange)| prefixes.iter().any(|prefix| overlap(prefix, range));
        self.keys.as_ref().is_none_or(|keys| keys.iter().any(is_meant))
    }
}
