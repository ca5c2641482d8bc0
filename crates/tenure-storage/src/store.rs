//! The LMDB database of the checkpoint. Opening it needs `unsafe`.
//!
//! Each commit is one synced transaction. LMDB also has faster modes without syncs, but after a power loss they can lose the whole
//! file. No client waits for these commits, as the log is synced first.

mod backup;
mod defrag;
pub(crate) mod import;
pub(crate) mod pages;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Once, RwLock, RwLockReadGuard};

use heed::types::Bytes;
use heed::{CommitOrAbort, Database, EnvOpenOptions, MdbError, WithoutTls};
use rustix::process::{Resource, getrlimit};
use tenure_replica::disk::merge::MergedCheckpoint;
use tenure_replica::disk::row::RowKey;
use tenure_replica::disk::wal::Origin;
use tenure_replica::effect::Checkpoint;
use tenure_state::members::Member;
use thiserror::Error;

use crate::dir::Dir;
use crate::files::{abort, allocate, free_bytes, ignore_missing, is_broken, is_full};
use crate::os;

pub(crate) const FILE: &str = "data.mdb";
const LOCK_FILE: &str = "lock.mdb";
/// The size of LMDB's lock file with its default number of readers.
const LOCK_BYTES: u64 = 8192;
/// The smallest address space that is worth trying.
const MAP_BYTES_MIN: usize = 1 << 26;
/// Large writes are synced in pieces of this size. The log is on the same disk, and its fsync waits for the piece that is being synced.
pub(crate) const PIECE_BYTES: usize = 4 << 20;
/// What a row adds to a piece besides its data. Small rows are often on different pages.
const ROW_OVERHEAD_BYTES: usize = 100;

