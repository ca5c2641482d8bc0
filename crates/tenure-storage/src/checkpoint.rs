//! The thread of the checkpoint: merges changed rows and commits them every few seconds.
//!
//! A lease that is renewed a thousand times between two commits is written once. Changes that are not committed yet are in the log,
//! which keeps them until they are.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use tenure_replica::Input;
use tenure_replica::disk::merge::MergedCheckpoint;
use tenure_replica::disk::wal::Origin;
use tenure_replica::effect::{Append, Checkpoint};
use tenure_state::Departed;
use tenure_state::applied::Change;

use crate::files::abort;
use crate::incoming::Arrived;
use crate::options::{StorageOptions, Tell, Timings};
use crate::reserve::Reserve;
use crate::store::{PIECE_BYTES, Store, StoreError};
use crate::values::Values;
use tenure_mailbox::{Nothing, Receiver, Sender, mailbox};

/// The interval of attempts to commit on a full disk.
const RETRY: Duration = Duration::from_millis(500);

/// Changes wait in the mailbox until they have this size, or until the next commit. Waking the thread for the changes of each entry
/// would cost more than merging them.
const LEFT_BYTES_MAX: u64 = 256 << 10;

/// The number of full commits that may wait before writes are refused. A disk that keeps up has one that is being written and one that
/// is being collected. The others are for short delays of the disk.
const PENDING_COMMITS_MAX: u64 = 8;

/// The number of full commits that may wait before entries from other members are refused too. It is higher, because a follower cannot
/// refuse single writes.
const HELD_COMMITS_MAX: u64 = 2 * PENDING_COMMITS_MAX;

/// The rows of leases may reach the size of this many full commits before they cause one. Lease IDs are random, so even a commit of a
/// few percent of the leases rewrites most pages of their table.
const LEASE_COMMITS_MAX: u64 = PENDING_COMMITS_MAX / 2;

/// How often in a row a commit is skipped that would mostly write renewed leases. A renewal takes a few bytes in the log, but a whole row here.
const SKIPS_MAX: u32 = 5;

/// The memory that a log entry needs without its data.
const ENTRY_OVERHEAD_BYTES: u64 = 128;

/// LMDB writes pages before their commit only once it has 1,023, and counts a larger value than this as one page. Such values would all
/// end in the last fsync, so each [piece](PIECE_BYTES) of them gets a commit of its own.
const PAGE_BYTES: usize = 4096;

/// Called once, when an operation has completed.
pub type Done = Box<dyn FnOnce(Result<(), StoreError>) + Send>;

pub(crate) enum ToCheckpoint {
    /// Changes, and the size of the log entries since the previous ones.
    Add(Checkpoint, u64),
    /// The next changes, or the next snapshot, delete these records.
    Keep(Vec<Departed>),
    /// Commit all changes before this message.
    Flush(Done),
    Defragment(Done),
    /// Replace the checkpoint and all changes before this message by a snapshot at this applied index.
    Replace {
        arrived: Arrived,
        applied: u64,
        done: crossbeam_channel::Sender<()>,
    },
    /// Delete a snapshot. This is slow if its files are large.
    Delete(Arrived),
}

/// The thread of the checkpoint. When this is dropped, the thread ends without a last commit.
pub(crate) struct Checkpoints {
    to_thread: Option<Sender<ToCheckpoint>>,
    thread: Option<JoinHandle<()>>,
    pending: Arc<AtomicU64>,
    /// The approximate size of changes in the mailbox.
    left: Arc<AtomicU64>,
    /// The size of log entries since the last changes arrived.
    appended: AtomicU64,
    /// The size of log entries that wait for the next commit. They stay in memory until then, and a start loads all of them. Refused
    /// writes and failed transactions have large entries, but no changes.
    logged: Arc<AtomicU64>,
    /// The size of changes that causes a commit.
    bytes_max: u64,
    /// The size of changes above which writes are refused.
    pending_max: u64,
    durable: Arc<AtomicU64>,
}

impl Checkpoints {
    pub(crate) fn start(
        (store, values): (Arc<Store>, Arc<Values>),
        origin: Origin,
        applied: u64,
        options: &StorageOptions,
        reserve: Arc<Reserve>,
        tell: Tell,
        timings: Arc<Timings>,
    ) -> Checkpoints {
        // Bounded by `pending_max`: above it the replica refuses writes, and above twice as much also entries from other members.
        let (to_thread, mut messages) = mailbox();
        let pending = Arc::new(AtomicU64::new(0));
        let durable = Arc::new(AtomicU64::new(applied));
        let left = Arc::new(AtomicU64::new(0));
        let logged = Arc::new(AtomicU64::new(0));
        let bytes_max = options.checkpoint_bytes;
        let mut worker = Worker {
            store,
            values,
            departed: Vec::new(),
            origin,
            interval: options.checkpoint_interval,
            bytes_max,
            reserve,
            tell,
            timings,
            merged: MergedCheckpoint::default(),
            large_bytes: 0,
            waiting: Vec::new(),
            due: None,
            skip_count: 0,
            released: Instant::now(),
            full: false,
            logged_merged: 0,
            pending: Arc::clone(&pending),
            left: Arc::clone(&left),
            logged: Arc::clone(&logged),
            durable: Arc::clone(&durable),
        };
        let thread = std::thread::Builder::new()
            .name("checkpoint".to_owned())
            .spawn(move || worker.run(&mut messages))
            .expect("the process may start threads while it starts");
        let pending_max = PENDING_COMMITS_MAX * bytes_max;
        Checkpoints {
            to_thread: Some(to_thread),
            thread: Some(thread),
            pending,
            left,
            appended: AtomicU64::new(0),
            logged,
            bytes_max,
            pending_max,
            durable,
        }
    }

