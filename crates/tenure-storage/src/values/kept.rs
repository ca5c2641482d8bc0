//! Temporary copies of rows that were deleted from the checkpoint while a response still needed their values. The file is unlinked once it
//! is open, so a crash leaves nothing behind.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use tenure_replica::disk::row;
use tenure_state::applied::Change;
use tenure_state::record::Record;

use crate::dir::Dir;

/// The file has this name only until it is open.
const NAME: &str = "kept.tmp";

/// Only one thread changes it. No file is read or written under the lock.
#[derive(Default)]
pub(super) struct Kept(Mutex<Locations>);

#[derive(Default)]
struct Locations {
    /// By the address of the record. After a snapshot, two records can have the same revision.
    by_record: BTreeMap<usize, Location>,
    /// The file for new rows, and its length.
    end: Option<(Arc<File>, u64)>,
}

#[derive(Clone)]
struct Location {
    record: Weak<Record>,
    file: Arc<File>,
    offset: u64,
    len: usize,
}

impl Kept {
    pub(super) fn read(&self, record: &Arc<Record>) -> Option<io::Result<Arc<Record>>> {
        let Location { file, offset, len, .. } =
            self.locations().by_record.get(&Arc::as_ptr(record).addr())?.clone();
        let mut row = vec![0; len];
        Some(file.read_exact_at(&mut row, offset).and_then(|()| super::decode(record, &row)))
    }

    pub(super) fn add(&self, dir: &Dir, record: &Arc<Record>, inlined: Arc<Record>) -> io::Result<()> {
        let row = row::encode_change(&Change::Record(inlined)).expect("a record has a row");
        let end = self.locations().end.clone();
        let (file, offset) = end.map_or_else(
            || dir.create(NAME).and_then(|file| dir.remove(NAME).map(|()| (Arc::new(file), 0))),
            Ok,
        )?;
        file.write_all_at(&row, offset)?;
        let mut locations = self.locations();
        locations.end = Some((Arc::clone(&file), offset + row.len() as u64));
        let location = Location { record: Arc::downgrade(record), file, offset, len: row.len() };
        locations.by_record.insert(Arc::as_ptr(record).addr(), location);
        Ok(())
    }

    /// Forgets the records that are no longer in use. If they were most of the file, returns the others, which must be added again to
    /// free it.
    pub(super) fn sweep(&self) -> Vec<Arc<Record>> {
        let mut locations = self.locations();
        locations.by_record.retain(|_, location| location.record.strong_count() > 0);
        let used: u64 = locations.by_record.values().map(|location| location.len as u64).sum();
        if locations.end.take_if(|(_, len)| used < *len / 4).is_none() {
            return Vec::new();
        }
        locations.by_record.values().filter_map(|location| location.record.upgrade()).collect()
    }

    fn locations(&self) -> MutexGuard<'_, Locations> {
        self.0.lock().expect("nothing panics while it holds this lock")
    }
}