#[derive(Debug, Error)]
pub enum StoreError {
    #[error("{}: the disk is full", .0.display())]
    Full(PathBuf),
    #[error("{}: the checkpoint is larger than the address space limit of this process", .0.display())]
    MapFull(PathBuf),
    #[error("{}: {what}: {error}", path.display())]
    Failed { path: PathBuf, what: &'static str, error: String },
    #[error("{}: the checkpoint is being read for a snapshot; try again later", .0.display())]
    Read(PathBuf),
    #[error("the checkpoint was replaced by a snapshot while it was read; try again")]
    Replaced,
}

/// The open database. Reads and commits run concurrently. Only reopening the file excludes both.
pub(crate) struct Store {
    dir: Dir,
    /// Warns only once that the directory was moved or replaced.
    warned_of_move: Once,
    map_bytes: usize,
    sync: bool,
    /// `None` only while the file is replaced.
    env: RwLock<Option<Env>>,
    /// The file is about to be replaced, so readers must stop.
    wanted: Arc<AtomicBool>,
}

/// Tells a reader that waits for something while it reads whether it must stop. The default value never does.
#[derive(Clone, Debug, Default)]
pub struct StopSignal(Arc<AtomicBool>);

impl StopSignal {
    /// Whether the reader must stop, because the database file is about to be replaced.
    pub fn must_stop(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

/// LMDB identifies readers by their transactions. If it identified them by their threads, it would write to its lock file when such a
/// thread ends, which is a segmentation fault if the file is being closed at that moment.
pub(crate) type Env = heed::Env<WithoutTls>;

type Rows<'e> = Database<'e, Bytes, Bytes>;

impl Store {
    pub(crate) fn open(dir: &Path, map_bytes: usize, sync: bool) -> Result<Store, StoreError> {
        let dir = Dir::open(dir).map_err(|error| store_error(dir, "cannot open", error.into()))?;
        Store::open_in(dir, map_bytes, sync)
    }

    pub(crate) fn open_in(dir: Dir, map_bytes: usize, sync: bool) -> Result<Store, StoreError> {
        create_if_new(&dir, map_bytes, sync)?;
        let env = open_env(&dir, map_bytes, sync)?;
        let wanted = Arc::default();
        Ok(Store { dir, warned_of_move: Once::new(), map_bytes, sync, env: RwLock::new(Some(env)), wanted })
    }

    pub(crate) fn wanted(&self) -> StopSignal {
        StopSignal(Arc::clone(&self.wanted))
    }

    pub(crate) fn dir(&self) -> &Dir {
        &self.dir
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.dir.path().join(FILE)
    }

    /// Writes everything in one transaction, which is durable when this returns. If it fails, nothing has changed.
    pub(crate) fn commit(&self, origin: Origin, merged: &MergedCheckpoint) -> Result<(), StoreError> {
        self.try_commit(self.env().as_ref().expect("open until it is closed"), origin, merged)
            .map_err(|error| self.error("cannot commit the checkpoint", error))
    }

    /// Frees the memory that a commit used: the mapped pages that it touched, which count as memory of this process, and LMDB's copies
    /// of the pages that it wrote. The next commit maps its pages again, with one page fault for many pages.
    pub(crate) fn release(&self) {
        if let Err(error) = self.dir.check_in_place() {
            let path = self.dir.path().display();
            return self
                .warned_of_move
                .call_once(|| tracing::warn!(%path, %error, "still writing to the original directory"));
        }
        // If a snapshot is being read, a later commit frees the memory.
        if let Ok(mut open) = self.env.try_write() {
            self.reopen(&mut open, || Ok(()));
            os::return_free_memory();
        }
    }

    /// Closes the file, runs `meanwhile`, and opens the file again. Any error ends the process, as there would be no open database.
    fn reopen(&self, open: &mut Option<Env>, meanwhile: impl FnOnce() -> io::Result<()>) {
        if let Some(env) = open.take() {
            os::unload(&self.path());
            env.prepare_for_closing().wait();
        }
        if let Err(error) = meanwhile() {
            abort("cannot exchange", &self.path(), &error);
        }
        match open_env(&self.dir, self.map_bytes, self.sync) {
            Ok(env) => *open = Some(env),
            Err(error) => abort("cannot open it again", &self.path(), &error),
        }
    }

    /// Writes the first checkpoint of a new cluster. It is durable when this returns.
    pub(crate) fn begin(&self, origin: Origin, members: Vec<Member>) -> Result<(), StoreError> {
        let mut merged = MergedCheckpoint::default();
        merged.add(Checkpoint::first(members));
        self.commit(origin, &merged)?;
        self.dir
            .sync()
            .map_err(|error| self.error("cannot sync the directory of the checkpoint", error.into()))
    }

    fn try_commit(&self, env: &Env, origin: Origin, merged: &MergedCheckpoint) -> heed::Result<()> {
        let rows = database(env)?;
        let mut txn = env.write_txn()?;
        let mut unsynced_bytes = 0;
        for (key, value) in merged.rows(origin) {
            if self.sync && unsynced_bytes >= PIECE_BYTES {
                // These pages become valid only with the commit.
                env.force_sync()?;
                unsynced_bytes = 0;
            }
            unsynced_bytes += ROW_OVERHEAD_BYTES + key.len() + value.as_ref().map_or(0, |value| value.len());
            match value {
                Some(value) => rows.put(&mut txn, &key, &value)?,
                None => {
                    rows.delete(&mut txn, &key)?;
                }
            }
        }
        let head_key = RowKey::Head.encode();
        let head_is_new = rows.get(&txn, &head_key)?.is_none();
        let row_count = rows.len(&txn)? + u64::from(head_is_new);
        rows.put(&mut txn, &head_key, &merged.head(row_count))?;
        txn.commit()?;
        // LMDB syncs the pages of a transaction, and then writes the page that makes them valid with `O_DSYNC`.
        if self.sync && !os::IS_DSYNC_DURABLE { env.force_sync() } else { Ok(()) }
    }

    /// Visits all rows in the order of their keys, from one point in time.
    pub(crate) fn read<E: From<StoreError>>(
        &self,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        self.read_except(&[], |key, value, _| visit(key, value))
    }

    /// Omits the rows whose keys start with one of the bytes `kinds`. The visitor also gets the number of rows that this omits.
    fn read_except<E: From<StoreError>>(
        &self,
        kinds: &[u8],
        mut visit: impl FnMut(&[u8], &[u8], u64) -> Result<(), E>,
    ) -> Result<(), E> {
        let env = self.env();
        let env = env.as_ref().expect("open until it is closed");
        let error = |error| E::from(self.error("cannot read the checkpoint", error));
        let rows = database(env).map_err(error)?;
        let txn = env.read_txn().map_err(error)?;
        let mut omitted_count = 0;
        for kind in kinds {
            let mut omitted = rows.prefix_iter(&txn, std::slice::from_ref(kind)).map_err(error)?;
            omitted_count =
                omitted.try_fold(omitted_count, |count, row| row.map(|_| count + 1)).map_err(error)?;
        }
        for row in rows.iter(&txn).map_err(error)? {
            let (key, value) = row.map_err(error)?;
            if key.first().is_some_and(|kind| kinds.contains(kind)) {
                continue;
            }
            if self.wanted.load(Ordering::Acquire) {
                return Err(StoreError::Replaced.into());
            }
            visit(key, value, omitted_count)?;
        }
        Ok(())
    }

    /// The size of the file.
    pub(crate) fn bytes(&self) -> u64 {
        self.dir.file_bytes(FILE).unwrap_or(0)
    }

    /// Whether the rows take over three quarters of the address space. The rest is a reserve, because even deletions need new pages.
    pub(crate) fn is_map_nearly_full(&self) -> bool {
        let env = self.env();
        let env = env.as_ref().expect("open until it is closed");
        let rows = env.unnamed_database_stat();
        let page_count = rows.branch_pages + rows.leaf_pages + rows.overflow_pages;
        page_count * rows.page_size as usize > env.info().map_size / 4 * 3
    }

    fn env(&self) -> RwLockReadGuard<'_, Option<Env>> {
        self.env.read().expect("nothing panics while it holds this lock")
    }

    fn error(&self, what: &'static str, error: heed::Error) -> StoreError {
        store_error(&self.path(), what, error)
    }
}

fn database(env: &Env) -> heed::Result<Rows<'_>> {
    let txn = env.read_txn()?;
    let rows = env
        .open_databases_and_commit(txn, |opener, txn| {
            opener.open_database(txn, None).map(CommitOrAbort::<_, ()>::Commit)
        })?
        .unwrap_commit();
    Ok(rows.expect("the database without a name always exists"))
}

/// If LMDB cannot write, a disk with less free space counts as full.
const SHORT_OF_SPACE_BYTES: u64 = 1 << 20;

fn store_error(path: &Path, what: &'static str, error: heed::Error) -> StoreError {
    let path = path.to_owned();
    match error {
        heed::Error::Io(error) if is_full(&error) || is_short_write(&error, &path) => StoreError::Full(path),
        heed::Error::Mdb(MdbError::MapFull) => StoreError::MapFull(path),
        error => StoreError::Failed { path, what, error: error.to_string() },
    }
}

/// If only a part of its data fits on the disk, LMDB returns EIO instead of ENOSPC. This is safe: it has aborted the transaction before
/// it wrote the pages that make it valid, and the next attempt writes all pages again.
fn is_short_write(error: &io::Error, path: &Path) -> bool {
    is_broken(error) && free_bytes(path).is_ok_and(|free| free < SHORT_OF_SPACE_BYTES)
}

/// Creates the database if it does not exist. LMDB creates its file in two steps without a sync, so a power loss could leave an
/// unreadable file. So the file is created in another directory, and moved here when it is durable.
fn create_if_new(dir: &Dir, map_bytes: usize, sync: bool) -> Result<(), StoreError> {
    const ASIDE: &str = "new";
    let path = dir.path().join(FILE);
    let error = |error| store_error(&path, "cannot make the checkpoint", heed::Error::Io(error));
    remove_store(dir, ASIDE).map_err(error)?;
    // Left by a process that was killed while it defragmented the file, and possibly as large as the checkpoint.
    ignore_missing(dir.remove(defrag::COPY)).map_err(error)?;
    match dir.file_bytes(FILE) {
        Err(missing) if missing.kind() == io::ErrorKind::NotFound => {}
        found => return found.map(drop).map_err(error),
    }
    let aside = dir.create_child(ASIDE).map_err(error)?;
    open_env(&aside, map_bytes, sync)?.prepare_for_closing().wait();
    (|| {
        if sync {
            aside.open_to_read(FILE)?.sync_all()?;
        }
        aside.move_to(FILE, dir)?;
        if sync {
            dir.sync()?;
        }
        remove_store(dir, ASIDE)
    })()
    .map_err(error)
}

/// Deletes a directory with a database, if it exists.
pub(crate) fn remove_store(parent: &Dir, name: &str) -> io::Result<()> {
    ignore_missing(parent.child(name).and_then(|dir| {
        ignore_missing(dir.remove(FILE))?;
        ignore_missing(dir.remove(LOCK_FILE))?;
        parent.remove_child(name)
    }))
}

/// LMDB extends its lock file and writes to it through a memory map, so a full disk would kill the process with SIGBUS. Allocating the
/// space before returns an error instead.
fn allocate_lock(dir: &Dir) -> io::Result<()> {
    allocate(&dir.open_or_create(LOCK_FILE)?, LOCK_BYTES)
}

/// Half of `ulimit -v`. A map that took all that is left would make later allocations and new threads fail.
fn map_bytes_max() -> usize {
    getrlimit(Resource::As).current.and_then(|bytes| usize::try_from(bytes / 2).ok()).unwrap_or(usize::MAX)
}

/// Opens the database with `map_bytes` of address space, or with less if the process may not use so much.
#[expect(
    unsafe_code,
    reason = "LMDB maps its file into memory, which is safe only under the conditions below"
)]
fn open_env(dir: &Dir, map_bytes: usize, sync: bool) -> Result<Env, StoreError> {
    let path = dir.path().join(FILE);
    let failed = |error| store_error(&path, "cannot open the checkpoint", heed::Error::Io(error));
    // LMDB takes only a path. So the path is checked before LMDB opens it, and again before any row is written.
    allocate_lock(dir).and_then(|()| dir.check_in_place()).map_err(failed)?;
    let mut map_bytes = map_bytes.min(map_bytes_max());
    loop {
        let mut options = EnvOpenOptions::new().read_txn_without_tls();
        options.map_size(map_bytes.next_multiple_of(1 << 16));
        if !sync {
            // SAFETY: the flag is unsafe because a power loss can damage the file. The option for it says so.
            unsafe { options.flags(heed::EnvFlags::NO_SYNC) };
        }
        // SAFETY: a memory map is undefined behaviour if anything but LMDB changes the file. The lock of the data directory
        // excludes other servers, heed refuses to open a file twice in one process, and other users have no access.
        match unsafe { options.open(dir.path()) } {
            Ok(env) => return dir.check_in_place().map(|()| env).map_err(failed),
            Err(heed::Error::Io(error))
                if error.kind() == io::ErrorKind::OutOfMemory && map_bytes / 2 >= MAP_BYTES_MIN =>
            {
                map_bytes /= 2;
            }
            Err(error) => return Err(store_error(&path, "cannot open the checkpoint", error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use super::*;

    #[test]
    fn what_is_taken_out_of_memory_is_read_again() {
        let dir = tempfile::tempdir().expect("a place for temporary files");
        let store = Store::open(dir.path(), 1 << 26, true).expect("it is new");
        let member = Member {
            id: tenure_state::ids::MemberId(2),
            name: "n".to_owned(),
            peer_urls: vec!["http://a:1".to_owned()],
            client_urls: Vec::new(),
            is_learner: false,
        };
        store.begin(Origin { cluster: 1, member: 2 }, vec![member]).expect("there is space");
        let rows = || {
            let mut rows = Vec::new();
            let row = |key: &[u8], value: &[u8]| {
                rows.push((key.to_vec(), value.to_vec()));
                Ok::<_, StoreError>(())
            };
            store.read(row).expect("it can be read");
            rows
        };
        let before = rows();
        os::unload(&store.path());
        assert_eq!(rows(), before);
        assert!(before.len() >= 3);
    }

    /// By default, LMDB writes to its lock file when a thread that has read ends, even while the file is being closed.
    #[test]
    fn the_file_can_be_closed_while_threads_end_that_have_read_it() {
        const READERS: usize = 8;
        let dir = tempfile::tempdir().expect("a place for temporary files");
        let opened = Dir::open(dir.path()).expect("it exists");
        let open = || open_env(&opened, 1 << 26, false).expect("there is space");
        // The crash happened after about 6,000 rounds.
        for _ in 0..10_000 {
            let env = open();
            let have_read = AtomicUsize::new(0);
            let env = RwLock::new(Some(env));
            std::thread::scope(|scope| {
                for _ in 0..READERS {
                    scope.spawn(|| {
                        let env = env.read().expect("nobody panics with it");
                        drop(env.as_ref().expect("it is open").read_txn().expect("it can be read"));
                        have_read.fetch_add(1, Ordering::AcqRel);
                    });
                }
                while have_read.load(Ordering::Acquire) < READERS {
                    std::thread::yield_now();
                }
                let env = env.write().expect("nobody panics with it").take().expect("it is open");
                env.prepare_for_closing().wait();
            });
        }
    }
}
