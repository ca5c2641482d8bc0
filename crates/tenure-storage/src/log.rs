//! The thread that writes and syncs the log.
//!
//! Everything that arrives during a sync is written together after it. So a slow disk causes larger batches, not longer queues.
//!
//! A failed write or sync ends the process, because the content of the disk is unknown after it: a second fsync can succeed
//! without having written the data. Only on a full disk does the log wait for space, as nothing was acknowledged yet.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use tenure_mailbox::{Nothing, Receiver, Sender, mailbox};
use tenure_replica::Input;
use tenure_replica::disk::wal::{Restart, WalOp, Writer};
use tenure_replica::effect::{Append, HardState};

use crate::datadir::{DataDir, DirError};
use crate::dir::Dir;
use crate::files::{abort, is_full};
use crate::open_segment::OpenSegment;
use crate::options::{StorageOptions, Tell, Timings};
use crate::reserve::{self, Reserve};
use crate::segments;

/// After this time without a message, the log writes an empty record, which proves that the records before it were synced.
const IDLE: Duration = Duration::from_millis(20);
/// How long the log waits for space on a full disk before the process ends.
const FULL_MAX: Duration = Duration::from_secs(30);
const FULL_RETRY: Duration = Duration::from_millis(100);

pub(crate) enum ToLog {
    Append(Append),
    /// Delete entries up to this index.
    Cut {
        through: u64,
    },
    /// Start a new log after this index.
    Restart {
        base: u64,
        hard_state: HardState,
        done: crossbeam_channel::Sender<()>,
    },
}

/// The thread of the log. When this is dropped, the thread writes all waiting messages and ends.
pub(crate) struct Log {
    to_thread: Option<Sender<ToLog>>,
    thread: Option<JoinHandle<()>>,
    bytes: Arc<AtomicU64>,
}

impl Log {
    pub(crate) fn start(
        open: OpenLog,
        dir: Arc<Mutex<DataDir>>,
        reserve: Arc<Reserve>,
        tell: Tell,
        timings: Arc<Timings>,
    ) -> Log {
        // Needs no limit here: Raft limits the uncommitted entries, and all of them may wait.
        let (to_thread, mut messages) = mailbox();
        let bytes = Arc::new(AtomicU64::new(0));
        let mut worker = Worker {
            open,
            dir,
            reserve,
            tell,
            timings,
            direct_write: Duration::ZERO,
            bytes: Arc::clone(&bytes),
        };
        let thread = std::thread::Builder::new()
            .name("log".to_owned())
            .spawn(move || worker.run(&mut messages))
            .expect("the process may start threads while it starts");
        Log { to_thread: Some(to_thread), thread: Some(thread), bytes }
    }

    pub(crate) fn send(&self, message: ToLog) {
        let to_thread = self.to_thread.as_ref().expect("taken only by drop");
        to_thread.send(message).expect("the log thread ends after its senders or takes the process with it");
    }

    /// The size of the segments in use, without spare files.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        self.to_thread = None;
        if let Some(thread) = self.thread.take() {
            // A panic of the thread was already reported, and aborts release builds.
            let _ = thread.join();
        }
    }
}

/// The log with its last segment open.
pub(crate) struct OpenLog {
    dir: Dir,
    file: OpenSegment,
    writer: Writer,
    sync: bool,
}

/// Creates the first segment after a start of the process. It replaces all others as soon as it has its name.
pub(crate) fn open(log: &Dir, restart: Restart, options: &StorageOptions) -> io::Result<OpenLog> {
    let Restart { segment, capacity, image, writer } = restart;
    let sync = !options.unsafe_no_fsync;
    let unnamed = reserve::find_spare(log, capacity)?.unwrap_or_else(|| reserve::UNNAMED_SEGMENT.to_owned());
    let mut file = OpenSegment::new(log.open_or_create(&unnamed)?, capacity, sync);
    // An incomplete file would keep the disk full.
    file.append(&image, 0).and_then(|()| file.fill(capacity)).inspect_err(|_| _ = log.remove(&unnamed))?;
    if sync {
        file.sync_all()?;
    }
    log.rename(&unnamed, &segments::name(segment))?;
    if sync {
        log.sync()?;
    }
    Ok(OpenLog { dir: log.clone(), file, writer, sync })
}

struct Worker {
    open: OpenLog,
    dir: Arc<Mutex<DataDir>>,
    reserve: Arc<Reserve>,
    tell: Tell,
    timings: Arc<Timings>,
    /// How long the last write waited for the disk. It counts as part of the sync, because alerts for slow disks watch only that.
    direct_write: Duration,
    bytes: Arc<AtomicU64>,
}

impl Worker {
    fn run(&mut self, messages: &mut Receiver<ToLog>) {
        self.count_bytes();
        let mut idle = true;
        loop {
            let first = if idle { messages.recv().ok_or(Nothing::Ever) } else { messages.recv_timeout(IDLE) };
            match first {
                Ok(first) => {
                    let waiting: Vec<ToLog> =
                        std::iter::once(first).chain(std::iter::from_fn(|| messages.try_recv())).collect();
                    for messages in
                        waiting.split_inclusive(|message| matches!(message, ToLog::Restart { .. }))
                    {
                        idle &= !self.execute_all(messages);
                    }
                }
                Err(end) => {
                    if !idle && let Some(op) = self.open.writer.idle() {
                        self.open.file.rest();
                        self.execute(&op);
                    }
                    idle = true;
                    if end == Nothing::Ever {
                        return;
                    }
                }
            }
        }
    }

