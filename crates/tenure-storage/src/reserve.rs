//! Disk space that is kept for a full disk: spare segments for the log, and a ballast file that is deleted to make room for the
//! checkpoint.
//!
//! A background thread creates them, and recycles segments that the log no longer needs. The disk counts as full as long as one of
//! them cannot be created.

use std::fs::File;
use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use tenure_replica::Input;

use crate::dir::Dir;
use crate::files::{abort, allocate, ignore_missing, is_broken, is_full};
use crate::open_segment::OpenSegment;
use crate::options::{StorageOptions, Tell};
use crate::segments;

/// The interval of attempts to create a file on a full disk.
const RETRY: Duration = Duration::from_secs(1);
/// A spare file is written in pieces of this size, so that the log can use the disk in between.
const PIECE_BYTES: u64 = 4 << 20;

/// The name of a new segment until it is durable. The next start finds it among the spare files if the process ends before that.
pub(crate) const UNNAMED_SEGMENT: &str = "spare-begin";
const SPARE_PREFIX: &str = "spare-";
const BALLAST: &str = "ballast";

pub(crate) struct Reserve {
    state: Mutex<State>,
    changed: Condvar,
    log: Dir,
    /// Has the ballast.
    root: Dir,
    segment_bytes: u64,
    spare_count: usize,
    ballast_bytes: u64,
    sync: bool,
    tell: Tell,
}

struct State {
    spares: Vec<(File, String)>,
    /// Segments to recycle, oldest first.
    recycle: Vec<u64>,
    ballast: bool,
    /// Whether the disk is full. `None` before the first report: a start also reports that there is space, because an earlier
    /// process may have raised the alarm.
    full: Option<bool>,
    /// The checkpoint could not be written, and needs all free space.
    checkpoint_waits: bool,
    /// The checkpoint lacks address space. The replica sees this as a full disk.
    is_map_full: bool,
    next_name: u64,
    stop: bool,
}

impl Reserve {
    /// `old` are the segments from before this start. The first segment after the start replaces all of them, so they are recycled
    /// immediately and in any order. Otherwise, a member that crashes repeatedly could fill the disk with them.
    pub(crate) fn start(
        log: &Dir,
        root: &Dir,
        options: &StorageOptions,
        tell: Tell,
        old: Vec<u64>,
    ) -> io::Result<(Arc<Reserve>, JoinHandle<()>)> {
        let mut state = State {
            spares: Vec::new(),
            recycle: Vec::new(),
            ballast: root.file_bytes(BALLAST).is_ok_and(|bytes| bytes == options.ballast_bytes),
            full: None,
            checkpoint_waits: false,
            is_map_full: false,
            next_name: 0,
            stop: false,
        };
        for name in log.names(SPARE_PREFIX)? {
            let file = log.open_to_write(&name)?;
            let number = name.strip_prefix(SPARE_PREFIX).and_then(|number| number.parse().ok());
            let usable = file.metadata()?.len() == options.segment_bytes;
            match number {
                Some(number) if usable => {
                    state.next_name = state.next_name.max(number);
                    state.spares.push((file, name));
                }
                // Incomplete, or from a time when segments had another size.
                _ => log.remove(&name)?,
            }
        }
        for segment in old {
            let name = segments::name(segment);
            if state.spares.len() < options.spare_count && log.file_bytes(&name)? == options.segment_bytes {
                state.next_name += 1;
                let spare = spare_name(state.next_name);
                log.rename(&name, &spare)?;
                state.spares.push((log.open_to_write(&spare)?, spare));
            } else {
                log.remove(&name)?;
            }
        }
        if !options.unsafe_no_fsync {
            log.sync()?;
        }
        let reserve = Arc::new(Reserve {
            state: Mutex::new(state),
            changed: Condvar::new(),
            log: log.clone(),
            root: root.clone(),
            segment_bytes: options.segment_bytes,
            spare_count: options.spare_count,
            ballast_bytes: options.ballast_bytes,
            sync: !options.unsafe_no_fsync,
            tell,
        });
        let worker = Arc::clone(&reserve);
        let thread = std::thread::Builder::new().name("spares".to_owned()).spawn(move || worker.run())?;
        Ok((reserve, thread))
    }

    pub(crate) fn segment_bytes(&self) -> u64 {
        self.segment_bytes
    }

    pub(crate) fn stop(&self) {
        self.lock().stop = true;
        self.changed.notify_all();
    }

