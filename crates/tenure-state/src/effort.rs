//! Measures work, so that it can be split over turns and limited. Renewals wait for the end of each turn.
//!
//! The unit is a look at one key or lease, or a change of it. That takes up to about a microsecond.

use crate::record::Record;

/// Hashing or comparing this many bytes takes one unit.
const BYTES_PER_UNIT: usize = 1024;

/// The work that one turn has done, and how much it may do.
#[derive(Clone, Copy, Debug)]
pub struct Effort {
    spent: usize,
    max: usize,
}

impl Effort {
    pub const UNLIMITED: Effort = Effort::new(usize::MAX);

    pub const fn new(max: usize) -> Effort {
        Effort { spent: 0, max }
    }

    /// The last piece of work may exceed the limit.
    pub fn spend(&mut self, units: usize) {
        self.spent = self.spent.saturating_add(units);
    }

    pub fn spent(&self) -> usize {
        self.spent
    }

    pub fn left(&self) -> usize {
        self.max.saturating_sub(self.spent)
    }

    pub fn is_spent(&self) -> bool {
        self.spent >= self.max
    }
}

/// The units for one key, if this many bytes of it are hashed or compared.
pub const fn of_key(bytes: usize) -> usize {
    1 + bytes / BYTES_PER_UNIT
}

/// The units for hashing a record, which happens when it is added to the store or removed.
pub(crate) fn of_record(record: &Record) -> usize {
    of_key(record.key.len() + record.value.len())
}
