//! Counts applied entries for metrics.

use std::sync::Arc;

use tenure_state::applied::{Applied, Change, EndCause, EndedLease, OpReply, Renewed, Reply};
use tenure_state::ids::Nanos;
use tenure_state::record::Event;
use tenure_state::refusal::Refusal;

use crate::effect::{Counters, Failure, LATENESS_BOUNDS_MS, Op, TTL_BOUNDS_S};
use crate::leases::lost_time::LostTime;
use crate::read::ReadCounts;
use crate::writes::commit::{Kind, Running};

impl Counters {
    /// Counts an entry, with its events and changes. Returns its kind and whether it succeeded, if etcd has a metric for its duration.
    pub(crate) fn applied(
        &mut self,
        running: &Running,
        applied: &Applied,
        is_leader: bool,
    ) -> Option<(Op, bool)> {
        // etcd counts a compaction below the compact revision as a success.
        let succeeded = matches!(applied.reply, Ok(_) | Err(Refusal::Compacted));
        match &applied.reply {
            Ok(reply) => self.succeeded(running.kind, reply, applied, is_leader),
            Err(refusal) => {
                if is_leader && matches!(running.kind, Kind::Member { is_promotion: true, .. }) {
                    self.promotion_refused(Failure::Refused(*refusal));
                }
            }
        }
        op_of(running.kind).map(|op| (op, succeeded))
    }

    fn succeeded(&mut self, kind: Kind, reply: &Reply, applied: &Applied, is_leader: bool) {
        self.put_bytes += applied.put_bytes;
        self.count_store_ops(reply, &applied.events);
        match (kind, reply) {
            (Kind::Grant, Reply::Grant { ttl, .. }) => {
                self.leases_granted += 1;
                self.ttls.observe(&TTL_BOUNDS_S, ttl.as_secs());
            }
            (Kind::GrantAll, Reply::GrantAll { results, .. }) => {
                for granted in results.iter().flatten().filter(|granted| !granted.existed) {
                    self.leases_granted += 1;
                    self.ttls.observe(&TTL_BOUNDS_S, granted.ttl.as_secs());
                }
            }
            (Kind::Renew, Reply::Renewed { renewed, .. }) => self.count_renewed(renewed),
            (Kind::Revoke | Kind::AllowCaches, _) => {
                let revoked = applied.ended.iter().filter(|lease| lease.cause != EndCause::ParentRevoked);
                self.leases_revoked += revoked.count() as u64;
            }
            (Kind::TakeOver, _) => self.take_overs += 1,
            (Kind::Member { is_promotion: true, .. }, _) if is_leader => self.learners_promoted += 1,
            (Kind::LeaseStep { .. }, Reply::LeaseStep(step)) => {
                self.lease_steps += 1;
                self.count_renewed(&step.renewed);
                self.leases_expired += step.ended.len() as u64;
            }
            (Kind::Scrub, _) => {
                let gone = |change: &&Change| matches!(change, Change::RecordGone(_));
                self.compacted_keys += applied.changes.iter().filter(gone).count() as u64;
            }
            _ => {}
        }
    }

    /// A lease is late by the time since its deadline, and by the time that the lease clock lost since its last renewal.
    pub(crate) fn count_lateness(&mut self, ended: &[Arc<EndedLease>], clock: Nanos, lost: &LostTime) {
        for lease in ended {
            if matches!(lease.cause, EndCause::NotRenewed | EndCause::LifetimeOver) {
                let renewed = lease.base.saturating_sub(lease.terms.ttl).max(lease.granted_at);
                let late = clock.saturating_sub(lease.deadline) + lost.since(renewed);
                self.lateness.observe(&LATENESS_BOUNDS_MS, late.as_millis());
            }
        }
    }

    fn count_renewed(&mut self, renewed: &[Renewed]) {
        self.leases_renewed += renewed.iter().filter(|renewed| renewed.remaining.is_some()).count() as u64;
    }

    /// Reads are counted where they are served. etcd counts them together with writes.
    pub(crate) fn with_reads(&self, reads: ReadCounts) -> Counters {
        Counters {
            ranges: self.ranges + reads.ranges,
            txns: self.txns + reads.txns,
            read_index_batches: reads.batches,
            read_index_batches_again: reads.batches_again,
            read_indexes_failed: reads.failed,
            ..self.clone()
        }
    }

    /// Counts what an entry did to keys, as etcd does: each operation that ran, and a transaction if it had several.
    fn count_store_ops(&mut self, reply: &Reply, events: &[Event]) {
        match reply {
            Reply::Put(_) => self.puts += 1,
            Reply::DeleteRange(_) | Reply::Break { .. } => self.deletes += 1,
            Reply::Txn(txn) => self.txns += u64::from(self.count_txn_ops(&txn.responses) > 1),
            // etcd deletes each key of a lease by itself, and all of them in one transaction.
            Reply::Revoke { .. } | Reply::RevokeAll { .. } | Reply::LeaseStep(_) => {
                self.deletes += events.len() as u64;
                // Searches for the end of each revision, which can have millions of events.
                let mut rest = events;
                while let Some(first) = rest.first() {
                    let count = rest.partition_point(|event| event.record.at.main == first.record.at.main);
                    self.txns += u64::from(count > 1);
                    rest = &rest[count..];
                }
            }
            _ => {}
        }
    }

    fn count_txn_ops(&mut self, replies: &[OpReply]) -> usize {
        let count = |reply: &OpReply| {
            match reply {
                OpReply::Range(_) => self.ranges += 1,
                OpReply::Put(_) => self.puts += 1,
                OpReply::DeleteRange(_) => self.deletes += 1,
                OpReply::Txn(txn) => return self.count_txn_ops(&txn.responses),
            }
            1
        };
        replies.iter().map(count).sum()
    }
}

/// `None` for changes of members, which etcd does not time.
fn op_of(kind: Kind) -> Option<Op> {
    let op = match kind {
        Kind::Put => Op::Put,
        Kind::DeleteRange => Op::DeleteRange,
        Kind::Txn => Op::Txn,
        Kind::Compact => Op::Compaction,
        Kind::Grant | Kind::GrantAll => Op::LeaseGrant,
        Kind::Revoke => Op::LeaseRevoke,
        Kind::Alarm => Op::Alarm,
        Kind::Scrub
        | Kind::Renew
        | Kind::LeaseStep { .. }
        | Kind::TakeOver
        | Kind::Nothing
        | Kind::UseFormat
        | Kind::Leadership
        | Kind::WaitForHolders
        | Kind::AllowCaches
        | Kind::Jump { .. }
        | Kind::Auth => Op::Other,
        Kind::Member { .. } => return None,
    };
    Some(op)
}
