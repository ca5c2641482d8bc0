//! The replies to the latest writes that had an ID, so that a repeat gets the reply of the first attempt.
//!
//! Each member applies the write, so each knows the reply. Replies can contain values, and are kept only in memory. A member that lacks one
//! still has the [receipt](tenure_state::receipts), and the client can ask another member.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use tenure_state::applied::{Applied, Change, OpReply, Reply, TxnReply};
use tenure_state::ids::{WriteDigest, WriteId};
use tenure_state::record::Record;
use tenure_state::refusal::Refusal;

use crate::space_limit;

const BYTES_MAX: u64 = 32 << 20;
/// The approximate size of a reply, an operation or a record, without keys and values.
const ITEM_BYTES: usize = 256;
/// A larger reply would displace too many others.
const REPLY_BYTES_MAX: usize = 4 << 20;

pub(crate) struct Replies {
    by_digest: BTreeMap<WriteDigest, Result<Reply, Refusal>>,
    /// Oldest first, each with its size.
    in_order: VecDeque<(WriteDigest, usize)>,
    bytes: usize,
    bytes_max: usize,
}

impl Replies {
    pub(crate) fn new(memory_bytes: u64) -> Replies {
        let bytes_max = space_limit::share(memory_bytes, 64).min(BYTES_MAX) as usize;
        Replies { by_digest: BTreeMap::new(), in_order: VecDeque::new(), bytes: 0, bytes_max }
    }

    /// Keeps the reply if the entry got a receipt.
    pub(crate) fn applied(&mut self, applied: &Applied) {
        let Some(Change::Receipt(receipt)) = applied.changes.last() else { return };
        let bytes = ITEM_BYTES + applied.reply.as_ref().map_or(0, reply_bytes);
        if bytes > REPLY_BYTES_MAX.min(self.bytes_max) {
            return;
        }
        self.by_digest.insert(receipt.digest, applied.reply.clone());
        self.in_order.push_back((receipt.digest, bytes));
        self.bytes += bytes;
        while self.bytes > self.bytes_max
            && let Some((oldest, bytes)) = self.in_order.pop_front()
        {
            self.by_digest.remove(&oldest);
            self.bytes -= bytes;
        }
    }

    /// The reply to the first attempt of a write, if this member has it.
    pub(crate) fn first(&self, id: WriteId) -> Option<Result<Reply, Refusal>> {
        self.by_digest.get(&id.digest).cloned()
    }
}

fn reply_bytes(reply: &Reply) -> usize {
    match reply {
        Reply::Put(put) => records_bytes(put.prev.as_slice()),
        Reply::DeleteRange(delete) => records_bytes(&delete.prevs),
        Reply::Txn(txn) => txn_bytes(txn),
        Reply::GrantAll { results, .. } => size_of_val(&results[..]),
        Reply::RevokeAll { not_found, .. } => size_of_val(&not_found[..]),
        _ => 0,
    }
}

fn txn_bytes(txn: &TxnReply) -> usize {
    let of_op = |op: &OpReply| match op {
        OpReply::Range(range) => records_bytes(&range.records),
        OpReply::Put(put) => records_bytes(put.prev.as_slice()),
        OpReply::DeleteRange(delete) => records_bytes(&delete.prevs),
        OpReply::Txn(nested) => txn_bytes(nested),
    };
    txn.responses.iter().map(|op| ITEM_BYTES + of_op(op)).sum()
}

/// Stops counting where the reply is too large in any case.
fn records_bytes(records: &[Arc<Record>]) -> usize {
    let counted = records.iter().take(REPLY_BYTES_MAX / ITEM_BYTES);
    counted.map(|record| ITEM_BYTES + record.key.len() + record.value.len()).sum()
}
