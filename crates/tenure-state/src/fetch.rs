//! Lets work wait for evicted values. The work names the records that it needs, and stops as if its turn were over. It continues once
//! its owner has supplied them.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::mem;

use crate::ids::RevisionAt;
use crate::record::Record;

/// One round fetches values until they have this size, and looks at no more records than this.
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

    /// Takes the wanted records with inline values.
    pub fn supply(&mut self, records: Vec<Arc<Record>>) {
        self.supplied = records.into_iter().map(|record| (record.at, record)).collect();
        self.is_waiting = false;
    }

    /// The record with an inline value, unless that must be fetched.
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
