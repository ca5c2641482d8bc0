//! Reads *evicted* values from the checkpoint: large values that the member has dropped from memory. Reads never wait for a commit or a
//! defragmentation.
//!
//! A compaction or a snapshot can delete a record that a response still needs. Such records are first copied to a [temporary file](kept).

mod kept;
mod readers;

use std::fs::File;
use std::io;

use std::sync::{Arc, Mutex, MutexGuard};

use tenure_replica::disk::row::{self, Row, RowKey};
use tenure_state::Departed;
use tenure_state::record::Record;

use self::kept::Kept;
pub(crate) use self::readers::Readers;
use crate::dir::Dir;
use crate::files::abort;
use crate::store::FILE;
use crate::store::pages::find::Finder;

/// An upper bound for the size of a row without the key and the value of its record.
const ROW_OVERHEAD_BYTES_MAX: usize = 64;

/// A search fails for good after this many attempts in a row that no commit overlapped. One attempt can meet a header that is half written.
const ATTEMPTS: u32 = 3;

pub(crate) struct Values {
    dir: Dir,
    file: Mutex<Arc<File>>,
    kept: Kept,
}

impl Values {
    /// `dir` is the directory of the checkpoint.
    pub(crate) fn open(dir: &Dir) -> io::Result<Values> {
        Ok(Values {
            dir: dir.clone(),
            file: Mutex::new(Arc::new(dir.open_to_read(FILE)?)),
            kept: Kept::default(),
        })
    }

    /// Opens the checkpoint's file again after it was replaced. Running reads finish with the old one.
    pub(crate) fn reopen(&self) {
        let file = self
            .dir
            .open_to_read(FILE)
            .unwrap_or_else(|error| abort("cannot open it again", &self.dir.path().join(FILE), &error));
        let old = std::mem::replace(&mut *self.file(), Arc::new(file));
        // After the lock is released, because this deletes a large file.
        drop(old);
    }

    /// Returns the records with their values. `None` if a value was deleted, and a full disk had no room for its temporary copy. The
    /// process exits if the checkpoint is damaged.
    pub(crate) fn read(&self, records: &[Arc<Record>]) -> Option<Vec<Arc<Record>>> {
        self.try_read(records).unwrap_or_else(|error| {
            abort("cannot read a value from the checkpoint", &self.dir.path().join(FILE), &error)
        })
    }

    /// Reads the value of one record, for offline tools. The file must not change meanwhile.
    pub(crate) fn read_one(&self, record: &Arc<Record>) -> Arc<Record> {
        let read = self.read(std::slice::from_ref(record));
        read.and_then(|mut records| records.pop()).expect("the record was loaded from this file")
    }

    fn try_read(&self, records: &[Arc<Record>]) -> io::Result<Option<Vec<Arc<Record>>>> {
        let file = Arc::clone(&self.file());
        let mut finder = None;
        let mut inlined = Vec::with_capacity(records.len());
        for record in records {
            let mut found = record.inlined();
            if found.is_none() {
                // In this order, because a record is kept before it is deleted.
                found = find(&file, &mut finder, record)
                    .transpose()
                    .or_else(|| self.kept.read(record))
                    .transpose()?;
            }
            let Some(found) = found else {
                let dir = self.dir.path().display();
                let at = record.at;
                tracing::error!(%dir, %at, "the checkpoint lacks a value; unless the disk was full, run `tenure check`");
                return Ok(None);
            };
            inlined.push(found);
        }
        Ok(Some(inlined))
    }

    /// Keeps the values of those records that are still in use, and forgets earlier ones that are not. Call it before rows are deleted.
    pub(crate) fn keep(&self, departed: &[Departed]) {
        let in_use = departed.iter().filter_map(|departed| departed.record.upgrade());
        for record in self.kept.sweep().into_iter().chain(in_use) {
            let Some(inlined) = self.read(std::slice::from_ref(&record)) else { continue };
            if let Err(error) = self.kept.add(&self.dir, &record, Arc::clone(&inlined[0])) {
                // A compaction must work on a full disk.
                return tracing::warn!(%error, "cannot keep deleted values for slow clients; their calls will fail");
            }
        }
    }

    fn file(&self) -> MutexGuard<'_, Arc<File>> {
        self.file.lock().expect("nothing panics while it holds this lock")
    }
}

/// Reads a record from the checkpoint. `finder` keeps the pages of a successful search for the next one.
fn find<'a>(
    file: &'a File,
    finder: &mut Option<Finder<'a>>,
    record: &Record,
) -> io::Result<Option<Arc<Record>>> {
    let len_max = record.key.len() + record.value.len() + ROW_OVERHEAD_BYTES_MAX;
    let search = || {
        let found = finder.take().map_or_else(|| Finder::new(file), Ok).and_then(|new| {
            let row = finder.insert(new).find(&RowKey::Record(record.at).encode(), len_max)?;
            row.map(|row| decode(record, &row)).transpose()
        });
        let commit = finder.as_ref().map(Finder::commit);
        if !matches!(found, Ok(Some(_))) {
            *finder = None;
        }
        (found, commit)
    };
    repeat_while_disturbed(search, || Finder::new(file).ok().map(|finder| finder.commit()))
}

/// Repeats `search`, which returns its result and the commit that it has read. A failure counts only if this commit is still the newest
/// *after* the search. Otherwise, a later commit may have overwritten its pages.
fn repeat_while_disturbed<T>(
    mut search: impl FnMut() -> (io::Result<Option<T>>, Option<u64>),
    newest_commit: impl Fn() -> Option<u64>,
) -> io::Result<Option<T>> {
    let mut attempts = 0;
    loop {
        let (found, commit) = search();
        if matches!(found, Ok(Some(_))) {
            return found;
        }
        attempts = if commit == newest_commit() { attempts + 1 } else { 0 };
        if attempts == ATTEMPTS {
            return found;
        }
    }
}

/// Checks that this is the intact row of the record.
fn decode(record: &Record, row: &[u8]) -> io::Result<Arc<Record>> {
    let key = RowKey::Record(record.at);
    match row::decode(&key.encode(), row) {
        Ok(Row::Record(found)) if found.key == record.key && found.value.len() == record.value.len() => {
            Ok(Arc::new(found))
        }
        Ok(_) => Err(io::Error::other(format!("the row has another record ({key})"))),
        Err(error) => Err(io::Error::other(format!("{error} ({key})"))),
    }
}

#[cfg(test)]
mod tests;
