//! What a reader of a backup does with the records: it loads them, or only checks and counts them.

use std::hash::{BuildHasher, RandomState};

use tenure_state::applied::Meta;
use tenure_state::census::{Census, Tally};
use tenure_state::record::Record;
use tenure_state::{LoadError, State};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Records {
    /// The state gets them, without their large values.
    Load,
    /// The state lacks them.
    Count,
}

/// A [`Census`] with random digests of keys.
pub(super) struct Counter {
    census: Census,
    hasher: RandomState,
}

impl Records {
    pub fn counter(self, meta: &Meta) -> Option<Counter> {
        (self == Records::Count)
            .then(|| Counter { census: Census::new(meta.clone()), hasher: RandomState::new() })
    }
}

impl Counter {
    pub fn record(&mut self, record: &Record) {
        let [first, second] = [0_u8, 1].map(|part| self.hasher.hash_one((part, &record.key)));
        self.census.record([first as u32, (first >> 32) as u32, second as u32], record);
    }

    /// Without a counter, the state has all records, and nothing must be added.
    pub fn finish(counter: Option<Counter>, state: &State) -> Result<Tally, LoadError> {
        counter.map_or(Ok(Tally::default()), |counter| counter.census.finish(state))
    }
}
