//! Collects the records of a read. It keeps only records that the response may still need, and fails if the response becomes too large for
//! any client, or for the memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use tenure_proto::mvccpb;
use tenure_state::applied::{RangeReply, Shown};
use tenure_state::command::Range;
use tenure_state::ids::{Revision, RevisionAt};
use tenure_state::range::{
    finish, has_bounds, is_cut_after_sort, is_within_bounds, shown, sorts_by_value, trim,
};
use tenure_state::record::Record;
use tenure_state::txn::READ_RECORDS_MAX;
use tokio::sync::{OwnedSemaphorePermit, SemaphorePermit};
use tonic::Status;

use crate::calls::response_memory::{FREE_BYTES, MEDIUM_BYTES};
use crate::edge::large::Weighed;
use crate::edge::{Context, REPLY_BYTES_MAX, errors};

/// Memory for a record in a response, without its key and value.
pub(super) const RECORD_BYTES: usize = size_of::<mvccpb::KeyValue>();
/// Memory for a record in a list, which is copied once.
pub(super) const LISTED_BYTES: usize = 2 * size_of::<Arc<Record>>();

// A transaction whose reads were cut short must not get a response.
const _: () = assert!(READ_RECORDS_MAX * RECORD_BYTES > REPLY_BYTES_MAX);

/// If the limit is larger, surplus records are kept until the end. Removing them earlier would take too long without a break.
const TRIM_LIMIT_MAX: i64 = 4096;

/// Memory for the keys and values of a response.
#[derive(Clone, Copy)]
pub(super) struct Weight {
    bytes: usize,
    evictable_bytes: usize,
    bytes_max: usize,
}

impl Weight {
    pub(super) fn new(bytes_max: usize) -> Weight {
        Weight { bytes: 0, evictable_bytes: 0, bytes_max }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// What the response keeps in memory if the store deletes its records.
    pub(super) fn kept_bytes(&self) -> usize {
        self.bytes - self.evictable_bytes
    }

    /// Fails if the response becomes too large with `records`. A record counts with the memory that it needs while the response is built,
    /// which is more than its part of the message.
    pub(super) fn add(&mut self, records: &[Arc<Record>], shown: Shown) -> Result<(), Status> {
        let value_bytes = |record: &Record| if shown == Shown::All { record.value.len() } else { 0 };
        let bytes = |record: &Arc<Record>| RECORD_BYTES + record.key.len() + value_bytes(record);
        self.bytes += records.iter().map(bytes).sum::<usize>();
        if shown == Shown::All {
            self.evictable_bytes += records.iter().map(|record| record.value.evictable_len()).sum::<usize>();
        }
        if self.bytes > self.bytes_max {
            return Err(errors::reply_too_large(self.bytes, self.bytes_max));
        }
        Ok(())
    }
}

/// The memory that a call needs for its ranges before it has reserved any.
pub(super) struct Gathering<'a> {
    ctx: &'a Context,
    pub(super) weight: Weight,
    pub(super) bytes: usize,
    shared_bytes: usize,
    paging: Option<SemaphorePermit<'a>>,
    permit: Option<OwnedSemaphorePermit>,
}

impl<'a> Gathering<'a> {
    pub(super) fn new(ctx: &'a Context, reply_bytes_max: usize) -> Gathering<'a> {
        Gathering {
            ctx,
            weight: Weight::new(reply_bytes_max),
            bytes: 0,
            shared_bytes: 0,
            paging: None,
            permit: None,
        }
    }

    /// `shared_bytes` are values that the store has in memory now. They need memory only if it evicts them meanwhile.
    async fn grow(&mut self, bytes: usize, shared_bytes: usize) -> Result<(), Status> {
        self.bytes += bytes;
        if self.bytes > self.ctx.limits.gathered_bytes_max {
            return Err(errors::no_memory(
                "for this read; read fewer keys at once, or do not sort them by value",
            ));
        }
        self.shared_bytes += shared_bytes;
        if self.bytes + self.shared_bytes > MEDIUM_BYTES && self.paging.is_none() {
            self.paging = Some(self.ctx.response_memory.paging_read().await?);
        }
        if self.bytes + self.shared_bytes > FREE_BYTES && self.permit.is_none() {
            self.permit = Some(self.ctx.response_memory.gatherer().await?);
        }
        Ok(())
    }
}

/// The records of one range.
pub(super) struct Gathered {
    range: Range,
    /// Kept in pages, because a single long list would be copied each time it grows.
    pages: Weighed<Vec<Vec<Arc<Record>>>>,
    /// A sort by value works on copies with inline values. The response gets these again, so that it holds no values.
    evictable: BTreeMap<RevisionAt, Arc<Record>>,
    /// Its part of [`Gathering::bytes`].
    bytes: usize,
}

impl Gathered {
    pub(super) fn new(range: Range) -> Gathered {
        Gathered { range, pages: Weighed::new(Vec::new(), 0), evictable: BTreeMap::new(), bytes: 0 }
    }

    pub(super) async fn add(
        &mut self,
        mut records: Vec<Arc<Record>>,
        call: &mut Gathering<'_>,
    ) -> Result<(), Status> {
        if has_bounds(&self.range) {
            records.retain(|record| is_within_bounds(record, &self.range));
        }
        let is_cut_after_sort = is_cut_after_sort(&self.range);
        let needs_values = sorts_by_value(&self.range);
        if !is_cut_after_sort {
            call.weight.add(&records, shown(&self.range))?;
        }
        let mut bytes = records.len() * LISTED_BYTES;
        let mut shared_bytes = 0;
        for record in records.iter().filter(|record| needs_values && record.value.evictable_len() > 0) {
            if record.value.is_evicted() {
                bytes += record.value.len()
            } else {
                shared_bytes += record.value.len()
            }
            self.evictable.insert(record.at, Arc::clone(record));
        }
        call.grow(bytes, shared_bytes).await?;
        self.bytes += bytes;
        if needs_values {
            records = call.ctx.values().inline(records).await?;
        }
        let pages = self.pages.grow(records.len() * RECORD_BYTES);
        match pages.first_mut() {
            Some(kept) if is_cut_after_sort && self.range.limit <= TRIM_LIMIT_MAX => {
                kept.extend(records);
                trim(kept, &self.range);
                let left = kept
                    .iter()
                    .map(|record| LISTED_BYTES + if needs_values { record.value.len() } else { 0 });
                let freed = self.bytes.saturating_sub(left.sum());
                self.bytes -= freed;
                call.bytes -= freed;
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
        let Gathered { range, pages, mut evictable, bytes: _ } = self;
        let mut weighed = *weight;
        let finished = pages.map(move |pages| {
            let mut pages = pages.into_iter();
            let mut records = pages.next().unwrap_or_default();
            records.extend(pages.flatten());
            let (mut records, more) = finish(records, &range);
            if !evictable.is_empty() {
                records = records
                    .into_iter()
                    .map(|record| evictable.remove(&record.at).unwrap_or(record))
                    .collect();
            }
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
