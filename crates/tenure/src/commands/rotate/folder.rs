//! Manages the files of `snapshot rotate` that share a name in the backup directory: the backups, the list of those that rotation may
//! delete, the unfinished backup, and the lock file.
//!
//! The lock and the temporary names are those of the shell script in earlier versions of the Helm chart, so both can share a volume.

use std::{
    fs::{self, DirBuilder, File, TryLockError},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, fchown},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use tenure_storage::backup::{Continuation, Position};

use super::stamp::Stamp;
use crate::print;

/// A name that is ahead of the clock by less than this comes from quick runs, and not from a wrong clock.
const AHEAD_SECONDS_MAX: i64 = 60;

pub struct Folder {
    dir: PathBuf,
    name: String,
    _lock: File,
}

impl Folder {
    /// Waits until no other run uses the name.
    pub fn lock(dir: &Path, name: &str) -> Result<Folder> {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(dir);
        created.with_context(|| format!("cannot create the directory {}", dir.display()))?;
        let path = dir.join(format!(".{name}.lock"));
        // NFS locks only writable files. But another user may have left one that others can only read.
        let lock = create(&path, 0o666).or_else(|_| File::options().append(true).create(true).open(&path));
        let lock = lock.or_else(|error| File::open(&path).map_err(|_| error));
        let locked = lock.and_then(|lock| {
            match lock.try_lock() {
                Err(TryLockError::WouldBlock) => {
                    print::note(&format!("waiting for another run, which has locked {}", path.display()));
                    lock.lock()?;
                }
                tried => tried?,
            }
            Ok(lock)
        });
        let lock = locked.with_context(|| format!("cannot lock {}", path.display()))?;
        Ok(Folder { dir: dir.to_owned(), name: name.to_owned(), _lock: lock })
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn path(&self, stamp: Stamp) -> PathBuf {
        self.dir.join(self.file_name(stamp))
    }

    /// Where a backup is until it is verified.
    pub fn new_path(&self) -> PathBuf {
        self.dir.join(format!("{}.new", self.name))
    }

    fn list_path(&self) -> PathBuf {
        self.dir.join(format!(".{}.list", self.name))
    }

    fn new_list_path(&self) -> PathBuf {
        self.dir.join(format!(".{}.list.part", self.name))
    }

    fn file_name(&self, stamp: Stamp) -> String {
        format!("{}_{stamp}.backup", self.name)
    }

    fn stamp_of(&self, file_name: &str) -> Option<Stamp> {
        Stamp::parse(file_name.strip_prefix(&self.name)?.strip_prefix('_')?.strip_suffix(".backup")?)
    }

    /// All ordinary files that are named like a backup, in the order of their names.
    pub fn stamps(&self) -> Result<Vec<Stamp>> {
        let entries = fs::read_dir(&self.dir).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let entries = entries.with_context(|| format!("cannot read {}", self.dir.display()))?;
        let files = entries.iter().filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_file()));
        let mut stamps: Vec<_> =
            files.filter_map(|entry| self.stamp_of(entry.file_name().to_str()?)).collect();
        stamps.sort_unstable();
        Ok(stamps)
    }

    /// The backups of the list, followed by those that a script has saved since. Of these, it returns the last ones that are from one
    /// cluster, and not possibly stale.
    pub fn series(&self, now: Stamp) -> Result<Vec<Stamp>> {
        let listed = self.listed()?;
        let all = self.stamps()?;
        let is_new = |stamp: &&Stamp| {
            Some(*stamp) > listed.last() && stamp.0 <= now.0 + AHEAD_SECONDS_MAX && !listed.contains(stamp)
        };
        let mut series: Vec<_> = listed.iter().copied().filter(|stamp| all.contains(stamp)).collect();
        self.keep_last_history(&mut series);
        for stamp in all.iter().filter(is_new) {
            let path = self.path(*stamp);
            let position = Position::of(&path).inspect_err(|error| print::warn(&error.to_string()));
            if position.ok().is_none_or(|position| position.label.is_possibly_stale) {
                continue;
            }
            let follows =
                |last: &Stamp| Continuation::holds_between(&self.path(*last), &path).unwrap_or(false);
            if !series.last().is_some_and(follows) {
                series.clear();
            }
            series.push(*stamp);
        }
        Ok(series)
    }

    /// Older versions do not read history IDs, so their list can have backups of several histories.
    fn keep_last_history(&self, series: &mut Vec<Stamp>) {
        let id_at = |at: usize| Some((at, Position::of(&self.path(series[at])).ok()?.label.history_id));
        let mut ids = (0..series.len()).rev().filter_map(id_at);
        if let Some((_, last)) = ids.next()
            && let Some((at, _)) = ids.find(|(_, id)| id.is_some() && *id != last)
        {
            series.drain(..=at);
        }
    }

    /// It may name backups that were deleted since.
    fn listed(&self) -> Result<Vec<Stamp>> {
        let path = self.list_path();
        let list = or_missing(fs::read(&path)).with_context(|| format!("cannot read {}", path.display()))?;
        Ok(String::from_utf8_lossy(&list).lines().filter_map(|line| self.stamp_of(line)).collect())
    }

    /// Counts on from `now` if runs follow each other within a second.
    pub fn free_stamp(&self, now: Stamp) -> Result<Stamp> {
        let recent = self.stamps()?.into_iter().rfind(|stamp| stamp.0 < now.0 + AHEAD_SECONDS_MAX);
        let mut stamp = recent.map_or(now, |recent| now.max(Stamp(recent.0 + 1)));
        while self.path(stamp).symlink_metadata().is_ok() {
            stamp.0 += 1;
        }
        Ok(stamp)
    }

    /// Only its owner can read it, because it contains all data.
    pub fn create_new(&self) -> io::Result<File> {
        create(&self.new_path(), 0o600)
    }

    /// Gives the new backup the last name of the series. The list is durable first, so that a crash leaves no backup outside of it.
    pub fn publish(&self, series: &[Stamp]) -> io::Result<()> {
        let lines: String = series.iter().map(|stamp| self.file_name(*stamp) + "\n").collect();
        let mut list = create(&self.new_list_path(), 0o666)?;
        list.write_all(lines.as_bytes())?;
        list.sync_all()?;
        let new = self.path(*series.last().expect("the series has the new backup"));
        for (from, to) in [(self.new_list_path(), self.list_path()), (self.new_path(), new)] {
            fs::rename(from, to)?;
            self.sync()?;
        }
        Ok(())
    }

    /// How much its deletion would free. `None` if it has other links, or if that is unknown.
    pub fn bytes(&self, stamp: Stamp) -> Option<u64> {
        self.path(stamp).metadata().ok().filter(|file| file.nlink() == 1).map(|file| file.len())
    }

    pub fn delete(&self, stamp: Stamp) -> Result<()> {
        let path = self.path(stamp);
        // Some file systems free the space only when the deletion is durable.
        let deleted = or_missing(fs::remove_file(&path)).and_then(|()| self.sync());
        deleted.with_context(|| format!("cannot delete {}", path.display()))
    }

    /// Deletes the temporary files of this run, or of one that was killed.
    pub fn remove_leftovers(&self) -> Result<()> {
        for path in [self.new_path(), self.dir.join(format!("{}.new.part", self.name)), self.new_list_path()]
        {
            or_missing(fs::remove_file(&path))
                .with_context(|| format!("cannot delete {}", path.display()))?;
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        File::open(&self.dir)?.sync_all()
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        // If this fails, the next run deletes them.
        let _ = self.remove_leftovers();
    }
}

/// Root gives the new file to the owner of the directory, so that one run with `sudo` does not break the scheduled ones.
fn create(path: &Path, mode: u32) -> io::Result<File> {
    let file = File::options().write(true).create_new(true).mode(mode).open(path)?;
    let dir = path.with_file_name(".").metadata()?;
    if file.metadata()?.uid() == 0 && dir.uid() != 0 {
        // Without the capability, as in some containers, the file is still a good backup.
        let _ = fchown(&file, Some(dir.uid()), Some(dir.gid()));
    }
    Ok(file)
}

fn or_missing<T: Default>(result: io::Result<T>) -> io::Result<T> {
    result
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(T::default()) } else { Err(error) })
}
