//! What a reader of a backup does with the records: it loads them, or only checks and counts them.

use std::hash::{BuildHasher, RandomState};

use tenure_state::applied::Meta;
use tenure_state::record::Record;
use tenure_state::record_check::{RecordCheck, Tally};
use tenure_state::{LoadError, State};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Records {
    /// Load the records into the state, without their large values.
    Load,
    /// Only check and count the records.
    Count,
}

/// A [`RecordCheck`] with random digests of keys.
pub(super) struct Counter {
    record_check: RecordCheck,
    hasher: RandomState,
}

impl Records {
    pub fn counter(self, meta: &Meta) -> Option<Counter> {
        (self == Records::Count)
            .then(|| Counter { record_check: RecordCheck::new(meta.clone()), hasher: RandomState::new() })
    }
}

impl Counter {
    pub fn record(&mut self, record: &Record) {
        let [first, second] = [0_u8, 1].map(|part| self.hasher.hash_one((part, &record.key)));
        self.record_check.record([first as u32, (first >> 32) as u32, second as u32], record);
    }

    /// Without a counter, the state has all records, and nothing must be added.
    pub fn finish(counter: Option<Counter>, state: &State) -> Result<Tally, LoadError> {
        counter.map_or(Ok(Tally::default()), |counter| counter.record_check.finish(state))
    }
}