    /// Executes messages, of which only the last one may be a restart. Returns whether anything was written.
    fn execute_all(&mut self, messages: &[ToLog]) -> bool {
        let appends = || {
            messages.iter().filter_map(|message| match message {
                ToLog::Append(append) => Some(append),
                ToLog::Cut { .. } | ToLog::Restart { .. } => None,
            })
        };
        let ops = self.open.writer.append(appends());
        for op in &ops {
            self.execute(op);
        }
        if let Some(last) = appends().next_back() {
            (self.tell)(Input::Appended { batch: last.batch });
        }
        let through = messages.iter().filter_map(|message| match message {
            ToLog::Cut { through } => Some(*through),
            ToLog::Append(_) | ToLog::Restart { .. } => None,
        });
        if let Some(through) = through.max() {
            self.reserve.recycle(self.open.writer.cut(through));
        }
        if let Some(ToLog::Restart { base, hard_state, done }) = messages.last() {
            self.restart(*base, *hard_state);
            // The caller waits for this.
            let _ = done.send(());
        }
        self.count_bytes();
        !ops.is_empty()
    }

    /// The new segment replaces all others as soon as it has its name.
    fn restart(&mut self, base: u64, hard_state: HardState) {
        let Restart { segment, capacity, image, writer } = self.open.writer.restart(base, hard_state);
        self.open.file = self.new_segment(segment, capacity, &image);
        let before = std::mem::replace(&mut self.open.writer, writer);
        self.reserve.recycle(before.segments());
    }

    fn count_bytes(&self) {
        let count = self.open.writer.segment_count() as u64;
        self.bytes.store(count * self.reserve.segment_bytes(), Ordering::Relaxed);
    }

    fn execute(&mut self, op: &WalOp) {
        let started = Instant::now();
        match op {
            WalOp::Write { segment, offset, bytes } => {
                let file = &mut self.open.file;
                let path = segments::path(self.open.dir.path(), *segment);
                retry_while_full(&self.reserve, "cannot write to the log", &path, || {
                    file.append(bytes, *offset)
                });
                let took = started.elapsed();
                if file.is_direct() {
                    self.direct_write = took;
                }
                (self.timings.wal_write)(took);
                (self.timings.wal_written)(bytes.len() as u64);
            }
            WalOp::Sync { segment } => {
                if self.open.sync
                    && let Err(error) = self.open.file.sync_data()
                {
                    let path = segments::path(self.open.dir.path(), *segment);
                    abort("cannot sync the log", &path, &error);
                }
                (self.timings.wal_fsync)(std::mem::take(&mut self.direct_write) + started.elapsed());
            }
            WalOp::NewSegment { segment, capacity, head } => {
                self.open.file = self.new_segment(*segment, *capacity, head);
            }
        }
    }

    fn new_segment(&self, segment: u64, capacity: u64, head: &[u8]) -> OpenSegment {
        let dir = &self.open.dir;
        let path = segments::path(dir.path(), segment);
        let (file, unnamed) = self.reserve.take().unwrap_or_else(|| {
            let unnamed = reserve::UNNAMED_SEGMENT;
            let file = retry_while_full(
                &self.reserve,
                "cannot create a log segment",
                &dir.path().join(unnamed),
                || dir.create(unnamed),
            );
            (file, unnamed.to_owned())
        });
        let mut file = OpenSegment::new(file, capacity, self.open.sync);
        retry_while_full(&self.reserve, "cannot prepare a log segment", &dir.path().join(&unnamed), || {
            file.fill(capacity)?;
            file.append(head, 0)
        });
        let named = (|| {
            if self.open.sync {
                file.sync_all()?;
            }
            dir.rename(&unnamed, &segments::name(segment))?;
            if self.open.sync { dir.sync() } else { Ok(()) }
        })();
        if let Err(error) = named {
            abort("cannot begin a log segment", &path, &error);
        }
        self.note(segment);
        file
    }

    /// Records the new segment in the identity file before anything in it is acknowledged, so that a start notices if the
    /// segment is missing.
    fn note(&self, segment: u64) {
        let mut dir = self.dir.lock().expect("nothing panics while it holds this lock");
        match dir.reached(segment) {
            Ok(()) => {}
            // The log still has its spare files, so the server keeps running. The next segment makes up for it.
            Err(DirError::Io { error, .. }) if is_full(&error) => {
                tracing::warn!(
                    segment,
                    "the disk is too full to record the new log segment in the identity file; until the next segment, \
                     a start cannot detect that this one is missing"
                );
            }
            Err(error) => abort("cannot record a log segment in", dir.root(), &error),
        }
    }
}

/// Repeats an operation while the disk is full, up to a limit. This is safe, as nothing that depends on it was acknowledged. Any
/// other error ends the process.
fn retry_while_full<T>(
    reserve: &Reserve,
    what: &str,
    path: &Path,
    mut attempt: impl FnMut() -> io::Result<T>,
) -> T {
    let started = Instant::now();
    loop {
        match attempt() {
            Ok(done) => return done,
            Err(error) if is_full(&error) && started.elapsed() < FULL_MAX => {
                reserve.give_up_ballast();
                std::thread::sleep(FULL_RETRY);
            }
            Err(error) => abort(what, path, &error),
        }
    }
}