    /// A spare file, if there is one.
    pub(crate) fn take(&self) -> Option<(File, String)> {
        let spare = self.lock().spares.pop();
        self.changed.notify_all();
        spare
    }

    /// Recycles segments that the log no longer needs.
    pub(crate) fn recycle(&self, segments: Vec<u64>) {
        if !segments.is_empty() {
            self.lock().recycle.extend(segments);
            self.changed.notify_all();
        }
    }

    /// Makes room for the log, which found the disk full and has no spare file left.
    pub(crate) fn give_up_ballast(&self) {
        self.give_up(&mut self.lock());
    }

    /// Makes room for the checkpoint, which found the disk full.
    pub(crate) fn checkpoint_waits(&self) {
        let mut state = self.lock();
        state.checkpoint_waits = true;
        self.give_up(&mut state);
    }

    /// The checkpoint was written.
    pub(crate) fn checkpoint_done(&self) {
        let mut state = self.lock();
        if std::mem::take(&mut state.checkpoint_waits) {
            self.changed.notify_all();
        }
    }

    pub(crate) fn set_map_full(&self, is_full: bool) {
        let mut state = self.lock();
        if std::mem::replace(&mut state.is_map_full, is_full) == is_full {
            return;
        }
        if is_full {
            tracing::warn!(
                "the checkpoint has used up its address space, which counts as a full disk. Raise `ulimit -v` or LimitAS, \
                 or delete keys, compact and defragment"
            );
        } else {
            tracing::info!("the checkpoint has address space again");
        }
        if state.full == Some(false) {
            (self.tell)(Input::DiskSpace { full: is_full });
        }
    }

    fn give_up(&self, state: &mut State) {
        self.set_full(state, true);
        state.ballast = false;
        // It may not exist.
        let _ = self.root.remove(BALLAST);
    }

    fn set_full(&self, state: &mut State, full: bool) {
        let before = state.full.replace(full);
        if before == Some(full) {
            return;
        }
        if full {
            let enough_bytes = self.spare_count as u64 * self.segment_bytes + self.ballast_bytes;
            tracing::warn!(
                path = %self.log.path().display(),
                enough_bytes,
                "the disk is full. It counts as full until the reserve files are complete again, which needs at most \
                 enough_bytes of free space"
            );
        } else if before.is_some() {
            tracing::info!(path = %self.log.path().display(), "the disk has space again");
        }
        (self.tell)(Input::DiskSpace { full: full || state.is_map_full });
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics while it holds this lock")
    }

    fn run(&self) {
        let mut state = self.lock();
        while !state.stop {
            let attempt = match self.next_task(&mut state) {
                Some(task) => {
                    drop(state);
                    let made = self.execute(task);
                    state = self.lock();
                    made.map(|made| match made {
                        Made::Spare(spare) => state.spares.push(spare),
                        Made::Ballast => state.ballast = true,
                        Made::Nothing => {}
                    })
                }
                None => {
                    if !state.checkpoint_waits {
                        self.set_full(&mut state, false);
                    }
                    state = self.changed.wait(state).expect("nothing panics while it holds this lock");
                    continue;
                }
            };
            if let Err(error) = attempt {
                if is_full(&error) {
                    self.set_full(&mut state, true);
                } else if is_broken(&error) {
                    // The log is on the same disk, and may be damaged too.
                    abort("cannot prepare spare files for the log in", self.log.path(), &error);
                } else {
                    // Harmless: without spare files, the log creates its segments itself.
                    tracing::warn!(path = %self.log.path().display(), %error, "cannot prepare spare files");
                }
                let wait = self.changed.wait_timeout(state, RETRY);
                state = wait.expect("nothing panics while it holds this lock").0;
            }
        }
    }

    fn next_task(&self, state: &mut State) -> Option<Task> {
        if !state.recycle.is_empty() {
            let segment = state.recycle.remove(0);
            // Keeps more than `spare_count`, so that a busy log reuses files instead of creating new ones.
            let keep = state.spares.len() < 2 * self.spare_count;
            state.next_name += 1;
            let spare = keep.then(|| spare_name(state.next_name));
            return Some(Task::Recycle { segment, spare });
        }
        if state.spares.len() < self.spare_count {
            state.next_name += 1;
            return Some(Task::Spare(spare_name(state.next_name)));
        }
        let wanted = self.ballast_bytes > 0 && !state.ballast && !state.checkpoint_waits;
        wanted.then_some(Task::Ballast)
    }

