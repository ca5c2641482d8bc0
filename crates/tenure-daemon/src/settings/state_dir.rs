//! The directory in which an agent keeps its name, its tokens and its registrations. Only its owner can read it.
//!
//! All functions block, and their errors are sentences for the user.

use std::{
    fs::{self, DirBuilder, File, OpenOptions, TryLockError},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use tenure_agent::atomic_file::{self, PART, sync_parent};

pub(crate) struct StateDir {
    path: PathBuf,
    _lock: File,
}

impl StateDir {
    pub(crate) fn open(path: &Path) -> Result<StateDir, String> {
        for folder in ["tokens", "instances", "reports", "removals"] {
            let created = DirBuilder::new().recursive(true).mode(0o700).create(path.join(folder));
            created.map_err(|error| failed("create --state-dir", path, &error))?;
        }
        let lock = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(path.join("lock"))
            .map_err(|error| failed("write to --state-dir", path, &error))?;
        match lock.try_lock() {
            Ok(()) => Ok(StateDir { path: path.to_owned(), _lock: lock }),
            Err(TryLockError::WouldBlock) => Err(format!(
                "another agent uses {}; give each its own --state-dir and --node",
                path.display()
            )),
            Err(TryLockError::Error(error)) => Err(failed("lock", path, &error)),
        }
    }

    /// Writes a file unless it exists, and returns its path.
    pub(crate) fn create_once(&self, name: &str, content: &str) -> Result<PathBuf, String> {
        let path = self.path.join(name);
        if !path.exists() {
            self.write(name, content.as_bytes())?;
        }
        Ok(path)
    }

    /// Replaces a file atomically and durably.
    pub(crate) fn write(&self, name: &str, content: &[u8]) -> Result<(), String> {
        let path = self.path.join(name);
        atomic_file::replace(&path, content).map_err(|error| failed("write", &path, &error))
    }

    /// Overwrites a file without waiting for the disk. A power loss can leave older or damaged content.
    pub(crate) fn write_quickly(&self, name: &str, content: &[u8]) -> Result<(), String> {
        let path = self.path.join(name);
        // If it were truncated first, a crash could leave it empty, and ext4 would flush it.
        let file = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(&path);
        let written = file
            .and_then(|mut file| file.write_all(content).and_then(|()| file.set_len(content.len() as u64)));
        written.map_err(|error| failed("write", &path, &error))
    }

    /// `None` if the file does not exist.
    pub(crate) fn read(&self, name: &str) -> Result<Option<Vec<u8>>, String> {
        let path = self.path.join(name);
        match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => read.map(Some).map_err(|error| failed("read", &path, &error)),
        }
    }

    pub(crate) fn remove(&self, name: &str) -> Result<(), String> {
        let path = self.path.join(name);
        match fs::remove_file(&path).and_then(|()| sync_parent(&path)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed("delete", &path, &error)),
            _ => Ok(()),
        }
    }

    /// The complete files of a folder, with their content.
    pub(crate) fn read_all(&self, folder: &str) -> Result<Vec<(PathBuf, Vec<u8>)>, String> {
        let folder = self.path.join(folder);
        let mut files = Vec::new();
        for entry in fs::read_dir(&folder).map_err(|error| failed("read", &folder, &error))? {
            let path = entry.map_err(|error| failed("read", &folder, &error))?.path();
            if path.extension().is_none_or(|extension| extension != PART) {
                let content = fs::read(&path).map_err(|error| failed("read", &path, &error))?;
                files.push((path, content));
            }
        }
        Ok(files)
    }
}

fn failed(verb: &str, path: &Path, error: &io::Error) -> String {
    format!("cannot {verb} {}: {error}", path.display())
}
