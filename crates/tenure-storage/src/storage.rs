//! The public interface to the files of a running member.
//!
//! The main loop passes on what the replica asks for, and the completions come back as inputs to the replica. Only
//! [`Storage::open`], [`Storage::install`] and [`Storage::stop`] wait for the disk.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use tenure_replica::disk::wal::Settings;
use tenure_replica::effect::{Append, Checkpoint, HardState};
use tenure_replica::ids::Fetcher;
use tenure_replica::input::{Input, Snapshot};
use tenure_replica::recover::Recovered;
use tenure_state::Departed;
use tenure_state::record::Record;
use thiserror::Error;

use crate::checkpoint::{Checkpoints, Done, ToCheckpoint};
use crate::datadir::{DataDir, DirIdentity, Note};
use crate::error::OpenError;
use crate::files::free_bytes;
use crate::incoming::Incoming;
use crate::load::{Progress, load};
use crate::log::{self, Log, ToLog};
use crate::options::{Fresh, StorageOptions, Tell, Timings};
use crate::reserve::{self, Reserve};
use crate::segments;
use crate::store::{StopSignal, Store, StoreError};
use crate::values::{Readers, Values};

mod force;
mod owner;

/// How many reads of evicted values for clients can wait for the disk at once.
const READER_COUNT: usize = 4;

/// The size of the files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sizes {
    pub log_bytes: u64,
    pub checkpoint_bytes: u64,
    /// The approximate size of changes that are not committed to the checkpoint yet.
    pub pending_bytes: u64,
}

impl Sizes {
    /// For etcd's `dbSize`. etcd's file grows with every write, the checkpoint only some seconds later.
    pub fn db_bytes(self) -> u64 {
        self.checkpoint_bytes + self.pending_bytes
    }
}

/// The files of a running member. Dropping this without [`Storage::stop`] leaves them as a killed process does.
pub struct Storage {
    // Dropped in this order: threads that write first, the lock of the directory last.
    log: Log,
    checkpoints: Checkpoints,
    reserve: Arc<Reserve>,
    reserve_thread: Option<JoinHandle<()>>,
    store: Arc<Store>,
    client_readers: Readers,
    /// Entries have their own thread, so that expiry and locks never wait behind the reads of clients.
    entry_reader: Readers,
    tell: Tell,
    incoming: Arc<Incoming>,
    timings: Arc<Timings>,
    dir: Arc<Mutex<DataDir>>,
}

