//! Writes a file under a temporary name, and renames it when it is complete. So readers never see a partial file.

use std::{
    fs::{self, File, OpenOptions},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};

use crate::exit::Failure;

/// A file that is written under a temporary name in the same directory. It is renamed when it is complete and fsynced. Otherwise it is
/// deleted.
pub struct AtomicFile<'a> {
    path: &'a Path,
    part: PathBuf,
    overwrite: bool,
}

impl AtomicFile<'_> {
    /// Fails if the file exists, before anything is written.
    pub fn begin(path: &Path, overwrite: bool) -> Result<AtomicFile<'_>> {
        // In the same directory, because a rename cannot cross file systems.
        let mut name =
            path.file_name().with_context(|| format!("{} is not a file name", path.display()))?.to_owned();
        name.push(".part");
        let atomic_file = AtomicFile { path, part: path.with_file_name(name), overwrite };
        atomic_file.is_free()?;
        Ok(atomic_file)
    }

    fn is_free(&self) -> Result<(), Failure> {
        match self.path.symlink_metadata() {
            Ok(_) if !self.overwrite => Err(Failure::Conflict(format!(
                "{} already exists; to replace it, use --overwrite",
                self.path.display()
            ))),
            _ => Ok(()),
        }
    }

    /// Creates an empty file to write to. Only its owner can read it, because it contains all data.
    pub fn create(&self) -> Result<File> {
        // A file that an earlier attempt has left may have another mode.
        let _ = fs::remove_file(&self.part);
        let file = OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(&self.part);
        file.with_context(|| self.cannot_write())
    }

    /// The temporary name.
    pub fn part(&self) -> &Path {
        &self.part
    }

    pub fn cannot_write(&self) -> String {
        format!("cannot write {}", self.part.display())
    }

    pub fn finish(self, file: &File) -> Result<()> {
        file.sync_all().with_context(|| self.cannot_write())?;
        // Another process may have created the file meanwhile.
        self.is_free()?;
        fs::rename(&self.part, self.path)
            .with_context(|| format!("cannot rename to {}", self.path.display()))?;
        let dir = self.path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
        File::open(dir)
            .and_then(|dir| dir.sync_all())
            .with_context(|| format!("cannot fsync {}", dir.display()))
    }
}

impl Drop for AtomicFile<'_> {
    fn drop(&mut self) {
        // After the rename, there is no file with this name.
        let _ = fs::remove_file(&self.part);
    }
}