    /// Counts new log entries.
    pub(crate) fn appended(&self, append: &Append) {
        let bytes = append.entries.iter().map(|entry| ENTRY_OVERHEAD_BYTES + entry.data.len() as u64).sum();
        self.appended.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn add(&self, checkpoint: Checkpoint) {
        let bytes = checkpoint.bytes();
        let left = self.left.fetch_add(bytes, Ordering::Relaxed) + bytes;
        // Entries count only from here on, because now a commit will follow that ends their wait.
        let appended = self.appended.swap(0, Ordering::Relaxed);
        self.logged.fetch_add(appended, Ordering::Relaxed);
        let message = ToCheckpoint::Add(checkpoint, appended);
        // Exact only while the thread sleeps. While it is awake, it takes all messages anyway.
        if left >= LEFT_BYTES_MAX || self.waiting_bytes() >= self.bytes_max {
            return self.send(message);
        }
        let left = self.to_thread().leave(message);
        left.expect("the thread ends after its senders or takes the process with it");
    }

    pub(crate) fn send(&self, message: ToCheckpoint) {
        self.to_thread()
            .send(message)
            .expect("the thread ends after its senders or takes the process with it");
    }

    fn to_thread(&self) -> &Sender<ToCheckpoint> {
        self.to_thread.as_ref().expect("taken only by drop")
    }

    /// The approximate size of all changes that are not committed.
    pub(crate) fn pending_bytes(&self) -> u64 {
        self.pending.load(Ordering::Relaxed) + self.left.load(Ordering::Relaxed)
    }

    /// The size of what waits for a commit: the changes or their log entries, whichever is larger.
    fn waiting_bytes(&self) -> u64 {
        self.pending_bytes().max(self.logged.load(Ordering::Relaxed))
    }

    /// Whether so many changes wait that writes should be refused.
    pub(crate) fn is_behind(&self) -> bool {
        self.waiting_bytes() > self.pending_max
    }

    /// Whether so many changes wait that entries from other members should be refused.
    pub(crate) fn is_full(&self) -> bool {
        self.waiting_bytes() > HELD_COMMITS_MAX * self.bytes_max
    }

    /// The applied index of the last commit.
    pub(crate) fn durable(&self) -> u64 {
        self.durable.load(Ordering::Acquire)
    }
}

impl Drop for Checkpoints {
    fn drop(&mut self) {
        self.to_thread = None;
        if let Some(thread) = self.thread.take() {
            // A panic of the thread was already reported, and aborts release builds.
            let _ = thread.join();
        }
    }
}

struct Worker {
    store: Arc<Store>,
    values: Arc<Values>,
    /// Most of their readers finish before the next commit.
    departed: Vec<Departed>,
    origin: Origin,
    interval: Duration,
    bytes_max: u64,
    reserve: Arc<Reserve>,
    tell: Tell,
    timings: Arc<Timings>,
    merged: MergedCheckpoint,
    /// The size of the values in `merged` that are larger than [`PAGE_BYTES`].
    large_bytes: usize,
    /// Requests for a commit that was not possible yet.
    waiting: Vec<Done>,
    /// When to commit.
    due: Option<Instant>,
    /// The intervals that have ended without a commit.
    skip_count: u32,
    /// When the memory of commits was last released.
    released: Instant,
    /// The disk or the map was full at the last attempt.
    full: bool,
    pending: Arc<AtomicU64>,
    left: Arc<AtomicU64>,
    logged: Arc<AtomicU64>,
    /// The part of `logged` whose changes are in `merged`.
    logged_merged: u64,
    durable: Arc<AtomicU64>,
}

impl Worker {
    fn run(&mut self, messages: &mut Receiver<ToCheckpoint>) {
        self.reserve.set_map_full(self.store.is_map_nearly_full());
        loop {
            let message = match self.due {
                None => messages.recv().ok_or(Nothing::Ever),
                Some(due) => messages.doze(due.saturating_duration_since(Instant::now())),
            };
            match message {
                Ok(ToCheckpoint::Add(checkpoint, logged)) => {
                    self.logged_merged += logged;
                    self.left.fetch_sub(checkpoint.bytes(), Ordering::Relaxed);
                    self.large_bytes += large_bytes(&checkpoint);
                    self.merged.add(checkpoint);
                    let due = Instant::now() + self.interval;
                    self.due.get_or_insert(due);
                    // On a full disk, commits are repeated at their own interval.
                    if self.has_full_commit() && !self.full {
                        self.commit_under_load();
                    }
                }
                Ok(ToCheckpoint::Keep(departed)) => self.departed.extend(departed),
                Ok(ToCheckpoint::Flush(done)) => {
                    self.waiting.push(done);
                    self.commit();
                }
                Ok(ToCheckpoint::Defragment(done)) => {
                    // Otherwise, the new file would keep the rows that a recent compaction has deleted.
                    self.write();
                    let started = Instant::now();
                    let result = self.store.defragment();
                    self.values.reopen();
                    (self.timings.defragment)(started.elapsed());
                    done(result);
                }
                Ok(ToCheckpoint::Replace { arrived, applied, done }) => {
                    self.keep_values();
                    self.store.replace(&arrived.import);
                    self.values.reopen();
                    // Before `done`, so that the next snapshot can be received after it.
                    drop(arrived);
                    self.merged = MergedCheckpoint::default();
                    self.durable.store(applied, Ordering::Release);
                    self.committed();
                    // The caller waits for this.
                    let _ = done.send(());
                }
                Ok(ToCheckpoint::Delete(arrived)) => drop(arrived),
                Err(Nothing::Yet) if self.skips() => self.skip(),
                Err(Nothing::Yet) => self.commit(),
                Err(Nothing::Ever) => return,
            }
            self.pending.store(self.merged.bytes(), Ordering::Relaxed);
        }
    }