impl Storage {
    /// Opens a data directory and loads its content. A directory without an owner, see [`owner_of`](crate::owner_of), gets the owner
    /// `fresh`. A start that fails changes nothing that a later one reads.
    pub fn open(
        root: &Path,
        options: &StorageOptions,
        fresh: Option<Fresh>,
        tell: Tell,
        timings: Timings,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<(Recovered, Storage), OpenError> {
        let mut dir = DataDir::open(root)?;
        if let Some(warning) = dir.open_to_others()? {
            tracing::warn!("{warning}");
        }
        let sync = !options.unsafe_no_fsync;
        // Before LMDB opens its file: LMDB does not check it, and would crash on damage that is reported here.
        let mut recovered = load(&dir, options.memory_budget, progress)?;
        dir.check_in_place()?;
        let mut first_members = Vec::new();
        if dir.identity.boot == 0 {
            first_members = owner::claim(&mut dir, &recovered, fresh)?;
        } else {
            owner::check_peer_urls(&dir, &recovered, options)?;
            if let Some(force) = options.force_new_cluster {
                force::once(&dir, &mut recovered, force)?;
            }
        }
        let origin = dir.identity.origin;
        let store = Store::open_in(dir.child("checkpoint")?, options.map_bytes, sync)?;
        if !first_members.is_empty() {
            store.begin(origin, first_members)?;
            recovered = load(&dir, options.memory_budget, progress)?;
        }
        let incoming = Incoming::new(dir.opened(), options.map_bytes, sync, origin).map_err(|error| {
            OpenError::Io { path: dir.incoming(), what: "cannot empty the directory", error }
        })?;
        incoming.set_memory_budget(options.memory_budget);
        let values = Values::open(store.dir()).map(Arc::new).map_err(|error| OpenError::Io {
            path: store.path(),
            what: "cannot open",
            error,
        })?;
        let settings = Settings { origin, segment_bytes: options.segment_bytes, salt: rand::random::<u32>() };
        let log_dir = dir.child("log")?;
        let io_error =
            |error| OpenError::Io { path: log_dir.path().to_owned(), what: "cannot begin the log", error };
        let old_segments = segments::list(log_dir.path()).map_err(io_error)?;
        dir.check_in_place()?;
        let old_segments = old_segments.into_iter().map(|(number, _)| number).collect();
        let restart = recovered.restart(settings);
        let first_segment = restart.segment;
        reserve::make_room(&log_dir, dir.opened(), restart.capacity).map_err(io_error)?;
        let open_log = log::open(&log_dir, restart, options).map_err(io_error)?;
        force::remember(&dir, options.force_new_cluster.is_some())?;
        dir.started(first_segment)?;
        let (reserve, reserve_thread) =
            Reserve::start(&log_dir, dir.opened(), options, Arc::clone(&tell), old_segments)
                .map_err(io_error)?;
        let store = Arc::new(store);
        let timings = Arc::new(timings);
        let dir = Arc::new(Mutex::new(dir));
        let log = Log::start(
            open_log,
            Arc::clone(&dir),
            Arc::clone(&reserve),
            Arc::clone(&tell),
            Arc::clone(&timings),
        );
        let checkpoints = Checkpoints::start(
            (Arc::clone(&store), Arc::clone(&values)),
            origin,
            recovered.state.meta().applied,
            options,
            Arc::clone(&reserve),
            Arc::clone(&tell),
            Arc::clone(&timings),
        );
        let reserve_thread = Some(reserve_thread);
        let storage = Storage {
            log,
            checkpoints,
            reserve,
            reserve_thread,
            store,
            client_readers: Readers::start(&values, "values", READER_COUNT),
            entry_reader: Readers::start(&values, "entry-values", 1),
            tell,
            incoming,
            timings,
            dir,
        };
        Ok((recovered, storage))
    }

    /// The owner of the directory, and how often it was started.
    pub fn identity(&self) -> DirIdentity {
        self.dir().identity
    }

    /// Does not count this start, because the other members have a connection to another process of this member and refused this one.
    pub fn take_back_start(&self) {
        if let Err(error) = self.dir().take_back_start() {
            tracing::warn!(%error, "cannot undo the count of a start that no other member accepted");
        }
    }

    /// Closes the files, and discards all data and the owner. Only for a member that has never taken part in a cluster.
    pub fn disown(self) -> Result<(), OpenError> {
        let dir = Arc::clone(&self.dir);
        drop(self);
        Ok(dir.lock().expect("nothing panics while it holds this lock").disown()?)
    }

    /// Where the automatic compaction keeps the ages of revisions.
    pub fn retention(&self) -> Note {
        self.dir().retention()
    }

    /// Where the server records whether its audit log is complete.
    pub fn audit_state(&self) -> Note {
        self.dir().audit_state()
    }

    /// The size to which the files of this member can grow: what they have, and the free space of their disk.
    pub fn disk_bytes(&self) -> io::Result<u64> {
        let root = self.dir().root().to_owned();
        let mut bytes = free_bytes(&root)?;
        for dir in [root.join("log"), root.join("checkpoint"), root] {
            // Files can vanish meanwhile.
            let files = std::fs::read_dir(dir)?.filter_map(|entry| entry.ok()?.metadata().ok());
            bytes = bytes.saturating_add(files.map(|file| file.len()).sum());
        }
        Ok(bytes)
    }

    fn dir(&self) -> MutexGuard<'_, DataDir> {
        self.dir.lock().expect("nothing panics while it holds this lock")
    }

    /// Completed by [`Input::Appended`].
    pub fn append(&self, append: Append) {
        self.checkpoints.appended(&append);
        self.log.send(ToLog::Append(append));
    }

    /// Completed by [`Input::Checkpointed`], which may complete several.
    pub fn checkpoint(&self, checkpoint: Checkpoint) {
        self.checkpoints.add(checkpoint);
    }

    /// Completed by [`Input::ValuesFetched`].
    pub fn fetch_values(&self, fetcher: Fetcher, records: Vec<Arc<Record>>) {
        let readers =
            if matches!(fetcher, Fetcher::Entry(_)) { &self.entry_reader } else { &self.client_readers };
        let tell = Arc::clone(&self.tell);
        readers.read(records, move |records| tell(Input::ValuesFetched { fetcher, records }));
    }

    /// Reads evicted values for a response. `done` gets the records with inline values, or `None` if a value is gone.
    pub fn read_values(
        &self,
        records: Vec<Arc<Record>>,
        done: impl FnOnce(Option<Vec<Arc<Record>>>) + Send + 'static,
    ) {
        self.client_readers.read(records, done);
    }

    /// See [`Effect::KeepValues`](tenure_replica::Effect::KeepValues).
    pub fn keep_values(&self, mut departed: Vec<Departed>) {
        departed.retain(|departed| departed.record.strong_count() > 0);
        if !departed.is_empty() {
            self.checkpoints.send(ToCheckpoint::Keep(departed));
        }
    }

    /// Whether so many changes wait for the checkpoint that writes should be refused.
    pub fn is_checkpoint_behind(&self) -> bool {
        self.checkpoints.is_behind()
    }

    /// Whether so many changes wait that entries from other members should be refused too.
    pub fn is_checkpoint_full(&self) -> bool {
        self.checkpoints.is_full()
    }

    /// Deletes the log up to this index.
    ///
    /// # Panics
    ///
    /// If the checkpoint is not durable up to this index, as entries would be lost.
    pub fn cut(&self, through: u64) {
        let durable = self.checkpoints.durable();
        assert!(through <= durable, "the log is cut at {through}, the checkpoint ends at {durable}");
        self.log.send(ToLog::Cut { through });
    }

