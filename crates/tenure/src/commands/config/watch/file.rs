//! Keeps the output file of `config watch` equal to the last valid version of a configuration set.

use std::{
    fs::{self, Metadata, OpenOptions},
    io::{self, ErrorKind, Write},
    iter,
    os::unix::fs::{MetadataExt, fchown},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use tenure_agent::config::{Order, files::FileFormat, items::Items};

use crate::{files::output_file::OutputFile, print, problem::Problem};

/// How many links are followed, as in Linux. They can form a cycle.
const LINK_COUNT_MAX: usize = 40;

/// If the file changes during this many runs of the command in a row, the command itself changes it.
const EDITED_RUNS_MIN: u32 = 2;

pub struct ConfigFile {
    path: PathBuf,
    format: FileFormat,
    /// `None` until a version fits the format, and after the command has taken the file over.
    wanted: Option<String>,
    /// Whether the file had the wanted content at the last check.
    was_current: bool,
    /// Its last known owner and mode, which it also gets if it is deleted.
    metadata: Option<Metadata>,
    edited_run_count: u32,
    bad_version: Problem,
    unwritable: Problem,
}

impl ConfigFile {
    pub fn new(format: FileFormat, path: PathBuf) -> ConfigFile {
        let bad_version = Problem::new("the set fits the format of the file again");
        let unwritable = Problem::new("the file is up to date again");
        ConfigFile {
            path,
            format,
            wanted: None,
            was_current: false,
            metadata: None,
            edited_run_count: 0,
            bad_version,
            unwritable,
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Sets what the file should contain, unless the items do not fit its format.
    pub fn want(&mut self, items: &Items, order: &Order) {
        let text = self.format.write_ordered(items, order);
        let warning = |error| format!("this version is not written to {}: {error}", self.path.display());
        self.bad_version.set(text.as_ref().err().map(warning));
        if let Ok(text) = text {
            self.wanted = Some(text);
            self.was_current = false;
        }
    }

    /// Call this after the command has succeeded. If it edits or moves the file, each repair would cause the next reload.
    pub fn loaded(&mut self) {
        self.edited_run_count = if self.is_current() { 0 } else { self.edited_run_count.saturating_add(1) };
        if self.edited_run_count == EDITED_RUNS_MIN {
            print::note(&format!(
                "the command changes {}, so it is written only for new versions",
                self.path.display()
            ));
        }
        if self.edited_run_count >= EDITED_RUNS_MIN {
            self.wanted = None;
        }
    }

    /// Compares the file with what it should contain.
    pub fn is_outdated(&mut self) -> bool {
        let is_current = self.is_current();
        let metadata = self.read_metadata();
        if is_current {
            self.unwritable.set(None);
        } else if self.was_current {
            print::warn(&format!("{} was changed or deleted; writing it again", self.path.display()));
        }
        (self.was_current, self.metadata) = (is_current, metadata.or(self.metadata.take()));
        !is_current
    }

    fn is_current(&self) -> bool {
        let Some(wanted) = &self.wanted else { return true };
        self.read_metadata().is_some_and(|found| {
            // A file that only others may read must not cause a reload at each check.
            found.len() == wanted.len() as u64
                && fs::read(&self.path).map_or(self.was_current, |content| content == wanted.as_bytes())
        })
    }

    /// The metadata, if it is a regular file. Reading a pipe would block.
    fn read_metadata(&self) -> Option<Metadata> {
        fs::metadata(&self.path).ok().filter(Metadata::is_file)
    }

    pub fn write(&mut self) {
        let Some(wanted) = &self.wanted else { return };
        let written = write(&target(&self.path), wanted, self.metadata.as_ref());
        self.was_current = written.is_ok();
        self.unwritable.set(written.err().map(|error| format!("{error:#}; retrying")));
    }

    /// Whether an application may load it now.
    pub fn is_usable(&self) -> bool {
        !self.unwritable.exists() && self.path.exists()
    }
}

/// The file that links lead to, even if it does not exist. So a link stays a link.
fn target(path: &Path) -> PathBuf {
    let follow = |link: &PathBuf| Some(link.parent()?.join(fs::read_link(link).ok()?));
    iter::successors(Some(path.to_owned()), follow)
        .take(LINK_COUNT_MAX)
        .last()
        .expect("the path itself is first")
}

/// Replaces the file atomically where possible. That is not so if it is a mount point, if its directory is read-only, or if it belongs to
/// another user.
fn write(path: &Path, text: &str, like: Option<&Metadata>) -> Result<()> {
    ensure!(path.is_file() || !path.exists(), "cannot write {}: it is not a regular file", path.display());
    let Err(error) = replace(path, text, like) else { return Ok(()) };
    match error.downcast_ref().map(io::Error::kind) {
        // Only root can give a deleted file of another user back.
        Some(ErrorKind::PermissionDenied) if !path.exists() => replace(path, text, None),
        Some(ErrorKind::ResourceBusy | ErrorKind::ReadOnlyFilesystem | ErrorKind::PermissionDenied)
            if path.exists() =>
        {
            overwrite(path, text).with_context(|| format!("cannot write {}", path.display()))
        }
        _ => Err(error),
    }
}

fn replace(path: &Path, text: &str, like: Option<&Metadata>) -> Result<()> {
    let output_file = OutputFile::begin(path, true)?;
    let mut part = output_file.create()?;
    if let Some(old) = like {
        let new = part.metadata()?;
        if (old.uid(), old.gid()) != (new.uid(), new.gid()) {
            fchown(&part, Some(old.uid()), Some(old.gid()))
                .with_context(|| format!("cannot keep the owner of {}", path.display()))?;
        }
        part.set_permissions(old.permissions())?;
    }
    part.write_all(text.as_bytes()).with_context(|| output_file.cannot_write())?;
    output_file.finish(&part)
}

/// Truncates last, so that readers never find the file empty.
fn overwrite(path: &Path, text: &str) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).open(path)?;
    file.write_all(text.as_bytes())?;
    file.set_len(text.len() as u64)?;
    file.sync_all()
}