    /// Whether so many changes wait that they are committed before the interval ends.
    fn has_full_commit(&self) -> bool {
        let lease_bytes = self.merged.lease_bytes();
        let bytes = self.merged.bytes() - lease_bytes + lease_bytes / LEASE_COMMITS_MAX;
        bytes.max(self.logged_merged) >= self.bytes_max || self.large_bytes >= PIECE_BYTES
    }

    /// Whether the rows of leases are larger than the log entries that a commit would replace.
    fn skips(&self) -> bool {
        !self.full && self.skip_count < SKIPS_MAX && self.merged.lease_bytes() > self.logged_merged
    }

    fn skip(&mut self) {
        self.skip_count += 1;
        self.due = Some(Instant::now() + self.interval);
        // A commit under load has left that to this one.
        if self.skip_count == 1 {
            self.release();
        }
    }

    fn commit(&mut self) {
        self.write();
        self.release();
    }

    fn release(&mut self) {
        self.store.release();
        self.released = Instant::now();
    }

    /// The next commit will soon need the same memory, and page faults for it would cost a third of the commit. So the memory is
    /// released only once per interval.
    fn commit_under_load(&mut self) {
        if self.released.elapsed() >= self.interval {
            return self.commit();
        }
        self.write();
        self.due.get_or_insert(Instant::now() + self.interval);
    }

    fn keep_values(&mut self) {
        self.values.keep(&std::mem::take(&mut self.departed));
    }

    fn write(&mut self) {
        self.keep_values();
        if !self.merged.is_empty() {
            let started = Instant::now();
            let applied = self.merged.applied();
            match self.store.commit(self.origin, &self.merged) {
                Ok(()) => {}
                Err(StoreError::Full(_)) => {
                    self.reserve.checkpoint_waits();
                    return self.retry_later();
                }
                Err(StoreError::MapFull(_)) => {
                    self.reserve.set_map_full(true);
                    return self.retry_later();
                }
                // The content of the disk is unknown, and LMDB must not be used after such an error.
                Err(error) => abort("cannot commit the checkpoint", &self.store.path(), &error),
            }
            (self.timings.commit)(started.elapsed());
            self.durable.store(applied, Ordering::Release);
            self.merged = MergedCheckpoint::default();
            self.pending.store(0, Ordering::Relaxed);
            (self.tell)(Input::Checkpointed { applied });
        }
        self.committed();
    }

    fn retry_later(&mut self) {
        self.full = true;
        self.due = Some(Instant::now() + RETRY);
    }

    /// Everything is committed now.
    fn committed(&mut self) {
        self.logged.fetch_sub(std::mem::take(&mut self.logged_merged), Ordering::Relaxed);
        if std::mem::take(&mut self.full) {
            self.reserve.checkpoint_done();
        }
        self.reserve.set_map_full(self.store.is_map_nearly_full());
        self.due = None;
        self.skip_count = 0;
        self.large_bytes = 0;
        for done in self.waiting.drain(..) {
            done(Ok(()));
        }
    }
}

fn large_bytes(checkpoint: &Checkpoint) -> usize {
    let sizes = checkpoint.changes.iter().filter_map(|change| match change {
        Change::Record(record) => Some(record.key.len() + record.value.len()),
        _ => None,
    });
    sizes.filter(|bytes| *bytes > PAGE_BYTES).sum()
}