    fn execute(&self, task: Task) -> io::Result<Made> {
        match task {
            Task::Recycle { segment, spare } => self.recycle_segment(segment, spare),
            Task::Spare(name) => {
                let file =
                    self.create(&self.log, &name, self.segment_bytes, |file| self.fill_gently(file))?;
                Ok(Made::Spare((file, name)))
            }
            Task::Ballast => {
                self.create(&self.root, BALLAST, self.ballast_bytes, |file| {
                    allocate(&file, self.ballast_bytes).map(|()| file)
                })?;
                Ok(Made::Ballast)
            }
        }
    }

    fn recycle_segment(&self, segment: u64, spare: Option<String>) -> io::Result<Made> {
        let name = segments::name(segment);
        let file = self.log.open_to_write(&name)?;
        let made = match spare {
            Some(spare) if file.metadata()?.len() == self.segment_bytes => {
                self.log.rename(&name, &spare)?;
                Made::Spare((file, spare))
            }
            _ => {
                self.log.remove(&name)?;
                Made::Nothing
            }
        };
        // The old name must be gone durably before the file gets other content, and before the next segment is recycled.
        if self.sync {
            self.log.sync()?;
        }
        Ok(made)
    }

    /// Fills a file with zeros, piece by piece. After each piece, it waits for as long as the piece took, so that the log, which is on
    /// the same disk, does not wait for the whole file.
    fn fill_gently(&self, file: File) -> io::Result<File> {
        let mut file = OpenSegment::new(file, self.segment_bytes, self.sync);
        let mut filled = 0;
        loop {
            let begun = Instant::now();
            filled = (filled + PIECE_BYTES).min(self.segment_bytes);
            file.fill(filled)?;
            if filled == self.segment_bytes {
                return Ok(file.into_file());
            }
            if self.sync {
                file.sync_data()?;
            }
            let state = self.lock();
            if !state.stop {
                drop(self.changed.wait_timeout(state, begun.elapsed()));
            }
        }
    }

    /// Creates a file whose content `write` writes. If this fails, the file does not exist.
    fn create(
        &self,
        dir: &Dir,
        name: &str,
        bytes: u64,
        write: impl FnOnce(File) -> io::Result<File>,
    ) -> io::Result<File> {
        if self.log.free_bytes()? < bytes {
            // Checked first, as otherwise a full disk would be filled and emptied every second.
            return Err(io::ErrorKind::StorageFull.into());
        }
        let unfinished = unfinished_name(name);
        let made = (|| {
            let file = write(dir.create(&unfinished)?)?;
            if self.sync {
                file.sync_all()?;
            }
            dir.rename(&unfinished, name)?;
            Ok(file)
        })();
        if made.is_err() {
            // Frees the space.
            let _ = dir.remove(&unfinished);
        }
        made
    }
}

enum Task {
    /// Make it a spare file with this name, or delete it.
    Recycle {
        segment: u64,
        spare: Option<String>,
    },
    Spare(String),
    Ballast,
}

enum Made {
    Spare((File, String)),
    Ballast,
    Nothing,
}

fn spare_name(number: u64) -> String {
    format!("{SPARE_PREFIX}{number:016}")
}

fn unfinished_name(name: &str) -> String {
    format!("{name}.new")
}

/// A spare file from before this start with this size.
pub(crate) fn find_spare(log: &Dir, capacity: u64) -> io::Result<Option<String>> {
    for name in log.names(SPARE_PREFIX)? {
        if !name.contains('.') && log.file_bytes(&name)? == capacity {
            return Ok(Some(name));
        }
    }
    Ok(None)
}

/// The space that a start needs besides its first segment, mainly for a new identity file.
const START_BYTES: u64 = 256 << 10;

/// Makes room for a start on a full disk: deletes the ballast, then spare files that do not fit the first segment. They are created
/// again once there is space.
pub(crate) fn make_room(log: &Dir, root: &Dir, capacity: u64) -> io::Result<()> {
    let fitting = find_spare(log, capacity)?;
    let needed = START_BYTES + if fitting.is_some() { 0 } else { capacity };
    // The first one exists only if a process was killed while it created a ballast, so it is incomplete.
    let ballasts = [(root, unfinished_name(BALLAST)), (root, BALLAST.to_owned())];
    let spares = log.names(SPARE_PREFIX)?.into_iter().filter(|name| Some(name) != fitting.as_ref());
    for (dir, name) in ballasts.into_iter().chain(spares.map(|name| (log, name))) {
        if log.free_bytes()? >= needed {
            break;
        }
        ignore_missing(dir.remove(&name))?;
    }
    Ok(())
}
