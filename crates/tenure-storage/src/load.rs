//! Reads the checkpoint and the log when a member starts. `tenure check` and `tenure export` read them with the same code.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;

use crossbeam_channel::Sender;
use tenure_replica::disk::row::Row;
use tenure_replica::recover::{
    self, CHECKPOINT_FILE, FileOffset, Loaded, Log, LogReader, RecoverError, Recovered, RowReader,
};
use tenure_state::record::Record;

use crate::datadir::{DataDir, DirIdentity};
use crate::dir::Dir;
use crate::error::OpenError;
use crate::segments;
use crate::store::pages::{Met, walk};
use crate::values::Values;

/// How far a start has come: `done` of `total` units of this phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    pub phase: Phase,
    pub done: u64,
    pub total: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Counts rows.
    Checkpoint,
    /// Counts segments.
    Log,
}

pub(crate) enum LoadError {
    Recover(RecoverError),
    Io(io::Error),
}

impl From<io::Error> for LoadError {
    fn from(error: io::Error) -> LoadError {
        LoadError::Io(error)
    }
}

impl From<RecoverError> for LoadError {
    fn from(error: RecoverError) -> LoadError {
        LoadError::Recover(error)
    }
}

/// Loads the checkpoint and the log after it.
pub(crate) fn load(
    dir: &DataDir,
    memory_budget: Option<u64>,
    progress: &mut dyn FnMut(Progress),
) -> Result<Recovered, OpenError> {
    let read = |path: PathBuf| {
        move |error| match error {
            LoadError::Recover(error) => OpenError::Recover { root: dir.root().to_owned(), error },
            LoadError::Io(error) => OpenError::Io { path, what: "cannot read", error },
        }
    };
    let (loaded, log) =
        load_checkpoint_and(dir, memory_budget, progress, |log, progress| load_log(dir, log, progress))
            .map_err(read(dir.checkpoint()))?;
    Ok(loaded.with(log.map_err(read(dir.log()))?))
}

/// Loads only the checkpoint, for a tool. All large values are evicted, and the function returns a record with its value.
pub(crate) fn load_checkpoint(dir: &DataDir) -> Result<(Loaded, Box<ReadValue>), LoadError> {
    let (loaded, ()) = load_checkpoint_and(dir, Some(0), &mut |_| {}, |_, _| ())?;
    if !dir.checkpoint_file().try_exists()? {
        return Ok((loaded, Box::new(Arc::clone)));
    }
    let values = Values::open(&Dir::open(&dir.checkpoint())?)?;
    Ok((loaded, Box::new(move |record| values.read_one(record))))
}

pub(crate) type ReadValue = dyn Fn(&Arc<Record>) -> Arc<Record>;

/// Loads the checkpoint on two threads. One reads the rows, and this one builds the state from them, which takes longer. So the
/// reading thread continues with `then`, which gets the reader for the log after the checkpoint.
fn load_checkpoint_and<T: Send>(
    dir: &DataDir,
    memory_budget: Option<u64>,
    progress: &mut dyn FnMut(Progress),
    then: impl FnOnce(LogReader, &Sender<Progress>) -> T + Send,
) -> Result<(Loaded, T), LoadError> {
    let file = CHECKPOINT_FILE;
    // Bounded by the number of log segments.
    let (tell, told) = crossbeam_channel::unbounded();
    let mut rows = RowReader::new(dir.identity.origin, rand::random()).with_budget(memory_budget);
    let path = dir.checkpoint_file();
    if !path.try_exists()? {
        let loaded = rows.finish(file)?;
        return Ok((loaded, then(LogReader::new(0, 0), &tell)));
    }
    thread::scope(|scope| {
        let (sender, batches) = crossbeam_channel::bounded(READ_AHEAD_BATCHES);
        let reader = thread::Builder::new().name("rows".to_owned()).spawn_scoped(scope, move || {
            let log = read_rows(&path, &sender)?;
            drop(sender);
            Ok::<T, LoadError>(then(log, &tell))
        })?;
        let mut done = 0;
        let mut said = 0;
        for batch in batches {
            done += batch.len() as u64;
            for (offset, row) in batch {
                // An error here drops the receiver, which ends the reader.
                rows.read(FileOffset { file, offset }, row)?;
            }
            if done / 65_536 > said {
                said = done / 65_536;
                let total = rows.expected().unwrap_or(done);
                progress(Progress { phase: Phase::Checkpoint, done, total });
            }
        }
        let loaded = rows.finish(file);
        told.iter().for_each(&mut *progress);
        // The reader fails after the last row that it could read. So the error that is returned is the first one in the file.
        let then = reader.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        Ok((loaded?, then))
    })
}

/// Rows with their offsets in the file.
type RowBatch = Vec<(u64, Row)>;

/// A batch ends at this many rows or bytes.
const BATCH_ROWS: usize = 256;
const BATCH_BYTES: usize = 256 << 10;
/// How many batches are read ahead: enough that neither thread waits for the other at each batch.
const READ_AHEAD_BATCHES: usize = 16;

/// Reads and checks all rows, until the receiver is gone. Returns the reader for the log after them.
fn read_rows(path: &Path, batches: &Sender<RowBatch>) -> Result<LogReader, LoadError> {
    let file = CHECKPOINT_FILE;
    let mut log = LogReader::new(0, 0);
    let mut batch = Vec::with_capacity(BATCH_ROWS);
    let mut batch_bytes = 0;
    let read = walk::<LoadError>(path, |met| match met {
        Met::Damage { offset, what } => {
            Err(RecoverError::Damaged { file: file.to_owned(), offset, what }.into())
        }
        Met::Row { offset, key, value } => {
            let row = recover::read_row(FileOffset { file, offset }, key, value)?;
            match &row {
                Row::Head(head) => log = LogReader::new(head.meta.applied, head.term),
                Row::Installed => log.set_installed(),
                _ => {}
            }
            batch.push((offset, row));
            batch_bytes += value.len();
            if batch.len() == BATCH_ROWS || batch_bytes >= BATCH_BYTES {
                batch_bytes = 0;
                let full = std::mem::replace(&mut batch, Vec::with_capacity(BATCH_ROWS));
                // The receiver has returned an error of its own, which is reported instead of this one.
                batches.send(full).map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe))?;
            }
            Ok(())
        }
    });
    let _ = batches.send(batch);
    read.map(|()| log)
}

fn load_log(dir: &DataDir, mut log: LogReader, progress: &Sender<Progress>) -> Result<Log, LoadError> {
    let DirIdentity { origin, segment: floor, .. } = dir.identity;
    let plan = recover::plan(origin, floor, segments::headers(&dir.log())?)?;
    let total = plan.len() as u64;
    let progress = |done| {
        // The receiver waits for this thread.
        let _ = progress.send(Progress { phase: Phase::Log, done, total });
    };
    // One buffer for all segments, because allocating so much memory is slow.
    let mut bytes = Vec::new();
    for (done, segment) in plan.iter().enumerate() {
        progress(done as u64);
        bytes.clear();
        File::open(segments::path(&dir.log(), segment.header.number))?.read_to_end(&mut bytes)?;
        log.segment(segment, &bytes)?;
    }
    progress(total);
    let last = plan.last().map_or("log", |segment| segment.file.as_str());
    let log = log.finish(last)?;
    let tail = log.tail;
    if tail.torn_bytes > 0 {
        tracing::warn!(
            file = last,
            offset = tail.end,
            bytes = tail.torn_bytes,
            "removed an incomplete record at the end of the log: a crash interrupted this write, which was never \
             acknowledged, unless the disk is damaged there"
        );
    }
    Ok(log)
}
