//! Reads a range with all of its options, over several turns if it has many keys. The store must not change meanwhile.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::mem;

use bytes::Bytes;

use super::Mvcc;
use crate::applied::RangeReply;
use crate::command::Range;
use crate::effort::Effort;
use crate::fetch::Fetch;
use crate::ids::Revision;
use crate::range;
use crate::record::Record;
use crate::refusal::Refusal;
use crate::value::SMALL_BYTES_MAX;

/// A range that is being read.
pub(crate) struct Reading {
    range: Range,
    /// The revision to read, and the one to report.
    at: Revision,
    current: Revision,
    /// The key to continue with.
    next: Option<Bytes>,
    records: Vec<Arc<Record>>,
    count: u64,
}

impl Mvcc {
    /// Begins a read. See [`Mvcc::resolve`] for `current`.
    pub fn read(&self, range: Range, current: Revision) -> Result<Reading, Refusal> {
        let at = self.resolve(range.revision, current)?;
        Ok(Reading { range, at, current, next: None, records: Vec::new(), count: 0 })
    }
}

impl Reading {
    /// Returns the reply once the range is complete.
    pub(crate) fn advance(
        &mut self,
        mvcc: &Mvcc,
        effort: &mut Effort,
        fetch: &mut Fetch,
    ) -> Option<RangeReply> {
        if self.records.len() < range::needed(&self.range) {
            self.collect(mvcc, effort, fetch);
            if self.next.is_none() {
                return Some(self.finish(mvcc, effort));
            }
        }
        if effort.is_spent() || fetch.is_waiting() {
            return None;
        }
        let page = mvcc.count(&self.range.range, self.next.as_ref(), self.at, effort.left());
        effort.spend(page.looks);
        self.count += page.count;
        self.next = page.next;
        self.next.is_none().then(|| self.finish(mvcc, effort))
    }

    /// Stops when it has all records that it needs. The other keys are only counted.
    fn collect(&mut self, mvcc: &Mvcc, effort: &mut Effort, fetch: &mut Fetch) {
        let from = self.next.take();
        let needed = range::needed(&self.range);
        for (key, record) in mvcc.keys_in(&self.range.range, from.as_ref(), self.at) {
            if self.records.len() == needed || effort.is_spent() {
                self.next = Some(key.clone());
                return;
            }
            effort.spend(
                1 + range::sort_effort(&self.range, key.len(), record.map_or(0, |record| record.value.len())),
            );
            if let Some(record) = record {
                let kept = if range::sorts_by_value(&self.range) {
                    fetch.get(record)
                } else {
                    Some(Arc::clone(record))
                };
                let Some(kept) = kept else {
                    self.next = Some(key.clone());
                    return fetch.want(mvcc.upcoming(&self.range.range, key, self.at));
                };
                self.count += 1;
                self.records.push(kept);
                range::trim(&mut self.records, &self.range);
            }
        }
    }

    fn finish(&mut self, mvcc: &Mvcc, effort: &mut Effort) -> RangeReply {
        effort.spend(self.records.len());
        let (mut records, more) = range::finish(mem::take(&mut self.records), &self.range);
        if range::sorts_by_value(&self.range) {
            // The sort has worked on copies with inline values, which the reply would keep in memory.
            for record in records.iter_mut().filter(|record| record.value.len() > SMALL_BYTES_MAX) {
                *record = Arc::clone(mvcc.get(&record.key, self.at).expect("it was just read"));
            }
        }
        let count = self.count as i64;
        let shown = range::shown(&self.range);
        RangeReply { revision: self.current, records, count, more, shown }
    }
}
