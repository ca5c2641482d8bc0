//! Executes a transaction, over several turns if it has much to do. Its changes become visible together.

use alloc::vec::{self, Vec};

use super::plan::{Planning, Step, check_revision};
use crate::State;
use crate::applied::{OpReply, RangeReply, Shown, TxnReply};
use crate::command::{Op, Put, Range, Txn};
use crate::fetch::Fetch;
use crate::mvcc::Reading;
use crate::refusal::Refusal;
use crate::write::{Deleting, Draft};

/// No response can have this many records, so further reads of a transaction return nothing. This saves the memory of members that apply
/// entries from before the limit [`super::KEYS_READ_MAX`].
pub const READ_RECORDS_MAX: usize = 23_000_000;

/// A transaction that is being executed.
pub(crate) struct Executing {
    /// Until the plan is complete.
    planning: Option<Planning>,
    steps: vec::IntoIter<Step>,
    /// The operation that is partly done.
    begun: Option<Begun>,
    /// The replies of the transactions that have begun, outermost first.
    open: Vec<TxnReply>,
    /// How many records its reads have returned.
    read_count: usize,
}

enum Begun {
    Read(Reading),
    Put(Put),
    Delete(Deleting),
}

impl Executing {
    pub(crate) fn new(txn: Txn) -> Executing {
        let planning = Some(Planning::new(txn));
        Executing { planning, steps: Vec::new().into_iter(), begun: None, open: Vec::new(), read_count: 0 }
    }

    /// Returns the reply once the transaction is done. It refuses only before its first change.
    pub(crate) fn advance(
        &mut self,
        state: &mut State,
        draft: &mut Draft,
    ) -> Result<Option<TxnReply>, Refusal> {
        if let Some(planning) = &mut self.planning {
            let Some(steps) = planning.advance(state, &mut draft.effort, &mut draft.fetch)? else {
                return Ok(None);
            };
            self.planning = None;
            self.steps = steps.into_iter();
        }
        while !draft.effort.is_spent() && !draft.fetch.is_waiting() {
            let response = match self.begun.take() {
                Some(begun) => self.resume(state, begun, draft),
                None => self.next_step(state, draft),
            };
            match (response, self.open.last_mut()) {
                (None, _) => {}
                (Some(response), Some(txn)) => txn.responses.push(response),
                (Some(OpReply::Txn(reply)), None) => return Ok(Some(reply)),
                (Some(_), None) => unreachable!("each operation is in a transaction"),
            }
        }
        Ok(None)
    }

    /// Returns the response of an operation or transaction that this step completes.
    fn next_step(&mut self, state: &mut State, draft: &mut Draft) -> Option<OpReply> {
        draft.effort.spend(1);
        let revision = draft.revision();
        match self.steps.next().expect("a plan ends with its transaction") {
            Step::Begin(succeeded) => {
                self.open.push(TxnReply { revision, succeeded, responses: Vec::new() });
                None
            }
            Step::Range(_) if self.read_count >= READ_RECORDS_MAX => {
                let records = Vec::new();
                let shown = Shown::All;
                Some(OpReply::Range(RangeReply { revision, records, count: 0, more: true, shown }))
            }
            Step::Range(range) => {
                let reading = state.mvcc.read(range, revision).expect("the plan has checked the revision");
                self.resume(state, Begun::Read(reading), draft)
            }
            Step::Put(put) => self.resume(state, Begun::Put(put), draft),
            Step::Delete(delete) => self.resume(state, Begun::Delete(Deleting::new(delete)), draft),
            Step::End => self.open.pop().map(|txn| OpReply::Txn(TxnReply { revision, ..txn })),
        }
    }

    fn resume(&mut self, state: &mut State, mut begun: Begun, draft: &mut Draft) -> Option<OpReply> {
        let response = match &mut begun {
            Begun::Read(reading) => {
                reading.advance(&state.mvcc, &mut draft.effort, &mut draft.fetch).map(|mut reply| {
                    // Otherwise, records that were filtered out would still take memory.
                    reply.records.shrink_to_fit();
                    self.read_count += reply.records.len();
                    OpReply::Range(reply)
                })
            }
            Begun::Put(put) => state
                .try_put(put, draft)
                .expect("the plan has checked the lease and the key")
                .map(OpReply::Put),
            Begun::Delete(deleting) => deleting.advance(state, draft).map(OpReply::DeleteRange),
        };
        self.begun = response.is_none().then_some(begun);
        response
    }
}

impl State {
    /// Evaluates a read-only transaction at once. Members serve them in pages, and tests compare their result with this one.
    pub fn read_txn(&self, txn: &Txn) -> Result<TxnReply, Refusal> {
        assert!(txn.is_read_only(), "a transaction that writes goes through the log");
        let revision = self.revision();
        let succeeded = self.holds(&txn.compare, &mut Fetch::default());
        let read = |range: &Range| {
            check_revision(range.revision, revision, self.compacted())?;
            self.range(range).map(OpReply::Range)
        };
        let ops = txn.branch(succeeded).iter();
        let responses = ops.filter_map(|op| if let Op::Range(range) = op { Some(read(range)) } else { None });
        Ok(TxnReply { revision, succeeded, responses: responses.collect::<Result<_, _>>()? })
    }
}
