//! One interface for all *long reads*, such as ranges and lists of leases. Each does a limited amount of work in a turn and continues in
//! the next, so that it does not delay renewals.

use tenure_state::State;
use tenure_state::applied::Change;
use tenure_state::fetch::Fetch;
use tenure_state::ids::{Nanos, Revision};
use tenure_state::refusal::Refusal;

use super::PAGE;
use super::ended::EndedRead;
use super::last_change::LastChangeRead;
use super::lease_state_index::LeaseStateIndex;
use super::list::ListRead;
use super::queues::QueuesRead;
use super::range::RangeRead;
use super::table::TableRead;
use super::timeline::TimelineRead;
use super::txn::TxnRead;
use crate::effect::Answer;

/// How long a read can delay the deletion of old versions that it needs.
const PIN_MAX: Nanos = Nanos::from_secs(5);

pub(super) enum LongRead {
    Range(RangeRead),
    Txn(Box<TxnRead>),
    HashKv(tenure_state::HashKv),
    List(ListRead),
    Table(Box<TableRead>),
    Ended(Box<EndedRead>),
    Queues(Box<QueuesRead>),
    Timeline(TimelineRead),
    LastChange(Box<LastChangeRead>),
    Fingerprint,
}

impl LongRead {
    /// Reads until there is an answer. Returns `None` if `looks` is used up first, or if values must be fetched.
    pub(super) fn advance(
        &mut self,
        state: &State,
        state_index: &mut LeaseStateIndex,
        looks: &mut usize,
        fetch: &mut Fetch,
    ) -> Result<Option<Answer>, Refusal> {
        Ok(match self {
            LongRead::Range(read) => read.advance(state, PAGE, looks)?.map(Answer::Page),
            LongRead::Txn(read) => read.advance(state, PAGE, looks, fetch)?.map(Answer::Txn),
            LongRead::HashKv(hash) => {
                *looks = looks.saturating_sub(PAGE.records);
                *hash = state.hash_kv(hash.clone(), PAGE.records, fetch)?;
                hash.done.then(|| Answer::HashKv(hash.clone()))
            }
            LongRead::List(read) => {
                *looks = looks.saturating_sub(PAGE.records);
                read.advance(state)
            }
            LongRead::Ended(_) | LongRead::Timeline(_) | LongRead::LastChange(_)
                if state.is_changing_leases() =>
            {
                *looks = looks.saturating_sub(PAGE.records);
                None
            }
            LongRead::Ended(read) => read.advance(state, looks).map(Answer::LeaseTable),
            LongRead::Timeline(read) => Some(Answer::Timeline(Box::new(read.slice(state, looks)))),
            LongRead::LastChange(read) => read.advance(state, looks).map(Answer::LastChange),
            // While an entry is partly applied, there is no fingerprint, and leases still exist whose keys may be gone.
            LongRead::Table(_) | LongRead::Queues(_) | LongRead::Fingerprint if state.is_in_entry() => {
                *looks = looks.saturating_sub(PAGE.records);
                None
            }
            LongRead::Table(read) => read.advance(state, state_index, looks).map(Answer::LeaseTable),
            LongRead::Queues(read) => read.advance(state, looks).map(Answer::Queues),
            LongRead::Fingerprint => Some(Answer::Fingerprint(state.fingerprint())),
        })
    }

    /// The client asks for the next page. Returns whether it has got the one before.
    pub(super) fn next_page(&mut self) -> bool {
        match self {
            LongRead::Range(read) => std::mem::take(&mut read.sent),
            LongRead::Txn(read) => std::mem::take(&mut read.sent),
            LongRead::HashKv(_)
            | LongRead::List(_)
            | LongRead::Table(_)
            | LongRead::Ended(_)
            | LongRead::Queues(_)
            | LongRead::Timeline(_)
            | LongRead::LastChange(_)
            | LongRead::Fingerprint => false,
        }
    }

    /// Whether it still needs old versions that the next `Scrub` entry would delete.
    pub(super) fn pins(&self, compacted: Revision, now: Nanos) -> bool {
        let (at, since) = match self {
            LongRead::Range(read) => (read.at, read.since),
            LongRead::Txn(read) => (read.oldest, read.since),
            LongRead::HashKv(_)
            | LongRead::List(_)
            | LongRead::Table(_)
            | LongRead::Ended(_)
            | LongRead::Queues(_)
            | LongRead::Timeline(_)
            | LongRead::LastChange(_)
            | LongRead::Fingerprint => return false,
        };
        at < compacted && now < since + PIN_MAX
    }

    /// These changes were applied.
    pub(super) fn note(&mut self, changes: &[Change]) {
        if let LongRead::List(list) = self {
            list.note(changes);
        }
    }

    /// The state has changed in ways that were not noted.
    pub(super) fn start_again(&mut self, state: &State) {
        match self {
            LongRead::List(list) => list.restart(),
            LongRead::Table(read) => read.restart(state),
            // The others read what does not change, or notice if it is gone.
            LongRead::Range(_)
            | LongRead::Txn(_)
            | LongRead::HashKv(_)
            | LongRead::Ended(_)
            | LongRead::Queues(_)
            | LongRead::Timeline(_)
            | LongRead::LastChange(_)
            | LongRead::Fingerprint => {}
        }
    }
}
