//! Reads a range in pages, all at one revision.

use std::sync::Arc;

use bytes::Bytes;
use tenure_state::State;
use tenure_state::command::Range;
use tenure_state::ids::{Nanos, Revision};
use tenure_state::key::KeyRange;
use tenure_state::range;
use tenure_state::record::Record;
use tenure_state::refusal::Refusal;

use super::PageLimit;
use crate::effect::RangePage;

/// The number of records to read at once, whatever their size. A page can exceed its size limit by these records.
const LOOK_RECORDS: usize = 64;

pub(super) struct RangeRead {
    range: Range,
    /// The same on all pages.
    pub(super) at: Revision,
    pub(super) since: Nanos,
    /// Where to continue. The outer `None` means that the range is complete, the inner one that it starts from the beginning.
    next: Option<Option<Bytes>>,
    /// The number of records that are still needed.
    wanted: usize,
    count: u64,
    page: Vec<Arc<Record>>,
    page_bytes: usize,
    /// The page was sent. The read continues when the client asks for the next one.
    pub(super) sent: bool,
}

impl RangeRead {
    pub(super) fn new(range: Range, at: Revision, since: Nanos) -> RangeRead {
        RangeRead {
            wanted: range::needed(&range),
            range,
            at,
            since,
            next: Some(None),
            count: 0,
            page: Vec::new(),
            page_bytes: 0,
            sent: false,
        }
    }

    /// Reads until the page is full or `looks` is used up. Returns `None` in the second case, and continues in the next turn.
    pub(super) fn advance(
        &mut self,
        state: &State,
        page_limit: PageLimit,
        looks: &mut usize,
    ) -> Result<Option<RangePage>, Refusal> {
        while let Some(from) = self.next.clone() {
            if *looks == 0 {
                return Ok(None);
            }
            if self.wanted == 0 {
                let page = state.count_page(&self.range.range, from.as_ref(), self.at, *looks)?;
                *looks = looks.saturating_sub(page.looks.max(1));
                self.count += page.count;
                self.next = page.next.map(Some);
                continue;
            }
            let left = page_limit.records.saturating_sub(self.page.len()).min(LOOK_RECORDS);
            let limit = left.min(self.wanted).min(*looks).max(1);
            let page = state.range_page(&self.range.range, from.as_ref(), self.at, limit)?;
            *looks = looks.saturating_sub(page.looks.max(1));
            self.count += page.records.len() as u64;
            self.wanted -= page.records.len();
            self.page_bytes +=
                page.records.iter().map(|record| record.key.len() + record.value.len()).sum::<usize>();
            self.page.extend(page.records);
            self.next = page.next.map(Some);
            let full = self.page.len() >= page_limit.records || self.page_bytes >= page_limit.bytes;
            if full && self.next.is_some() {
                self.page_bytes = 0;
                self.sent = true;
                let records = std::mem::take(&mut self.page);
                return Ok(Some(RangePage { records, at: self.at, count: None }));
            }
        }
        let records = std::mem::take(&mut self.page);
        Ok(Some(RangePage { records, at: self.at, count: Some(self.count as i64) }))
    }
}

/// The answer to a read of a single key. Most reads are of this kind, so they do without the bookkeeping of long ones.
pub(super) fn one(state: &State, range: &Range, at: Revision) -> Option<RangePage> {
    let KeyRange::One(key) = &range.range else { return None };
    let record = state.get(key, at);
    let count = i64::from(record.is_some());
    let records = record.filter(|_| !range.count_only).into_iter().cloned().collect();
    Some(RangePage { records, at, count: Some(count) })
}
