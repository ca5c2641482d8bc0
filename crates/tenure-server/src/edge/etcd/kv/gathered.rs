//! Collects the records of a read. It keeps only records that the response may still need, and fails if the response becomes too large for
//! any client.

use std::sync::Arc;

use tenure_proto::mvccpb;
use tenure_state::applied::{OpReply, RangeReply, Shown, TxnReply};
use tenure_state::command::Range;
use tenure_state::ids::Revision;
use tenure_state::range::{finish, has_bounds, is_cut_after_sort, is_within_bounds, shown, trim};
use tenure_state::record::Record;
use tenure_state::txn::READ_RECORDS_MAX;
use tonic::Status;

use crate::edge::large::Weighed;
use crate::edge::{REPLY_BYTES_MAX, errors};

/// Memory for a record in a response, without its key and value.
pub(super) const RECORD_BYTES: usize = size_of::<mvccpb::KeyValue>();
// A transaction whose reads were cut short must not get a response.
const _: () = assert!(READ_RECORDS_MAX * RECORD_BYTES > REPLY_BYTES_MAX);

/// If the limit is larger, surplus records are kept until the end. Removing them earlier would take too long without a break.
const TRIM_LIMIT_MAX: i64 = 4096;

/// Memory for the keys and values of a response.
#[derive(Clone, Copy)]
pub(super) struct Weight {
    bytes: usize,
    bytes_max: usize,
}

impl Weight {
    pub(super) fn new(bytes_max: usize) -> Weight {
        Weight { bytes: 0, bytes_max }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Fails if the response becomes too large with `records`. A record counts with the memory that it needs while the response is built,
    /// which is more than its part of the message.
    pub(super) fn add(&mut self, records: &[Arc<Record>], shown: Shown) -> Result<(), Status> {
        let value_bytes = |record: &Record| if shown == Shown::All { record.value.len() } else { 0 };
        let bytes = |record: &Arc<Record>| RECORD_BYTES + record.key.len() + value_bytes(record);
        self.bytes += records.iter().map(bytes).sum::<usize>();
        if self.bytes > self.bytes_max {
            return Err(errors::reply_too_large(self.bytes, self.bytes_max));
        }
        Ok(())
    }

    pub(super) fn add_txn(&mut self, reply: &TxnReply) -> Result<(), Status> {
        reply.responses.iter().try_for_each(|response| match response {
            OpReply::Range(range) => self.add(&range.records, range.shown),
            OpReply::Put(put) => self.add(put.prev.as_slice(), Shown::All),
            OpReply::DeleteRange(delete) => self.add(&delete.prevs, Shown::All),
            OpReply::Txn(nested) => self.add_txn(nested),
        })
    }
}

/// The number of records that a transaction returns.
pub(super) fn records_in(reply: &TxnReply) -> usize {
    let records = reply.responses.iter().map(|response| match response {
        OpReply::Range(range) => range.records.len(),
        OpReply::Put(_) => 1,
        OpReply::DeleteRange(delete) => delete.prevs.len(),
        OpReply::Txn(nested) => records_in(nested),
    });
    records.sum()
}

/// The records of one range.
pub(super) struct Gathered {
    range: Range,
    /// Kept in pages, because a single long list would be copied each time it grows.
    pages: Weighed<Vec<Vec<Arc<Record>>>>,
}

impl Gathered {
    pub(super) fn new(range: Range) -> Gathered {
        Gathered { range, pages: Weighed::new(Vec::new(), 0) }
    }

    pub(super) fn add(&mut self, mut records: Vec<Arc<Record>>, weight: &mut Weight) -> Result<(), Status> {
        if has_bounds(&self.range) {
            records.retain(|record| is_within_bounds(record, &self.range));
        }
        let is_cut_after_sort = is_cut_after_sort(&self.range);
        if !is_cut_after_sort {
            weight.add(&records, shown(&self.range))?;
        }
        let pages = self.pages.grow(records.len() * RECORD_BYTES);
        match pages.first_mut() {
            Some(kept) if is_cut_after_sort && self.range.limit <= TRIM_LIMIT_MAX => {
                kept.extend(records);
                trim(kept, &self.range);
            }
            _ => pages.push(records),
        }
        Ok(())
    }

    /// Sorts the collected records and applies the limit. `revision` is the revision that was read, and `count` the number of keys in the
    /// range.
    pub(super) async fn finish(
        self,
        revision: Revision,
        count: i64,
        weight: &mut Weight,
    ) -> Result<Weighed<RangeReply>, Status> {
        let Gathered { range, pages } = self;
        let mut weighed = *weight;
        let finished = pages.map(move |pages| {
            let mut pages = pages.into_iter();
            let mut records = pages.next().unwrap_or_default();
            records.extend(pages.flatten());
            let (records, more) = finish(records, &range);
            let shown = shown(&range);
            if is_cut_after_sort(&range) {
                weighed.add(&records, shown)?;
            }
            Ok::<_, Status>((RangeReply { revision, records, count, more, shown }, weighed))
        });
        let (reply, weighed) = finished.await??;
        *weight = weighed;
        Ok(Weighed::new(reply, weighed.bytes()))
    }
}

#[cfg(test)]
mod tests;
