//! Reads a read-only transaction in pages: first its comparisons, then the ranges of the branch that they choose. Everything is read at the
//! revision at which the transaction started.
//!
//! The result is the same as that of `State::read_txn` at that time. Only one page is kept in memory, whatever the size of the ranges.

use std::sync::Arc;

use tenure_state::State;
use tenure_state::command::{Op, Txn};
use tenure_state::effort::Effort;
use tenure_state::fetch::Fetch;
use tenure_state::ids::{Nanos, Revision};
use tenure_state::record::Record;
use tenure_state::refusal::Refusal;
use tenure_state::txn::{Comparing, check_revision};

use super::PageLimit;
use super::range::RangeRead;
use crate::effect::{RangePage, TxnPage};

pub(super) struct TxnRead {
    at: Revision,
    /// The compact revision at the start. It decides which revisions can be read.
    compacted: Revision,
    /// The oldest revision that the transaction may read.
    pub(super) oldest: Revision,
    pub(super) since: Nanos,
    /// The number of ranges in the chosen branch.
    pub(super) ranges: usize,
    phase: Phase,
    page: Vec<RangePage>,
    page_records: usize,
    page_bytes: usize,
    /// The page was sent. The read continues when the client asks for the next one.
    pub(super) sent: bool,
}

enum Phase {
    Compare(Txn, Comparing),
    Read(Reading),
}

struct Reading {
    succeeded: bool,
    current: Option<RangeRead>,
    /// The ranges after the current one, in reverse order.
    rest: Vec<RangeRead>,
}

impl TxnRead {
    pub(super) fn new(txn: Txn, state: &State, since: Nanos) -> TxnRead {
        assert!(txn.is_read_only(), "a transaction that writes goes through the log");
        let at = state.revision();
        let compacted = state.compacted();
        let ops = txn.success.iter().chain(&txn.failure);
        let asked = ops.filter_map(|op| match op {
            Op::Range(range) if range.revision > 0 => Some(Revision(range.revision)),
            _ => None,
        });
        TxnRead {
            at,
            compacted,
            oldest: asked.filter(|asked| *asked >= compacted).fold(at, Revision::min),
            since,
            ranges: 0,
            phase: Phase::Compare(txn, Comparing::default()),
            page: Vec::new(),
            page_records: 0,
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
        fetch: &mut Fetch,
    ) -> Result<Option<TxnPage>, Refusal> {
        if let Phase::Compare(txn, comparing) = &mut self.phase {
            let mut effort = Effort::new(*looks);
            let decided = comparing.advance(state, &txn.compare, self.at, &mut effort, fetch)?;
            *looks = effort.left();
            let Some(succeeded) = decided else { return Ok(None) };
            let txn = std::mem::take(txn);
            self.ranges = txn.branch(succeeded).len();
            self.phase = Phase::Read(self.begin_reading(txn, succeeded)?);
        }
        let Phase::Read(reading) = &mut self.phase else { unreachable!("the comparisons are decided") };
        while let Some(range) = &mut reading.current {
            let Some(part) = range.advance(state, page_limit, looks)? else { return Ok(None) };
            if part.count.is_some() {
                reading.current = reading.rest.pop();
            }
            self.page_records += part.records.len();
            self.page_bytes += bytes_of(&part.records);
            self.page.push(part);
            let full = self.page_records >= page_limit.records || self.page_bytes >= page_limit.bytes;
            if full && reading.current.is_some() {
                break;
            }
        }
        self.page_records = 0;
        self.page_bytes = 0;
        self.sent = true;
        Ok(Some(TxnPage {
            at: self.at,
            succeeded: reading.succeeded,
            ranges: std::mem::take(&mut self.page),
            done: reading.current.is_none(),
        }))
    }

    fn begin_reading(&self, txn: Txn, succeeded: bool) -> Result<Reading, Refusal> {
        let mut rest = Vec::new();
        let branch = if succeeded { txn.success } else { txn.failure };
        for op in branch {
            let Op::Range(range) = op else { unreachable!("a transaction that only reads has only ranges") };
            check_revision(range.revision, self.at, self.compacted)?;
            let at = if range.revision > 0 { Revision(range.revision) } else { self.at };
            rest.push(RangeRead::new(range, at, self.since));
        }
        rest.reverse();
        Ok(Reading { succeeded, current: rest.pop(), rest })
    }
}

fn bytes_of(records: &[Arc<Record>]) -> usize {
    records.iter().map(|record| record.key.len() + record.value.len()).sum()
}

#[cfg(test)]
mod tests;
