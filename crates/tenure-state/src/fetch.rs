//! Lets an entry or a read wait for values that were evicted from memory, because this crate cannot read the disk.
//!
//! The entry or read lists the records that it needs in a `Fetch`, and returns unfinished. The caller reads the values from the checkpoint,
//! passes them to `Fetch::supply`, and resumes the work.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::mem;

use crate::ids::RevisionAt;
use crate::record::Record;

/// The limits of one fetch: the approximate size of its values, and the number of records that it looks ahead.
const ROUND_BYTES: usize = 1 << 20;
pub(crate) const ROUND_LOOKS_MAX: usize = 500;

/// The values that one entry or read has asked for last.
#[derive(Default)]
pub struct Fetch {
    supplied: BTreeMap<RevisionAt, Arc<Record>>,
    wanted: Vec<Arc<Record>>,
    is_waiting: bool,
}

impl Fetch {
    /// Whether the work cannot continue before [`Fetch::supply`].
    pub fn is_waiting(&self) -> bool {
        self.is_waiting
    }

    pub fn has_values(&self) -> bool {
        !self.supplied.is_empty()
    }

    /// The records whose values must be read. Returns them only once.
    pub fn take_wanted(&mut self) -> Vec<Arc<Record>> {
        mem::take(&mut self.wanted)
    }

    /// Delivers the records from [`Fetch::take_wanted`], now with their values.
    pub fn supply(&mut self, records: Vec<Arc<Record>>) {
        self.supplied = records.into_iter().map(|record| (record.at, record)).collect();
        self.is_waiting = false;
    }

    /// Returns the record with an inline value. `None` if the value must be fetched first.
    pub(crate) fn get(&self, record: &Arc<Record>) -> Option<Arc<Record>> {
        record.inlined().or_else(|| self.supplied.get(&record.at).cloned())
    }

    /// Asks for the first of these records, and for some that will be needed next.
    pub(crate) fn want<'a>(&mut self, records: impl IntoIterator<Item = &'a Arc<Record>>) {
        let mut bytes = 0;
        self.want_all(records.into_iter().take_while(|record| {
            let has_room = bytes < ROUND_BYTES;
            bytes += record.value.evictable_len();
            has_room
        }));
    }

    pub(crate) fn want_all<'a>(&mut self, records: impl IntoIterator<Item = &'a Arc<Record>>) {
        let wanted = records.into_iter().filter(|record| record.value.is_evicted()).cloned().collect();
        *self = Fetch { supplied: BTreeMap::new(), wanted, is_waiting: true };
        assert!(!self.wanted.is_empty(), "work waits only for an evicted value");
    }
}