    /// Receives snapshots from other members.
    pub fn incoming(&self) -> Arc<Incoming> {
        Arc::clone(&self.incoming)
    }

    /// Receives a complete snapshot from another member.
    pub fn receive(&self, member: u64, stream: &[u8]) -> Result<Snapshot, Box<dyn std::error::Error>> {
        let mut receiving = self.incoming.begin(member)?;
        receiving.take(stream)?;
        Ok(receiving.finish()?)
    }

    /// Replaces the checkpoint by the received snapshot, then starts a new log after it, and waits for both. A start between the two
    /// steps ignores the entries of the old log.
    ///
    /// # Panics
    ///
    /// If no snapshot was received.
    pub fn install(&self, applied: u64, hard_state: HardState) {
        let arrived = self.incoming.take();
        let (done, replaced) = crossbeam_channel::bounded(1);
        self.checkpoints.send(ToCheckpoint::Replace { arrived, applied, done });
        replaced.recv().expect("the thread ends after its senders or takes the process with it");
        let (done, begun) = crossbeam_channel::bounded(1);
        self.log.send(ToLog::Restart { base: applied, hard_state, done });
        begun.recv().expect("the thread ends after its senders or takes the process with it");
    }

    /// Deletes the received snapshot.
    ///
    /// # Panics
    ///
    /// If no snapshot was received.
    pub fn drop_snapshot(&self) {
        self.checkpoints.send(ToCheckpoint::Delete(self.incoming.take()));
    }

    /// Commits all changes so far now.
    pub fn flush(&self, done: Done) {
        self.checkpoints.send(ToCheckpoint::Flush(done));
    }

    /// Rewrites the file of the checkpoint without its free space.
    pub fn defragment(&self, done: Done) {
        self.checkpoints.send(ToCheckpoint::Defragment(done));
    }

    /// Reads all rows in the order of their keys, in a separate thread. They are from one point in time, not before this call.
    ///
    /// A slow reader makes the file grow, so it must have a time limit. While it waits, it must check whether it blocks the replacement of
    /// the checkpoint: [`Storage::wanted`].
    pub fn snapshot(
        &self,
        mut row: impl FnMut(&[u8], &[u8]) -> io::Result<()> + Send + 'static,
        done: impl FnOnce(Result<(), SnapshotError>) + Send + 'static,
    ) {
        self.read_aside(move |store| store.read(|key, value| Ok(row(key, value)?)), done);
    }

    /// Like [`Storage::snapshot`], but without the rows that only members need.
    pub fn backup(
        &self,
        is_possibly_stale: bool,
        mut row: impl FnMut(&[u8], &[u8]) -> io::Result<()> + Send + 'static,
        done: impl FnOnce(Result<(), SnapshotError>) + Send + 'static,
    ) {
        self.read_aside(
            move |store| store.read_backup(is_possibly_stale, |key, value| Ok(row(key, value)?)),
            done,
        );
    }

    fn read_aside(
        &self,
        read: impl FnOnce(&Store) -> Result<(), SnapshotError> + Send + 'static,
        done: impl FnOnce(Result<(), SnapshotError>) + Send + 'static,
    ) {
        let store = Arc::clone(&self.store);
        let timings = Arc::clone(&self.timings);
        self.flush(Box::new(move |flushed| {
            if let Err(error) = flushed {
                return done(Err(error.into()));
            }
            // Detached: it ends when its reader does.
            thread::spawn(move || {
                let started = Instant::now();
                let read = read(&store);
                (timings.snapshot)(started.elapsed());
                done(read);
            });
        }));
    }

    /// Tells a reader of [`Storage::snapshot`] to stop.
    pub fn wanted(&self) -> StopSignal {
        self.store.wanted()
    }

    pub fn sizes(&self) -> Sizes {
        Sizes {
            log_bytes: self.log.bytes(),
            checkpoint_bytes: self.store.bytes(),
            pending_bytes: self.checkpoints.pending_bytes(),
        }
    }

    /// Writes everything that waits, with a last checkpoint. Files close when the last reference to this is dropped.
    pub fn stop(&self) {
        let (done, flushed) = crossbeam_channel::bounded(1);
        self.flush(Box::new(move |result| {
            let _ = done.send(result);
        }));
        // On a full disk this may never complete, but the log has everything.
        let _ = flushed.recv_timeout(Duration::from_secs(10));
    }
}

impl Drop for Storage {
    fn drop(&mut self) {
        self.reserve.stop();
        if let Some(thread) = self.reserve_thread.take() {
            // A panic of the thread was already reported, and aborts release builds.
            let _ = thread.join();
        }
    }
}

/// Why [`Storage::snapshot`] did not return all rows.
#[derive(Debug, Error)]
pub enum SnapshotError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the reader failed: {0}")]
    Reader(#[from] io::Error),
}

#[cfg(test)]
mod tests;
